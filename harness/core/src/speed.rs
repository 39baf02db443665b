//! The speed of a run: the factor by which the time of its hosts runs faster.
use crate::Nanos;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

const MAX_SPEED: u32 = 100;
/// Highest speed that `auto` selects. A program's timeout of 1 s for a request is then 20 ms of real time.
const MAX_AUTO: u32 = 50;
/// A lower speed saves less than a third, because starts and confirmations keep the real speed.
const MIN_AUTO: u32 = 4;
/// Real time that `auto` leaves to the failure timeout.
const REAL_TIMEOUT: Nanos = Nanos::millis(1500);

/// The key `speed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Speed {
    /// The speed follows from the failure timeout and from the load of the machine.
    Auto,
    /// This factor applies whenever no program starts.
    Fixed(u32),
}

/// How a run uses its speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// Highest speed, which is 1 if the run only moves its clocks.
    pub top: u32,
    /// Whether the run lowers its speed if the machine or the system does not keep up.
    pub is_auto: bool,
    /// Failure timeout of the system.
    pub timeout: Nanos,
    /// Unix time at which the clocks begin, if the plan has a schedule.
    pub start: Option<Nanos>,
}

/// Content of the event `speed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpeedReport {
    /// Speed of all hosts from this event on.
    pub factor: u32,
    /// What a probe has seen on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
    /// Why the rest of the run has real speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

impl Pacing {
    /// Returns the pacing of a run at real speed.
    pub fn real(timeout: Nanos) -> Pacing {
        Pacing {
            top: 1,
            is_auto: false,
            timeout,
            start: None,
        }
    }
}

impl Speed {
    /// The speed of a run without the key.
    pub const REAL: Speed = Speed::Fixed(1);

    /// Returns `None` if a system with this failure timeout keeps the real speed.
    pub fn pacing(self, timeout: Nanos) -> Option<Pacing> {
        let (top, least) = match self {
            Speed::Auto => ((timeout.0 / REAL_TIMEOUT.0).min(MAX_AUTO.into()) as u32, MIN_AUTO),
            Speed::Fixed(factor) => (factor, 2),
        };
        let is_auto = self == Speed::Auto;
        (top >= least).then_some(Pacing {
            top,
            is_auto,
            timeout,
            start: None,
        })
    }
}

impl FromStr for Speed {
    type Err = String;

    fn from_str(text: &str) -> Result<Speed, String> {
        match text.trim_end_matches(['x', 'X']).parse() {
            Ok(factor @ 1..=MAX_SPEED) => Ok(Speed::Fixed(factor)),
            _ if text.eq_ignore_ascii_case("auto") => Ok(Speed::Auto),
            _ => Err(format!("expected auto, or a whole number from 1 to {MAX_SPEED}")),
        }
    }
}

impl fmt::Display for Speed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Speed::Auto => f.write_str("auto"),
            Speed::Fixed(factor) => factor.fmt(f),
        }
    }
}

impl Serialize for Speed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Speed::Auto => serializer.collect_str(self),
            Speed::Fixed(factor) => serializer.serialize_u32(*factor),
        }
    }
}

impl<'de> Deserialize<'de> for Speed {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Speed, D::Error> {
        let value = serde_json::Value::deserialize(value)?;
        let text = value.as_str().map_or_else(|| value.to_string(), String::from);
        text.parse().map_err(de::Error::custom)
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Speed {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Speed".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({"anyOf": [{"type": "integer", "minimum": 1, "maximum": MAX_SPEED}, {"const": "auto"}]})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_speed_is_a_factor_or_follows_from_the_timeout() {
        let top = |text: &str, seconds| {
            let speed = serde_json::from_str::<Speed>(text).ok()?;
            assert_eq!(
                serde_json::from_value::<Speed>(serde_json::json!(speed)).unwrap(),
                speed
            );
            Some(speed.pacing(Nanos::secs(seconds)).map_or(1, |pacing| pacing.top))
        };
        assert_eq!(
            [3, 6, 30, 600].map(|seconds| top("\"auto\"", seconds)),
            [1, 4, 20, 50].map(Some)
        );
        assert_eq!([top("1", 30), top("2", 1), top("\"50x\"", 1)], [1, 2, 50].map(Some));
        assert_eq!(
            ["0", "101", "1.5", "\"fast\"", "true"].map(|text| top(text, 30)),
            [None; 5]
        );
    }
}
