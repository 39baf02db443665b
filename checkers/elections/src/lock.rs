//! Checks the answers of candidates in the lock workload, and measures how often and how fast the lock is acquired.
//!
//! The checker `exclusion` judges whether two hosts held the lock at the same time. The checker `tokens-in-real-time`
//! judges whether the tokens of the lock increased. The checker in this module counts how many requests for the lock
//! succeeded, failed, or have an unknown outcome.
//!
//! Each grant of the lock starts a numbered period of leadership. Once a host has reported the end of a period, it must
//! not use that period's number to answer new lock requests. Such an answer is a protocol violation.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::figures::{counts, percentiles};
use crate::findings::{Findings, count};
use crate::order::{Act, Conflict, Order, Owner, Rule};
use crate::pending::Pending;
use crate::state::State;
use crate::story::{sentence, tell};
use crate::table;
use splitbrain_core::failover::Percentiles;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Nanos, Reign, SmallMap, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "lock",
    about: "no host holds the lock in a reign that has ended; acquisitions, refusals and losses are counted",
    applies: |header| header.plan.workload == Workload::Lock,
    new: || {
        Box::new(Lock {
            reigns: Order::per_host(Rule::Rises),
            ..Lock::default()
        })
    },
};

#[derive(Default)]
struct Lock {
    requests: Pending,
    /// The reigns that have ended. A grant must have a higher one.
    reigns: Order,
    /// Hosts that hold the lock. The value is `true` if a client has requested the release of the lock.
    holders: SmallMap<Name, bool>,
    latencies: Vec<Nanos>,
    refused: u64,
    unknown: u64,
    lost: u64,
    findings: Findings,
}

impl Lock {
    fn request(&mut self, host: Name, reign: Option<Reign>, event: &Event) {
        match (self.requests.success(event).zip(reign), event.kind) {
            (Some((invoked, reign)), _) => {
                self.latencies.push(event.time - invoked.time);
                self.holders.insert(host, false);
                let grant = Act::new(host, reign.0, event.position()).after(Some(invoked));
                if let Some(conflict) = self.reigns.compare(grant) {
                    self.held_after_end(conflict);
                }
            }
            (_, Kind::Invoke) => {}
            (_, Kind::Fail) => self.refused += 1,
            _ => self.unknown += 1,
        }
    }

    fn held_after_end(&mut self, Conflict { earlier, later }: Conflict) {
        let host = later.host;
        let end = format!("{host} reported the end of its reign {}", earlier.number);
        let grant = format!(
            "Later, {host} answered that it holds the lock in reign {}",
            later.number
        );
        let story = [
            sentence(earlier.at, host, end),
            sentence(later.at, host, grant).since(later.since),
        ];
        let title = format!("{host} held the lock in a reign that had ended");
        self.findings
            .add(tell(Guarantee::Exclusion, title, story).of_kind(table::Kind::Contradiction));
    }

    fn released(&mut self, host: Name) {
        self.lost += u64::from(self.holders.remove(&host) == Some(false));
    }
}

impl Checker for Lock {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        match event.body {
            Body::Acquire { host, reign, .. } => self.request(host, reign, event),
            Body::Release { host } if event.kind == Kind::Invoke => {
                if let Some(release) = self.holders.get_mut(&host) {
                    *release = true;
                }
            }
            Body::Deposed { host, reign, .. } => {
                self.reigns
                    .add(Act::new(host, reign.0, event.position()).owned_by(Owner::Act));
                self.released(host);
            }
            // After a restart, a host counts its reigns from 1 again.
            Body::Started { host, .. } => {
                self.reigns.forget(host);
                self.released(host);
            }
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let acquired = self.latencies.len() as u64;
        if acquired == 0 {
            return Verdict::unknown(CHECKER.name, "no host acquired the lock".to_string());
        }
        let summary = format!(
            "the lock was acquired {acquired} and refused {refused}; the outcome was unknown {unknown}; a leader lost \
             the lock {lost} before releasing it",
            acquired = count(acquired, "time", "times"),
            refused = count(self.refused, "time", "times"),
            unknown = count(self.unknown, "time", "times"),
            lost = count(self.lost, "time", "times")
        );
        let mut verdict = self.findings.verdict(CHECKER.name, state, summary);
        verdict.measurements = counts(&[
            ("locks got", acquired),
            ("locks refused", self.refused),
            ("locks lost while held", self.lost),
        ]);
        verdict
            .measurements
            .extend(percentiles("acquire", Percentiles::of(&mut self.latencies)));
        verdict
    }
}
