//! Implements `splitbrain man TOPIC`, which prints a page of the reference or of a cause as plain text.
//!
//! The folder `reference` of this crate is a symbolic link to `docs/reference`, so that a package contains the pages.
#[cfg(test)]
mod generated_tests;

use crate::output::{format_terminal_table, terminal_width, wrap};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use splitbrain_report::causes;
use std::mem::take;

macro_rules! pages {
    ($($topic:literal),* $(,)?) => {
        &[$(($topic, include_str!(concat!("../reference/", $topic, ".md")))),*]
    };
}

/// Name and Markdown text of each topic.
const PAGES: &[(&str, &str)] = pages![
    "choosing",
    "init",
    "init-question",
    "plan",
    "deploy",
    "servers",
    "keys",
    "clients",
    "witness",
    "tls",
    "members",
    "writes",
    "definitions",
    "faults",
    "steps",
    "turns",
    "calendar",
    "outside",
    "triggers",
    "scenarios",
    "causes",
    "search",
    "promises",
    "systems",
    "candidate-protocol",
    "files-and-exit-codes",
    "troubleshooting",
    "stability",
    "limits",
    "glossary",
];

/// Returns the names of all topics, and of all causes.
pub fn topics() -> Vec<&'static str> {
    let pages = PAGES.iter().map(|(topic, _)| *topic);
    pages.chain(["late-writes"]).chain(causes::names()).collect()
}

/// Returns the page of `topic` as text for the terminal.
pub fn page(topic: &str) -> Option<String> {
    // This topic is a section of another one.
    let topic = if topic == "late-writes" { "writes" } else { topic };
    let page = PAGES.iter().find(|(name, _)| *name == topic);
    let markdown = page
        .map(|(_, markdown)| markdown.to_string())
        .or_else(|| causes::page(topic))?;
    Some(plain_text(&markdown, terminal_width()))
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
    fn no_topic_contains_markdown() {
        for topic in topics() {
            let text = page(topic).unwrap();
            for markup in ["](", "```", "|---", "\n#", "**", "<!--"] {
                assert!(!text.contains(markup), "{topic} contains {markup}");
            }
        }
    }
}
