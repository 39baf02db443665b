//! Checks that an old leader steps down within the promised time after the election of its successor.
//!
//! In a system with leases, the time limit for stepping down is the lease duration. With check-quorum, the limit is the
//! election timeout (Ongaro's thesis, section 6.2). A successor is a leader with a higher epoch. In a system without
//! epochs, a successor is a current leader that was elected later. If two leaders overlap for less than the time limit,
//! the `exclusion` checker reports the overlap instead.
//!
//! A leader can step down only while its process runs and its clock is correct. The checker therefore counts time only
//! while the old leader is healthy and keeps answering status requests. Faults such as packet delay reset the count,
//! because a late reply can make a correct leader step down late.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::figures::figure;
use crate::findings::{Findings, anomaly, count};
use crate::state::State;
use splitbrain_core::belief::Claim;
use splitbrain_core::event::Position;
use splitbrain_core::{Anomaly, Event, Guarantee, Name, Nanos, SmallMap, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::StepDown.name(),
    about: "an old leader steps down within the promised time",
    applies: |header| header.guarantee_time_bound(Guarantee::StepDown).is_some(),
    new: || Box::<StepDown>::default(),
};

/// Longest gap between two status answers for which an old leader still counts as responsive. A longer gap resets the
/// measurement. The tolerance is also added to the promised time, because timers can fire late.
const TOLERANCE: Nanos = Nanos::millis(500);

#[derive(Default)]
struct StepDown {
    /// Newest period of leadership of each host.
    leaders: SmallMap<Name, Leader>,
    longest: Nanos,
    findings: Findings,
}

#[derive(Clone, Copy)]
struct Leader {
    host: Name,
    incarnation: u32,
    claim: Claim,
    elected: Position,
    last_answer: Position,
    /// Position at which this host was first seen claiming to lead after a successor was elected. Cleared when the
    /// measurement is reset.
    stale_since: Option<Position>,
    is_reported: bool,
}

impl StepDown {
    fn successor(&self, old: &Leader, now: Nanos) -> Option<Leader> {
        let is_successor = |new: &Leader| match old.claim.epoch.is_none() {
            true => new.elected > old.elected && now <= new.last_answer.time + TOLERANCE,
            false => new.claim.epoch > old.claim.epoch && new.last_answer > old.elected,
        };
        self.leaders
            .values()
            .copied()
            .filter(|new| new.host != old.host)
            .filter(is_successor)
            .min_by_key(|new| new.elected)
    }
}

impl Checker for StepDown {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader]
    }

    fn process_event(&mut self, _: &Event, state: &State) {
        let Some(belief) = &state.belief_from_event else { return };
        let Some(claim) = belief.leadership_claim() else { return };
        let (host, incarnation, at) = (belief.host, belief.incarnation, belief.recorded_at);
        let known = self
            .leaders
            .get(&host)
            .filter(|known| (known.incarnation, known.claim.reign) == (incarnation, claim.reign));
        let mut leader = known.copied().unwrap_or(Leader {
            host,
            incarnation,
            claim,
            elected: at,
            last_answer: at,
            stale_since: None,
            is_reported: false,
        });
        let is_fast = at.time <= std::mem::replace(&mut leader.last_answer, at).time + TOLERANCE;
        let counts = is_fast && state.faults.is_healthy(host) && !state.faults.has_packet_fault();
        if let (true, Some(invoked), Some(successor)) = (counts, belief.invoked_at, self.successor(&leader, at.time)) {
            let since = *leader.stale_since.get_or_insert(at);
            let duration = invoked.time.since(since.time);
            let bound = state
                .header
                .guarantee_time_bound(Guarantee::StepDown)
                .unwrap_or(Nanos::MAX);
            self.longest = self.longest.max(duration);
            if duration > bound + TOLERANCE && !std::mem::replace(&mut leader.is_reported, true) {
                self.findings
                    .add_anomaly(describe(&leader, &successor, since, duration, bound));
            }
        } else {
            leader.stale_since = None;
        }
        self.leaders.insert(host, leader);
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let summary = match (self.findings.anomaly_count(), self.longest) {
            (0, Nanos::ZERO) => "no healthy old leader continued to lead".to_string(),
            (0, longest) => format!("old leaders continued for up to {longest}"),
            (n, longest) => format!(
                "{} continued for too long, up to {longest}",
                count(n, "old leader", "old leaders")
            ),
        };
        let mut verdict = self.findings.verdict(CHECKER.name, state, summary);
        verdict
            .measurements
            .push(figure("longest step-down", self.longest.as_secs_f64(), "s"));
        verdict
    }
}

fn describe(old: &Leader, new: &Leader, since: Position, duration: Nanos, bound: Nanos) -> Anomaly {
    let (host, last) = (old.host, old.last_answer);
    let story = vec![
        format!(
            "{} was elected as a successor of {host} (#{}).",
            new.host, new.elected.index
        ),
        format!(
            "{host} had a successor, but answered as the leader for {duration} (#{} to #{}).",
            since.index, last.index
        ),
    ];
    let title = format!("{host} did not step down within {bound}");
    anomaly(
        Guarantee::StepDown,
        title,
        story,
        &[new.elected, since, last],
        &[host, new.host],
    )
}
