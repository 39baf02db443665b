//! Judges the recording of a discovery run with a plan, as if a run of this plan had produced it.
//!
//! The parser of plans, the rules of the observer and the checkers are those of a run. Only the part before the first
//! fault counts: a discovery run keeps too few lines and requests to tell what a fault excuses. For the same reason,
//! each write and each answer is taken to last for [`DELAY`], so that no order is certain that a run would not have
//! seen.
use super::inquiry::Signal;
use crate::harness::registry::Registry;
use crate::plan_file;
use crate::runs::event_loop::create_history_header;
use regex::Regex;
use serde::{Deserialize, Serialize};
use splitbrain_core::calendar::TickStep;
use splitbrain_core::deploy::{Deploy, Observation, SYSTEM_NAME};
use splitbrain_core::event::{Process, RunPhase};
use splitbrain_core::secrets::Secrets;
use splitbrain_core::sources::Sources;
use splitbrain_core::writes::{SampledRequest, WriteEvent};
use splitbrain_core::{
    Body, Environment, Event, Guarantee, Header, Kind, Name, Nanos, Plan, Token, UnsolicitedEvent, Validity, Verdict,
};
use splitbrain_elections::Judge;
use splitbrain_systems::definitions::observer::Replay;
use splitbrain_systems::definitions::signal;
use std::collections::{BTreeMap, BTreeSet};

/// Longest time from a line or a request to its event.
const DELAY: Nanos = Nanos::millis(700);
/// The checker that says whether the patterns fit the program.
const SIGNALS: &str = "signals";

/// What the checkers say about the time without faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judgement {
    /// The worst verdict.
    pub validity: Validity,
    /// Its first finding, or else its summary.
    pub summary: String,
    /// Length of the judged part.
    pub seconds: u64,
}

/// Returns the events before the first fault, unless this fault was part of the trial of another service.
pub(super) fn fault_free_part<'a>(events: &'a [Event], hosts: &[Name]) -> Option<&'a [Event]> {
    let first = events.iter().enumerate().find_map(|(n, event)| match &event.body {
        Body::Fault(step) => Some((n, step.targets.iter().any(|host| hosts.contains(host)))),
        _ => None,
    });
    let (end, is_own) = first.unwrap_or((events.len(), true));
    (is_own && end > 0).then(|| &events[..end])
}

/// Returns the verdict of the plan `text`, or `None` if a discovery run does not record what this plan observes.
pub(super) fn judge(text: &str, found: &Signal, hosts: &[Name], fault_free: &[Event]) -> Option<Judgement> {
    let (validity, summary) = match decode(text, hosts) {
        Ok(header) if found.way.as_ref().is_some_and(|way| !way.can_fail) && !has_own_proof(text, &header) => (
            Validity::Unknown,
            "nothing shows where a turn begins: add begins to the table observe, or invariants to [deploy]".into(),
        ),
        Ok(header) => {
            let observe = header.plan.deploy.judged_signal()?;
            let is_own_page = found.field.is_some() && found.observe.key.is_none() && observe.url == found.observe.url;
            if found.client.is_some() || (observe.is_sampled() && !is_own_page) {
                return None;
            }
            let has_claims = observe.is_sampled() || observe.elected.is_some();
            summarize(&Transcript::new(&header, found).judge(fault_free), has_claims)
        }
        Err(why) => (Validity::Unknown, format!("the plan is invalid: {why}")),
    };
    Some(Judgement {
        validity,
        summary,
        seconds: fault_free.last().map_or(0, |last| last.time.0 / Nanos::secs(1).0),
    })
}

/// Returns `true` if the draft has given the plan something by which its turns can fail.
fn has_own_proof(text: &str, header: &Header) -> bool {
    let written = plan_file::parse(text);
    let deploy = &header.plan.deploy;
    let has_invariants = written.is_ok_and(|plan| !plan.deploy.invariants.is_empty());
    has_invariants
        || deploy.period.is_some()
        || deploy.begin_pattern().is_some()
        || Sources::of(&header.plan).job.is_some()
}

/// Returns the header of a run that has only the replicas of the plan, so that it needs no file and no server.
fn decode(text: &str, hosts: &[Name]) -> Result<Header, String> {
    let written = plan_file::parse(text)?;
    let mut observe = written.deploy.judged_signal().cloned();
    if let Some(observe) = &mut observe {
        signal::check(
            observe,
            written.deploy.effects.is_some() || written.deploy.shape.is_some(),
        )?;
        // The recording has no secrets, but a pattern of the draft can.
        let masked = Secrets::from_plan(&written).mask(&toml::to_string(observe).map_err(|error| error.to_string())?);
        *observe = toml::from_str(&masked).unwrap_or(observe.clone());
    }
    let mut deploy = Deploy {
        failure_timeout: written.deploy.failure_timeout,
        holders: written.deploy.holders,
        promises: written.deploy.promises.clone(),
        schedule: written.deploy.schedule.clone(),
        shape: written.deploy.shape,
        period: written.deploy.period,
        quorum: written.deploy.quorum,
        ..Deploy::default()
    };
    deploy.server.get_or_insert_default().observe = observe;
    let mut plan = Plan::new(SYSTEM_NAME, Environment::Local);
    plan.nodes = hosts.len() as u32;
    plan.set_deploy(deploy);
    let system = Registry::new().system_of(&plan).map_err(|error| error.to_string())?;
    let mut header = create_history_header(&plan, 0, system.as_ref());
    header.hosts.truncate(hosts.len());
    header
        .hosts
        .iter_mut()
        .zip(hosts)
        .for_each(|(host, name)| host.name = *name);
    Ok(Header { plan, ..header })
}

/// Returns the worst verdict of the checkers that need no complete run. A recording can be too short for a proof of
/// double work, so only doubts about the patterns count.
fn summarize(verdicts: &[Verdict], has_claims: bool) -> (Validity, String) {
    use Guarantee::{ExactlyOnce, Exclusion, ExclusiveWork, OrderedEffects};
    let patterns = [ExactlyOnce.name(), SIGNALS];
    let claims = has_claims.then_some(Exclusion.name());
    let names = [
        patterns[0],
        ExclusiveWork.name(),
        Guarantee::Period.name(),
        OrderedEffects.name(),
    ]
    .into_iter();
    let counts =
        |verdict: &&Verdict| verdict.validity != Validity::Unknown || patterns.contains(&verdict.checker.as_str());
    let found = names
        .chain(claims)
        .chain([SIGNALS])
        .flat_map(|name| verdicts.iter().find(|verdict| verdict.checker == name));
    // A pattern that matches nothing explains the other doubts.
    let order = |verdict: &&Verdict| {
        (
            verdict.validity,
            verdict.validity == Validity::Unknown && verdict.checker == SIGNALS,
        )
    };
    let Some(worst) = found.filter(counts).rev().max_by_key(order) else {
        return (Validity::Unknown, "no checker applies".into());
    };
    let title = worst.anomalies.first().map(|anomaly| &anomaly.title);
    (worst.validity, title.unwrap_or(&worst.summary).clone())
}

/// A process of a replica.
struct Observed {
    observer: Replay,
    /// Time of the request for its status that has no answer yet.
    asked: Option<Nanos>,
    is_ready: bool,
}

/// Turns the events of a discovery run into those of a run.
struct Transcript<'a> {
    header: &'a Header,
    found: &'a Signal,
    writes: Vec<Regex>,
    processes: BTreeMap<Name, Observed>,
    /// Number of the ticks of the schedule so far.
    ticks: usize,
    events: Vec<Event>,
    now: Nanos,
}

impl<'a> Transcript<'a> {
    fn new(header: &'a Header, found: &'a Signal) -> Transcript<'a> {
        let patterns = header.plan.deploy.write_patterns().iter();
        Transcript {
            header,
            found,
            writes: patterns.filter_map(|pattern| Regex::new(pattern).ok()).collect(),
            processes: BTreeMap::new(),
            ticks: 0,
            events: Vec::new(),
            now: Nanos::ZERO,
        }
    }

    fn judge(mut self, fault_free: &[Event]) -> Vec<Verdict> {
        let phase = |own: &mut Transcript, phase| own.add(Process::Control, Kind::Info, Body::Phase { phase });
        phase(&mut self, RunPhase::Setup);
        phase(&mut self, RunPhase::Faults);
        for event in fault_free {
            self.now = event.time;
            self.ask();
            self.read(event);
        }
        phase(&mut self, RunPhase::End);
        let mut judge = Judge::new(self.header.clone());
        self.events.iter().for_each(|event| judge.process_event(event));
        judge.finish()
    }

    fn add(&mut self, process: Process, kind: Kind, body: Body) {
        self.events.push(Event {
            index: self.events.len() as u64,
            time: self.now,
            process,
            kind,
            body,
            error: None,
        });
    }

    /// Lets the time pass for each observer, and asks for its status when this is due.
    fn ask(&mut self) {
        for (client, host) in (0..).zip(self.header.hosts.iter().map(|host| host.name)) {
            let now = self.now;
            self.tell(host, |observer| observer.advance(now));
            let is_due =
                |process: &&mut Observed| process.is_ready && process.asked.is_none_or(|asked| now >= asked + DELAY);
            let Some(process) = self.processes.get_mut(&host).filter(is_due) else {
                continue;
            };
            if let answer @ Some(_) = process.asked.replace(now).map(|_| process.observer.answer()) {
                self.add(Process::Client(client), Kind::Ok, Body::Observe { host, answer });
            }
            self.add(
                Process::Client(client),
                Kind::Invoke,
                Body::Observe { host, answer: None },
            );
        }
    }

    /// Lets the observer of `host` act, and records what it reports.
    fn tell(&mut self, host: Name, act: impl FnOnce(&mut Replay)) {
        let Some(process) = self.processes.get_mut(&host) else {
            return;
        };
        act(&mut process.observer);
        for mut what in std::iter::from_fn(|| process.observer.take_event()).collect::<Vec<_>>() {
            if let UnsolicitedEvent::Job { key, .. } | UnsolicitedEvent::JobFinished { key } = &mut what
                && key.is_empty()
                && self.header.plan.deploy.schedule.is_some()
            {
                *key = format!("of tick {}", self.ticks);
            }
            self.add(Process::Host(host), Kind::Info, what.into_body(host));
        }
    }

    fn read(&mut self, event: &Event) {
        let header = self.header;
        let is_replica = |host: &Name| header.hosts.iter().any(|replica| replica.name == *host);
        match &event.body {
            Body::Tick(_, tick) => return self.ticks += usize::from(tick.step == TickStep::Due),
            Body::Sampled(host, request) if is_replica(host) => return self.write(*host, request),
            Body::Requested { host, .. } if is_replica(host) => {}
            Body::Surveyed { host, observation } => return self.show(*host, observation),
            Body::Started { host, .. } if is_replica(host) => {
                let Ok(observer) = Replay::new(&header.plan, self.now) else {
                    return;
                };
                self.processes.insert(
                    *host,
                    Observed {
                        observer,
                        asked: None,
                        is_ready: false,
                    },
                );
            }
            Body::Ready { host } if is_replica(host) => {
                self.processes
                    .entry(*host)
                    .and_modify(|process| process.is_ready = true);
            }
            Body::Exited { host, .. } if is_replica(host) => _ = self.processes.remove(host),
            _ => return,
        }
        self.add(event.process, event.kind, event.body.clone());
    }

    fn show(&mut self, host: Name, observation: &Observation) {
        let is_sampled = self
            .header
            .plan
            .deploy
            .judged_signal()
            .is_some_and(|signal| signal.is_sampled());
        match (observation, self.found.field.as_ref().filter(|_| is_sampled)) {
            (Observation::Line(line), _) => self.tell(host, |observer| observer.read_line(line)),
            (Observation::Field { url, place, value }, Some(own)) if (url, place) == (&own.0, &own.1) => {
                self.tell(host, |observer| observer.read_page(*value == own.2));
            }
            (Observation::Field { .. }, _) => {}
        }
    }

    /// Records a write for each distinct match of the first pattern that matches, as the tap does.
    fn write(&mut self, host: Name, request: &SampledRequest) {
        let Some(pattern) = self.writes.iter().position(|pattern| pattern.is_match(&request.line)) else {
            return;
        };
        let matches = self.writes[pattern].captures_iter(&request.line).map(|found| {
            WriteEvent::GROUPS
                .map(|group| Some(found.name(group)?.as_str().to_string()).filter(|text| !text.is_empty()))
        });
        for [key, job, token] in matches.collect::<BTreeSet<_>>() {
            let write = WriteEvent {
                undecided: false,
                searches_schemas: false,
                kind: request.kind.clone(),
                protocol: request.protocol,
                to: request.to,
                database: None,
                committed: None,
                order: None,
                pattern,
                outcome: request.outcome,
                sent: self.now - DELAY,
                ended: self.now,
                key,
                job,
                token: token.and_then(|token| token.parse().ok()).map(Token),
                change: request.change,
                repeats: 0,
                fault: None,
                unacknowledged: false,
            };
            self.add(
                Process::Host(host),
                Kind::Info,
                UnsolicitedEvent::Wrote(Box::new(write)).into_body(host),
            );
        }
    }
}
