//! Orders all candidates for a plan, the best one first. The trial, the list of the question and the automatic choice
//! take them in this order. Each sort is stable.
//!
//! - Signals of an election: by the grants of the lock server, and then by their words.
//! - Work: by how the replicas share it. Words only break ties.
//! - Jobs of a schedule: by their words.
use super::correlation::lock_of;
use super::recording::View;
use super::signal::{Lock, Signal};
use super::wording::words::{self, Rank};
use super::work::activity::{Activity, Behaviour, READS};
use super::work::service_recording::{ServiceRecording, family};
use super::work::tracks::Sample;
use super::work::ways::takes_turns;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Number of jobs that are compared between two activities.
const COMPARED: usize = 5;

/// Orders signals by their words. A field is better than a line of the same rank, because it also shows the step-down.
pub(super) fn sort_by_words(signals: &mut [Signal]) {
    signals.sort_by_key(|signal| Reverse((signal.rank, signal.field.is_some(), signal.is_released)));
}

/// Sets the lock of each signal, and orders them by what the server confirms: all of its locks, then one, then none.
pub(super) fn sort_by_grants(signals: &mut [Signal], view: View) {
    for signal in signals.iter_mut() {
        signal.lock = lock_of(signal, view);
    }
    let released = signals.iter().filter(|signal| signal.is_released);
    let passed: BTreeSet<_> = released
        .flat_map(|signal| &signal.lock)
        .flat_map(|lock| lock.keys.clone())
        .collect();
    signals.sort_by_key(|signal| {
        let is_asked = signal.library.is_some() && signal.field.is_some();
        let is_stated = signal.rank >= Rank::Stated;
        let locks = signal.lock.as_ref().map_or(0, |lock| lock.keys.len().min(2));
        let kind = (locks > 0).then_some((is_stated, signal.field.is_some()));
        // If a lock is released, a signal without the release is worse.
        let is_kept = |lock: &Lock| lock.keys.is_disjoint(&passed);
        let kind = kind.map(|kind| (signal.is_released || signal.lock.as_ref().is_some_and(is_kept), kind));
        Reverse((is_asked, locks, kind))
    });
}

/// Orders the signals that a trial has dropped, each with its reason.
pub(super) fn sort_dropped(dropped: &mut [(Signal, String)], view: View) {
    dropped.sort_by_key(|(signal, _)| Reverse((signal.rank, signal.reigns(view).len())));
}

/// Orders the statements that follow each tick of a schedule. One about the lock or about a skip is the worst, and one
/// about the end of the job is the next.
pub(super) fn sort_jobs<T>(statements: &mut [T], message_of: impl Fn(&T) -> String) {
    statements.sort_by_cached_key(|statement| {
        let message = message_of(statement);
        let is_no_job = words::is_about_election(&message) || words::names_skip(&message);
        (is_no_job, words::names_end(&message))
    });
}

/// Returns `true` if a later line names the same jobs. `own` then creates or begins a job, or counts its attempts. A
/// correct program repeats these after a crash. It may also repeat a write that only sets a value, such as the time of
/// the next job. A line that says "finished" ends a job instead of replacing its start.
fn is_attempt(own: &Activity, all: &[Activity]) -> bool {
    let is_result = |activity: &&Activity| {
        let pattern = activity.track.regex.as_str();
        let is_other = words::names_end(pattern) || words::is_about_election(pattern);
        activity.id != own.id
            && activity.track.is_line
            && !activity.track.is_variant
            && activity.behaviour == own.behaviour
            && activity.is_convincing()
            && !is_other
    };
    // Beside the lines of its jobs, a script that all workers call in turn belongs to their queue.
    if own.is_turn && own.track.example().starts_with("EVAL") {
        return all
            .iter()
            .any(|line| line.track.is_line && line.is_pooled() && line.is_convincing());
    }
    let is_weak = !own.track.adds() || own.track.example().starts_with("INCR ");
    let Some(jobs) = own.values.first().filter(|_| is_weak && own.is_pooled()) else {
        return false;
    };
    let follows = |&(later, value): &(&Sample, &str)| {
        let start = jobs.seen.iter().find(|sighting| sighting.1 == value);
        start.is_some_and(|(start, _)| !own.track.is_line || start.time < later.time)
    };
    let mut results = all
        .iter()
        .filter(is_result)
        .filter_map(|activity| activity.values.first());
    results.any(|values| values.seen.iter().take(COMPARED).all(follows))
}

/// Returns all activities, the best one first.
///
/// The program can have a bug. What has occurred twice therefore comes first, and what cannot occur twice comes late.
pub(super) fn activities(service_recording: ServiceRecording<'_>) -> Vec<Activity<'_>> {
    // The name of a lock is a path, or it begins with that of its table.
    let names = service_recording.view.grants().map(|grant| family(&grant.key));
    let names = names.map(|name| {
        name.split('/')
            .next()
            .filter(|segment| !segment.is_empty())
            .unwrap_or(name)
    });
    let locks: BTreeSet<_> = names.filter(|name| name.len() > 2).collect();
    let mut all: Vec<_> = (0..service_recording.tracks.all.len())
        .filter_map(|id| Activity::new(id, service_recording, &locks))
        .collect();
    // Only the holder sends the variant of a statement that renews its lock.
    let locking: Vec<_> = all
        .iter()
        .filter(|activity| activity.is_locking && !activity.track.is_variant)
        .map(|activity| activity.track)
        .collect();
    for variant in all.iter_mut().filter(|activity| activity.track.is_variant) {
        let example = variant.track.example();
        variant.is_locking |= locking.iter().any(|track| track.regex.is_match(example));
    }
    for position in 0..all.len() {
        all[position].is_turn = takes_turns(&all[position], &all, service_recording);
    }
    let attempts: BTreeSet<_> = all
        .iter()
        .filter(|activity| is_attempt(activity, &all))
        .map(|activity| activity.id)
        .collect();
    all.sort_by_cached_key(|activity| {
        let track = activity.track;
        let example = activity.track.example();
        let tier = match activity.behaviour {
            _ if activity.is_error => Behaviour::Passing,
            own if activity.is_locking => own.max(Behaviour::Once),
            _ if activity.is_turn => Behaviour::Pool,
            own => own.max(Behaviour::Pool),
        };
        let source = (
            !track.is_line && READS.is_match(example),
            attempts.contains(&activity.id),
            track.is_line,
            track.is_variant,
        );
        let pattern = track.regex.as_str();
        // A job that was queued once can still run twice.
        let words = (
            words::is_about_election(pattern),
            track.is_line && words::names_queueing(pattern),
        );
        // A repetition harms what adds, and an overlap what overwrites.
        let is_robust = track.adds() == activity.is_turn;
        let kind = (activity.twice().is_none(), tier, activity.is_locking, source, is_robust);
        let is_single = activity.twice().is_some_and(|own| track.slots()[own.slot].is_whole);
        // Without a lasting lock, the replica whose timer is first can look like a leader.
        let is_doubtful = activity.behaviour == Behaviour::Moves && activity.locks(service_recording).is_empty();
        (
            kind,
            is_doubtful,
            activity.behaviour,
            is_single,
            words,
            activity.samples[0].time,
        )
    });
    all
}
