//! Implements `splitbrain check --follow`, which checks a history while the run is still active.
use crate::exit::Failure;
use crate::output::print;
use splitbrain_core::Verdict;
use splitbrain_core::history::{History, Reader};
use splitbrain_elections::Judge;
use splitbrain_experiment::format_violation;
use splitbrain_runner::run_store;
use std::path::Path;

/// Reads the run at `path` until its end, and prints each violation as soon as it is proven.
/// Fails if the events need more than about `memory` bytes.
pub fn follow_run(path: &Path, memory: u64) -> Result<(History, Vec<Verdict>), Failure> {
    let invalid = |e| Failure::usage_error(format!("{}: {e}", path.display()));
    let mut reader = Reader::new(run_store::size_limited_reader(
        run_store::follow_history(path)?,
        memory / 2,
    ))
    .map_err(invalid)?;
    let mut judge = Judge::new(reader.header.clone());
    print(&format!(
        "checkers that report violations only at the end of the run: {checkers}\n",
        checkers = judge.end_of_history_checkers().join(", ")
    ))?;
    let mut events = Vec::new();
    while let Some(event) = reader.next_event().map_err(invalid)? {
        judge.process_event(&event);
        for (checker, anomaly) in judge.take_new_violations() {
            print(&format!("{}\n", format_violation(checker, &anomaly)))?;
        }
        events.push(event);
    }
    let torn = reader.partial_line_bytes;
    Ok((
        History {
            header: reader.header,
            events,
            partial_line_bytes: torn,
        },
        judge.finish(),
    ))
}
