//! Gathers the timelines of a run, and relates a clue to the faults on its host.
use super::clue::{Clue, Figure, Hit, Sign, Timing};
use crate::Run;
use splitbrain_analysis::activity::{Activity, Runs};
use splitbrain_analysis::election_locks::{self, Hold};
use splitbrain_analysis::fault_log::{FaultLog, LoggedFault};
use splitbrain_analysis::grants::GrantLog;
use splitbrain_analysis::steps::CaughtSteps;
use splitbrain_analysis::timeline::{Effect, Impact, Impacts, Place, notice_time};
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::failover::separates;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::steps::StepEvent;
use splitbrain_core::{Action, Anomaly, Body, Event, Guarantee, HostRole, Name, Nanos, Plan, Validity};
use std::collections::BTreeMap;

/// Time by which an event can be late on a busy machine.
pub(super) const SLACK: Nanos = Nanos::millis(500);
/// Name of the checker that tests the patterns of the plan.
const SIGNALS: &str = "signals";

/// The times of a reign.
pub(super) trait Times {
    fn from(&self) -> Nanos;
    /// Returns the last time at which the host certainly led.
    fn until(&self) -> Nanos;
    /// Returns the time from which it certainly did not, or [`Nanos::MAX`].
    fn ended(&self) -> Nanos;
}

impl Times for ReignInterval {
    fn from(&self) -> Nanos {
        self.first_evidence.time
    }

    fn until(&self) -> Nanos {
        self.definitely_led_until().time
    }

    fn ended(&self) -> Nanos {
        self.end.as_ref().map_or(Nanos::MAX, |(at, _)| at.time)
    }
}

/// The course of a run, or of one of its keys.
pub(super) struct Course<'a> {
    pub run: &'a Run<'a>,
    pub plan: &'a Plan,
    pub sources: Sources,
    /// The failure timeout.
    pub lease: Nanos,
    /// The time that a running leader may need to notice its loss.
    pub notice: Nanos,
    pub end: Nanos,
    /// The hosts that can lead or work.
    pub candidates: Vec<Name>,
    pub reigns: &'a [ReignInterval],
    /// Whether a pattern may have missed a step-down, which makes each old leader seem to go on.
    pub doubts_claims: bool,
    pub jobs: Runs,
    /// The injected faults, each with its own effect.
    pub faults: Vec<Hit<'a>>,
    /// What the witnesses have seen, of all keys.
    pub grants: &'a GrantLog,
    /// The grants of the locks that decide who leads.
    pub holds: Vec<Hold<'a>>,
    /// The requests of each host, in the order of their sending.
    pub steps: BTreeMap<Name, Vec<StepEvent>>,
    pub caught_steps: CaughtSteps,
    impacts: Impacts<'a>,
    servers: Vec<Name>,
    /// The times of each host's work, or else of its jobs.
    work: BTreeMap<Name, Vec<Nanos>>,
    starts: Vec<(Name, Nanos)>,
}

fn work_times(run: &Run, activity: &Activity) -> BTreeMap<Name, Vec<Nanos>> {
    let mut work = BTreeMap::<_, Vec<_>>::new();
    for shift in activity.work.shifts(|_, _, _| false) {
        let times = shift.lines.iter().map(|line| line.acted());
        work.entry(shift.host).or_default().extend(times);
    }
    if work.is_empty() {
        for start in activity.jobs.iter().flat_map(|jobs| &jobs.starts) {
            if let Some(host) = run.events.get(start.index as usize).and_then(|event| event.body.host()) {
                work.entry(host).or_default().push(start.time);
            }
        }
    }
    work.values_mut().for_each(|times| times.sort());
    work
}

impl<'a> Course<'a> {
    /// `events` and `reigns` are those of the run, or of one key.
    pub fn new(
        run: &'a Run<'a>,
        faults: &'a FaultLog,
        grants: &'a GrantLog,
        events: &[Event],
        reigns: &'a [ReignInterval],
    ) -> Course<'a> {
        let header = run.header;
        let sources = Sources::of(&header.plan);
        let end = run.events.last().map_or(Nanos::ZERO, |event| event.time);
        let mut caught_steps = CaughtSteps::default();
        let mut steps = BTreeMap::<_, Vec<StepEvent>>::new();
        let mut starts = Vec::new();
        for event in run.events {
            caught_steps.apply_event(event, sources);
            match &event.body {
                Body::Step(host, step) => steps.entry(*host).or_default().push(step.as_ref().clone()),
                Body::Started { host, .. } => starts.push((*host, event.time)),
                _ => {}
            }
        }
        steps.values_mut().for_each(|own| own.sort_by_key(|step| step.sent));
        let hit = |fault: &'a LoggedFault| {
            let (from, to) = fault.certain?;
            let effect = fault.effect();
            let to = to.min(end);
            Some(Hit {
                fault,
                effect,
                from,
                to,
            })
        };
        let with_role = |role| header.hosts.iter().filter(move |host| host.role == role);
        let roles = [HostRole::Candidate, HostRole::Member, HostRole::Server];
        let role = roles.into_iter().find(|role| with_role(*role).next().is_some());
        let activity = Activity::of(header, events, faults);
        let impacts = Impacts::new(header, faults, grants);
        let locks = election_locks::find(grants, reigns, sources.has_one_leader());
        let mut verdicts = run.verdicts.iter();
        Course {
            run,
            plan: &header.plan,
            sources,
            lease: header.failure_timeout(),
            notice: notice_time(header),
            end,
            candidates: role.into_iter().flat_map(with_role).map(|host| host.name).collect(),
            reigns: if sources.leader.is_some() { reigns } else { &[] },
            doubts_claims: verdicts.any(|verdict| verdict.checker == SIGNALS && verdict.validity == Validity::Unknown),
            work: work_times(run, &activity),
            jobs: activity.jobs.map(|jobs| jobs.runs).unwrap_or_default(),
            faults: faults.faults().iter().filter_map(hit).collect(),
            grants,
            holds: locks.into_iter().flat_map(|lock| lock.holds).collect(),
            steps,
            caught_steps,
            servers: impacts.lock_servers(reigns),
            impacts,
            starts,
        }
    }

    pub fn evidence(&self, anomaly: &Anomaly) -> Vec<&'a Event> {
        let event = |index: &u64| self.run.events.get(*index as usize);
        anomaly.evidence.iter().filter_map(event).collect()
    }

    pub fn work_of(&self, host: Name) -> &[Nanos] {
        self.work.get(&host).map_or(&[], Vec::as_slice)
    }

    /// Returns the time and the host of the last work before `time`.
    pub fn last_work(&self, time: Nanos) -> Option<(Nanos, Name)> {
        let last = |(host, times): (&Name, &Vec<Nanos>)| Some((*times.iter().rfind(|at| **at < time)?, *host));
        self.work.iter().filter_map(last).max()
    }

    pub fn steps_of(&self, host: Name) -> &[StepEvent] {
        self.steps.get(&host).map_or(&[], Vec::as_slice)
    }

    /// Returns `true` if `reign` began directly after a restart of a host that had led before.
    pub fn is_resumed(&self, reign: &ReignInterval) -> bool {
        let started = self.start_of(reign.host, reign.from());
        let previous = self.reign_before(reign.host, reign.from());
        reign.from() - started < self.notice && previous.is_some_and(|previous| previous.from() < started)
    }

    /// Returns the latest reign of `host` that began before `time`.
    pub fn reign_before(&self, host: Name, time: Nanos) -> Option<&'a ReignInterval> {
        let mut reigns = self.reigns.iter();
        reigns.rfind(|reign| reign.host == host && reign.from() < time)
    }

    /// Returns the time at which the host showed that it no longer leads, or at which its process ended by itself.
    pub fn step_down(&self, reign: &ReignInterval) -> Option<Nanos> {
        let (at, reason) = reign.end.as_ref()?;
        let has_exited = matches!(self.run.events.get(at.index as usize)?.body, Body::Exited { .. });
        (has_exited || (*reason != ReignEndReason::Died && self.sources.reign != Some(Source::Write)))
            .then_some(at.time)
    }

    /// Returns `true` if `host` has started again after `from`, and by `to`. Its first start does not count.
    pub fn has_restarted(&self, host: Name, from: Nanos, to: Nanos) -> bool {
        let starts = self.starts.iter().filter(|(own, _)| *own == host);
        starts.skip(1).any(|(_, at)| from < *at && *at <= to)
    }

    /// Returns the start of the process that `host` had at `time`.
    pub fn start_of(&self, host: Name, time: Nanos) -> Nanos {
        let start = self.starts.iter().rfind(|(own, at)| *own == host && *at <= time);
        start.map_or(Nanos::ZERO, |(_, at)| *at)
    }

    /// Returns `true` if the leader is a program that holds a lock of separate servers, or in a shared folder. The role
    /// of a database, an address, and a role that a command reads from the machine are not such a lock.
    pub fn has_lock(&self) -> bool {
        let deploy = &self.plan.deploy;
        let has_candidates = self
            .run
            .header
            .hosts
            .iter()
            .any(|host| host.role == HostRole::Candidate);
        let mut checkers = self.run.verdicts.iter().map(|verdict| &verdict.checker);
        let signal = deploy.judged_signal();
        ((has_candidates && !self.servers.is_empty()) || !deploy.shared.is_empty())
            && !deploy.has_clients()
            && checkers.all(|checker| checker != Guarantee::DurableWrites.name())
            && signal.is_none_or(|signal| signal.command.is_none() && signal.address.is_none())
    }

    /// Returns a share of the lease.
    pub fn share(&self, percent: u64) -> Nanos {
        Nanos(self.lease.0 / 100 * percent)
    }

    /// Returns the faults that can have changed, from `from` to `to`, whether `host` holds the lock or knows this.
    pub fn hits(&self, host: Name, from: Nanos, to: Nanos) -> Vec<Hit<'a>> {
        let felt = |impact: Impact| {
            let hit = self.faults.iter().find(|hit| hit.fault.id == impact.fault.id)?;
            let effect = self.effect_on(host, hit, impact.place)?;
            (hit.from <= to && from <= hit.to).then_some(Hit { effect, ..*hit })
        };
        self.impacts
            .on(&[host], from, to)
            .into_iter()
            .filter_map(felt)
            .collect()
    }

    /// Translates a fault elsewhere into what `host` can notice of it: a paused server is as silent as a cut link.
    fn effect_on(&self, host: Name, hit: &Hit, place: Place) -> Option<Effect> {
        let Hit { fault, effect, .. } = *hit;
        let is_on_all = self.servers.iter().all(|server| fault.action.hosts().contains(server));
        if let Some(catch) = self.caught_steps.0.get(&fault.id?) {
            return (catch.host() == Some(host) && catch.fault.then.is_none()).then_some(effect);
        }
        Some(match (place, effect) {
            _ if !fault.is_noticeable(self.run.header) => return None,
            (_, Effect::Pause) if hit.duration() < self.share(25) => return None,
            (_, Effect::Clock) if fault.size() <= self.share(50) => return None,
            (Place::Host, Effect::Errors | Effect::DeadConnections) => effect_on_requests(fault),
            (Place::Host, _) | (_, Effect::Revocation | Effect::BadLinks) => effect,
            (Place::Links, _) if fault.separates_from_all(host, &self.servers) => effect,
            (Place::Servers, Effect::Pause) if is_on_all => Effect::Silence,
            (Place::Servers, Effect::Clock) if is_on_all && hit.clock_offset() > 0 => Effect::Revocation,
            (Place::Servers, Effect::Kill) if is_on_all && self.forgets_early(hit) => Effect::Revocation,
            (Place::Servers, Effect::Kill | Effect::Termination) if is_on_all => Effect::Errors,
            _ => Effect::Other,
        })
    }

    /// Returns `true` if the servers keep their locks only in memory, and were back before a lease could end.
    fn forgets_early(&self, kill: &Hit) -> bool {
        let deploy = &self.plan.deploy;
        let is_volatile = |server: &Name| {
            let kind = deploy.server_kind_of(*server).map(|kind| kind.name);
            let name = kind.or(deploy.server_system.clone()).unwrap_or_default();
            name.starts_with("redis") || name.starts_with("valkey")
        };
        kill.duration() < self.lease && self.servers.iter().all(is_volatile)
    }

    /// Returns `true` if the servers that `hit` has stopped are a minority, and each has a peer with a similar name.
    /// The servers of a compose project can be different services, none of which replaces another one.
    fn is_spare(&self, hit: &Hit) -> bool {
        let stopped = hit.fault.action.hosts();
        let stem = |name: &Name| name.as_str().replace(|letter: char| !letter.is_alphabetic(), "");
        let peers = self.impacts.peers(hit.fault);
        let is_replaced = |host| {
            peers
                .iter()
                .any(|peer| !stopped.contains(peer) && stem(peer) == stem(host))
        };
        matches!(hit.fault.effect(), Effect::Pause | Effect::Kill)
            && stopped.len() * 2 < peers.len()
            && stopped.iter().all(is_replaced)
    }

    /// Returns `true` if no fault can have reached a replica up to `time`.
    pub fn is_fault_free_until(&self, time: Nanos) -> bool {
        self.is_calm(Nanos::ZERO, time)
    }

    /// Returns `true` if no replica can have noticed a fault from `from` to `to`.
    pub fn is_calm(&self, from: Nanos, to: Nanos) -> bool {
        self.is_calm_except(from, to, |_, _| false)
    }

    /// Like [`Course::is_calm`], but without the effects on a replica that `is_harmless` selects.
    pub fn is_calm_except(&self, from: Nanos, to: Nanos, is_harmless: impl Fn(Name, Effect) -> bool) -> bool {
        self.candidates.iter().all(|host| {
            self.impacts.on(&[*host], from, to).iter().all(|Impact { fault, .. }| {
                fault.certain.is_none() || !fault.is_noticeable(self.run.header) || is_harmless(*host, fault.effect())
            })
        })
    }

    /// Returns `clue` once for each fault that hit its host from `from` to `to`, the latest first. `moment` decides
    /// the timing.
    pub fn with_faults(&self, clue: Clue<'a>, (from, to): (Nanos, Nanos), moment: Nanos) -> Vec<Clue<'a>> {
        let hits = self.hits(clue.host, from, to);
        let hits_all = |hit: &Hit| {
            let is_hit = |host: &Name| {
                self.hits(*host, hit.from, hit.to)
                    .iter()
                    .any(|own| own.fault.id == hit.fault.id)
            };
            self.candidates.iter().all(is_hit)
        };
        let clocks = hits.iter().filter(|hit| hit.effect == Effect::Clock);
        let offset: i64 = clocks.map(Hit::clock_offset).sum();
        let clue = self
            .timed(clue, from, moment)
            .note(Sign::Disturbed, !hits.is_empty())
            .note(Sign::SeveralFaults, hits.len() > 1)
            .note(Sign::Paused, hits.iter().any(|hit| hit.effect == Effect::Pause))
            .note(Sign::ClockBack, offset < 0)
            .note(Sign::ClockAhead, offset > 0)
            .note(Sign::Outage, hits.iter().any(hits_all));
        if hits.is_empty() {
            return vec![clue];
        }
        let with_hit = |hit| self.with_fault(clue.clone(), hit, moment);
        hits.into_iter().rev().map(with_hit).collect()
    }

    /// Adds for how long the host ran and reached the servers before `moment`, after its faults since `from`.
    fn timed(&self, mut clue: Clue<'a>, from: Nanos, moment: Nanos) -> Clue<'a> {
        let mut contact = clue.from;
        let mut retransmission = Nanos::ZERO;
        for hit in self.hits(clue.host, from, moment) {
            match hit.effect {
                Effect::Kill | Effect::Revocation | Effect::Clock => continue,
                // TCP doubles the time between its retransmissions.
                Effect::Silence | Effect::DeadConnections => retransmission = retransmission.max(hit.duration()),
                _ => {}
            }
            contact = contact.max(hit.to);
        }
        let time = clue.to.min(moment) - contact;
        clue.timing = Some(match time {
            _ if time <= self.notice => Timing::Prompt,
            _ if time <= retransmission => Timing::Retransmission,
            _ => Timing::Late,
        });
        clue.measure(Figure::Contact, time)
    }

    /// Adds one fault to `clue`.
    pub fn with_fault(&self, mut clue: Clue<'a>, hit: Hit<'a>, moment: Nanos) -> Clue<'a> {
        // The end of a revocation or of a step of a clock does not end its effect.
        let period = match hit.fault.effect() {
            Effect::Revocation | Effect::Clock => Nanos::ZERO..Nanos::ZERO,
            _ => hit.from..hit.to,
        };
        if moment < period.end {
            clue.timing = Some(Timing::InFault);
        }
        clue.hit = Some(hit);
        let Clue {
            host, rival, from, to, ..
        } = clue;
        let is_cut = |other: Name| hit.fault.action.cut_links().is_some() && separates(&hit.fault.action, host, other);
        let mut others = self.candidates.iter().copied().filter(|other| *other != host);
        let is_apart = rival.map_or_else(|| others.all(is_cut), is_cut);
        let is_rival_in_minority = rival.is_some_and(|rival| self.lacks_majority(&hit, rival));
        clue.measure(Figure::Outage, hit.duration())
            .measure(Figure::Delay, from - hit.from)
            .measure(Figure::Stay, to - hit.from)
            .note(Sign::BeganInFault, period.contains(&from))
            .note(Sign::SpareServer, self.is_spare(&hit))
            .note(Sign::Apart, is_apart)
            .note(Sign::InMinority, self.lacks_majority(&hit, host))
            .note(Sign::RivalInMinority, is_rival_in_minority)
    }

    pub fn lacks_majority(&self, hit: &Hit, host: Name) -> bool {
        let is_reached = |other: &&Name| !separates(&hit.fault.action, host, **other);
        self.candidates.iter().filter(is_reached).count() * 2 <= self.candidates.len()
    }
}

/// A host still reaches its servers after a reset, without names, or while only some of its requests fail.
fn effect_on_requests(fault: &LoggedFault) -> Effect {
    let Some(Impairment::Connection(connection)) = fault.action.impairment() else {
        return Effect::Other;
    };
    match connection.failing_requests() {
        Some(requests) if requests.method.is_none() && requests.path.is_none() => Effect::Errors,
        None if fault.effect() == Effect::DeadConnections => Effect::DeadConnections,
        _ => Effect::Other,
    }
}

impl Hit<'_> {
    pub fn duration(&self) -> Nanos {
        self.to - self.from
    }

    /// Returns the nanoseconds by which the fault has set a clock ahead.
    pub fn clock_offset(&self) -> i64 {
        match &self.fault.action {
            Action::Clock { skew, .. } => skew.offset.0,
            _ => 0,
        }
    }
}
