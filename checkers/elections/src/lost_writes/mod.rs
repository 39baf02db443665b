//! Checks that a failover loses no acknowledged write, like the `set` test of Jepsen.
//!
//! The writes are those of the [`clients`] of a plan to their set or their [`register`], or else the inserts of
//! observers, which end with [`scans`]. The verdict is unknown if too few writes were acknowledged to show a loss.
mod clients;
mod evidence;
mod register;
mod scans;

pub(crate) use clients::judge_exclusion;

use crate::checker::{Checker, CheckerInfo};
use crate::figures::figure;
use crate::findings::count;
use crate::state::{State, StrongEvidence};
use splitbrain_core::plan::Workload;
use splitbrain_core::{Event, Guarantee, Name, Nanos, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::DurableWrites.name(),
    about: "each server that leads or accepts writes at the end has every acknowledged write",
    applies: |header| match header.plan.deploy.has_clients() {
        true => header.plan.clients_use_set() || crate::is_declared(header, Guarantee::DurableWrites),
        false => {
            let inserts = header.plan.workload == Workload::Leadership && header.plan.rate > 0.0;
            inserts && crate::is_declared(header, Guarantee::DurableWrites)
        }
    },
    new: || Box::<DurableWrites>::default(),
};

/// Fewest rows on which a run with faults can be valid. If a system loses one row in ten at random, a run with this
/// many rows shows a loss with a probability of 95 %.
const MIN_ROWS: usize = 30;

#[derive(Default)]
struct DurableWrites {
    scans: scans::Scans,
    /// Server and time of the acknowledgement of each lost write.
    lost: Vec<(Name, Nanos)>,
}

impl Checker for DurableWrites {
    fn process_event(&mut self, event: &Event, _: &State) {
        self.scans.apply_event(event);
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::DurableWrites, why);
        let evidence = match state.header.plan.deploy.has_clients() {
            true if has_only_register(state) => register::evidence(state),
            true => clients::evidence(state),
            false => self.scans.evidence(state),
        };
        let evidence = match evidence {
            Ok(evidence) => evidence,
            Err(why) => return unknown(&why),
        };
        for group in &evidence.groups {
            self.lost.extend(
                group
                    .acknowledged
                    .iter()
                    .filter_map(|time| Some((group.server?, *time))),
            );
        }
        let anomalies = evidence.groups.into_iter().map(|group| group.judge(state));
        let mut verdict = match lack_of_evidence(&evidence.acknowledged, state).filter(|_| evidence.lost_count == 0) {
            Some(why) => unknown(&why),
            None => Verdict::new(CHECKER.name, evidence.summary, anomalies.collect()),
        };
        verdict.measurements = vec![
            figure("acknowledged rows", evidence.acknowledged.len() as f64, ""),
            figure("lost rows", evidence.lost_count as f64, ""),
        ];
        verdict.measurements.extend(evidence.figures);
        verdict
    }

    fn share_evidence(&mut self, evidence: &mut StrongEvidence) {
        evidence.lost_writes.append(&mut self.lost);
    }
}

/// A register keeps only its last write, so more writes do not make a loss more likely to show.
fn has_only_register(state: &State) -> bool {
    state.header.plan.deploy.has_clients() && !state.header.plan.clients_use_set()
}

/// Returns why a run in which no row was lost proves nothing. `times` are those of the acknowledgements.
fn lack_of_evidence(times: &[Nanos], state: &State) -> Option<String> {
    let rows = times.len();
    let margin = state.header.failure_timeout();
    let mut faults = state.fault_log.faults().iter().filter(|fault| fault.id.is_some());
    let times = || times.iter().copied();
    if rows == 0 {
        Some("no insert was acknowledged".into())
    } else if faults.clone().next().is_none() {
        None
    } else if rows < MIN_ROWS && !has_only_register(state) {
        let rows = count(rows as u64, "row was", "rows were");
        Some(format!(
            "only {rows} acknowledged, which is too few to show a loss: increase the plan's rate or time-limit \
             until there are {MIN_ROWS}"
        ))
    } else {
        let is_tested = faults.any(|fault| times().any(|time| fault.is_active_in(time - margin, time + margin)));
        (!is_tested).then(|| "no insert was acknowledged near a fault".into())
    }
}
