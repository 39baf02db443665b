//! Reaches the files and the processes of a user's container.
//!
//! Only a process in the pid namespace of the container can do this, and it ends with the container. The agent of a
//! compose host must outlive the container, so it hands this work to a second sidecar, the *visitor*. The visitor runs
//! commands (`relay`) and skews clocks (`skew`). An agent that is attached to a running container does both itself.
mod relay;
mod skew;

pub(super) use relay::serve;
pub(super) use skew::skew_clocks;

use crate::stderr_note;
use relay::Place;
use std::os::unix::process::CommandExt;

/// Runs `script` with the files and the variables of the container. Returns its exit code.
pub(super) fn run_inside(script: &str) -> i32 {
    run(Place::Inside, script)
}

/// Runs `script` with the files of a sidecar that sees the processes of the container. Returns its exit code.
pub(super) fn run_beside(script: &str) -> i32 {
    run(Place::Beside, script)
}

fn run(place: Place, script: &str) -> i32 {
    relay::run(place, script).unwrap_or_else(|| {
        let error = place.shell(Vec::new()).args(["-c", script]).exec();
        stderr_note!("failed to start /bin/sh: {error}");
        127
    })
}
