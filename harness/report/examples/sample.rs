//! Writes the report of an artificial run to an HTML file: `cargo run -p splitbrain-report --example sample --
//! /tmp/report.html`

#[path = "../tests/synthetic/mod.rs"]
mod synthetic;

use splitbrain_core::Nanos;
use splitbrain_report::{Logs, Run, TerminalOptions, format_run_briefly, render_html_report, render_junit_xml};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).unwrap_or_else(|| "report.html".into());
    let every: Nanos = std::env::args().nth(2).as_deref().unwrap_or("60ms").parse()?;
    let made = synthetic::run(every);
    let run = made.to_run();
    std::fs::write(
        &path,
        render_html_report(&run, &splitbrain_report::Attachments::new(&run)),
    )?;
    let mut options = TerminalOptions::new(110);
    options.color = true;
    options.verbose = true;
    println!("{}", format_run_briefly(&run, &Logs::default(), None, options));
    println!("{}", render_junit_xml(&run, splitbrain_core::Severity::Violation));
    Ok(())
}
