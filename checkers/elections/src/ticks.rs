//! Checks that each tick of a schedule gets a job.
//!
//! Most schedulers do not promise to catch up a missed tick. The jobs have stopped if the last two ticks after the
//! faults have none. One alone could be a holiday, or a delay of a busy machine. The checker also reports a job that
//! starts and never ends.
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::activity::JobLog;
use splitbrain_analysis::ticks::LoggedTick;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{FaultKind, Guarantee, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "each tick of the schedule gets a job",
    applies: |_| true,
    new: || Box::new(AtEnd(|state| judge(state.jobs(), state))),
};

/// A tick that is over, with the events at which it was due and was closed.
type Past<'a> = (&'a LoggedTick, [Position; 2]);

fn missed(&(tick, [due, closed]): &Past, state: &State) -> Fact {
    let story = vec![
        format!("The job was due (#{}).", due.index),
        format!("No replica started it, then or later (#{}).", closed.index),
    ];
    let title = format!("the job of {} was missed", tick.opening.tick);
    let hosts: Vec<_> = state.observed_hosts().collect();
    fact(Guarantee::Recovery, title, story, &[due, closed], &hosts).of_kind(Kind::MissedTick)
}

/// Describes the ticks whose jobs have only started. The end of a later job shows that they had enough time.
fn unfinished<'a>(past: &'a [Past]) -> impl Iterator<Item = Fact> + 'a {
    let judged = &past[..past.iter().rposition(|(tick, _)| tick.is_finished).unwrap_or(0)];
    judged.iter().filter_map(|&(tick, [_, closed])| {
        let &(host, start) = tick.jobs.last().filter(|job| !tick.is_finished && job.1 < closed)?;
        let story = vec![
            format!("{host} started the job (#{}).", start.index),
            format!(
                "No replica logged its end, before the next tick or later (#{}).",
                closed.index
            ),
        ];
        let title = format!("the job of {} started on {host}, and never finished", tick.opening.tick);
        Some(fact(Guarantee::Recovery, title, story, &[start, closed], &[host]).of_kind(Kind::MissedTick))
    })
}

/// Describes the end of all jobs, if the last two of the `past` ticks show it.
fn stall(past: &[Past], log: &JobLog, state: &State) -> Option<Fact> {
    let last = log.starts.last()?;
    let healed = state.phases.get(&RunPhase::Recovery)?;
    let both = past.last_chunk::<2>()?;
    let is_lost = |(tick, [due, _]): &Past| tick.jobs.is_empty() && tick.opening.change.is_none() && due > healed;
    let [(first, _), (second, [_, end])] = both;
    if !both.iter().all(is_lost) || last > end || state.fault_log.faults().is_empty() {
        return None;
    }
    let story = vec![
        format!("The last job started (#{}).", last.index),
        format!(
            "The ticks {} and {} were missed without a fault.",
            first.opening.tick, second.opening.tick
        ),
    ];
    let title = "no job ran again after all faults were healed";
    let hosts: Vec<_> = state.observed_hosts().collect();
    let found = fact(Guarantee::Recovery, title.into(), story, &[*last], &hosts);
    Some(found.lasting(last.time, end.time))
}

fn judge(log: &JobLog, state: &State) -> Verdict {
    let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::Recovery, why);
    if !state.phases.contains_key(&RunPhase::Faults) {
        return unknown("the run ended before its faults");
    }
    let mut past: Vec<_> = log
        .ticks
        .ticks
        .iter()
        .filter_map(|tick| Some((tick, [tick.due?, tick.closed?])))
        .collect();
    // A replica whose clock was ahead may have run such a job early.
    let skewed = state
        .fault_log
        .faults()
        .iter()
        .find(|fault| fault.kind == FaultKind::Clock);
    past.retain(|(tick, [due, _])| {
        !(tick.jobs.is_empty() && tick.opening.frequent && skewed.is_some_and(|fault| fault.from < due.time))
    });
    let without_job: Vec<_> = past.iter().filter(|(tick, _)| tick.jobs.is_empty()).collect();
    let found = match stall(&past, log, state) {
        Some(stall) => vec![stall],
        None => without_job
            .iter()
            .map(|tick| missed(tick, state))
            .chain(unfinished(&past))
            .collect::<Vec<_>>(),
    };
    if found.is_empty() && !state.phases.contains_key(&RunPhase::Final) {
        return unknown("the run ended before its last tick");
    }
    let summary = format!(
        "{} of {} had no job",
        without_job.len(),
        count(past.len() as u64, "tick", "ticks")
    );
    let mut verdict = Verdict::new(
        CHECKER.name,
        summary,
        found.into_iter().map(|fact| fact.judge(state)).collect(),
    );
    verdict.measurements = vec![figure("missed ticks", without_job.len() as f64, "")];
    verdict
}
