//! Checks that all servers have the same state, after each episode and at the end of the run.
//!
//! Violation: two servers reported different hashes for the same revision, or different revisions for the same position
//! of the log. A server that lags has another position. Only the first mismatch is reported, because all later states
//! will differ too. The verdict is unknown if the servers reported no common revision at the end.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::Fact;
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::order::{Act, Order, Owner, Rule, Terms};
use crate::state::State;
use splitbrain_core::replicas::ReportedRevisions;
use splitbrain_core::{Body, Event, Guarantee, Nanos, Verdict, name};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::ReplicaAgreement.name(),
    about: "all servers have the same state at the same revision",
    applies: |header| crate::is_promised(header, Guarantee::ReplicaAgreement),
    new: || {
        Box::new(ReplicaAgreement {
            hashes: Order::new(Rule::Unique),
            positions: Order::new(Rule::Unique),
            ..ReplicaAgreement::default()
        })
    },
};

const HASHES: Terms = Terms {
    guarantee: Guarantee::ReplicaAgreement,
    noun: "revision",
    deed: |act| format!("had the hash {:x}", act.state()[0]),
};

const POSITIONS: Terms = Terms {
    noun: "log position",
    deed: |act| {
        format!(
            "had applied the log up to there, and had the revision {}",
            act.state()[0]
        )
    },
    ..HASHES
};

#[derive(Default)]
struct ReplicaAgreement {
    revisions: ReportedRevisions,
    hashes: Order,
    positions: Order,
    /// The times of the first and of the last report of the option `writers`.
    background: Option<(Nanos, Nanos)>,
    /// Number of the writes between these reports.
    background_writes: u64,
    last_error: Option<String>,
    findings: Findings,
}

impl ReplicaAgreement {
    fn compare(&mut self, event: &Event) -> Option<Fact> {
        let act = |server, number, state| Act::new(server, number, event.position()).owned_by(Owner::State([state, 0]));
        Some(match event.body {
            Body::Replica {
                server,
                revision,
                digest,
                ..
            } => HASHES.fact(&self.hashes.add(act(server, revision, digest))?),
            Body::Revision(server, status) => {
                POSITIONS.fact(&self.positions.add(act(server, status.index?, status.revision))?)
            }
            _ => return None,
        })
    }
}

impl Checker for ReplicaAgreement {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        self.revisions.apply_event(event);
        match (&event.body, &mut self.background) {
            (Body::Digest { .. }, _) if event.error.is_some() => self.last_error.clone_from(&event.error),
            (Body::BackgroundWrites { count, .. }, Some((_, last))) => {
                *last = event.time;
                self.background_writes = self.background_writes.saturating_add(*count);
            }
            (Body::BackgroundWrites { .. }, none) => *none = Some((event.time, event.time)),
            _ => {}
        }
        if let Some(found) = self.compare(event)
            && self.findings.is_empty()
        {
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
        if let Some((first, last)) = self.background.filter(|(first, last)| first < last) {
            let rate = self.background_writes as f64 / (last - first).as_secs_f64();
            verdict.measurements.push(figure("background writes", rate, "1/s"));
        }
        verdict
    }
}
