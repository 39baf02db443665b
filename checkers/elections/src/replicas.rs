//! Checks that all servers have the same state, after each episode and at the end of the run.
//!
//! Violation: two servers reported different hashes for the same revision, or different revisions for the same position
//! of the log. A server that lags has another position. Only the first mismatch is reported, because all later states
//! will differ too. The verdict is unknown if the servers reported no common revision at the end.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::replicas::ReportedRevisions;
use splitbrain_core::revisions::MemberRevision;
use splitbrain_core::{Body, Event, Guarantee, Name, Nanos, Verdict, name};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::ReplicaAgreement.name(),
    about: "all servers have the same state at the same revision",
    applies: |header| crate::is_promised(header, Guarantee::ReplicaAgreement),
    new: || Box::<ReplicaAgreement>::default(),
};

#[derive(Default)]
struct ReplicaAgreement {
    revisions: ReportedRevisions,
    /// The first hash that was reported for each revision, as `(server, hash, event)`.
    first: BTreeMap<u64, (Name, u64, Position)>,
    /// The same for the revision at each index of the log.
    first_revisions: BTreeMap<u64, (Name, u64, Position)>,
    /// The times of the first and of the last report of the option `writers`, and the writes between them.
    background_writes: Option<(Nanos, Nanos, u64)>,
    last_error: Option<String>,
    findings: Findings,
}

impl ReplicaAgreement {
    fn compare_positions(&mut self, server: Name, state: MemberRevision, at: Position) {
        let Some(index) = state.index else { return };
        let report = (server, state.revision, at);
        let first @ (other, revision, before) = *self.first_revisions.entry(index).or_insert(report);
        if revision != state.revision && self.findings.is_empty() {
            let story = [first, report].map(|(server, revision, at)| {
                format!(
                    "{server} had applied the log up to there, and had the revision {revision} (#{}).",
                    at.index
                )
            });
            let title = format!("{other} and {server} have different revisions at index {index} of the log");
            let evidence = [before, at];
            let hosts = [other, server];
            self.findings.add(fact(
                Guarantee::ReplicaAgreement,
                title,
                story.into(),
                &evidence,
                &hosts,
            ));
        }
    }
}

impl Checker for ReplicaAgreement {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        self.revisions.apply_event(event);
        if let (Body::Digest { .. }, Some(error)) = (&event.body, &event.error) {
            self.last_error = Some(error.clone());
        }
        match (&event.body, &mut self.background_writes) {
            (Body::Revision(server, state), _) => {
                self.compare_positions(*server, *state, event.position());
            }
            (Body::BackgroundWrites { count, .. }, Some((_, last, writes))) => {
                *last = event.time;
                *writes = writes.saturating_add(*count);
            }
            (Body::BackgroundWrites { .. }, none) => *none = Some((event.time, event.time, 0)),
            _ => {}
        }
        let Body::Replica {
            server,
            revision,
            digest,
            ..
        } = event.body
        else {
            return;
        };
        let report = (server, digest, event.position());
        let first @ (other, other_digest, before) = *self.first.entry(revision).or_insert(report);
        if other_digest != digest && self.findings.is_empty() {
            let story = [first, report]
                .map(|(server, digest, at)| format!("The state of {server} had the hash {digest:x} (#{}).", at.index));
            let title = format!("{other} and {server} have different states at revision {revision}");
            let found = fact(
                Guarantee::ReplicaAgreement,
                title,
                story.into(),
                &[before, event.position()],
                &[other, server],
            );
            self.findings.add(found);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let missing = self.revisions.unconverged_servers(&state.header.hosts);
        let error = self
            .last_error
            .as_ref()
            .map_or(String::new(), |error| format!(" (last error: {error})"));
        let unknown = |why: &str| Verdict::unknown(CHECKER.name, format!("{why}{error}"));
        let summary = match self.revisions.most_common_revision() {
            _ if !self.findings.is_empty() => "the states of the servers differ".to_string(),
            None => return unknown("no server reported its state"),
            Some((revision, _)) if !missing.is_empty() => {
                return unknown(&format!(
                    "{} did not report revision {revision}",
                    name::format_list(missing)
                ));
            }
            Some((revision, servers)) => format!(
                "{} had the same state at revision {revision}",
                count(servers.len() as u64, "server", "servers")
            ),
        };
        let mut verdict = self.findings.verdict(CHECKER.name, state, summary);
        if let Some((first, last, writes)) = self.background_writes.filter(|(first, last, _)| first < last) {
            let rate = writes as f64 / (last - first).as_secs_f64();
            verdict.measurements.push(figure("background writes", rate, "1/s"));
        }
        verdict
    }
}
