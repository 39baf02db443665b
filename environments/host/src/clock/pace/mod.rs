//! Lets unmodified programs skip the time in which they only wait.
//!
//! **Problem.** A test of production timers mostly waits. Programs read the time from the vDSO, and wait in system
//! calls with a timeout, so both must change.
//!
//! **Mechanism.** The *pacer* is a process that traces all programs of a sandbox or a container (`tracer`). After each
//! `exec`, it writes the block of the clock fault into the vDSO, with the lead of the run's [`TimeLine`]. A seccomp
//! filter stops the calls that have a timeout (`calls`), so the pacer knows each deadline (`waits`, `unwatched`,
//! `timers`, `blocked`). It tells the control process whether all threads sleep (`idle`), and how far time may then
//! jump (`window`). After a jump, it ends the waits that are due. It also corrects the times in `/proc` (`proc_files`)
//! and those of files (`files`), notices programs that read the processor's counter (`counter`), and keeps Valkey
//! from it (`redis`).
//!
//! A process is traced before it starts its program: a child waits for this ([`Admission`]), and so does the
//! entry point of a container ([`gate`]). The kernel kills all traced processes when the pacer ends.
//!
//! Caveat: after a jump, the signal of a timer waits for the next system call of its process.
mod blocked;
mod calls;
mod client;
mod counter;
mod deadlines;
mod files;
pub mod gate;
mod helpers;
mod idle;
mod interception;
mod line;
mod proc_files;
mod redis;
mod serve;
mod timers;
mod tracer;
mod unwatched;
mod waits;
mod window;

pub use client::{Admission, Pacer};
pub use line::{TimeLine, real_now, skipped_here};
pub use window::Window;

use serde::{Deserialize, Serialize};
use splitbrain_core::{Name, Nanos, Skew};
use std::net::IpAddr;

/// Argument of the internal command `agent` that starts a pacer.
pub const WORD: &str = "pace";

/// What the control process asks of the hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PaceOrder {
    /// Set the clocks to this line, which is not behind theirs. No wait ends early for it until the next
    /// [`PaceOrder::Look`], so that all hosts can take the line first. The first order starts the pacer.
    Follow(TimeLine),
    /// Follow this line, and answer when all threads sleep, or after a few milliseconds.
    Look(TimeLine),
    /// Note the state of the run.
    Assume(Conditions),
    /// Change nothing.
    Report,
}

/// What the hosts must know about the run in order to tell whether it is idle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Conditions {
    /// Time by which a timer may be late at most.
    pub slack: Nanos,
    /// The hosts that only serve the tested programs.
    pub servers: Vec<Name>,
    /// The hosts that a fault has paused.
    pub paused: Vec<Name>,
    /// The main address of each host.
    pub addresses: Vec<IpAddr>,
    /// The paths from a host to an address that are not open.
    pub paths: Vec<FaultyPath>,
}

/// The path from a host to an address, if a fault acts on it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FaultyPath {
    /// The sender.
    pub from: Name,
    /// The receiver.
    pub to: IpAddr,
    /// What the faults do.
    pub path: Path,
}

/// What the faults do to the connections between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Path {
    /// Each packet arrives at once.
    Open,
    /// Some packets are lost, and TCP repeats them.
    Lossy,
    /// A fault may keep the data of some connections back.
    Held,
    /// Nothing passes in at least one direction.
    Cut,
}

/// The answer of a pacer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PaceReport {
    /// What keeps time from jumping.
    pub busy: Option<String>,
    /// When the next wait must end.
    pub next: Window,
    /// Processor time of all traced processes. It stays the same while none of them runs.
    pub activity: i64,
    /// The hosts whose processes have run since the last report in which all slept.
    pub active: Vec<Name>,
    /// Number of processes whose clocks were read back.
    pub processes: usize,
    /// Why a program cannot skip time.
    pub obstacle: Option<String>,
}

/// One line of the pacer's standard input.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    Pace(PaceOrder),
    Skew(Name, Skew),
    /// Read the clocks of the processes of this host back.
    Verify(Name),
    /// Trace this process of a host, which has one thread.
    Adopt(Name, i32),
}

type Answer = Result<PaceReport, String>;

/// Runs the pacer. Returns the exit code.
pub fn main() -> i32 {
    let answer = |why| serve::answer(&Err(why));
    serve::serve().map_err(answer).map_or(1, |()| 0)
}
