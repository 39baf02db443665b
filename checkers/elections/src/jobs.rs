//! Checks the jobs of an unmodified program: each key runs once, and never on two hosts at the same time.
//!
//! **Once.** A job ran twice if two lines, two accepted writes or two rows have its key. Rows are the strongest
//! evidence, and lines the weakest. A repetition that the stronger evidence lacks is only a second start, because the
//! job may have noticed that it is done.
//!
//! A write that sets a value is often the remedy for a repetition. After a fault, repeating it is only a hazard,
//! unless the plan itself has the promise.
//!
//! **At the same time.** Two runs overlap if each certainly started before the other one finished
//! ([`JobLog`]). A job cannot be taken back, so a fault that excuses the second start excuses the overlap.
//!
//! The verdict is unknown if one process repeats most of its jobs without a fault. The pattern then probably matches
//! two lines of each job, or captures a name that all runs of a schedule share.
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::{self, Part};
use crate::facts::fact;
use crate::figures::figure;
use crate::findings::count;
use crate::keys::name_others;
use crate::overlap::{Crowd, Span, crowds};
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::activity::{JobLog, JobRun, Runs, missing_rows};
use splitbrain_core::event::RunPhase;
use splitbrain_core::sources::{Cadence, Source};
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos, Verdict, name};
use std::collections::BTreeSet;

pub(crate) const ONCE: CheckerInfo = CheckerInfo {
    name: Guarantee::ExactlyOnce.name(),
    about: "no job runs twice",
    applies: |_| true,
    new: || Box::new(AtEnd(|state| once(state.jobs(), state))),
};

pub(crate) const ALONE: CheckerInfo = CheckerInfo {
    name: Guarantee::ExclusiveWork.name(),
    about: "no job runs on two hosts at the same time",
    applies: |_| true,
    new: || Box::new(AtEnd(|state| alone(state.jobs(), state))),
};

/// Number of runs that an anomaly quotes.
const QUOTED_RUNS: usize = 4;

fn title(key: &str, hosts: &[Name], runs: u64) -> String {
    let times = if runs == 2 {
        "twice".into()
    } else {
        format!("{runs} times")
    };
    match hosts {
        [] => format!("job {key} ran {times}"),
        _ if hosts.len() as u64 == runs => format!("job {key} ran on {}", name::format_list(hosts.iter().copied())),
        _ => format!("job {key} ran {times} on {}", name::format_list(hosts.iter().copied())),
    }
}

fn quote(run: &JobRun) -> String {
    let JobRun { host, line, .. } = run;
    let index = run.started.at.index;
    match run.is_write {
        true => format!("{host} ran {line} for this job, and it was accepted (#{index})."),
        false => format!("{host} logged '{line}' (#{index})."),
    }
}

/// Returns each repetition in `runs`.
fn repetitions(runs: &[JobRun]) -> impl Iterator<Item = Part<'static>> {
    runs.windows(2).map(|pair| Part::Period {
        hosts: vec![pair[0].host, pair[1].host],
        from: pair[0].started.earliest,
        to: pair[1].started.at.time,
    })
}

/// Returns `true` if `runs` are writes that may be idempotent, and a fault can have caused each repetition.
fn may_be_harmless(runs: &[JobRun], state: &State) -> bool {
    let is_retry = |pair: &[JobRun]| {
        let from = pair[0].started.earliest - excuses::notice_time(state);
        let to = pair[1].started.at.time;
        // Even an insertion can be a safe retry, if its receiver recognises the job.
        pair[0].is_unacknowledged
            || (pair[1].is_write && !pair[1].adds && state.is_disturbed(&[pair[0].host, pair[1].host], from, to))
    };
    let promises = &state.header.plan.deploy.promises;
    !promises.contains_key(&Guarantee::ExactlyOnce) && runs.windows(2).all(is_retry)
}

fn repeated_runs<'a>(all: &'a Runs, state: &State) -> Vec<(&'a str, Anomaly)> {
    let describe = |(key, runs): (&'a String, &Vec<JobRun>)| {
        let quoted = &runs[..runs.len().min(QUOTED_RUNS)];
        let evidence: Vec<_> = quoted.iter().map(|run| run.started.at).collect();
        let hosts: Vec<_> = runs.iter().map(|run| run.host).collect();
        let story = quoted.iter().map(quote);
        let mut found = fact(
            Guarantee::ExactlyOnce,
            String::new(),
            story.collect(),
            &evidence,
            &hosts,
        );
        found.title = title(key, &found.hosts, runs.len() as u64);
        if runs[0].is_write {
            let note = "This does no harm if the write is idempotent: see `splitbrain man writes`.";
            found.explanation.push(note.into());
        }
        if state.sources.has_job_rows || (state.sources.has_job_writes && !runs[0].is_write) {
            found.kind = Kind::SecondStart;
        } else if may_be_harmless(runs, state) {
            found.kind = Kind::Retry;
        }
        (key.as_str(), found.judge_parts(repetitions(runs), state))
    };
    all.iter().filter(|(_, runs)| runs.len() > 1).map(describe).collect()
}

fn repeated_rows<'a>(log: &'a JobLog, state: &State) -> Vec<(&'a str, Anomaly)> {
    let mut repeated = Vec::new();
    for (key, (listed, runs)) in &log.rows {
        let rows: u64 = runs.iter().map(|run| run.rows).sum();
        if rows < 2 {
            continue;
        }
        let hosts = state.header.hosts.iter().map(|host| host.name);
        let writers: Vec<_> = hosts
            .filter(|host| runs.iter().any(|run| run.writer == host.as_str()))
            .collect();
        let hosts = match writers.is_empty() {
            true => state.observed_hosts().collect(),
            false => writers.clone(),
        };
        let mut story = vec![format!(
            "The effects had {rows} rows of this job. A second row existed at {:#} (#{}).",
            listed.time, listed.index
        )];
        if !log.runs.contains_key(key) {
            story.push(
                "Any earlier fault can be the cause. To see which, let job capture the same key as the rows have."
                    .into(),
            );
        }
        let found = fact(
            Guarantee::ExactlyOnce,
            title(key, &writers, rows),
            story,
            &[*listed],
            &hosts,
        );
        // Rows have no times, so without lines any fault before their reading can be the cause.
        let from = Nanos::ZERO;
        let to = found.to;
        let found = match log.runs.get(key).filter(|runs| runs.len() as u64 >= rows) {
            Some(runs) => found.judge_parts(repetitions(runs), state),
            None => found.judge_parts([Part::Period { hosts, from, to }], state),
        };
        repeated.push((key.as_str(), found));
    }
    repeated
}

/// Returns the reason why the keys do not seem to name single runs.
fn doubt_about_keys(all: &Runs, state: &State) -> Option<String> {
    let is_unprovoked = |first: &JobRun, next: &JobRun| {
        let from = first.started.earliest;
        let to = next.started.at.time;
        next.has_process_of(first) && !state.is_disturbed(&[next.host], from, to)
    };
    let mut repeated = all.iter().filter_map(|(key, runs)| {
        let pairs = runs
            .iter()
            .enumerate()
            .filter_map(|(n, first)| Some((first, runs[n + 1..].iter().find(|next| next.host == first.host)?)));
        pairs
            .into_iter()
            .find(|(first, next)| is_unprovoked(first, next))
            .map(|pair| (key, pair))
    });
    let (key, (first, next)) = repeated.next()?;
    // Jobs with one write before the first fault show that the pattern is right, and that a fault has lasting effects.
    let fault_free_until = state.fault_log.faults().first().map_or(Nanos::ZERO, |fault| fault.from);
    let is_single = |runs: &&Vec<JobRun>| matches!(&runs[..], [only] if only.started.at.time < fault_free_until);
    if first.is_write && all.values().filter(is_single).count() > 1 {
        return None;
    }
    // Ticks do not recur, so no pattern explains that most of them are on several hosts.
    let is_shared = |runs: &&Vec<JobRun>| runs.iter().any(|run| run.host != runs[0].host);
    let has_ticks = || state.jobs().key_ticks().is_some();
    if first.line == next.line && all.values().filter(is_shared).count() * 2 > all.len() && has_ticks() {
        return None;
    }
    // A fault can be active for most of a run.
    let is_common = |runs: &&Vec<JobRun>| runs.iter().skip(1).any(|run| run.has_process_of(&runs[0]));
    (all.values().filter(is_common).count() * 2 > all.len()).then(|| {
        let remedy = match first.is_write {
            true => "make writes match one request of each run, and let its group job",
            false => "make job match one line of each run, and let its group key",
        };
        format!(
            "one process repeats most jobs without a fault, as {} does with job {key} in '{}' and '{}': {remedy} \
             capture the tick or the id of the run",
            first.host, first.line, next.line
        )
    })
}

/// Returns `true` if skipped time can have caused each repetition in `runs`: the first run may still have been at
/// work, and seemed to outlast its lock. A fault or a change of the time is the better explanation.
fn may_be_stretched(runs: &[JobRun], log: &JobLog, state: &State) -> bool {
    runs.windows(2).all(|pair| {
        let from = pair[0].started.at;
        let to = pair[1].started.at;
        let end = pair[0].finished.map_or(to, |end| end.at.min(to));
        let mut changes = log.ticks.ticks.iter().filter(|tick| tick.opening.change.is_some());
        log.ticks.skipped_between(from, end) * 2 > state.header.failure_timeout()
            && !state.is_disturbed(&[pair[0].host, pair[1].host], from.time, to.time)
            && !changes.any(|tick| tick.jobs.contains(&(pair[1].host, to)))
    })
}

/// Creates a verdict in which the first anomaly names the other jobs.
fn verdict(checker: &str, summary: String, mut found: Vec<(&str, Anomaly)>) -> Verdict {
    found.sort_by_key(|(_, anomaly)| anomaly.rank());
    if let [(_, first), rest @ ..] = &mut found[..] {
        let others = rest.iter().filter(|(_, other)| other.severity == first.severity);
        let note = name_others(others.map(|(key, _)| *key), "job", "jobs");
        first
            .explanation
            .splice(..0, note.map(|others| format!("The same happened to {others}.")));
    }
    Verdict::new(checker, summary, found.into_iter().map(|(_, found)| found).collect())
}

/// Returns the number of missed ticks if the keys show it, and the end of the summary.
fn missed_ticks(log: &JobLog, state: &State) -> (Option<u64>, String) {
    let [from, end] = [RunPhase::Faults, RunPhase::Final].map(|phase| Some(state.phases.get(&phase)?.time));
    let (missed, place) = match log.starts.len() {
        _ if state.sources.cadence == Cadence::Ticks || state.header.plan.deploy.shape.is_some() => {
            return (None, String::new());
        }
        ..2 => (
            missing_rows(log.rows.keys().map(String::as_str)),
            " between the first and the last row",
        ),
        _ => (
            log.key_ticks().map(|ticks| ticks.missed(from.unwrap_or_default(), end)),
            "",
        ),
    };
    let longest = log.gaps(end.unwrap_or_default()).map(|gap| gap.duration).max();
    let text = match (missed, longest.filter(|longest| *longest > log.rhythm.overdue())) {
        // No tick is missing although no job ran for long: the keys are a counter, or the scheduler has caught up.
        (None | Some(0), Some(longest)) => format!("; no job ran for up to {longest}"),
        (Some(missed), _) => format!("; {} missed{place}", count(missed, "tick was", "ticks were")),
        (None, None) => String::new(),
    };
    (missed, text)
}

fn once(log: &JobLog, state: &State) -> Verdict {
    let unknown = |why: &str| state.no_evidence_verdict(ONCE.name, Guarantee::ExactlyOnce, why);
    let sources = log
        .writes
        .values()
        .chain((state.sources.job != Some(Source::Write)).then_some(&log.runs));
    let of_rows = repeated_rows(log, state);
    let mut of_runs = Vec::new();
    // Only the strongest evidence of a repetition counts.
    let mut known: BTreeSet<_> = of_rows.iter().map(|(key, _)| *key).collect();
    for runs in sources.clone() {
        of_runs.extend(
            repeated_runs(runs, state)
                .into_iter()
                .filter(|(key, _)| known.insert(*key)),
        );
    }
    let is_stretched = |key: &str| {
        log.runs
            .get(key)
            .is_some_and(|runs| runs.len() > 1 && may_be_stretched(runs, log, state))
    };
    if let Some((key, _)) = of_runs.first()
        && of_runs.iter().chain(&of_rows).all(|(key, _)| is_stretched(key))
    {
        return unknown(&format!(
            "job {key} ran again after the clocks had skipped ahead, and its first run may not have ended: add \
             finished to the table observe, and let the group key name the tick"
        ));
    }
    let (jobs, repeated) = match (state.sources.has_job_rows, &log.scan) {
        (true, None) => return unknown("the run ended before the effects were read"),
        (true, Some(Err(error))) => return unknown(&format!("failed to read the effects: {error}")),
        (true, _) if log.rows.is_empty() => return unknown("the command in [deploy.effects] printed no row"),
        (true, _) => (log.rows.len(), of_rows.len()),
        (false, _) if log.runs.is_empty() => return unknown("no job ran"),
        (false, _) => {
            if let Some(why) = sources.clone().find_map(|runs| doubt_about_keys(runs, state)) {
                return unknown(&why);
            }
            let jobs: BTreeSet<_> = sources.flat_map(|runs| runs.keys()).collect();
            let repeated: BTreeSet<_> = of_runs.iter().map(|(key, _)| *key).collect();
            (jobs.len(), repeated.len())
        }
    };
    // Rows show what became of each write.
    let writes = (!state.sources.has_job_rows).then_some(&state.writes);
    let doubt = writes.and_then(|writes| writes.doubt_about_jobs(&state.header.plan, &state.fault_log));
    if of_runs.is_empty()
        && let Some(why) = doubt
    {
        return unknown(&why);
    }
    let caveats = writes.map(|writes| writes.caveats_of_jobs()).unwrap_or_default();
    let (missed, gaps) = missed_ticks(log, state);
    let summary = format!(
        "{repeated} of {} ran more than once{caveats}{gaps}",
        count(jobs as u64, "job", "jobs")
    );
    let mut verdict = verdict(ONCE.name, summary, of_rows.into_iter().chain(of_runs).collect());
    verdict.measurements = vec![
        figure("jobs", jobs as f64, ""),
        figure("repeated jobs", repeated as f64, ""),
    ];
    verdict
        .measurements
        .extend(missed.map(|missed| figure("missed ticks", missed as f64, "")));
    verdict
}

/// Returns the time in which `run` certainly lasted.
fn span(run: &JobRun) -> Span<&JobRun> {
    Span {
        host: run.host,
        from: run.started.at.time,
        to: run.finished.unwrap_or(run.started).earliest,
        act: run,
    }
}

fn overlap(key: &str, crowd: &Crowd<&JobRun>, state: &State) -> Option<Anomaly> {
    let runs @ [first, second] = &crowd.spans.first_chunk()?.map(|span| span.act.clone());
    let end = first.finished?;
    let began = second.started.at;
    let lasted = second.finished.unwrap_or(second.started);
    if may_be_stretched(runs, state.jobs(), state) {
        return None;
    }
    let hosts = crowd.hosts();
    let title = format!("job {key} ran on {} and {} at the same time", first.host, second.host);
    let finish = format!("{} finished the job only now (#{}).", first.host, end.at.index);
    let story = vec![quote(first), quote(second), finish];
    let evidence = [first.started.at, began, end.at, lasted.at];
    let ended = end.at.time.min(second.finished.map_or(Nanos::MAX, |end| end.at.time));
    let found = fact(Guarantee::ExclusiveWork, title, story, &evidence, &hosts).lasting(began.time, ended);
    Some(found.of_kind(Kind::JobOverlap).judge_parts(repetitions(runs), state))
}

fn alone(log: &JobLog, state: &State) -> Verdict {
    if log.runs.values().flatten().all(|run| run.finished.is_none()) {
        let why = "no line matched finished with the key of a job that had started: correct the table observe";
        return state.no_evidence_verdict(ALONE.name, Guarantee::ExclusiveWork, why);
    }
    let found: Vec<_> = log
        .runs
        .iter()
        .filter_map(|(key, runs)| {
            let crowds = crowds(runs.iter().map(span).collect(), 1);
            let overlaps = crowds.iter().filter_map(|crowd| overlap(key, crowd, state));
            Some((key.as_str(), overlaps.min_by_key(Anomaly::rank)?))
        })
        .collect();
    let summary = match found.len() as u64 {
        0 => "no job ran on two hosts at the same time".to_string(),
        n => format!("{} on two hosts at the same time", count(n, "job ran", "jobs ran")),
    };
    verdict(ALONE.name, summary, found)
}
