//! The normal rhythm of an activity. A *beat* is a line of work, an accepted write or the start of a job.
//!
//! The *usual gap* is the gap between two beats in which a moment without a fault most probably lies: the median of
//! these gaps, weighted by their lengths. For work in bursts, this is the gap between two bursts. The longest gap after
//! the first fault may be a late effect of a fault, and does not count. Frequent faults touch each long gap, so the
//! usual gap is at least the plain median of all gaps of the run.
use crate::fault_log::{FaultLog, LoggedFault};
use splitbrain_core::event::Position;
use splitbrain_core::{Name, Nanos};
use std::collections::BTreeMap;

/// Shortest time of a steady activity.
const MIN_SPAN: Nanos = Nanos::millis(500);
/// Shortest silence after which a beat is overdue.
const MIN_SILENCE: Nanos = Nanos::secs(1);

/// A time in which a host acted without a break.
#[derive(Clone, Copy)]
pub struct Act {
    /// The host.
    pub host: Name,
    /// The first event.
    pub from: Position,
    /// The last event.
    pub to: Position,
}

/// The beats of all replicas.
#[derive(Default)]
pub struct Rhythm {
    /// The beats. Those of one host that follow each other closely are one act.
    pub acts: Vec<Act>,
    /// Time of the last beat but one.
    pub previous: Nanos,
    /// The gap that the plan states. A short run can show less than one.
    pub(super) stated: Nanos,
    /// Smaller faults leave the rhythm alone, and do not count.
    pub(super) least_size: Nanos,
    /// The gaps, in classes of about equal lengths. A run can have millions, and the phase extender asks after each
    /// event.
    classes: BTreeMap<u64, Class>,
    /// The beats before the first fault: their number, the first and the last time, and the longest gap.
    first_beats: u64,
    first_span: Option<(Nanos, Nanos)>,
    first_longest: Nanos,
    /// The longest gap after the first fault that no fault has touched.
    later_longest: Nanos,
    /// Number of the leading faults that have ended before the last beat.
    ended_faults: usize,
}

#[derive(Default)]
struct Class {
    gaps: u64,
    time: Nanos,
    fault_free_time: Nanos,
}

impl Rhythm {
    /// Fewest beats that show a rhythm.
    pub const BEATS: u64 = 3;

    pub(super) fn add(&mut self, at: Position, host: Name, faults: &FaultLog) {
        let first_fault = self.noticeable(faults).next().map_or(Nanos::MAX, |fault| fault.from);
        let faults = faults.faults();
        let last = self.last();
        let continued = self
            .acts
            .pop_if(|act| act.host == host && at.time < act.to.time + MIN_SILENCE);
        let from = continued.map_or(at, |act| act.from);
        self.acts.push(Act { host, from, to: at });
        if at.time < first_fault {
            self.first_span.get_or_insert((at.time, at.time)).1 = at.time;
            self.first_longest = self.first_longest.max(at.time - last.unwrap_or(at.time));
            self.first_beats += 1;
        }
        let Some(last) = last else { return };
        self.previous = last;
        let gap = at.time - last;
        let fault_free = at.time.min(first_fault) - last;
        let class = self.class(gap);
        class.gaps += 1;
        class.time += gap;
        self.ended_faults += faults[self.ended_faults..]
            .iter()
            .take_while(|fault| fault.to < last || fault.size() < self.least_size)
            .count();
        // The gap in which the first fault begins is normal only if a burst had ended before.
        if fault_free == gap || fault_free > MIN_SILENCE.max(self.first_longest * 2) {
            self.class(gap).fault_free_time += fault_free;
        } else if faults.get(self.ended_faults).is_none_or(|fault| at.time < fault.from) {
            let shorter = gap.min(self.later_longest);
            self.later_longest = gap.max(self.later_longest);
            self.class(shorter).fault_free_time += shorter;
        }
    }

    fn noticeable<'a>(&self, faults: &'a FaultLog) -> impl Iterator<Item = &'a LoggedFault> {
        faults.faults().iter().filter(|fault| fault.size() >= self.least_size)
    }

    /// Returns the time of the last beat.
    pub fn last(&self) -> Option<Nanos> {
        self.acts.last().map(|act| act.to.time)
    }

    /// The four highest bits select the class, so its gaps differ by at most an eighth.
    fn class(&mut self, gap: Nanos) -> &mut Class {
        let shift = (gap.0 | 8).ilog2() - 3;
        self.classes.entry(gap.0 >> shift << shift).or_default()
    }

    /// Returns the mean gap of the class that contains the middle of `weight`.
    fn median(&self, weight: fn(&Class) -> u64) -> Option<Nanos> {
        let total = self.classes.values().map(weight).sum::<u64>();
        let mut passed = 0;
        let middle = self.classes.values().find(|class| {
            passed += weight(class);
            passed > total / 2
        });
        middle.map(|class| Nanos(class.time.0 / class.gaps))
    }

    /// Returns the usual gap, or `None` before the second beat.
    pub fn usual_gap(&self) -> Option<Nanos> {
        let measured = self
            .median(|class| class.fault_free_time.0)
            .max(self.median(|class| class.gaps));
        measured.map(|gap| gap.max(self.stated))
    }

    /// Returns the longest gap that is known to be normal: the usual one, or any gap before the first fault.
    pub fn longest_gap(&self) -> Nanos {
        self.first_longest.max(self.usual_gap().unwrap_or_default())
    }

    /// Returns the silence after which the activity has stopped.
    pub fn overdue(&self) -> Nanos {
        (self.usual_gap().unwrap_or_default() * 3)
            .max(self.first_longest * 2)
            .max(MIN_SILENCE)
    }

    /// Returns the outage that a gap is: all of it if a beat is missing in it, and otherwise zero.
    pub fn outage(&self, gap: Nanos) -> Nanos {
        let is_normal = self.usual_gap().is_some_and(|usual| gap * 2 <= usual * 3);
        if is_normal { Nanos::ZERO } else { gap }
    }

    /// Returns `true` if a silence of `bound` would prove nothing.
    pub fn is_too_rare_for(&self, bound: Nanos) -> bool {
        self.usual_gap().is_none_or(|usual| usual * 2 > bound)
    }

    /// Returns `true` if the beats before the first fault were more than one burst.
    pub fn is_shown(&self) -> bool {
        self.first_beats >= Rhythm::BEATS && self.first_span.is_some_and(|(first, last)| last >= first + MIN_SPAN)
    }

    /// Returns `true` if a fault was active before the beat after the one at `time` was overdue.
    pub fn meets_fault(&self, time: Nanos, faults: &FaultLog) -> bool {
        let overdue = time + self.overdue();
        self.noticeable(faults).any(|fault| fault.is_active_in(time, overdue))
    }

    /// Returns `true` if the beat after the one at `time` was overdue before any fault.
    pub fn is_before_faults(&self, time: Nanos, faults: &FaultLog) -> bool {
        self.noticeable(faults)
            .next()
            .is_none_or(|first| time + self.overdue() < first.from)
    }

    /// Returns `true` if the activity has shown its rhythm, and has kept it up to the first fault or its last beat.
    pub fn is_steady(&self, faults: &FaultLog) -> bool {
        let is_kept = |(_, last): (Nanos, Nanos)| self.last() == Some(last) || self.meets_fault(last, faults);
        self.is_shown() && self.first_span.is_some_and(is_kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rhythm(millis: impl IntoIterator<Item = u64>) -> Rhythm {
        let mut rhythm = Rhythm::default();
        for time in millis.into_iter().map(Nanos::millis) {
            rhythm.add(Position { index: 0, time }, "c1".parse().unwrap(), &FaultLog::default());
        }
        rhythm
    }

    #[test]
    fn the_usual_gap_of_bursts_lies_between_them() {
        let bursts = rhythm((0..4).flat_map(|n| [0, 10, 20, 30].map(|at| n * 30_030 + at)));
        assert_eq!(bursts.usual_gap(), Some(Nanos::secs(30)));
        assert!(bursts.is_shown() && !rhythm([0, 10, 20, 30]).is_shown());
    }

    #[test]
    fn one_slow_beat_changes_only_the_longest_gap() {
        let steady = rhythm((0..100).chain(120..200).map(|n| n * 100));
        assert_eq!(steady.usual_gap(), Some(Nanos::millis(100)));
        assert_eq!(steady.longest_gap(), Nanos::millis(2100));
        assert_eq!(rhythm([5]).usual_gap(), None);
    }
}
