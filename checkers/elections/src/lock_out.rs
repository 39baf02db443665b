//! Checks that the storage accepts the writes of the final leader.
//!
//! If a new leader gets a lower token than its predecessor, a fenced storage rejects all writes of the new leader.
//! The *final leader* is the leader on which all hosts agree at the end of the run. The checker reports a violation if
//! the storage rejected the final leader's current token. The checker ignores a rejected write unless the storage had
//! already seen a higher token.
//!
//! After the storage has rejected a token, it rejects all later writes with this token. If the hosts do not agree on a
//! leader in the final phase, the checker reports no violation.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Storage;
use splitbrain_core::{Body, Event, Guarantee, Name, Token, Verdict};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "lock-out",
    about: "the storage does not reject the leader on whom all hosts agree",
    applies: |header| header.plan.storage == Storage::Fenced && crate::writes_to_storage(header),
    new: || Box::<LockOut>::default(),
};

struct Rejected {
    highest: Token,
    first: Position,
    last: Position,
    writes: u64,
}

#[derive(Default)]
struct LockOut {
    rejected: BTreeMap<(Name, Token), Rejected>,
}

impl Checker for LockOut {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let Body::Rejected { token, highest, by, .. } = event.body else {
            return;
        };
        if highest > token {
            let at = event.position();
            let rejected = self.rejected.entry((by, token)).or_insert(Rejected {
                highest,
                first: at,
                last: at,
                writes: 0,
            });
            rejected.writes += 1;
            rejected.last = at;
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let Agreement::Agreed(leader, claim) = state.final_agreement() else {
            let why = "the hosts did not agree on one leader in the final phase";
            return state.no_evidence_verdict(CHECKER.name, Guarantee::FinalAgreement, why);
        };
        let host = leader.host;
        let Some(token) = claim.token.filter(|token| *token != Token::NONE) else {
            let summary = format!("the final leader {host} writes without a fencing token");
            return Verdict::new(CHECKER.name, summary, Vec::new());
        };
        let Some(rejected) = self.rejected.get(&(host, token)) else {
            let summary = format!("the storage never rejected token {token} of the final leader {host} as outdated");
            return Verdict::new(CHECKER.name, summary, Vec::new());
        };
        let Rejected {
            highest, first, last, ..
        } = rejected;
        let is_successor = |reign: &ReignInterval| {
            reign.claim.token == Some(*highest)
                && state
                    .phases
                    .get(&RunPhase::Final)
                    .is_some_and(|began| reign.first_evidence > *began)
        };
        if state.beliefs.reigns().iter().any(is_successor) {
            let summary = format!("a new leader replaced {host} during the final phase");
            return Verdict::new(CHECKER.name, summary, Vec::new());
        }
        let writes = count(rejected.writes, "write", "writes");
        let story = vec![
            format!(
                "The storage rejected a write of {host}, because the storage had received the higher token {highest} \
                 (#{event}).",
                event = first.index
            ),
            format!(
                "In total, the storage rejected {writes} with token {token} (last write: #{event}).",
                event = last.index
            ),
            format!(
                "In the final phase, all hosts agreed that {host} leads in epoch {epoch} with token {token} \
                 (#{event}).",
                epoch = claim.epoch,
                event = leader.recorded_at.index
            ),
        ];
        let title =
            format!("the storage rejects writes of leader {host}, because it has received the higher token {highest}");
        let evidence = [*first, *last, leader.recorded_at];
        let mut findings = Findings::default();
        findings.add(fact(Guarantee::FinalAgreement, title, story, &evidence, &[host]));
        let summary = format!("the storage rejects writes of the final leader {host}");
        findings.verdict(CHECKER.name, state, summary)
    }
}
