//! Reads the reports of the storage, and says whether they are complete.

use crate::findings::count;
use crate::order::{Act, Terms};
use crate::state::State;
use crate::story::{Sentence, sentence};
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Storage;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Token, Verdict};

/// A write, as the storage or its writer reports it.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub seq: u64,
    pub token: Token,
    pub value: u64,
    pub by: Name,
    pub at: Position,
}

impl Write {
    /// Returns the use of the token, in the order of the storage.
    pub fn act(&self) -> Act {
        Act::new(self.by, self.token.0, self.at).between(self.seq, self.seq)
    }

    pub fn content(&self) -> String {
        match self.token {
            Token::NONE => format!("value {}", self.value),
            token => format!("value {} and token {token}", self.value),
        }
    }

    pub fn accepted(&self) -> Sentence {
        let Write { seq, by, at, .. } = *self;
        sentence(
            at,
            by,
            format!("The storage accepted write {seq} of {by} with {}", self.content()),
        )
    }
}

/// The words for a token that falls in the storage.
pub(super) fn tokens(guarantee: Guarantee) -> Terms {
    Terms {
        guarantee,
        noun: "token",
        deed: |act| format!("stored write {} with the token {}", act.end, act.number),
    }
}

#[derive(Default)]
pub(super) struct Log {
    pub accepted: u64,
    pub refused: u64,
    /// Number of the accepted writes with a lower token than an earlier one.
    pub stale: u64,
    pub highest: Option<Token>,
    pub last_seq: u64,
    /// Number of the writes up to `last_seq` that the history lacks.
    gaps: u64,
}

impl Log {
    /// Returns the write if `event` says that the storage has accepted one.
    pub fn read(&mut self, event: &Event, state: &State) -> Option<Write> {
        match event.body {
            Body::Stored {
                seq, token, value, by, ..
            } => {
                self.accepted += 1;
                self.stale += u64::from(Some(token) < self.highest);
                self.highest = self.highest.max(Some(token));
                self.gaps += seq.saturating_sub(self.last_seq).saturating_sub(1);
                self.last_seq = self.last_seq.max(seq);
                let at = event.position();
                return Some(Write {
                    seq,
                    token,
                    value,
                    by,
                    at,
                });
            }
            Body::Rejected { .. } => self.refused += 1,
            // A database such as etcd reports a refusal only to the writer.
            Body::Write { .. } | Body::Run { .. } | Body::Next { .. } if event.kind == Kind::Fail => {
                let is_stale = event.error.as_deref() == Some("stale-token");
                self.refused += u64::from(is_stale && state.header.plan.storage == Storage::Guarded);
            }
            _ => {}
        }
        None
    }

    /// Returns `true` if the history has all writes up to the number `seq`.
    pub fn is_complete_until(&self, seq: u64) -> bool {
        seq <= self.last_seq && self.gaps == 0
    }

    /// Returns why the reports prove nothing. `unconfirmed` are the acknowledgements that they do not reach yet. One of
    /// the final phase may be ahead of the storage's report.
    pub fn doubt(&self, unconfirmed: impl IntoIterator<Item = Position>, state: &State) -> Option<String> {
        let end = state.phases.get(&RunPhase::Final);
        let overdue = unconfirmed.into_iter().filter(|at| Some(at) < end).count() as u64;
        state.unreliable_storage_reason().or(match (self.gaps, overdue) {
            (0, 0) => None,
            (0, _) => Some(format!(
                "{} not confirmed: the reports of the storage ended too early",
                count(overdue, "acknowledged write", "acknowledged writes")
            )),
            (gaps, _) => Some(format!(
                "the history is incomplete: {} missing",
                count(gaps, "storage event", "storage events")
            )),
        })
    }

    /// Completes the verdict of a checker of `guarantee`. An anomaly stands in spite of a doubt.
    pub fn conclude(
        &self,
        guarantee: Guarantee,
        mut verdict: Verdict,
        doubt: Option<String>,
        state: &State,
    ) -> Verdict {
        if self.refused > 0 {
            verdict.summary += &format!(
                "; the storage rejected {}",
                count(self.refused, "stale write", "stale writes")
            );
        }
        match doubt {
            _ if !verdict.anomalies.is_empty() => verdict,
            Some(why) => Verdict::unknown(&verdict.checker, why),
            None if self.accepted > 0 => verdict,
            None => state.no_evidence_verdict(&verdict.checker, guarantee, "the storage accepted no write"),
        }
    }
}
