//! Checks that the storage accepts the writes of the leader on which all hosts agree at the end of the run.
//!
//! If a new leader gets a lower token than its predecessor, a fenced storage rejects all of its writes. A rejection
//! counts only if the storage had seen a higher token.

use crate::checker::{Checker, CheckerInfo, Topic};
use crate::findings::count;
use crate::state::State;
use crate::story::{sentence, tell};
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Storage;
use splitbrain_core::{Body, Event, Guarantee, Name, Token, Verdict};
use std::collections::BTreeMap;

pub(crate) const LOCK_OUT: CheckerInfo = CheckerInfo {
    name: "lock-out",
    about: "the storage does not reject the leader on whom all hosts agree",
    applies: |header| header.plan.storage == Storage::Fenced && crate::writes_to_storage(header),
    new: || Box::<LockOut>::default(),
};

/// For each writer and token, the higher token at its first rejection, and all rejections.
#[derive(Default)]
struct LockOut(BTreeMap<(Name, Token), (Token, Vec<Position>)>);

impl Checker for LockOut {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        if let Body::Rejected { token, highest, by, .. } = event.body
            && highest > token
        {
            let (_, rejections) = self.0.entry((by, token)).or_insert((highest, Vec::new()));
            rejections.push(event.position());
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let valid = |summary| Verdict::new(LOCK_OUT.name, summary, Vec::new());
        let Agreement::Agreed(leader, claim) = state.final_agreement() else {
            let why = "the hosts did not agree on one leader in the final phase";
            return state.no_evidence_verdict(LOCK_OUT.name, Guarantee::FinalAgreement, why);
        };
        let host = leader.host;
        let Some(token) = claim.token.filter(|token| *token != Token::NONE) else {
            return valid(format!("the final leader {host} writes without a fencing token"));
        };
        let Some((highest, rejections)) = self.0.get(&(host, token)) else {
            return valid(format!(
                "the storage never rejected token {token} of the final leader {host} as outdated"
            ));
        };
        let began = state.phases.get(&RunPhase::Final);
        let mut reigns = state.beliefs.reigns().iter();
        if reigns.any(|reign| reign.claim.token == Some(*highest) && Some(&reign.first_evidence) > began) {
            return valid(format!("a new leader replaced {host} during the final phase"));
        }
        let writes = count(rejections.len() as u64, "write", "writes");
        let story = [
            sentence(
                rejections[0],
                host,
                format!("The storage had seen token {highest}, and rejected the first of {writes} with token {token}"),
            ),
            sentence(
                leader.recorded_at,
                host,
                format!("In the final phase, all hosts agreed that {host} leads with token {token}"),
            ),
        ];
        let title =
            format!("the storage rejects writes of leader {host}, because it has received the higher token {highest}");
        let anomaly = tell(Guarantee::FinalAgreement, title, story).judge(state);
        let summary = format!("the storage rejects writes of the final leader {host}");
        Verdict::new(LOCK_OUT.name, summary, vec![anomaly])
    }
}
