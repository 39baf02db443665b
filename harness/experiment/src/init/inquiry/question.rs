//! The list from which the user selects what only one replica may do. `init --json` prints these types.
use serde::{Deserialize, Serialize};
use splitbrain_core::Name;
use std::collections::BTreeMap;

/// What differs between the replicas of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    pub service: String,
    /// Time that each timeline covers.
    pub seconds: u64,
    /// The best one is the first.
    pub choices: Vec<Choice>,
    /// Number of the choice that the dialogue offers first. A weak sign of a bug can precede it.
    #[serde(default)]
    pub suggested: usize,
    /// The timeline of each lock. A lock is no choice, because its server never shows two holders.
    pub locks: BTreeMap<String, Lanes>,
}

/// For each replica, a text with `#` for activity, `x` for a fault, and `.` for neither.
pub type Lanes = BTreeMap<Name, String>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// Counts from 1.
    pub number: usize,
    pub source: Source,
    pub example: String,
    pub behaviour: String,
    pub timeline: Lanes,
    pub values: Vec<Value>,
    /// Number of the proposed value, or 0 for none.
    pub value: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    Write,
    Line,
    Field,
}

/// A part of a line or a request that can name a job, a key or a fencing token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// Counts from 1.
    pub number: usize,
    pub name: String,
    pub examples: Vec<String>,
    /// Whether each value has a leader. Without this and `token`, each value is a job.
    pub key: bool,
    /// Whether the value has grown with each takeover.
    #[serde(default)]
    pub token: bool,
}

/// The number of a choice, and that of its value or 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pick {
    pub choice: usize,
    pub value: usize,
}
