//! Skews and paces the clocks of the processes of a container, from its visitor.
//!
//! Each line of the standard input is a [`HostCommand`] or an order for the pacer, and gets one line with its result.
use crate::agent::commands::CLOCK_UPDATE;
use crate::executor::{Executor, HostCommand};
use crate::linux::threads::spawn_named;
use crate::processes::ProcessLookup;
use crate::stderr_note;
use splitbrain_core::Name;
use std::io;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// Carries out commands until the standard input ends. `settings` is the host and the fault to bypass, as JSON.
pub(crate) fn skew_clocks(settings: &str) -> i32 {
    let served = serve(settings).inspect_err(|error| stderr_note!("failed to skew clocks: {error}"));
    i32::from(served.is_err())
}

fn serve(settings: &str) -> io::Result<()> {
    let (host, bypass): (Name, _) = serde_json::from_str(settings)?;
    let mut executor = Executor::new(ProcessLookup::Sidecar(host), 0, Default::default(), bypass)?;
    let (sender, lines) = channel();
    spawn_named("commands", move || {
        let _ = io::stdin()
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line));
    })?;
    let mut failure = None;
    loop {
        let line = match lines.recv_timeout(Duration::from_millis(CLOCK_UPDATE.into())) {
            Ok(line) => line,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {
                failure = failure.or(executor.update_clocks(None).err());
                continue;
            }
        };
        if let Ok(order) = serde_json::from_str(&line) {
            println!("{}", serde_json::to_string(&executor.pace(&[host], order))?);
            continue;
        }
        let command: HostCommand = serde_json::from_str(&line)?;
        let result = executor
            .execute(&[host], &command)
            .and_then(|proofs| failure.take().map_or(Ok(proofs), Err));
        println!("{}", serde_json::to_string(&result)?);
    }
}
