//! Formats a cause for the terminal, for Markdown and for a page. Runs and scorecards share these forms.
use super::{CauseKind, Diagnosis, Sequence};
use crate::text::{escape_markdown as escape, show_hidden_chars, truncate_text, wrap};
use maud::{Markup, html};

/// Maximum number of characters of one sentence group. A stored scorecard can contain any text.
const MAX_TEXT: usize = 900;
/// Width of the labels in the terminal.
const LABEL: usize = 10;

/// Formats a labelled paragraph for the terminal.
pub fn labelled(label: &str, text: &str, width: usize) -> String {
    let lines = wrap(&truncate_text(text, MAX_TEXT), width.saturating_sub(LABEL));
    let label = format!("  {label}:");
    let indent = format!("\n{:LABEL$}", "");
    format!("{label:LABEL$}{}\n", lines.replace('\n', &indent))
}

/// Marks the text between backticks as code.
fn with_code(text: &str) -> Markup {
    html! {
        @for (n, part) in truncate_text(text, MAX_TEXT).split('`').enumerate() {
            @if n % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

impl Diagnosis {
    /// Returns the kind, the name and the title, as in `cause no-expiry: The lock has no expiry`.
    pub fn headline(&self) -> String {
        let note = if self.kind == CauseKind::Limit {
            " (not a bug)"
        } else {
            ""
        };
        truncate_text(
            &format!("{} {}{note}: {}", self.kind.label(), self.name, self.title),
            200,
        )
    }

    fn remedy_label(&self) -> &'static str {
        if self.kind == CauseKind::Limit {
            "remedy"
        } else {
            "change"
        }
    }

    fn manual(&self) -> String {
        format!("splitbrain man {}", show_hidden_chars(&self.name))
    }

    /// Formats the headline, the evidence, the remedy and the settings, in lines of at most `width` columns.
    pub fn to_text(&self, width: usize) -> String {
        let mut text = format!(
            "{}\n{}",
            wrap(&self.headline(), width),
            labelled("seen", &self.evidence, width)
        );
        text.extend(self.sequence.iter().map(Sequence::to_text));
        text += &labelled(self.remedy_label(), &self.remedy, width);
        text.extend(self.settings.iter().map(|setting| labelled("with", setting, width)));
        text + &labelled("more", &self.manual(), width)
    }

    /// Formats the cause as a section whose last block is a list.
    pub(crate) fn to_markdown(&self) -> String {
        let items = [("seen", &self.evidence), (self.remedy_label(), &self.remedy)].into_iter();
        let items = items.chain(self.settings.iter().map(|setting| ("with", setting)));
        let item = |(label, text): (&str, &String)| format!("- **{label}:** {}\n", escape(&text.replace('`', "")));
        let headline = escape(&self.headline());
        let items: String = items.map(item).collect();
        format!("### {headline}\n\n{items}- **more:** {}\n", escape(&self.manual()))
    }

    /// Returns the name and the value of a property of a JUnit suite.
    pub(crate) fn to_property(&self) -> (String, String) {
        let name = format!("{}-{}", self.kind.label(), show_hidden_chars(&self.name));
        (name, format!("{}. {} {}", self.title, self.evidence, self.remedy))
    }

    /// Creates the heading and the sentences.
    pub(crate) fn to_html(&self) -> Markup {
        let (class, word) = match self.kind {
            CauseKind::Mistake => ("invalid", "cause"),
            CauseKind::Limit => ("hazard", "limit, not a bug"),
            CauseKind::Advice => ("unknown", "advice"),
        };
        html! {
            h2 { span class={ "badge " (class) } { (word) } " " (truncate_text(&self.title, 200)) }
            p { (with_code(&self.evidence)) }
            @if let Some(sequence) = &self.sequence { (sequence.to_html()) }
            p.remedy {
                b { @if self.kind == CauseKind::Limit { "Remedy: " } @else { "Change: " } } (with_code(&self.remedy))
            }
            @for setting in &self.settings { p.setting { "With " (with_code(setting)) } }
            p.quiet.setting { "Explanation and example: " code { (self.manual()) } }
        }
    }
}
