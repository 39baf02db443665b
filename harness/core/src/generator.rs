//! Interface of generators. A generator determines the next command that the runner executes.
//!
//! The workload is a generator of operations, and the nemesis is a generator of faults. A generator returns a command,
//! or the time at which the runner must call the generator again.
use crate::belief::Beliefs;
use crate::event::{Body, Event, FaultStep, RunPhase};
use crate::host::HostSpec;
use crate::name::Name;
use crate::op::Op;
use crate::small_map::SmallSet;
use crate::time::Nanos;

/// Client that invokes operations on a candidate. Each client has at most one pending operation. Each candidate has
/// several clients, so that a slow write does not delay an `observe` operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientKind {
    /// Client that observes which host leads.
    Observe,
    /// Client that invokes the operations of a leader, such as writes to the storage.
    Write,
    /// Client that uses the system's own replicated register.
    Register,
    /// Client of the nemesis, which observes hosts to select a target.
    Nemesis,
    /// Client that sends the requests for a membership change, an upgrade or a resignation.
    Reconfiguration,
}

impl ClientKind {
    /// All clients that a candidate can have.
    pub const ALL: [ClientKind; 5] = [
        ClientKind::Observe,
        ClientKind::Write,
        ClientKind::Register,
        ClientKind::Nemesis,
        ClientKind::Reconfiguration,
    ];
}

/// A command that a generator returns to the runner.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Invokes `op` on the candidate of `host`. The invoking client must have no pending operation
    /// ([`RunView::can_invoke`]).
    Invoke {
        /// Host of the candidate.
        host: Name,
        /// Client that invokes the operation.
        lane: ClientKind,
        /// Operation to invoke.
        op: Op,
    },
    /// Injects a fault.
    Inject(FaultStep),
    /// Executes an action that heals a fault.
    Heal(FaultStep),
    /// Records an `info` event of the nemesis.
    RecordInfo(Body),
}

/// Result of a call to [`Generator::next`].
#[derive(Clone, Debug, PartialEq)]
pub enum NextCommand {
    /// The runner executes this command and then calls the generator again immediately.
    Execute(Command),
    /// The generator has no command now. The runner calls the generator again at the given time, or earlier if an event
    /// occurs.
    Wait(Nanos),
    /// The generator has no more commands.
    Done,
}

/// State of the run that generators can read.
#[derive(Clone, Debug, Default)]
pub struct RunView {
    /// Current phase of the run, or `None` before the first phase.
    pub phase: Option<RunPhase>,
    /// Time at which the current phase started.
    pub phase_start: Nanos,
    /// All hosts of the run.
    pub hosts: Vec<HostSpec>,
    /// Clients that have a pending operation, as `(host, kind of client)`.
    pub busy_clients: SmallSet<(Name, ClientKind)>,
    /// Hosts whose processes have reported that they can accept operations (`ready`).
    pub ready_hosts: SmallSet<Name>,
    /// Latest reported status of each host, for example whether the host believes that it leads.
    pub beliefs: Beliefs,
    /// New leaders that must not write yet, because STONITH has not stopped the old leader.
    pub waiting_leaders: SmallSet<Name>,
}

impl RunView {
    /// Returns `true` if `host` is ready and the given client has no pending operation on that host.
    #[inline]
    pub fn can_invoke(&self, host: Name, lane: ClientKind) -> bool {
        self.ready_hosts.contains(&host) && !self.busy_clients.contains(&(host, lane))
    }

    /// Returns `true` if `host` is ready and believes that it leads. A new leader does not count while it waits for the
    /// old leader to be stopped (STONITH).
    #[inline]
    pub fn is_active_leader(&self, host: Name) -> bool {
        self.beliefs.believes_it_leads(host)
            && self.ready_hosts.contains(&host)
            && !self.waiting_leaders.contains(&host)
    }

    /// Returns `true` if at least one host is ready and believes that it leads.
    pub fn has_leader(&self) -> bool {
        self.ready_hosts
            .iter()
            .any(|host| self.beliefs.believes_it_leads(*host))
    }
}

/// Generator of commands for the runner.
pub trait Generator {
    /// Returns the next command, or the time at which the runner must call this method again.
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand;
    /// Informs the generator about a new event of the history.
    fn notify(&mut self, event: &Event);
    /// Returns `true` if the faults phase must end before its time limit. The runner asks only the nemesis, and only
    /// after [`NextCommand::Done`].
    fn ends_faults_phase(&self) -> bool {
        false
    }
    /// Returns `true` if the system has served clients since `since`, and no single leader is to be expected. The setup
    /// and the recovery then end.
    fn is_served_without_leader(&self, _since: Nanos) -> bool {
        false
    }
    /// Returns the time before which no fault begins or ends without a further event. The runner asks only the nemesis.
    fn rests_until(&self) -> Nanos {
        Nanos::ZERO
    }
    /// Lets only the episodes up to this number begin. Returns the next one, if it waits for nothing else.
    fn admit_episodes(&mut self, _last: u32) -> Option<u32> {
        None
    }
    /// Returns the key of the target `leader:KEY` of a fault that is being injected. The runner asks only the nemesis.
    fn key_of_fault(&self, _fault: u32) -> Option<&str> {
        None
    }
    /// Names the hosts whose faults must not be healed yet. The runner tells only the nemesis.
    fn hold_faults(&mut self, _hosts: Vec<Name>) {}
    /// Heals the open faults before their time. The runner tells only the nemesis.
    fn end_faults(&mut self, _now: Nanos) {}
    /// Repeats the observations of the final phase, from the time `at`. The runner tells only the workload.
    fn observe_again(&mut self, _at: Nanos) {}
    /// Returns the time that the workload needs in the final phase beyond its usual limit.
    fn extra_final_time(&self) -> Nanos {
        Nanos::ZERO
    }
}

/// Follows the events of a run, and tells the runner when a phase would end too early for a verdict.
pub trait PhaseExtender {
    /// Informs the phase extender about a new event of the history.
    fn notify(&mut self, event: &Event);
    /// Returns `true` if the setup phase or the recovery phase must go on. The phase extender must limit this time.
    fn prolongs_phase(&mut self, now: Nanos) -> bool;
    /// Returns the hosts whose faults must go on, because no replica has taken over yet.
    fn held_hosts(&self, now: Nanos) -> Vec<Name>;
    /// Returns `true` once when the open faults have nothing more to show.
    fn ends_faults(&mut self, now: Nanos) -> bool;
    /// Decides about an episode in `await-verdict`. The hosts have agreed on a leader at the time `recovered`.
    fn admit_episode(&mut self, recovered: Nanos, now: Nanos) -> Admission;
}

/// Whether the next episode may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The earlier faults can still show something.
    Later,
    /// They have done no harm.
    Now,
    /// They have done harm, or may have. A further fault could repair it before it is proven.
    Never,
}
