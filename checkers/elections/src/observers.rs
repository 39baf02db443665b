//! Checks that the epoch of a running process never decreases.
//!
//! It is a violation if a process reports an epoch and then answers a later request with a lower epoch.
//!
//! Concurrent operations may complete in any order, so the checker does not compare their answers. The checker also
//! does not compare an `elected` event with earlier answers, because the event may have been delayed. After a restart,
//! a process is allowed to report a lower epoch than before.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::{Epoch, Event, Guarantee, Name, SmallMap, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::EpochsPerObserver.name(),
    about: "the epochs that one incarnation of a process reports never decrease",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::<EpochsPerObserver>::default(),
};

#[derive(Default)]
struct EpochsPerObserver {
    /// For each host, how many times it has started, and the epochs that it has reported since its last start.
    reported: SmallMap<Name, (u32, Vec<(Position, Epoch)>)>,
    answers: u64,
    findings: Findings,
}

impl Checker for EpochsPerObserver {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Follower, Topic::Leader]
    }

    fn process_event(&mut self, _: &Event, state: &State) {
        let Some(belief) = &state.belief_from_event else { return };
        let Some(epoch) = belief.status.epoch else { return };
        let host = belief.host;
        let at = belief.recorded_at;
        let (incarnation, reported) = self.reported.get_or_insert(host, Default::default);
        if *incarnation != belief.incarnation {
            *incarnation = belief.incarnation;
            *reported = Vec::new();
        }
        let newest = reported.last().map(|(_, epoch)| *epoch);
        if let Some(invoked) = belief.invoked_at {
            self.answers += 1;
            let before = reported.partition_point(|(at, _)| at.index < invoked.index);
            if let Some((known, high)) = before.checked_sub(1).map(|i| reported[i])
                && epoch < high
            {
                self.findings.add(decrease(host, (known, high), (invoked, at, epoch)));
                // Later answers are compared with the lower epoch, so that each decrease is reported only once.
                if newest != Some(epoch) {
                    reported.push((at, epoch));
                }
                return;
            }
        }
        if newest.is_none_or(|newest| epoch > newest) {
            reported.push((at, epoch));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.answers == 0 {
            if let Some(verdict) = state.verdict_without_epochs(Guarantee::EpochsPerObserver) {
                return verdict;
            }
            return state.no_evidence_verdict(
                CHECKER.name,
                Guarantee::EpochsPerObserver,
                "no answer contained an epoch",
            );
        }
        let hosts = count(self.reported.values().len() as u64, "host", "hosts");
        let answers = count(self.answers, "answer", "answers");
        let summary = match self.findings.anomaly_count() {
            0 => format!("the epoch in the answers of a process never decreased ({answers} from {hosts})"),
            n => format!(
                "the epoch in the answers of a process decreased {times} ({answers} from {hosts})",
                times = count(n, "time", "times")
            ),
        };
        self.findings.verdict(CHECKER.name, state, summary)
    }
}

fn decrease(
    host: Name,
    (known, high): (Position, Epoch),
    (invoked, answered, epoch): (Position, Position, Epoch),
) -> Fact {
    let story = vec![
        format!("{host} reported epoch {high} (#{event}).", event = known.index),
        format!(
            "Later, the same process answered a request with epoch {epoch} (invoked #{invoked}, answered #{answered}).",
            invoked = invoked.index,
            answered = answered.index
        ),
    ];
    let title = format!("the epoch of {host} decreased from {high} to {epoch}");
    let evidence = [known, invoked, answered];
    fact(Guarantee::EpochsPerObserver, title, story, &evidence, &[host])
}
