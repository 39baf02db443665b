//! Tables of `[deploy]` for a program that does not implement the candidate protocol.
//!
//! The harness starts such a program unchanged, and watches up to three things:
//!
//! - a *signal* shows that a replica believes that it leads ([`Observe`]);
//! - *work* is a log line that only a leader may write ([`Observe::work`]);
//! - *effects* are the writes in the program's own resource ([`Effects`]).
use crate::ids::Token;
use crate::named::named_enum;
use crate::time::{self, Nanos};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Table `observe` of a program. It selects where the program shows that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Observe {
    /// The key `elected`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elected: Option<String>,
    /// The key `deposed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deposed: Option<String>,
    /// The key `work`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub work: Option<String>,
    /// The key `log`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
    /// The key `url`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The key `post`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub post: Option<String>,
    /// The key `command`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The key `lease`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// The key `leader`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<Selector>,
    /// The key `epoch`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<Selector>,
    /// The key `interval`.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    pub interval: Option<Nanos>,
    /// The key `delay`.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    pub delay: Option<Nanos>,
    /// The key `idle`.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    pub idle: Option<Nanos>,
    /// The key `survey`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub survey: bool,
}

impl Observe {
    /// Longest time for which an observer withholds an answer. The checker `step-down` needs an answer every 500 ms.
    pub const MAX_HOLD: Nanos = Nanos::millis(300);

    pub(crate) const DEFAULT_DELAY: Nanos = Nanos::millis(100);

    /// Variable in the table `env` of the program that holds the bearer token for `url`.
    pub const TOKEN_VARIABLE: &str = "SPLITBRAIN_STATUS_TOKEN";

    /// Returns `true` if the signal is requested periodically. Returns `false` if it is read from log lines.
    pub fn is_sampled(&self) -> bool {
        self.url.is_some() || self.command.is_some() || self.lease.is_some()
    }

    /// Returns the longest time between an event in the program and its log line.
    pub fn line_delay(&self) -> Nanos {
        self.delay.unwrap_or(Observe::DEFAULT_DELAY)
    }

    /// Returns how long the observer waits for late log lines before it answers that its replica leads.
    pub fn hold(&self) -> Nanos {
        match self.is_sampled() {
            true => Nanos::ZERO,
            false => self.line_delay().min(Observe::MAX_HOLD),
        }
    }
}

/// Selects a value on a status page, and optionally compares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Selector {
    /// JSON pointer (RFC 6901), such as `/raft/role`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pointer: Option<String>,
    /// Name of a Prometheus metric, optionally with labels: `is_leader{lock="jobs"}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// HTTP status code of a leader, or the exit status of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Value on a leader. In a text, `{ip}` and `{name}` stand for the observed host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub equals: Option<Scalar>,
    /// Regular expression for the selected value, or else for the whole page. Its first group captures an epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matches: Option<String>,
    /// JSON pointer of a second field. On a leader, both fields have the same value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub same_as: Option<String>,
}

/// Value of the key `equals`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a text, a whole number, true or false")]
pub enum Scalar {
    /// `true` or `false`.
    Boolean(bool),
    /// A whole number.
    Number(i64),
    /// A text.
    Text(String),
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Boolean(value) => value.fmt(f),
            Scalar::Number(value) => value.fmt(f),
            Scalar::Text(value) => value.fmt(f),
        }
    }
}

named_enum! {
    /// Key of the table `observe` whose value the program must match at some time.
    pub enum SignalKey: "key" {
        /// The pattern for the line of a new leader.
        Elected = "elected",
        /// The pattern for the line of a leader that steps down. A status page matches it if it shows a follower.
        Deposed = "deposed",
        /// The pattern for the work of a leader.
        Work = "work",
        /// The condition on a status page.
        Leader = "leader",
    }
}

/// Table `[deploy.effects]`: a command that lists who wrote to the program's own resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Effects {
    /// The key `on`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// The key `command`.
    pub command: String,
}

/// Consecutive effects of one writer whose tokens do not decrease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterRun {
    /// Name of the host that wrote. If the writer is no host of the run, this is the text in the row.
    pub writer: String,
    /// Number of the first row, counted from 1.
    pub first: u64,
    /// Number of rows.
    pub rows: u64,
    /// Tokens of the first row and of the last row, if the rows have tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens: Option<(Token, Token)>,
}

/// Table `[deploy.workload]`: commands that write to the tested system and read from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadCommands {
    /// The key `write`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub write: String,
    /// The key `read`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub read: String,
    /// The key `rejected`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<String>,
    /// The key `leader-only`.
    #[serde(default, rename = "leader-only", skip_serializing_if = "std::ops::Not::not")]
    pub is_leader_only: bool,
}
