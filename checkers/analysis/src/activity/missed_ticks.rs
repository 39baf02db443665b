//! Counts the ticks for which no job ran, if the keys of the jobs are the ticks of a schedule.
use splitbrain_core::Nanos;
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

/// Fewest jobs that show the step of a schedule.
const MIN_TICKS: usize = 4;

/// Returns the number of ticks between the first and the last job for which no job ran. Each element of `jobs` is a key
/// and the time of its first run, if that is known. Returns `None` unless the keys are numbers or times with a fixed
/// step.
pub fn missed_ticks<'a>(jobs: impl Iterator<Item = (&'a str, Option<Nanos>)>, period: Nanos) -> Option<u64> {
    let ticks = jobs.map(|(key, time)| Some((tick(key)?, time)));
    let ticks = Vec::from_iter(ticks.collect::<Option<BTreeMap<_, _>>>()?);
    let mut steps = Vec::from_iter(ticks.windows(2).map(|pair| pair[1].0 - pair[0].0));
    steps.sort_unstable();
    let step = *steps.get(steps.len() / 2).filter(|_| ticks.len() >= MIN_TICKS)?;
    if steps.iter().filter(|other| **other == step).count() * 2 <= steps.len() {
        return None;
    }
    let missed = |pair: &[(u64, Option<Nanos>)]| {
        let missed = ((pair[1].0 - pair[0].0) / step).saturating_sub(1);
        // A replica with a wrong clock runs ticks far outside of the run.
        let elapsed = pair[0].1.zip(pair[1].1).map(|(from, to)| to - from);
        let is_plausible = elapsed.is_none_or(|elapsed| missed.saturating_mul(period.0) <= elapsed.0 * 2);
        if is_plausible { missed } else { 0 }
    };
    Some(ticks.windows(2).map(missed).sum())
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
    let whole = |length: usize| key.get(..length).filter(|_| !has_fraction(length));
    (key.parse().ok())
        .or_else(|| seconds(whole(19)?))
        .or_else(|| seconds(&format!("1970-01-01 {}", whole(8)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missed(jobs: &[(&str, u64)]) -> Option<u64> {
        missed_ticks(
            jobs.iter().map(|(key, second)| (*key, Some(Nanos::secs(*second)))),
            Nanos::secs(1),
        )
    }

    #[test]
    fn ticks_are_counted_only_for_a_fixed_step() {
        assert_eq!(
            missed(&[("10", 1), ("20", 2), ("30", 3), ("60", 6), ("70", 7)]),
            Some(2)
        );
        let times = ["00", "02", "04", "08"].map(|second| format!("2026-01-31 12:00:{second}+01:00"));
        let jobs = Vec::from_iter(times.iter().map(String::as_str).zip([0, 2, 4, 8]));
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
}
