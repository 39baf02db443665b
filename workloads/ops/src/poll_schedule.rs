//! Decides when each client invokes its next operation.
use rand::RngExt;
use splitbrain_core::event::RunPhase;
use splitbrain_core::seed::{self, Rng};
use splitbrain_core::{ClientKind, Command, HostSpec, Name, Nanos, NextCommand, Op, RunView};
use std::collections::BTreeSet;

/// Mean time between two status requests to a host while faults are being injected or healed.
pub(crate) const OBSERVATION_GAP: Nanos = Nanos::millis(100);
/// Mean time between two observations of a host during setup and recovery. The time is short, so that a new leader is
/// detected quickly.
const SHORT_OBSERVATION_GAP: Nanos = Nanos::millis(40);

/// Time of the next operation of each client on each host.
pub(crate) struct PollSchedule {
    pub(crate) rng: Rng,
    pub(crate) hosts: Vec<Name>,
    /// Time of the next operation, indexed by the host's position in `hosts` and then by the kind of client.
    next: Vec<[Nanos; ClientKind::ALL.len()]>,
    /// Hosts that were already observed in the final phase.
    observed: BTreeSet<Name>,
    /// Time before which the final phase observes no host.
    resumes_at: Nanos,
    /// Number of failed final observations that are still repeated.
    pub(crate) repetitions: u64,
}

/// Returns the mean time between two observations of a host. Returns `None` for phases without periodic observations.
pub(crate) fn observation_gap(phase: RunPhase) -> Option<Nanos> {
    match phase {
        RunPhase::Final | RunPhase::End => None,
        RunPhase::Setup | RunPhase::Recovery => Some(SHORT_OBSERVATION_GAP),
        RunPhase::Faults | RunPhase::Heal => Some(OBSERVATION_GAP),
    }
}

impl PollSchedule {
    pub(crate) fn new(seed: u64, hosts: &[HostSpec]) -> PollSchedule {
        PollSchedule {
            rng: seed::rng_for_label(seed, "workload"),
            hosts: hosts.iter().filter(|h| h.accepts_operations).map(|h| h.name).collect(),
            next: vec![Default::default(); hosts.len()],
            observed: BTreeSet::new(),
            resumes_at: Nanos::ZERO,
            repetitions: 0,
        }
    }

    /// Returns the earliest time for a client's next operation. `host` is an index into `hosts`, and `lane` selects the
    /// client on that host.
    pub(crate) fn due(&self, host: usize, lane: ClientKind) -> Nanos {
        self.next[host][lane as usize]
    }

    /// Selects a random time for a client's next operation. `gap` is the mean time between its operations.
    pub(crate) fn advance(&mut self, now: Nanos, host: usize, lane: ClientKind, gap: Nanos) {
        let spread = self.rng.random_range(gap.0 / 2..=gap.0 + gap.0 / 2);
        self.next[host][lane as usize] = now + Nanos(spread.max(1));
    }

    /// Schedules an immediate `observe` operation on `host`.
    pub(crate) fn observe_now(&mut self, host: Name) {
        if let Some(index) = self.hosts.iter().position(|other| *other == host) {
            self.next[index][ClientKind::Observe as usize] = Nanos::ZERO;
        }
    }

    /// Notes that an observation of `host` has failed.
    pub(crate) fn note_failure(&mut self, host: Name) {
        if self.repetitions > 0 && self.observed.remove(&host) {
            self.repetitions -= 1;
        }
    }

    /// Begins a further round of final observations at the time `at`.
    pub(crate) fn observe_again(&mut self, at: Nanos) {
        self.observed.clear();
        self.resumes_at = at;
    }

    /// Returns the next status request (`observe`) for the final phase of the run. Each ready host is observed once in
    /// a round.
    pub(crate) fn final_observation(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        if now < self.resumes_at {
            return NextCommand::Wait(self.resumes_at);
        }
        let mut left = self.hosts.iter().filter(|&host| !self.observed.contains(host));
        let Some(&host) = left.find(|&host| view.ready_hosts.contains(host)) else {
            let is_open = |host: &Name| view.ready_hosts.contains(host) && !view.can_invoke(*host, ClientKind::Observe);
            return match self.repetitions > 0 && self.observed.iter().any(is_open) {
                true => NextCommand::Wait(Nanos::MAX),
                false => NextCommand::Done,
            };
        };
        if !view.can_invoke(host, ClientKind::Observe) {
            return NextCommand::Wait(Nanos::MAX);
        }
        self.observed.insert(host);
        NextCommand::Execute(Command::Invoke {
            host,
            lane: ClientKind::Observe,
            op: Op::Observe,
        })
    }
}
