//! Helpers for the statistics that a checker reports with its verdict, such as percentiles.
use splitbrain_core::Nanos;
use splitbrain_core::failover::Percentiles;
use splitbrain_core::verdict::Measurement;

/// Names of the figures that count accepted tokens below an earlier one. A run without tokens has none of them.
pub const TOKEN_DECREASES: [&str; 3] = [IN_STORAGE, IN_EFFECTS, IN_WRITES];
pub(crate) const IN_STORAGE: &str = "token decreases in the storage";
pub(crate) const IN_EFFECTS: &str = "token decreases in the effects";
pub(crate) const IN_WRITES: &str = "token decreases in the writes";

/// Names of the figures that have no unit, and are no counts.
pub(crate) const RATES: [[&str; 2]; 2] = [
    [
        "elections per minute without a fault",
        "epochs per minute without a fault",
    ],
    ["elections per minute after healing", "epochs per minute after healing"],
];

/// Creates a measurement. `unit` is `s`, `1/s` or `%`, or empty for a count.
pub(crate) fn figure(name: &str, value: f64, unit: &str) -> Measurement {
    Measurement {
        name: name.to_string(),
        value,
        unit: unit.to_string(),
    }
}

/// Creates measurements without a unit.
pub(crate) fn counts(counts: &[(&str, u64)]) -> Vec<Measurement> {
    counts.iter().map(|(name, n)| figure(name, *n as f64, "")).collect()
}

/// Returns the median, the 90th percentile and the maximum of `times` in seconds.
pub(crate) fn percentiles(name: &str, times: Option<Percentiles>) -> Vec<Measurement> {
    let values = times.map(|times| [("p50", times.median), ("p90", times.p90), ("max", times.max)]);
    let named = |(suffix, at): (&str, Nanos)| figure(&format!("{name} {suffix}"), at.as_secs_f64(), "s");
    values.into_iter().flatten().map(named).collect()
}

/// Formats a count with its noun: `1 epoch`, `2 epochs`.
pub(crate) fn count(n: u64, one: &str, many: &str) -> String {
    format!("{n} {}", if n == 1 { one } else { many })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(millis: &[u64], expected: [u64; 3]) {
        let mut durations: Vec<Nanos> = millis.iter().map(|ms| Nanos::millis(*ms)).collect();
        let got: Vec<f64> = percentiles("x", Percentiles::of(&mut durations))
            .iter()
            .map(|f| f.value * 1e3)
            .collect();
        assert_eq!(got, expected.map(|ms| ms as f64));
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        check(&[5], [5, 5, 5]);
        check(&[4, 1, 3, 2], [2, 4, 4]);
        check(&(1..=100).collect::<Vec<_>>(), [50, 90, 100]);
        assert!(percentiles("x", Percentiles::of(&mut [])).is_empty());
    }
}
