//! Checks for split brain: more hosts believed at the same time that they lead than the plan allows.
//!
//! A reign is *proven* from its first evidence to the last request that its host answered as the leader. A host writes
//! to the storage only while it believes that it leads, so a completed write is a proof too, if each reign has a
//! fencing token of its own.
//!
//! Raft promises one leader per epoch, but two leaders of different epochs may exist at the same time. A lease
//! guarantees a single leader only while no process is paused. For such systems, a split brain is only a hazard.
//!
//! An unbroken period with too many leaders is one anomaly. It states for how long the leaders ran, and whether an old
//! leader wrote ([`crate::overlap_activity`]).
//!
//! Caveat: the history does not show how long a host kept leading after its last proof, so an overlap can be missed.

use crate::blame;
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses::Part;
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::overlap::{Crowd, Span, crowds};
use crate::overlap_activity::{RivalWrites, describe_time, describe_writes};
use crate::state::State;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::Position;
use splitbrain_core::promise::Holds;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Nanos, Process, SmallMap, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Exclusion.name(),
    about: "no two hosts definitely believe at the same time that they lead",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::<Exclusion>::default(),
};

/// Most reigns that the story of an anomaly lists.
const MAX_REIGNS: usize = 12;

/// One process of a host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Writer {
    host: Name,
    incarnation: u32,
}

#[derive(Default)]
struct Exclusion {
    /// The pending write of each client, with its invocation.
    pending: SmallMap<u32, (Writer, Position)>,
    /// Invocation and completion of the last successful write with each token.
    writes: BTreeMap<(Writer, Token), (Position, Position)>,
    reported: BTreeSet<[usize; 2]>,
    early: Findings,
    rival_writes: RivalWrites,
}

/// A reign, with the last operation that proves it.
#[derive(Clone, Copy)]
struct Proof<'a> {
    reign: &'a ReignInterval,
    /// Index of `reign` in `Beliefs::reigns`.
    index: usize,
    invoked: Position,
    completed: Position,
    is_write: bool,
}

impl<'a> Proof<'a> {
    /// Returns the span of a reign. It lasts to `write`, if this is later than the last answer.
    fn span(index: usize, write: Option<(Position, Position)>, state: &'a State) -> Option<Span<Proof<'a>>> {
        let reign = &state.beliefs.reigns()[index];
        let (invoked, completed) = reign.last_answered_operation.max(write)?;
        (invoked > reign.first_evidence).then_some(Span {
            host: reign.host,
            from: reign.first_evidence.time,
            to: invoked.time,
            act: Proof {
                reign,
                index,
                invoked,
                completed,
                is_write: write > reign.last_answered_operation,
            },
        })
    }

    fn name(&self) -> String {
        match self.reign.claim.epoch.to_option() {
            Some(epoch) => format!("{} (epoch {epoch})", self.reign.host),
            None => self.reign.host.to_string(),
        }
    }

    fn sentence(&self) -> String {
        let epoch = self.reign.claim.epoch.to_option();
        format!(
            "{host} led{epoch} at least from {start:#} (#{event}) to {end:#} ({last}: invoked #{invoked}, \
             completed #{completed}).",
            host = self.reign.host,
            epoch = epoch.map_or(String::new(), |epoch| format!(" in epoch {epoch}")),
            start = self.reign.first_evidence.time,
            event = self.reign.first_evidence.index,
            end = self.invoked.time,
            last = if self.is_write {
                "last write with its token"
            } else {
                "last answer"
            },
            invoked = self.invoked.index,
            completed = self.completed.index
        )
    }
}

/// Groups the crowds into unbroken periods.
fn periods<T>(crowds: Vec<Crowd<T>>) -> Vec<Vec<Crowd<T>>> {
    let mut periods = Vec::<Vec<_>>::new();
    let mut end = Nanos::ZERO;
    for crowd in crowds.into_iter().filter(|crowd| crowd.from < crowd.to) {
        let is_continued = crowd.from < end;
        end = end.max(crowd.to);
        match periods.last_mut() {
            Some(period) if is_continued => period.push(crowd),
            _ => periods.push(vec![crowd]),
        }
    }
    periods
}

/// Returns the highest number of leaders at once, and the longest time with this number.
fn peak(proofs: &[Proof]) -> (usize, Nanos) {
    let at_election = |new: &Proof| {
        let from = new.reign.first_evidence;
        let lasting = proofs
            .iter()
            .filter(|proof| (proof.reign.first_evidence..proof.invoked).contains(&from));
        let ends = lasting.map(|proof| proof.invoked.time);
        (ends.clone().count(), ends.min().unwrap_or_default() - from.time)
    };
    proofs.iter().map(at_election).max().unwrap_or_default()
}

/// Returns what needs an excuse in `crowd`: its start, and each time in which all its leaders ran.
fn part(crowd: &Crowd<Proof>, state: &State) -> Part<'static> {
    let from = crowd.from;
    let running = state.running_at_once(&crowd.hosts(), from, crowd.to);
    let next = move |time: Nanos| {
        let later = running.iter().find(|(_, end)| *end > time);
        let moment = if time <= from { from } else { time.max(later?.0) };
        Some((moment, moment))
    };
    let reigns: Vec<_> = crowd.spans.iter().map(|span| span.act.reign).collect();
    Part::Overlap(blame::rivals(state, &reigns, from), Box::new(next))
}

impl Exclusion {
    fn note_write(&mut self, event: &Event, host: Name, token: Option<Token>, state: &State) {
        let Process::Client(client) = event.process else { return };
        let at = event.position();
        let incarnation = state.beliefs.incarnation(host);
        let writer = Writer { host, incarnation };
        if event.kind == Kind::Invoke {
            self.pending.insert(client, (writer, at));
        } else if let Some((asked, invoked)) = self.pending.remove(&client)
            && (asked, event.kind) == (writer, Kind::Ok)
            && let Some(token) = token
        {
            let last = self.writes.entry((writer, token)).or_insert((invoked, at));
            *last = (*last).max((invoked, at));
        }
    }

    /// Reports a split brain during the run, as soon as the answer of a leader proves it.
    fn report_early(&mut self, state: &State) {
        let answering = state.belief_from_event.as_ref().map(|belief| belief.host);
        let Some(&own) = answering.and_then(|host| state.newest_reigns.get(&host)) else {
            return;
        };
        let reigns = state.beliefs.reigns();
        for &other in state.newest_reigns.values() {
            let pair = [own.min(other), own.max(other)];
            let may_overlap = own != other && reigns[pair[0]].definitely_led_until() > reigns[pair[1]].first_evidence;
            if may_overlap && !self.reported.contains(&pair) {
                let spans = pair.iter().filter_map(|index| Proof::span(*index, None, state));
                for period in periods(crowds(spans.collect(), state.sources.holders)) {
                    self.reported.insert(pair);
                    self.early.add(self.describe(&period, state));
                }
            }
        }
    }

    fn spans<'a>(&self, state: &'a State) -> Vec<Span<Proof<'a>>> {
        let reigns = state.beliefs.reigns();
        let key = |&ReignInterval {
                       host,
                       incarnation,
                       claim,
                       ..
                   }| Some((Writer { host, incarnation }, claim.token?));
        let mut uses = BTreeMap::new();
        for key in reigns.iter().filter_map(key) {
            *uses.entry(key).or_insert(0) += 1;
        }
        let promise = state.promise_for(Guarantee::TokenPerReign);
        let has_own_tokens = promise.is_some_and(|promise| promise.holds == Holds::Always);
        let span = |(index, reign)| {
            let own = key(reign).filter(|key| has_own_tokens && uses[key] == 1);
            Proof::span(index, own.and_then(|key| self.writes.get(&key).copied()), state)
        };
        reigns.iter().enumerate().filter_map(span).collect()
    }

    fn describe(&self, period: &[Crowd<Proof>], state: &State) -> Fact {
        let from = period[0].from;
        let to = period.iter().map(|crowd| crowd.to).max().unwrap_or(from);
        let mut proofs: Vec<_> = period.iter().flat_map(Crowd::acts).collect();
        proofs.sort_by_key(|proof| proof.index);
        proofs.dedup_by_key(|proof| proof.index);
        let shown = &proofs[..proofs.len().min(MAX_REIGNS)];
        let mut story: Vec<_> = shown.iter().map(Proof::sentence).collect();
        let evidence = shown
            .iter()
            .map(|proof| [proof.reign.first_evidence, proof.invoked, proof.completed]);
        let evidence: Vec<_> = evidence.flatten().collect();
        let blame = match proofs[..] {
            [a, b] => blame::old_leader(state, a.reign, b.reign),
            _ => None,
        };
        story.extend(blame.and_then(|blame| blame.sentence()));
        let is_successor = |proof: &Proof| blame.is_some_and(|blame| blame.host != proof.reign.host);
        proofs.sort_by_key(|proof| (is_successor(proof), proof.reign.claim.epoch));
        let by_age: Vec<_> = proofs.iter().map(|proof| proof.index).collect();
        let running = |crowd: &Crowd<Proof>| state.running_at_once(&crowd.hosts(), crowd.from, crowd.to);
        let activity = self
            .rival_writes
            .activity(&by_age, period.iter().flat_map(running).collect());
        let time = describe_time(activity, to - from);
        let lasts = state.is_at_end(to, Nanos::ZERO);
        let title = if let [old, new] = proofs[..] {
            let until = if lasts { " until the end of the run," } else { "" };
            let writes = describe_writes(activity, old.reign.host.as_str(), state);
            format!("{} and {} both led{until}{time}{writes}", old.name(), new.name())
        } else {
            let (leaders, duration) = peak(&proofs);
            let until = if lasts {
                "; several led until the end of the run"
            } else {
                ""
            };
            let writes = describe_writes(activity, "an old leader", state);
            story.push(format!(
                "Too many hosts led for {}, in {} reigns.",
                to - from,
                proofs.len()
            ));
            match activity.running < to - from {
                true => format!("up to {leaders} leaders at once{time}{writes}{until}"),
                false => format!("{leaders} leaders at once for {duration}{writes}{until}"),
            }
        };
        let hosts: Vec<_> = proofs.iter().map(|proof| proof.reign.host).collect();
        Fact {
            overlap: Some(activity),
            ..fact(Guarantee::Exclusion, title, story, &evidence, &hosts).lasting(from, to)
        }
    }
}

impl Checker for Exclusion {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader, Topic::Write]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        self.rival_writes.apply_event(event, state);
        match event.body {
            Body::Write { host, token, .. } | Body::Run { host, token, .. } => {
                self.note_write(event, host, token, state)
            }
            _ => self.report_early(state),
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let spans = self.spans(state);
        if spans.is_empty() {
            let why = "no host is proven to have led for any length of time";
            return state.no_evidence_verdict(CHECKER.name, Guarantee::Exclusion, why);
        }
        let reigns = count(spans.len() as u64, "reign", "reigns");
        let holders = state.sources.holders;
        let judge = |period: &Vec<Crowd<Proof>>| {
            let parts = period.iter().map(|crowd| part(crowd, state));
            self.describe(period, state).judge_parts(parts, state)
        };
        let found: Vec<_> = periods(crowds(spans, holders)).iter().map(judge).collect();
        let longest = found.iter().map(|found| found.to - found.from).max();
        let running = found.iter().filter_map(|found| Some(found.overlap?.running));
        let running = running.max().unwrap_or_default();
        let lasting = found.iter().filter(|found| state.is_at_end(found.to, Nanos::ZERO));
        let mut figures = vec![
            figure("split brains", found.len() as f64, ""),
            figure("longest split brain", longest.unwrap_or_default().as_secs_f64(), "s"),
            figure("longest split brain without pauses", running.as_secs_f64(), "s"),
        ];
        if let lasting @ 1.. = lasting.count() {
            figures.push(figure("split brains until the end", lasting as f64, ""));
        }
        let periods = count(found.len() as u64, "period", "periods");
        let summary = match found.len() {
            _ if holders > 1 => format!("{periods} with more than {holders} leaders ({reigns} in total)"),
            0 => format!("no proven overlap between reigns ({reigns} in total)"),
            _ => format!(
                "{periods} with several leaders ({reigns} in total); two leaders ran at once for up to {running}"
            ),
        };
        Verdict {
            measurements: figures,
            ..Verdict::new(CHECKER.name, summary, found)
        }
    }
}
