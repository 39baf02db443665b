//! What a fault does, and how large it is. Neither depends on the host that suffers from it.

use crate::fault_log::LoggedFault;
use serde::Deserialize;
use splitbrain_core::fault::FaultKind;
use splitbrain_core::impairment::{ConnectionMode, Impairment};
use splitbrain_core::{Action, Header, Nanos, Skew};

/// Longest time between two retransmissions of TCP on Linux.
const MAX_RETRANSMISSION: Nanos = Nanos::secs(120);
/// A shift of time below this one, and below a twentieth of the failure timeout, occurs on any healthy machine.
const JITTER: Nanos = Nanos::millis(100);
/// Most messages in a row that one step of a program waits for: a connection, a login, and a transaction.
const MESSAGES_IN_A_ROW: u64 = 20;

/// The mechanism of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// All processes end at once.
    Kill,
    /// The processes get SIGTERM.
    Termination,
    /// One of several processes is killed or stopped.
    LostProcess,
    /// All processes stop for a while.
    Pause,
    /// The processor is slow, or a disk or a system call is slow or fails.
    Slowdown,
    /// A clock is wrong.
    Clock,
    /// The server ends a lock before its time.
    Revocation,
    /// No packet arrives.
    Silence,
    /// Open connections are silent, and new ones work.
    DeadConnections,
    /// Connections or requests fail at once.
    Errors,
    /// Packets are late or lost.
    BadLinks,
    /// One request or its answer is late or lost.
    CaughtRequest,
    /// A command of the user, a resignation, or a change of the members.
    Other,
}

impl Effect {
    /// Returns `true` if only packets are affected, and no process or file.
    pub fn is_of_network(self) -> bool {
        use Effect::*;
        matches!(self, Silence | DeadConnections | Errors | BadLinks | CaughtRequest)
    }
}

/// Returns the size below which a fault is too small to be noticed.
pub fn least_size(header: &Header) -> Nanos {
    JITTER.min(Nanos(header.failure_timeout().0 / 20))
}

impl LoggedFault {
    /// Returns the mechanism of the fault.
    pub fn effect(&self) -> Effect {
        match &self.action {
            Action::Kill { .. } => Effect::Kill,
            Action::Terminate { .. } => Effect::Termination,
            Action::Signal { .. } => Effect::LostProcess,
            Action::Pause { .. } => Effect::Pause,
            Action::Disk { .. } => Effect::Slowdown,
            Action::Clock { .. } => Effect::Clock,
            Action::Block { .. } => Effect::Silence,
            Action::Shape { .. } => Effect::BadLinks,
            Action::Impair { impairment, .. } => match &**impairment {
                Impairment::Corrupt(_) => Effect::Kill,
                Impairment::Cpu(_) | Impairment::Point(_) => Effect::Slowdown,
                Impairment::Revoke => Effect::Revocation,
                Impairment::Connection(fault) if fault.mode != ConnectionMode::Reset => Effect::DeadConnections,
                Impairment::Connection(_) | Impairment::Reject(_) | Impairment::Dns(_) => Effect::Errors,
                Impairment::Write(_) | Impairment::Step(_) | Impairment::Message(_) => Effect::CaughtRequest,
                Impairment::Command(_) => Effect::Other,
            },
            _ => Effect::Other,
        }
    }

    /// Returns the longest time for which the fault was in effect.
    pub fn duration(&self) -> Nanos {
        self.to - self.from
    }

    /// Returns the longest time by which the fault can make a process late or early. A fault that does more than shift
    /// time, such as a kill or a lost packet, has the size [`Nanos::MAX`].
    pub fn size(&self) -> Nanos {
        match &self.action {
            _ if matches!(self.kind, FaultKind::Pause | FaultKind::Cpu) => self.duration(),
            Action::Clock { skew, .. } => {
                let drift = u64::from(skew.rate_ppm.abs_diff(Skew::NORMAL_RATE_PPM));
                let mut error = Nanos(skew.offset.0.unsigned_abs()) + Nanos(self.duration().0 / 1_000_000) * drift;
                // Each jump of a strobe can delay a timer again.
                if skew.strobe > Nanos::ZERO {
                    error += self.duration();
                }
                error
            }
            Action::Shape { shape, .. }
                if shape.loss_ppm + shape.corrupt_ppm == 0 && shape.max_bytes_per_second == 0 =>
            {
                (shape.delay + shape.jitter) * MESSAGES_IN_A_ROW
            }
            _ => Nanos::MAX,
        }
    }

    /// Returns `false` if the fault is too small to explain any harm that is longer than itself.
    pub fn is_noticeable(&self, header: &Header) -> bool {
        self.size() >= least_size(header)
    }

    /// Returns how long the fault can still delay its hosts after its healing.
    pub fn aftermath(&self) -> Nanos {
        match (&self.action, self.effect()) {
            (Action::Disk { disk, .. }, _) => disk.sync_delay,
            // A timer or an expiry that was set with the wrong clock stays wrong.
            (_, Effect::Clock) => self.size(),
            // TCP doubles the time between its retransmissions.
            (_, effect) if effect.is_of_network() => self.duration().min(self.size()).min(MAX_RETRANSMISSION),
            _ => Nanos::ZERO,
        }
    }

    /// Returns the end of the [aftermath](LoggedFault::aftermath).
    pub fn acts_until(&self) -> Nanos {
        self.to + self.aftermath()
    }

    /// Returns `true` if the fault ends processes, which lose what they keep in memory.
    pub fn kills(&self) -> bool {
        self.effect() == Effect::Kill || matches!(self.kind, FaultKind::Kill | FaultKind::Terminate)
    }

    /// Returns `true` if files can have lost or changed what was written to them.
    pub fn damages_files(&self) -> bool {
        match (&self.action, self.action.impairment()) {
            (Action::Disk { disk, .. }, _) => disk.may_crash_processes(),
            (_, Some(Impairment::Point(point))) => point.error.is_some(),
            _ => matches!(self.kind, FaultKind::Disk | FaultKind::Corrupt),
        }
    }
}
