//! Tells how a finding came about, as numbered steps in the order of time.
//!
//! The evidence of a checker proves an anomaly, but does not show its cause. An account adds the events around the
//! evidence: the faults, the votes, the changes of the leader, and a few log lines. Each step has a source. An account
//! is short, so steps are selected by their [`Importance`].
//!
//! Caveat: a step says what happened, and never why. `splitbrain shrink` tests which faults are necessary.
mod phrases;
mod votes;

use crate::Run;
use crate::findings::{Finding, lookback};
use crate::keys::Keys;
use crate::logs::{Level, LogLine, Logs, NEAR};
use crate::related_faults::related_faults;
use crate::text::truncate_text;
use crate::timeline::{FaultSpan, Timeline};
use splitbrain_core::{Action, Anomaly, Body, Event, FaultKind, Guarantee, HostRole, Kind, Name, Nanos};
use std::collections::BTreeSet;

const MAX_STEPS: usize = 12;
/// Limits that keep an account on the first screen: the number of its lines, and the characters of a line.
const MAX_LINES: usize = 22;
const LINE_CHARACTERS: usize = 56;
const MAX_CHARACTERS: usize = 200;
const MAX_FAULTS: usize = 3;
const MAX_LOG_LINES: usize = 2;
const MAX_NOTES: usize = 2;

/// What proves a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The event with this index.
    Event(u64),
    /// A log line of the step's host.
    Log,
    /// A message in a repetition of the simulation.
    Replay,
}

/// One sentence of an account.
#[derive(Clone, Debug)]
pub struct Sentence {
    pub time: Nanos,
    /// Host in whose row the step is marked. `None` for a fault of several hosts.
    pub host: Option<Name>,
    /// Text without hidden characters.
    pub text: String,
    pub source: Source,
    pub importance: Importance,
}

/// Reason why an account has a step, from the most to the least important one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Importance {
    Evidence,
    Vote,
    ClosestFault,
    Leadership,
    OtherFault,
    LogLine,
    OtherLeadership,
}

/// How one finding came about.
pub struct Account<'a> {
    pub steps: Vec<Sentence>,
    /// Sentences of the checker that refer to no event.
    pub notes: Vec<String>,
    /// Faults that the steps mention.
    pub faults: Vec<&'a FaultSpan>,
    /// Hosts of the anomaly, of the steps and of the faults, in this order.
    pub hosts: Vec<Name>,
    /// Time window that shows the steps. Steps long before or after the anomaly are outside of it.
    pub window: (Nanos, Nanos),
    /// Timeline and events of the run, or of the key of the finding.
    pub timeline: &'a Timeline,
    pub events: &'a [Event],
}

/// Creates the accounts of one run.
pub struct AccountBuilder<'a> {
    run: &'a Run<'a>,
    timeline: &'a Timeline,
    logs: &'a Logs,
    events: &'a [Event],
    /// The few events that can become a step without being evidence.
    notable: Vec<&'a Event>,
}

impl<'a> AccountBuilder<'a> {
    pub fn new(run: &'a Run<'a>, timeline: &'a Timeline, logs: &'a Logs) -> AccountBuilder<'a> {
        AccountBuilder::of_events(run, run.events, timeline, logs)
    }

    fn of_events(run: &'a Run<'a>, events: &'a [Event], timeline: &'a Timeline, logs: &'a Logs) -> AccountBuilder<'a> {
        let sources = run.sources();
        let has_leaders = sources.leader.is_some();
        let follows_writes = sources.reign == Some(splitbrain_core::sources::Source::Write);
        let begins_reign = |event: &Event| {
            let mut lanes = timeline
                .host_timelines
                .iter()
                .filter(|lane| Some(lane.host.name) == event.worker());
            lanes.any(|lane| lane.reigns.iter().any(|reign| reign.from == event.time))
        };
        let is_notable = |event: &&Event| match event.body {
            Body::Fault(_) | Body::Heal(_) => event.kind == Kind::Ok,
            Body::Elected { .. } | Body::Deposed { .. } => has_leaders && !follows_writes,
            Body::Exited { .. } => true,
            Body::Voted { .. } | Body::Stonith { .. } | Body::Logged { .. } => true,
            _ => follows_writes && begins_reign(event),
        };
        let notable = events.iter().filter(is_notable).collect();
        AccountBuilder {
            run,
            timeline,
            logs,
            events,
            notable,
        }
    }

    /// Like [`AccountBuilder::account`]. A finding about a key is told with the leaders of this key.
    pub fn account_with_keys(&self, finding: &Finding, keys: &'a Keys) -> Account<'a> {
        match keys.subject(self.run, finding.first.anomaly) {
            Some(key) => AccountBuilder::of_events(self.run, &key.events, &key.timeline, self.logs).account(finding),
            None => self.account(finding),
        }
    }

    pub fn account(&self, finding: &Finding) -> Account<'a> {
        let anomaly = finding.first.anomaly;
        let subject = finding.subject();
        let (mut steps, notes) = self.evidence(anomaly);
        if !std::ptr::eq(anomaly, subject) {
            steps.extend(self.conclusion(subject));
        }
        let votes = votes::steps(self.run, &self.notable, &self.logs.votes, anomaly);
        let faults = self.faults(subject, &votes);
        let earliest = subject.from - lookback(&self.run.header.promises).max((subject.to - subject.from) * 2);
        // The start of a fault is in the window, unless it lies much earlier than the anomaly.
        let times = faults
            .iter()
            .filter_map(|fault| fault.active_since)
            .chain(votes.iter().map(|vote| vote.time));
        let from = times.filter(|time| *time >= earliest).fold(subject.from, Nanos::min);
        steps.extend(votes);
        for (n, fault) in faults.iter().enumerate() {
            let importance = [Importance::ClosestFault, Importance::OtherFault][n.min(1)];
            steps.extend(self.fault_steps(fault, subject.to, importance));
        }
        // A fault can end a reign before its injection is confirmed.
        let requests = faults
            .iter()
            .filter(|fault| fault.active_since == Some(from))
            .map(|fault| fault.requested_at);
        steps.extend(self.leadership(subject, requests.fold(from, Nanos::min), from));
        steps.extend(self.log_lines(subject, from, &faults));
        let steps = select(steps);
        let is_told = |fault: &&FaultSpan| steps.iter().any(|step| self.fault_of(step) == Some(fault.fault_number));
        let faults: Vec<_> = faults.into_iter().filter(is_told).collect();
        let hosts = anomaly
            .hosts
            .iter()
            .copied()
            .chain(steps.iter().filter_map(|step| step.host))
            .chain(faults.iter().flat_map(|fault| fault.targets.iter().copied()));
        let mut seen = BTreeSet::new();
        let close = steps
            .iter()
            .map(|step| step.time)
            .filter(|time| *time <= subject.to + NEAR);
        Account {
            hosts: hosts.filter(|host| seen.insert(*host)).collect(),
            window: padded(from, close.fold(subject.to, Nanos::max), self.timeline.end),
            steps,
            notes,
            faults,
            timeline: self.timeline,
            events: self.events,
        }
    }

    fn event(&self, index: u64) -> Option<&'a Event> {
        self.run.events.get(usize::try_from(index).ok()?)
    }

    fn step(&self, event: &Event, text: &str, importance: Importance) -> Sentence {
        let storage = self.run.header.hosts.iter().find(|host| host.role == HostRole::Storage);
        let host = match &event.body {
            Body::Stored { .. } | Body::Rejected { .. } => storage.map(|host| host.name),
            Body::Fault(step) | Body::Heal(step) => match step.targets[..] {
                [only] => Some(only),
                _ => None,
            },
            body => body.host(),
        };
        Sentence {
            time: event.time,
            host,
            text: truncate_text(text, MAX_CHARACTERS),
            source: Source::Event(event.index),
            importance,
        }
    }

    /// Converts each sentence of the checker to a step at the last event that it mentions, or else to a note.
    fn evidence(&self, anomaly: &Anomaly) -> (Vec<Sentence>, Vec<String>) {
        let mut steps = Vec::new();
        let mut notes = Vec::new();
        for sentence in &anomaly.explanation {
            let (text, events) = phrases::without_references(sentence, &anomaly.evidence);
            match events.into_iter().max().and_then(|index| self.event(index)) {
                Some(event) => steps.push(self.step(event, &text, Importance::Evidence)),
                None => notes.push(truncate_text(sentence, MAX_CHARACTERS)),
            }
        }
        if steps.is_empty() {
            steps.extend(self.conclusion(anomaly));
        }
        notes.truncate(MAX_NOTES);
        (steps, notes)
    }

    /// Tells an anomaly in one step, at its last event.
    fn conclusion(&self, anomaly: &Anomaly) -> Option<Sentence> {
        let mut events = anomaly.evidence.iter().filter_map(|index| self.event(*index));
        let last = events
            .clone()
            .rfind(|event| event.time <= anomaly.to)
            .or(events.next_back())?;
        Some(self.step(last, &format!("{}.", anomaly.title), Importance::Evidence))
    }

    /// Selects the faults of an account. The first choice is a fault that hit a voter between two of its votes.
    fn faults(&self, subject: &Anomaly, votes: &[Sentence]) -> Vec<&'a FaultSpan> {
        let is_between_votes = |fault: &&FaultSpan| {
            votes.windows(2).any(|pair| {
                let is_target = pair[0].host.is_some_and(|voter| fault.targets.contains(&voter));
                let is_between = fault
                    .active_since
                    .is_some_and(|at| (pair[0].time..=pair[1].time).contains(&at));
                pair[0].host == pair[1].host && is_target && is_between
            })
        };
        let mut faults: Vec<_> = self.timeline.faults.iter().filter(is_between_votes).collect();
        if faults.is_empty() {
            faults = related_faults(self.run.header, self.timeline, subject);
            // A further fault must last until the first one begins, or until one timeout before the anomaly.
            let recent = subject.from - Nanos(lookback(&self.run.header.promises).0 / 3);
            let start = faults.first().and_then(|fault| fault.active_since);
            let since = start.map_or(recent, |start| start.min(recent));
            faults.retain(|fault| fault.healed.is_none_or(|healed| healed >= since));
        }
        faults.truncate(MAX_FAULTS);
        faults
    }

    fn fault_of(&self, step: &Sentence) -> Option<u32> {
        let Source::Event(index) = step.source else { return None };
        match &self.event(index)?.body {
            Body::Fault(step) | Body::Heal(step) => Some(step.fault),
            _ => None,
        }
    }

    fn between(&self, from: Nanos, to: Nanos) -> &[&'a Event] {
        let first = self.notable.partition_point(|event| event.time < from);
        &self.notable[first..self.notable.partition_point(|event| event.time <= to).max(first)]
    }

    /// Tells the injection of a fault, the call that reached its point, and its healing if that came before `until`.
    fn fault_steps(&self, fault: &FaultSpan, until: Nanos, importance: Importance) -> Vec<Sentence> {
        let end = fault.healed.unwrap_or(until).max(fault.active_since.unwrap_or(until));
        let events = self.between(fault.requested_at, end);
        let grace = events.iter().find_map(|event| match &event.body {
            Body::Fault(step) if step.fault == fault.fault_number => match step.action {
                Action::Terminate { grace, .. } => Some(grace),
                _ => None,
            },
            _ => None,
        });
        let tell = |event: &&Event| {
            // A kill before the end of the grace period only cleans up after a program that has exited.
            let is_in_grace = grace.is_some_and(|grace| event.time < fault.requested_at + grace);
            let text = match &event.body {
                Body::Fault(step) if step.fault == fault.fault_number => phrases::injection(step),
                Body::Heal(step) if is_in_grace && matches!(step.action, Action::Kill { .. }) => return None,
                Body::Heal(step) if step.fault == fault.fault_number && event.time <= until => phrases::healing(step)?,
                Body::Logged { host, line, .. }
                    if fault.kind == Some(FaultKind::Point) && fault.targets.contains(host) =>
                {
                    phrases::reached_point(*host, line)?
                }
                _ => return None,
            };
            Some(self.step(event, &text, importance))
        };
        events.iter().filter_map(tell).collect()
    }

    /// Tells who led between `before` and `from`, what happened to the leaders until the end of the anomaly, and a
    /// step-down directly after it. Events of the hosts of the anomaly come first.
    fn leadership(&self, subject: &Anomaly, before: Nanos, from: Nanos) -> Vec<Sentence> {
        let lanes = self.timeline.host_timelines.iter();
        let reigns = lanes
            .flat_map(|lane| &lane.reigns)
            .filter(|reign| reign.from < from && before <= reign.to);
        let elections = reigns.flat_map(|reign| self.between(reign.from, reign.from));
        let elections = elections.filter(|event| matches!(event.body, Body::Elected { .. } | Body::Wrote(..)));
        let mut events: Vec<_> = elections.chain(self.between(from, subject.to + NEAR)).collect();
        let is_involved = |event: &Event| event.body.host().is_some_and(|host| subject.hosts.contains(&host));
        events.retain(|event| match event.body {
            Body::Deposed { .. } if is_involved(event) => true,
            // The checker of this guarantee tells the crashes.
            Body::Exited { .. } if subject.guarantee.family() == Guarantee::Restart => false,
            _ => event.time <= subject.to,
        });
        events.sort_by_key(|event| (!is_involved(event), std::cmp::Reverse(event.index)));
        let tell = |event: &&Event| {
            let importance = [Importance::OtherLeadership, Importance::Leadership][usize::from(is_involved(event))];
            let text = match event.body {
                Body::Wrote(host, _) => format!("{host} began to write."),
                _ => phrases::change_of_host(&event.body)?,
            };
            Some(self.step(event, &text, importance))
        };
        events.into_iter().filter_map(tell).take(MAX_STEPS).collect()
    }

    /// Quotes the last errors of the hosts of the anomaly, and the last lines of the servers about their election.
    /// Servers that a fault has hit come first.
    fn log_lines(&self, subject: &Anomaly, from: Nanos, faults: &[&FaultSpan]) -> Vec<Sentence> {
        let servers = self
            .run
            .header
            .hosts
            .iter()
            .filter(|host| host.role == HostRole::Server);
        let servers: Vec<_> = servers.map(|host| host.name).collect();
        let is_error = |line: &LogLine| line.level == Level::Error && subject.hosts.contains(&line.host);
        let is_wanted = |line: &&LogLine| {
            (from..=subject.to).contains(&line.time)
                && (is_error(line) || (line.is_about_election && servers.contains(&line.host)))
        };
        let mut lines: Vec<_> = self.logs.lines.iter().filter(is_wanted).collect();
        let is_hit = |line: &LogLine| faults.iter().any(|fault| fault.targets.contains(&line.host));
        lines.sort_by_key(|line| std::cmp::Reverse((is_error(line), is_hit(line), line.time)));
        let mut hosts = BTreeSet::new();
        let quote = |line: &LogLine| Sentence {
            time: line.time,
            host: Some(line.host),
            text: truncate_text(&format!("{} logged: {}", line.host, line.text), 2 * LINE_CHARACTERS),
            source: Source::Log,
            importance: Importance::LogLine,
        };
        let lines = lines.into_iter().filter(|line| hosts.insert(line.host));
        lines.take(MAX_LOG_LINES).map(quote).collect()
    }
}

/// Keeps the most important steps that fit, and sorts them by time. An event is told only once, unless the checker has
/// several sentences about it.
fn select(mut candidates: Vec<Sentence>) -> Vec<Sentence> {
    candidates.sort_by_key(|step| step.importance);
    let mut steps = Vec::<Sentence>::new();
    let mut lines = 0;
    for step in candidates {
        let is_told = matches!(step.source, Source::Event(_)) && steps.iter().any(|told| told.source == step.source);
        let needed = step.text.chars().count().div_ceil(LINE_CHARACTERS);
        if (!is_told || step.importance == Importance::Evidence)
            && steps.len() < MAX_STEPS
            && lines + needed <= MAX_LINES
        {
            lines += needed;
            steps.push(step);
        }
    }
    steps.sort_by_key(|step| match step.source {
        Source::Event(index) => (step.time, index),
        Source::Log | Source::Replay => (step.time, 0),
    });
    steps
}

/// Adds a margin to a time window. The result is not empty, and does not extend beyond the run.
pub fn padded(from: Nanos, to: Nanos, end: Nanos) -> (Nanos, Nanos) {
    let (from, to, end) = (from.min(to), from.max(to), end.max(Nanos(1)));
    let margin = Nanos((to.since(from).0 / 12).max(150_000_000));
    let from = from.min(end) - margin;
    (from, (to + margin).min(end).max(from + Nanos(1)))
}

#[cfg(test)]
mod tests;
