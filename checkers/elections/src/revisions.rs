//! Checks what the elections on etcd rely on: its revisions, which are their fencing tokens, and its watches.
//!
//! The promises are those of the page "etcd API guarantees". Each change has one increasing revision, and is durable. A
//! watch is ordered, and omits no event between two that it delivers.
//!
//! An omission needs a change that some member has acknowledged or shown. If members disagree on the revisions, it is
//! unclear what a watch should contain, and only this disagreement is reported.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::revisions::{KeyChange, WatchBatch};
use splitbrain_core::{Body, Event, Guarantee, Header, Name, Verdict};
use std::collections::BTreeMap;

pub(crate) const REVISIONS: CheckerInfo = CheckerInfo {
    name: "revisions",
    about: "the revision of a member never decreases, and all members give a change the same revision",
    applies: is_etcd,
    new: || Box::<Revisions>::default(),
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

/// A change, with the member and the event that have first shown it.
type Shown = (KeyChange, Name, Position);

fn describe(change: KeyChange) -> String {
    let what = if change.deleted { "deletion" } else { "creation" };
    format!("the {what} of the key {} at revision {}", change.key, change.revision)
}

fn sentence((change, host, at): Shown) -> String {
    format!("{host} showed {} (#{}).", describe(change), at.index)
}

/// The changes that the members have acknowledged, or delivered to a watch.
#[derive(Default)]
struct Changes {
    by_revision: BTreeMap<u64, Shown>,
    by_key: BTreeMap<(u64, bool), Shown>,
    /// The first two that contradict each other. Many later ones do so too.
    conflict: Option<[Shown; 2]>,
}

impl Changes {
    fn apply_event(&mut self, event: &Event) {
        let (Body::Changed { host, changes } | Body::Watched(host, WatchBatch { changes, .. })) = &event.body else {
            return;
        };
        for change in changes {
            let new = (*change, *host, event.position());
            let known = [
                *self.by_key.entry((change.key, change.deleted)).or_insert(new),
                *self.by_revision.entry(change.revision).or_insert(new),
            ];
            let other = known.into_iter().find(|(known, ..)| known != change);
            self.conflict = self.conflict.or(other.map(|old| [old, new]));
        }
    }
}

fn conflict([old, new]: [Shown; 2]) -> Fact {
    let title = match [old.0.revision, new.0.revision] {
        [first, second] if first == second => format!("two changes have the revision {first}"),
        [first, second] => format!(
            "one change has the revision {first} on {}, and {second} on {}",
            old.1, new.1
        ),
    };
    let story = [old, new].map(sentence).into();
    fact(Guarantee::Linearizable, title, story, &[old.2, new.2], &[old.1, new.1])
}

#[derive(Default)]
struct Revisions {
    changes: Changes,
    /// The last revision in the status of each member.
    latest: BTreeMap<Name, (u64, Position)>,
    findings: Findings,
}

impl Checker for Revisions {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let had_conflict = self.changes.conflict.is_some();
        self.changes.apply_event(event);
        if let Some(pair) = self.changes.conflict.filter(|_| !had_conflict) {
            self.findings.add(conflict(pair));
        }
        if let Body::Revision(host, state) = &event.body
            && let (new, at) = (state.revision, event.position())
            && let Some((old, before)) = self.latest.insert(*host, (new, at))
            && new < old
        {
            let story = [(old, before), (new, at)]
                .map(|(revision, at)| format!("The status of {host} had the revision {revision} (#{}).", at.index));
            let title = format!("the revision of {host} decreased from {old} to {new}");
            self.findings.add(fact(
                Guarantee::Linearizable,
                title,
                story.into(),
                &[before, at],
                &[*host],
            ));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.latest.is_empty() && self.findings.is_empty() {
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
    /// For each delivered event, its member, its batch, the revision before it, and its own one.
    steps: Vec<(Name, Position, u64, u64)>,
}

impl Checker for Watches {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        self.changes.apply_event(event);
        if let Body::Watched(host, batch) = &event.body {
            let mut last = batch.after;
            for change in &batch.changes {
                self.steps.push((*host, event.position(), last, change.revision));
                last = change.revision;
            }
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.steps.is_empty() {
            return Verdict::not_applicable(WATCHES.name, NO_TRAFFIC);
        }
        let mut findings = Findings::default();
        for &(host, at, last, next) in &self.steps {
            let step = format!(
                "The watch needed the revisions after {last}, and got {next} (#{}).",
                at.index
            );
            if next <= last {
                let title = format!("a watch on {host} went back from revision {last} to {next}");
                findings.add(fact(Guarantee::Linearizable, title, vec![step], &[at], &[host]));
            } else if let Some((_, omitted)) = self.changes.by_revision.range(last + 1..next).next()
                && self.changes.conflict.is_none()
            {
                let title = format!("a watch on {host} omitted {}", describe(omitted.0));
                let story = vec![sentence(*omitted), step];
                findings.add(fact(Guarantee::Linearizable, title, story, &[omitted.2, at], &[host]));
            }
        }
        let events = count(self.steps.len() as u64, "event", "events");
        let wrong = count(findings.anomaly_count(), "wrong step", "wrong steps");
        findings.verdict(WATCHES.name, state, format!("{wrong} among {events}"))
    }
}
