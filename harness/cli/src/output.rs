//! Functions that print text, JSON and tables to standard output.
use crate::exit::Failure;
use serde::Serialize;
use splitbrain_core::Severity;
use splitbrain_core::escape::escape_lines;
use splitbrain_experiment::FailOn;
pub use splitbrain_experiment::to_json;
use splitbrain_report::TerminalOptions;
pub use splitbrain_report::text::wrap;
use splitbrain_search::{CoverageGrid, ElectionPhase};
use std::io::Write;
use tabled::builder::Builder;
use tabled::settings::peaker::Priority;
use tabled::settings::{Style, Width};

/// Minimum width of the output in columns. Narrower tables would not be readable.
const MIN_WIDTH: usize = 40;
/// The unit tests always have this width.
const DEFAULT_WIDTH: usize = 110;

/// Prints text to standard output. Control characters other than newlines are replaced by visible characters.
pub fn print(text: &str) -> Result<(), Failure> {
    print_styled(&escape_lines(text))
}

/// Prints text that may have colours. The caller must escape all untrusted parts of the text.
///
/// A closed pipe is not an error, because a reader such as `head` may exit early.
pub fn print_styled(text: &str) -> Result<(), Failure> {
    let mut out = anstream::stdout();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe => Err(Failure::harness_error(format!(
            "failed to write to standard output: {e}"
        ))),
        _ => Ok(()),
    }
}

/// Prints a value as indented JSON.
pub fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    print(&to_json(value))
}

/// Returns the width of the terminal in columns, or 110 if the width is unknown. The environment variable `COLUMNS`
/// overrides this value.
pub fn terminal_width() -> usize {
    if cfg!(test) {
        return DEFAULT_WIDTH;
    }
    let columns = std::env::var("COLUMNS").ok().and_then(|c| c.parse().ok());
    let of_terminal = || terminal_size::terminal_size().map(|(width, _)| width.0.into());
    columns.or_else(of_terminal).unwrap_or(DEFAULT_WIDTH).max(MIN_WIDTH)
}

/// Selects what the terminal shows of a run. A finding gets an account if it fails the run.
pub fn terminal_options(verbose: bool, fail_on: &FailOn) -> TerminalOptions {
    let mut options = TerminalOptions::new(terminal_width());
    options.verbose = verbose;
    options.explains = if verbose {
        Severity::Hazard
    } else {
        fail_on.min_severity()
    };
    options
}

/// Applies the flag `--color`. If colours are disabled, [`print_styled`] removes the colour codes from its text.
pub fn set_color(choice: clap::ColorChoice) {
    match choice {
        clap::ColorChoice::Auto => {}
        clap::ColorChoice::Always => anstream::ColorChoice::Always.write_global(),
        clap::ColorChoice::Never => anstream::ColorChoice::Never.write_global(),
    }
}

/// Opens a file or a URL in the browser. A failure is only a warning.
pub fn open_in_browser(target: &std::ffi::OsStr) {
    if let Err(e) = splitbrain_host::subprocess::open_in_default_app(target) {
        let _ = writeln!(
            std::io::stderr(),
            "warning: failed to run xdg-open: {e}: install xdg-utils"
        );
    }
}

/// Formats a table that fits the width of the terminal.
pub fn format_terminal_table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut builder = Builder::default();
    builder.push_record(head.iter().copied());
    rows.into_iter().for_each(|row| builder.push_record(row));
    let mut table = builder.build();
    table.with(Style::sharp()).with(
        Width::wrap(terminal_width())
            .priority(Priority::max(true))
            .keep_words(true),
    );
    format!("{table}\n")
}

/// Formats a table that counts the faults by kind and by election phase. An empty line precedes the table. Returns an
/// empty string if there are no faults.
pub fn coverage_table(grid: &CoverageGrid) -> String {
    let head: Vec<_> = ["faults"]
        .into_iter()
        .chain(ElectionPhase::ALL_WITH_NAMES.map(|(_, name)| name))
        .collect();
    let rows = grid
        .rows()
        .map(|(kind, n)| [&[kind.name().into()], &n.map(|n| n.to_string())[..]].concat());
    match rows.collect::<Vec<_>>() {
        rows if rows.is_empty() => String::new(),
        rows => format!("\n{}", format_terminal_table(&head, rows)),
    }
}
