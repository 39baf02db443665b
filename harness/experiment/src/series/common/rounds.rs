//! Reduces a violation in one of many rounds to the faults of this round that it needs.
//!
//! A race does not repeat each time, so each attempt goes through its faults several times on a fresh cluster.
use super::confirmation::Confirmed;
use crate::harness::Harness;
use crate::series::executor::{FinishedRun, headlines};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Body, Plan};
use splitbrain_search::statistics::ReproductionRate;
use splitbrain_search::{Finding, FindingKind, plan_of_episode};
use std::collections::BTreeSet;
use std::num::NonZeroU32;

/// Number of rounds in the first attempt. The later ones have as many as should show the violation twice.
const ROUNDS: u32 = 6;

/// A round that has shown the violation again.
struct Repetition {
    faults: Vec<ScheduledFault>,
    plan: Plan,
    run: FinishedRun,
    rate: ReproductionRate,
}

fn repeated(plan: &Plan, faults: &[ScheduledFault], rounds: u32) -> Plan {
    let round = |number| {
        faults.iter().map(move |fault| ScheduledFault {
            episode: NonZeroU32::new(number),
            ..fault.clone()
        })
    };
    Plan {
        script: (1..=rounds).flat_map(round).collect(),
        ..plan.clone()
    }
}

/// Counts the rounds of a run that have begun, and those with an anomaly of this kind.
fn rate_of(kind: &FindingKind, harness: &Harness, plan: &Plan, run: &FinishedRun) -> Option<ReproductionRate> {
    run.observation.finding_of_kind(kind)?;
    let folder = run.folder.as_ref()?.path().join(&plan.name).join("latest");
    let judged = harness.check(&folder).ok()?;
    let events = judged.history.events.iter();
    let starts: Vec<_> = events
        .filter(|event| matches!(event.body, Body::Episode { .. }))
        .collect();
    let verdicts = judged.verdicts.iter().filter(|verdict| verdict.checker == kind.checker);
    let anomalies = verdicts.flat_map(|verdict| &verdict.anomalies);
    let hits: BTreeSet<_> = anomalies
        .filter(|anomaly| anomaly.severity == kind.severity)
        .map(|anomaly| starts.partition_point(|start| start.time <= anomaly.to))
        .collect();
    Some(ReproductionRate {
        hits: hits.len() as u32,
        runs: starts.len() as u32,
    })
}

/// Replaces the run by that of the shortest round that shows `finding` again with the same causes, if there is one.
pub(super) fn shorten(
    harness: &Harness,
    plan: &Plan,
    mut confirmed: Confirmed,
    finding: &Finding,
    fresh: impl Fn(&Plan) -> Option<FinishedRun>,
) -> Confirmed {
    let Some(episode) = confirmed.run.observation.episode_of(finding) else {
        return confirmed;
    };
    let causes = headlines(&confirmed.run.reading);
    let counts = |run: &FinishedRun| {
        let shown = headlines(&run.reading);
        !run.observation.doubtful.contains(&finding.kind) && causes.iter().all(|cause| shown.contains(cause))
    };
    let attempt = |faults: Vec<ScheduledFault>, rounds: u32| {
        let plan = repeated(plan, &faults, rounds);
        let run = fresh(&plan).filter(counts)?;
        let rate = rate_of(&finding.kind, harness, &plan, &run)?;
        Some(Repetition {
            faults,
            plan,
            run,
            rate,
        })
    };
    let Some(mut best) = attempt(plan_of_episode(plan, episode).script, ROUNDS) else {
        return confirmed;
    };
    let rounds = (2 * best.rate.runs).div_ceil(best.rate.hits.max(1));
    // An attempt that misses a rarer violation says nothing about the fault that it lacks.
    let removable = if rounds <= ROUNDS { best.faults.len() } else { 0 };
    for position in (0..removable).rev() {
        let mut fewer = best.faults.clone();
        fewer.remove(position);
        best = Some(fewer)
            .filter(|fewer| !fewer.is_empty())
            .and_then(|fewer| attempt(fewer, rounds))
            .unwrap_or(best);
    }
    let ReproductionRate { hits, runs } = best.rate;
    let faults = match best.faults.len() {
        1 => "one fault shows".to_string(),
        count => format!("{count} faults show"),
    };
    let rate = match runs {
        1 => "the first round".to_string(),
        _ => format!("{hits} of {runs} rounds"),
    };
    best.run.remarks = vec![format!("{faults} this in {rate} on a fresh cluster")];
    let first = std::mem::replace(&mut confirmed.run, best.run);
    confirmed.repetitions.push((plan.clone(), first));
    confirmed.shorter_plan = Some(best.plan);
    confirmed
}
