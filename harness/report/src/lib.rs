//! Creates the reports of a run: an HTML page, JUnit XML and tables.
//!
//! The crate uses no network and no clock, so the same history always produces the same report, byte for byte.
//!
//! - [`render_html_report`] creates one self-contained page. The content security policy of the page forbids all
//!   network access.
//! - [`render_junit_xml`] creates a JUnit file, which CI services can show.
//! - [`format_run_briefly`] and [`run_summary`] format the verdicts for a terminal.
//! - [`format_run_as_markdown`] and [`format_matrix_as_markdown`] create summaries for CI services.
//! - [`findings`] groups the anomalies that have one cause.
//! - [`matrix`] creates a table, an HTML page and a JUnit file that summarize many runs.
//! - [`scorecard`] formats the results of the scenarios of a search.
//! - [`linearization`] draws the result of a linearizability check.
//! - [`messages`] draws the messages between the hosts.
//! - [`study`] creates the tables and pages of `splitbrain study`.
//! - [`timeline`] computes the time intervals that the drawings show, for example the duration of each fault.
//!
//! Text from hosts can contain HTML code or control characters. The HTML template library, `maud`, escapes all such
//! text. The page's script never inserts text as HTML. [`text::show_hidden_chars`] replaces hidden characters by
//! visible characters. If JavaScript is disabled, the page shows everything except the interactive timeline and the
//! searchable table of events.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod account;
pub mod causes;
mod client_table;
mod columns;
mod facts;
mod failovers;
pub mod findings;
mod jobs;
mod junit;
mod keys;
mod leadership;
pub mod linearization;
mod logs;
mod markdown;
pub mod matrix;
pub mod messages;
mod page;
pub mod page_head;
mod related_faults;
pub mod scorecard;
pub mod study;
mod table;
mod terminal;
pub mod text;
mod texts;
pub mod timeline;
mod verdict_text;

#[cfg(test)]
#[path = "../tests/synthetic/mod.rs"]
mod synthetic;

pub use facts::Facts;
pub use junit::render_junit_xml;
pub use logs::{Logs, Vote};
pub use markdown::{format_matrix_as_markdown, format_run_as_markdown};
pub use page::{SCORECARD_FILE, render_html_report, with_scorecard_link};
pub use terminal::{TerminalOptions, format_run_briefly};
pub use verdict_text::{
    anomaly_count, run_summary, severity_name, speed_note, unchecked_work, validity_css_class, validity_name,
    validity_symbol,
};

use splitbrain_core::sources::Sources;
use splitbrain_core::{Event, Header, Verdict};
use std::sync::OnceLock;

/// Input for the reports of one run.
#[derive(Clone, Copy)]
pub struct Run<'a> {
    /// Header of the run's history.
    pub header: &'a Header,
    /// All events of the run's history. The event with the index `i` must be at position `i` of this list.
    pub events: &'a [Event],
    /// Verdicts of all checkers.
    pub verdicts: &'a [Verdict],
    /// Command that repeats the run.
    pub replay_command: &'a str,
    /// Short name of the run. The HTML page and the JUnit file use this name as their title.
    pub title: &'a str,
    /// Number of bytes in an incomplete last line of the history. The number is 0 if the last line is complete.
    pub partial_line_bytes: usize,
    /// Place in which the first report leaves the facts for the later ones. It must be empty for each new history.
    pub facts: &'a OnceLock<Facts>,
}

impl<'a> Run<'a> {
    pub(crate) fn facts(&self) -> &'a Facts {
        self.facts.get_or_init(|| Facts::of(self))
    }

    pub(crate) fn sources(&self) -> Sources {
        self.facts().sources
    }
}

/// Parts of the HTML report that are not in the history.
pub struct Attachments {
    /// Log lines of the processes.
    pub logs: Logs,
    /// Shell commands that help to examine an anomaly, as `(purpose, command)` pairs.
    pub next_steps: Vec<(&'static str, String)>,
    /// Whether the run is still active. Its page then reloads itself.
    pub is_live: bool,
}

impl Attachments {
    /// Creates empty attachments for `run`.
    pub fn new(run: &Run) -> Attachments {
        let logs = Logs::new(run);
        Attachments {
            logs,
            next_steps: Vec::new(),
            is_live: false,
        }
    }
}
