//! Tables of `[deploy]` for a program that does not implement the candidate protocol.
//!
//! The harness starts such a program unchanged, and watches up to three things:
//!
//! - a *signal* shows that a replica believes that it leads ([`Observe`]);
//! - *work* is a log line that only a leader may write ([`Observe::work`]);
//! - *effects* are the writes in the program's own resource ([`Effects`]).
use super::keys::{Column, KeySelector};
use super::selector::Selector;
use crate::named::named_enum;
use crate::writes::WritePatterns;
use crate::{HostRole, HostSpec, Name, Nanos, Token, is_default, time};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Programs that print state of the kernel. Unlike a file of the tested program, such state is never out of date.
const KERNEL_READERS: [&str; 4] = ["ip", "ifconfig", "findmnt", "mountpoint"];

/// Returns `true` if a regular expression has a group with this name.
pub fn has_group(pattern: &str, name: &str) -> bool {
    let mut groups = pattern.split("(?").skip(1);
    groups.any(|group| {
        let named = group.strip_prefix('P').unwrap_or(group).strip_prefix('<');
        named
            .and_then(|rest| rest.strip_prefix(name))
            .is_some_and(|rest| rest.starts_with('>'))
    })
}

/// Table `observe` of a program. It selects where the program shows that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Observe {
    /// Regular expression for the log line of a new leader; the optional group `(?P<epoch>\d+)` is the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elected: Option<String>,
    /// Regular expression for the line of a leader that steps down; not needed if the program exits instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deposed: Option<String>,
    /// Regular expression for a line that only a leader may write; it can be combined with every source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub work: Option<String>,
    /// File to read instead of the output; it may be rotated or truncated; not with your own containers or pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
    /// Status page, such as `"http://{ip}:8080/status"`; redirects are not followed; `https` accepts any
    /// certificate; with `query`, a database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// JSON body; with it, the request is a POST.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub post: Option<String>,
    /// Command whose output is read like a page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Kubernetes Lease as `"NAMESPACE/NAME"`; the host that `holderIdentity` names leads; needs `kubectl`, except
    /// with `servers = "kubernetes"` and in [attached pods](../guides/kubernetes.md#attach-to-a-workload).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// Condition that holds on the page of a leader. Default: required with `url` and `command`, unless `key` has
    /// `each` or `column`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<Selector>,
    /// Position of the epoch on the page or in the Lease; the epoch 0 counts as no epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<Selector>,
    /// Planned time between requests. Default: `"100ms"` for `http`, `query` and `address`; otherwise `"250ms"`; up to
    /// 500 ms beside a stable leader.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub interval: Option<Nanos>,
    /// Longest time between an event and its line. Default: `"100ms"`; with `elected` or `work`: `"300ms"` in
    /// `compose`, `"1s"` for a journal, `"2s"` in attached pods.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub delay: Option<Nanos>,
    /// If `work` or `writes` is the only source: time without work after which a replica no longer leads. Default:
    /// `"2s"`; for `writes`, at least the failure timeout.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub idle: Option<Nanos>,
    /// Whether the history also samples lines, status fields and requests with their values, as in [`init`](init.md).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub survey: bool,
    /// Regular expression for the line at the start of a [job](shapes.md#jobs); the group `key` names the job.
    #[serde(skip_serializing_if = "is_default")]
    pub job: Option<String>,
    /// Regular expression for the line at the end of a job, also with the group `key`.
    #[serde(skip_serializing_if = "is_default")]
    pub finished: Option<String>,
    /// Table that says where a page names the [keys](shapes.md#keys); `leader` and `epoch` then read the entry of each
    /// key.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Option<KeySelector>,
    /// Whether the patterns are [guesses](init.md#guessed-patterns); a contradicting log can then make the verdict
    /// unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub guessed: bool,
    /// With `survey`: further [probes](init.md#probes), as the text of their file.
    #[serde(skip_serializing_if = "is_default")]
    pub probes: Option<String>,
    /// [Virtual address](evidence.md#signals); a host leads while it has this address.
    #[serde(skip_serializing_if = "is_default")]
    pub address: Option<IpAddr>,
    /// With `address`: TCP port that must accept connections, or else nobody answers at the address.
    #[serde(skip_serializing_if = "is_default")]
    pub port: Option<u16>,
    /// Whether the signal is [state of the machine](evidence.md#signals), which is also observed while
    /// the program is dead or paused. Default: `true` for `address`, and for a `command` that starts with `ip`,
    /// `ifconfig`, `findmnt` or `mountpoint`.
    #[serde(skip_serializing_if = "is_default")]
    pub outlives: Option<bool>,
    /// Regular expression for the [requests](evidence.md#writes) that only a leader may send, or a list of them; the
    /// optional groups are `key`, `job` and `token`; it works alone or with another source.
    #[serde(skip_serializing_if = "is_default")]
    pub writes: Option<WritePatterns>,
    /// With turns: regular expression for the request or the line with which a [turn](shapes.md#turns) begins; the
    /// optional group is `key`.
    #[serde(skip_serializing_if = "is_default")]
    pub begins: Option<String>,
    /// With the shape `once`: regular expression for the line after [the start](shapes.md#turns). Default:
    /// the program exits with 0.
    #[serde(skip_serializing_if = "is_default")]
    pub started: Option<String>,
    /// Regular expression for a line before `elected` that has the group `epoch`; the next election without an epoch
    /// takes it, unless `deposed` matches in between.
    #[serde(skip_serializing_if = "is_default")]
    pub campaign: Option<String>,
    /// Regular expression for the line of a replica that enters another role; the optional groups are `epoch` and
    /// `leader`; after `deposed`, the role is unknown until this line.
    #[serde(skip_serializing_if = "is_default")]
    pub follower: Option<String>,
    /// Position on the page of the [leader that the replica knows](evidence.md#followers); with `elected`, the page
    /// must confirm the log.
    #[serde(skip_serializing_if = "is_default")]
    pub follows: Option<Selector>,
    /// With `follows`: condition that holds if a replica that does not lead does not follow yet either.
    #[serde(skip_serializing_if = "is_default")]
    pub unsettled: Option<Selector>,
    /// [Query](evidence.md#queries) for the database `url`; its reply is the page.
    #[serde(skip_serializing_if = "is_default")]
    pub query: Option<String>,
    /// With `query`: list of further requests, each with `url` and for a database `query`; their replies continue the
    /// page.
    #[serde(skip_serializing_if = "is_default")]
    pub then: Vec<FurtherRequest>,
    /// Regular expression for the line or the page that shows the [vote](evidence.md#votes) of a member, with the
    /// groups `epoch` and `candidate`; a match without a candidate is a vote for itself.
    #[serde(skip_serializing_if = "is_default")]
    pub voted: Option<String>,
}

/// A request whose reply is a part of a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct FurtherRequest {
    /// Status page, or with `query` a database.
    pub url: String,
    /// Query for the database.
    #[serde(default, skip_serializing_if = "is_default")]
    pub query: Option<String>,
}

impl Observe {
    /// Longest time for which an observer withholds an answer. The checker `step-down` needs an answer every 500 ms.
    pub const MAX_HOLD: Nanos = Nanos::millis(300);

    const DEFAULT_DELAY: Nanos = Nanos::millis(100);

    /// Variable in the table `env` of the program that holds the bearer token for `url`.
    pub const TOKEN_VARIABLE: &str = "SPLITBRAIN_STATUS_TOKEN";

    /// Returns `true` if the signal is requested periodically. Returns `false` if it is read from log lines.
    pub fn is_sampled(&self) -> bool {
        let has_page = self.url.is_some() || self.command.is_some();
        (has_page && !self.confirms_lines()) || self.lease.is_some() || self.address.is_some()
    }

    /// Returns `true` if log lines decide who leads, and a page confirms each answer.
    pub fn confirms_lines(&self) -> bool {
        self.elected.is_some() && self.follows.is_some()
    }

    /// Returns `true` if log lines show the epoch of a leader.
    pub fn logs_epochs(&self) -> bool {
        let mut patterns = self.elected.iter().chain(&self.campaign);
        patterns.any(|pattern| has_group(pattern, "epoch"))
    }

    /// Returns `true` if the signal is state of the machine, which leads whether or not the program runs.
    pub fn outlives_program(&self) -> bool {
        let program = self
            .command
            .as_ref()
            .and_then(|command| command.split_whitespace().next()?.rsplit('/').next());
        let reads_kernel = program.is_some_and(|program| KERNEL_READERS.contains(&program));
        self.outlives.unwrap_or(self.address.is_some() || reads_kernel)
    }

    /// Returns the patterns of the key `writes`.
    pub fn write_patterns(&self) -> &[String] {
        self.writes.as_ref().map(WritePatterns::as_slice).unwrap_or_default()
    }

    /// Returns those patterns of `writes` that show the work of a leader. The others show jobs.
    pub fn work_patterns(&self) -> impl Iterator<Item = &String> {
        self.write_patterns()
            .iter()
            .filter(|pattern| !has_group(pattern, "job"))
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

    /// Returns `true` if no key says where or how to read a signal.
    pub fn has_no_source(&self) -> bool {
        let lines = [&self.elected, &self.deposed, &self.work, &self.log, &self.post];
        let has_reading = self.leader.is_some() || self.epoch.is_some() || self.query.is_some() || self.survey;
        let has_times = [self.interval, self.delay, self.idle].iter().any(Option::is_some);
        !self.is_sampled() && !has_reading && !has_times && lines.iter().all(|text| text.is_none())
    }
}

/// Table `[deploy.effects]`: a command that lists who wrote to the program's own resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Effects {
    /// Host that runs the command after the recovery; a server, or an observed candidate. Default: the first
    /// host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// Prints one row for each write, in the order of the resource, with the `columns`.
    pub command: String,
    /// Meaning of the fields of each row: `writer`, `token`, [`key`](shapes.md#keys) or [`job`](shapes.md#jobs).
    /// Default: the writer, and optionally the token.
    #[serde(default, skip_serializing_if = "is_default")]
    pub columns: Option<Vec<Column>>,
}

impl Effects {
    /// Returns the host that runs the command, or `None` if `hosts` contains no such host.
    pub fn host(&self, hosts: &[HostSpec]) -> Option<Name> {
        let names = hosts.iter().filter(|host| host.role != HostRole::Storage);
        names
            .map(|host| host.name)
            .find(|name| self.on.as_ref().is_none_or(|on| on == name.as_str()))
    }
}

/// Table `[deploy.workload]`: commands that write to the tested system and read from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WorkloadCommands {
    /// Stores the number `{value}`, which is also in `$SPLITBRAIN_VALUE`; unless `rejected` matches, the exit status 0
    /// acknowledges it, and any other leaves it unknown. Default: required without `set`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub write: String,
    /// Prints all stored numbers; the final leader must have every acknowledged number. Default: required with `write`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub read: String,
    /// Regular expression for the output of a write that certainly had no effect, whatever its exit status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<String>,
    /// Whether only hosts that believe that they lead run `write`.
    #[serde(default, rename = "leader-only", skip_serializing_if = "std::ops::Not::not")]
    pub is_leader_only: bool,
    /// For `workload = "register"`: stores `{value}` in a register; the run then has [clients](shapes.md#clients).
    #[serde(default, skip_serializing_if = "is_default")]
    pub set: Option<String>,
    /// Prints the register, or nothing if it is empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub get: Option<String>,
    /// Database for which `write` and `read` are [queries](evidence.md#queries) instead of shell commands.
    #[serde(default, skip_serializing_if = "is_default")]
    pub url: Option<String>,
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
