//! Progress output of a matrix. Each finished run is reported in one line. On a terminal, an additional last line
//! lists the active runs.
use crate::output::print;
use crate::status_line::StatusLine;
use splitbrain_experiment::Progress;
use splitbrain_report::matrix::Cell;
use std::time::Instant;

/// Progress output of a matrix. The output is written to standard error, because standard output contains only the
/// result.
pub struct MatrixProgress {
    status: StatusLine,
    all: usize,
    done: usize,
    running: Vec<(String, Instant)>,
}

impl MatrixProgress {
    /// If `quiet` is true, the progress of the runs is not printed.
    pub fn new(quiet: bool) -> MatrixProgress {
        MatrixProgress {
            status: StatusLine::new(quiet),
            all: 0,
            done: 0,
            running: Vec::new(),
        }
    }

    pub fn show(&mut self, progress: Progress<'_>) {
        match progress {
            Progress::WaitingForMatrix => {
                // If standard output is broken, the output of the result reports it.
                let _ = print("waiting until the runs of the interrupted matrix have healed their faults\n");
            }
            Progress::ShardContinued(dir) => {
                let earlier = dir.display();
                splitbrain_host::stderr_note!(
                    "using the results in {earlier}; to start again, change --store or --seed"
                );
            }
            Progress::MatrixStarted {
                dir,
                seed,
                shard,
                runs,
                pending,
            } => {
                self.all = runs;
                self.done = runs - pending;
                self.print_line(&format!(
                    "{name} of {runs} runs ({pending} not finished yet), seed {seed}: {dir}",
                    name = shard.map_or("matrix".to_string(), |shard| format!("shard {shard}")),
                    dir = dir.display()
                ));
            }
            Progress::CellStarted(id) => self.cell_started(id),
            Progress::CellEnded(id, cell) => self.cell_ended(id, cell),
            Progress::CellsRunning => self.draw_status_line(),
            Progress::MatrixEnded => self.status.clear(),
            _ => {}
        }
    }

    /// Prints a line to standard error.
    fn print_line(&self, line: &str) {
        self.status.print_permanent_line(line);
    }

    /// Adds a run to the list of active runs.
    fn cell_started(&mut self, id: &str) {
        self.running.push((id.to_string(), Instant::now()));
        self.draw_status_line();
    }

    /// Removes a run from the list of active runs, and prints its result. `cell` is `None` if the run was interrupted.
    fn cell_ended(&mut self, ended: &str, cell: Option<&Cell>) {
        self.running.retain(|(id, _)| id != ended);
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
            None => self.print_line(&format!("{ended}: interrupted")),
        }
        self.draw_status_line();
    }

    /// Draws the line that lists the active runs.
    fn draw_status_line(&self) {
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
}
