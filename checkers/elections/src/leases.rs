//! Checks leases and sessions (Gray and Cheriton, "Leases", 1989), and the keys that belong to them.
//!
//! Violation: a server acknowledged the renewal of a lease, but the lease expired before its time to live had passed.
//! The candidate measures the lifetime of the lease. The measurement starts when the candidate *sends* the renewal, and
//! ends when the candidate *learns* of the expiry. Pauses and slow links can only increase the measured lifetime, so
//! they cause no false violation.
//!
//! A second checker reports candidates that were elected after their election key was deleted.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::findings::{Findings, count};
use crate::state::State;
use crate::story::{sentence, tell};
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Guarantee, Name, Nanos, SmallMap, Verdict};

pub(crate) const DURATION: CheckerInfo = CheckerInfo {
    name: Guarantee::LeaseDuration.name(),
    about: "a renewed lease lasts for its full time to live",
    applies: |header| crate::is_declared(header, Guarantee::LeaseDuration),
    new: || Box::<LeaseDuration>::default(),
};

pub(crate) const KEY: CheckerInfo = CheckerInfo {
    name: Guarantee::ElectionKey.name(),
    about: "the key of a candidate exists when the candidate is elected",
    applies: |header| crate::is_declared(header, Guarantee::ElectionKey),
    new: || Box::<ElectionKey>::default(),
};

/// A lease may end early by this percentage of its TTL, because the clocks of healthy hosts also drift.
const DRIFT_PERCENT: u64 = 2;

#[derive(Default)]
struct LeaseDuration {
    /// Maps each candidate to its last lease renewal, as `(time to live, event)`.
    renewed: SmallMap<Name, (Nanos, Position)>,
    renewals: u64,
    expiries: u64,
    findings: Findings,
}

impl Checker for LeaseDuration {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let at = event.position();
        match event.body {
            Body::Started { host, .. } => drop(self.renewed.remove(&host)),
            Body::Renewed { host, ttl_ms } => {
                self.renewals += 1;
                self.renewed.insert(host, (Nanos::millis(1) * ttl_ms, at));
            }
            Body::Expired { host, age_ms } => {
                self.expiries += 1;
                let age = Nanos::millis(1) * age_ms;
                if let Some((ttl, renewed)) = self.renewed.remove(&host)
                    && age * 100 < ttl * (100 - DRIFT_PERCENT)
                {
                    let story = [
                        sentence(renewed, host, format!("A server renewed the lease of {host} for {ttl}")),
                        sentence(
                            at,
                            host,
                            format!("{age} after the request for this renewal, the lease no longer existed"),
                        ),
                    ];
                    let title = format!("the lease of {host} ended within {age}, but its time to live was {ttl}");
                    self.findings.add(tell(Guarantee::LeaseDuration, title, story));
                }
            }
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.renewals == 0 {
            return state.no_evidence_verdict(DURATION.name, Guarantee::LeaseDuration, "no renewal was recorded");
        }
        let summary = format!(
            "{}, {}, {} too early",
            count(self.renewals, "renewal", "renewals"),
            count(self.expiries, "expiry", "expiries"),
            self.findings.anomaly_count()
        );
        self.findings.verdict(DURATION.name, state, summary)
    }
}

#[derive(Default)]
struct ElectionKey {
    findings: Findings,
}

impl Checker for ElectionKey {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if let Body::KeyMissing { host, epoch } = event.body
            && let Some(reign) = state
                .beliefs
                .reigns()
                .iter()
                .rfind(|reign| (reign.host, reign.claim.epoch) == (host, epoch))
        {
            let story = [
                sentence(
                    reign.first_evidence,
                    host,
                    format!("{host} was elected in epoch {epoch}"),
                ),
                sentence(
                    event.position(),
                    host,
                    format!("The key of {host} did not exist at this election"),
                ),
            ];
            let title = format!("{host} was elected without its key");
            self.findings.add(tell(Guarantee::ElectionKey, title, story));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let summary = format!(
            "{} without the key of the candidate",
            count(self.findings.anomaly_count(), "election", "elections")
        );
        self.findings.verdict(KEY.name, state, summary)
    }
}
