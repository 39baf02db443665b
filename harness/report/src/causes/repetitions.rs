//! Finds the clues in a job that ran twice.
//!
//! The line `finished` tells the cases apart: the first run was still going on, had been broken off, or was complete.
use super::clue::{Clue, Figure, Harm, Hit, Incident, Sign};
use super::course::{Course, SLACK};
use super::requests::{self, is_claim};
use splitbrain_analysis::activity::JobRun;
use splitbrain_analysis::election_locks::began;
use splitbrain_analysis::grants::Grant;
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::steps::StepEvent;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Anomaly, Body, Event, FaultKind, Name, Nanos};

/// Number of repetitions of one job that are read.
const MAX_REPETITIONS: usize = 7;

fn start(run: &JobRun) -> Nanos {
    run.started.at.time
}

fn is_repeated(runs: &[JobRun]) -> bool {
    runs.iter().any(|run| run.host != runs[0].host)
}

/// Returns one incident for each repetition of the job whose lines, writes or rows are the evidence of `anomaly`.
pub(super) fn incidents<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Vec<Incident<'a>>> {
    let key_of = |event: &'a Event| match &event.body {
        Body::Job { key, .. } | Body::KeyEffects { key, .. } => Some(key),
        Body::Wrote(_, write) => write.job.as_ref(),
        _ => None,
    };
    let key = course.evidence(anomaly).into_iter().find_map(key_of)?;
    // If the program has a leader, the reigns tell more than the jobs.
    let is_pool = course.has_lock() && course.sources.leader.is_none();
    let runs = course.jobs.get(key).filter(|runs| is_pool && runs.len() > 1)?;
    // A counter that has gone back repeats all later numbers, whoever takes them.
    let previous = key.parse::<u64>().ok().and_then(|number| number.checked_sub(1));
    let previous = previous.and_then(|number| course.jobs.get(&number.to_string()));
    if first_number(course).is_some() && previous.is_some_and(|runs| runs.len() > 1) {
        return Some(Vec::new());
    }
    let incident = |count| repetition(course, key, &runs[..count]);
    Some((2..=runs.len()).take(MAX_REPETITIONS).map(incident).collect())
}

/// Returns the clues of the last two of `runs`.
fn repetition<'a>(course: &Course<'a>, key: &str, runs: &[JobRun]) -> Incident<'a> {
    let [earlier @ .., first, second] = runs else {
        return Vec::new();
    };
    let from = start(first);
    let to = start(second);
    let finished = first.finished.map(|moment| moment.at.time);
    let is_running = finished.is_some_and(|end| end > to + SLACK);
    let first_fault = course.hits(first.host, from, to).first().map(|hit| hit.from);
    // After a long cut, TCP repeats a request so rarely that the wait outlasts the fault.
    let stalled_since = |host| {
        let mut hits = course.hits(host, Nanos::ZERO, to).into_iter();
        hits.find(|hit| from <= hit.fault.acts_until())
            .map(|hit| hit.to.min(from))
    };
    let lock = lock_time(course, first, second);
    let was_complete = finished
        .zip(first_fault)
        .is_some_and(|(end, fault)| end + SLACK < fault);
    // A server that has just been started again does not serve at once.
    let lacks_server = |host: Name| {
        let mut hits = course.hits(host, from - course.lease, to).into_iter();
        hits.any(|hit| hit.fault.kills() && !hit.fault.action.hosts().contains(&host))
    };
    let is_calm = [first.host, second.host]
        .into_iter()
        .all(|host| stalled_since(host).is_none() && !lacks_server(host));
    let has_raced_for_work = !requests::race_before(course, to + SLACK, true).is_empty();
    let has_former_worker_written = earlier.iter().any(|run| has_changed_claim(course, run, first, to));
    let clue = Clue::new(Harm::FirstRun, first.host, from, to)
        .beside(second.host)
        .about(key)
        .measure(Figure::Age, to - from)
        .measure(Figure::Lock, lock)
        .measure(Figure::Overlap, finished.map(|end| end - to))
        .note(Sign::StillRunning, is_running)
        .note(Sign::BrokenOff, course.sources.has_job_ends && finished.is_none())
        .note(Sign::Complete, was_complete)
        .note(
            Sign::Restarted,
            course.has_restarted(first.host, from, to + course.lease),
        )
        .note(Sign::Calm, is_calm)
        .note(Sign::PassedOn, lock.is_some())
        .note(Sign::CameLate, has_come_late(course, first, second))
        .note(Sign::Exception, earlier.is_empty() && stands_alone(course, key, from))
        .note(Sign::Raced, !requests::race_before(course, to, false).is_empty())
        .note(Sign::RacedForWork, has_raced_for_work)
        .note(Sign::FormerWorkerWrote, has_former_worker_written)
        .note(Sign::CounterRestarted, has_counter_restarted(course, from, to));
    let mut of_second = clue
        .clone()
        .beside(first.host)
        .note(Sign::StoppedInLock, was_frozen_in_lock(course, second));
    of_second.harm = Harm::SecondRun;
    of_second.host = second.host;
    let mut clues = course.with_faults(clue, (from, to), to);
    // A worker that repeats its own job was not overtaken by a rival.
    if first.host != second.host {
        clues.extend(course.with_faults(of_second, (stalled_since(second.host).unwrap_or(from), to), to));
    }
    requests::observe(course, clues, to)
}

/// Returns `true` if the second worker was asleep at the first run, or its clock was behind that of the first worker.
/// Any offset counts, because a lock for one tick can be very short.
fn has_come_late(course: &Course, first: &JobRun, second: &JobRun) -> bool {
    let hits_of = |run: &JobRun| {
        let is_own = |hit: &&Hit| hit.fault.action.hosts().contains(&run.host);
        let is_active = |hit: &&Hit| hit.from <= start(second) && start(first) <= hit.to;
        course
            .faults
            .iter()
            .filter(is_own)
            .filter(is_active)
            .collect::<Vec<_>>()
    };
    let offset = |run| hits_of(run).into_iter().map(Hit::clock_offset).sum::<i64>();
    let was_asleep = |hit: &&Hit| hit.effect == Effect::Pause && hit.from <= start(first);
    first.host != second.host && (offset(second) < offset(first) || hits_of(second).iter().any(was_asleep))
}

/// Returns `true` if the jobs directly before and after the one that began at `time` ran once. An earlier fault can
/// have left two schedulers, which repeat each job for a while.
fn stands_alone(course: &Course, key: &str, time: Nanos) -> bool {
    let others = course
        .jobs
        .iter()
        .filter(|(other, _)| *other != key)
        .map(|(_, runs)| runs);
    let (earlier, later): (Vec<_>, Vec<_>) = others.partition(|runs| start(&runs[0]) < time);
    let previous = earlier.into_iter().max_by_key(|runs| start(&runs[0]));
    let next = later.into_iter().min_by_key(|runs| start(&runs[0]));
    course.is_fault_free_until(time)
        || [previous, next]
            .iter()
            .all(|runs| runs.is_some_and(|runs| runs.len() == 1))
}

/// While a fault keeps a replica away or changes its time, even a job without any lock can run once.
pub(super) fn repeat_mostly(course: &Course) -> bool {
    let is_outside = |runs: &[JobRun]| course.is_calm(start(&runs[0]) - SLACK, start(&runs[runs.len() - 1]));
    let jobs = course.jobs.values().filter(|runs| is_outside(runs));
    jobs.clone().filter(|runs| is_repeated(runs)).count() * 2 > jobs.count()
}

/// Returns the runs of the first job, if the jobs are numbered from the start of the run.
pub(super) fn first_number<'a>(course: &'a Course) -> Option<&'a Vec<JobRun>> {
    let are_numbers = course.jobs.keys().all(|key| key.parse::<u64>().is_ok());
    let runs = course.jobs.get("0").or(course.jobs.get("1"))?;
    let earlier = course.jobs.values().filter(|other| start(&other[0]) < start(&runs[0]));
    // Each worker can be the first to finish.
    (are_numbers && earlier.count() < course.candidates.len()).then_some(runs)
}

/// Returns `false` for serial numbers and for random ids, which no replica can take from its own timer.
pub(super) fn may_be_ticks(course: &Course) -> bool {
    let is_uuid = |key: &String| key.len() == 36 && key.chars().all(|digit| digit == '-' || digit.is_ascii_hexdigit());
    first_number(course).is_none() && !course.jobs.keys().all(is_uuid)
}

/// Returns `true` if the first number was issued again after a server had crashed.
fn has_counter_restarted(course: &Course, from: Nanos, to: Nanos) -> bool {
    let again = first_number(course).and_then(|runs| runs.iter().map(start).rfind(|at| *at <= to));
    let is_of_server = |hit: &Hit| {
        hit.fault
            .action
            .hosts()
            .iter()
            .all(|host| !course.candidates.contains(host))
    };
    let mut kills = course
        .faults
        .iter()
        .filter(|hit| hit.effect == Effect::Kill && is_of_server(hit));
    again.is_some_and(|again| kills.any(|kill| (from..again).contains(&kill.from)))
}

/// Returns `true` if a trial has paused the worker inside its lock, before the first line of `run`.
fn was_frozen_in_lock(course: &Course, run: &JobRun) -> bool {
    let work = course.work_of(run.host);
    let previous = work.iter().rfind(|at| **at < start(run)).copied().unwrap_or_default();
    let pauses = course
        .caught_steps
        .0
        .values()
        .filter(|catch| catch.fault.then == Some(FaultKind::Pause));
    let mut caught = pauses.filter_map(|catch| catch.caught.as_ref());
    caught.any(|caught| caught.host == run.host && (previous..start(run)).contains(&caught.at.time))
}

/// Returns the changes with which the worker has claimed `run`.
fn claims<'a>(course: &'a Course, run: &JobRun) -> impl Iterator<Item = &'a StepEvent> {
    let period = start(run) - SLACK..=start(run);
    let own = course.steps_of(run.host).iter();
    own.filter(move |step| is_claim(step) && period.contains(&step.sent))
}

/// Returns `true` if the worker of `former` has changed the object that `run` had claimed, before `time`. Its usual
/// search for work sends the same request as the claim, and does not count.
fn has_changed_claim(course: &Course, former: &JobRun, run: &JobRun, time: Nanos) -> bool {
    let is_foreign = |step: &StepEvent| {
        let mut own = claims(course, run)
            .filter(|claim| claim.object() == step.object())
            .peekable();
        own.peek().is_some() && own.all(|claim| claim.step != step.step)
    };
    let mut changes = course.steps_of(former.host).iter().filter(|step| is_claim(step));
    former.host != run.host && changes.any(|step| (start(run)..time).contains(&step.sent) && is_foreign(step))
}

/// Returns how long the lock of `first` lasted, if `second` got the same lock after its end.
fn lock_time(course: &Course, first: &JobRun, second: &JobRun) -> Option<Nanos> {
    let grants = course.grants.grants();
    let is_for = |grant: &Grant, run: &JobRun| {
        grant.holder == Some(run.host) && began(grant) <= start(run) + SLACK && start(run) <= grant.from().time + SLACK
    };
    let of_grant = |early: &Grant| {
        let (at, end) = early.end()?;
        let follows = |late: &Grant| (late.server, late.key()) == (early.server, early.key()) && late.from() > *at;
        let ttl = if end.change == LockChange::Expired {
            early.events[0].1.ttl
        } else {
            None
        };
        let is_passed_on = is_for(early, first) && grants.iter().any(|late| is_for(late, second) && follows(late));
        is_passed_on.then(|| ttl.unwrap_or(at.time - end.age - began(early)))
    };
    // No witness sees a key that lasts only for some milliseconds.
    let of_requests = |claim: &StepEvent| {
        let again = claims(course, second).filter(|again| again.step == claim.step).last()?;
        let mut later = course.steps_of(first.host).iter().filter(|step| step.sent > claim.sent);
        let end = later.find(|step| is_claim(step) && step.object() == claim.object())?;
        (end.command() == "DEL" && end.ended < again.sent && first.host != second.host).then(|| end.sent - claim.sent)
    };
    grants
        .iter()
        .find_map(of_grant)
        .or_else(|| claims(course, first).find_map(of_requests))
}
