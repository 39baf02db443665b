//! Checks the storage's fencing tokens and sequence numbers. Also checks that candidates correctly report the outcomes
//! of their writes.
//!
//! Tokens are checked only if the storage enforces fencing. The checker reports these storage errors:
//! - The storage accepted a token that is lower than an earlier token.
//! - The storage rejected a token, although it had received no higher token.
//! - The storage assigned a sequence number twice.
//!
//! These false reports are always violations, whatever the system guarantees:
//! - A candidate reported that a write failed, but the write is in the storage.
//! - A candidate reported that a write succeeded, but the write is missing or different in the storage.
//!
//! The checker orders writes by the sequence numbers of the storage, so clocks and delays do not matter. A write with
//! an unknown outcome may or may not be in the storage. A write that was answered with `fail` must never take effect.
//! An acknowledged write counts as missing only if the storage reported later writes. The verdict is unknown if the
//! storage lost its state, or if storage events are missing from the history.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::figures::{IN_STORAGE, figure};
use crate::findings::{Findings, count};
use crate::state::State;
use crate::table;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Storage;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::StorageOrder.name(),
    about: "the tokens that the fenced storage accepts never decrease, and writes match their answers",
    applies: crate::writes_to_storage,
    new: || Box::<StorageOrder>::default(),
};

/// Returns whether a write failed because its token was stale. A database such as etcd does not report the writes that
/// it rejects (`Storage::Guarded`). Such a rejection shows up only in the error that the writer receives.
pub(crate) fn is_stale(event: &Event) -> bool {
    event.error.as_deref() == Some("stale-token")
}

#[derive(Clone, Copy)]
struct Write {
    value: u64,
    token: Token,
    by: Name,
    at: Position,
}

#[derive(Default)]
struct StorageOrder {
    last_seq: u64,
    highest: Option<Write>,
    gaps: u64,
    /// Stored writes whose acknowledgement has not appeared in the history yet, keyed by sequence number.
    stored: BTreeMap<u64, Write>,
    /// Acknowledged writes that the storage has not reported yet, keyed by sequence number. The flag is `true` if the
    /// write was acknowledged before the final phase.
    acknowledged: BTreeMap<u64, (Write, bool)>,
    /// Stored writes for which the client has not reported an outcome yet. The key is the written value.
    pending: BTreeMap<u64, (u64, Position)>,
    failed: BTreeMap<u64, (Name, Position)>,
    decreases: BTreeSet<(Token, Token)>,
    accepted: u64,
    /// Number of accepted writes with a lower token than an earlier one, whether or not the storage is fenced.
    lower: u64,
    rejected: u64,
    findings: Findings,
}

impl StorageOrder {
    fn broken(&mut self, title: String, story: Vec<String>, writes: &[Write]) {
        let evidence: Vec<Position> = writes.iter().map(|write| write.at).collect();
        let hosts: Vec<Name> = writes.iter().map(|write| write.by).collect();
        let found = fact(Guarantee::StorageOrder, title, story, &evidence, &hosts);
        self.findings.add(found);
    }

    fn breach(&mut self, title: String, story: Vec<String>, evidence: &[Position], hosts: &[Name]) {
        let found = fact(Guarantee::StorageOrder, title, story, evidence, hosts);
        self.findings.add(found.of_kind(table::Kind::Contradiction));
    }

    fn stored(&mut self, seq: u64, write: Write, fenced: bool) {
        self.accepted += 1;
        if seq <= self.last_seq {
            let story = vec![format!(
                "The storage assigned sequence number {seq} to a write of {host} (#{event}), although it had already \
                 assigned {last_seq}.",
                host = write.by,
                event = write.at.index,
                last_seq = self.last_seq
            )];
            return self.broken(
                format!(
                    "the storage assigned sequence number {seq} after {last_seq}",
                    last_seq = self.last_seq
                ),
                story,
                &[write],
            );
        }
        self.gaps += seq - self.last_seq - 1;
        self.last_seq = seq;
        self.token(write, fenced);
        let acknowledged = self.acknowledged.remove(&seq);
        if let Some((host, at)) = self.failed.remove(&write.value) {
            self.failed_yet_stored(write.value, host, seq, at, write.at);
        } else if acknowledged.is_none() {
            self.pending.insert(write.value, (seq, write.at));
        }
        match acknowledged {
            Some((answer, _)) => self.compare(seq, answer, write),
            None => drop(self.stored.insert(seq, write)),
        }
    }

    fn token(&mut self, write: Write, fenced: bool) {
        let Some(high) = self.highest.filter(|high| write.token <= high.token) else {
            self.highest = Some(write);
            return;
        };
        self.lower += u64::from(write.token < high.token);
        if write.token < high.token && fenced && self.decreases.insert((write.token, high.token)) {
            let accepted = |w: &Write| {
                format!(
                    "the storage accepted token {token} from {host} (#{event})",
                    token = w.token,
                    host = w.by,
                    event = w.at.index
                )
            };
            let story = vec![
                format!("First, {higher}.", higher = accepted(&high)),
                format!("Then, {lower}.", lower = accepted(&write)),
            ];
            let title = format!(
                "the fenced storage accepted token {lower} after the higher token {higher}",
                lower = write.token,
                higher = high.token
            );
            self.broken(title, story, &[high, write]);
        }
    }

    fn rejected(&mut self, write: Write, highest: Token) {
        self.rejected += 1;
        let Write { token, by, at, .. } = write;
        if token >= highest {
            let story = vec![format!(
                "The storage rejected token {token} of {by}, although the highest token until then was {highest} \
                 (#{event}).",
                event = at.index
            )];
            self.broken(
                format!("the storage rejected token {token}, although no higher token was used before"),
                story,
                &[write],
            );
        }
    }

    fn succeeded(&mut self, seq: u64, answer: Write, settled: bool) {
        self.pending.remove(&answer.value);
        if let Some(write) = self.stored.remove(&seq) {
            self.compare(seq, answer, write);
        } else if seq > self.last_seq {
            self.acknowledged.insert(seq, (answer, !settled));
        } else if self.gaps == 0 {
            let story = vec![format!(
                "{host} answered that its write of value {value} has sequence number {seq} (#{event}), but this number \
                 belongs to another write.",
                host = answer.by,
                value = answer.value,
                event = answer.at.index
            )];
            let title = format!(
                "{host} acknowledged a write that is not in the storage",
                host = answer.by
            );
            self.breach(title, story, &[answer.at], &[answer.by]);
        }
    }

    fn compare(&mut self, seq: u64, answer: Write, stored: Write) {
        if (answer.value, answer.token) == (stored.value, stored.token) {
            return;
        }
        let content = |w: &Write| {
            format!(
                "value {value} and token {token} (#{event})",
                value = w.value,
                token = w.token,
                event = w.at.index
            )
        };
        let story = vec![
            format!(
                "{host} answered that write {seq} has {content}.",
                host = answer.by,
                content = content(&answer)
            ),
            format!("In the storage, write {seq} has {content}.", content = content(&stored)),
        ];
        let title = format!(
            "{host} acknowledged write {seq} with a wrong value or token",
            host = answer.by
        );
        self.breach(title, story, &[answer.at, stored.at], &[answer.by, stored.by]);
    }

    fn failed(&mut self, value: u64, host: Name, at: Position) {
        match self.pending.remove(&value) {
            Some((seq, stored)) => self.failed_yet_stored(value, host, seq, at, stored),
            None => drop(self.failed.insert(value, (host, at))),
        }
    }

    fn failed_yet_stored(&mut self, value: u64, host: Name, seq: u64, failed: Position, stored: Position) {
        let story = vec![
            format!(
                "{host} answered that its write of value {value} definitely failed (#{event}).",
                event = failed.index
            ),
            format!(
                "The storage accepted this write with the sequence number {seq} (#{event}).",
                event = stored.index
            ),
        ];
        let title = format!("{host} answered that its write of value {value} failed, but the write is in the storage");
        self.breach(title, story, &[failed, stored], &[host]);
    }

    fn doubt(&self, state: &State) -> Option<String> {
        if let Some(doubt) = state.unreliable_storage_reason() {
            return Some(doubt);
        }
        if self.gaps > 0 {
            let events = count(self.gaps, "storage event", "storage events");
            return Some(format!("the history is incomplete: {events} missing"));
        }
        let unreported = self.acknowledged.values().filter(|(_, early)| *early).count() as u64;
        let settled = state.phases.contains_key(&RunPhase::Final);
        (unreported > 0 && settled).then(|| {
            let writes = count(unreported, "acknowledged write", "acknowledged writes");
            format!("{writes} not confirmed: the reports of the storage ended too early")
        })
    }
}

impl Checker for StorageOrder {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Write]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if state.unreliable_storage_reason().is_some() {
            return;
        }
        let at = event.position();
        let storage = state.header.plan.storage;
        match event.body {
            Body::Stored {
                seq, token, value, by, ..
            } => self.stored(seq, Write { value, token, by, at }, storage != Storage::Unfenced),
            Body::Rejected {
                token,
                highest,
                by,
                value,
            } => self.rejected(Write { value, token, by, at }, highest),
            Body::Write {
                host: by,
                value,
                token: Some(token),
                seq: Some(seq),
            } if event.kind == Kind::Ok => {
                let settled = state.phases.contains_key(&RunPhase::Final);
                self.succeeded(seq, Write { value, token, by, at }, settled);
            }
            Body::Write { host, value, .. } if event.kind == Kind::Fail => {
                self.rejected += u64::from(storage == Storage::Guarded && is_stale(event));
                self.failed(value, host, at);
            }
            Body::Write { value, .. } if event.kind == Kind::Info => drop(self.pending.remove(&value)),
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let broken = self.findings.anomaly_count();
        let mut verdict = if let Some(doubt) = self.doubt(state).filter(|_| broken == 0) {
            Verdict::unknown(CHECKER.name, doubt)
        } else if self.accepted == 0 && broken == 0 {
            state.no_evidence_verdict(CHECKER.name, Guarantee::StorageOrder, "the storage accepted no write")
        } else {
            let writes = count(self.accepted, "write", "writes");
            let summary = match (broken, state.header.plan.storage) {
                (0, Storage::Unfenced) => {
                    format!(
                        "no answer of a host contradicts the {writes} in the storage, which accepts outdated tokens"
                    )
                }
                (0, _) => format!(
                    "no token decreased in {writes}; the storage rejected {stale_writes}",
                    stale_writes = count(self.rejected, "stale write", "stale writes")
                ),
                (n, _) => format!("{errors} in {writes}", errors = count(n, "error", "errors")),
            };
            self.findings.verdict(CHECKER.name, state, summary)
        };
        verdict.measurements = vec![
            figure("writes accepted", self.accepted as f64, ""),
            figure("stale writes refused", self.rejected as f64, ""),
        ];
        if self.highest.is_some_and(|high| high.token != Token::NONE) {
            verdict.measurements.push(figure(IN_STORAGE, self.lower as f64, ""));
        }
        verdict
    }
}
