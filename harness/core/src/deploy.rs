//! Section `[deploy]` of a plan. The section describes a user's own service, which is tested with
//! `system = "candidate"`.
//!
//! ```toml
//! [deploy]
//! servers = "etcd"                    # servers of a built-in system; alternative: section [deploy.server]
//! tokens = true                       # whether leaders write with fencing tokens
//! failure-timeout = "4s"              # lease or session time of the program
//!
//! [deploy.candidate]
//! command = "python3 candidate.py"    # shell command; the program must implement the candidate protocol
//! files = ["candidate.py"]            # paths relative to the plan; copied into the working directory
//! logs = ["candidate.log"]            # files that are copied into the logs of the run
//!
//! [deploy.candidate.lists]            # environment variables with one entry per server, separated by commas
//! ENDPOINTS = "http://{ip}:2379"
//!
//! [deploy.server]
//! command = "./server --listen $SPLITBRAIN_IP:2379"
//! files = ["server"]
//! ports = [2379]                      # candidates start after all servers accept connections on these ports
//!
//! [deploy.promises]
//! exclusion = "unless pause,clock"
//! ```
//!
//! A program with the table `observe` runs unchanged, and does not implement the candidate protocol ([`Observe`]).
mod answer;
mod client;
mod holds_text;
mod keys;
mod observation;
mod observe;
mod selector;
mod servers;
mod tls;

pub use answer::{Answer, is_outside_name};
pub use client::Client;
pub use holds_text::HoldsText;
pub use keys::{Column, KeyList, KeySelector};
pub use observation::Observation;
pub use observe::{Effects, FurtherRequest, Observe, SignalKey, WorkloadCommands, WriterRun, has_group};
pub use selector::{Scalar, Selector};
pub use servers::ServerKind;
pub use tls::Tls;

use crate::calendar::TimeChange;
use crate::machines::Machine;
use crate::trigger::Trigger;
use crate::turns::{Invariant, WorkShape};
use crate::witness::Witness;
use crate::{Guarantee, Name, Nanos, is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Name of the system that runs a user's own service.
pub const SYSTEM_NAME: &str = "candidate";
/// Name of the process of an observed program.
pub const OBSERVED_PROCESS: &str = "program";

/// A user's own service, as described in the section `[deploy]` of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Deploy {
    /// [Built-in servers](deploy.md#servers) as `NAME[@VERSION][:COUNT]`, separated by commas, for example
    /// `"etcd@3.6.16:5"` or `"redis,postgres"` (`--servers`).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "servers")]
    pub server_system: Option<String>,
    /// Candidate protocol: whether leaders write with fencing tokens.
    #[serde(rename = "tokens")]
    pub uses_fencing_tokens: bool,
    /// Lease or session time of the program, from 10 ms to 1 h (`--failure-timeout`); see [time
    /// bounds](deploy.md#time-bounds).
    #[serde(with = "crate::time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub failure_timeout: Option<Nanos>,
    /// Table of your candidates; with `command`, `candidates` counts their hosts `c1`, `c2`, ... (default: 3). Default:
    /// required, unless the servers are observed or have clients.
    pub candidate: DeployedProgram,
    /// Table of your servers; with `command`, `nodes` counts their hosts `s1`, `s2`, ... (default: 3); excludes
    /// `servers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<DeployedProgram>,
    /// With the servers `kubernetes`: files or folders with [objects to apply](deploy.md#servers) before the
    /// candidates start, relative to the plan file.
    #[serde(skip_serializing_if = "is_default")]
    pub manifests: Vec<String>,
    /// `docker`, and `local` with isolation: absolute paths at which all hosts see [the same
    /// folder](deploy.md#servers), which is new in each run.
    #[serde(skip_serializing_if = "is_default")]
    pub shared: Vec<String>,
    /// [Table](#effects) of a command that lists who wrote to the program's own resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effects: Option<Effects>,
    /// [Table](#workload) of commands that write to the system and read from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<WorkloadCommands>,
    /// Table of the guarantees that your program promises. Default: [for each guarantee](promises.md).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(extend("propertyNames" = {"$ref": "#/$defs/Guarantee"})))]
    pub promises: BTreeMap<Guarantee, HoldsText>,
    /// What reports call the system, unless a `name` or a compose project names it. Default: name of the plan file, or
    /// of its folder for a general name such as `plan.toml`.
    #[serde(skip_serializing_if = "is_default")]
    pub title: Option<String>,
    /// Number of replicas that [may lead at once](shapes.md#keys), for each key. Default: `1`.
    #[serde(skip_serializing_if = "is_default")]
    pub holders: Option<NonZeroU32>,
    /// [Keys](shapes.md#keys) that must have a leader: a list, or a number N for 0 to N - 1. Default: those that had
    /// one, unless most are released.
    #[serde(skip_serializing_if = "is_default")]
    pub keys: Option<KeyList>,
    /// Table of the [log lines that show events](faults.md#triggers): a regular expression for each
    /// of `vote`, `renewed`, `server-elected` and `session-moved`.
    #[serde(skip_serializing_if = "is_default")]
    pub triggers: BTreeMap<Trigger, String>,
    /// Lists of option tables, from each of which a [search](scenarios.md#search) can draw one, as in
    /// `[[{ ttl = "2s" }, {}]]`; an empty table keeps the defaults.
    #[serde(skip_serializing_if = "is_default")]
    pub variations: Vec<Vec<BTreeMap<String, String>>>,
    /// [Table](shapes.md#clients) with the URL of a database, which Splitbrain writes to and reads from.
    #[serde(skip_serializing_if = "is_default")]
    pub client: Option<Client>,
    /// With `units`: whether systemd may [restart a killed unit](../guides/machines.md#units) as its `Restart=` says.
    /// Default: `false`; the unit stays down for the time of the fault.
    #[serde(skip_serializing_if = "is_default")]
    pub systemd_restarts: bool,
    /// Value of `{port}` for each host, as in `{ db1 = 5432, db2 = 5433 }`; it applies to `url` and `command` of the
    /// signal, and to the URL of the clients.
    #[serde(skip_serializing_if = "is_default")]
    pub host_ports: BTreeMap<Name, u16>,
    /// Shell command on the control host that [repairs an attached cluster](scenarios.md#search) that has not recovered
    /// between two runs.
    #[serde(skip_serializing_if = "is_default")]
    pub restore: Option<String>,
    /// List of the machines with `units`, each with `host`, `role`, `name`, `hostname`, `address`, `units` and
    /// `virtual-address`; a run stores it with its plan, and a new run ignores it. Default: from the machines.
    #[serde(skip_serializing_if = "is_default")]
    pub targets: Vec<Machine>,
    /// [Table](evidence.md#witness) that says how the run asks the lock server. Default: [those of its keys](#witness).
    #[serde(skip_serializing_if = "is_default")]
    pub witness: Option<Witness>,
    /// Names of the [outside services](deploy.md#outside) that a stand-in plays; `["*"]` stands for all.
    #[serde(skip_serializing_if = "is_default")]
    pub outside: Option<Vec<String>>,
    /// [Table](deploy.md#outside) of what the stand-in answers for each path. Default: status 200 with the body `{}`.
    #[serde(skip_serializing_if = "is_default")]
    pub answers: BTreeMap<String, Answer>,
    /// Cron expression that says when the job is due, such as `"30 2 * * *"`; the run [moves its
    /// clocks](shapes.md#calendar) to these times.
    #[serde(skip_serializing_if = "is_default")]
    pub schedule: Option<String>,
    /// Time zone of a `schedule` that names none, such as `"Europe/Berlin"`. Default: `"UTC"`.
    #[serde(skip_serializing_if = "is_default")]
    pub time_zone: Option<String>,
    /// With `schedule`: time from the start of the faults, or of each episode, to its tick. Default: [from the
    /// faults](shapes.md#calendar).
    #[serde(with = "crate::time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub tick_at: Option<Nanos>,
    /// With `schedule`: the run takes place when the local time [changes](shapes.md#calendar), at
    /// `"summer-time-begins"` or `"summer-time-ends"`.
    #[serde(skip_serializing_if = "is_default")]
    pub time_change: Option<TimeChange>,
    /// Time from SIGTERM to SIGKILL in [scenarios](scenarios.md#the-scorecard). Default: that of the compose service,
    /// the pod or the unit; otherwise `"30s"`.
    #[serde(with = "crate::time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub grace: Option<Nanos>,
    /// For a lock without a leader: [`"turns"`](shapes.md#turns) or [`"once"`](shapes.md#turns). Default:
    /// the signal decides.
    #[serde(skip_serializing_if = "is_default")]
    pub shape: Option<WorkShape>,
    /// With turns: time from one turn to the next; a turn after less than half of it can be [too
    /// early](shapes.md#turns).
    #[serde(with = "crate::time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub period: Option<Nanos>,
    /// Shell command that the run [repeats against each replica](shapes.md#turns); `{name}` and `{ip}` stand for the
    /// replica.
    #[serde(skip_serializing_if = "is_default")]
    pub load: Option<String>,
    /// Table of what [must hold in the data](shapes.md#invariants): for each name, a query or a [table](#invariants).
    #[serde(skip_serializing_if = "is_default")]
    pub invariants: BTreeMap<String, Invariant>,
    /// Table about [connections with TLS](deploy.md#tls). Default: the run reads those whose keys it gives to its
    /// hosts.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: Tls,
    /// For [members that elect among themselves](shapes.md#members): whether a leader needs a majority. Default: one
    /// leader, with or without a majority.
    #[serde(skip_serializing_if = "is_default")]
    pub quorum: Option<bool>,
}

impl Default for Deploy {
    fn default() -> Deploy {
        Deploy {
            server_system: None,
            uses_fencing_tokens: true,
            failure_timeout: None,
            candidate: DeployedProgram::default(),
            server: None,
            manifests: Vec::new(),
            shared: Vec::new(),
            effects: None,
            workload: None,
            promises: BTreeMap::new(),
            title: None,
            holders: None,
            keys: None,
            triggers: BTreeMap::new(),
            variations: Vec::new(),
            client: None,
            systemd_restarts: false,
            host_ports: BTreeMap::new(),
            restore: None,
            targets: Vec::new(),
            witness: None,
            outside: None,
            answers: BTreeMap::new(),
            schedule: None,
            time_zone: None,
            tick_at: None,
            time_change: None,
            grace: None,
            shape: None,
            period: None,
            load: None,
            invariants: BTreeMap::new(),
            tls: Tls::default(),
            quorum: None,
        }
    }
}

impl Deploy {
    /// Returns `true` if the programs must not run as root. Unmodified programs expect this, and PostgreSQL demands it.
    pub fn needs_unprivileged_user(&self) -> bool {
        let mut words = self.server_system.iter().flat_map(|text| text.split(['@', ':', ',']));
        self.judged_signal().is_some() || words.any(|name| name.eq_ignore_ascii_case("postgres"))
    }

    /// Returns all shell commands of the plan.
    pub fn commands(&self) -> Vec<&String> {
        let mut commands = Vec::new();
        for program in self.server.iter().chain([&self.candidate]) {
            commands.extend(
                [&program.command]
                    .into_iter()
                    .chain(program.processes.values())
                    .chain(&program.setup)
                    .chain(&program.ready),
            );
            commands.extend(program.observe.iter().flat_map(|observe| &observe.command));
        }
        commands.extend(self.effects.iter().map(|effects| &effects.command));
        let workload = self.workload.iter().filter(|workload| workload.url.is_none());
        commands.extend(workload.flat_map(|both| [&both.write, &both.read]));
        commands.retain(|command| !command.is_empty());
        commands
    }

    /// Returns all texts in which placeholders such as `{ip}` are replaced.
    pub fn templates(&self) -> Vec<&String> {
        let mut texts = self.commands();
        if let Some(workload) = &self.workload
            && let Some(url) = &workload.url
        {
            texts.extend([url, &workload.write, &workload.read]);
        }
        for program in self.server.iter().chain([&self.candidate]) {
            texts.extend(program.env.values().chain(program.server_list_variables.values()));
            let Some(observe) = &program.observe else { continue };
            texts.extend(
                [&observe.url, &observe.post, &observe.query, &observe.log]
                    .into_iter()
                    .flatten(),
            );
            texts.extend(
                observe
                    .then
                    .iter()
                    .flat_map(|next| next.query.iter().chain([&next.url])),
            );
            for selector in [&observe.leader, &observe.epoch, &observe.unsettled]
                .into_iter()
                .flatten()
            {
                texts.extend(
                    [
                        &selector.pointer,
                        &selector.metric,
                        &selector.matches,
                        &selector.same_as,
                    ]
                    .into_iter()
                    .flatten(),
                );
                if let Some(Scalar::Text(text)) = &selector.equals {
                    texts.push(text);
                }
            }
        }
        texts
    }

    /// A shape and a table of jobs need no signal, and their program does not implement the candidate protocol.
    pub fn observe_job_rows(&mut self) {
        if (self.shape.is_some() || self.has_column(Column::Job)) && self.judged_signal().is_none() {
            self.candidate.observe = Some(Default::default());
        }
    }

    /// Returns the candidate program, and the server program if the plan has one.
    pub fn programs(&self) -> impl Iterator<Item = &DeployedProgram> + Clone {
        std::iter::once(&self.candidate).chain(&self.server)
    }

    /// Like [`Deploy::programs`].
    pub fn programs_mut(&mut self) -> impl Iterator<Item = &mut DeployedProgram> {
        std::iter::once(&mut self.candidate).chain(&mut self.server)
    }

    /// Returns `false` if the plan has only observed servers, which elect a leader among themselves.
    pub fn has_candidates(&self) -> bool {
        let own = &self.candidate;
        let has_keys = own.has_start() || own.observe.is_some() || own.setup.is_some() || own.ready.is_some();
        has_keys || !own.env.is_empty() || self.server.as_ref().is_none_or(|server| server.observe.is_none())
    }

    /// Returns the table `observe` of the election that the run judges. Returns `None` if the candidates implement the
    /// candidate protocol.
    pub fn judged_signal(&self) -> Option<&Observe> {
        match self.has_candidates() {
            true => self.candidate.observe.as_ref(),
            false => self.server.as_ref()?.observe.as_ref(),
        }
    }

    /// Returns the process of the judged program, unless its host has others. To stop it is to stop the replica.
    pub fn sole_process(&self) -> Option<Name> {
        let program = match &self.server {
            Some(server) if !self.has_candidates() => server,
            _ => &self.candidate,
        };
        let name = program.name.unwrap_or_else(|| Name::resembling(OBSERVED_PROCESS, None));
        program.processes.is_empty().then_some(name)
    }

    /// Returns the patterns `writes` of the judged election. Without any, the run has no tap.
    pub fn write_patterns(&self) -> &[String] {
        self.judged_signal().map(Observe::write_patterns).unwrap_or_default()
    }

    /// Returns `true` in a discovery run of `init`, which samples what the program shows.
    pub fn is_discovery(&self) -> bool {
        self.judged_signal().is_some_and(|signal| signal.survey)
    }

    /// Returns the key `grace`, or else the default grace period of a pod.
    pub fn grace_period(&self) -> Nanos {
        self.grace.unwrap_or(Nanos::secs(30))
    }

    /// Returns the pattern `begins` of the judged program.
    pub fn begin_pattern(&self) -> Option<&str> {
        self.judged_signal()?.begins.as_deref()
    }

    /// Returns `true` if the programs are systemd units that run already.
    pub fn has_units(&self) -> bool {
        self.programs().any(|program| !program.units.is_empty())
    }

    /// Returns `true` if clients on the hosts choose and record their own operations.
    pub fn has_clients(&self) -> bool {
        self.client.is_some()
            || self
                .workload
                .iter()
                .any(|workload| workload.set.is_some() || workload.get.is_some())
    }

    /// Returns `true` if the plan has no signal, so that a server leads while it acknowledges writes.
    pub fn leads_by_writes(&self) -> bool {
        self.has_clients()
            && self.write_patterns().is_empty()
            && self.judged_signal().is_some_and(|signal| signal.has_no_source())
    }

    /// Returns `true` if the judged signal is state of the machine.
    pub fn signal_outlives_program(&self) -> bool {
        self.judged_signal().is_some_and(Observe::outlives_program)
    }

    /// Returns `true` if the rows of the effects have this column.
    pub fn has_column(&self, column: Column) -> bool {
        let mut columns = self.effects.iter().flat_map(|effects| effects.columns.iter().flatten());
        columns.any(|own| *own == column)
    }

    /// Returns the operations that the observers of an unmodified program support. Returns `None` if the candidates
    /// implement the candidate protocol.
    pub fn observer_operations(&self) -> Option<&'static [&'static str]> {
        self.judged_signal().map(|_| match self.workload {
            Some(_) if !self.has_clients() => &["observe", "insert", "scan"][..],
            _ => &["observe"],
        })
    }

    /// Replaces `{port}` with the port of `host`, if it has one.
    pub fn with_port(&self, template: &str, host: Name) -> String {
        let port = self.host_ports.get(&host);
        port.map_or_else(|| template.into(), |port| template.replace("{port}", &port.to_string()))
    }
}

/// A program that runs on all hosts of one role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Program"))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct DeployedProgram {
    /// Shell code for `/bin/sh` (`--candidate`). Default: required, except with `units` or your own containers or pods.
    pub command: String,
    /// Regular files that are copied into the working directory, relative to the plan file; `a/b.py` becomes `b.py`, so
    /// the names must differ (`--file`).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// Only for the server: TCP ports on which all servers must listen before a candidate first starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// Files in the working directory that are copied into the logs of the run; their names must differ.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<String>,
    /// Additional environment variables; [secret values](../../SECURITY.md#secrets) are masked in stored plans.
    /// Default: `{}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Environment variables with one entry per server, separated by commas; in the value, `{ip}` and `{name}` stand
    /// for the server. Default: `{}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "lists")]
    pub server_list_variables: BTreeMap<String, String>,
    /// Command that the first host of the role repeats until it succeeds, once in a run; with `command`, it runs after
    /// the servers open their ports, and before the candidates start; a candidate needs `observe`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<String>,
    /// Command that each host repeats after its first start until it succeeds; faults wait for all hosts, and
    /// candidates with `command` for the servers; a candidate needs `observe`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// [Table](#observe) that says where the program shows that it leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observe: Option<Observe>,
    /// systemd units that [run already](../guides/machines.md) on the machines of `ssh` or `vagrant`, instead of
    /// `command`; `observe` reads the log of the first one.
    #[serde(skip_serializing_if = "is_default")]
    pub units: Vec<String>,
    /// With `units`: names of machines or of groups of the inventory, in which `*` stands for any text. Default: all
    /// machines.
    #[serde(skip_serializing_if = "is_default")]
    pub machines: Vec<String>,
    /// `local` and `docker`: [folder of the project](deploy.md) for the working directory, relative to the plan file.
    #[serde(skip_serializing_if = "is_default")]
    pub folder: Option<String>,
    /// Name of the process of `command` in a target such as `process:NAME@leader`. Default: `"program"` with `observe`,
    /// and otherwise the role.
    #[serde(skip_serializing_if = "is_default")]
    pub name: Option<Name>,
    /// Further processes of each host: a command for each name, with the variables of `command`.
    #[serde(skip_serializing_if = "is_default")]
    pub processes: BTreeMap<Name, String>,
}

impl DeployedProgram {
    fn has_start(&self) -> bool {
        let has_files = !self.files.is_empty() || !self.logs.is_empty();
        let has_processes = !self.command.is_empty() || self.name.is_some() || !self.processes.is_empty();
        has_files || has_processes || !self.ports.is_empty() || !self.server_list_variables.is_empty()
    }

    /// Returns `true` if a key says how to start the program. An engine or systemd needs no such key.
    pub fn describes_start(&self) -> bool {
        let of_splitbrain = [Observe::TOKEN_VARIABLE, Client::PASSWORD_VARIABLE];
        self.has_start() || self.env.keys().any(|name| !of_splitbrain.contains(&name.as_str()))
    }
}
