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
use crate::facts::Fact;
use crate::figures::{IN_WRITES, counts};
use crate::findings::count;
use crate::order::{Act, Order, Rule, Terms};
use crate::state::State;
use crate::story::{sentence, tell};
use crate::table::Kind;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Source;
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Body, Event, Guarantee, Name, Nanos, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::OrderedEffects.name(),
    about: "no write of an old leader is accepted after one of its successor",
    applies: |header| header.plan.orders_writes(),
    new: || Box::<WriteOrder>::default(),
};

/// Time by which the signal of an election can follow the first write of the new leader.
const SIGNAL_LAG: Nanos = Nanos::secs(1);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Resource {
    key: Option<String>,
    pattern: usize,
    receiver: Option<Name>,
    database: Option<String>,
}

#[derive(Default)]
struct WriteOrder {
    accepted: BTreeMap<Resource, Vec<Write>>,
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
    kind: String,
}

/// The scale is the time. `writes` must be in the order of their answers.
fn token_order(writes: &[Write]) -> Order {
    let mut order = Order::new(Rule::Fence);
    for write in writes {
        if let Some(token) = write.token {
            order.add(Act::new(write.host, token.0, write.at).between(write.sent.0, write.ended.0));
        }
    }
    order
}

fn deed(act: &Act, writes: &[Write]) -> String {
    let kind = &writes[writes.partition_point(|write| write.ended.0 < act.end)].kind;
    format!("ran {kind} with the token {}", act.number)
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
        let before = writes[..writes.partition_point(|other| other.ended < write.sent)].last();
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
        let old = match state.sources.reign == Some(Source::Write) {
            true => new.and_then(|new| elected(write.host, new)),
            false => elected(write.host, write.at.time + SIGNAL_LAG),
        };
        let mut soon = writes[n..]
            .iter()
            .take_while(|later| later.ended <= write.ended + notice_time(state));
        let goes_on = |later: &Write| later.host == write.host && later.sent > after.at.time;
        if old.is_some() && old < new && seen.insert(pair(before)) && !soon.any(goes_on) {
            let Write { host, kind, .. } = write;
            let title = format!(
                "{host} ran {kind} after {} had taken over, and no fence refused it",
                before.host
            );
            let story = [before, write, after].map(|Write { host, kind, at, .. }| {
                sentence(*at, *host, format!("{host} ran {kind}, and it was accepted"))
            });
            found.push(tell(Guarantee::OrderedEffects, title, story).of_kind(Kind::LateWrite));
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
            let resource = Resource {
                key: write.key.clone(),
                pattern: write.pattern,
                receiver: write.to,
                database: write.database.clone(),
            };
            self.accepted.entry(resource).or_default().push(Write {
                host,
                at: event.position(),
                sent: write.sent,
                ended: write.ended,
                token: write.token,
                kind: write.kind.clone(),
            });
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut anomalies = Vec::new();
        let mut decreases = 0;
        for (Resource { key, .. }, writes) in &mut self.accepted {
            writes.sort_by_key(|write| write.ended);
            let led = match key {
                Some(key) if state.sources.has_keys => key,
                _ => "",
            };
            let elections = self.elections.get(led).map(Vec::as_slice).unwrap_or_default();
            let order = token_order(writes);
            decreases += order.conflicts.iter().filter(|conflict| conflict.is_fall()).count() as u64;
            let terms = Terms {
                guarantee: Guarantee::OrderedEffects,
                noun: "token",
                deed: |act: &Act| deed(act, writes),
            };
            let wrong = order.judge(state, |conflict| terms.fact(conflict));
            let late = late_writes(writes, elections, state).into_iter();
            for mut found in wrong.into_iter().chain(late.map(|late| late.judge(state))) {
                if let Some(key) = key {
                    found.title = format!("key {key}: {}", found.title);
                }
                anomalies.push(found);
            }
        }
        let [accepted, refused, unanswered] = [WriteOutcome::Ok, WriteOutcome::Fail, WriteOutcome::Info]
            .map(|outcome| self.outcomes.get(&outcome).copied().unwrap_or(0));
        let summary = format!(
            "{} accepted, {refused} refused and {unanswered} not decided",
            count(accepted, "write was", "writes were")
        );
        let mut verdict = Verdict::new(CHECKER.name, summary, anomalies);
        verdict.measurements = counts(&[("accepted requests", accepted), ("refused requests", refused)]);
        if self.accepted.values().flatten().any(|write| write.token.is_some()) {
            verdict.measurements.extend(counts(&[(IN_WRITES, decreases)]));
        }
        verdict
    }
}
