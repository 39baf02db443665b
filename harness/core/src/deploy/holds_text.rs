//! The values of the table `[deploy.promises]`.
use crate::fault::FaultKind;
use crate::promise::Holds;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// Text form of the conditions under which a promise holds, for example `always`, `never` or `unless pause,clock`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldsText(pub Holds);

impl fmt::Display for HoldsText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Holds::Always => f.write_str("always"),
            Holds::Never => f.write_str("never"),
            Holds::Unless(kinds) => {
                let names: Vec<_> = kinds.iter().map(|kind| kind.name()).collect();
                write!(f, "unless {}", names.join(","))
            }
        }
    }
}

impl FromStr for HoldsText {
    type Err = String;
    fn from_str(s: &str) -> Result<HoldsText, String> {
        let bad = || {
            let kinds = FaultKind::families()
                .map(FaultKind::name)
                .collect::<Vec<_>>()
                .join(", ");
            format!("invalid promise '{s}': expected always, never, or 'unless' and a comma-separated list of {kinds}")
        };
        let kind = |name: &str| FaultKind::families().find(|kind| kind.name() == name.trim());
        match (s, s.strip_prefix("unless ")) {
            ("always", _) => Ok(HoldsText(Holds::Always)),
            ("never", _) => Ok(HoldsText(Holds::Never)),
            (_, Some(kinds)) => {
                let kinds: Option<Vec<FaultKind>> = kinds.split(',').map(kind).collect();
                kinds.map(|kinds| HoldsText(Holds::Unless(kinds))).ok_or_else(bad)
            }
            _ => Err(bad()),
        }
    }
}

impl Serialize for HoldsText {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for HoldsText {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<HoldsText, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promises_survive_a_round_trip() {
        for text in ["always", "never", "unless pause", "unless pause,clock"] {
            assert_eq!(text.parse::<HoldsText>().unwrap().to_string(), text);
        }
        assert_eq!(
            "unless pause, clock".parse::<HoldsText>().unwrap().to_string(),
            "unless pause,clock"
        );
        for text in ["", "sometimes", "unless", "unless ", "unless fire", "unless pause,"] {
            assert!(
                text.parse::<HoldsText>().unwrap_err().contains("partition, kill"),
                "{text}"
            );
        }
    }
}
