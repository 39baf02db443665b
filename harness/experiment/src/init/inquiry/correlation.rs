//! Compares log lines with the grants of the lock server.
//!
//! The line of an election follows each grant of its lock, and nothing else. A word that a line shares with the
//! name of its lock is a key.
use super::grants::Grant;
use super::proof::Timeline;
use super::recording::{Episode, View};
use super::shapes::{Statements, shard_patterns};
use super::signal::{Lock, Reign, Signal};
use super::wording::words::{self, Rank};
use splitbrain_core::{Name, Nanos};
use std::collections::BTreeSet;

/// Most keys of which each one is compared with all lines.
const MAX_KEYS: usize = 16;

impl Lock {
    pub(super) fn of(grants: &[&Grant]) -> Lock {
        // The server tells the time that remains.
        let rounded = |ttl: Nanos| {
            let step = Nanos::millis(if ttl > Nanos::secs(10) { 500 } else { 100 });
            step * ttl.0.div_ceil(step.0)
        };
        Lock {
            keys: grants.iter().map(|grant| grant.key.clone()).collect(),
            ttl: grants.iter().filter_map(|grant| grant.ttl).max().map(rounded),
            expires: !grants.iter().any(|grant| grant.is_permanent),
        }
    }

    /// Returns `true` if the server has given one of the locks to another host during the fault.
    pub(super) fn has_moved(&self, view: View, episode: &Episode) -> bool {
        let mut own = view.grants().filter(|grant| self.keys.contains(&grant.key));
        own.any(|grant| {
            grant.holder != Some(episode.leader) && (episode.start..episode.healed).contains(&grant.start.1)
        })
    }
}

/// Returns `true` if at most one in ten is `false`.
fn nearly_all(results: impl Iterator<Item = bool>) -> bool {
    let (all, good) = results.fold((0, 0), |(all, good), result| (all + 1, good + usize::from(result)));
    good > 0 && good * 10 >= all * 9
}

/// Returns `true` if the lines follow the grants, and no grant lacks its line. The newest line may be under way.
fn correspond(lines: &[(Nanos, Name)], grants: &[&Grant], now: Nanos) -> bool {
    let has_line = |grant: &&Grant| lines.iter().any(|line| grant.explains(*line));
    let is_due = |grant: &&&Grant| has_line(grant) || grant.start.1 + Nanos::secs(2) < now;
    nearly_all(
        lines
            .iter()
            .map(|line| grants.iter().any(|grant| grant.explains(*line))),
    ) && nearly_all(grants.iter().filter(is_due).map(has_line))
}

/// Returns the lock whose grants begin the reigns of `signal`.
pub(super) fn lock_of(signal: &Signal, view: View) -> Option<Lock> {
    let timeline = Timeline::new(signal, view);
    if signal.has_keys() {
        let named = |reign: &Reign| {
            let mut grants = view.grants();
            grants.find(|grant| grant.explains((reign.start, reign.host)) && contains_word(&grant.key, &reign.key))
        };
        let grants: Vec<_> = timeline.reigns.iter().filter_map(named).collect();
        let keys: BTreeSet<_> = timeline.reigns.iter().map(|reign| &reign.key).collect();
        let is_named = nearly_all(timeline.reigns.iter().map(|reign| named(reign).is_some()));
        let lock = is_named
            .then(|| Lock::of(&grants))
            .or_else(|| unnamed_locks(&timeline, keys.len()));
        return lock.filter(|_| keys.len() > 1);
    }
    let starts = match (&signal.field, &signal.observe.elected) {
        (None, Some(elected)) => timeline.matches(elected),
        _ => timeline
            .reigns
            .chunk_by(|a, b| a.host == b.host)
            .map(|own| (own[0].start, own[0].host))
            .collect::<Vec<_>>(),
    };
    let keys: BTreeSet<_> = view.grants().map(|grant| &grant.key).collect();
    let of_key = |key: &String| view.grants().filter(|grant| grant.key == *key).collect::<Vec<_>>();
    let locks = keys.into_iter().take(MAX_KEYS).map(of_key);
    let fitting = locks.filter(|grants| correspond(&starts, grants, view.now()));
    fitting.map(|grants| Lock::of(&grants)).min_by_key(|lock| !lock.expires)
}

/// Returns the locks of keys that the server knows only by a number, if there is one lock and one grant for each.
fn unnamed_locks(timeline: &Timeline, keys: usize) -> Option<Lock> {
    let starts: Vec<_> = timeline.reigns.iter().map(|reign| (reign.start, reign.host)).collect();
    let grants: Vec<_> = timeline.view.grants().collect();
    let is_alike = grants.len().abs_diff(starts.len()) * 10 <= starts.len();
    let fits = timeline.signal.has_keys() && is_alike && correspond(&starts, &grants, timeline.view.now());
    Some(Lock::of(&grants)).filter(|lock| fits && lock.keys.len() == keys)
}

pub(super) fn contains_word(key: &str, word: &str) -> bool {
    let is_edge = |next: Option<char>, own: Option<char>| {
        next.zip(own)
            .is_none_or(|(a, b)| !a.is_alphanumeric() || a.is_numeric() != b.is_numeric())
    };
    key.match_indices(word).any(|(at, _)| {
        is_edge(key[..at].chars().next_back(), word.chars().next())
            && is_edge(key[at + word.len()..].chars().next(), word.chars().next_back())
    })
}

/// Returns the signals that the grants suggest, whatever their words are. `complete` can replace a signal without keys.
pub(super) fn signals(
    view: View,
    statements: &Statements,
    complete: impl Fn(&Signal) -> Option<Signal>,
) -> Vec<Signal> {
    let lasting = view.recording.grants.lasting_keys(view.hosts, view.now());
    let mut found = Vec::new();
    for example in statements.after_grants() {
        let shards = shard_patterns(example, &|_| true).into_iter().filter_map(|pattern| {
            let signal = Signal::of_lines(pattern, None, Rank::Stated);
            let is_lasting = |key: &&String| lasting.contains(key.as_str());
            (lock_of(&signal, view)?.keys.iter().filter(is_lasting).count() > 1).then_some(signal)
        });
        let single = statements.patterns_of(example).into_iter().filter_map(|pattern| {
            let rank = words::rank_election(&pattern).max(Rank::Related);
            let signal = Signal::of_lines(pattern, None, rank);
            let lock = lock_of(&signal, view)?;
            let is_kept = lock.keys.iter().all(|key| lasting.contains(key.as_str()));
            complete(&signal).or(is_kept.then_some(signal))
        });
        found.extend(shards.chain(single).next());
    }
    found
}
