//! Checks what the elections on etcd rely on: its revisions, which are their fencing tokens, and its watches.
//!
//! The promises are those of the page "etcd API guarantees". Each change has one increasing revision, and is durable. A
//! watch is ordered, and omits no event between two that it delivers.
//!
//! An omission needs a change that some member has acknowledged or shown. If members disagree on the revisions, it is
//! unclear what a watch should contain, and only this disagreement is reported.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::Fact;
use crate::findings::{Findings, count};
use crate::order::{Act, Order, Rule, Terms};
use crate::state::State;
use crate::story::{Sentence, sentence, tell};
use splitbrain_core::event::Position;
use splitbrain_core::revisions::{KeyChange, WatchBatch};
use splitbrain_core::{Body, Event, Guarantee, Header, Name, Verdict};
use std::collections::BTreeMap;

pub(crate) const REVISIONS: CheckerInfo = CheckerInfo {
    name: "revisions",
    about: "the revision of a member never decreases, and all members give a change the same revision",
    applies: is_etcd,
    new: || {
        Box::new(Revisions {
            changes: Changes::default(),
            statuses: Order::per_host(Rule::NeverFalls),
            findings: Findings::default(),
        })
    },
};

pub(crate) const WATCHES: CheckerInfo = CheckerInfo {
    name: "watches",
    about: "a watch neither goes back nor omits an event",
    applies: is_etcd,
    new: || Box::<Watches>::default(),
};

const NO_TRAFFIC: &str = "it needs the workload register, or an option such as writers";

fn is_etcd(header: &Header) -> bool {
    header.plan.system == "etcd"
}

const STATUSES: Terms = Terms {
    guarantee: Guarantee::Linearizable,
    noun: "revision",
    deed: |act| format!("had the revision {} in its status", act.number),
};

/// A change, with the member and the event that have first shown it.
#[derive(Clone, Copy)]
struct Shown {
    change: KeyChange,
    host: Name,
    at: Position,
}

impl Shown {
    fn describe(&self) -> String {
        let KeyChange { key, revision, deleted } = self.change;
        let what = if deleted { "deletion" } else { "creation" };
        format!("the {what} of the key {key} at revision {revision}")
    }

    fn sentence(&self) -> Sentence {
        sentence(self.at, self.host, format!("{} showed {}", self.host, self.describe()))
    }
}

/// The changes that the members have acknowledged, or delivered to a watch.
#[derive(Default)]
struct Changes {
    by_revision: BTreeMap<u64, Shown>,
    by_key: BTreeMap<(u64, bool), Shown>,
    /// After the first two changes that contradict each other, many later ones do so too.
    has_conflict: bool,
}

impl Changes {
    /// Returns the first conflict.
    fn apply_event(&mut self, event: &Event) -> Option<Fact> {
        let (Body::Changed { host, changes } | Body::Watched(host, WatchBatch { changes, .. })) = &event.body else {
            return None;
        };
        let mut found = None;
        for &change in changes {
            let new = Shown {
                change,
                host: *host,
                at: event.position(),
            };
            let known = [
                *self.by_key.entry((change.key, change.deleted)).or_insert(new),
                *self.by_revision.entry(change.revision).or_insert(new),
            ];
            if let (false, Some(old)) = (self.has_conflict, known.iter().find(|old| old.change != change)) {
                self.has_conflict = true;
                found = Some(conflict(old, &new));
            }
        }
        found
    }
}

fn conflict(old: &Shown, new: &Shown) -> Fact {
    let title = match [old.change.revision, new.change.revision] {
        [first, second] if first == second => format!("two changes have the revision {first}"),
        [first, second] => format!(
            "one change has the revision {first} on {}, and {second} on {}",
            old.host, new.host
        ),
    };
    tell(Guarantee::Linearizable, title, [old.sentence(), new.sentence()])
}

struct Revisions {
    changes: Changes,
    statuses: Order,
    findings: Findings,
}

impl Checker for Revisions {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let found = match &event.body {
            // A member reports one status after the other.
            Body::Revision(host, status) => {
                let act = Act::new(*host, status.revision, event.position()).between(event.index, event.index);
                self.statuses.add(act).map(|conflict| STATUSES.fact(&conflict))
            }
            _ => self.changes.apply_event(event),
        };
        if let Some(found) = found {
            self.findings.add(found);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.statuses.compared == 0 && self.findings.is_empty() {
            return Verdict::not_applicable(REVISIONS.name, NO_TRAFFIC);
        }
        let changes = count(self.changes.by_revision.len() as u64, "change", "changes");
        let wrong = count(self.findings.anomaly_count(), "wrong revision", "wrong revisions");
        self.findings
            .verdict(REVISIONS.name, state, format!("{wrong} among {changes}"))
    }
}

#[derive(Default)]
struct Watches {
    changes: Changes,
    steps: Vec<Step>,
}

/// A watch that had the revisions up to `last` has delivered `next`.
struct Step {
    last: u64,
    next: Shown,
}

impl Checker for Watches {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        self.changes.apply_event(event);
        if let Body::Watched(host, batch) = &event.body {
            let mut last = batch.after;
            for &change in &batch.changes {
                let next = Shown {
                    change,
                    host: *host,
                    at: event.position(),
                };
                self.steps.push(Step { last, next });
                last = change.revision;
            }
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.steps.is_empty() {
            return Verdict::not_applicable(WATCHES.name, NO_TRAFFIC);
        }
        let mut findings = Findings::default();
        for &Step { last, next } in &self.steps {
            let Shown { host, at, .. } = next;
            let next = next.change.revision;
            let step = || {
                sentence(
                    at,
                    host,
                    format!("The watch needed the revisions after {last}, and got {next}"),
                )
            };
            if next <= last {
                let title = format!("a watch on {host} went back from revision {last} to {next}");
                findings.add(tell(Guarantee::Linearizable, title, [step()]));
            } else if let Some((_, omitted)) = self.changes.by_revision.range(last + 1..next).next()
                && !self.changes.has_conflict
            {
                let title = format!("a watch on {host} omitted {}", omitted.describe());
                findings.add(tell(Guarantee::Linearizable, title, [omitted.sentence(), step()]));
            }
        }
        let events = count(self.steps.len() as u64, "event", "events");
        let wrong = count(findings.anomaly_count(), "wrong step", "wrong steps");
        findings.verdict(WATCHES.name, state, format!("{wrong} among {events}"))
    }
}
