//! The added keys of the table `[deploy]`.
use super::client::{Client, WorkloadKeys};
use super::keys::{self, with_added_keys};
use super::machines::Machine;
use super::shapes::{Column, KeyList, KeySelector};
use crate::deploy::{Deploy, DeployedProgram, SYSTEM_NAME};
use crate::name::Name;
use crate::plan::Plan;
use crate::script::Trigger;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Keys of the table `[deploy]` that are no fields of [`Deploy`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct DeployKeys {
    /// What reports call the system, unless the plan has a `name`. Default: the name of the plan file, or of its folder
    /// if the file has a general name such as `plan.toml`.
    pub title: Option<String>,
    /// Number of replicas that [may lead at once](keys.md#holders), for each key. Default: `1`.
    pub holders: Option<NonZeroU32>,
    /// [Keys](keys.md#keys) that must have a leader: a list, or a number N for 0 to N - 1. Default: those that had one.
    pub keys: Option<KeyList>,
    /// Keys of the table `effects`.
    pub effects: EffectsKeys,
    /// Keys of the table `candidate`.
    pub candidate: ProgramKeys,
    /// Keys of the table `server`.
    pub server: ProgramKeys,
    /// Table of the [log lines that show events](triggers.md#events-of-your-own-program): a regular expression for each
    /// of `vote`, `renewed`, `server-elected` and `session-moved`.
    pub triggers: BTreeMap<Trigger, String>,
    /// Lists of option tables, from each of which a [search](search.md#real-hosts) draws one for each run, as in
    /// `[[{ ttl = "2s" }, {}]]`; an empty table keeps the defaults.
    pub variations: Vec<Vec<BTreeMap<String, String>>>,
    /// [Table](clients.md) with the URL of a database, which Splitbrain writes to and reads from.
    pub client: Option<Client>,
    /// Keys of the table `workload`.
    pub workload: WorkloadKeys,
    /// With `units`: whether systemd may [restart a killed unit](../guides/machines.md#faults) as its `Restart=` says.
    /// Default: `false`; the unit stays down for the time of the fault.
    pub systemd_restarts: bool,
    /// Value of `{port}` for each host, as in `{ db1 = 5432, db2 = 5433 }`; it applies to `url` and `command` of the
    /// signal, and to the URL of the clients.
    pub host_ports: BTreeMap<Name, u16>,
    /// Shell command on the control host that [repairs an attached cluster](search.md#attached-clusters) that has not
    /// recovered between two runs, for example by restoring a snapshot.
    pub restore: Option<String>,
    /// List of the machines with `units`, each with `host`, `role`, `name`, `hostname`, `address` and `units`; a run
    /// stores it with its plan, and a new run ignores it. Default: from the machines.
    pub targets: Vec<Machine>,
}

/// Keys of a program that are no fields of [`DeployedProgram`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct ProgramKeys {
    /// Keys of the table `observe`.
    pub observe: ObserveKeys,
    /// systemd units that [run already](../guides/machines.md) on the machines of `ssh` or `vagrant`, instead of
    /// `command`; `observe` reads the log of the first one.
    pub units: Vec<String>,
    /// With `units`: names of machines or of groups of the inventory, in which `*` stands for any text. Default: all
    /// machines.
    pub machines: Vec<String>,
    /// `local` and `docker`: [folder of the project](#the-folder-of-a-project), relative to the plan file, whose
    /// entries appear in the working directory.
    pub folder: Option<String>,
}

/// Keys of the table `observe` that are no fields of [`Observe`](crate::deploy::Observe).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct ObserveKeys {
    /// Regular expression for the line at the start of a [job](keys.md#jobs); the group `key` names the job.
    pub job: Option<String>,
    /// Regular expression for the line at the end of a job, also with the group `key`.
    pub finished: Option<String>,
    /// Table that says where a page names the [keys](keys.md#keys); `leader` and `epoch` then read the entry of each
    /// key.
    pub key: Option<KeySelector>,
    /// Whether the patterns are [guesses](init.md#guessed-patterns), so that the verdict is unknown if the log
    /// contradicts them.
    pub guessed: bool,
    /// With `survey`: further [probes](init.md#probes), as the text of their file.
    pub probes: Option<String>,
}

/// Keys of the table `[deploy.effects]` that are no fields of [`Effects`](crate::deploy::Effects).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct EffectsKeys {
    /// Meaning of the fields of each row: `writer`, `token`, [`key`](keys.md#keys) or [`job`](keys.md#jobs). Default:
    /// the writer, and optionally the token.
    pub columns: Option<Vec<Column>>,
}

impl EffectsKeys {
    /// Returns `true` if the rows have this column.
    pub fn has(&self, column: Column) -> bool {
        self.columns.as_ref().is_some_and(|columns| columns.contains(&column))
    }
}

impl DeployKeys {
    /// Replaces `{port}` with the port of `host`, if it has one.
    #[doc(hidden)]
    pub fn with_port(&self, template: &str, host: Name) -> String {
        let port = self.host_ports.get(&host);
        port.map_or_else(|| template.into(), |port| template.replace("{port}", &port.to_string()))
    }

    /// Returns the folders of the projects of both programs.
    #[doc(hidden)]
    pub fn folders_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.candidate.folder.iter_mut().chain(&mut self.server.folder)
    }

    /// Returns the added keys of [`Deploy::judged_signal`].
    pub fn judged_signal(&self, deploy: &Deploy) -> &ObserveKeys {
        match deploy.has_candidates() {
            true => &self.candidate.observe,
            false => &self.server.observe,
        }
    }
}

impl Deploy {
    /// Returns the keys of the table that are no fields of this type.
    pub fn added(&self) -> DeployKeys {
        keys::load(&self.candidate.server_list_variables)
    }

    /// Replaces the keys that [`Deploy::added`] returns. A new value of the field `candidate` removes them.
    pub fn set_added(&mut self, added: &DeployKeys) {
        keys::store(&mut self.candidate.server_list_variables, added);
    }
}

impl Plan {
    /// Like [`Plan::subject`], but a user's system without a name has its title, or the name of its program.
    #[doc(hidden)]
    pub fn title(&self) -> String {
        if self.subject() != SYSTEM_NAME {
            return self.subject().to_string();
        }
        let mut programs = std::iter::once(&self.deploy.candidate).chain(&self.deploy.server);
        let program = programs.find_map(|program| {
            let words = program.command.split_whitespace();
            let words = words.filter(|word| !word.contains('=') && !word.starts_with('-'));
            let mut names = words.filter_map(|word| word.rsplit('/').next());
            // A script or an archive says more than its interpreter.
            let first = names.clone().next();
            names.nth(1).filter(|name| name.contains('.')).or(first)
        });
        (self.deploy.added().title).unwrap_or_else(|| program.unwrap_or("your system").to_string())
    }

    /// Replaces the title, which changes no run.
    #[doc(hidden)]
    pub fn with_title(mut self, title: Option<String>) -> Plan {
        let added = self.deploy.added();
        self.deploy.set_added(&DeployKeys { title, ..added });
        self
    }
}

impl DeployedProgram {
    /// Returns the entries of the table `lists`.
    pub fn lists(&self) -> impl Iterator<Item = (&String, &String)> {
        (self.server_list_variables.iter()).filter(|(name, _)| *name != keys::ENTRY)
    }

    /// Returns `true` if the plan sets no key of this program.
    pub(crate) fn is_empty(&self) -> bool {
        let mut program = self.clone();
        program.server_list_variables.remove(keys::ENTRY);
        program == DeployedProgram::default()
    }
}

with_added_keys!(Deploy, DeployKeys, candidate.server_list_variables, observe_job_rows);

/// A table of jobs needs no signal, and its program does not implement the candidate protocol.
fn observe_job_rows(deploy: &mut Deploy) {
    if deploy.added().effects.has(Column::Job) && deploy.judged_signal().is_none() {
        deploy.candidate.observe = Some(Default::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn added_keys_are_read_and_written_like_the_others() {
        let table = json!({"tokens": true, "holders": 2, "candidate": {"command": ""},
            "server": {"command": "a", "observe": {"job": "b", "log": "c"}}});
        let deploy: Deploy = serde_json::from_value(table.clone()).unwrap();
        let added = deploy.added();
        assert_eq!(added.holders.unwrap().get(), 2);
        assert_eq!(added.server.observe.job.unwrap(), "b");
        assert!(!deploy.has_candidates() && deploy.candidate.lists().next().is_none());
        assert_eq!(serde_json::to_value(&deploy).unwrap(), table);
        assert_eq!(serde_json::from_value::<Deploy>(json!({})).unwrap(), Deploy::default());
    }

    #[test]
    fn an_error_has_the_position_of_the_key_and_lists_the_added_keys() {
        let error = |text: &str| serde_json::from_str::<Deploy>(text).unwrap_err();
        let unknown = error("{\"candidate\":\n{\"observe\":\n{\"jobs\": \"a\"}\n}\n}");
        assert!(
            unknown.line() == 3 && unknown.to_string().contains("`job`"),
            "{unknown}"
        );
        let zero = error("{\n\"holders\": 0,\n\n\n\"tokens\": true}");
        assert!(zero.line() == 2 && zero.to_string().contains("nonzero"), "{zero}");
    }
}
