//! Finds the clues in a job that ran twice.
//!
//! The line `finished` tells the cases apart: the first run was still going on, had been broken off, or was complete.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault, Job, SLACK};
use super::grants;
use super::requests;
use super::sequence::has_race_before;
use super::serial_numbers;
use splitbrain_core::steps::StepEvent;
use splitbrain_core::{Action, Anomaly, Body, FaultKind, Nanos, Severity};
use std::collections::BTreeMap;

/// Number of runs of one job that are read.
const MAX_RUNS: usize = 8;
const RESULTS: &str = "finished completed done succeeded built sent wrote paid issued posted charged processed";

/// Returns one clue for each repetition of the job whose line or rows are the evidence of an anomaly. If the program
/// has a leader, the reigns tell more than the jobs.
pub(super) fn clues(course: &Course, anomaly: &Anomaly) -> Vec<Clue> {
    let key_of = |index: &u64| match &course.run.events.get(*index as usize)?.body {
        Body::Job { key, .. } | Body::KeyEffects { key, .. } => Some(key),
        Body::Wrote(_, write) => write.job.as_ref(),
        _ => None,
    };
    // The evidence of an early turn has no job, or two.
    let keys = anomaly.evidence.iter().filter_map(key_of);
    let is_own = |key: &&String| course.plan.deploy.period.is_none() || keys.clone().all(|other| other == *key);
    let key = keys.clone().next().filter(is_own).filter(|_| course.shape.has_jobs());
    let Some(key) = key.filter(|_| !course.shape.has_leaders() && course.has_lock()) else {
        return Vec::new();
    };
    let runs: Vec<_> = course
        .jobs
        .iter()
        .filter(|job| job.key == *key)
        .take(MAX_RUNS)
        .collect();
    let explain = |first: &Job, second: &Job| {
        let is_violation = anomaly.severity == Severity::Violation;
        requests::without_server(course, [first.host, second.host], second.from, is_violation)
            .or_else(|| clue(course, first, second))
            .or_else(|| read_as_open(course, first, second))
    };
    runs.windows(2).filter_map(|pair| explain(pair[0], pair[1])).collect()
}

/// Returns for how long the worker of `job` has waited for a server, if this has lasted until the job. After a long
/// cut, TCP repeats a request so rarely that the wait outlasts the fault.
fn stall_before(course: &Course, job: &Job, other: &Job) -> Option<Nanos> {
    let hits = course.hits(job.host, course.start_of(job.host, job.from), job.from);
    let (_, cut) = hits.into_iter().rfind(|(effect, _)| *effect == Effect::Silence)?;
    let wait = cut.from + SLACK..job.from - course.share(20);
    let has_asked = |job: &Job| {
        course
            .steps
            .get(&job.host)
            .map(|own| own.iter().any(|step| wait.contains(&step.sent)))
    };
    let is_stalled = cut.duration() >= course.lease && !has_asked(job)? && has_asked(other)?;
    is_stalled.then(|| job.from - cut.from)
}

/// Returns the time at which a trial has paused the worker of `job` inside its lock, before the first line of the job.
fn frozen_in_lock(course: &Course, job: &Job) -> Option<Nanos> {
    let pauses = course
        .caught_steps
        .0
        .values()
        .filter(|catch| catch.fault.then == Some(FaultKind::Pause));
    let mut caught = pauses.filter_map(|catch| catch.caught.as_ref());
    let (_, at, _) = caught.find(|(host, at, _)| *host == job.host && at.time < job.from)?;
    let is_next = !course
        .jobs
        .iter()
        .any(|other| other.host == job.host && (at.time..job.from).contains(&other.from));
    is_next.then_some(at.time)
}

/// Returns how long the worker of `first` had a key in Redis, if that of `second` has set it only after its deletion.
fn deleted_claim(course: &Course, first: &Job, second: &Job) -> Option<Nanos> {
    let own = course.steps.get(&first.host)?;
    let other = course.steps.get(&second.host)?;
    let is_claim = |step: &StepEvent, job: &Job, key: &str| {
        let is_near = (job.from - SLACK..=job.from).contains(&step.sent);
        is_near && step.object() == key && step.command().starts_with("SET") && step.may_change()
    };
    let mut ends = own
        .iter()
        .filter(|step| step.command() == "DEL" && (first.from - SLACK..second.from).contains(&step.sent));
    let lasted = ends.find_map(|end| {
        let begin = own
            .iter()
            .rfind(|step| step.sent < end.sent && is_claim(step, first, end.object()))?;
        let next = other.iter().rfind(|step| is_claim(step, second, end.object()))?;
        (end.ended < next.sent).then(|| end.sent - begin.sent)
    });
    lasted.filter(|_| first.host != second.host && !has_race_before(course, second.from))
}

/// Returns a clue if the worker of `second` has read the object of the work, or has begun the transaction of this read,
/// before `first` was stored. No fault may have delayed either.
fn read_as_open(course: &Course, first: &Job, second: &Job) -> Option<Clue> {
    let write_of = |job: &Job| {
        let own = course.steps.get(&job.host)?;
        let position = own
            .iter()
            .rposition(|step| step.is_work && !step.is_commit() && step.sent <= job.from)?;
        Some((&own[position], &own[..position]))
    };
    let (stored, _) = write_of(first)?;
    let (write, earlier) = write_of(second)?;
    let earlier = earlier.iter().rev().take_while(|step| !step.is_work);
    let read = earlier
        .clone()
        .find(|step| step.reads && step.object() == write.object())?;
    let transaction = earlier.filter(|step| step.in_transaction && step.reads && read.in_transaction);
    let began = transaction.fold(read.sent, |began, step| began.min(step.sent));
    let is_undisturbed = |job: &Job| course.hits(job.host, began.min(stored.sent), second.from).is_empty();
    let clue = Clue {
        earlier: read.step.clone(),
        ..Clue::new(Fact::JobReadAsOpen, first.host).beside(second.host, Nanos::ZERO)
    };
    let is_race = first.host != second.host && began < stored.ended && second.from <= began + course.share(80);
    (is_race && is_undisturbed(first) && is_undisturbed(second)).then(|| clue.about(&first.key))
}

fn clue(course: &Course, first: &Job, second: &Job) -> Option<Clue> {
    if let Some(frozen) = frozen_in_lock(course, second).filter(|at| *at + course.share(50) <= first.from) {
        let late = second.finished.unwrap_or(second.from) - first.from;
        let clue = Clue::new(Fact::JobOutlivedLock, second.host).beside(first.host, late);
        return Some(clue.lasting(first.from - frozen).about(&first.key));
    }
    if let Some(clue) = serial_numbers::clue(course, first, second) {
        return Some(clue);
    }
    for (job, other) in [(first, second), (second, first)] {
        if let Some(time) = stall_before(course, job, other).filter(|_| course.shape.starting_write().is_some()) {
            let clue = Clue::new(Fact::JobWrittenAfterStall, job.host).beside(other.host, Nanos::ZERO);
            return Some(clue.lasting(time).about(&job.key));
        }
    }
    let gap = second.from - first.from;
    let hits = course.hits(first.host, first.from, second.from);
    let fact = of_clocks(course, first, second, &hits).or_else(|| match hits.is_empty() {
        true => undisturbed(course, first, second),
        // A write does not show when its job began or ended.
        false if course.shape.starting_write().is_some() => Some(Fact::JobRepeatedAfterFault),
        false if outlasts(first, second) => while_running(course, first, second, &hits),
        false => after_fault(course, first, second, &hits),
    });
    let is_fault_free = hits.is_empty()
        && matches!(
            fact,
            None | Some(Fact::JobRepeatedLate | Fact::JobsRanEverywhere | Fact::JobTakenAtOnce | Fact::KeptWriting)
        );
    let lock = grants::job_lock(course, first, second).or_else(|| deleted_claim(course, first, second));
    let has_timers = serial_numbers::may_be_ticks(course);
    let (fact, time) = match lock.filter(|_| is_fault_free && has_timers) {
        Some(lasted) => (Fact::JobLockEnded, lasted),
        None => (fact.filter(|fact| has_timers || *fact != Fact::JobRepeatedLate)?, gap),
    };
    let late = first.finished.unwrap_or_default() - second.from;
    Some(
        Clue::new(fact, first.host)
            .beside(second.host, late)
            .lasting(time)
            .about(&first.key),
    )
}

/// Returns `true` if `first` certainly went on after the start of `second`.
fn outlasts(first: &Job, second: &Job) -> bool {
    first.finished.is_some_and(|end| end > second.from + SLACK)
}

fn is_cut(effect: Effect) -> bool {
    matches!(effect, Effect::Silence | Effect::DeadConnections | Effect::Errors)
}

/// Explains a repetition on a host that has another time than the first worker, which nothing else has disturbed.
fn of_clocks(course: &Course, first: &Job, second: &Job, hits: &[(Effect, &Fault)]) -> Option<Fact> {
    let is_clock = |(effect, _): &(Effect, &Fault)| matches!(effect, Effect::ClockAhead | Effect::ClockBack);
    if first.host == second.host || !hits.iter().all(is_clock) {
        return None;
    }
    let active = || {
        course
            .faults
            .iter()
            .filter(|fault| fault.from <= second.from && first.from <= fault.to)
    };
    let offset = |job: &Job| {
        let own = active().filter_map(|fault| match &fault.action {
            Action::Clock { hosts, skew } if hosts.contains(&job.host) => Some(skew.offset.0),
            _ => None,
        });
        own.sum::<i64>()
    };
    let ahead = offset(second) - offset(first);
    let gap = second.from - first.from;
    if outlasts(first, second) {
        let seems_expired = gap.0.saturating_add_signed(ahead) >= course.lease.0;
        return (seems_expired && gap < course.share(80)).then_some(Fact::JobTakenByClock);
    }
    let is_asleep = |fault: &Fault| {
        matches!(&fault.action, Action::Pause { hosts } if hosts.contains(&second.host)) && fault.from <= first.from
    };
    (ahead < 0 || active().any(is_asleep)).then_some(Fact::JobRepeatedLate)
}

/// Explains the repetition of a job whose worker no fault has hit.
fn undisturbed(course: &Course, first: &Job, second: &Job) -> Option<Fact> {
    if course.shape.is_once() {
        return (first.host != second.host).then_some(Fact::JobRanAtEachStart);
    } else if is_race(course, first, second) {
        return Some(Fact::JobTakenAtOnce);
    } else if is_handed_out_again(course, first, second) {
        return Some(Fact::JobHandedOutAgain);
    } else if course.is_fault_free_until(second.from) {
        let is_running = first.finished.is_some_and(|end| end > second.from);
        return match is_running && second.from - first.from >= course.share(80) {
            true => Some(Fact::OutlivedLease),
            false if !repeats_most_without_fault(course) => None,
            false if has_race_before(course, second.from) => Some(Fact::JobsRacedFor),
            false => Some(Fact::JobsRanEverywhere),
        };
    }
    let is_late = |job: &Job| {
        let end = job
            .finished
            .filter(|end| *end - job.from > course.lease && job.from < first.from);
        end.is_some_and(|end| !course.hits(job.host, job.from, end).is_empty())
    };
    match course.jobs.iter().any(is_late) {
        true => Some(Fact::JobRepeatedAfterLateEnd),
        false => repeats_since_fault(course, first, second).then_some(Fact::KeptWriting),
    }
}

/// Returns `true` if workers that no fault has ever hit completed one job of a queue twice, at least a lease apart.
fn is_handed_out_again(course: &Course, first: &Job, second: &Job) -> bool {
    let is_fault_free = |job: &Job| course.hits(job.host, Nanos::ZERO, second.from).is_empty();
    serial_numbers::has_random_ids(course)
        && logs_only_results(course)
        && second.from - first.from >= course.share(80)
        && is_fault_free(first)
        && is_fault_free(second)
}

/// Returns `true` if two undisturbed hosts started a job at once, although they usually agree on who runs it.
fn is_race(course: &Course, first: &Job, second: &Job) -> bool {
    let is_fault_free = |since| {
        [first, second]
            .iter()
            .all(|job| course.hits(job.host, since, second.from).is_empty())
    };
    // An earlier fault can have left two schedulers, which repeat each job for a while.
    let is_alone = || {
        let others = || course.jobs.iter().filter(|job| job.key != first.key);
        let neighbours = [
            others().rfind(|job| job.from < first.from),
            others().find(|job| job.from > second.from),
        ];
        let ran_once = |job: &Job| course.jobs.iter().filter(|other| other.key == job.key).count() == 1;
        neighbours.into_iter().all(|job| job.is_some_and(ran_once))
    };
    // A job that has been repeated before has another flaw, which can also explain this.
    let is_new = !course
        .jobs
        .iter()
        .any(|job| job.key == first.key && !course.is_at_once(job.from, first.from) && job.from < first.from);
    first.host != second.host
        && is_new
        && course.is_at_once(first.from, second.from)
        && (is_fault_free(Nanos::ZERO) || (is_fault_free(first.from - course.notice()) && is_alone()))
        && !repeats_most_without_fault(course)
}

/// While a fault keeps a replica away or changes its time, even a job without any lock can run once.
fn repeats_most_without_fault(course: &Course) -> bool {
    let is_fault_free = |job: &&Job| {
        course
            .faults
            .iter()
            .all(|fault| job.from < fault.from || fault.to + SLACK < job.from)
    };
    repeats_most(course.jobs.iter().filter(is_fault_free))
}

/// Returns `true` if most jobs have run twice since the end of a fault of one of the two hosts, and not before it.
fn repeats_since_fault(course: &Course, first: &Job, second: &Job) -> bool {
    let hits = [first, second]
        .map(|job| course.hits(job.host, Nanos::ZERO, first.from))
        .concat();
    let split = |time: Nanos| course.jobs.split_at(course.jobs.partition_point(|job| job.from < time));
    hits.iter().any(|(_, fault)| {
        let before = split(fault.from).0;
        let after = split(fault.to + course.notice()).1;
        !before.is_empty() && !repeats_most(before) && repeats_most(after)
    })
}

/// Explains why a job lost its lock while it ran.
fn while_running(course: &Course, first: &Job, second: &Job, hits: &[(Effect, &Fault)]) -> Option<Fact> {
    let age = second.from - first.from;
    let find = |wanted| hits.iter().find(|(effect, _)| *effect == wanted);
    let stalls = |(effect, _): &(Effect, &Fault)| is_cut(*effect) || *effect == Effect::Paused;
    if find(Effect::LosesLock).is_some() {
        return Some(Fact::JobLockLost);
    } else if hits.iter().any(stalls) {
        return (age >= course.share(50)).then_some(Fact::JobOutlivedLock);
    }
    let (_, shutdown) = find(Effect::Terminated)?;
    // A lock that is much older than a lease has been renewed.
    let was_renewed = age > course.share(150) && second.from - shutdown.from < course.share(50);
    Some(match age < course.share(75) || was_renewed {
        true => Fact::JobRivalEarlyInShutdown,
        false => Fact::JobRivalLateInShutdown,
    })
}

/// Returns `true` if the words of the line `job` say that the work is done. No later fault has then interrupted it.
fn logs_only_results(course: &Course) -> bool {
    let signal = course
        .plan
        .deploy
        .judged_signal()
        .filter(|signal| signal.finished.is_none());
    let pattern = signal.and_then(|signal| signal.job.as_deref()).unwrap_or_default();
    let is_result = |word: &str| RESULTS.split(' ').any(|result| word.eq_ignore_ascii_case(result));
    pattern
        .split(|character: char| !character.is_alphabetic())
        .any(is_result)
}

/// Explains the repetition of a job that a fault has broken off, or that had ended.
fn after_fault(course: &Course, first: &Job, second: &Job, hits: &[(Effect, &Fault)]) -> Option<Fact> {
    let has = |wanted: fn(Effect) -> bool| {
        let is_in_job = |fault: &Fault| first.finished.is_none_or(|end| fault.from <= end + SLACK);
        hits.iter().any(|(effect, fault)| wanted(*effect) && is_in_job(fault))
    };
    let has_ends = course.shape.has_job_ends();
    let is_broken_off = has_ends && first.finished.is_none();
    let has_restarted = course.start_of(first.host, second.from + course.lease) > first.from;
    let began_cut_off = |job: &Job| {
        let hits = course.hits(job.host, job.from, job.from);
        hits.iter()
            .any(|(effect, _)| matches!(effect, Effect::Silence | Effect::Errors))
    };
    let is_isolated = matches!(hits, [(Effect::Silence, fault)] if course.effect(fault, second.host).is_none());
    Some(match () {
        () if logs_only_results(course) => Fact::JobRepeatedAfterFault,
        () if has(|effect| effect == Effect::Killed) => Fact::JobInterrupted,
        // A paused worker keeps its lock for a while.
        () if has(|effect| effect == Effect::Paused) && second.from - first.from >= course.share(50) => {
            Fact::JobInterrupted
        }
        () if first.finished.is_none() && has(|effect| effect == Effect::Terminated) => Fact::JobInterrupted,
        () if is_broken_off && has(is_cut) && !has_restarted => Fact::JobNotRecorded,
        () if is_broken_off && (has_restarted || second.finished.is_some()) => Fact::JobInterrupted,
        // Such a run may have had no lock at all.
        () if began_cut_off(first) || began_cut_off(second) => return None,
        () if has_ends && has(is_cut) => Fact::JobNotRecorded,
        () if !has_ends && is_isolated => Fact::JobInterrupted,
        () if matches!(hits, [(Effect::LosesLock, _)]) && !repeats_most(&course.jobs) => Fact::JobLockLost,
        () => Fact::JobRepeatedAfterFault,
    })
}

fn repeats_most<'a>(jobs: impl IntoIterator<Item = &'a Job>) -> bool {
    let mut hosts = BTreeMap::<&str, Vec<_>>::new();
    jobs.into_iter()
        .for_each(|job| hosts.entry(&job.key).or_default().push(job.host));
    let repeated = hosts.values().filter(|own| own.iter().any(|host| *host != own[0]));
    repeated.count() * 2 > hosts.len()
}
