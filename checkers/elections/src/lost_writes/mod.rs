//! Checks that a failover loses no acknowledged write, like the `set` test of Jepsen.
//!
//! The writes are those of the [`clients`] of a plan to their set or their register, or else the inserts of
//! observers, which end with [`scans`]. The verdict is unknown if too few writes were acknowledged to show a loss.
mod clients;
mod evidence;
mod scans;

pub(crate) use clients::judge_exclusion;

use crate::checker::{Checker, CheckerInfo};
use crate::figures::counts;
use crate::findings::count;
use crate::state::{State, StrongEvidence};
use crate::table::Kind;
use evidence::{Loss, Write};
use splitbrain_core::plan::Workload;
use splitbrain_core::{Anomaly, Event, Guarantee, Name, Nanos, Verdict};
use std::collections::BTreeSet;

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
            true => clients::evidence(state),
            false => self.scans.evidence(state),
        };
        let evidence = match evidence {
            Ok(evidence) => evidence,
            Err(why) => return unknown(&why),
        };
        let lost = evidence.losses.iter().flat_map(|loss| &loss.writes);
        self.lost
            .extend(lost.clone().filter_map(|write| Some((write.server?, write.time))));
        let lost = lost.map(|write| write.value).collect::<BTreeSet<_>>().len() as u64;
        let all = evidence.acknowledged.len() as u64;
        let writes = count(all, "acknowledged write", "acknowledged writes");
        let anomalies = evidence.losses.iter().map(|loss| judge(loss, state)).collect();
        let mut verdict = match lack_of_evidence(&evidence.acknowledged, state) {
            _ if lost > 0 => Verdict::new(CHECKER.name, format!("{lost} of {writes} were lost"), anomalies),
            Some(why) => unknown(&why),
            None => Verdict::new(
                CHECKER.name,
                format!("{} all of the {writes}", evidence.holders),
                anomalies,
            ),
        };
        verdict.measurements = counts(&[("acknowledged rows", all), ("lost rows", lost)]);
        verdict.measurements.extend(evidence.figures);
        verdict
    }

    fn share_evidence(&mut self, evidence: &mut StrongEvidence) {
        evidence.lost_writes.append(&mut self.lost);
    }
}

fn judge(loss: &Loss, state: &State) -> Anomaly {
    let mut found = loss.fact(Guarantee::DurableWrites);
    if let Some(bound) = loss.allowance {
        found.kind = Kind::AllowedLoss;
        found.title += &format!("; max-loss allows {bound}");
    }
    loss.judge(found, state)
}

/// Returns why a run in which none of the acknowledged `writes` was lost proves nothing.
fn lack_of_evidence(writes: &[Write], state: &State) -> Option<String> {
    let plan = &state.header.plan;
    let rows = writes.len();
    let margin = state.header.failure_timeout();
    let mut faults = state.fault_log.faults().iter().filter(|fault| fault.id.is_some());
    // A register keeps only its last write, so more writes do not make a loss more likely to show.
    let has_only_register = plan.deploy.has_clients() && !plan.clients_use_set();
    if rows == 0 {
        Some("no insert was acknowledged".into())
    } else if faults.clone().next().is_none() {
        None
    } else if rows < MIN_ROWS && !has_only_register {
        let rows = count(rows as u64, "row was", "rows were");
        Some(format!(
            "only {rows} acknowledged, which is too few to show a loss: increase the plan's rate or time-limit \
             until there are {MIN_ROWS}"
        ))
    } else {
        let is_tested = faults.any(|fault| {
            writes
                .iter()
                .any(|write| fault.is_active_in(write.time - margin, write.time + margin))
        });
        (!is_tested).then(|| "no insert was acknowledged near a fault".into())
    }
}
