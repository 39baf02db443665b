//! Generates the faults of a run: their kinds, targets and times. The generator performs no I/O.
//!
//! **Problem.** Some election bugs appear only if a partition separates the leader from its peers, but not from the
//! storage. Other election bugs appear only if the leader is paused between its lease check and its write. Random
//! faults on random hosts rarely reveal these bugs.
//!
//! **Mechanism.** The schedule contains the scripted faults of the plan, and random faults that are generated from the
//! seed. The affected hosts are selected at the time of the injection. For each kind of fault, a module in [`faults`]
//! creates the [`splitbrain_core::Action`]s that inject and heal the fault. The ledger contains each injected fault
//! until its healing is confirmed.
//!
//! **Leader targeting.** Before a fault that targets the leader, the nemesis asks all candidates whether they lead. The
//! target is the leader with the highest epoch. If there is no leader, the fault is delayed until a leader is elected.
//! If no leader is elected before a timeout, the fault is not injected and its result is recorded as *missed*. The
//! nemesis also records whether the target was still the leader when the fault took effect.
//!
//! **Overlap.** Several faults can be active at the same time. A host has at most one fault that affects its processes,
//! clocks or disk. A link has at most one packet fault. The nemesis never injects or heals two partitions at the same
//! time, because the environment could execute their actions in the wrong order.
//!
//! **Determinism.** The seed determines the kinds of fault and their order, except that a kind without an effect is
//! repeated. The targets of faults also depend on the answers of the candidates. If a fault waits for a leader, all
//! later random faults are delayed by the same time.
//!
//! **Caveats.** The caller must check that the environment supports the kinds of faults in the plan ([`support`]). The
//! storage is a target only if the plan selects the storage explicitly. The storage is never killed, because it keeps
//! its state in memory. A paused host, or a host with a disk fault, is never selected as the leader, because it may be
//! unable to answer.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![deny(missing_docs)]

mod applicability;
mod catalog;
mod faults;
mod grudges;
mod leader_targeting;
mod ledger;
mod pending_fault;
mod schedule;
mod topology;

pub use faults::{InjectionSupport, Platform, injection_support};
use leader_targeting::LeaderTargeting;
use ledger::Ledger;
use pending_fault::PendingFault;
use schedule::{PlannedFault, Schedule};
use splitbrain_core::effects::FaultEffects;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Body, ClientKind, Command, Event, Generator, HostSpec, Nanos, NextCommand, Op, Plan, RunView};
use std::collections::VecDeque;
use topology::Topology;

/// Timeout of the queries that determine the leader.
const QUERY_TIMEOUT: Nanos = Nanos::millis(500);

/// Maximum time that a fault waits for a leader. Most elections are shorter than this time.
const LEADER_TIMEOUT: Nanos = Nanos::secs(10);

/// Maximum time that the heal phase waits for the confirmation of an injection. After this time, the nemesis heals the
/// fault without a confirmation.
const INJECTION_TIMEOUT: Nanos = Nanos::secs(3);

/// Generator of faults, which the runner calls after each event.
pub struct Nemesis {
    seed: u64,
    topology: Topology,
    schedule: Schedule,
    ledger: Ledger,
    effects: FaultEffects,
    leaders: LeaderTargeting,
    pending: Option<PendingFault>,
    /// Number of faults that the nemesis has taken from the schedule.
    scheduled: u64,
    /// Time for which the control process was stopped in the current phase. The schedule is delayed by this time.
    stalled: Nanos,
    notes: VecDeque<Body>,
}

impl Nemesis {
    /// Creates a nemesis for the faults of `plan`. Returns an error if a fault is not possible on `hosts`.
    pub fn new(plan: &Plan, seed: u64, hosts: &[HostSpec]) -> Result<Nemesis, String> {
        let topology = Topology::new(hosts);
        let schedule = Schedule::new(plan, seed, &topology)?;
        Ok(Nemesis {
            seed,
            topology,
            schedule,
            ledger: Ledger::default(),
            effects: FaultEffects::default(),
            leaders: LeaderTargeting::default(),
            pending: None,
            scheduled: 0,
            stalled: Nanos::ZERO,
            notes: VecDeque::new(),
        })
    }

    fn faults(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        if let Some(step) = self.ledger.heal_due(now) {
            return NextCommand::Execute(Command::Heal(step));
        }
        loop {
            let due = self.schedule.next_due().map(|at| view.phase_start + self.stalled + at);
            if self.pending.is_none() && due.is_some_and(|at| at <= now) {
                let mut covered = self.effects.effective_kinds();
                covered.extend(self.ledger.open_kinds());
                let planned = self.schedule.pop(&covered).expect("a due fault is scheduled");
                self.begin(planned, now, view);
            }
            let Some(pending) = &mut self.pending else {
                return NextCommand::Wait(self.ledger.next_due().min(due.unwrap_or(Nanos::MAX)));
            };
            if let Some(host) = pending.next_query() {
                return NextCommand::Execute(Command::Invoke {
                    host,
                    lane: ClientKind::Nemesis,
                    op: Op::Observe,
                });
            }
            let waits_for_cut = pending.scope().is_partition() && self.ledger.is_cutting();
            if waits_for_cut || !pending.is_answered(now) {
                // Only one fault is prepared at a time. Later faults wait.
                return NextCommand::Wait(self.ledger.next_due().min(pending.next_due(now)));
            }
            if let Some(until) = pending.wait_for_leader(now, &self.topology, &self.ledger, &self.leaders) {
                return NextCommand::Wait(self.ledger.next_due().min(until));
            }
            let pending = self.pending.take().expect("it is pending");
            self.schedule.postpone(pending.waited(now));
            if let Some(command) = pending.decide(&self.topology, &mut self.ledger, &mut self.leaders) {
                return NextCommand::Execute(command);
            }
        }
    }

    fn begin(&mut self, planned: PlannedFault, now: Nanos, view: &RunView) {
        self.scheduled += 1;
        let deadline = (now + LEADER_TIMEOUT).min(view.phase_start + self.stalled + self.schedule.last());
        let mut pending = PendingFault::new(planned, self.seed, self.scheduled, deadline);
        if pending.needs_queries() {
            let mut hosts = self.topology.observable(&pending.scope().candidates(&self.topology));
            hosts.retain(|&host| {
                let is_excluded = pending.scope().exclusive && self.ledger.is_occupied(host);
                view.can_invoke(host, ClientKind::Nemesis) && !self.ledger.is_silenced(host) && !is_excluded
            });
            pending.query(hosts, now + QUERY_TIMEOUT);
            self.leaders.reset();
        }
        self.pending = Some(pending);
    }

    fn heal(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        self.pending = None;
        let deadline = view.phase_start + INJECTION_TIMEOUT;
        if let Some(step) = self.ledger.heal_any(now >= deadline) {
            return NextCommand::Execute(Command::Heal(step));
        }
        if self.ledger.is_settled() {
            NextCommand::Done
        } else if now < deadline {
            NextCommand::Wait(deadline)
        } else {
            NextCommand::Wait(Nanos::MAX)
        }
    }
}

impl Generator for Nemesis {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        if let Some(note) = self.notes.pop_front() {
            return NextCommand::Execute(Command::RecordInfo(note));
        }
        match view.phase {
            None | Some(RunPhase::Setup) => NextCommand::Wait(Nanos::MAX),
            Some(RunPhase::Faults) => self.faults(now, view),
            Some(RunPhase::Heal) => self.heal(now, view),
            Some(RunPhase::Recovery | RunPhase::Final | RunPhase::End) => NextCommand::Done,
        }
    }

    fn notify(&mut self, event: &Event) {
        self.ledger.notify(event);
        self.effects.apply_event(event);
        match event.body {
            Body::Stalled { duration } => self.stalled += duration,
            Body::Phase { .. } => self.stalled = Nanos::ZERO,
            _ => {}
        }
        if let Some(pending) = &mut self.pending {
            pending.notify(event);
        }
        self.notes.extend(self.leaders.notify(event));
    }
}
