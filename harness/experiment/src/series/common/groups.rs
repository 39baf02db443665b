//! Splits a run whose cluster has served several rows into one part for each row.
use crate::harness::Harness;
use crate::runs::judge::Run;
use crate::series::executor::{COVERAGE, FinishedRun, is_of_reach, remarks};
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Body, Event, History, Kind, Nanos, Plan, Process, Severity, Validity, Verdict};
use splitbrain_report::causes::{Reading, Sketch};
use splitbrain_search::Observation;
use splitbrain_search::series::episode_ends;
use std::collections::BTreeSet;
use std::ops::Range;

/// The figures that belong to a part of a run.
const FIGURES: [&str; 5] = [
    "margin",
    "failover max",
    "failovers",
    "write outage max",
    splitbrain_elections::JOB_OUTAGE,
];

/// A row with the plan that runs it alone.
pub type Member = (usize, Plan);

/// Returns the numbers of the episodes of each member.
pub fn episodes(members: &[Member]) -> impl Iterator<Item = Range<u32>> {
    members.iter().scan(1, |next, (_, plan)| {
        let first = *next;
        *next += episode_ends(&plan.script, 1).len() as u32;
        Some(first..*next)
    })
}

/// Returns the history in which everything before the episodes `numbers` is the setup, and nothing follows them.
fn window(events: &[Event], numbers: &Range<u32>) -> Vec<Event> {
    let start = first_fault(events, numbers.start).unwrap_or(0);
    let end = first_fault(events, numbers.end);
    let phase = |phase, at: usize| Event {
        process: Process::Control,
        kind: Kind::Info,
        body: Body::Phase { phase },
        ..events[at].clone()
    };
    let is_setup = |event: &&Event| {
        event.process != Process::Nemesis
            && event.body
                != Body::Phase {
                    phase: RunPhase::Faults,
                }
    };
    let mut own: Vec<_> = events[..start].iter().filter(is_setup).cloned().collect();
    own.push(phase(RunPhase::Faults, start));
    own.extend_from_slice(&events[start..end.unwrap_or(events.len())]);
    let last_phases = [RunPhase::Heal, RunPhase::Recovery, RunPhase::Final, RunPhase::End];
    own.extend(end.iter().flat_map(|end| last_phases.map(|last| phase(last, *end))));
    own.iter_mut().zip(0..).for_each(|(event, index)| event.index = index);
    own
}

/// Returns the checkers that have a finding, each with its severity.
fn findings(verdicts: &[Verdict]) -> BTreeSet<(&str, Severity)> {
    let anomalies = verdicts.iter().flat_map(|verdict| {
        let own = verdict.anomalies.iter();
        let own = own.filter(|anomaly| anomaly.severity == Severity::Violation || !anomaly.is_brief_overlap());
        own.map(|anomaly| (verdict.checker.as_str(), anomaly.severity))
    });
    anomalies.collect()
}

/// Returns `true` if the last checks of a run have a finding of their own, which any row can have caused.
fn has_final_finding(harness: &Harness, run: &Run) -> bool {
    let all = findings(&run.verdicts);
    let History { header, events, .. } = &run.history;
    let is_final = |event: &Event| event.body == Body::Phase { phase: RunPhase::Final };
    let earlier = &events[..events.iter().position(is_final).unwrap_or(0)];
    !all.is_empty() && !all.is_subset(&findings(&harness.registry.judge(header, earlier)))
}

/// Returns what the run of a group proves about each member that has begun: a run that it has survived, or nothing.
///
/// A row has survived if its faults had an effect, no anomaly touches its time, and no finding came before it. The
/// final checks count for all rows, so they must have a verdict, and no finding of their own.
pub fn split(harness: &Harness, plan: &Plan, run: &FinishedRun, members: &[Member]) -> Vec<Option<FinishedRun>> {
    let effective = run.observation.count_by_episode(&run.effective_faults);
    let begun = episodes(members).zip(members);
    let begun: Vec<_> = begun
        .filter(|(numbers, _)| effective.contains_key(&numbers.start))
        .collect();
    let folder = run
        .folder
        .as_ref()
        .map(|store| store.path().join(&plan.name).join("latest"));
    let judged = folder.and_then(|folder| harness.check(&folder).ok());
    let is_whole = |verdict: &Verdict| verdict.total_anomalies == verdict.anomalies.len() as u64;
    let has_verdict = run.observation.failure.is_none() && !run.was_cut_short && run.lead.is_none();
    let judged = judged.filter(|judged| has_verdict && judged.verdicts.iter().all(is_whole));
    let judged = judged.filter(|judged| !has_final_finding(harness, judged));
    let count = begun.len();
    let part = |(position, (numbers, (_, alone))): (usize, (Range<u32>, &Member))| {
        let judged = judged.as_ref()?;
        // The run has ended at its first finding, so only its last row can have one.
        let has_finding = position + 1 == count && !findings(&judged.verdicts).is_empty();
        let injected: usize = effective.range(numbers.clone()).map(|(_, count)| count).sum();
        if has_finding || injected < alone.script.len() {
            return None;
        }
        let mut part = survived_part(harness, judged, &numbers, alone)?;
        let zeros = run.figures.iter().filter(|(_, value)| **value == 0.0);
        for (name, _) in zeros.filter(|(name, _)| !FIGURES.contains(&name.as_str())) {
            part.figures.insert(name.clone(), 0.0);
        }
        part.duration = run.duration / count as u32;
        part.speed = run.speed.share(count as u64);
        Some(part)
    };
    begun.into_iter().enumerate().map(part).collect()
}

/// Returns the episodes `numbers` as a run of the plan `alone`, unless they have an anomaly or have tested nothing.
fn survived_part(harness: &Harness, whole: &Run, numbers: &Range<u32>, alone: &Plan) -> Option<FinishedRun> {
    let Run { history, verdicts, .. } = whole;
    let start_of = |number| first_fault(&history.events, number).map(|at| history.events[at].time);
    let from = start_of(numbers.start)?;
    let to = start_of(numbers.end).unwrap_or(Nanos::MAX);
    let mut anomalies = verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    if anomalies.any(|anomaly| anomaly.from < to && from <= anomaly.to) {
        return None;
    }
    let mut header = history.header.clone();
    header.plan.script.clone_from(&alone.script);
    let events = window(&history.events, numbers);
    let own = History {
        header,
        events,
        ..history.clone()
    };
    let mut judged = harness.judge(own, whole.dir.as_ref()?);
    let is_untested = |verdict: &Verdict| {
        verdict.validity == Validity::Unknown && (verdict.checker == COVERAGE || is_of_reach(verdict))
    };
    if judged.verdicts.iter().any(is_untested) {
        return None;
    }
    let figures = judged.verdicts.iter().flat_map(|verdict| &verdict.measurements);
    let figures = figures.filter(|figure| FIGURES.contains(&figure.name.as_str()));
    let mut part = FinishedRun::new(Observation::default(), Default::default());
    part.figures = figures.map(|figure| (figure.name.clone(), figure.value)).collect();
    part.remarks = remarks(&judged.history, &judged.verdicts);
    // A window lacks the faults that explain its setup, so it can have anomalies that the whole run lacks.
    judged.verdicts.iter_mut().for_each(|verdict| verdict.anomalies.clear());
    part.reading = judged.render(Reading::of);
    part.reading.sketch.iter_mut().for_each(Sketch::cut_setup);
    part.effects = alone.script.iter().map(|fault| (fault.fault.family(), true)).collect();
    Some(part)
}

/// Returns the position of the first fault of an episode. What happens in the wait for it follows from earlier faults.
fn first_fault(events: &[Event], number: u32) -> Option<usize> {
    let episode = events.iter().position(|event| event.body == Body::Episode { number })?;
    let wait = events[episode..]
        .iter()
        .position(|event| matches!(event.body, Body::Fault(_)));
    Some(episode + wait.unwrap_or(0))
}
