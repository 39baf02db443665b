//! The list from which the user selects what only one replica may do. `init --json` prints these types.
use serde::{Deserialize, Serialize};
use splitbrain_core::Name;
use std::collections::BTreeMap;

/// What differs between the replicas of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// Name of the service.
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

/// One entry of the list: an activity or an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// Counts from 1.
    pub number: usize,
    /// Where it was seen.
    pub source: Source,
    /// One of its lines or requests, or its field.
    pub example: String,
    /// How the replicas share it, in words.
    pub behaviour: String,
    /// When each replica has shown it.
    pub timeline: Lanes,
    /// The parts that the plan can capture.
    pub values: Vec<Value>,
    /// Number of the proposed value, or 0 for none.
    pub value: usize,
}

/// Where a choice was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// In the requests to a server.
    Write,
    /// In the log.
    Line,
    /// On a status page, or in the addresses of a host.
    Field,
}

/// A part of a line or a request that can name a job, a key or a fencing token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// Counts from 1.
    pub number: usize,
    /// Name of this part.
    pub name: String,
    /// The first values that it has had.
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
    /// Counts from 1.
    pub choice: usize,
    /// Counts from 1. With 0, the plan captures no value.
    pub value: usize,
}
