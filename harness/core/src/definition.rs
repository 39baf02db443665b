//! The parts of a *definition* that surround its table `[deploy]`: a name, programs, options and promises.
//!
//! A definition is a file that describes a system. A complete plan contains these parts in its table `[definition]`,
//! and the deployment in `[deploy]`. A stored run therefore needs no definition file.
//!
//! Times depend on options, so they are *time expressions* such as `2 * ttl + 5s`. An expression is a sum. Each term is
//! a duration (`5s`) or a name (`ttl`), and may have a factor (`2 * ttl`). A name refers to an option or to a timer of
//! the built-in servers. The name `server-recovery` stands for the recovery time of these servers.
use crate::deploy::{HoldsText, Observe};
use crate::is_default;
use crate::promise::Guarantee;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU8;

/// Table `[definition]` of a complete plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Definition {
    /// Name of the system.
    pub name: String,
    /// One sentence that describes the system.
    pub description: String,
    /// Lease time or election timeout, as a time expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_timeout: Option<String>,
    /// Programs that must be installed on the hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<DeclaredProgram>,
    /// Options that a plan can set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, DeclaredOption>,
    /// Promises that replace the defaults of `[deploy]`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(extend("propertyNames" = {"$ref": "#/$defs/Guarantee"})))]
    pub promises: BTreeMap<Guarantee, DeclaredPromise>,
    /// Whether the servers elect by Raft, so that its promises of safety are the defaults.
    #[serde(default, skip_serializing_if = "is_default")]
    pub raft: bool,
    /// Text that says when a host counts as the leader. Default: it quotes the signal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub belief: Option<String>,
    /// Parts of the log lines about roles and votes, which reports highlight.
    #[serde(default, skip_serializing_if = "is_default")]
    pub marked_lines: Vec<String>,
    /// Names, number and rights of the hosts of `[deploy.server]`; with this table, a search varies their number.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hosts: Option<DeclaredHosts>,
    /// Instead of `[deploy.server.observe]`: a table for each value of an option; the first one that matches applies.
    #[serde(default, skip_serializing_if = "is_default")]
    pub signals: Vec<SignalCase>,
    /// Commands with which the fault `membership` replaces an observed server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub membership: Option<MembershipCommands>,
    /// Requests with which the workload `register` reads and writes a document of the observed servers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub register: Option<RegisterRequests>,
    /// With this table, `[deploy.candidate]` starts a cluster manager that promotes an OCF resource of Splitbrain.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resource: Option<ManagedResource>,
}

/// A resource that leads, and writes to the storage, from the action `promote` to the action `demote`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ManagedResource {
    /// Lines of the manager's log that say when the resource leads, in place of these actions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub coordinator: Option<CoordinatorLines>,
}

/// The lines with which a cluster manager shows that its host coordinates the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CoordinatorLines {
    /// Options with the values without which the lines do not count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub when: BTreeMap<String, String>,
    /// Regular expression for a line of a host that has this role.
    pub elected: String,
    /// Regular expression for a line of a host that does not have it.
    pub deposed: String,
}

/// The hosts of the servers of a definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct DeclaredHosts {
    /// Letter before the number of each host, other than `c`. Default: `"s"`.
    #[serde(skip_serializing_if = "is_default")]
    pub prefix: Option<char>,
    /// Number of hosts without `nodes`. Default: `3`.
    #[serde(skip_serializing_if = "is_default")]
    pub count: Option<NonZeroU8>,
    /// Smallest value of `nodes`.
    #[serde(skip_serializing_if = "is_default")]
    pub min: Option<u32>,
    /// Whether the system needs `local` with isolation (`true`), or without it (`false`). Default: any environment.
    #[serde(skip_serializing_if = "is_default")]
    pub isolation: Option<bool>,
}

/// The signal of the servers with specific values of the options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SignalCase {
    /// Options with the values that they must all have.
    pub when: BTreeMap<String, String>,
    /// The [table](#observe) of the servers.
    pub observe: Observe,
}

/// Commands that change the set of voters. Each is repeated until it succeeds, so it must accept a completed change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct MembershipCommands {
    /// Options with the values without which the voters cannot change.
    #[serde(default, skip_serializing_if = "is_default")]
    pub when: BTreeMap<String, String>,
    /// Runs on any server, and removes the host `{server}`.
    pub remove: String,
    /// Runs on the replacement, which has a new value in `$SPLITBRAIN_GENERATION`, and adds it.
    pub join: String,
}

/// HTTP requests for a register in a JSON document that has a version. Each has the form `METHOD /PATH BODY`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RegisterRequests {
    /// Start of each URL, such as `"http://{ip}:8080"`.
    pub url: String,
    /// Request that returns the document.
    pub get: String,
    /// JSON pointer of the number in the document.
    pub value: String,
    /// Regular expression for `STATUS BODY` of a response to `get` that says that the document does not exist.
    pub empty: String,
    /// Request that stores `{value}` only if the document does not exist.
    pub create: String,
    /// Request that stores `{value}` only if the document has not changed; `{/POINTER}` stands for a field of the
    /// document that was read, such as its version.
    pub replace: String,
    /// Request that creates what must exist before the document; it follows each other response 404 to `get`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prepare: Option<String>,
}

/// An installed program. The option `NAME-bin` overrides its path, and the variable `NAME_BIN` contains its path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct DeclaredProgram {
    /// File name of the program; with `debian`, it can be an absolute path.
    pub name: String,
    /// Entry of `splitbrain fetch --list` as `NAME@VERSION`; `run --fetch` installs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetch: Option<String>,
    /// Instead of `fetch`: the package that puts the program on the `PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub debian: Option<String>,
    /// Arguments that print the version; with `[]`, no version is recorded. Default: `["--version"]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_arguments: Option<Vec<String>>,
    /// Oldest supported version, as in `[3, 4]`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_version: Option<[u32; 2]>,
    /// Name of the option that overrides the path; with `""`, commands find the program on the `PATH`. Default:
    /// `NAME-bin`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub option: Option<String>,
}

/// An option of a definition or of a client candidate. An option without `values` and `text` is a duration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeclaredOption {
    /// What the option sets, for `list system`.
    pub description: String,
    /// Value in a plan that does not set the option.
    pub default: String,
    /// List of all valid values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
    /// Whether every text is valid; without `values` and `text`, the option is a duration.
    #[serde(default, rename = "text", skip_serializing_if = "is_default")]
    pub is_text: bool,
    /// Shortest duration, as time expressions that commas separate. Default: `step`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<String>,
    /// Longest duration, as a time expression. Default: 1 day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<String>,
    /// Time expression of which a duration must be a multiple. Default: 1 ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
}

impl DeclaredOption {
    /// Returns whether the value is a duration.
    pub fn is_duration(&self) -> bool {
        self.values.is_empty() && !self.is_text
    }
}

/// A promise of a definition or of a client candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct DeclaredPromise {
    /// `"always"`, `"never"`, or `"unless"` with kinds of faults.
    pub holds: HoldsText,
    /// Time expression, only for `recovery`, `step-down`, `progress` and `isolated-writes`; a `recovery` above 30 s
    /// also extends the time for the start. Default: the default bound; required if none exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within: Option<String>,
    /// For `progress`: the failure timeout, if the default faults and bounds must not follow it. Default: that of the
    /// system.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failure_timeout: Option<String>,
    /// Whether `within` is your estimate; exceeding an estimate of `progress` is only a hazard.
    #[serde(default, skip_serializing_if = "is_default")]
    pub estimated: bool,
    /// Whether the step-down bound also counts from the time at which the leader lost all servers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub from_lost_contact: bool,
    /// The reason, with the document or the code that states it.
    pub source: String,
    /// Other `holds` and `source` for some `values` of the options; the first case that matches applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<PromiseCase>,
}

/// What a system promises with specific values of its options, or in specific versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PromiseCase {
    /// Options with the values that they must all have.
    #[serde(default)]
    pub when: BTreeMap<String, String>,
    /// Oldest version that the first program must have on all hosts, as in `[2, 10, 23]`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub since: Vec<u32>,
    /// Conditions under which the promise holds.
    pub holds: HoldsText,
    /// Reason for the promise.
    pub source: String,
}
