//! The table `[deploy.witness]`, and the events of a witness: the part of an observer that asks a lock server.
use crate::named::named_enum;
use crate::{Name, Nanos, is_default};
use serde::{Deserialize, Serialize};

/// Table `[deploy.witness]`: how the run asks the lock server who holds which lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Witness {
    /// Whether the servers have witnesses. Default: `true` with this table, or for observed candidates without `units`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Kind of the lock server: `redis`, `postgres`, `mysql`, `etcd`, `zookeeper`, `consul`, `kubernetes` or `mongodb`.
    /// Default: from the scheme of `url`, `servers`, or the usual ports except MongoDB's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<LockServer>,
    /// [Address and account](evidence.md#witness) of the lock server on each server host, such as
    /// `"redis://:${REDIS_AUTH}@{ip}:7000"`. Default: the usual port and the accounts of the project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Start of the names of the locks; other keys are ignored. Default: each key that is used like a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// SQL statement that selects [one row for each held lease](evidence.md#witness): its key, its holder, and
    /// optionally the seconds until it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// With `query`: SQL statement with which the fault `revoke` ends the lease `{key}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoke: Option<String>,
}

named_enum! {
    /// A kind of server that a witness can ask.
    pub enum LockServer: "lock server" {
        /// Redis or Valkey.
        Redis = "redis",
        /// PostgreSQL.
        Postgres = "postgres",
        /// MySQL or MariaDB.
        MySql = "mysql",
        /// etcd.
        Etcd = "etcd",
        /// ZooKeeper.
        ZooKeeper = "zookeeper",
        /// Consul.
        Consul = "consul",
        /// The Leases of a Kubernetes API server.
        Kubernetes = "kubernetes",
        /// The leases of ShedLock in MongoDB.
        MongoDb = "mongodb",
    }
}

/// What happened to a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LockChange {
    /// The server gave the lock to a holder.
    Granted,
    /// The lock was held already when the witness first saw it.
    Found,
    /// The lock got a new time to live.
    Renewed,
    /// A request of `sender` deleted or replaced the lock.
    Released,
    /// The time to live ran out.
    Expired,
    /// The lock is gone, and the server does not say why: a release, the end of a session, or a revocation.
    Ended,
}

impl LockChange {
    /// Returns `true` if the holder has no lock after this change.
    pub fn is_end(self) -> bool {
        matches!(self, LockChange::Released | LockChange::Expired | LockChange::Ended)
    }
}

/// A change of one lock, as one server saw it. It contains no value of the user's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockEvent {
    /// Name of the lock.
    pub key: String,
    /// What happened.
    pub change: LockChange,
    /// Host that has the lock, or that had it until this change. `None` if the server does not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<Name>,
    /// Host that sent the request. Only Redis tells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<Name>,
    /// Time to live from this change on. `None` if a session bounds the lock, or if the server does not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Nanos>,
    /// Whether neither a time nor a session ends the lock.
    #[serde(default, skip_serializing_if = "is_default")]
    pub permanent: bool,
    /// Longest time from the change to this event on the host of the server. The line of a new leader can therefore
    /// precede its grant in the history.
    #[serde(default, skip_serializing_if = "is_default")]
    pub age: Nanos,
    /// Whether the lock lasts as long as a session, whose renewals the server does not show.
    #[serde(default, skip_serializing_if = "is_default")]
    pub session: bool,
    /// Whether `prefix` is the whole name of the lock. The field `key` cannot tell, because it has masked secrets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub named: bool,
    /// Whether the holder has changed the value since the grant, as it would that of a cursor. Only Redis tells.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rewritten: bool,
    /// Number by which the fault `revoke` names this grant to its witness. Only the first event of a grant has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant: Option<u64>,
}

impl LockEvent {
    /// Creates an event with only these fields.
    pub fn new(key: &str, change: LockChange, holder: Option<Name>) -> LockEvent {
        LockEvent {
            key: key.to_string(),
            change,
            holder,
            sender: None,
            ttl: None,
            permanent: false,
            age: Nanos::ZERO,
            session: false,
            named: false,
            rewritten: false,
            grant: None,
        }
    }
}

/// How a client has shown that it wants a lock. The weaker evidence is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Demand {
    /// A request has named the lock. Clients also read data, so this proves nothing.
    Looked,
    /// The client has asked for the lock, and was refused or waits.
    Blocked,
}

/// A request for a lock that is held. It belongs to the grant that the server has reported last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LockDemand {
    /// Name of the lock.
    pub key: String,
    /// Host of the client. `None` if the server does not tell, or if it is no replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Name>,
    /// What the server has shown.
    pub demand: Demand,
}

/// Says whether the lock events of a host are complete. A witness repeats it while it has contact.
///
/// When contact begins, the events `found` precede the first report. A loss of contact ends no lock with an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessReport {
    /// Kind of the server.
    pub server: LockServer,
    /// Whether the server has just confirmed all earlier events.
    pub contact: bool,
    /// Whether the servers share their locks. Otherwise, a holder may need a majority of them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicated: bool,
    /// Why the witness has no contact, or what it does not see.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
    /// For a SQL server: what a transaction reads if its client states no isolation level. It can be a second late.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_reads: Option<DefaultReads>,
}

/// What the statements of a transaction read at the default isolation level of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DefaultReads {
    /// Each sees the latest commits, or the level is `SERIALIZABLE`.
    Latest,
    /// All see the snapshot of the first one: `REPEATABLE READ`.
    Snapshot,
    /// The default depends on the database or the role, and those of the clients differ or are not known.
    Mixed,
}

/// Returns `true` if `key` has a word that names locks.
pub fn is_lock_name(key: &str) -> bool {
    let key = key.to_ascii_lowercase().replace("block", "").replace("clock", "");
    let key = key
        .replace("release", "")
        .replace("select", "")
        .replace("leaderboard", "");
    ["lock", "leader", "lease", "elect", "mutex", "master"]
        .iter()
        .any(|word| key.contains(word))
}
