//! Progress output of a matrix. Each finished run is reported in one line. On a terminal, an additional last line
//! lists the active runs.
use super::plan::PlannedCell;
use crate::status_line::StatusLine;
use splitbrain_report::matrix::Cell;
use std::time::Instant;

/// Progress output of a matrix. The output is written to standard error, because standard output contains only the
/// result.
pub struct Progress {
    status: StatusLine,
    all: usize,
    done: usize,
    running: Vec<(String, Instant)>,
}

impl Progress {
    /// Creates the progress output. `all` is the total number of runs, and `done` is the number of finished runs. If
    /// `quiet` is true, nothing is printed.
    pub fn new(quiet: bool, all: usize, done: usize) -> Progress {
        Progress {
            status: StatusLine::new(quiet),
            all,
            done,
            running: Vec::new(),
        }
    }

    /// Prints a line to standard error.
    pub fn print_line(&self, line: &str) {
        self.status.print_permanent_line(line);
    }

    /// Adds a run to the list of active runs.
    pub fn cell_started(&mut self, cell: &PlannedCell) {
        self.running.push((cell.id.clone(), Instant::now()));
        self.draw_status_line();
    }

    /// Removes a run from the list of active runs, and prints its result. `cell` is `None` if the run was interrupted.
    pub fn cell_ended(&mut self, planned: &PlannedCell, cell: Option<&Cell>) {
        self.running.retain(|(id, _)| *id != planned.id);
        match cell {
            Some(cell) => {
                self.done += 1;
                self.print_line(&format!(
                    "[{done}/{all}] {symbol} {id}: {result}, {elections} elections, {faults} faults, \
                     {seconds:.1} s{active}",
                    active = match self.running.len() {
                        0 => String::new(),
                        n => format!("; {n} active"),
                    },
                    done = self.done,
                    all = self.all,
                    symbol = cell.result.symbol(),
                    id = cell.id,
                    result = cell.result.name(),
                    elections = cell.elections,
                    faults = cell.injected_faults,
                    seconds = cell.seconds
                ));
            }
            None => self.print_line(&format!("{}: interrupted", planned.id)),
        }
        self.draw_status_line();
    }

    /// Draws the line that lists the active runs.
    pub fn draw_status_line(&self) {
        let running: Vec<_> = self
            .running
            .iter()
            .map(|(id, began)| format!("{id} ({} s)", began.elapsed().as_secs()))
            .collect();
        let line = format!(
            "{done} of {all} done; {runs}",
            done = self.done,
            all = self.all,
            runs = running.join(", ")
        );
        self.status.draw(&line);
    }

    /// Removes the line that lists the active runs.
    pub fn clear(&self) {
        self.status.clear();
    }
}
