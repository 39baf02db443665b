//! Time expressions such as `N + 2T + 1s`, and the ranges from which a search draws them.
use super::ScenarioError;
use rand::RngExt;
use serde::Deserialize;
use splitbrain_core::seed::Rng;
use splitbrain_core::time::{self, Nanos};
use std::collections::BTreeMap;
use std::convert::Infallible;
use toml::{Table, Value};

/// Keys of a script entry, or of one of its tables, whose value is a time.
const TIME_KEYS: [&str; 12] = [
    "at",
    "delay",
    "lasting",
    "grace",
    "rolling",
    "jitter",
    "offset",
    "strobe",
    "sync-delay",
    "period",
    "hold",
    "age",
];
const MAX_TIME: Nanos = Nanos::secs(10 * 365 * 86_400);

/// An entry of the table `times`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Range {
    usual: String,
    least: Option<String>,
    most: Option<String>,
}

/// Values of the names in expressions.
pub struct Times<'a>(BTreeMap<&'a str, Nanos>);

impl<'a> Times<'a> {
    /// Gives each range its usual value, or a value that `rng` draws. With `by_magnitude`, each order of magnitude is
    /// equally likely.
    pub fn new(
        units: BTreeMap<&'a str, Nanos>,
        ranges: &'a BTreeMap<String, Range>,
        mut rng: Option<&mut Rng>,
        by_magnitude: bool,
    ) -> Result<Times<'a>, ScenarioError> {
        let system = Times(units);
        let mut times = system.0.clone();
        for (name, Range { usual, least, most }) in ranges {
            let end = |end: &Option<String>| system.evaluate(end.as_ref().unwrap_or(usual));
            let least = end(least)?.0;
            let most = end(most)?.0;
            let (least, most) = (least.min(most), least.max(most));
            let drawn = rng.as_mut().map(|rng| match by_magnitude && least > 0 {
                true => (least as f64 * (most as f64 / least as f64).powf(rng.random())) as u64,
                false => rng.random_range(least..=most),
            });
            times.insert(name, drawn.map_or(system.evaluate(usual)?, Nanos));
        }
        Ok(Times(times))
    }

    pub fn evaluate(&self, expression: &str) -> Result<Nanos, ScenarioError> {
        let Ok(seconds) = time::evaluate(expression, |name| Ok::<_, Infallible>(self.0.get(name).copied()));
        let seconds = seconds.filter(|seconds| *seconds <= MAX_TIME.as_secs_f64());
        seconds
            .map(|seconds| Nanos::millis((seconds * 1e3).round() as u64))
            .ok_or_else(|| {
                ScenarioError::Invalid(format!(
                    "invalid time '{expression}': expected a sum such as \"N + 2.5T + 1s\", of durations and \
                     multiples of {}",
                    self.0.keys().copied().collect::<Vec<_>>().join(", ")
                ))
            })
    }

    /// Replaces the expressions in a script entry by durations.
    pub fn apply(&self, entry: &mut Table) -> Result<(), ScenarioError> {
        for (key, value) in entry.iter_mut() {
            match value {
                Value::Table(inner) => self.apply(inner)?,
                Value::String(text) if TIME_KEYS.contains(&key.as_str()) => {
                    let has_sign = key == "offset" && text.starts_with(['-', '+']);
                    let (sign, expression) = text.split_at(usize::from(has_sign));
                    let least = u64::from(key == "lasting");
                    *text = format!("{sign}{}ms", (self.evaluate(expression)?.0 / 1_000_000).max(least));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
