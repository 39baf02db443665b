//! Checks the storage itself, and the answers of the candidates about their writes.
//!
//! The storage must not assign a sequence number twice, reject a token although it has seen no higher one, or accept a
//! lower token if it is fenced.
//!
//! A wrong answer is a violation whatever the system promises: a failed write is in the storage, or an acknowledged one
//! is not. A write with an unknown outcome may or may not be there.

use super::log::{self, Log, Write};
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::figures::{IN_STORAGE, counts};
use crate::findings::{Findings, count};
use crate::order::Order;
use crate::state::State;
use crate::story::{Sentence, sentence, tell};
use crate::table;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Storage;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Token, Verdict};
use std::collections::BTreeMap;

const GUARANTEE: Guarantee = Guarantee::StorageOrder;

pub(crate) const ORDER: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "the tokens that the fenced storage accepts never decrease, and writes match their answers",
    applies: crate::writes_to_storage,
    new: || Box::<StorageOrder>::default(),
};

/// The storage and the writer report a write in either order. The first report waits here for the second one.
#[derive(Default)]
struct StorageOrder {
    log: Log,
    tokens: Order,
    /// Stored writes without an acknowledgement, by their sequence numbers.
    unacknowledged: BTreeMap<u64, Write>,
    /// Acknowledged writes that the storage has not reported, by their sequence numbers.
    unconfirmed: BTreeMap<u64, Write>,
    /// Stored writes without an outcome, by their values.
    unanswered: BTreeMap<u64, Write>,
    /// Hosts and answers of the writes that have failed, by their values.
    failed: BTreeMap<u64, (Name, Position)>,
    findings: Findings,
}

impl StorageOrder {
    fn contradiction(&mut self, title: String, answer: Sentence, stored: Option<Write>) {
        let story = stored.map(|write| write.accepted()).into_iter().chain([answer]);
        self.findings
            .add(tell(GUARANTEE, title, story).of_kind(table::Kind::Contradiction));
    }

    fn stored(&mut self, write: Write, state: &State) {
        if state.header.plan.storage != Storage::Unfenced
            && let Some(conflict) = self.tokens.add(write.act())
        {
            self.findings.add(log::tokens(GUARANTEE).fact(&conflict));
        }
        if let Some(answer) = self.unconfirmed.remove(&write.seq) {
            self.compare(answer, Some(write));
        } else {
            self.unacknowledged.insert(write.seq, write);
            self.unanswered.insert(write.value, write);
        }
        if let Some((host, at)) = self.failed.remove(&write.value) {
            self.failed_yet_stored(host, at, write);
        }
    }

    fn acknowledged(&mut self, answer: Write) {
        let stored = self.unacknowledged.remove(&answer.seq);
        if stored.is_some() || self.log.is_complete_until(answer.seq) {
            self.compare(answer, stored);
        } else {
            self.unconfirmed.insert(answer.seq, answer);
        }
    }

    fn compare(&mut self, answer: Write, stored: Option<Write>) {
        if stored.is_none_or(|stored| (stored.value, stored.token) != (answer.value, answer.token)) {
            let Write { seq, by, at, .. } = answer;
            let title = format!("{by} acknowledged a write that is not in the storage");
            let text = format!("{by} answered that write {seq} has {}", answer.content());
            self.contradiction(title, sentence(at, by, text), stored);
        }
    }

    fn failed_yet_stored(&mut self, host: Name, at: Position, stored: Write) {
        let text = format!("{host} answered that its write of value {} failed", stored.value);
        let title = format!("{text}, but the write is in the storage");
        self.contradiction(title, sentence(at, host, text), Some(stored));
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
        let last_seq = self.log.last_seq;
        match (self.log.read(event, state), &event.body) {
            (Some(write), _) if write.seq > last_seq => self.stored(write, state),
            (Some(write), _) => {
                let title = format!("the storage assigned sequence number {} after {last_seq}", write.seq);
                self.findings.add(tell(GUARANTEE, title, [write.accepted()]));
            }
            (_, &Body::Rejected { token, highest, by, .. }) if token >= highest => {
                let title = format!("the storage rejected token {token}, although no higher token was used before");
                let text = format!("The storage rejected token {token} of {by}, and its highest token was {highest}");
                self.findings.add(tell(GUARANTEE, title, [sentence(at, by, text)]));
            }
            (
                _,
                &Body::Write {
                    host: by,
                    value,
                    token,
                    seq,
                },
            ) if event.kind != Kind::Invoke => match (event.kind, self.unanswered.remove(&value), seq.zip(token)) {
                (Kind::Ok, _, Some((seq, token))) => self.acknowledged(Write {
                    seq,
                    token,
                    value,
                    by,
                    at,
                }),
                (Kind::Fail, Some(stored), _) => self.failed_yet_stored(by, at, stored),
                (Kind::Fail, None, _) => drop(self.failed.insert(value, (by, at))),
                _ => {}
            },
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let log = &self.log;
        let writes = count(log.accepted, "write", "writes");
        let summary = match (self.findings.anomaly_count(), state.header.plan.storage) {
            (0, Storage::Unfenced) => {
                format!("no answer of a host contradicts the {writes} in the storage, which accepts outdated tokens")
            }
            (0, _) => format!("no token decreased in {writes}"),
            (n, _) => format!("{} in {writes}", count(n, "error", "errors")),
        };
        let doubt = log.doubt(self.unconfirmed.values().map(|answer| answer.at), state);
        let mut verdict = log.conclude(
            GUARANTEE,
            self.findings.verdict(ORDER.name, state, summary),
            doubt,
            state,
        );
        verdict.measurements = counts(&[("writes accepted", log.accepted), ("stale writes refused", log.refused)]);
        if log.highest > Some(Token::NONE) {
            verdict.measurements.extend(counts(&[(IN_STORAGE, log.stale)]));
        }
        verdict
    }
}
