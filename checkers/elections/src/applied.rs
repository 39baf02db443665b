//! Checks State Machine Safety (Ongaro's thesis, section 3.6.3): all members apply the same log entries.
//!
//! Violation: two members applied different entries at the same log index. Two entries differ if their terms or digests
//! differ. The checker also compares the entries that one member applied before and after a restart.
//!
//! A correct system applies only committed entries, and a committed entry never changes. A member may skip log entries
//! by installing a snapshot.
//!
//! A digest covers all earlier entries, so one wrong entry changes all later digests. The checker reports only the
//! first of these differences.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Guarantee, Name, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::AppliedAgreement.name(),
    about: "members apply the same entries at the same log indexes",
    applies: |header| crate::is_promised(header, Guarantee::AppliedAgreement),
    new: || Box::<AppliedAgreement>::default(),
};

#[derive(Clone, Copy)]
struct Entry {
    term: u64,
    digest: u64,
    host: Name,
    at: Position,
}

/// The checker remembers every applied entry, because a restarted member may apply old entries again.
#[derive(Default)]
struct AppliedAgreement {
    entries: BTreeMap<u64, Entry>,
    hosts: BTreeSet<Name>,
    applied: u64,
    /// Indexes at which two members differ.
    diverged: BTreeSet<u64>,
    different: u64,
    findings: Findings,
}

impl Checker for AppliedAgreement {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Applied]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let Body::Applied {
            host,
            index,
            term,
            digest,
        } = event.body
        else {
            return;
        };
        self.applied += 1;
        self.hosts.insert(host);
        let at = event.position();
        let entry = Entry { term, digest, host, at };
        let first = match self.entries.last_key_value() {
            // Most events concern the newest entry.
            Some((newest, first)) if *newest == index => *first,
            _ => *self.entries.entry(index).or_insert(entry),
        };
        if (first.term, first.digest) == (term, digest) {
            return;
        }
        self.different += 1;
        let earlier = self.diverged.range(..=index).next_back();
        let is_consequence = earlier.is_some_and(|earlier| index - earlier <= 1 || first.term == term);
        self.diverged.insert(index);
        if !is_consequence {
            self.findings.add(difference(index, first, entry));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.applied == 0 {
            let why = "no member reported an applied entry";
            return state.no_evidence_verdict(CHECKER.name, Guarantee::AppliedAgreement, why);
        }
        let entries = count(self.entries.len() as u64, "entry", "entries");
        let hosts = count(self.hosts.len() as u64, "member", "members");
        let applied = count(self.applied, "application", "applications");
        let summary = match self.different {
            0 => format!("{hosts} applied the same {entries} ({applied} in total)"),
            n => format!("in {n} of {applied} by {hosts}, the entry differs from an earlier entry at the same index"),
        };
        self.findings.verdict(CHECKER.name, state, summary)
    }
}

fn difference(index: u64, first: Entry, second: Entry) -> Fact {
    let applied = |e: &Entry| {
        format!(
            "{host} applied entry {index} with term {term} and digest {digest} (#{event}).",
            host = e.host,
            term = e.term,
            digest = e.digest,
            event = e.at.index
        )
    };
    let title = match first.host == second.host {
        true => format!(
            "{host} applied two different entries at index {index}",
            host = first.host
        ),
        false => format!(
            "{host_1} and {host_2} applied different entries at index {index}",
            host_1 = first.host,
            host_2 = second.host
        ),
    };
    let evidence = [first.at, second.at];
    let hosts = [first.host, second.host];
    let story = vec![applied(&first), applied(&second)];
    fact(Guarantee::AppliedAgreement, title, story, &evidence, &hosts)
}
