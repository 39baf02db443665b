//! Recognises jobs whose keys are the ticks of a schedule, and counts the ticks for which no job ran.
//!
//! A counter has a fixed step too, such as the number of an invoice. Keys are therefore *ticks* only if they are times
//! of a clock, or if they keep pace with the run.
use splitbrain_core::Nanos;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::UNIX_EPOCH;

/// Fewest keys that show a step, and fewest that show a pace without being times.
const MIN_KEYS: usize = 3;
const MIN_PACED_KEYS: usize = 5;
/// Seconds since 1970 that can be the time of a run.
const DATES: Range<f64> = 1.5e9..4e9;

/// The keys of the jobs of a run, which are ticks.
pub struct KeyTicks {
    /// Each key with the time of its first run, in the order of the keys.
    keys: Vec<(u64, Nanos)>,
    step: u64,
    /// Time from one tick to the next.
    period: Nanos,
    /// Whether the keys are times of a clock. Unlike a queue, a clock does not run out of jobs.
    pub follow_clock: bool,
}

/// Returns the difference between most neighbours of the ascending `keys`.
fn step(keys: &[u64]) -> Option<u64> {
    if keys.len() < MIN_KEYS {
        return None;
    }
    let mut steps: Vec<_> = keys.windows(2).map(|pair| pair[1] - pair[0]).collect();
    steps.sort_unstable();
    let step = steps[steps.len() / 2];
    (steps.iter().filter(|other| **other == step).count() * 2 > steps.len()).then_some(step)
}

/// Returns the number of keys that are missing between the first and the last one of rows, which have no times.
pub fn missing_rows<'a>(keys: impl Iterator<Item = &'a str>) -> Option<u64> {
    let mut keys = keys.map(tick).collect::<Option<Vec<_>>>()?;
    keys.sort_unstable();
    keys.dedup();
    if keys.len() <= MIN_KEYS {
        return None;
    }
    let step = step(&keys)?;
    Some(
        keys.windows(2)
            .map(|pair| ((pair[1] - pair[0]) / step).saturating_sub(1))
            .sum(),
    )
}

impl KeyTicks {
    /// Takes each key with the time of its first run. Returns `None` if the keys are no ticks.
    pub(super) fn of<'a>(jobs: impl Iterator<Item = (&'a str, Nanos)> + Clone) -> Option<KeyTicks> {
        let are_numbers = jobs.clone().all(|(key, _)| key.parse::<u64>().is_ok());
        let keys = jobs.map(|(key, time)| Some((tick(key)?, time)));
        let keys: Vec<_> = keys.collect::<Option<BTreeMap<_, _>>>()?.into_iter().collect();
        let step = step(&keys.iter().map(|(key, _)| *key).collect::<Vec<_>>())?;
        let neighbours = keys.windows(2).filter(|pair| pair[1].0 - pair[0].0 == step);
        let mut gaps: Vec<_> = neighbours.map(|pair| pair[1].1 - pair[0].1).collect();
        gaps.sort_unstable();
        let median = gaps[gaps.len() / 2];
        let key = keys[keys.len() / 2].0 as f64;
        let is_even = |gap: &&Nanos| gap.0.abs_diff(median.0) < median.0 / 6;
        let is_paced = keys.len() >= MIN_PACED_KEYS && gaps.iter().filter(is_even).count() * 4 >= gaps.len() * 3;
        // A scheduler that catches up has no even pace. Its period shows if its keys count seconds or milliseconds.
        let unit = [Nanos::secs(1), Nanos::millis(1)].into_iter().find(|unit| {
            let span = (keys[keys.len() - 1].1 - keys[0].1).0 / (keys.len() as u64 - 1);
            !are_numbers || (DATES.contains(&(key * unit.as_secs_f64())) && span * 2 >= (*unit * step).0)
        });
        let period = unit.map(|unit| unit * step).or(is_paced.then_some(median))?;
        Some(KeyTicks {
            follow_clock: unit.is_some() || DATES.contains(&(key / step as f64 * period.as_secs_f64())),
            keys,
            step,
            period,
        })
    }

    /// Returns the number of ticks without a job from `from` to `end`, including those that are overdue at the end.
    pub fn missed(&self, from: Nanos, end: Option<Nanos>) -> u64 {
        let between = |(n, pair): (usize, &[(u64, Nanos)])| {
            let missed = ((pair[1].0 - pair[0].0) / self.step).saturating_sub(1);
            // A replica with a wrong clock runs ticks far outside of the run.
            // A pause can hold the line before the gap until its end, so the line before that one counts too.
            let since = pair[0].1.min(self.keys[n.saturating_sub(1)].1 + self.period);
            let is_plausible = self.period * missed <= (pair[1].1 - since) * 2;
            if is_plausible && pair[1].1 >= from { missed } else { 0 }
        };
        let last = self.keys.iter().map(|(_, time)| *time).max().unwrap_or_default();
        let due = end.map_or(0, |end| (end - last).0 / self.period.0);
        self.keys.windows(2).enumerate().map(between).sum::<u64>() + if due > 2 { due - 1 } else { 0 }
    }
}

/// Reads a whole number, or a time such as `2026-01-31T12:00:05Z` or `12:00:05` as seconds.
fn tick(key: &str) -> Option<u64> {
    let seconds = |text: &str| {
        let time = humantime::parse_rfc3339_weak(text).ok()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
    };
    let has_fraction = |at: usize| {
        key.get(at..).is_some_and(|rest| {
            let fraction = rest.strip_prefix(['.', ',']).unwrap_or_default();
            fraction
                .chars()
                .take_while(char::is_ascii_digit)
                .any(|digit| digit != '0')
        })
    };
    let whole = |length: usize| if has_fraction(length) { None } else { key.get(..length) };
    key.parse()
        .ok()
        .or_else(|| seconds(whole(19)?))
        .or_else(|| seconds(&format!("1970-01-01 {}", whole(8)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticks(jobs: &[(&str, u64)]) -> Option<KeyTicks> {
        KeyTicks::of(jobs.iter().map(|(key, second)| (*key, Nanos::secs(*second))))
    }

    fn missed(jobs: &[(&str, u64)]) -> Option<u64> {
        Some(ticks(jobs)?.missed(Nanos::ZERO, None))
    }

    #[test]
    fn ticks_are_counted_only_for_a_fixed_step() {
        assert_eq!(
            missed(&[("10", 1), ("20", 2), ("30", 3), ("60", 6), ("70", 7)]),
            Some(2)
        );
        let times = ["00", "02", "04", "08"].map(|second| format!("2026-01-31 12:00:{second}+01:00"));
        let jobs: Vec<_> = times.iter().map(String::as_str).zip([0, 2, 4, 8]).collect();
        assert_eq!(missed(&jobs), Some(1));
        let of_day = [("12:00:59", 1), ("12:01:00", 2), ("12:01:01", 3), ("12:01:05", 7)];
        assert_eq!(missed(&of_day), Some(3));
        assert_eq!(missed(&[("1", 1), ("5", 2), ("7", 3), ("30", 4)]), None);
        assert_eq!(missed(&[("1", 1), ("2", 2), ("3", 3), ("mail", 4)]), None);
    }

    #[test]
    fn the_tick_of_a_wrong_clock_is_no_gap() {
        assert_eq!(missed(&[("1", 1), ("2", 2), ("3", 3), ("4", 4), ("3603", 3)]), Some(0));
    }

    #[test]
    fn a_counter_without_a_pace_has_no_ticks() {
        assert_eq!(missed(&[("1", 1), ("2", 2), ("3", 6), ("4", 8), ("5", 9)]), None);
        let paced = ticks(&[("1", 1), ("2", 2), ("3", 3), ("4", 4), ("5", 5)]).unwrap();
        assert!(!paced.follow_clock);
    }

    #[test]
    fn the_ticks_after_the_last_job_have_the_period_of_the_keys() {
        let keys: Vec<_> = (0..5).map(|n| (1_800_000_000 + n * 10).to_string()).collect();
        let catches_up: Vec<_> = keys.iter().map(String::as_str).zip([0, 40, 40, 40, 40]).collect();
        let ticks = ticks(&catches_up).unwrap();
        assert!(ticks.follow_clock);
        assert_eq!(ticks.missed(Nanos::ZERO, Some(Nanos::secs(105))), 5);
    }
}
