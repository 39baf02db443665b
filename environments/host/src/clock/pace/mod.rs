//! Makes time run faster for the unmodified programs of one host.
//!
//! **Problem.** A test of production timers mostly waits. Programs read the time from the vDSO, and wait in system
//! calls with a timeout, so both must change.
//!
//! **Mechanism.** Each host has a *pacer*, a process that traces all others. After each `exec`, it writes the block of
//! the clock fault into the vDSO, with the parameters of the run's [`TimeLine`]. A seccomp filter stops the calls that
//! have a timeout (`calls`), and the pacer shortens it (`waits`). Timers and the options of sockets outlast their call
//! (`settings`). When the speed changes, the pacer repeats all of them with new values. It also corrects the start
//! times of processes (`starts`) and the times of files (`files`), and keeps Valkey from the processor's counter
//! (`redis`).
//!
//! A process is traced before it starts its program: a child waits for this ([`Admission`]), and so does the
//! entry point of a container ([`gate`]). The kernel kills all traced processes when the pacer ends.
//!
//! Caveats: work does not get faster. The retransmissions of TCP keep the real time. A call that reads
//! a timer returns the real remaining time. An accepted socket keeps the options that it has inherited.
mod calls;
mod client;
mod files;
pub mod gate;
mod line;
mod probe;
mod redis;
mod registers;
mod settings;
mod starts;
mod tracer;
mod waits;

pub use client::{Admission, Pacer};
pub use line::{TimeLine, real_now};
pub use probe::Readings;

use serde::{Deserialize, Serialize};
use splitbrain_core::{Nanos, Skew};

/// Argument of the internal command `agent` that starts a pacer or a probe.
pub const WORD: &str = "pace";

/// What the control process asks of a host.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum PaceOrder {
    /// Follow this line, which is not behind that of the host. The first order starts the pacer.
    Follow(TimeLine),
    /// Change the speed without going back in time.
    Change(u32),
    /// Start a process that reads its clocks and sleeps, and check what it has seen.
    Prove,
    /// Change nothing.
    Report,
    /// Change nothing, and look for a thread that does not sleep.
    FindRunning,
}

/// The answer of a pacer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PaceReport {
    /// The time of the host.
    pub line: TimeLine,
    /// Real nanoseconds for which the busiest thread has run or waited for a processor, since the last report.
    pub busy: u64,
    /// The result of [`PaceOrder::FindRunning`].
    pub is_running: bool,
    /// Number of processes whose clocks were read back.
    pub processes: usize,
    /// Whether a clock fault keeps the clocks off the line.
    pub is_skewed: bool,
    /// Why a program of the host cannot run faster.
    pub obstacle: Option<String>,
    /// Longest stall that all programs of the host take for normal, if one of them has such a limit.
    pub tolerance: Option<Nanos>,
    /// What the probe has seen.
    pub proof: Option<String>,
}

/// One line of the pacer's standard input.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    Pace(PaceOrder),
    Skew(Skew),
    /// Trace this process, which has one thread.
    Adopt(i32),
}

type Answer = Result<PaceReport, String>;

/// Runs the pacer, or a probe that sleeps for the nanoseconds in its argument. Returns the exit code.
pub fn main(args: &[&str]) -> i32 {
    match args {
        [] => tracer::serve(),
        [sleep] => sleep.parse().map_or(2, probe::run),
        _ => 2,
    }
}
