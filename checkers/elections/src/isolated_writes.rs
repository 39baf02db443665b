//! Checks that a server without contact to any other server stops accepting inserts within the promised time.
//!
//! A system with asynchronous replication loses the rows that an isolated leader accepts. Redis Cluster limits this
//! loss: a master refuses writes when it has not heard from a majority of the masters for some time.
//!
//! Violation: a server acknowledged an insert that was sent later than the promised time after its isolation, and the
//! isolation lasted until the acknowledgement. The isolation counts from the confirmation of the partition to the start
//! of any healing. A server can notice its isolation only while it runs, so the count starts again after a fault of its
//! process, and after a gap between its answers. If only such gaps keep an insert from being late, the verdict is
//! unknown.
//!
//! Caveat: a minority of several servers is not checked, because the history does not show which of them can vote.
use crate::checker::{Checker, CheckerInfo};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::pending::Pending;
use crate::state::State;
use crate::story::{sentence, tell};
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Nanos, SmallMap, Verdict};
use std::collections::BTreeSet;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::IsolatedWrites.name(),
    about: "an isolated server accepts no insert after the promised time",
    applies: |header| header.guarantee_time_bound(Guarantee::IsolatedWrites).is_some(),
    new: || Box::<IsolatedWrites>::default(),
};

/// Longest gap between two answers of a server that counts as running. The tolerance is also added to the promised
/// time, because timers can fire late.
const TOLERANCE: Nanos = Nanos::millis(500);

#[derive(Default)]
struct IsolatedWrites {
    /// Faults whose injection or healing has begun, but has not succeeded. Their effect is uncertain.
    changing: BTreeSet<u32>,
    isolated: SmallMap<Name, Isolation>,
    inserts: Pending,
    longest: Option<Nanos>,
    /// A server that accepted a late insert, but answered too slowly for a proof.
    slow: Option<Name>,
    has_isolated: bool,
    findings: Findings,
}

/// A period in which a server was certainly isolated, and answered without a gap.
struct Isolation {
    since: Position,
    /// Start of the isolation, before all gaps.
    began: Nanos,
    last_answer: Nanos,
    is_reported: bool,
}

impl Isolation {
    fn new(since: Position) -> Isolation {
        Isolation {
            since,
            began: since.time,
            last_answer: since.time,
            is_reported: false,
        }
    }
}

fn is_isolated(host: Name, state: &State) -> bool {
    let servers = state.header.hosts.iter().filter(|other| other.is_replica());
    let mut others = servers.filter(|other| other.name != host).peekable();
    state.faults.now().is_healthy(host)
        && others.peek().is_some()
        && others.all(|other| state.faults.now().are_separated(host, other.name))
}

impl IsolatedWrites {
    /// Starts or continues the isolation of a server that has answered.
    fn record_answer(&mut self, host: Name, at: Position, state: &State) {
        match self.isolated.get_mut(&host) {
            Some(isolation) if at.time <= isolation.last_answer + TOLERANCE => isolation.last_answer = at.time,
            Some(isolation) if self.changing.is_empty() => {
                isolation.since = at;
                isolation.last_answer = at.time;
            }
            _ if self.changing.is_empty() && is_isolated(host, state) => {
                self.has_isolated = true;
                self.isolated.insert(host, Isolation::new(at));
            }
            _ => drop(self.isolated.remove(&host)),
        }
    }

    fn check_insert(&mut self, host: Name, invoked: Position, acknowledged: Position, state: &State) {
        let (Some(isolation), Some(bound)) = (
            self.isolated.get_mut(&host),
            state.header.guarantee_time_bound(Guarantee::IsolatedWrites),
        ) else {
            return;
        };
        let duration = invoked.time.since(isolation.since.time);
        self.longest = self.longest.max(Some(duration));
        if invoked.time - isolation.began > bound + TOLERANCE {
            self.slow = Some(host);
        }
        if duration > bound + TOLERANCE && !std::mem::replace(&mut isolation.is_reported, true) {
            let late = format!("{duration} later, it received an insert, and acknowledged it");
            let story = [
                sentence(
                    isolation.since,
                    host,
                    format!("{host} ran without contact to any other server"),
                ),
                sentence(acknowledged, host, late).since(Some(invoked)),
            ];
            let title = format!("{host} accepted inserts for more than {bound} after its isolation");
            self.findings.add(tell(Guarantee::IsolatedWrites, title, story));
        }
    }
}

impl Checker for IsolatedWrites {
    fn process_event(&mut self, event: &Event, state: &State) {
        let at = event.position();
        match (&event.body, event.kind) {
            (Body::Fault(step) | Body::Heal(step), Kind::Ok) => drop(self.changing.remove(&step.fault)),
            (Body::Fault(step), Kind::Invoke) => drop(self.changing.insert(step.fault)),
            (Body::Heal(step), Kind::Invoke) => {
                self.changing.insert(step.fault);
                self.isolated.clear();
            }
            (Body::Stalled { .. }, _) => self.isolated.clear(),
            (Body::Insert { host, .. }, _) => {
                if let Some(invoked) = self.inserts.success(event) {
                    self.record_answer(*host, at, state);
                    self.check_insert(*host, invoked, at, state);
                }
            }
            (Body::Observe { host, .. }, Kind::Ok) => self.record_answer(*host, at, state),
            _ => {}
        }
        if state.faults.log.last_change == Some(at) {
            self.isolated.extract_if(|host, _| !is_isolated(*host, state));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if !self.has_isolated {
            return Verdict::not_applicable(CHECKER.name, "no server answered while it was isolated");
        } else if self.findings.is_empty()
            && let Some(host) = self.slow
        {
            let why = format!(
                "{host} accepted an insert long after its isolation, but answered so slowly that it may have had no \
                 time to notice it: reduce the load of the machine"
            );
            return state.no_evidence_verdict(CHECKER.name, Guarantee::IsolatedWrites, &why);
        }
        let summary = match (self.findings.anomaly_count(), self.longest) {
            (_, None) => "no isolated server accepted an insert".to_string(),
            (0, Some(longest)) => format!("isolated servers accepted inserts for up to {longest}"),
            (n, Some(longest)) => format!(
                "{} accepted inserts for too long, up to {longest}",
                count(n, "isolated server", "isolated servers")
            ),
        };
        let mut verdict = self.findings.verdict(CHECKER.name, state, summary);
        let longest = self.longest.map(Nanos::as_secs_f64);
        verdict.measurements = longest
            .map(|time| figure("longest isolated writing", time, "s"))
            .into_iter()
            .collect();
        verdict
    }
}
