//! Times and durations in nanoseconds.
//!
//! All times of a run are measured by the monotonic clock of the control host and start at zero. Durations are text in
//! plans (`60s`, `1m 30s`, `250ms`) and numbers in histories.
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::str::FromStr;
use std::time::Duration;

/// Time since the start of the run, or a duration, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Nanos(pub u64);

impl Nanos {
    /// The start of the run, or a duration of zero.
    pub const ZERO: Nanos = Nanos(0);
    /// The largest possible time, for events that never occur.
    pub const MAX: Nanos = Nanos(u64::MAX);

    /// A duration of `s` seconds.
    pub const fn secs(s: u64) -> Nanos {
        Nanos(s * 1_000_000_000)
    }
    /// A duration of `ms` milliseconds.
    pub const fn millis(ms: u64) -> Nanos {
        Nanos(ms * 1_000_000)
    }
    /// A duration of `us` microseconds.
    pub const fn micros(us: u64) -> Nanos {
        Nanos(us * 1_000)
    }
    /// Converts the duration to seconds.
    pub fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e9
    }
    /// Returns the time that has passed since `earlier`. Returns zero if `self` is before `earlier`.
    pub fn since(self, earlier: Nanos) -> Nanos {
        Nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add for Nanos {
    type Output = Nanos;
    fn add(self, other: Nanos) -> Nanos {
        Nanos(self.0.saturating_add(other.0))
    }
}

impl std::ops::Mul<u64> for Nanos {
    type Output = Nanos;

    fn mul(self, factor: u64) -> Nanos {
        Nanos(self.0.saturating_mul(factor))
    }
}

impl AddAssign for Nanos {
    fn add_assign(&mut self, other: Nanos) {
        *self = *self + other;
    }
}

impl Sub for Nanos {
    type Output = Nanos;
    /// Subtracts two times. If `other` is later than `self`, the result is zero.
    fn sub(self, other: Nanos) -> Nanos {
        self.since(other)
    }
}

impl From<Duration> for Nanos {
    fn from(d: Duration) -> Nanos {
        Nanos(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX))
    }
}

impl From<Nanos> for Duration {
    fn from(n: Nanos) -> Duration {
        Duration::from_nanos(n.0)
    }
}

/// Formats the time with at most three digits and a suitable unit: `12.3s`, `250ms`. The alternate form `{:#}` has
/// three decimals, as in `12.346s`. It suits the time of an event, and texts that become part of a history.
impl fmt::Display for Nanos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut nanos = self.0;
        if !f.alternate() {
            let step = 10_u64.pow(nanos.max(1).ilog10().saturating_sub(2).min(9));
            nanos = nanos.saturating_add(step / 2) / step * step;
        }
        let (scale, unit) = match nanos {
            0 if !f.alternate() => (1_000_000_000, "s"),
            1_000_000_000.. => (1_000_000_000, "s"),
            1_000_000.. => (1_000_000, "ms"),
            _ => (1_000, "us"),
        };
        let number = format!("{}.{:03}", nanos / scale, nanos / (scale / 1_000) % 1_000);
        match f.alternate() {
            true => write!(f, "{number}{unit}"),
            false => write!(f, "{}{unit}", number.trim_end_matches('0').trim_end_matches('.')),
        }
    }
}

impl FromStr for Nanos {
    type Err = humantime::DurationError;
    /// Parses text such as `60s`, `1m 30s` or `250ms`, with the units of the `humantime` crate.
    fn from_str(s: &str) -> Result<Nanos, Self::Err> {
        humantime::parse_duration(s).map(Nanos::from)
    }
}

/// Formats a duration without rounding: `1h`, `200ms`, `1m 30s`.
pub fn format_exact(n: Nanos) -> String {
    humantime::format_duration(Duration::from(n)).to_string()
}

/// Duration that is added to a clock, in nanoseconds. The duration can be negative. In text, an offset has the form
/// `+1h` or `-200ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClockOffset(pub i64);

impl fmt::Display for ClockOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "+" };
        write!(f, "{sign}{}", format_exact(Nanos(self.0.unsigned_abs())))
    }
}

impl FromStr for ClockOffset {
    type Err = String;
    fn from_str(s: &str) -> Result<ClockOffset, String> {
        let (negative, rest) = match s.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, s.strip_prefix('+').unwrap_or(s)),
        };
        let bad = |e: String| format!("invalid offset '{s}': {e}; expected for example +1h or -200ms");
        let span: Nanos = rest.parse().map_err(|e: humantime::DurationError| bad(e.to_string()))?;
        let span = i64::try_from(span.0).map_err(|_| bad("out of range".to_string()))?;
        Ok(ClockOffset(if negative { -span } else { span }))
    }
}

impl Serialize for ClockOffset {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ClockOffset {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<ClockOffset, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Serializes durations as text, for example `"60s"`. The fields of a plan use this module with
/// `#[serde(with = "time::text")]`.
pub mod text {
    use super::Nanos;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Serializes a duration as text.
    pub fn serialize<S: Serializer>(n: &Nanos, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(&super::format_exact(*n))
    }

    /// Deserializes a duration from text.
    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Nanos, D::Error> {
        let s = String::deserialize(d)?;
        s.parse().map_err(|e| {
            D::Error::custom(format!(
                "invalid duration '{s}': {e}; expected for example 60s or 250ms"
            ))
        })
    }
}

/// Like [`text`], for an optional duration.
pub mod optional_text {
    use super::Nanos;
    use serde::{Deserializer, Serializer};

    /// Serializes a duration as text.
    pub fn serialize<S: Serializer>(n: &Option<Nanos>, s: S) -> Result<S::Ok, S::Error> {
        match n {
            Some(n) => super::text::serialize(n, s),
            None => s.serialize_none(),
        }
    }

    /// Deserializes a duration from text.
    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Nanos>, D::Error> {
        super::text::deserialize(d).map(Some)
    }
}

/// Evaluates a *time expression* such as `2 * ttl + 0.5T + 1s`, in seconds. A term is a duration or a name, and may
/// have a factor. `value_of` returns the time of a name, or `None` if the name is unknown.
///
/// Returns `Ok(None)` if the text is no such expression.
pub fn evaluate<E>(expression: &str, value_of: impl Fn(&str) -> Result<Option<Nanos>, E>) -> Result<Option<f64>, E> {
    let mut sum = 0.0;
    for term in expression.split('+').map(str::trim) {
        let rest = term.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let (factor, name) = term.split_once('*').unwrap_or(term.split_at(term.len() - rest.len()));
        let (factor, time) = match value_of(name.trim())? {
            Some(time) => (factor.trim(), Some(time)),
            None if term.contains('*') => (factor.trim(), name.trim().parse().ok()),
            None => ("", term.parse().ok()),
        };
        let factor = if factor.is_empty() {
            Ok(1.0)
        } else {
            factor.parse::<f64>()
        };
        match (factor, time) {
            (Ok(factor), Some(time)) if factor.is_finite() && factor >= 0.0 => sum += time.as_secs_f64() * factor,
            _ => return Ok(None),
        }
    }
    Ok(Some(sum))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_and_scenarios_have_one_syntax_for_times() {
        let value_of = |name: &str| Ok::<_, ()>(["T", "ttl"].contains(&name).then_some(Nanos::secs(2)));
        for (text, seconds) in [
            ("2 * ttl + 5s", 9.0),
            ("0.5T + T", 3.0),
            ("2ttl", 4.0),
            ("3 * 500ms + 1m 1s", 62.5),
        ] {
            assert_eq!(evaluate(text, value_of), Ok(Some(seconds)), "{text}");
        }
        for text in ["", "T +", "2", "2 * other", "-1 * T", "inf * T", "T * 2", "1.2.3T"] {
            assert_eq!(evaluate(text, value_of), Ok(None), "{text}");
        }
    }

    #[test]
    fn parses_durations() {
        assert_eq!("60s".parse::<Nanos>().unwrap(), Nanos::secs(60));
        assert_eq!("1m 30s".parse::<Nanos>().unwrap(), Nanos::secs(90));
        assert_eq!("250ms".parse::<Nanos>().unwrap(), Nanos::millis(250));
        assert!("soon".parse::<Nanos>().is_err());
    }

    #[test]
    fn displays_a_suitable_unit() {
        for (micros, short, long) in [
            (12_346_000, "12.3s", "12.346s"),
            (939_676, "940ms", "939.676ms"),
            (999_700, "1s", "999.700ms"),
            (2_059_000, "2.06s", "2.059s"),
            (3_600_400_000, "3600s", "3600.400s"),
            (250, "250us", "250.000us"),
            (0, "0s", "0.000us"),
        ] {
            let time = Nanos::micros(micros);
            assert_eq!([format!("{time}"), format!("{time:#}")], [short, long]);
        }
    }

    #[test]
    fn offsets_round_trip_as_text() {
        for (text, nanos) in [("+1h", 3_600_000_000_000), ("-200ms", -200_000_000), ("+0s", 0)] {
            assert_eq!(text.parse::<ClockOffset>().unwrap(), ClockOffset(nanos));
            assert_eq!(ClockOffset(nanos).to_string(), text);
        }
        assert_eq!("1h".parse::<ClockOffset>().unwrap(), ClockOffset(3_600_000_000_000));
        assert!("-soon".parse::<ClockOffset>().is_err());
    }

    #[test]
    fn subtraction_saturates_at_zero() {
        assert_eq!(Nanos::secs(1) - Nanos::secs(2), Nanos::ZERO);
    }
}
