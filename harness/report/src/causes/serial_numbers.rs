//! Finds the clues in a repeated job whose key is a serial number, such as that of an invoice.
//!
//! No timer gives a replica such a key, so it cannot arrive late for it. It has held the number for too long, or the
//! counter has gone back.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Job};
use splitbrain_core::{Action, Name, Nanos};

/// Returns the first key, if the jobs are numbered from the start of the run. Each worker can be the first to finish.
fn first_number<'a>(course: &'a Course) -> Option<&'a str> {
    let first = course
        .jobs
        .iter()
        .take(course.candidates().count())
        .find(|job| job.key == "0" || job.key == "1")?;
    let are_numbers = course.jobs.iter().all(|job| job.key.parse::<u64>().is_ok());
    are_numbers.then_some(first.key.as_str())
}

pub(super) fn has_random_ids(course: &Course) -> bool {
    let is_uuid = |key: &str| {
        key.len() == 36
            && key
                .chars()
                .all(|character| character == '-' || character.is_ascii_hexdigit())
    };
    course.jobs.iter().all(|job| is_uuid(&job.key))
}

/// Returns `false` for serial numbers and for random ids, which no replica can take from its own timer.
pub(super) fn may_be_ticks(course: &Course) -> bool {
    first_number(course).is_none() && !has_random_ids(course)
}

pub(super) fn clue(course: &Course, first: &Job, second: &Job) -> Option<Clue> {
    let start = first_number(course)?;
    let (first, second) = origin(course, first).unwrap_or((first, second));
    let clue = restart(course, start, first, second).or_else(|| pause(course, first, second));
    clue.or_else(|| clock(course, first, second))
}

/// Returns the two runs of the lowest number, if the numbers just below that of `job` were repeated too. A counter that
/// has gone back repeats all later numbers, whoever takes them.
fn origin<'a>(course: &'a Course, job: &Job) -> Option<(&'a Job, &'a Job)> {
    let repetition = |number: u64| {
        let mut runs = course.jobs.iter().filter(|job| job.key.parse() == Ok(number));
        runs.next().zip(runs.next())
    };
    (0..job.key.parse().ok()?).rev().map_while(repetition).last()
}

fn restart(course: &Course, start: &str, first: &Job, second: &Job) -> Option<Clue> {
    let again = course
        .jobs
        .iter()
        .rfind(|job| job.key == start && job.from <= second.from)?;
    let mut between = course
        .faults
        .iter()
        .filter(|fault| (first.from..again.from).contains(&fault.from));
    let is_replica = |host: Name| course.candidates().any(|candidate| candidate == host);
    let kill = between
        .find(|fault| matches!(&fault.action, Action::Kill { hosts, .. } if !hosts.iter().copied().any(is_replica)))?;
    Some(Clue::new(Fact::NumbersRestarted, second.host).about(&kill.description))
}

fn pause(course: &Course, first: &Job, second: &Job) -> Option<Clue> {
    let hits = course.hits(second.host, first.from, first.from);
    let (_, pause) = hits.into_iter().find(|(effect, _)| *effect == Effect::Paused)?;
    let is_soon = second.from <= pause.to + course.notice();
    let clue = Clue::new(Fact::JobOutlivedLock, second.host).beside(first.host, second.from - first.from);
    (is_soon && first.host != second.host).then(|| clue.lasting(first.from - pause.from).about(&first.key))
}

fn clock(course: &Course, first: &Job, second: &Job) -> Option<Clue> {
    let is_ahead = |job: &Job| {
        let hits = course.hits(job.host, job.from, job.from);
        hits.iter().any(|(effect, _)| *effect == Effect::ClockAhead)
    };
    let (ahead, other) = match (is_ahead(first), is_ahead(second)) {
        (true, false) => (first, second),
        (false, true) => (second, first),
        _ => return None,
    };
    let gap = second.from - first.from;
    let clue = Clue::new(Fact::NumberTakenByClock, ahead.host).beside(other.host, Nanos::ZERO);
    (gap < course.share(50)).then(|| clue.lasting(gap).about(&first.key))
}
