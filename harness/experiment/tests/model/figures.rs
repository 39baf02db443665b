//! The range in which each figure of a verdict must lie, according to the truth.
//!
//! A figure of harm is what the run can prove. It must never exceed the truth, and may fall short of it only by the
//! time that a proof takes.
use crate::agenda::MIDNIGHT;
use crate::case::Shape;
use crate::oracle::{LAG, Oracle, longest};
use crate::truth::{Done, Replicas, Span, State};
use splitbrain_core::Nanos;
use std::ops::RangeInclusive;

type Range = RangeInclusive<f64>;

fn seconds(least: Nanos, most: Nanos) -> Range {
    least.as_secs_f64()..=most.as_secs_f64()
}

impl Oracle<'_> {
    /// Returns the ranges in one of which the figure must lie, or `None` if the model does not know it.
    pub fn ranges_of(&self, figure: &str) -> Option<Vec<Range>> {
        let has_elections = self.case.shape != Shape::Jobs && self.case.evidence.signal.is_some();
        match figure {
            "broken turns" => Some(vec![0.0..=self.broken_turns(Nanos::ZERO).count() as f64]),
            _ if self.case.is_leaderless() => None,
            "failover max" if has_elections => Some(self.failovers()),
            _ => self.range_of(figure).map(|range| vec![range]),
        }
    }

    /// A failover lasts from a fault or a step-down to the next election.
    fn failovers(&self) -> Vec<Range> {
        let mut ranges = Vec::new();
        for key in 0..self.case.keys() {
            let reigns =
                (0..self.case.replicas).map(|host| self.truth.spans(|state| state.leading[key] & 1 << host != 0));
            let reigns: Vec<_> = reigns.flatten().collect();
            let is_seen = |reign: &&Span| reign.length() > LAG;
            for begin in reigns
                .iter()
                .map(|reign| reign.to)
                .chain(self.truth.faults.iter().copied())
            {
                let next = reigns.iter().filter(|reign| reign.from + LAG >= begin);
                let last = next
                    .clone()
                    .filter(is_seen)
                    .map(|reign| reign.from)
                    .filter(|from| *from > begin + LAG)
                    .min();
                let ends = next.filter(|reign| last.is_none_or(|last| reign.from <= last));
                ranges.extend(ends.map(|reign| seconds(reign.from - begin - LAG, reign.from - begin + LAG)));
            }
        }
        ranges
    }

    fn range_of(&self, figure: &str) -> Option<Range> {
        let case = self.case;
        let count = |least: usize, most: usize| least as f64..=most as f64;
        Some(match figure {
            "longest double work" => {
                let (least, most) = self.overlap(|state| state.working);
                seconds(least - self.time_of_proof(), most + LAG)
            }
            "longest split brain without pauses" if case.evidence.signal.is_some() => {
                let (least, most) = self.overlap(|state| state.leading);
                seconds(least - LAG * 2, most + LAG)
            }
            "jobs" => count(
                self.jobs(|done| self.is_reported(done)).len(),
                self.jobs(|_| true).len(),
            ),
            "repeated jobs" => count(
                self.repeated_jobs(|done| self.is_reported(done)),
                self.repeated_jobs(|_| true),
            ),
            "missed ticks" => {
                // The ticks since the last job may still be on their way.
                let least = self.missed_ticks(|_| true);
                let most = self.missed_ticks(|done| self.is_reported(done));
                count(least.saturating_sub(3), most)
            }
            "longest time without a job" => {
                let least = self.gap(|_| true);
                let most = self.gap(|done| self.is_prompt(done));
                // A gap before the first fault is no outage.
                let is_usual = least <= case.pace + LAG;
                seconds(if is_usual { Nanos::ZERO } else { least - LAG }, most + LAG)
            }
            _ => return None,
        })
    }

    /// Returns the longest time for which the same replicas in the same roles were too many, and the time in which
    /// any were.
    fn overlap(&self, set: fn(&State) -> [Replicas; 3]) -> (Nanos, Nanos) {
        let mut unbroken = Nanos::ZERO;
        let mut total = Nanos::ZERO;
        for key in 0..self.case.keys() {
            let active = |state: &State| set(state)[key] & state.running;
            let is_crowded = |state: &State| active(state).count_ones() > self.case.holders();
            let spans = self.truth.spans_in_run(is_crowded).into_iter();
            total = total.max(spans.map(Span::length).fold(Nanos::ZERO, |sum, length| sum + length));
            for group in (0..1 << self.case.replicas).filter(|group: &u8| group.count_ones() == self.case.holders() + 1)
            {
                for leaders in (0..=group).filter(|subset| subset & group == *subset) {
                    let is_same =
                        |state: &State| active(state) & group == group && state.leading[key] & group == leaders;
                    unbroken = unbroken.max(longest(self.truth.spans_in_run(is_same)));
                }
            }
        }
        (unbroken, total)
    }

    /// Returns the number of ticks from the first job to the end of the run for which no job ran.
    fn missed_ticks(&self, counts: impl Fn(&Done) -> bool) -> usize {
        let jobs = self.jobs(counts);
        let tick = |time: Nanos| (time + MIDNIGHT).0 / self.case.pace.0;
        let first = self.truth.work.first().map_or(u64::MAX, |done| done.key);
        (first..=tick(self.truth.end))
            .filter(|tick| !jobs.contains_key(tick))
            .count()
    }

    /// Returns the longest time from the start of a job to the next one, or to the end of the run.
    fn gap(&self, counts: impl Fn(&Done) -> bool) -> Nanos {
        let starts = self.truth.work.iter().filter(|done| counts(done)).map(|done| done.time);
        let times: Vec<_> = starts.chain([self.truth.end]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}
