//! State that all checkers share, for example the current leaders, the phases and the faults.
use crate::active_faults::ActiveFaults;
use crate::overlap::Span;
use crate::step_down_evidence::StepDownEvidence;
use crate::write_log::WriteLog;
use splitbrain_analysis::activity::{Activity, JobLog, Shift};
use splitbrain_analysis::clients::ClientLog;
use splitbrain_analysis::fault_log::{FaultLog, LoggedFault};
use splitbrain_analysis::grants::GrantLog;
use splitbrain_analysis::keys::Holders;
use splitbrain_analysis::steps::CaughtSteps;
use splitbrain_analysis::timeline::{Answers, Electorate, Impacts};
use splitbrain_core::agreement::{Agreement, LatestStatuses};
use splitbrain_core::availability::Pauses;
use splitbrain_core::belief::{Belief, Beliefs, ReignInterval};
use splitbrain_core::disk::ExpectedExits;
use splitbrain_core::effects::FaultEffects;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::failover::{LeaderHits, Outages};
use splitbrain_core::promise::Holds;
use splitbrain_core::sources::Sources;
use splitbrain_core::turns::InvariantCheck;
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{
    Body, Event, FaultKind, Guarantee, Header, HostRole, Name, Nanos, Promise, Severity, SmallMap, Verdict, name,
    promise,
};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A check of an invariant, with its event and its host.
pub(crate) struct Check {
    pub at: Position,
    pub host: Name,
    pub check: InvariantCheck,
}

/// Shortest silence that can hide an election.
const MIN_SILENCE: Nanos = Nanos::secs(1);

/// What work and data have proven. It is known only at the end of the history.
#[derive(Default)]
pub(crate) struct StrongEvidence {
    /// Hosts that certainly acted as the leader beside another host.
    pub active_rivals: BTreeSet<Name>,
    /// Elections of two reigns, in order of time, whose hosts both worked for as long as both seemed to lead.
    pub confirmed_overlaps: BTreeSet<[Position; 2]>,
    /// Host and time of the acknowledgement of each lost write.
    pub lost_writes: Vec<(Name, Nanos)>,
}

pub(crate) struct State {
    /// The states of all keys share the header.
    pub header: Rc<Header>,
    /// The sources of the history that is judged. That of one key has no keys.
    pub sources: Sources,
    /// The sources of the whole run.
    pub plan_sources: Sources,
    pub beliefs: Beliefs,
    holders: Holders,
    /// Number of the elections of all keys. It is known at the end of a history with keys.
    pub key_elections: Option<u64>,
    pub activity: Activity,
    /// Status that a host reported in the newest event, including whether the host believes that it leads. `None` if
    /// the newest event does not show what a host believes.
    pub belief_from_event: Option<Belief>,
    /// Newest status of each host. Only status requests sent in the final phase of the run count.
    pub final_answers: LatestStatuses,
    /// Position of the first event of each phase.
    pub phases: BTreeMap<RunPhase, Position>,
    /// Latest phase that has begun.
    phase: Option<RunPhase>,
    pub abort_reason: Option<String>,
    /// What a check of the network has found before the abort.
    pub unreachable: Option<Box<str>>,
    pub last_position: Option<Position>,
    pub pauses: Pauses,
    pub faults: ActiveFaults,
    pub fault_log: FaultLog,
    pub fault_effects: FaultEffects,
    pub expected_exits: ExpectedExits,
    pub caught_steps: CaughtSteps,
    pub invariants: Vec<Check>,
    /// The hosts of the servers or the members.
    pub servers: Vec<Name>,
    /// A server that has no part in the election.
    pub receiver: Option<Name>,
    /// The hosts of each kind of built-in servers, if there are several.
    server_kinds: Vec<Vec<Name>>,
    /// The states of all keys share the grants of the run.
    pub grants: Rc<GrantLog>,
    /// The states of all keys share this log too.
    pub writes: Rc<WriteLog>,
    /// Empty unless the plan has clients.
    pub clients: ClientLog,
    pub step_downs: StepDownEvidence,
    pub strong_evidence: StrongEvidence,
    /// Maps each host to the index of its newest reign in `Beliefs::reigns`.
    pub newest_reigns: SmallMap<Name, usize>,
    known_reigns: usize,
    /// Longest time for which the machine of the control process delayed a thread.
    pub scheduling_delay: Nanos,
    leader_hits: LeaderHits,
    /// Hosts that the runner no longer tries to restart, each with its `abandoned` event.
    pub abandoned: BTreeMap<Name, Position>,
    progress_bound: Option<Nanos>,
    pub answers: Answers,
    /// Time of the first request that the tap has seen of each replica since its last start.
    pub first_requests: SmallMap<Name, Nanos>,
    /// Time and name of the last step of each replica that its server has refused.
    pub last_refusals: SmallMap<Name, (Nanos, String)>,
    storage: Option<Name>,
    storage_starts: u32,
    storage_died: bool,
    /// Description of an event that disturbed the recovery phase.
    recovery_disturbance: Option<&'static str>,
}

impl State {
    pub fn new(header: Header) -> State {
        let sources = Sources::of(&header.plan);
        State::with_sources(Rc::new(header), sources, sources)
    }

    /// Returns the first state of one key of this run.
    pub fn for_key(&self) -> State {
        State::with_sources(self.header.clone(), self.plan_sources.of_one_key(), self.plan_sources)
    }

    fn with_sources(shared: Rc<Header>, sources: Sources, plan_sources: Sources) -> State {
        let header = &*shared;
        let storage = header.hosts.iter().find(|host| host.role == HostRole::Storage);
        State {
            storage: storage.map(|host| host.name),
            header: shared.clone(),
            sources,
            plan_sources,
            beliefs: Beliefs::default(),
            holders: match (plan_sources.has_keys, sources.has_keys) {
                (false, _) if sources.leader.is_some() => Holders::new(&header.plan),
                (true, false) => Holders::of_one_key(sources),
                _ => Holders::default(),
            },
            key_elections: None,
            activity: Activity::new(header, sources),
            belief_from_event: None,
            final_answers: LatestStatuses::default(),
            phases: BTreeMap::new(),
            phase: None,
            abort_reason: None,
            unreachable: None,
            last_position: None,
            pauses: Pauses::of(&header.plan.deploy),
            faults: ActiveFaults::default(),
            fault_log: FaultLog::default(),
            fault_effects: FaultEffects::default(),
            expected_exits: ExpectedExits::default(),
            caught_steps: CaughtSteps::default(),
            invariants: Vec::new(),
            servers: header
                .hosts
                .iter()
                .filter(|host| host.is_replica())
                .map(|host| host.name)
                .collect(),
            receiver: header.plan.receiver(&header.hosts),
            server_kinds: header
                .plan
                .deploy
                .server_kinds()
                .into_iter()
                .map(|kind| kind.hosts)
                .collect(),
            grants: Rc::default(),
            writes: Rc::default(),
            clients: ClientLog::default(),
            step_downs: StepDownEvidence::new(header, sources),
            strong_evidence: StrongEvidence::default(),
            newest_reigns: SmallMap::default(),
            known_reigns: 0,
            scheduling_delay: Nanos::ZERO,
            leader_hits: LeaderHits::default(),
            abandoned: BTreeMap::new(),
            progress_bound: header.guarantee_time_bound(Guarantee::Progress),
            answers: Answers::default(),
            first_requests: SmallMap::default(),
            last_refusals: SmallMap::default(),
            storage_starts: 0,
            storage_died: false,
            recovery_disturbance: None,
        }
    }

    pub fn electorate(&self) -> Electorate {
        Electorate::new(&self.header, self.receiver)
    }

    /// Returns `true` if the lock can be in a shared folder, from which no partition cuts a leader off.
    pub fn may_lock_in_folder(&self) -> bool {
        !self.header.plan.deploy.shared.is_empty() && self.grants.grants().is_empty()
    }

    /// Returns `false` if the hosts are built-in servers of two kinds.
    pub fn are_of_one_kind(&self, a: Name, b: Name) -> bool {
        self.server_kinds
            .iter()
            .all(|hosts| hosts.contains(&a) == hosts.contains(&b))
    }

    pub fn apply_event(&mut self, event: &Event) {
        self.last_position = Some(event.position());
        self.activity.apply_event(event, &self.fault_log);
        if self.sources.has_clients {
            self.clients.apply_event(event);
        }
        if matches!(
            event.body,
            Body::Applied { .. }
                | Body::Stored { .. }
                | Body::Write { .. }
                | Body::Worked { .. }
                | Body::KeyWorked { .. }
        ) {
            self.belief_from_event = None;
        } else if event.body.is_operation() {
            self.belief_from_event = self.beliefs.apply_event(event);
        } else {
            self.apply_change(event);
        }
        if let Some(reign) = self.beliefs.reigns().get(self.known_reigns) {
            self.newest_reigns.insert(reign.host, self.known_reigns);
            self.known_reigns += 1;
        }
        if let Some(belief) = &self.belief_from_event {
            self.answers.add(belief);
        }
        if self.phase >= Some(RunPhase::Final)
            && let (Some(belief), Some(began)) = (&self.belief_from_event, self.phases.get(&RunPhase::Final))
            && belief.invoked_at.is_some_and(|invoked| invoked.index > began.index)
        {
            self.final_answers.insert(belief);
        }
    }

    /// Applies an event that can change the phase, a fault or a process.
    fn apply_change(&mut self, event: &Event) {
        let at = event.position();
        self.step_downs.apply_event(event, &self.beliefs, &self.faults);
        self.faults.apply_event(event, &self.beliefs, &self.header.hosts);
        self.leader_hits.apply_event(event, &self.beliefs, &self.header.hosts);
        self.belief_from_event = self.beliefs.apply_event(event);
        self.holders.apply_event(event);
        self.pauses.apply_event(event);
        self.fault_log.apply_event(event, &self.faults.periods);
        self.faults.log.apply_event(event, &self.fault_log, &self.header);
        self.fault_effects.apply_event(event);
        self.expected_exits.apply_event(event);
        self.caught_steps.apply_event(event, self.sources);
        Rc::make_mut(&mut self.grants).apply_event(event);
        let is_restart = matches!(event.body, Body::Started { incarnation: 2.., .. });
        if matches!(event.body, Body::Wrote(..) | Body::Requested { .. } | Body::Unread(..))
            || (is_restart && self.header.plan.placement().has_attached_containers())
        {
            Rc::make_mut(&mut self.writes).apply_event(event, &self.header.plan, self.plan_sources);
        }
        match &event.body {
            Body::Invariant(host, check) => self.invariants.push(Check {
                at,
                host: *host,
                check: check.as_ref().clone(),
            }),
            Body::Step(host, step) => {
                self.first_requests.get_or_insert(*host, || at.time);
                if step.outcome == WriteOutcome::Fail {
                    self.last_refusals.insert(*host, (at.time, step.step.clone()));
                }
            }
            _ => {}
        }
        self.receiver.take_if(|host| self.grants.witnesses().contains_key(host));
        self.storage_died |= event
            .killed_or_exited_hosts()
            .iter()
            .any(|dead| Some(*dead) == self.storage);
        if self.phases.contains_key(&RunPhase::Recovery) {
            match event.body {
                Body::Stalled { .. } => self.recovery_disturbance = Some("the control process was stopped"),
                Body::Exited { .. } => self.recovery_disturbance = Some("a process crashed"),
                Body::Stonith { .. } if !event.killed_or_exited_hosts().is_empty() => {
                    self.recovery_disturbance = Some("STONITH stopped a host")
                }
                _ => {}
            }
        }
        match &event.body {
            Body::Phase { phase } => {
                self.phases.entry(*phase).or_insert(at);
                self.phase = self.phase.max(Some(*phase));
            }
            Body::Aborted { why, unreachable } => {
                self.abort_reason = Some(why.clone());
                self.unreachable.clone_from(unreachable);
            }
            Body::SchedulingDelay { duration } => self.scheduling_delay = *duration,
            Body::Started { host, .. } if Some(*host) == self.storage => self.storage_starts += 1,
            Body::Started { host, incarnation } => {
                self.abandoned.remove(host);
                self.first_requests.remove(host);
                if *incarnation > 1 {
                    self.answers.note_restart(*host);
                }
            }
            Body::Abandoned { host, .. } => drop(self.abandoned.insert(*host, at)),
            _ => {}
        }
    }

    /// Returns the hosts to which clients send status requests.
    pub fn observed_hosts(&self) -> impl Iterator<Item = Name> {
        self.header
            .hosts
            .iter()
            .filter(|host| host.accepts_operations && !self.abandoned.contains_key(&host.name))
            .map(|host| host.name)
    }

    /// Returns the time at which `phase` began, or [`Nanos::MAX`].
    pub fn start_of(&self, phase: RunPhase) -> Nanos {
        self.phases.get(&phase).map_or(Nanos::MAX, |at| at.time)
    }

    /// Returns the failovers and the times without a leader so far.
    pub fn outages(&self) -> Outages {
        let measure = |last| {
            self.leader_hits
                .measure(&self.header, self.beliefs.reigns(), &self.pauses, last)
        };
        let mut outages = self.last_position.map(measure).unwrap_or_default().1;
        outages
            .failovers
            .retain(|(failover, _)| !self.is_in_setup(failover.new_leader_from.time));
        outages
    }

    /// What ends in the setup gives no figure. For a row that shares its cluster, the earlier rows are the setup.
    pub fn is_in_setup(&self, time: Nanos) -> bool {
        self.phases
            .get(&RunPhase::Faults)
            .is_some_and(|began| time < began.time)
    }

    pub fn final_agreement(&self) -> Agreement {
        self.final_answers
            .agreement_of_holders(self.observed_hosts(), self.sources.leading_hosts())
    }

    /// Returns `true` if the leadership is a lock that is taken and released all the time, and needs no final holder.
    /// For the hosts of a run with keys, this holds whenever no key needs a leader.
    pub fn is_released_often(&self) -> bool {
        self.sources.has_keys || self.holders.is_released_often("")
    }

    pub fn promise_for(&self, guarantee: Guarantee) -> Option<&Promise> {
        let mut promises = self.header.promises.iter();
        promises.find(|p| p.guarantee == guarantee && p.holds != Holds::Never)
    }

    /// Only the checkers of jobs may call this.
    pub fn jobs(&self) -> &JobLog {
        self.activity.jobs.as_ref().expect("the run has jobs")
    }

    /// Returns the shifts of all workers. If no replica has ever shown a step-down, a long silence ends a shift too.
    pub fn shifts(&self) -> Vec<Shift<'_>> {
        let work = &self.activity.work;
        let unbroken = work.shifts(|_, _, _| false);
        if !self.step_downs.is_missing {
            return unbroken;
        }
        // The rhythm is that of all workers together, and more of them may work than the plan allows.
        let usual = work.rhythm.usual_gap().unwrap_or_default() * self.sources.holders as u64;
        let silence_of = |host: Name| {
            let own = unbroken.iter().filter(|shift| shift.host == host);
            let pairs = own.flat_map(|shift| shift.lines.windows(2));
            let mut gaps: Vec<_> = pairs.map(|pair| pair[1].at.time - pair[0].at.time).collect();
            gaps.sort_unstable();
            // One or two gaps can both be the reigns of other hosts.
            let median = if gaps.len() > 2 {
                gaps[(gaps.len() - 1) / 2]
            } else {
                Nanos::ZERO
            };
            (host, MIN_SILENCE.max(usual.max(median) * 3))
        };
        // The first election of a host always shows.
        let leaders: BTreeSet<_> = self.beliefs.reigns().iter().map(|reign| reign.host).collect();
        let silences: BTreeMap<_, _> = leaders.into_iter().map(silence_of).collect();
        work.shifts(|host, from, to| {
            let is_exceeded = |silence: &Nanos| to - from > *silence && self.time_at_once(&[host], from, to) > *silence;
            silences.get(&host).is_some_and(is_exceeded)
        })
    }

    /// Returns the promised maximum time until all hosts agree on a new leader. Returns `None` if the system does not
    /// promise a recovery time.
    pub fn max_recovery_time(&self) -> Option<Nanos> {
        let guarantees = [Guarantee::Recovery, Guarantee::FinalAgreement];
        guarantees
            .into_iter()
            .filter_map(|g| self.promise_for(g)?.time_bound)
            .max()
    }

    /// Returns the promised maximum duration of a failover. If the system has no such promise, returns the promised
    /// recovery time.
    pub fn failover_bound(&self) -> Option<Nanos> {
        self.progress_bound.or_else(|| self.max_recovery_time())
    }

    /// Returns `true` if `time` lies in the final phase, or less than `slack` before it.
    pub fn is_at_end(&self, time: Nanos, slack: Nanos) -> bool {
        self.phases
            .get(&RunPhase::Final)
            .is_some_and(|end| time + slack >= end.time)
    }

    /// Returns `true` if the last work of `host` was at `last`, and the run has seen it stop: it has stepped down
    /// afterwards, or the others have worked on without it.
    pub fn has_stopped_work(&self, host: Name, last: Nanos) -> bool {
        let rhythm = &self.activity.work.rhythm;
        let reign = self.beliefs.reigns().iter().rfind(|reign| reign.host == host);
        let end = reign.and_then(|reign| reign.end.as_ref());
        end.is_some_and(|(at, _)| last < at.time && !self.is_at_end(at.time, Nanos::ZERO))
            || rhythm.last() > Some(last + rhythm.overdue() * self.sources.holders as u64)
    }

    /// Returns `true` during the faults phase.
    pub fn is_faults_phase(&self) -> bool {
        self.phase == Some(RunPhase::Faults)
    }

    pub fn impacts(&self) -> Impacts<'_> {
        Impacts::new(&self.header, &self.fault_log, &self.grants)
    }

    /// Returns `true` if a fault that is not too small has reached one of `hosts` at some time from `from` to `to`.
    pub fn is_disturbed(&self, hosts: &[Name], from: Nanos, to: Nanos) -> bool {
        let impacts = self.impacts().on(hosts, from, to);
        impacts.iter().any(|impact| impact.fault.is_noticeable(&self.header))
    }

    /// Returns the time in which the host of each reign certainly led.
    pub fn claims(&self) -> Vec<Span<&ReignInterval>> {
        let reigns = self.beliefs.reigns().iter();
        let spans = reigns.map(|reign| Span {
            host: reign.host,
            from: reign.first_evidence.time,
            to: reign.definitely_led_until().time,
            act: reign,
        });
        spans.collect()
    }

    /// Returns the unbroken periods in which `holds` is true for the faults that certainly act.
    pub fn certain_periods(&self, holds: impl Fn(&[&LoggedFault]) -> bool) -> Vec<(Nanos, Nanos)> {
        let end = self.last_position.map_or(Nanos::ZERO, |at| at.time);
        self.fault_log
            .periods(|fault| self.fault_log.certain_period(fault, end), holds)
    }

    /// Returns the parts of the time from `from` to `to` in which none of `hosts` was paused.
    pub fn running_at_once(&self, hosts: &[Name], from: Nanos, to: Nanos) -> Vec<(Nanos, Nanos)> {
        let start = Position { index: 0, time: from };
        let end = Position {
            index: u64::MAX,
            time: to,
        };
        hosts.iter().fold(vec![(from, to)], |common, host| {
            let running = self.pauses.running_intervals(*host, start, end);
            let cut =
                |&(from, to): &(Nanos, Nanos)| running.iter().map(move |(a, b)| (a.time.max(from), b.time.min(to)));
            common.iter().flat_map(cut).filter(|(from, to)| from < to).collect()
        })
    }

    /// Returns the total duration of [`State::running_at_once`].
    pub fn time_at_once(&self, hosts: &[Name], from: Nanos, to: Nanos) -> Nanos {
        let parts = self.running_at_once(hosts, from, to).into_iter();
        parts.fold(Nanos::ZERO, |sum, (from, to)| sum + (to - from))
    }

    /// Returns whether the system must uphold `guarantee` under all faults that can occur in this run.
    pub fn is_promised_throughout_run(&self, guarantee: Guarantee) -> bool {
        let plan = &self.header.plan;
        let planned = |kind| plan.faults.kinds.contains(&kind) || plan.script.iter().any(|s| s.fault == kind);
        let occurred = |kind| self.fault_log.faults().iter().any(|fault| fault.kind == kind);
        // A process may always exit without a fault, and this exit counts as a kill.
        let possible = |kind| kind == FaultKind::Kill || planned(kind) || occurred(kind);
        promise::severity(&self.header.promises, guarantee, possible) == Severity::Violation
            && !self.step_downs.is_in_doubt(guarantee)
    }

    /// Returns a reason why the system had no fair chance to recover, for example an unhealed fault or an aborted run.
    pub fn recovery_obstacle(&self) -> Option<String> {
        if let Some(why) = &self.abort_reason {
            return Some(format!("the run was aborted: {why}"));
        }
        if !self.abandoned.is_empty() {
            return Some(format!(
                "{} failed to restart",
                name::format_list(self.abandoned.keys().copied())
            ));
        }
        if let Some(what) = self.recovery_disturbance {
            return Some(format!("{what} after all faults were healed"));
        }
        if let Some(first) = self.faults.periods.first_unhealed() {
            return Some(format!("the history does not show that fault {first} was healed"));
        }
        let hosts: Vec<_> = self.observed_hosts().collect();
        let (end, host) = self.answers.last_startup(&hosts, Nanos::MAX)?;
        let time = end.time.since(self.phases.get(&RunPhase::Recovery)?.time);
        // A slow restart leaves too little time for an election.
        (time * 2 > self.max_recovery_time()?).then(|| format!("the restarted host {host} first answered after {time}"))
    }

    /// Returns the reason why the order of the writes is not reliable evidence, or `None` if the order is reliable.
    /// The order is unreliable after a restart of a storage that keeps its state only in memory.
    pub fn unreliable_storage_reason(&self) -> Option<String> {
        let lost = self.storage_died || self.storage_starts > 1;
        lost.then(|| "the storage ended or restarted during the run, and lost its state".to_string())
    }

    /// Creates the verdict of a checker that could not judge `guarantee`. The verdict is unknown if the system promises
    /// the guarantee, and valid if it does not.
    pub fn no_evidence_verdict(&self, checker: &str, guarantee: Guarantee, why: &str) -> Verdict {
        match self.promise_for(guarantee) {
            Some(_) => Verdict::unknown(checker, why.to_string()),
            None => Verdict::new(
                checker,
                format!("{why}; the system does not promise this guarantee"),
                Vec::new(),
            ),
        }
    }
}
