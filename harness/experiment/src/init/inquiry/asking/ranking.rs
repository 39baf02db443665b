//! Ranks the tracks by how the replicas share them. Words only break ties.
//!
//! The program can have a bug. What has occurred twice therefore comes first, and what cannot occur twice comes late.
use super::activity::{Activity, Behaviour, READS};
use super::scene::{Scene, family};
use super::ways::takes_turns;
use splitbrain_definitions::discovery::words;
use std::collections::BTreeSet;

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
