//! Checks the answers of candidates in the lock workload, and measures how often and how fast the lock is acquired.
//!
//! The checker `exclusion` judges whether two hosts held the lock at the same time. The checker `tokens-in-real-time`
//! judges whether the tokens of the lock increased. The checker in this module counts how many requests for the lock
//! succeeded, failed, or have an unknown outcome.
//!
//! Each grant of the lock starts a numbered period of leadership. Once a host has reported the end of a period, it must
//! not use that period's number to answer new lock requests. Such an answer is a protocol violation.
use crate::checker::{Checker, CheckerInfo};
use crate::facts::fact;
use crate::figures::{figure, percentiles};
use crate::findings::{Findings, count};
use crate::state::State;
use crate::table;
use splitbrain_core::event::Position;
use splitbrain_core::failover::Percentiles;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Nanos, Process, Reign, SmallMap, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "lock",
    about: "no host holds the lock in a reign that has ended; acquisitions, refusals and losses are counted",
    applies: |header| header.plan.workload == Workload::Lock,
    new: || Box::<Lock>::default(),
};

#[derive(Default)]
struct Lock {
    /// Pending request of each client. An entry holds the invocation, and a copy of the host's entry in `ended` that
    /// was made at the invocation.
    pending: SmallMap<u32, (Position, Option<(Reign, Position)>)>,
    ended: SmallMap<Name, (Reign, Position)>,
    /// Hosts that hold the lock. The value is `true` if a client has requested the release of the lock.
    holders: SmallMap<Name, bool>,
    latencies: Vec<Nanos>,
    refused: u64,
    unknown: u64,
    lost: u64,
    findings: Findings,
}

impl Lock {
    fn request(&mut self, host: Name, reign: Option<Reign>, client: u32, event: &Event) {
        let at = event.position();
        if event.kind == Kind::Invoke {
            self.pending.insert(client, (at, self.ended.get(&host).copied()));
            return;
        }
        let Some((invoked, ended)) = self.pending.remove(&client) else {
            return;
        };
        match (event.kind, reign) {
            (Kind::Ok, Some(reign)) => {
                self.latencies.push(at.time - invoked.time);
                self.holders.insert(host, false);
                if let Some((_, ended)) = ended.filter(|(last, _)| reign <= *last) {
                    self.held_after_end(host, reign, [ended, invoked, at]);
                }
            }
            (Kind::Fail, _) => self.refused += 1,
            _ => self.unknown += 1,
        }
    }

    fn held_after_end(&mut self, host: Name, reign: Reign, evidence: [Position; 3]) {
        let [ended, invoked, answered] = evidence.map(|at| at.index);
        let story = vec![
            format!("{host} reported the end of its reign (#{ended})."),
            format!("Later, the host received a request for the lock (#{invoked})."),
            format!(
                "The host answered that it holds the lock in reign {reign}, which had already ended (#{answered})."
            ),
        ];
        let title = format!("{host} held the lock in a reign that had ended");
        let found = fact(Guarantee::Exclusion, title, story, &evidence, &[host]);
        self.findings.add(found.of_kind(table::Kind::Contradiction));
    }

    fn released(&mut self, host: Name) {
        self.lost += u64::from(self.holders.remove(&host) == Some(false));
    }
}

impl Checker for Lock {
    fn process_event(&mut self, event: &Event, _: &State) {
        match (event.process, &event.body) {
            (Process::Client(client), Body::Acquire { host, reign, .. }) => self.request(*host, *reign, client, event),
            (_, Body::Release { host }) if event.kind == Kind::Invoke => {
                if let Some(release) = self.holders.get_mut(host) {
                    *release = true;
                }
            }
            (_, Body::Deposed { host, reign, .. }) => {
                self.ended.insert(*host, (*reign, event.position()));
                self.released(*host);
            }
            (_, Body::Started { host, .. }) => {
                self.ended.remove(host);
                self.released(*host);
                // After a restart, a host counts its reigns from 1 again, so the stored reign numbers are no longer
                // valid.
                self.pending.values_mut().for_each(|(_, ended)| *ended = None);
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
        verdict.measurements = vec![
            figure("locks got", acquired as f64, ""),
            figure("locks refused", self.refused as f64, ""),
            figure("locks lost while held", self.lost as f64, ""),
        ];
        verdict
            .measurements
            .extend(percentiles("acquire", Percentiles::of(&mut self.latencies)));
        verdict
    }
}
