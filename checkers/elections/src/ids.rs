//! Checks that the ids issued by leaders are unique and increase over time.
//!
//! Violations: two requests returned the same id, or a request returned a lower id than an earlier request. An id
//! counts as issued when the operation `next` completes with `ok`.
//!
//! Gaps between ids are allowed, because a leader may allocate an id that never reaches a client. A request must return
//! a higher id than all requests that completed before its invocation. Concurrent requests may return ids in any order.
use crate::checker::{Checker, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Process, SmallMap, Verdict};
use std::collections::BTreeMap;

pub(crate) const UNIQUE: CheckerInfo = CheckerInfo {
    name: Guarantee::UniqueIds.name(),
    about: "no id is issued twice",
    applies: |header| header.plan.workload == Workload::Sequence,
    new: || Box::<UniqueIds>::default(),
};

pub(crate) const INCREASING: CheckerInfo = CheckerInfo {
    name: Guarantee::RisingIds.name(),
    about: "each id is higher than all ids that were issued before its request",
    applies: |header| header.plan.workload == Workload::Sequence,
    new: || Box::<IncreasingIds>::default(),
};

/// Id that a host issued.
#[derive(Clone, Copy)]
struct Issued {
    id: u64,
    host: Name,
    invoked: Position,
    answered: Position,
}

impl Issued {
    fn describe(&self) -> String {
        let invoked = self.invoked.index;
        let answered = self.answered.index;
        format!(
            "{host} issued id {id} (invoked #{invoked}, answered #{answered}).",
            host = self.host,
            id = self.id
        )
    }
}

fn pair(guarantee: Guarantee, title: String, a: &Issued, b: &Issued) -> Fact {
    let evidence = [a.invoked, a.answered, b.invoked, b.answered];
    fact(
        guarantee,
        title,
        vec![a.describe(), b.describe()],
        &evidence,
        &[a.host, b.host],
    )
}

/// Pending id requests, by client. A checker can attach a value of type `T` to each request.
struct Requests<T>(SmallMap<u32, (Position, T)>);

impl<T> Default for Requests<T> {
    fn default() -> Self {
        Requests(SmallMap::default())
    }
}

impl<T> Requests<T> {
    /// Processes an event. If the event invokes an id request, attaches `known` to that request. If the event completes
    /// a request successfully, returns the issued id and the value attached to the request.
    fn event(&mut self, event: &Event, known: T) -> Option<(Issued, T)> {
        let (Body::Next { host, id }, Process::Client(client)) = (&event.body, event.process) else {
            return None;
        };
        let at = event.position();
        if event.kind == Kind::Invoke {
            self.0.insert(client, (at, known));
            return None;
        }
        let (invoked, known) = self.0.remove(&client)?;
        let id = id.filter(|_| event.kind == Kind::Ok)?;
        let issued = Issued {
            id,
            host: *host,
            invoked,
            answered: at,
        };
        Some((issued, known))
    }
}

#[derive(Default)]
struct UniqueIds {
    requests: Requests<()>,
    issued: BTreeMap<u64, Issued>,
    count: u64,
    unknown: u64,
    findings: Findings,
}

impl Checker for UniqueIds {
    fn process_event(&mut self, event: &Event, _: &State) {
        self.unknown += u64::from(event.kind == Kind::Info && matches!(event.body, Body::Next { .. }));
        let Some((new, ())) = self.requests.event(event, ()) else {
            return;
        };
        self.count += 1;
        let first = *self.issued.entry(new.id).or_insert(new);
        if first.answered != new.answered {
            let title = match first.host == new.host {
                true => format!("{host} issued id {id} twice", host = first.host, id = first.id),
                false => format!(
                    "{host_1} and {host_2} both issued id {id}",
                    host_1 = first.host,
                    host_2 = new.host,
                    id = first.id
                ),
            };
            self.findings.add(pair(Guarantee::UniqueIds, title, &first, &new));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.count == 0 {
            return state.no_evidence_verdict(UNIQUE.name, Guarantee::UniqueIds, "no id was issued");
        }
        let ids = count(self.count, "id", "ids");
        let again = self.findings.anomaly_count();
        let summary = match again {
            0 => format!("no duplicates among {ids}"),
            n => format!("{n} of {ids} are duplicates"),
        };
        let mut verdict = self.findings.verdict(UNIQUE.name, state, summary);
        verdict.measurements = vec![
            figure("ids handed out", self.count as f64, ""),
            figure("ids without an answer", self.unknown as f64, ""),
            figure("ids handed out again", again as f64, ""),
        ];
        verdict
    }
}

#[derive(Default)]
struct IncreasingIds {
    /// Pending requests, each with the highest id that was issued before the request.
    requests: Requests<Option<Issued>>,
    highest: Option<Issued>,
    count: u64,
    findings: Findings,
}

impl Checker for IncreasingIds {
    fn process_event(&mut self, event: &Event, _: &State) {
        let Some((new, before)) = self.requests.event(event, self.highest) else {
            return;
        };
        self.count += 1;
        if self.highest.is_none_or(|highest| new.id > highest.id) {
            self.highest = Some(new);
        }
        if let Some(before) = before.filter(|before| new.id < before.id) {
            let title = format!(
                "{host} issued id {id} after the higher id {higher_id} was issued",
                host = new.host,
                id = new.id,
                higher_id = before.id
            );
            self.findings.add(pair(Guarantee::RisingIds, title, &before, &new));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.count == 0 {
            return state.no_evidence_verdict(INCREASING.name, Guarantee::RisingIds, "no id was issued");
        }
        let ids = count(self.count, "id", "ids");
        let summary = match self.findings.anomaly_count() {
            0 => format!("no id was lower than an id that was issued before the request ({ids} in total)"),
            n => format!("{n} of {ids} were lower than an id that was issued before the request"),
        };
        self.findings.verdict(INCREASING.name, state, summary)
    }
}
