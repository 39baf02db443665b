//! The keys and the events of locks without a leader: turns, starts and invariants.

use crate::named::named_enum;
use crate::{HostRole, HostSpec, Name, Nanos};
use serde::{Deserialize, Serialize};

named_enum! {
    /// How the replicas of a program without a leader share their work.
    pub enum WorkShape: "shape" {
        /// Any replica may work, but one at a time.
        Turns = "turns",
        /// The work happens at the start, and ends.
        Once = "once",
    }
}

/// What must hold in the data of the tested program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(
    untagged,
    expecting = "expected a query, or a table with the keys query or command, on and database"
)]
pub enum Invariant {
    /// A query that must return no row.
    Query(String),
    /// The general form.
    Table(InvariantKeys),
}

/// The table of an invariant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct InvariantKeys {
    /// Query that must return no row; needs PostgreSQL on port 5432 or MySQL on 3306.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// Command that must succeed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Host that checks the invariant. Default: each database server for a query, and the first replica for a command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// Database of the query. Default: that of the account, or else the only one with the tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
}

impl Invariant {
    /// Returns the general form.
    pub fn keys(&self) -> InvariantKeys {
        match self {
            Invariant::Table(keys) => keys.clone(),
            Invariant::Query(query) => InvariantKeys {
                query: Some(query.clone()),
                ..InvariantKeys::default()
            },
        }
    }

    /// Returns the hosts that are asked. A server without a database gives no answer to a query.
    pub fn hosts(&self, hosts: &[HostSpec]) -> Vec<Name> {
        let keys = self.keys();
        let first = hosts.iter().find(|host| host.accepts_operations);
        let is_asked = |host: &&HostSpec| match &keys.on {
            Some(on) => host.name.as_str() == on,
            None if keys.query.is_some() => host.role == HostRole::Server,
            None => first == Some(*host),
        };
        hosts.iter().filter(is_asked).map(|host| host.name).collect()
    }
}

/// The result of one check of an invariant. The invariant holds if there is no row and no error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvariantCheck {
    /// Name of the invariant in the plan.
    pub name: String,
    /// The first rows of the query, or the first lines of a command that has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<String>,
    /// Why the query or the command did not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A request or a line that matches `begins`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TurnBegin {
    /// Text of the group `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The request without its values, or the first characters of the line.
    pub text: String,
    /// Only for a request: a time before its sending, and one after its answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub during: Option<(Nanos, Nanos)>,
    /// Only for a request: its position among the begins and the writes of the sender.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<u64>,
    /// Only for a read that can be older than its request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Snapshot>,
}

impl TurnBegin {
    /// Creates the begin that a log line shows.
    pub fn of_line(key: Option<String>, text: String) -> TurnBegin {
        TurnBegin {
            key,
            text,
            during: None,
            order: None,
            snapshot: None,
        }
    }
}

/// The earlier request of a transaction that fixes what its reads see, if its isolation level says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// A time before the sending of that request, and one after its answer.
    pub during: (Nanos, Nanos),
    /// Whether the connection has chosen such a level. Otherwise, the default of the server decides.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_stated: bool,
    /// The server, if it is a host of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<crate::Name>,
}

/// Line that follows the output of a program with the shape `once` that has exited with 0.
pub const DONE_LINE: &str = "splitbrain: the program has exited with status 0";
