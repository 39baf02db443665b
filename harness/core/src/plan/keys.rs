//! The keys at the top level of a plan. [`Written`] has those that the user has set, in a file or as flags, and
//! [`Plan`] has a value for each.
use super::{FencingDevice, Storage, Workload};
use crate::compose::Compose;
use crate::definition::Definition;
use crate::deploy::Deploy;
use crate::environment::{Docker, Environment, HostSettings, Kubernetes, Ssh, Vagrant};
use crate::fault::{FaultKind, PartitionShape, Target};
use crate::script::ScheduledFault;
use crate::speed::Speed;
use crate::{Nanos, is_default, time};
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::BTreeMap;

/// The plan of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Plan"))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default, expecting = "a plan")]
pub struct Written {
    /// Folder of the runs in the store: 1 to 40 of `a-z`, `0-9` and `-`, starting with a letter (`--name`). Default:
    /// name of the compose project, or else of the system.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^([a-z][a-z0-9-]{0,39})?$", "default" = "")))]
    pub name: Option<String>,
    /// System to test as `NAME` or [`NAME@VERSION`](systems.md#versions), see `splitbrain list systems`, or the path of
    /// a [definition](systems.md#definitions) (`--system`). Default: `"raft"`; `"candidate"` with `[compose]`, or if
    /// `[deploy]` has more than `servers`.
    #[serde(skip_serializing_if = "is_default")]
    pub system: Option<String>,
    /// `sim`, `local`, `docker`, `kubernetes`, `ssh`, `vagrant` or `compose` (`--env`); `compose` is the default of a
    /// plan with that table. Default: `"local"`.
    #[serde(skip_serializing_if = "is_default")]
    pub environment: Option<Environment>,
    /// Number of servers or members, at most 100, or 1,000 in `sim`; 0 selects the system's default (`--nodes`).
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000, "default" = 0)))]
    pub nodes: Option<u32>,
    /// Number of candidates on separate hosts, limited as `nodes`; 0 selects the system's default (`--candidates`).
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000, "default" = 0)))]
    pub candidates: Option<u32>,
    /// `leadership`, `sequence`, `jobs`, `lock` or `register` (`--workload`). Default: `"leadership"`.
    #[serde(skip_serializing_if = "is_default")]
    pub workload: Option<Workload>,
    /// `fenced` rejects old tokens, and `unfenced` accepts all writes; with `guarded`, leaders write to the tested
    /// service (`--storage`, `--unfenced`).
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(extend("default" = "fenced")))]
    pub storage: Option<Storage>,
    /// Device that stops an old leader before a new leader may write: `reliable`, `failing`, `late` or `lying`
    /// (`--stonith`).
    #[serde(skip_serializing_if = "is_default")]
    pub stonith: Option<FencingDevice>,
    /// Planned duration of the faults phase, from 1 s to 1 day, within the [memory limit](limits.md) (`--time-limit`).
    /// Default: `"30s"`, or [longer](deploy.md#time-bounds) with `failure-timeout`.
    #[serde(skip_serializing_if = "is_default", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    #[cfg_attr(feature = "schema", schemars(extend("default" = "30s")))]
    pub time_limit: Option<Nanos>,
    /// Seed of the faults, workload and simulator (`--seed`). Default: random.
    #[serde(skip_serializing_if = "is_default")]
    pub seed: Option<u64>,
    /// Base rate of each leader or client, in operations per second; more than 0, and at most 10,000 (`--rate`).
    /// Default: `20`.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(extend("exclusiveMinimum" = 0, "maximum" = 10000, "default" = 20.0)))]
    pub rate: Option<f64>,
    /// Protocol variant with a planted bug, see `splitbrain list system NAME` (`--mutant`).
    #[serde(skip_serializing_if = "is_default")]
    pub mutant: Option<String>,
    /// For some built-in systems: program or class path with which the servers restart in turn; relative to the plan
    /// file (`--upgrade-to`).
    #[serde(skip_serializing_if = "is_default")]
    pub upgrade_to: Option<String>,
    /// Whether [the standbys must take over](promises.md#standbys) at the end (`--check-standbys`). Default: `true`
    /// with the promise `standbys`, and where possible in `run --scenario`, and in `test` and `search` without
    /// `--faults`.
    #[serde(skip_serializing_if = "is_default")]
    pub check_standbys: Option<bool>,
    /// Whether a fault that removes the leader lasts at least [until a takeover or its bound](scenarios.md#takeovers).
    /// Default: `true` in a scenario on real hosts; otherwise `false`.
    #[serde(skip_serializing_if = "is_default")]
    pub await_takeover: Option<bool>,
    /// Numbers of the episodes that begin only if the run [has no finding so far](scenarios.md#shared-clusters).
    /// Default: none.
    #[serde(skip_serializing_if = "is_default")]
    pub await_verdict: Option<Vec<u32>>,
    /// Scenarios that the script comes from, for reports. Default: none.
    #[serde(skip_serializing_if = "is_default")]
    pub from_scenario: Option<String>,
    /// Numbers of the episodes whose faults may end [after a clean takeover](scenarios.md#takeovers). Default: none.
    #[serde(skip_serializing_if = "is_default")]
    pub end_early: Option<Vec<u32>>,
    /// Highest mean speed of a run that [skips idle time](scenarios.md#skipped-time): 1 to 100, or `"auto"`
    /// (`--speed`). Default: `"auto"` in `init`, `test`, `search`, `shrink` and `bisect`; otherwise `1`.
    #[serde(skip_serializing_if = "is_default")]
    pub speed: Option<Speed>,
    /// Time of the faults phase until which the run has real speed. Default: `speed` applies from the start.
    #[serde(skip_serializing_if = "is_default", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub speed_after: Option<Nanos>,
    /// Time of the faults phase at which the real speed of `speed-after` begins. Default: it begins with the run.
    #[serde(skip_serializing_if = "is_default", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub speed_before: Option<Nanos>,
    /// Table of the [random faults](#faults). Default: no random faults.
    #[serde(skip_serializing_if = "is_default")]
    pub faults: WrittenFaults,
    /// List of the [scripted faults](#script). Default: no entries.
    #[serde(skip_serializing_if = "is_default")]
    pub script: Option<Vec<ScheduledFault>>,
    /// Table of the [options of the system](#options). Default: no options.
    #[serde(skip_serializing_if = "is_default")]
    pub options: Option<BTreeMap<String, String>>,
    /// Table of the [host settings](#hosts).
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: Option<HostSettings>,
    /// Table that describes [your own program](deploy.md).
    #[serde(skip_serializing_if = "is_default")]
    pub deploy: Deploy,
    /// Table with a copy of the system's [definition](systems.md#definitions), which Splitbrain adds.
    #[serde(skip_serializing_if = "is_default")]
    pub definition: Option<Definition>,
    /// Table of the [settings for containers](#docker).
    #[serde(skip_serializing_if = "is_default")]
    pub docker: Option<Docker>,
    /// Table of the [settings for pods](#kubernetes).
    #[serde(skip_serializing_if = "is_default")]
    pub kubernetes: Option<Kubernetes>,
    /// Table of the [settings for SSH hosts](#ssh).
    #[serde(skip_serializing_if = "is_default")]
    pub ssh: Ssh,
    /// Table of the [settings for Vagrant](#vagrant).
    #[serde(skip_serializing_if = "is_default")]
    pub vagrant: Option<Vagrant>,
    /// Table of the [settings for a compose project](#compose).
    #[serde(skip_serializing_if = "is_default")]
    pub compose: Compose,
}

/// Settings for the random faults of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Faults"))]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    default,
    expecting = "the table [faults]"
)]
pub struct WrittenFaults {
    /// Any [kinds of fault](faults.md) except those that need a script; `run` without a plan file uses `partition`,
    /// `kill` and `pause` (`--faults`).
    #[serde(skip_serializing_if = "is_default", deserialize_with = "random_kinds")]
    #[cfg_attr(feature = "schema", schemars(extend("default" = [])))]
    pub kinds: Option<Vec<FaultKind>>,
    /// Mean time between injections, at least 1 ms (`--every`). Default: `"4s"`, or [longer](deploy.md#time-bounds)
    /// with `failure-timeout`.
    #[serde(skip_serializing_if = "is_default", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    #[cfg_attr(feature = "schema", schemars(extend("default" = "4s")))]
    pub every: Option<Nanos>,
    /// Mean time from an injection to its healing, at least 1 ms (`--lasting`). Default: `"3s"`, or
    /// [longer](deploy.md#time-bounds) with `failure-timeout`.
    #[serde(skip_serializing_if = "is_default", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    #[cfg_attr(feature = "schema", schemars(extend("default" = "3s")))]
    pub lasting: Option<Nanos>,
    /// Shapes of partitions; needs `partition` in `kinds` (`--shapes`). Default: all possible shapes.
    #[serde(skip_serializing_if = "is_default")]
    pub shapes: Option<Vec<PartitionShape>>,
    /// Hosts that faults affect, for example `leader`, `role:server` or `host:n1`; `event-host` is not allowed
    /// (`--targets`). Default: depends on the fault.
    #[serde(skip_serializing_if = "is_default")]
    pub targets: Option<Vec<Target>>,
}

fn random_kinds<'de, D: Deserializer<'de>>(list: D) -> Result<Option<Vec<FaultKind>>, D::Error> {
    let kinds = Vec::<FaultKind>::deserialize(list)?
        .into_iter()
        .map(FaultKind::at_random);
    kinds.collect::<Result<_, _>>().map(Some).map_err(de::Error::custom)
}

/// The plan of a run. `splitbrain man plan` explains its keys.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Plan {
    /// The key `name`.
    pub name: String,
    /// The key `system`.
    pub system: String,
    /// The key `environment`.
    pub environment: Environment,
    /// The key `nodes`.
    pub nodes: u32,
    /// The key `candidates`.
    pub candidates: u32,
    /// The key `workload`.
    #[serde(skip_serializing_if = "is_default")]
    pub workload: Workload,
    /// The key `storage`.
    pub storage: Storage,
    /// The key `stonith`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stonith: Option<FencingDevice>,
    /// The key `time-limit`.
    #[serde(with = "time::text")]
    pub time_limit: Nanos,
    /// The key `seed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// The key `rate`.
    pub rate: f64,
    /// The key `mutant`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The key `upgrade-to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_to: Option<String>,
    /// The key `check-standbys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_standbys: Option<bool>,
    /// The key `await-takeover`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub await_takeover: Option<bool>,
    /// The key `await-verdict`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub await_verdict: Vec<u32>,
    /// The key `from-scenario`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_scenario: Option<String>,
    /// The key `end-early`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub end_early: Vec<u32>,
    /// The key `speed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub speed: Option<Speed>,
    /// The key `speed-after`.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    pub speed_after: Option<Nanos>,
    /// The key `speed-before`.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    pub speed_before: Option<Nanos>,
    /// The key `faults`.
    pub faults: Faults,
    /// The key `script`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub script: Vec<ScheduledFault>,
    /// The key `options`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// The key `hosts`.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: HostSettings,
    /// The key `deploy`.
    #[serde(skip_serializing_if = "is_default")]
    pub deploy: Deploy,
    /// The key `definition`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub definition: Option<Definition>,
    /// The key `docker`.
    #[serde(skip_serializing_if = "is_default")]
    pub docker: Docker,
    /// The key `kubernetes`.
    #[serde(skip_serializing_if = "is_default")]
    pub kubernetes: Kubernetes,
    /// The key `ssh`.
    #[serde(skip_serializing_if = "is_default")]
    pub ssh: Ssh,
    /// The key `vagrant`.
    #[serde(skip_serializing_if = "is_default")]
    pub vagrant: Vagrant,
    /// The key `compose`.
    #[serde(skip_serializing_if = "is_default")]
    pub compose: Compose,
}

impl Plan {
    /// Creates a plan with default values and without faults.
    pub fn new(system: &str, environment: Environment) -> Plan {
        Plan {
            name: system.to_string(),
            system: system.to_string(),
            environment,
            nodes: 0,
            candidates: 0,
            workload: Workload::default(),
            storage: Storage::default(),
            stonith: None,
            time_limit: Nanos::secs(30),
            seed: None,
            rate: 20.0,
            mutant: None,
            upgrade_to: None,
            check_standbys: None,
            await_takeover: None,
            await_verdict: Vec::new(),
            from_scenario: None,
            end_early: Vec::new(),
            speed: None,
            speed_after: None,
            speed_before: None,
            faults: Faults::default(),
            script: Vec::new(),
            options: BTreeMap::new(),
            hosts: HostSettings::default(),
            deploy: Deploy::default(),
            definition: None,
            docker: Docker::default(),
            kubernetes: Kubernetes::default(),
            ssh: Ssh::default(),
            vagrant: Vagrant::default(),
            compose: Compose::default(),
        }
    }
}

/// Moves the keys that the user has set: first those that always have a value, and then the optional ones.
macro_rules! overlay {
    ($written:expr => $table:expr; $($plain:ident),*; $($optional:ident),*) => {
        $(if let Some(value) = $written.$plain { $table.$plain = value; })*
        $($table.$optional = $written.$optional.or($table.$optional);)*
    };
}

impl Written {
    /// Returns `plan` with the keys that the user has set. An option adds to those of the plan, and any other table
    /// with a key replaces that of the plan.
    pub fn over(self, mut plan: Plan) -> Plan {
        overlay!(self => plan;
            name, system, environment, nodes, candidates, workload, storage, time_limit, rate, end_early, script, hosts,
            docker, kubernetes, vagrant, await_verdict;
            stonith, seed, mutant, upgrade_to, check_standbys, await_takeover, speed, speed_after, speed_before,
            from_scenario,
            definition);
        overlay!(self.faults => plan.faults; kinds, every, lasting, shapes, targets;);
        plan.options.extend(self.options.unwrap_or_default());
        if !is_default(&self.deploy) {
            plan.set_deploy(self.deploy);
        }
        if !is_default(&self.compose) {
            plan.compose = self.compose;
        }
        if !is_default(&self.ssh) {
            plan.ssh = self.ssh;
        }
        plan
    }
}

impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<Plan, D::Error> {
        let written = Written::deserialize(table)?;
        written
            .system
            .as_ref()
            .ok_or_else(|| de::Error::missing_field("system"))?;
        let environment = written
            .environment
            .ok_or_else(|| de::Error::missing_field("environment"))?;
        Ok(written.over(Plan::new("", environment)))
    }
}

/// Settings for the random faults of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Faults {
    /// The key `kinds`.
    pub kinds: Vec<FaultKind>,
    /// The key `every`.
    #[serde(with = "time::text")]
    pub every: Nanos,
    /// The key `lasting`.
    #[serde(with = "time::text")]
    pub lasting: Nanos,
    /// The key `shapes`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shapes: Vec<PartitionShape>,
    /// The key `targets`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<Target>,
}

impl Default for Faults {
    fn default() -> Faults {
        Faults {
            kinds: Vec::new(),
            every: Nanos::secs(4),
            lasting: Nanos::secs(3),
            shapes: Vec::new(),
            targets: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_key_reaches_the_plan() {
        let table = json!({"name": "a", "system": "b", "environment": "ssh", "nodes": 1, "candidates": 2,
            "workload": "lock", "storage": "guarded", "stonith": "late", "time-limit": "2s", "seed": 3, "rate": 4.5,
            "mutant": "c", "upgrade-to": "d", "check-standbys": false, "options": {"e": "f"},
            "await-takeover": true, "end-early": [1], "speed": 5, "speed-after": "2s", "speed-before": "1s",
            "faults": {"kinds": ["kill"], "every": "1s", "lasting": "2s", "shapes": ["bridge"], "targets": ["one"]},
            "script": [{"at": "1s", "lasting": "1s", "fault": "kill"}], "docker": {"image": "g"},
            "vagrant": {"dir": "h"}, "ssh": {"hosts": [], "host-keys": "check", "inventory": "i"}});
        let plan: Plan = serde_json::from_value(table.clone()).unwrap();
        assert_eq!(serde_json::to_value(&plan).unwrap(), table);
    }

    #[test]
    fn later_keys_replace_only_themselves() {
        let written = |table| serde_json::from_value::<Written>(table).unwrap();
        let file = written(
            json!({"nodes": 5, "seed": 1, "options": {"a": "1"}, "faults": {"every": "9s"},
            "deploy": {"holders": 2}}),
        );
        let flags = written(json!({"nodes": 0, "options": {"b": "2"}, "faults": {"kinds": ["kill"]}}));
        let plan = flags.over(file.over(Plan::new("raft", Default::default())));
        assert_eq!((plan.nodes, plan.seed, plan.options.len()), (0, Some(1), 2));
        assert_eq!((plan.faults.kinds.len(), plan.faults.every), (1, Nanos::secs(9)));
        assert_eq!(crate::sources::Sources::of(&plan).holders, 2);
    }
}
