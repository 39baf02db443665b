//! The interface between the runner and its environment.
//!
//! A *world* represents all hosts of a run. The runner submits operations and actions to the world, and polls the world
//! for [`WorldEvent`]s. The trait has two implementations: one for real hosts, and a simulator with an event queue.
//!
//! Every implementation provides these guarantees:
//! - Each operation and each action has an id. For each id, the world returns at most one completion event
//!   ([`WorldEvent::Completed`], [`WorldEvent::ActionCompleted`]). The operations of a killed candidate may never
//!   complete, so the runner uses a timeout for each operation.
//! - Actions are executed in the order in which they were started.
//! - The events of a host are returned in the order in which they occurred. After a [`WorldEvent::Started`] event, the
//!   world returns no events of the host's previous processes.
use crate::action::{Action, Proof};
use crate::event::UnsolicitedEvent;
use crate::name::Name;
use crate::op::{Op, Outcome};
use crate::time::Nanos;

/// Event that the environment returns to the runner.
#[derive(Clone, Debug, PartialEq)]
pub enum WorldEvent {
    /// An operation completed.
    Completed {
        /// Id that was passed to [`World::submit_operation`].
        id: u64,
        /// Outcome of the operation.
        outcome: Outcome,
    },
    /// A host sent an event without a request.
    EventReported {
        /// Host that sent the event.
        host: Name,
        /// Event that the host sent.
        what: UnsolicitedEvent,
    },
    /// A process logged a line for which [`crate::fatal_lines::is_fatal`] holds.
    LoggedFatal {
        /// Host of the process.
        host: Name,
        /// First characters of the line.
        line: String,
    },
    /// A process wrote a log line that can trigger a fault or determine the target of a fault.
    Logged {
        /// Host of the process.
        host: Name,
        /// Trigger condition that the log line matched.
        when: crate::trigger::Condition,
        /// First characters of the log line.
        line: String,
    },
    /// The processes of a host were started.
    Started {
        /// Host of the processes.
        host: Name,
        /// Incarnation of the host's processes: 1 after the first start, 2 after the first restart.
        incarnation: u32,
    },
    /// A process ended although no fault killed it.
    Exited {
        /// Host of the process.
        host: Name,
        /// Name of the process, exit status and last output, for example `member: exit status 1: ...`.
        how: String,
        /// `true` if a process of the tested system crashed. `false` if a helper process ended or the host was lost.
        crash: bool,
        /// `true` if the process exited with the status 0.
        success: bool,
        /// The one of the last lines of its log that most probably names the error.
        error: Option<Box<str>>,
    },
    /// A host sent a line that is not valid in the candidate protocol.
    InvalidLine {
        /// Host that sent the line.
        host: Name,
        /// Error message with the first characters of the line.
        what: String,
    },
    /// The environment has executed an action.
    ActionCompleted {
        /// Id that was passed to [`World::start_action`].
        id: u64,
        /// Proofs of the effect if the action was successful, and otherwise the reason for the failure.
        result: Result<Vec<Proof>, String>,
    },
    /// The environment failed with this error. Events after this error are not reliable.
    EnvironmentFailed(String),
}

/// Factor by which a first start that advances may exceed its time limit.
pub const START_WAIT_FACTOR: u32 = 5;
/// Start of the log line in which a helper says what the first start of its host waits for.
pub const START_OBSTACLE_LINE: &str = "splitbrain: the start is late: ";

/// Interface to the hosts and candidates of a run. The hosts can be real or simulated.
pub trait World {
    /// Current time since the start of the run. The time never decreases.
    fn now(&self) -> Nanos;
    /// Sends `op` to the candidate on `host`. The `id` must be unique among all operations and actions of the run. This
    /// method must not block.
    fn submit_operation(&mut self, id: u64, host: Name, op: Op);
    /// Starts `action`. The `id` must be unique among all operations and actions of the run. This method must not
    /// block.
    fn start_action(&mut self, id: u64, action: &Action);
    /// Like [`World::start_action`], for an action of a fault against `targets`. The links of a partition do not show
    /// which side the nemesis has chosen.
    fn start_action_against(&mut self, id: u64, action: &Action, _targets: &[Name]) {
        self.start_action(id, action);
    }
    /// Returns `true` while the platform delays the start of a host, as the kubelet does after several exits. The
    /// tested system is not responsible for this time. The delay must be bounded. This method must not block.
    fn is_start_delayed(&self) -> bool {
        false
    }
    /// Returns `true` if the first start of the system may only be slow: a log has got a new kind of line within
    /// `period`, or the machine has too many runnable processes.
    fn is_start_advancing(&self, _period: Nanos) -> bool {
        false
    }
    /// Returns what the first start of each host waits for, as far as the host has said it.
    fn start_obstacles(&self) -> Vec<(Name, String)> {
        Vec::new()
    }
    /// Checks on the hosts whether the names and ports that their programs use work. Returns each problem. The runner
    /// calls this method once, if no first leader has appeared.
    fn unreachable_endpoints(&mut self) -> Vec<String> {
        Vec::new()
    }
    /// Returns how this world skips idle time, if it does.
    fn pacing(&self) -> Option<crate::speed::Pacing> {
        None
    }
    /// Says whether [`World::poll`] may skip idle time, which it does not at first.
    fn allow_jumps(&mut self, _is_allowed: bool) {}
    /// Returns the idle time that [`World::poll`] has skipped so far.
    fn skipped(&self) -> Nanos {
        Nanos::ZERO
    }
    /// Describes the skipped time so far, if the world has a pacing.
    fn speed_report(&self) -> Option<crate::speed::SpeedReport> {
        None
    }
    /// Returns the ticks of the schedule, if the plan has one.
    fn ticks(&self) -> &[crate::calendar::Tick] {
        &[]
    }
    /// Moves the clocks and the timers of all hosts forward. Returns `false`, and moves nothing, while a host is busy.
    fn skip(&mut self, _skip: crate::calendar::Skip) -> Result<bool, String> {
        Ok(false)
    }
    /// Waits for the next event. `until` is the deadline. Returns the event and its time, or `None` if no event
    /// occurred before the deadline.
    fn poll(&mut self, until: Nanos) -> Option<(Nanos, WorldEvent)>;
    /// Returns the longest delay that the OS scheduler has caused on the control machine since the previous call.
    /// Returns `None` if the time is simulated.
    fn take_scheduling_delay(&mut self) -> Option<Nanos> {
        None
    }
}
