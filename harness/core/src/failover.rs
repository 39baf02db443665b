//! Measures each failover from the fault that disabled the old leader, and the time without a leader.
//!
//! An isolated leader believes for some time that it still leads, but users are without a leader from the start of the
//! partition. If a leader is lost, this module therefore looks for the fault that is responsible, among the faults that
//! were injected during the reign. The first rule that finds a fault applies:
//!
//! 1. The earliest fault that *disabled* the leader and was still active. Such a fault stops the leader, asks it to
//!    resign, or leaves it without a majority of the servers.
//! 2. The latest fault that disabled the leader, and was healed at most one failure timeout before.
//! 3. The latest active fault that *disturbed* the leader, and began at most three failure timeouts before. Such a
//!    fault affects the host of the leader, a link to a server, or a server of a candidate.
//!
//! Without such a fault, the failover counts from the step-down of the old leader. If a fault has stopped or cut off
//! the leader alone, and the same host leads next, there was no failover.
//!
//! Caveat: the responsible fault is an estimate, so no verdict depends on these figures.
use crate::availability::{AvailableInterval, Failover, Pauses, available_intervals, failovers, leaderless_intervals};
use crate::belief::{Beliefs, ReignInterval};
use crate::event::{Body, Event, FaultStep, Kind, Position, RunPhase};
use crate::fault_periods::FaultPeriods;
use crate::{Action, FaultKind, Header, HostRole, HostSpec, Link, Name, Nanos, SmallMap};
use std::collections::BTreeMap;

/// Records the faults that hit a leader.
#[derive(Clone, Debug, Default)]
pub struct LeaderHits {
    periods: FaultPeriods,
    /// Hosts that led when each pending injection began.
    leaders: SmallMap<u32, Vec<Name>>,
    /// Faults that hit each host while it led, in order of time.
    hits: BTreeMap<Name, Vec<Hit>>,
    phases: BTreeMap<RunPhase, Nanos>,
}

#[derive(Clone, Copy, Debug)]
struct Hit {
    fault: u32,
    kind: FaultKind,
    invoked: Position,
    confirmed: Position,
    disables: bool,
    /// Whether the fault has stopped the leader, or has cut off only this host.
    removes: bool,
}

/// Failovers and times without a leader in one run.
#[derive(Clone, Debug, Default)]
pub struct Outages {
    /// Failovers whose duration is known, each with the kind of the responsible fault.
    pub failovers: Vec<(Failover, Option<FaultKind>)>,
    /// Number of failovers whose duration is unknown.
    pub unmeasured: u64,
    /// Duration of the faults phase.
    pub faults_phase: Nanos,
    /// Total time without a leader in the faults phase.
    pub leaderless: Nanos,
    /// Longest time without a leader in the faults phase.
    pub longest_leaderless: Nanos,
}

/// Number and percentiles of a group of durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Percentiles {
    /// Number of durations.
    pub count: usize,
    /// Median duration, by the nearest-rank method.
    pub median: Nanos,
    /// 90th percentile of the durations.
    pub p90: Nanos,
    /// Longest duration.
    pub max: Nanos,
}

impl Percentiles {
    /// Sorts `durations` and summarizes them. Returns `None` if there are none.
    pub fn of(durations: &mut [Nanos]) -> Option<Percentiles> {
        durations.sort_unstable();
        let count = durations.len();
        let max = *durations.last()?;
        let [median, p90] = [50, 90].map(|percent| durations[(count * percent).div_ceil(100) - 1]);
        Some(Percentiles {
            count,
            median,
            p90,
            max,
        })
    }
}

impl LeaderHits {
    /// Processes the next event. Call this method before `beliefs` processes the event, because a kill ends a belief.
    pub fn apply_event(&mut self, event: &Event, beliefs: &Beliefs, hosts: &[HostSpec]) {
        self.periods.apply_event(event);
        let at = event.position();
        match (&event.body, event.kind) {
            (Body::Phase { phase }, _) => drop(self.phases.entry(*phase).or_insert(at.time)),
            (Body::Fault(step), Kind::Invoke) => {
                self.leaders
                    .insert(step.fault, beliefs.leaders().iter().copied().collect());
            }
            (Body::Fault(step), Kind::Ok) => self.confirm(step, at, beliefs, hosts),
            _ => {}
        }
    }

    /// Returns the periods of all faults so far.
    pub fn periods(&self) -> &FaultPeriods {
        &self.periods
    }

    fn confirm(&mut self, step: &FaultStep, confirmed: Position, beliefs: &Beliefs, hosts: &[HostSpec]) {
        let periods = &self.periods;
        let own = self.periods.of(step.fault);
        let (Some(leaders), Some(invoked), None) = (self.leaders.remove(&step.fault), own.requested, own.ended) else {
            return;
        };
        let elected_since = beliefs.leaders().iter().filter(|host| !leaders.contains(host));
        for &leader in leaders.iter().chain(elected_since) {
            let servers = servers(hosts);
            let is_lost = |server: &&Name| {
                let mut active = periods.active().iter();
                active.any(|(id, action)| separates(action, leader, **server) && !periods.of(*id).has_failed)
            };
            let is_affected = |server: &Name| separates(&step.action, leader, *server);
            let disables = stops(&step.action, leader)
                || (servers.iter().any(is_affected) && servers.iter().filter(is_lost).count() * 2 >= servers.len());
            if disables || disturbs(step, leader, &servers) {
                self.hits.entry(leader).or_default().push(Hit {
                    fault: step.fault,
                    kind: step.kind.family(),
                    invoked,
                    confirmed,
                    disables,
                    removes: disables && step.targets == [leader] && step.kind.needed_operation().is_none(),
                });
            }
        }
    }

    /// Returns the intervals in which the leader of each reign was available, and the figures that follow from them.
    /// `last` is the position of the last event in the history.
    pub fn measure(
        &self,
        header: &Header,
        reigns: &[ReignInterval],
        pauses: &Pauses,
        last: Position,
    ) -> (Vec<Vec<AvailableInterval>>, Outages) {
        let is_hit = |reign: &ReignInterval, at| {
            self.responsible(reign.host, reign.first_evidence, at, header.failure_timeout())
                .is_some()
        };
        let mut available = available_intervals(reigns, pauses, last, is_hit);
        let mut kinds = BTreeMap::new();
        let mut victims = BTreeMap::new();
        for (reign, intervals) in reigns.iter().zip(&mut available) {
            let Some((first, end)) = intervals.first().zip(intervals.last()) else {
                continue;
            };
            let from = first.from;
            let lost = end.to;
            let Some(hit) = self.responsible(reign.host, from, lost, header.failure_timeout()) else {
                continue;
            };
            // A fast system can lose its leader before the environment has confirmed the fault.
            let begin = if hit.confirmed <= lost {
                hit.confirmed
            } else {
                hit.invoked
            };
            if lost < last && from < begin {
                intervals.retain(|interval| interval.from < begin);
                if let Some(interval) = intervals.last_mut() {
                    interval.to = interval.to.min(begin);
                    interval.leader_stopped = true;
                    kinds.insert(interval.to, hit.kind);
                    victims.extend(hit.removes.then_some((interval.to, reign.host)));
                }
            }
        }
        let (mut measured, unmeasured) = failovers(&available);
        measured.retain(|failover| {
            let begun = &reigns[..reigns.partition_point(|reign| reign.first_evidence <= failover.new_leader_from)];
            victims.get(&failover.old_leader_until) != begun.last().map(|reign| &reign.host)
        });
        let with_kind = |failover: Failover| (failover, kinds.get(&failover.old_leader_until).copied());
        let to = self.phases.get(&RunPhase::Heal).copied().unwrap_or(last.time);
        let from = self.phases.get(&RunPhase::Faults).copied().unwrap_or(to);
        let gaps = leaderless_intervals(&available, from, to);
        let gaps = gaps.iter().map(|(from, to)| *to - *from);
        let began = self.phases.get(&RunPhase::Faults);
        let in_setup = reigns.partition_point(|reign| began.is_some_and(|began| reign.first_evidence.time < *began));
        let outages = Outages {
            failovers: measured.into_iter().map(with_kind).collect(),
            unmeasured: unmeasured - failovers(&available[..in_setup]).1,
            faults_phase: to - from,
            leaderless: gaps.clone().fold(Nanos::ZERO, |sum, gap| sum + gap),
            longest_leaderless: gaps.max().unwrap_or_default(),
        };
        (available, outages)
    }

    /// Returns the fault that is responsible for the loss of a leader that was available from `from` to `lost`.
    fn responsible(&self, leader: Name, from: Position, lost: Position, timeout: Nanos) -> Option<&Hit> {
        let all = self.hits.get(&leader)?;
        let later = &all[all.partition_point(|hit| hit.confirmed < from)..];
        let hits = later[..later.partition_point(|hit| hit.invoked < lost)].iter();
        let healed = |hit: &Hit| self.periods.of(hit.fault).ended.filter(|healed| *healed < lost);
        let was_just_healed = |hit: &Hit| healed(hit).is_some_and(|healed| lost.time <= healed.time + timeout);
        let is_recent = |hit: &Hit| lost.time <= hit.confirmed.time + timeout * 3;
        hits.clone()
            .find(|hit| hit.disables && healed(hit).is_none())
            .or_else(|| hits.clone().rfind(|hit| hit.disables && was_just_healed(hit)))
            .or_else(|| hits.clone().rfind(|hit| healed(hit).is_none() && is_recent(hit)))
    }
}

/// Returns the hosts that form majorities. Without servers, the candidates elect a leader among themselves.
pub fn servers(hosts: &[HostSpec]) -> Vec<Name> {
    let has_servers = hosts.iter().any(HostSpec::is_replica);
    let votes = |host: &&HostSpec| host.is_replica() || (!has_servers && host.role == HostRole::Candidate);
    hosts.iter().filter(votes).map(|host| host.name).collect()
}

/// Returns `true` if the action ends, stops or removes a process of `host`.
pub fn stops(action: &Action, host: Name) -> bool {
    let is_stop = matches!(
        action,
        Action::Terminate { .. } | Action::Pause { .. } | Action::Signal { .. } | Action::Reconfigure { .. }
    );
    (is_stop && action.hosts().contains(&host)) || action.killed_hosts().contains(&host)
}

/// Returns `true` if the action keeps `leader` and `server` from talking to each other.
pub fn separates(action: &Action, leader: Name, server: Name) -> bool {
    match action.cut_links() {
        Some(links) => links_between(leader, server).iter().any(|link| links.contains(link)),
        None => stops(action, server),
    }
}

fn disturbs(step: &FaultStep, leader: Name, servers: &[Name]) -> bool {
    match &step.action {
        Action::Block { links } | Action::Shape { links, .. } => {
            let mut own = servers.iter().flat_map(|server| links_between(leader, *server));
            own.any(|link| links.contains(&link))
        }
        action => {
            let is_needed = |host: &Name| *host == leader || (!servers.contains(&leader) && servers.contains(host));
            action.hosts().iter().any(is_needed)
        }
    }
}

fn links_between(a: Name, b: Name) -> [Link; 2] {
    [Link { src: a, dst: b }, Link { src: b, dst: a }]
}

/// Returns the name under which the failovers after this kind of fault are listed.
pub fn group_name(kind: Option<FaultKind>) -> &'static str {
    kind.map_or("other", FaultKind::name)
}

impl Failover {
    /// Returns the time from the loss of the old leader to the election of the new leader.
    pub fn duration(&self) -> Nanos {
        self.new_leader_from.time - self.old_leader_until.time
    }
}

impl Outages {
    /// Returns the times of the failovers whose responsible fault `select` accepts, or `None` if there are none.
    pub fn times(&self, select: impl Fn(Option<FaultKind>) -> bool) -> Option<Percentiles> {
        let selected = self.failovers.iter().filter(|(_, kind)| select(*kind));
        Percentiles::of(&mut selected.map(|(failover, _)| failover.duration()).collect::<Vec<_>>())
    }

    /// Returns the times of the failovers after each kind of fault, with the name of the kind. The name `other` stands
    /// for failovers without a responsible fault.
    pub fn times_by_fault(&self) -> Vec<(&'static str, Percentiles)> {
        let kinds = FaultKind::families().map(Some).chain([None]);
        let group = |kind: Option<FaultKind>| Some((group_name(kind), self.times(|k| k == kind)?));
        kinds.filter_map(group).collect()
    }

    /// Returns the time without a leader, in percent of the faults phase.
    pub fn leaderless_percent(&self) -> f64 {
        100.0 * self.leaderless.0 as f64 / self.faults_phase.0.max(1) as f64
    }
}
