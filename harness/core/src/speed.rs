//! The speed of a run: how much of its idle time it may skip.
use crate::Nanos;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

const MAX_SPEED: u32 = 100;
/// Part of the failure timeout by which a timer may be late.
const SLACK_PART: u64 = 50;

/// The key `speed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Speed {
    /// All idle time is skipped.
    Auto,
    /// The time of the hosts passes at most this many times as fast as the real one, on average.
    Fixed(u32),
}

/// How a run skips time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// It is [`Speed::REAL`] if the run only moves its clocks for a schedule.
    pub speed: Speed,
    /// Failure timeout of the system.
    pub timeout: Nanos,
    /// Unix time at which the clocks begin, if the plan has a schedule.
    pub start: Option<Nanos>,
}

/// Content of the event `speed`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpeedReport {
    /// Rate of all clocks from this event on. Only runs of older releases have another one than 1.
    pub factor: u32,
    /// What a probe of an older release has seen on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
    /// Why the rest of the run has real speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// The idle time that the run has skipped so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<Nanos>,
    /// Time by which a jump may make a timer late.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slack: Option<Nanos>,
    /// What has kept time from jumping for most of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
}

impl Pacing {
    /// Returns the time by which a jump may make a timer late.
    pub fn slack(&self) -> Nanos {
        Nanos(self.timeout.0 / SLACK_PART)
    }
}

impl Speed {
    /// The speed of a run without the key.
    pub const REAL: Speed = Speed::Fixed(1);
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
    fn the_speed_is_a_factor_or_auto() {
        let read = |text: &str| {
            let speed = serde_json::from_str::<Speed>(text).ok()?;
            assert_eq!(
                serde_json::from_value::<Speed>(serde_json::json!(speed)).unwrap(),
                speed
            );
            Some(speed)
        };
        assert_eq!(
            ["\"auto\"", "1", "\"50x\""].map(read),
            [Speed::Auto, Speed::REAL, Speed::Fixed(50)].map(Some)
        );
        assert_eq!(["0", "101", "1.5", "\"fast\"", "true"].map(read), [None; 5]);
    }
}
