//! Implements `splitbrain man TOPIC`, which prints a page or a section of the reference, or a cause, as plain text.
//!
//! The folder `reference` of this crate is a symbolic link to `docs/reference`, so that a package contains the pages.
#[cfg(test)]
mod generated_tests;

use crate::output::{format_terminal_table, terminal_width, wrap};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use splitbrain_report::causes;
use std::mem::take;

macro_rules! pages {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../reference/", $name, ".md")))),*]
    };
}

/// Name and Markdown text of each page.
const PAGES: &[(&str, &str)] = pages![
    "commands",
    "plan",
    "init",
    "deploy",
    "evidence",
    "shapes",
    "faults",
    "scenarios",
    "promises",
    "systems",
    "candidate-protocol",
    "files-and-exit-codes",
    "stability",
    "limits",
    "glossary",
];

/// The sections that are topics of their own: the topic, its page and its heading.
const SECTIONS: &[(&str, &str, &str)] = &[
    ("choosing", "commands", "Choosing"),
    ("init-question", "init", "The question"),
    ("servers", "deploy", "Servers"),
    ("tls", "deploy", "TLS"),
    ("outside", "deploy", "Outside"),
    ("writes", "evidence", "Writes"),
    ("late-writes", "evidence", "Late writes"),
    ("witness", "evidence", "Witness"),
    ("keys", "shapes", "Keys"),
    ("turns", "shapes", "Turns"),
    ("invariants", "shapes", "Invariants"),
    ("calendar", "shapes", "Calendar"),
    ("members", "shapes", "Members"),
    ("clients", "shapes", "Clients"),
    ("triggers", "faults", "Triggers"),
    ("steps", "scenarios", "Steps"),
    ("search", "scenarios", "Search"),
    ("definitions", "systems", "Definitions"),
    ("troubleshooting", "files-and-exit-codes", "Troubleshooting"),
];

/// Returns the names of all topics, and of all causes.
pub fn topics() -> Vec<&'static str> {
    let pages = PAGES.iter().map(|(name, _)| *name);
    let sections = SECTIONS.iter().map(|(topic, ..)| *topic);
    let lists = ["rules", "causes"];
    pages.chain(sections).chain(lists).chain(causes::names()).collect()
}

/// Returns the page of `topic` as text for the terminal.
pub fn page(topic: &str) -> Option<String> {
    let markdown = match topic {
        "rules" => format!("# Rules\n\n{}", splitbrain_elections::rules()),
        "causes" => format!("# Causes\n\n{}", causes::reference()),
        _ => reference(topic).map(String::from).or_else(|| causes::page(topic))?,
    };
    Some(plain_text(&markdown, terminal_width()))
}

/// Returns the Markdown text of a page or a section of the reference.
fn reference(topic: &str) -> Option<&'static str> {
    let Some((_, page, heading)) = SECTIONS.iter().find(|(name, ..)| *name == topic) else {
        return PAGES.iter().find(|(name, _)| *name == topic).map(|(_, text)| *text);
    };
    let page = reference(page)?;
    let rest = &page[page.find(&format!("## {heading}\n"))?..];
    rest.split("\n## ").next()
}

/// Converts a page to text whose paragraphs have at most `width` columns.
fn plain_text(markdown: &str, width: usize) -> String {
    let mut writer = Writer {
        width,
        ..Writer::default()
    };
    Parser::new_ext(markdown, Options::ENABLE_TABLES).for_each(|event| writer.add(event));
    format!("{}\n", writer.page.trim_end())
}

#[derive(Default)]
struct Writer {
    width: usize,
    /// Finished blocks.
    page: String,
    /// Text of the current block or table cell.
    text: String,
    /// Text that follows the current link.
    link_note: String,
    /// Number of the next item of each open list, or `None` for a list without numbers.
    lists: Vec<Option<u64>>,
    /// Bullet or number that precedes the next paragraph.
    marker: String,
    row: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Writer {
    fn add(&mut self, event: Event) {
        match event {
            Event::Text(text) | Event::InlineHtml(text) => self.text += &text,
            Event::Code(code) => self.text += &format!("`{code}`"),
            Event::SoftBreak | Event::HardBreak => self.text.push(' '),
            Event::Start(Tag::Link { dest_url, .. }) => self.link_note = link_note(&dest_url),
            Event::End(TagEnd::Link) => self.text += &self.link_note,
            Event::Start(Tag::List(first)) => {
                self.end_paragraph();
                self.lists.push(first);
            }
            Event::Start(Tag::Item) => {
                self.marker = match self.lists.last_mut() {
                    Some(Some(next)) => format!("{}. ", std::mem::replace(next, *next + 1)),
                    _ => "- ".to_string(),
                }
            }
            Event::End(TagEnd::List(_)) => drop(self.lists.pop()),
            Event::End(TagEnd::Paragraph | TagEnd::Item) => self.end_paragraph(),
            Event::End(TagEnd::Heading(level)) => {
                let title = take(&mut self.text).replace('`', "");
                let rule = if level == HeadingLevel::H1 { "=" } else { "-" };
                self.page += &format!("{title}\n{}\n\n", rule.repeat(title.chars().count()));
            }
            Event::End(TagEnd::CodeBlock) => {
                for line in take(&mut self.text).lines() {
                    self.page += format!("    {line}").trim_end();
                    self.page.push('\n');
                }
                self.page.push('\n');
            }
            Event::End(TagEnd::TableCell) => self.row.push(take(&mut self.text).replace('`', "")),
            Event::End(TagEnd::TableHead | TagEnd::TableRow) => self.rows.push(take(&mut self.row)),
            Event::End(TagEnd::Table) => {
                let mut rows = take(&mut self.rows).into_iter();
                let head = rows.next().unwrap_or_default();
                self.page += &format_terminal_table(&head.iter().map(String::as_str).collect::<Vec<_>>(), rows);
                self.page.push('\n');
            }
            _ => {}
        }
    }

    fn end_paragraph(&mut self) {
        if self.text.is_empty() {
            return;
        }
        let indent = 4 * self.lists.len();
        for line in wrap(&take(&mut self.text), self.width.saturating_sub(indent)).lines() {
            self.page += &format!("{:>indent$}{line}\n", take(&mut self.marker));
        }
        self.page.push('\n');
    }
}

/// Says where a link of a reference page leads: to another topic, to a file of the repository, or to a URL.
fn link_note(target: &str) -> String {
    if target.contains("://") {
        return format!(" ({target})");
    }
    let path = target.split('#').next().unwrap_or_default();
    match path.strip_suffix(".md") {
        _ if path.is_empty() => String::new(),
        Some(topic) if topics().contains(&topic) => format!(" (splitbrain man {topic})"),
        _ => {
            let mut parts = vec!["docs", "reference"];
            for part in path.split('/') {
                match part {
                    ".." => drop(parts.pop()),
                    _ => parts.push(part),
                }
            }
            format!(" ({})", parts.join("/"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_become_plain_text() {
        let markdown = "# The `x` page\n\n<!-- note -->\n\n- one *two* three\n  four five\n- six\n\n\
                        1. a\n2. b\n\n```sh\nrun  # c\n```\n";
        let expected = "The x page\n==========\n\n  - one two three\n    four five\n\n  - six\n\n \
                        1. a\n\n 2. b\n\n    run  # c\n";
        assert_eq!(plain_text(markdown, 20), expected);
    }

    #[test]
    fn links_name_their_targets() {
        let markdown = "[a](#x) [b](plan.md#y) [c](../guides/docker.md) [d](../../SECURITY.md#z) [e](https://e.test)";
        let expected = "a b (splitbrain man plan) c (docs/guides/docker.md) d (SECURITY.md) e (https://e.test)\n";
        assert_eq!(plain_text(markdown, 200), expected);
    }

    #[test]
    fn a_section_ends_before_the_next_one() {
        let text = page("tls").unwrap();
        assert!(
            text.starts_with("TLS\n---\n") && !text.contains("\nOutside\n"),
            "{text}"
        );
    }

    #[test]
    fn no_topic_contains_markdown() {
        for topic in topics() {
            let text = page(topic).expect(topic);
            for markup in ["](", "```", "|---", "\n#", "**", "<!--"] {
                assert!(!text.contains(markup), "{topic} contains {markup}");
            }
        }
    }
}
