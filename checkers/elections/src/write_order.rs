//! Checks the order of the accepted writes, as [`crate::effects`] checks that of the rows of a resource.
//!
//! One write *precedes* another one if it was answered before the other one was sent. Writes that overlap have no
//! order. The writes of each pattern, receiver and key are judged on their own, because each can have its own fence.
//!
//! - No write may have a lower token than one that precedes it, and two replicas must not use one token.
//! - A write without a token is *late* if it is from an old leader, and lies between two writes of one reign of its
//!   successor. No election can prevent this, so it is a hazard. [`crate::work`] judges an old leader that goes on.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses::notice_time;
use crate::facts::{Fact, fact};
use crate::figures::{IN_WRITES, figure};
use crate::findings::{Findings, count};
use crate::state::State;
use crate::table::Kind;
use splitbrain_core::event::Position;
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Body, Event, Guarantee, Name, Nanos, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::OrderedEffects.name(),
    about: "no write of an old leader is accepted after one of its successor",
    applies: |header| header.plan.orders_writes(),
    new: || Box::<WriteOrder>::default(),
};

/// Time by which the signal of an election can follow the first write of the new leader.
const SIGNAL_LAG: Nanos = Nanos::secs(1);

/// The key, the pattern, the receiver and its database.
type Resource = (Option<String>, usize, Option<Name>, Option<String>);

#[derive(Default)]
struct WriteOrder {
    accepted: BTreeMap<Resource, Vec<Write>>,
    kinds: BTreeSet<Rc<str>>,
    outcomes: BTreeMap<WriteOutcome, u64>,
    /// The elections of each key. A run without keys has the key `""`.
    elections: BTreeMap<String, Vec<(Name, Nanos)>>,
}

struct Write {
    host: Name,
    at: Position,
    sent: Nanos,
    ended: Nanos,
    token: Option<Token>,
    kind: Rc<str>,
}

impl Write {
    /// Returns the number of `writes` that precede this one. They must be in the order of their answers.
    fn predecessors(&self, writes: &[Write]) -> usize {
        writes.partition_point(|other| other.ended < self.sent)
    }

    fn action(&self) -> String {
        let token = self.token.map(|token| format!(" with the token {}", token.0));
        format!("ran {}{}", self.kind, token.unwrap_or_default())
    }
}

fn describe(title: String, writes: &[&Write]) -> Fact {
    let tell = |write: &&Write| {
        format!(
            "{} {}, and it was accepted (#{}).",
            write.host,
            write.action(),
            write.at.index
        )
    };
    let (evidence, hosts): (Vec<_>, Vec<_>) = writes.iter().map(|write| (write.at, write.host)).unzip();
    let story = writes.iter().map(tell).collect();
    fact(Guarantee::OrderedEffects, title, story, &evidence, &hosts)
}

/// Returns one anomaly for the first write with each pair of a lower and a higher token, and for each shared token.
/// Adds the number of these pairs to `decreases`.
fn wrong_tokens(writes: &[Write], decreases: &mut u64) -> Vec<Fact> {
    // For each write, the last one with the highest token up to it.
    let mut highest = Vec::<&Write>::with_capacity(writes.len());
    let mut owners = BTreeMap::new();
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for write in writes {
        highest.push(
            highest
                .last()
                .copied()
                .filter(|earlier| earlier.token > write.token)
                .unwrap_or(write),
        );
        let (Some(token), host) = (write.token, write.host) else {
            continue;
        };
        let before = highest[..write.predecessors(&writes[..highest.len()])].last().copied();
        let owner = owners.insert(token, write).filter(|owner| owner.host != host);
        if let Some((before, high)) =
            before.and_then(|earlier| Some((earlier, earlier.token.filter(|high| *high > token)?)))
        {
            if seen.insert((token, high)) {
                *decreases += 1;
                let action = write.action();
                let other = before.host;
                let title = format!("{host} {action} after the token {high} of {other}, and it was accepted");
                found.push(describe(title, &[before, write]));
            }
        } else if let Some(owner) = owner.filter(|_| seen.insert((token, token))) {
            let title = format!("{} and {host} both {}", owner.host, write.action());
            found.push(describe(title, &[owner, write]));
        }
    }
    found
}

/// Returns one fact for the first late write of each pair of hosts.
fn late_writes(writes: &[Write], elections: &[(Name, Nanos)], state: &State) -> Vec<Fact> {
    let elected = |host: Name, until: Nanos| {
        let own = elections.iter().rfind(|(own, at)| *own == host && *at <= until);
        own.map(|(_, at)| *at)
    };
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for (n, write) in writes.iter().enumerate().filter(|(_, write)| write.token.is_none()) {
        let pair = |other: &Write| (write.host.min(other.host), write.host.max(other.host));
        let before = writes[..write.predecessors(writes)].last();
        let Some(before) = before.filter(|earlier| earlier.host != write.host && !seen.contains(&pair(earlier))) else {
            continue;
        };
        let after = writes[n..]
            .iter()
            .find(|later| later.host != write.host && later.sent > write.ended);
        let Some(after) = after.filter(|later| later.host == before.host) else {
            continue;
        };
        let new = elected(before.host, after.at.time + SIGNAL_LAG).filter(|at| *at <= write.at.time);
        // Without another signal, the late write itself begins a reign.
        let old = match state.shape.follows_writes() {
            true => new.and_then(|new| elected(write.host, new)),
            false => elected(write.host, write.at.time + SIGNAL_LAG),
        };
        let mut soon = writes[n..]
            .iter()
            .take_while(|later| later.ended <= write.ended + notice_time(state));
        let goes_on = |later: &Write| later.host == write.host && later.sent > after.at.time;
        if old.is_some() && old < new && seen.insert(pair(before)) && !soon.any(goes_on) {
            let host = write.host;
            let action = write.action();
            let other = before.host;
            let title = format!("{host} {action} after {other} had taken over, and no fence refused it");
            found.push(describe(title, &[before, write, after]).of_kind(Kind::LateWrite));
        }
    }
    found
}

impl Checker for WriteOrder {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let of_key = event.without_key();
        if let (key, Body::Elected { host, .. }) = of_key.as_ref().map_or(("", &event.body), |(key, body)| (*key, body))
        {
            self.elections.entry(key.into()).or_default().push((*host, event.time));
        }
        let Some((host, write)) = event.write() else { return };
        let total = self.outcomes.entry(write.outcome).or_default();
        *total = total.saturating_add(write.count());
        if write.is_work() || (write.is_accepted() && write.token.is_some()) {
            let kind = self.kinds.get(write.kind.as_str()).cloned();
            let kind = kind.unwrap_or_else(|| write.kind.as_str().into());
            self.kinds.insert(kind.clone());
            let resource = (write.key.clone(), write.pattern, write.to, write.database.clone());
            self.accepted.entry(resource).or_default().push(Write {
                host,
                at: event.position(),
                sent: write.sent,
                ended: write.ended,
                token: write.token,
                kind,
            });
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut findings = Findings::default();
        let mut decreases = 0;
        for ((key, ..), writes) in &mut self.accepted {
            writes.sort_by_key(|write| write.ended);
            let led = key.as_deref().filter(|_| state.shape.is_keyed()).unwrap_or_default();
            let elections = self.elections.get(led).map(Vec::as_slice).unwrap_or_default();
            for mut found in wrong_tokens(writes, &mut decreases)
                .into_iter()
                .chain(late_writes(writes, elections, state))
            {
                if let Some(key) = key {
                    found.title = format!("key {key}: {}", found.title);
                }
                findings.add(found);
            }
        }
        let [accepted, refused, unanswered] = [WriteOutcome::Ok, WriteOutcome::Fail, WriteOutcome::Info]
            .map(|outcome| self.outcomes.get(&outcome).copied().unwrap_or(0));
        let summary = format!(
            "{} accepted, {refused} refused and {unanswered} not decided",
            count(accepted, "write was", "writes were")
        );
        let mut verdict = findings.verdict(CHECKER.name, state, summary);
        verdict.measurements = vec![
            figure("accepted requests", accepted as f64, ""),
            figure("refused requests", refused as f64, ""),
        ];
        if self.accepted.values().flatten().any(|write| write.token.is_some()) {
            verdict.measurements.push(figure(IN_WRITES, decreases as f64, ""));
        }
        verdict
    }
}
