//! Checks Election Safety (Ongaro's thesis, section 3.4): each epoch has at most one leader.
//!
//! Violation: two hosts claimed to lead in the same epoch. A host claims to lead when it reports an `elected` event, or
//! answers a status request with the role `leader`.
//!
//! The checker compares only claims of the same epoch, so the order and the time of the claims do not matter. An old
//! leader may still claim to lead in an older epoch. The checker `reign-per-epoch` checks whether a restarted host
//! leads in the same epoch again.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::{Epoch, Event, Guarantee, Name, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::LeaderPerEpoch.name(),
    about: "two hosts never lead in the same epoch",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::<LeaderPerEpoch>::default(),
};

#[derive(Default)]
struct LeaderPerEpoch {
    /// Maps each epoch to the first host that claimed to lead in this epoch.
    leaders: BTreeMap<Epoch, (Name, Position)>,
    rivals: BTreeSet<(Epoch, Name)>,
    claims: u64,
    findings: Findings,
}

impl Checker for LeaderPerEpoch {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader]
    }

    fn process_event(&mut self, _: &Event, state: &State) {
        let Some(belief) = &state.belief_from_event else { return };
        let Some(claim) = belief.leadership_claim().filter(|claim| !claim.epoch.is_none()) else {
            return;
        };
        self.claims += 1;
        let host = belief.host;
        let epoch = claim.epoch;
        let at = belief.recorded_at;
        let (other, since) = *self.leaders.entry(epoch).or_insert((host, at));
        if other == host || !self.rivals.insert((epoch, host)) {
            return;
        }
        let story = vec![
            format!(
                "{other} claimed to lead in epoch {epoch} (#{event}).",
                event = since.index
            ),
            format!(
                "{host} also claimed to lead in epoch {epoch} (#{event}).",
                event = at.index
            ),
        ];
        let title = format!("{other} and {host} both led in epoch {epoch}");
        let found = fact(Guarantee::LeaderPerEpoch, title, story, &[since, at], &[other, host]);
        self.findings.add(found);
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if let Some(verdict) = state.verdict_without_epochs(Guarantee::LeaderPerEpoch) {
            return verdict;
        }
        let epochs = count(self.leaders.len() as u64, "epoch", "epochs");
        if self.leaders.is_empty() {
            return state.no_evidence_verdict(
                CHECKER.name,
                Guarantee::LeaderPerEpoch,
                "no host claimed to lead in an epoch",
            );
        }
        let shared: BTreeSet<Epoch> = self.rivals.iter().map(|(epoch, _)| *epoch).collect();
        let summary = match shared.len() {
            0 => format!(
                "one leader in each of {epochs}, according to {reports}",
                reports = count(self.claims, "report of a leader", "reports of leaders")
            ),
            n => format!("{n} of {epochs} had more than one leader"),
        };
        self.findings.verdict(CHECKER.name, state, summary)
    }
}
