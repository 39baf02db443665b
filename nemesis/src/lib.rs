//! Generates the faults of a run: their kinds, targets and times. The generator performs no I/O.
//!
//! **Problem.** Some election bugs appear only if a partition separates the leader from its peers, but not from the
//! storage. Other election bugs appear only if the leader is paused between its lease check and its write. Random
//! faults on random hosts rarely reveal these bugs.
//!
//! **Mechanism.** The schedule contains the scripted faults of the plan, and random faults that are generated from the
//! seed. The affected hosts are selected at the time of the injection. For each kind of fault, a module in `faults`
//! creates the [`splitbrain_core::Action`]s that inject and heal the fault. The nemesis tracks each injected fault
//! until the fault is confirmed to be healed.
//!
//! **Leader targeting.** Before a fault that targets the leader, the nemesis asks all candidates whether they lead. The
//! target is the leader with the highest epoch. If there is no leader, the fault is delayed until a leader is elected.
//! If no leader is elected before a timeout, the fault is not injected and its result is recorded as *missed*. The
//! nemesis also records whether the target was still the leader when the fault took effect.
//!
//! **Triggers.** A scripted fault can wait for an event, for example for a vote (`triggers`). When such a fault is
//! due, the nemesis injects it without a query for the current leader. Other faults that wait for a leader do not
//! delay the injection.
//!
//! **Episodes.** A script can consist of episodes. Each of them waits until the system has recovered from the previous
//! one (`episodes`), and can name its hosts by their places in the election (`sides`).
//!
//! **Replay.** [`Nemesis::into_script`] returns all faults of a run as script entries. In the simulator, running this
//! script with the same seed makes the nemesis behave identically.
//!
//! **Overlap.** Several faults can be active at the same time. However, process, clock and disk faults never overlap on
//! the same host. A link has at most one packet fault. The nemesis never injects or heals two partitions at the same
//! time, because the environment could execute their actions in the wrong order.
//!
//! **Determinism.** The seed determines the kinds of fault and their order. As an exception, a kind of fault is
//! repeated if it had no effect. Which hosts a fault targets depends on both the seed and the current leader. If a
//! fault waits for a leader, all later random faults are delayed by the waiting time.
//!
//! **Caveats.** The caller must check that the environment supports the kinds of fault in the plan
//! (`injection_support`). The storage is a target only if the plan selects the storage explicitly. The storage is never
//! killed, because it keeps its state in memory. When it looks for the leader, the nemesis skips hosts that are paused
//! or have a disk fault. These hosts may be unable to answer.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod applicability;
mod catalog;
mod episodes;
mod faults;
mod leader_targeting;
mod ledger;
mod partition_shapes;
mod pending_fault;
mod repeated_jobs;
mod sampler;
mod schedule;
mod sides;
mod topology;
mod triggers;

use episodes::{EpisodeMove, Episodes};
pub use faults::downtime;
pub use faults::{HostSupport, InjectionSupport, Platform, host_support, injection_support};
use leader_targeting::LeaderTargeting;
use ledger::Ledger;
use pending_fault::{LEADER_TIMEOUT, PendingFault, fault_rng};
use repeated_jobs::LastJobs;
pub use sampler::FaultSampler;
use schedule::{PlannedFault, Schedule};
use sides::Sides;
use splitbrain_analysis::caught_writes::CaughtWrites;
use splitbrain_analysis::steps::CaughtSteps;
use splitbrain_core::effects::FaultEffects;
use splitbrain_core::event::{Kind, RunPhase, TargetMatch};
use splitbrain_core::fault::Target;
use splitbrain_core::script::{Injection, ScheduledFault};
use splitbrain_core::sources::Cadence;
use splitbrain_core::{
    Body, ClientKind, Command, Event, FaultKind, Generator, HostSpec, Name, Nanos, NextCommand, Op, Plan, RunView,
};
use std::collections::{BTreeMap, VecDeque};
use topology::Topology;
use triggers::Triggers;

/// Timeout of the queries that determine the leader.
const QUERY_TIMEOUT: Nanos = Nanos::millis(500);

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
    triggers: Triggers,
    episodes: Option<Episodes>,
    /// `None` until a fault of the current episode names a side.
    sides: Option<Sides>,
    /// Faults that are due but have not been injected yet. The list can hold several upgrades or event-triggered faults
    /// at once. All other faults are prepared one at a time.
    pending: Vec<PendingFault>,
    /// Faults for the replay script, each with its [`PlannedFault::position`]. Includes faults that were not injected.
    recorded: Vec<(ScheduledFault, usize)>,
    /// Faults whose injection is not confirmed yet. Maps the fault ID to an index in `recorded`.
    injecting: BTreeMap<u32, usize>,
    /// Start of the faults phase, or `None` in other phases.
    faults_start: Option<Nanos>,
    /// Time by which the schedule is delayed: the start of the current episode, and the stalls of the harness.
    offset: Nanos,
    notes: VecDeque<Body>,
    /// The nemesis has nothing to do until this time, unless a relevant event arrives.
    idle_until: Nanos,
    /// Maximum time that a fault waits for a leader.
    leader_timeout: Nanos,
    follows_exits: bool,
    /// Grace period of a termination at a step.
    grace: Nanos,
    failure_timeout: Nanos,
    caught_writes: CaughtWrites,
    caught_steps: CaughtSteps,
    last_jobs: LastJobs,
    recovery_timeout: Nanos,
}

impl Nemesis {
    /// Creates a nemesis for the faults of `plan`. Returns an error if a fault is not possible on `hosts`.
    pub fn new(plan: &Plan, seed: u64, hosts: &[HostSpec]) -> Result<Nemesis, String> {
        let topology = Topology::of_plan(plan, hosts);
        let (mut schedule, mut script) = Schedule::new(plan, seed, &topology)?;
        let episodes = Episodes::extract(&mut script, plan)?;
        let mut triggers = Triggers::default();
        triggers.arm(schedule.add(script));
        Ok(Nemesis {
            seed,
            topology,
            schedule,
            ledger: Ledger::default(),
            effects: FaultEffects::default(),
            leaders: LeaderTargeting::new(plan)?,
            triggers,
            episodes,
            sides: None,
            pending: Vec::new(),
            recorded: Vec::new(),
            injecting: BTreeMap::new(),
            faults_start: None,
            offset: Nanos::ZERO,
            notes: VecDeque::new(),
            idle_until: Nanos::ZERO,
            leader_timeout: LEADER_TIMEOUT,
            follows_exits: plan.follows_exits(),
            grace: plan.deploy.grace_period(),
            failure_timeout: Nanos::ZERO,
            caught_writes: CaughtWrites::default(),
            caught_steps: CaughtSteps::default(),
            last_jobs: LastJobs::default(),
            recovery_timeout: Nanos::secs(15),
        })
    }

    /// Sets the times for which episodes wait. The arguments are the system's election timeout or lease time (default:
    /// 1 s), and the time within which it recovers (default: 15 s).
    pub fn set_timers_of_episodes(&mut self, failure_timeout: Nanos, recovery_timeout: Nanos) {
        let sources = self.leaders.holders.sources();
        // The checkers can judge jobs that start at least twice in the recovery time.
        let next_job = sources.start().map_or(Nanos::ZERO, |_| Nanos(recovery_timeout.0 / 2));
        self.leader_timeout = LEADER_TIMEOUT
            .max(next_job)
            .max(self.leaders.work_gap.unwrap_or_default());
        self.failure_timeout = failure_timeout;
        self.recovery_timeout = recovery_timeout;
        if let Some(episodes) = &mut self.episodes {
            episodes.failure_timeout = failure_timeout;
            episodes.recovery_timeout = recovery_timeout;
            let start = recovery_timeout * u64::from(sources.cadence == Cadence::Once);
            episodes.trigger_timeout = failure_timeout.max(next_job).max(start);
        }
    }

    /// Injects a fault that is not in the plan, as soon as the faults phase has begun.
    ///
    /// # Errors
    /// Returns an error if the fault is not possible on the hosts.
    pub fn inject(&mut self, entry: &ScheduledFault) -> Result<(), String> {
        self.idle_until = Nanos::ZERO;
        self.schedule.insert(entry, &self.topology)
    }

    /// Returns the planned faults without injecting them. Assumes that each fault has an effect, and that no fault has
    /// to wait for a leader. The faults that wait for an event come last.
    pub fn into_planned_faults(mut self) -> impl Iterator<Item = ScheduledFault> {
        let mut kinds = std::collections::BTreeSet::new();
        let mut triggered: Vec<_> = std::iter::from_fn(|| self.triggers.pop_unused()).collect();
        triggered.reverse();
        let of_episodes = self.episodes.take().into_iter().flat_map(Episodes::into_faults);
        let timed = std::iter::from_fn(move || {
            let planned = self.schedule.pop(|| kinds.clone())?;
            kinds.insert(planned.entry.fault.family());
            Some(planned)
        });
        timed.chain(triggered).chain(of_episodes).map(|planned| planned.entry)
    }

    /// Returns the faults of the finished run as script entries, in order of time.
    pub fn into_script(mut self) -> Vec<ScheduledFault> {
        self.recorded.retain(|(_, position)| *position != PlannedFault::DERIVED);
        // Faults with the same time start in the order of the script.
        self.recorded
            .sort_by_key(|(entry, position)| (entry.episode, entry.at, *position));
        self.recorded.into_iter().map(|(entry, _)| entry).collect()
    }

    #[inline(never)]
    fn faults(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        if let Some(step) = self.ledger.heal_due(now) {
            return NextCommand::Execute(Command::Heal(step));
        }
        while let Some(planned) = self.triggers.pop_due(now) {
            self.begin(planned, now, view);
        }
        let mut at = 0;
        let mut wake = self.triggers.next_due();
        loop {
            // Only one fault without a trigger is prepared at a time. Later faults wait, but not for an upgrade.
            let can_overlap = |fault: &PendingFault| fault.is_triggered() || fault.is_blocked_upgrade(&self.ledger);
            if at == self.pending.len() && self.pending.iter().all(can_overlap) && !self.ledger.is_arming() {
                let due = self.schedule.next_due().map(|at| view.phase_start + self.offset + at);
                if due.is_some_and(|at| at <= now) {
                    let covered = || {
                        self.effects
                            .effective_kinds()
                            .into_iter()
                            .chain(self.ledger.open_kinds())
                            .collect()
                    };
                    let planned = self.schedule.pop(covered).expect("a due fault is scheduled");
                    self.begin(planned, now, view);
                } else {
                    wake = wake.min(due.unwrap_or(Nanos::MAX));
                }
            }
            if at == self.pending.len() {
                wake = self.ledger.next_due().min(wake);
                if self.episodes.is_some() && at == 0 && wake == Nanos::MAX && self.ledger.open_kinds().count() == 0 {
                    return self.advance_episodes(now, view);
                }
                self.idle_until = if at == 0 { wake } else { Nanos::ZERO };
                return NextCommand::Wait(wake);
            }
            match self.advance(at, now) {
                NextCommand::Wait(until) => {
                    wake = wake.min(until);
                    at += 1;
                }
                NextCommand::Done => {}
                command => return command,
            }
        }
    }

    /// Returns the next command at a time at which no fault is active or due.
    #[cold]
    fn advance_episodes(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let episodes = self.episodes.as_mut().expect("the script has episodes");
        match episodes.next(now, view, &self.leaders.holders, self.triggers.is_armed()) {
            EpisodeMove::Wait(until) => {
                self.idle_until = until;
                NextCommand::Wait(until)
            }
            EpisodeMove::Close => {
                NextCommand::Execute(self.miss_unused_fault("the episode").expect("a fault is waiting"))
            }
            EpisodeMove::Begin(number, faults) => {
                self.offset = now - view.phase_start;
                self.sides = None;
                self.triggers.arm(self.schedule.add(faults));
                NextCommand::Execute(Command::RecordInfo(Body::Episode { number }))
            }
            EpisodeMove::EndPhase => NextCommand::Done,
        }
    }

    /// Records that one of the faults that wait for an event was missed, because `period` has ended.
    fn miss_unused_fault(&mut self, period: &str) -> Option<Command> {
        let PlannedFault {
            entry,
            target,
            position,
            ..
        } = self.triggers.pop_unused()?;
        let why = format!("{period} ended before the fault started: {entry}");
        self.recorded.push((entry, position));
        let fault = self.ledger.next_number();
        Some(Command::RecordInfo(Body::Aim {
            fault,
            target,
            hit: TargetMatch::Missed,
            why,
        }))
    }

    /// Returns the next command for the fault `self.pending[at]`. Removes the fault when its targets are known.
    /// Returns `Done` if there is nothing to inject.
    fn advance(&mut self, at: usize, now: Nanos) -> NextCommand {
        // The claims of the hosts are incomplete while another fault waits for answers.
        let asking = self.pending.iter().find(|pending| !pending.is_answered(now));
        let answered_at = asking.map(|pending| pending.next_due(now));
        let pending = &mut self.pending[at];
        if let Some(time) = answered_at
            && pending.is_triggered()
            && pending.needs_claims()
        {
            return NextCommand::Wait(time);
        }
        if let Some(host) = pending.next_query() {
            return NextCommand::Execute(Command::Invoke {
                host,
                lane: ClientKind::Nemesis,
                op: Op::Observe,
            });
        }
        let waits_for_cut = pending.scope().is_partition() && self.ledger.is_cutting();
        let waits_for_clock = pending.joins_clock && self.ledger.is_setting_clock();
        if waits_for_cut || waits_for_clock || pending.is_blocked_upgrade(&self.ledger) || !pending.is_answered(now) {
            return NextCommand::Wait(pending.next_due(now));
        }
        if let Some(until) = pending.wait_for_leader(now, &self.topology, &self.ledger, &self.leaders) {
            return NextCommand::Wait(until);
        }
        let pending = self.pending.remove(at);
        if !pending.is_triggered() {
            self.schedule.postpone(pending.waited(now));
        }
        let record = pending.record;
        let roles = self.triggers.roles;
        let selected = &mut self.recorded[record].0.hosts;
        let command = pending.decide(&self.topology, &mut self.ledger, &mut self.leaders, roles, selected);
        if let Some(Command::Inject(step)) = &command {
            self.injecting.insert(step.fault, record);
        }
        command.map_or(NextCommand::Done, NextCommand::Execute)
    }

    fn begin(&mut self, mut planned: PlannedFault, now: Nanos, view: &RunView) {
        self.episodes.iter_mut().for_each(Episodes::disturb);
        let record = self.recorded.len();
        // A drawn fault has a seed or no position, and avoids a host with a clock fault. A written one must come, so it
        // is recorded without a seed, and comes in the replay too.
        let kind = planned.entry.fault.family();
        let entry = &mut planned.entry;
        let joins_clock = matches!(kind, FaultKind::Kill | FaultKind::Pause | FaultKind::Terminate)
            && (entry.seed.is_none() && !entry.upgrade && planned.position < PlannedFault::DERIVED)
            && self.ledger.open_kinds().any(|open| open == FaultKind::Clock);
        let choice = entry.seed.unwrap_or(record as u32 + 1);
        entry.seed = (!joins_clock).then_some(choice);
        self.recorded.push((planned.entry.clone(), planned.position));
        let mut rng = fault_rng(self.seed, choice);
        if Sides::are_in(&planned.entry, &self.topology) {
            let leader = view.beliefs.leaders().iter().next().copied();
            let deal = || Sides::deal(&self.topology, leader, &mut rng).expect("the schedule has dealt them once");
            match planned.on_sides(self.sides.get_or_insert_with(deal), &self.topology) {
                Ok(bound) => planned = bound,
                // A host that the entry also names has got one of its places.
                Err(why) => {
                    return self.notes.push_back(Body::Aim {
                        fault: self.ledger.next_number(),
                        target: Target::One,
                        hit: TargetMatch::Missed,
                        why,
                    });
                }
            }
        }
        let deadline = (now + self.leader_timeout).min(view.phase_start + self.offset + self.schedule.last());
        let mut pending = PendingFault::new(planned, record, rng, deadline);
        pending.joins_clock = joins_clock;
        if pending.needs_queries() {
            let mut hosts = self.topology.observable(&pending.scope().candidates(&self.topology));
            hosts.retain(|&host| {
                let is_occupied = match joins_clock {
                    true => self.ledger.is_occupied_for(host, kind, true),
                    false => self.ledger.is_occupied(host),
                };
                let is_excluded = pending.scope().exclusive && is_occupied;
                view.can_invoke(host, ClientKind::Nemesis) && !self.ledger.is_silenced(host) && !is_excluded
            });
            pending.query(hosts, now + QUERY_TIMEOUT);
            self.leaders.reset();
        }
        self.pending.push(pending);
    }

    #[inline(never)]
    fn heal(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        self.pending.clear();
        if let Some(command) = self.miss_unused_fault("the faults phase") {
            return NextCommand::Execute(command);
        }
        let deadline = view.phase_start + INJECTION_TIMEOUT;
        if let Some(step) = self.ledger.heal_any(now, now >= deadline) {
            return NextCommand::Execute(Command::Heal(step));
        }
        if self.ledger.is_settled() {
            NextCommand::Done
        } else if now < deadline {
            NextCommand::Wait(deadline.min(self.ledger.next_release(now)))
        } else {
            NextCommand::Wait(self.ledger.next_release(now))
        }
    }

    /// Returns the time from the start of the faults phase or of the episode to `event`, not counting stalls of the
    /// harness. Returns `None` if the run is not in the fault injection phase.
    fn elapsed(&self, time: Nanos) -> Option<Nanos> {
        self.faults_start.map(|start| time - start - self.offset)
    }

    fn follow_steps(&mut self, event: &Event) {
        let sources = self.leaders.holders.sources();
        self.caught_steps.apply_event(event, sources);
        for (fault, catch) in &self.caught_steps.0 {
            if let Some(host) = catch.host()
                && let Some(lasting) = self.ledger.narrow(*fault, host)
                && let Some(kind) = catch.fault.stop()
            {
                let mut entry = ScheduledFault::new(kind, Nanos::ZERO, lasting).with_target(Target::Host(host));
                entry.grace = (kind == FaultKind::Terminate).then_some(self.grace);
                self.schedule.insert_derived(entry, &self.topology);
            }
            if catch.passed.is_some_and(|(_, at)| at.index == event.index) && sources.leader.is_some() {
                let hold = faults::hold_of_rival(catch, self.failure_timeout);
                hold.into_iter()
                    .for_each(|entry| self.schedule.insert_derived(entry, &self.topology));
            }
            self.ledger.move_end(*fault, |lasting| {
                faults::end_of_step(catch, lasting, self.recovery_timeout, sources.leader.is_none())
            });
        }
    }

    #[inline(never)]
    fn apply_event(&mut self, event: &Event) {
        self.idle_until = Nanos::ZERO;
        self.ledger.notify(event, &self.topology);
        self.caught_writes.apply_event(event, self.leaders.holders.sources());
        for (fault, catch) in &self.caught_writes.0 {
            self.ledger.move_end(*fault, |lasting| {
                faults::end_of_catch(catch, lasting, self.recovery_timeout)
            });
        }
        self.follow_steps(event);
        self.effects.apply_event(event);
        let elapsed = self.faults_start.map(|start| event.time - start);
        match &event.body {
            Body::Stalled { duration } => self.offset += *duration,
            Body::Phase { phase } => {
                self.offset = Nanos::ZERO;
                self.faults_start = (*phase == RunPhase::Faults).then_some(event.time);
            }
            Body::Verify(step) if event.kind == Kind::Ok && self.follows_exits => {
                self.ledger.note_exits(step, event.time)
            }
            Body::Heal(step) if event.kind == Kind::Ok && step.kind == FaultKind::Terminate && step.ends_fault() => {
                self.schedule
                    .note_restart(&step.targets, self.elapsed(event.time).unwrap_or_default());
            }
            Body::Fault(step) if event.kind == Kind::Ok => {
                if let Some((record, at)) = self.injecting.remove(&step.fault).zip(elapsed) {
                    self.recorded[record].0.injected = Some(Injection {
                        id: step.fault,
                        at,
                        hosts: step.targets.clone(),
                        description: step.description.clone(),
                    });
                }
            }
            _ => {}
        }
        self.triggers
            .notify(event, self.elapsed(event.time), &self.topology, &self.leaders.holders);
        self.notes.extend(self.leaders.notify(event));
    }
}

impl Generator for Nemesis {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        if now < self.idle_until {
            return NextCommand::Wait(self.idle_until);
        }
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

    fn ends_faults_phase(&self) -> bool {
        self.episodes.as_ref().is_some_and(Episodes::have_ended)
    }

    fn hold_faults(&mut self, hosts: Vec<Name>) {
        if self.ledger.held_hosts != hosts {
            self.ledger.held_hosts = hosts;
            self.idle_until = Nanos::ZERO;
        }
    }

    fn end_faults(&mut self, now: Nanos) {
        self.idle_until = Nanos::ZERO;
        self.ledger.end_all(now);
    }

    fn rests_until(&self) -> Nanos {
        match &self.episodes {
            Some(episodes) if episodes.only_waits() && self.pending.is_empty() => self.triggers.next_due(),
            _ => self.idle_until,
        }
    }

    fn admit_episodes(&mut self, last: u32) -> Option<u32> {
        let episodes = self.episodes.as_mut()?;
        episodes.admitted = last;
        episodes.unadmitted()
    }

    fn key_of_fault(&self, fault: u32) -> Option<&str> {
        self.leaders.watched_key(fault)
    }

    fn notify(&mut self, event: &Event) {
        if let Some(trigger) = self.last_jobs.repetition(event) {
            self.apply_event(&trigger);
        }
        // These events are frequent, and most parts of the nemesis do not depend on them.
        match (&event.body, event.kind) {
            (Body::Observe { .. }, Kind::Ok) => _ = self.leaders.notify(event),
            (Body::Applied { .. }, _) => {}
            (Body::Stored { .. }, _)
                if !self.triggers.is_waiting(self.elapsed(event.time)) && !self.ledger.awaits_event() => {}
            (body, _) if body.is_operation() => {}
            _ => return self.apply_event(event),
        }
        self.pending.iter_mut().for_each(|pending| pending.notify(event));
    }
}
