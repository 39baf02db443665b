//! Executes a run, records its history, and stores the files of all runs.
//!
//! - [`event_loop`]: executes the phases of a run.
//! - [`recorder`]: writes the history to disk in a separate thread, and syncs the file at least every 100 ms.
//! - [`run_store`]: creates the folders of runs, and compresses and reads histories.
//!
//! The event loop is the same for simulated hosts, for real hosts and for every tested system. The event loop uses no
//! files, no threads and no wall-clock time.

pub mod event_loop;
mod follow;
mod protocol_checks;
pub mod recorder;
mod run_state;
pub mod run_store;

pub use event_loop::{EventLoopInputs, Limits, RunOutcome, execute_run};
pub use recorder::Recorder;
pub use splitbrain_analysis::writers::DerivedReigns;
