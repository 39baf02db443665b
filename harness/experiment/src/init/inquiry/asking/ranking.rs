//! Ranks the tracks by how the replicas share them. Words only break ties.
//!
//! The program can have a bug. What has occurred twice therefore comes first, and what cannot occur twice comes late.
use super::activity::{Activity, Behaviour, READS};
use super::scene::{Scene, family};
use super::tracks::Sample;
use super::ways::takes_turns;
use splitbrain_systems::definitions::discovery::words;
use std::collections::BTreeSet;

/// Number of jobs that are compared between two activities.
const COMPARED: usize = 5;

/// Returns `true` if a later line names the same jobs. `own` then creates or begins a job, or counts its attempts. A
/// correct program repeats these after a crash. A line that says "finished" ends a job instead of replacing its start.
fn is_attempt(own: &Activity, all: &[Activity]) -> bool {
    let is_result = |it: &&Activity| {
        let pattern = it.track.regex.as_str();
        let is_other = words::names_end(pattern) || words::is_about_election(pattern);
        it.id != own.id
            && it.track.is_line
            && !it.track.is_variant
            && it.behaviour == own.behaviour
            && it.is_convincing()
            && !is_other
    };
    let is_weak = own.track.is_line || own.track.example().starts_with("INCR ");
    let Some(jobs) = own.values.first().filter(|_| is_weak && own.is_pooled()) else {
        return false;
    };
    let follows = |&(later, value): &(&Sample, &str)| {
        let start = jobs.seen.iter().find(|it| it.1 == value);
        start.is_some_and(|(start, _)| !own.track.is_line || start.time < later.time)
    };
    let mut results = all.iter().filter(is_result).filter_map(|it| it.values.first());
    results.any(|it| it.seen.iter().take(COMPARED).all(follows))
}

/// Returns all activities, the best one first.
pub(super) fn ranked(scene: Scene<'_>) -> Vec<Activity<'_>> {
    // The name of a lock is a path, or it begins with that of its table.
    let names = scene.view.grants().map(|it| family(&it.key));
    let names = names.map(|name| name.split('/').next().filter(|it| !it.is_empty()).unwrap_or(name));
    let locks = BTreeSet::from_iter(names.filter(|name| name.len() > 2));
    let mut all = Vec::from_iter((0..scene.tracks.all.len()).filter_map(|id| Activity::new(id, scene, &locks)));
    // Only the holder sends the variant of a statement that renews its lock.
    let locking = Vec::from_iter(
        all.iter()
            .filter(|it| it.is_locking && !it.track.is_variant)
            .map(|it| it.track),
    );
    for variant in all.iter_mut().filter(|it| it.track.is_variant) {
        let example = variant.track.example();
        variant.is_locking |= locking.iter().any(|it| it.regex.is_match(example));
    }
    for position in 0..all.len() {
        all[position].is_turn = takes_turns(&all[position], &all, scene);
    }
    let attempts = BTreeSet::from_iter(all.iter().filter(|it| is_attempt(it, &all)).map(|it| it.id));
    all.sort_by_cached_key(|it| {
        let (track, example) = (it.track, it.track.example());
        let tier = match it.behaviour {
            _ if it.is_error => Behaviour::Passing,
            own if it.is_locking => own.max(Behaviour::Once),
            _ if it.is_turn => Behaviour::Pool,
            own => own.max(Behaviour::Pool),
        };
        let source = (
            !track.is_line && READS.is_match(example),
            attempts.contains(&it.id),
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
        let is_robust = track.adds() == it.is_turn;
        let kind = (it.twice().is_none(), tier, it.is_locking, source, is_robust);
        let is_single = it.twice().is_some_and(|own| track.slots()[own.slot].is_whole);
        // Without a lasting lock, the replica whose timer is first can look like a leader.
        let is_doubtful = it.behaviour == Behaviour::Moves && it.locks(scene).is_empty();
        (kind, is_doubtful, it.behaviour, is_single, words, it.samples[0].time)
    });
    all
}
