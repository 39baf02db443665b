//! Confidence intervals for the failure rate of runs, and a test that compares two samples.
use serde::{Deserialize, Serialize};
use std::fmt;

/// Quantile of the normal distribution for a two-sided confidence of 95 %.
const Z: f64 = 1.959_964;

/// Reproduction rate of an anomaly, for example 9 of 10 runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReproductionRate {
    /// Number of runs with the anomaly.
    pub hits: u32,
    /// Total number of runs.
    pub runs: u32,
}

impl ReproductionRate {
    /// Returns the bounds of the Wilson score interval for a confidence of 95 %. Without runs, the bounds are 0 and 1.
    pub fn confidence_interval(self) -> (f64, f64) {
        if self.runs == 0 {
            return (0.0, 1.0);
        }
        let hits = f64::from(self.hits);
        let runs = f64::from(self.runs);
        let spread = Z * (hits * (runs - hits) / runs + Z * Z / 4.0).sqrt();
        let bound = |spread: f64| ((hits + Z * Z / 2.0 + spread) / (runs + Z * Z)).clamp(0.0, 1.0);
        (bound(-spread), bound(spread))
    }
}

/// Formats a rate, for example `9 of 10 runs (95 % interval: 60 % to 98 %)`.
impl fmt::Display for ReproductionRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (low, high) = self.confidence_interval();
        let hits = self.hits;
        let runs = self.runs;
        let low = low * 100.0;
        let high = high * 100.0;
        write!(f, "{hits} of {runs} runs (95 % interval: {low:.0} % to {high:.0} %)")
    }
}

/// Returns an upper bound on the failure rate, given that `runs` independent runs all passed. The bound is exact and
/// one-sided, with a confidence of 95 %.
pub fn failure_rate_upper_bound(runs: u64) -> f64 {
    1.0 - 0.05_f64.powf(1.0 / runs as f64)
}

/// Returns the median of a sample. Panics if the sample is empty.
pub fn median(sample: &[u64]) -> f64 {
    let mut sorted = sample.to_vec();
    sorted.sort_unstable();
    (sorted[(sorted.len() - 1) / 2] + sorted[sorted.len() / 2]) as f64 / 2.0
}

/// Returns the two-sided p-value of the Mann-Whitney U test. The function uses the normal approximation, corrected for
/// ties and continuity. Each sample should have at least about 10 values.
pub fn mann_whitney(a: &[u64], b: &[u64]) -> f64 {
    let wins = |x: &u64| b.iter().map(|y| f64::from(x.cmp(y) as i8 + 1) / 2.0).sum::<f64>();
    let pairs = (a.len() * b.len()) as f64;
    let n = (a.len() + b.len()) as f64;
    let distance = (a.iter().map(wins).sum::<f64>() - pairs / 2.0).abs() - 0.5;
    if distance <= 0.0 {
        return 1.0;
    }
    let mut all = [a, b].concat();
    all.sort_unstable();
    let groups = all.chunk_by(u64::eq).map(|group| group.len() as f64);
    let ties: f64 = groups.map(|size| size.powi(3) - size).sum();
    let variance = pairs / 12.0 * (n + 1.0 - ties / (n * (n - 1.0)));
    erfc(distance / (2.0 * variance).sqrt())
}

/// Complementary error function for `x >= 0`, with an error below 1.5e-7 (Abramowitz and Stegun, formula 7.1.26).
fn erfc(x: f64) -> f64 {
    let t = 1.0 / (1.0 + 0.327_591_1 * x);
    let coefficients = [
        1.061_405_429,
        -1.453_152_027,
        1.421_413_741,
        -0.284_496_736,
        0.254_829_592,
    ];
    coefficients.iter().fold(0.0, |sum, next| (sum + next) * t) * (-x * x).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(got: f64, want: f64) {
        assert!((got - want).abs() < 1e-4, "{got} != {want}");
    }

    /// The examples are from Newcombe, "Two-sided confidence intervals for the single proportion" (1998), table II.
    #[test]
    fn intervals_equal_published_values() {
        for (hits, runs, low, high) in [(81, 263, 0.2553, 0.3662), (0, 20, 0.0, 0.1611), (1, 29, 0.0061, 0.1718)] {
            let interval = ReproductionRate { hits, runs }.confidence_interval();
            check(interval.0, low);
            check(interval.1, high);
        }
    }

    #[test]
    fn clean_runs_bound_the_failure_rate() {
        check(failure_rate_upper_bound(1), 0.95);
        check(failure_rate_upper_bound(43), 0.0673);
    }

    #[test]
    fn the_test_separates_only_different_samples() {
        // U = 17 with mean 10 and variance 50 / 3, so z = 6.5 / 4.0825.
        check(mann_whitney(&[19, 22, 16, 29, 24], &[20, 11, 17, 12]), 0.1113);
        check(mann_whitney(&[1; 20], &[1; 20]), 1.0);
        assert!(mann_whitney(&[1; 20], &[2; 20]) < 1e-6);
        check(median(&[4, 1, 2, 9]), 3.0);
    }
}
