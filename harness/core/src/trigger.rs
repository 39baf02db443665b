//! Names of the events that can start a fault.
use crate::named::named_enum;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Condition that starts a scripted fault. In a plan, it is the value of the key `when`: a trigger name or `log:REGEX`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Condition {
    /// The system reports this event.
    Event(Trigger),
    /// A process writes a log line that matches this regular expression.
    Log(String),
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Event(trigger) => f.write_str(trigger.name()),
            Condition::Log(regex) => write!(f, "log:{regex}"),
        }
    }
}

impl From<Condition> for String {
    fn from(condition: Condition) -> String {
        condition.to_string()
    }
}

impl TryFrom<String> for Condition {
    type Error = String;
    fn try_from(text: String) -> Result<Condition, String> {
        match text.strip_prefix("log:") {
            Some(regex) => Ok(Condition::Log(regex.to_string())),
            None => text
                .parse()
                .map(Condition::Event)
                .map_err(|error| format!("{error}, log:REGEX")),
        }
    }
}

named_enum! {
    /// Event that can start a fault.
    pub enum Trigger: "trigger" {
        /// A host was elected.
        Elected = "elected",
        /// A host stopped leading.
        Deposed = "deposed",
        /// A host granted its vote to another host.
        Vote = "vote",
        /// The lease or session of a host was renewed.
        Renewed = "renewed",
        /// The storage accepted a write from a host.
        Stored = "stored",
        /// A paused host was resumed.
        Resumed = "resumed",
        /// The processes of a host started again.
        Restarted = "restarted",
        /// A network partition that affected a host was healed.
        Reconnected = "reconnected",
        /// The servers elected a leader among themselves. For example, the etcd servers elected a Raft leader.
        ServerElected = "server-elected",
        /// A server took over the session or lease of a candidate. The harness detects this event in the log of the
        /// server or of the candidate. If the candidate logs the event, the log line must end with the name of the
        /// server.
        SessionMoved = "session-moved",
        /// A process has reached the system call of a point fault.
        Point = "point",
        /// A host started the job that another host had started last.
        JobRepeated = "job-repeated",
    }
}
