//! The recording of one service, with its faults and its tracks.
use super::tracks::{Sample, Tracks};
use crate::init::inquiry::grants::Grant;
use crate::init::inquiry::recording::{Episode, View};
use splitbrain_core::{FaultKind, Name, Nanos};
use std::ops::Range;

#[derive(Clone, Copy)]
pub struct ServiceRecording<'a> {
    pub view: View<'a>,
    pub episodes: &'a [Episode],
    pub tracks: &'a Tracks,
}

/// Returns `true` if the fault ends the program of the leader.
pub fn ends_leader(episode: &Episode) -> bool {
    matches!(episode.kind, FaultKind::Kill | FaultKind::Terminate) && episode.target == episode.leader
}

/// Returns the start that the locks of all jobs or shards share.
pub fn family(key: &str) -> &str {
    key.split(|c: char| c.is_ascii_digit()).next().unwrap_or(key)
}

impl<'a> ServiceRecording<'a> {
    pub fn fault_free_until(self) -> Nanos {
        self.episodes
            .first()
            .map_or(self.view.now() + Nanos(1), |episode| episode.start)
    }

    /// Returns the times in which an old leader lived on. What it does then can be the bug that a run must find.
    pub fn doubtful_times(self) -> Vec<(Name, Range<Nanos>)> {
        let of_episode = |own: &Episode| {
            let ends =
                |episode: &&Episode| ends_leader(episode) && episode.leader == own.leader && episode.start >= own.start;
            let end = self
                .episodes
                .iter()
                .find(ends)
                .map_or(Nanos::MAX, |episode| episode.healed);
            (own.leader, own.start..end)
        };
        self.episodes.iter().map(of_episode).collect()
    }

    /// Returns `true` if the samples pass to another replica only with a fault, or with its healing.
    pub fn is_exclusive(self, samples: &[&Sample]) -> bool {
        let changes: Vec<_> = samples.windows(2).filter(|pair| pair[0].host != pair[1].host).collect();
        let causes = |time: Nanos| {
            let steps = self.episodes.iter().flat_map(|episode| [episode.start, episode.healed]);
            steps.filter(|step| *step < time).count()
        };
        changes.iter().enumerate().all(|(n, pair)| n < causes(pair[1].time))
    }

    /// Returns the locks that were kept until the first fault. The locks of past jobs can remain too, but new ones
    /// join them all the time.
    pub fn lasting_locks(self) -> Vec<&'a Grant> {
        let end = self.fault_free_until();
        let keys = self.view.recording.grants.lasting_keys(self.view.hosts, end);
        let held = self
            .view
            .grants()
            .filter(|grant| grant.is_held_at(end) && keys.contains(grant.key.as_str()));
        held.filter(|grant| !self.recurs(grant)).collect()
    }

    /// Returns `true` if locks like this one are granted again and again without a fault.
    pub fn recurs(self, grant: &Grant) -> bool {
        let end = self.fault_free_until();
        let own = family(&grant.key);
        let is_alike = |other: &&Grant| other.key == grant.key || (other.ttl.is_some() && other.key.starts_with(own));
        let fault_free = self.view.grants().take_while(|grant| grant.start.1 < end);
        let times: Vec<_> = fault_free.filter(is_alike).map(|grant| grant.start.1).collect();
        matches!(times[..], [first, .., last] if last - first > end - last)
    }
}
