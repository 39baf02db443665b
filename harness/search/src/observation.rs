//! Reduces the history of a run to the data that guides a search.
//!
//! The search measures its coverage in *features*. Each cluster state, each sequence of message kinds, and each near
//! miss of a violation is a feature. Features are stored as hashes. The state of a host contains its role and its
//! faults. The state also includes how far the host's epoch and applied index lag behind the other hosts. The cluster
//! state is the multiset of all host states, so the names of the hosts do not matter.
mod by_episode;

use crate::grid::{CoverageGrid, ElectionPhase};
use crate::timers::{Timers, scale};
use serde::{Deserialize, Serialize};
use splitbrain_core::event::{FaultStep, RunPhase};
use splitbrain_core::script::{ScheduledFault, Trigger};
use splitbrain_core::{
    Action, Body, Event, Guarantee, Header, Kind, Name, Nanos, Role, Severity, SmallMap, Validity, Verdict,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Anomalies are of the same kind if the same checker reports them with the same severity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FindingKind {
    /// Severity of the anomalies.
    pub severity: Severity,
    /// Name of the checker.
    pub checker: String,
    /// Whether the anomalies are hazards in which reigns overlapped only briefly. They are common, and would hide the
    /// overlaps of two leaders at work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub brief: bool,
}

/// Formats a kind, for example `leader-per-epoch violation`.
impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.severity {
            Severity::Violation => write!(f, "{} violation", self.checker),
            Severity::Hazard if self.brief => write!(f, "{} hazard (brief)", self.checker),
            Severity::Hazard => write!(f, "{} hazard", self.checker),
        }
    }
}

/// The first anomaly of one kind in a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// Checker and severity.
    pub kind: FindingKind,
    /// Title of the anomaly.
    pub title: String,
    /// Hosts that are involved in the anomaly.
    pub hosts: Vec<Name>,
    /// Time from the start of the faults phase to the start of the anomaly.
    pub from: Nanos,
    /// Time from the start of the faults phase to the end of the anomaly.
    pub to: Nanos,
}

/// A measure of how close a run came to a violation. A smaller value is closer to the violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Margin {
    /// Milliseconds between the accepted writes of two different hosts.
    WriteGap,
    /// Milliseconds from the step-down of a leader to the election of another host. The value is negative if the two
    /// leaderships overlap.
    ReignGap,
    /// Milliseconds by which the slowest step-down stayed below the system's time limit.
    StepDown,
    /// Milliseconds by which the longest period without a leader stayed below the system's time limit. Time counts only
    /// while a majority of the hosts can communicate.
    Leaderless,
    /// Difference between the epoch of a new leader and the highest epoch of an earlier leader.
    EpochGap,
    /// How far a rejected fencing token was below the highest token.
    TokenGap,
    /// Number of additional votes that the runner-up of an election would have needed for a majority.
    MissingVotes,
}

impl Margin {
    /// Describes a measured value in words, for example "5 ms between the writes of two leaders".
    pub fn describe(self, value: i64) -> String {
        match self {
            Margin::WriteGap => format!("{value} ms between the writes of two leaders"),
            Margin::ReignGap if value < 0 => format!("two reigns overlapped for up to {} ms", -value),
            Margin::ReignGap => format!("{value} ms between two reigns"),
            Margin::StepDown if value < 0 => format!("the slowest step-down exceeded its bound by {} ms", -value),
            Margin::StepDown => format!("the slowest step-down ended {value} ms before its bound"),
            Margin::Leaderless if value < 0 => format!("the slowest election exceeded its bound by {} ms", -value),
            Margin::Leaderless => format!("the slowest election ended {value} ms before its bound"),
            Margin::EpochGap if value < 0 => format!("the epoch of a new leader was {} below an earlier one", -value),
            Margin::EpochGap => format!("the epoch of a new leader was {value} above all earlier ones"),
            Margin::TokenGap => format!("a rejected token was {value} below the highest token"),
            Margin::MissingVotes => format!("missing votes of the second candidate in an epoch: {value}"),
        }
    }
}

/// Variants of `Margin` that compare a measured time with a time limit. The last element of each tuple is the name
/// under which the checker reports the measured time.
const BOUNDED_TIMES: [(Margin, Guarantee, &str); 2] = [
    (Margin::StepDown, Guarantee::StepDown, "longest step-down"),
    (
        Margin::Leaderless,
        Guarantee::Progress,
        "longest wait of a connected majority",
    ),
];

/// A point in time during a run. It may be tied to an event, such as an election. A mutation can move a fault to this
/// point.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Moment {
    /// Time since the start of the faults phase.
    pub(crate) at: Nanos,
    pub(crate) trigger: Option<Trigger>,
}

/// Data that a search collects from one run: its faults, anomalies and coverage.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// Faults of the run. With the same seed, this script repeats a simulated run exactly. Episodes are replaced by
    /// the times at which they took place.
    pub script: Vec<ScheduledFault>,
    /// Anomalies, one of each kind. Violations are first.
    pub findings: Vec<Finding>,
    /// Worst result of all checkers.
    pub validity: Validity,
    /// Reason why the harness or a host has failed.
    pub failure: Option<String>,
    /// Number of events in the history.
    pub events: u64,
    /// Number of events that the simulator has executed, or 0 on real hosts.
    pub simulated_events: u64,
    /// How close the run came to a violation. The map contains the smallest measured value of each `Margin`.
    pub margins: BTreeMap<Margin, i64>,
    /// Number of injected faults in each election phase.
    pub grid: CoverageGrid,
    /// Violations that an overloaded machine can explain. They depend on time, and the machine was overloaded.
    pub doubtful: Vec<FindingKind>,
    /// Time from the start of the faults phase to the start of each episode, and to the end of the phase.
    pub(crate) episode_starts: BTreeMap<u32, Nanos>,
    pub(crate) faults_end: Nanos,
    /// When each cluster state and each message sequence first occurred in the run. The keys are hashes.
    pub(crate) states: BTreeMap<u64, Moment>,
    /// When each near miss first occurred in the run. Each key is the hash of a `Margin` and its approximate value.
    pub(crate) near_misses: BTreeMap<u64, Moment>,
    /// Ids of the faults that targeted a single host while this host was a leader.
    pub(crate) leader_faults: BTreeSet<u32>,
}

impl Observation {
    /// Creates the observation for a run that failed without writing a history. `why` is the reason.
    pub fn for_failed_run(why: String) -> Observation {
        Observation {
            validity: Validity::Unknown,
            failure: Some(why),
            ..Observation::default()
        }
    }

    /// Returns the run's first anomaly of the given kind.
    pub fn finding_of_kind(&self, kind: &FindingKind) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.kind == *kind)
    }

    /// Finds the first anomaly of the given kind, and returns how many faults were injected before the anomaly ended.
    pub fn fault_count_before_finding(&self, kind: &FindingKind) -> Option<usize> {
        let end = self.finding_of_kind(kind)?.to;
        let injections = self.script.iter().flat_map(|fault| &fault.injected);
        Some(injections.filter(|injection| injection.at <= end).count())
    }
}

#[derive(Clone, Copy, Default)]
struct HostState {
    /// Last role that the host reported. `None` if the host is down or has not reported a role yet.
    role: Option<Role>,
    epoch: u64,
    applied: u64,
    is_paused: bool,
    is_cut: bool,
    /// Time at which another host was elected while this host still believed that it led.
    replaced_at: Option<Nanos>,
}

/// Creates an [`Observation`] from the events of a history.
pub struct Observer<'a> {
    header: &'a Header,
    timers: Timers,
    hosts: SmallMap<Name, HostState>,
    faults_start: Option<Nanos>,
    was_overloaded: bool,
    /// Time and host of the last event of each kind.
    latest: SmallMap<Trigger, (Nanos, Name)>,
    /// The epoch of the last vote, and the voters of each candidate in this epoch.
    votes: (u64, BTreeMap<Name, BTreeSet<Name>>),
    /// Highest epoch of all elected leaders.
    highest_epoch: u64,
    /// Targets of each active partition.
    cuts: BTreeMap<u32, Vec<Name>>,
    result: Observation,
}

impl<'a> Observer<'a> {
    /// Creates an observer for the history with this header.
    pub fn new(header: &'a Header) -> Observer<'a> {
        let hosts = header.hosts.iter().map(|host| (host.name, HostState::default()));
        Observer {
            header,
            timers: Timers::new(header),
            hosts: hosts.collect(),
            faults_start: None,
            was_overloaded: false,
            latest: SmallMap::default(),
            votes: (0, BTreeMap::new()),
            highest_epoch: 0,
            cuts: BTreeMap::new(),
            result: Observation::default(),
        }
    }

    /// Processes the next event of the history.
    pub fn process_event(&mut self, event: &Event) {
        self.result.events += 1;
        match &event.body {
            Body::Observe {
                host,
                answer: Some(status),
            } => {
                return self.update(&[*host], |state| {
                    state.role = Some(status.role);
                    state.epoch = status.epoch.map_or(state.epoch, |epoch| epoch.0);
                });
            }
            Body::Applied { host, index, .. } => return self.update(&[*host], |state| state.applied = *index),
            // The answers of a follower of the user's program need not have its epoch.
            Body::Voted { host, epoch, .. } if self.header.plan.deploy.quorum.is_some() => {
                self.update(&[*host], |state| state.epoch = epoch.0);
            }
            body if body.is_operation() => return,
            Body::Phase {
                phase: RunPhase::Faults,
            } => self.faults_start = Some(event.time),
            Body::Phase { phase: RunPhase::Heal } => self.result.faults_end = self.elapsed(event.time),
            Body::Episode { number } => _ = self.result.episode_starts.insert(*number, self.elapsed(event.time)),
            Body::SchedulingDelay { duration } => self.was_overloaded |= *duration > self.header.max_scheduling_delay(),
            Body::Fault(step) if event.kind == Kind::Invoke => return self.count_fault(step, event.time),
            Body::Fault(step) | Body::Heal(step) if event.kind == Kind::Ok => self.apply_action(step),
            _ => {}
        }
        let trigger = Trigger::from_event(event);
        let moment = Moment {
            at: self.elapsed(event.time),
            trigger: trigger.map(|(trigger, _)| trigger),
        };
        self.apply_leadership(event, moment);
        self.update(event.killed_or_exited_hosts(), |state| {
            state.role = None;
            state.replaced_at = None;
        });
        if let Some((trigger, [host, ..])) = trigger {
            self.latest.insert(trigger, (event.time, *host));
        }
        let is_periodic = matches!(moment.trigger, Some(Trigger::Stored | Trigger::Renewed));
        if !is_periodic && !matches!(event.body, Body::Verify(_)) {
            let state = mix(
                self.cluster_state(),
                moment.trigger.map_or(0, |trigger| trigger as u64 + 1),
            );
            self.result.states.entry(state).or_insert(moment);
        }
    }

    /// Records which sequences of messages occurred in a simulated run. Each entry of `patterns` contains the id of a
    /// sequence and the time of its first occurrence.
    pub fn add_message_patterns(&mut self, patterns: &[(u16, Nanos)]) {
        for (pattern, time) in patterns {
            let at = self.elapsed(*time);
            self.result
                .states
                .insert(mix(1, u64::from(*pattern)), Moment { at, trigger: None });
        }
    }

    /// Notes that the machine was overloaded during the run, even if the history shows no long scheduling delay.
    pub fn set_overloaded(&mut self) {
        self.was_overloaded = true;
    }

    /// Returns the finished observation. `script` contains the faults of the run. If the run failed, `failure` is the
    /// reason.
    pub fn finish(mut self, verdicts: &[Verdict], script: Vec<ScheduledFault>, failure: Option<String>) -> Observation {
        let start = self.faults_start.unwrap_or_default();
        let mut findings: Vec<Finding> = Vec::new();
        for verdict in verdicts {
            for equal in verdict.anomalies.chunk_by(|a, b| a.severity == b.severity) {
                let first = &equal[0];
                let kind = FindingKind {
                    severity: first.severity,
                    checker: verdict.checker.clone(),
                    brief: first.severity == Severity::Hazard && first.is_brief_overlap(),
                };
                if self.was_overloaded
                    && kind.severity == Severity::Violation
                    && self.header.depends_on_time(first.guarantee.family())
                {
                    self.result.doubtful.push(kind.clone());
                }
                findings.push(Finding {
                    kind,
                    title: first.title.clone(),
                    hosts: first.hosts.clone(),
                    from: first.from - start,
                    to: first.to - start,
                });
            }
        }
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.kind.severity));
        for (margin, guarantee, name) in BOUNDED_TIMES {
            let mut measurements = verdicts.iter().flat_map(|verdict| &verdict.measurements);
            let longest = measurements.find(|measurement| measurement.name == name);
            if let Some((longest, bound)) = longest.zip(self.header.guarantee_time_bound(guarantee)) {
                let at = Nanos::ZERO;
                let trigger = None;
                let value = ((bound.as_secs_f64() - longest.value) * 1e3) as i64;
                self.margin(margin, value, Moment { at, trigger });
            }
        }
        Observation {
            script: match self.result.episode_starts.is_empty() {
                true => script,
                false => by_episode::flatten(script, &self.result.episode_starts),
            },
            findings,
            validity: splitbrain_core::verdict::worst_validity(verdicts),
            failure,
            ..self.result
        }
    }

    /// Returns the time since the start of the faults phase.
    fn elapsed(&self, time: Nanos) -> Nanos {
        time - self.faults_start.unwrap_or(time)
    }

    fn update(&mut self, hosts: &[Name], change: impl Fn(&mut HostState)) {
        for host in hosts {
            self.hosts.get_mut(host).map(&change);
        }
    }

    fn leads(&self, host: &Name) -> bool {
        self.hosts
            .get(host)
            .is_some_and(|state| state.role == Some(Role::Leader))
    }

    fn count_fault(&mut self, step: &FaultStep, now: Nanos) {
        let time = |trigger| self.latest.get(&trigger).map(|(time, _)| *time);
        let is_recent = |trigger, factor| time(trigger).is_some_and(|at| now < at + scale(self.timers.timeout, factor));
        let phase = match self.hosts.iter().filter(|(host, _)| self.leads(host)).count() {
            _ if is_recent(Trigger::Vote, 0.3) && time(Trigger::Vote) > time(Trigger::Elected) => ElectionPhase::Voting,
            _ if is_recent(Trigger::Elected, 0.3) => ElectionPhase::JustElected,
            leaders if leaders > 1 || is_recent(Trigger::Deposed, 0.3) => ElectionPhase::SteppingDown,
            0 => ElectionPhase::Campaigning,
            _ if is_recent(Trigger::Renewed, 0.03) => ElectionPhase::Renewing,
            _ => ElectionPhase::Idle,
        };
        self.result.grid.add(step.kind.family(), phase, 1);
        if matches!(step.targets.as_slice(), [host] if self.leads(host)) {
            self.result.leader_faults.insert(step.fault);
        }
    }

    fn apply_action(&mut self, step: &FaultStep) {
        match &step.action {
            Action::Pause { hosts } => return self.update(hosts, |state| state.is_paused = true),
            Action::Resume { hosts } => return self.update(hosts, |state| state.is_paused = false),
            Action::Block { .. } => self.cuts.insert(step.fault, step.targets.clone()),
            Action::Unblock { .. } => self.cuts.remove(&step.fault),
            _ => return,
        };
        for (host, state) in self.hosts.iter_mut() {
            state.is_cut = self.cuts.values().any(|targets| targets.contains(host));
        }
    }

    fn apply_leadership(&mut self, event: &Event, moment: Moment) {
        let millis_since = |time: Nanos| ((event.time - time).0 / 1_000_000) as i64;
        let since_other_host = |trigger, host| {
            let latest = self.latest.get(&trigger).filter(|(_, other)| *other != host);
            latest.map(|(time, _)| millis_since(*time))
        };
        let (margin, value) = match event.body {
            Body::Elected { host, epoch, .. } => {
                let gap = since_other_host(Trigger::Deposed, host);
                for state in self.hosts.values_mut().filter(|state| state.role == Some(Role::Leader)) {
                    state.replaced_at.get_or_insert(event.time);
                }
                self.update(&[host], |state| {
                    state.role = Some(Role::Leader);
                    state.epoch = epoch.0;
                    state.replaced_at = None;
                });
                if self.highest_epoch > 0 {
                    self.margin(
                        Margin::EpochGap,
                        epoch.0.wrapping_sub(self.highest_epoch) as i64,
                        moment,
                    );
                }
                self.highest_epoch = self.highest_epoch.max(epoch.0);
                (Margin::ReignGap, gap)
            }
            Body::Deposed { host, .. } => {
                let replaced_at = self.hosts.get(&host).and_then(|state| state.replaced_at);
                self.update(&[host], |state| {
                    state.role = Some(Role::Follower);
                    state.replaced_at = None;
                });
                (Margin::ReignGap, replaced_at.map(|time| -millis_since(time)))
            }
            Body::Stored { by, .. } => (Margin::WriteGap, since_other_host(Trigger::Stored, by)),
            Body::Rejected { token, highest, .. } => {
                (Margin::TokenGap, i64::try_from(highest.0.saturating_sub(token.0)).ok())
            }
            Body::Voted { host, candidate, epoch } => (Margin::MissingVotes, self.count_vote(host, candidate, epoch.0)),
            _ => return,
        };
        if let Some(value) = value {
            self.margin(margin, value, moment);
        }
    }

    /// Counts a vote. Returns how many more votes the runner-up in this epoch needs for a majority.
    fn count_vote(&mut self, voter: Name, candidate: Name, epoch: u64) -> Option<i64> {
        if self.votes.0 != epoch {
            self.votes = (epoch, BTreeMap::new());
        }
        self.votes.1.entry(candidate).or_default().extend([voter, candidate]);
        let mut counts: Vec<_> = self.votes.1.values().map(BTreeSet::len).collect();
        counts.sort_unstable();
        let majority = self.header.hosts.iter().filter(|host| host.is_replica()).count() / 2 + 1;
        Some(majority as i64 - *counts.iter().nth_back(1)? as i64)
    }

    fn margin(&mut self, margin: Margin, value: i64, moment: Moment) {
        let smallest = self.result.margins.entry(margin).or_insert(value);
        *smallest = value.min(*smallest);
        let magnitude = u64::from(value.unsigned_abs().leading_zeros()) * 2 + u64::from(value < 0);
        let feature = mix(mix(u64::MAX, margin as u64), magnitude);
        self.result.near_misses.entry(feature).or_insert(moment);
    }

    fn cluster_state(&self) -> u64 {
        let highest = |of: fn(&HostState) -> u64| self.hosts.values().map(of).max().unwrap_or(0);
        let epoch = highest(|state| state.epoch);
        let applied = highest(|state| state.applied);
        let hash = |state: &HostState| {
            let parts = [
                state.role.map_or(0, |role| role as u64 + 1),
                (epoch - state.epoch).min(2),
                u64::from(applied - state.applied > 2),
                u64::from(state.is_paused),
                u64::from(state.is_cut),
            ];
            parts.into_iter().fold(1, mix)
        };
        // A sum does not depend on the order of the hosts.
        self.hosts.values().map(hash).fold(0, u64::wrapping_add)
    }
}

/// Adds a value to a hash. The hash is the same in every version of Rust, so a stored corpus stays valid.
fn mix(hash: u64, value: u64) -> u64 {
    let product = (hash.rotate_left(5) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 29)
}
