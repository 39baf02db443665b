//! Runs the command `load` against the replica of this host, whenever the runner asks for it.

use super::leadership::{Leadership, shortened};
use super::shell;
use splitbrain_core::UnsolicitedEvent;
use std::cell::Cell;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Load {
    command: String,
    is_running: Cell<bool>,
}

impl Load {
    pub fn new(command: String) -> Load {
        let is_running = Cell::new(false);
        Load { command, is_running }
    }

    /// Does nothing while the previous command runs, so that a slow replica gets no backlog.
    pub async fn run(&self, leadership: &Leadership) {
        if !self.is_running.replace(true) {
            let result = shell::output(shell::script(&self.command), LIMIT).await;
            self.is_running.set(false);
            let error = result.err().map(|why| shortened(&why));
            leadership.report(UnsolicitedEvent::Load { error });
        }
    }
}
