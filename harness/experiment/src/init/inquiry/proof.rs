//! Tests a signal against the faults of a recording.
use super::recording::{Episode, View};
use super::result::Failover;
use super::signal::{Reign, Signal};
use super::wording::words::Rank;
use splitbrain_core::{FaultKind, Name, Nanos};
use splitbrain_systems::definitions::signal::compile;
use std::ops::Range;

/// Difference between the delays with which the observations of two hosts arrive.
pub(super) const TOLERANCE: Nanos = Nanos::millis(700);
/// An old leader that has worked this shortly before the end of an episode has not stopped.
const RECENT: Nanos = Nanos::secs(5);

/// The reigns of a signal, and what follows from them.
pub(super) struct Timeline<'a> {
    pub signal: &'a Signal,
    pub view: View<'a>,
    pub reigns: Vec<Reign>,
}

impl<'a> Timeline<'a> {
    pub fn new(signal: &'a Signal, view: View<'a>) -> Timeline<'a> {
        let reigns = signal.reigns(view);
        Timeline { signal, view, reigns }
    }

    /// Returns the newest reign, if the replicas take turns or if it still lasts.
    pub fn leader(&self) -> Option<&Reign> {
        self.reigns
            .iter()
            .rev()
            .find(|reign| reign.is_open() || self.signal.is_released)
    }

    fn held_at(&self, host: Name, time: Nanos) -> impl Iterator<Item = &Reign> {
        self.reigns
            .iter()
            .filter(move |reign| reign.host == host && reign.start <= time && time <= reign.end)
    }

    /// Returns the first reign that another host began because of the fault.
    pub fn successor(&self, episode: &Episode) -> Option<&Reign> {
        let is_freed = |key: &str| {
            self.held_at(episode.leader, episode.start)
                .any(|reign| reign.key == key)
        };
        self.reigns.iter().find(|reign| {
            (episode.start..episode.healed).contains(&reign.start)
                && reign.host != episode.leader
                && ((self.signal.is_released && !self.signal.has_keys()) || is_freed(&reign.key))
        })
    }

    /// Returns the time at which the old leader showed that it had lost all that it led at the start of the fault.
    pub fn step_down(&self, episode: &Episode) -> Nanos {
        let ends = self.held_at(episode.leader, episode.start).map(|reign| reign.end);
        ends.max().unwrap_or(episode.start)
    }

    pub fn failovers(&self, episodes: &[Episode]) -> Vec<Failover> {
        let failover = |episode: &Episode| {
            let successor = self.successor(episode).filter(|_| episode.target == episode.leader)?;
            Some(Failover {
                fault: episode.kind,
                time: successor.start - episode.start,
            })
        };
        episodes.iter().filter_map(failover).collect()
    }

    /// Returns hosts that led one key at once for longer than `tolerance`, although they are too many. Only the reigns
    /// that `counts` at a time are considered.
    pub fn crowd(&self, tolerance: Nanos, counts: impl Fn(&Reign, Nanos) -> bool) -> Option<Vec<Name>> {
        self.reigns.iter().enumerate().find_map(|(n, new)| {
            let time = new.start + tolerance;
            let lasts = |reign: &Reign| reign.end > time && time <= self.view.now();
            let rivals = self.reigns[..=n]
                .iter()
                .filter(|reign| reign.key == new.key && lasts(reign) && counts(reign, time));
            let hosts: Vec<_> = rivals.map(|reign| reign.host).collect();
            (hosts.len() > self.signal.holders).then_some(hosts)
        })
    }

    /// Returns `true` if too many hosts lead now.
    pub fn is_crowded(&self) -> bool {
        self.crowd(Nanos::ZERO, |reign, _| reign.is_open()).is_some()
    }

    /// Returns the times and the hosts of the lines that match `pattern`.
    pub fn matches(&self, pattern: &str) -> Vec<(Nanos, Name)> {
        let regex = compile("work", pattern).ok();
        let lines = self
            .view
            .lines()
            .filter(|(.., line)| regex.as_ref().is_some_and(|regex| regex.is_match(line)));
        lines.map(|(time, host, _)| (time, host)).collect()
    }

    /// Returns `true` if the host of a line led when it logged the line.
    pub fn is_of_leader(&self, &(time, host): &(Nanos, Name)) -> bool {
        let covers =
            |reign: &Reign| reign.start <= time + TOLERANCE && (reign.is_open() || time < reign.end + TOLERANCE);
        self.reigns.iter().any(|reign| reign.host == host && covers(reign))
    }

    /// Like [`Timeline::is_of_leader`]. If the words state the election, an old leader counts too: its work is a bug.
    pub fn explains(&self, line: &(Nanos, Name)) -> bool {
        let has_led = || {
            self.reigns
                .iter()
                .any(|reign| reign.host == line.1 && reign.start <= line.0)
        };
        self.is_of_leader(line) || (self.signal.rank >= Rank::Stated && has_led())
    }

    /// Returns `true` if only leaders logged `lines`, and old leaders that have run since their fault. An old leader
    /// that works on is the bug that a run must find.
    pub fn is_work(&self, lines: &[(Nanos, Name)], episodes: &[Episode]) -> bool {
        let ends: Vec<_> = self.view.entries().filter(|(.., entry)| entry.is_none()).collect();
        lines.iter().all(|&(time, host)| {
            let has_ended = |since| ends.iter().any(|end| end.1 == host && (since..time).contains(&end.0));
            let is_old_leader =
                |episode: &Episode| episode.leader == host && episode.start <= time && !has_ended(episode.start);
            self.is_of_leader(&(time, host)) || episodes.iter().any(is_old_leader)
        })
    }

    /// Returns `true` if the program itself says that the old leader still leads at the end of `episode`. Such a reign
    /// is a split brain, and no flaw of the signal.
    fn still_acts(&self, episode: &Episode) -> bool {
        let work = self.signal.observe.work.iter().flat_map(|work| self.matches(work));
        let mut late = work.filter(|(time, host)| *host == episode.leader && *time < episode.end);
        (self.signal.field.is_some() && self.signal.rank >= Rank::Stated)
            || late.any(|(time, _)| time + RECENT > episode.end)
    }

    /// Returns the hosts that showed the signal at once in a period, although none of them had a fault in `episodes`.
    pub fn fault_free_crowd(&self, period: Range<Nanos>, episodes: &[Episode]) -> Option<String> {
        let is_disturbed = |host: Name, time: Nanos| {
            let is_hit = |episode: &Episode| episode.leader == host || episode.target != episode.leader;
            episodes
                .iter()
                .any(|episode| is_hit(episode) && (episode.start..episode.end + TOLERANCE).contains(&time))
        };
        let hosts = self.crowd(TOLERANCE, |reign, time| {
            period.contains(&time) && !is_disturbed(reign.host, time)
        })?;
        Some(hosts.iter().map(Name::as_str).collect::<Vec<_>>().join(" and "))
    }

    /// Returns why the signal does not hold in a period with these episodes. `all` also has the earlier episodes.
    pub fn flaw(&self, period: Range<Nanos>, episodes: &[Episode], all: &[Episode]) -> Option<String> {
        // If the lock server confirms each election, two holders are a bug.
        let is_confirmed = self.signal.is_released && self.signal.lock.is_some() && self.signal.states_both_ends();
        if let Some(hosts) = self.fault_free_crowd(period, all).filter(|_| !is_confirmed) {
            return Some(format!("{hosts} showed it at once, although neither had a fault"));
        }
        episodes.iter().find_map(|episode| self.flaw_in(episode))
    }

    fn flaw_in(&self, episode: &Episode) -> Option<String> {
        let Episode { leader, kind, .. } = episode;
        let successor = self.successor(episode);
        let fault = format!("the fault {} of {}", kind.name(), episode.target);
        let must_move = matches!(kind, FaultKind::Kill | FaultKind::Terminate) && episode.target == *leader;
        let is_left_open =
            successor.is_some_and(|reign| reign.end > episode.end) && self.step_down(episode) > episode.end;
        match () {
            () if !self.signal.is_released && self.held_at(*leader, episode.start).next().is_none() => {
                Some(format!("{leader} did not show it before {fault}"))
            }
            () if must_move && successor.is_none() => Some(format!("no other host showed it after {fault}")),
            () if is_left_open && !self.still_acts(episode) => {
                Some(format!("after {fault}, {leader} never showed that it had stepped down"))
            }
            () => None,
        }
    }
}
