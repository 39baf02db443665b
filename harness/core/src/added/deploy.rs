//! The added keys of the table `[deploy]`.
use super::client::{Client, WorkloadKeys};
use super::machines::Machine;
use super::shapes::{Column, KeyList, KeySelector};
use super::writes::WritePatterns;
use crate::deploy::Deploy;
use crate::name::Name;
use crate::script::Trigger;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;

/// Keys of the table `[deploy]` that are no fields of [`Deploy`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct DeployKeys {
    /// The key `title`.
    pub title: Option<String>,
    /// The key `holders`.
    pub holders: Option<NonZeroU32>,
    /// The key `keys`.
    pub keys: Option<KeyList>,
    /// The key `effects`.
    pub effects: EffectsKeys,
    /// The key `candidate`.
    pub candidate: ProgramKeys,
    /// The key `server`.
    pub server: ProgramKeys,
    /// The key `triggers`.
    pub triggers: BTreeMap<Trigger, String>,
    /// The key `variations`.
    pub variations: Vec<Vec<BTreeMap<String, String>>>,
    /// The key `client`.
    pub client: Option<Client>,
    /// The key `workload`.
    pub workload: WorkloadKeys,
    /// The key `systemd-restarts`.
    pub systemd_restarts: bool,
    /// The key `host-ports`.
    pub host_ports: BTreeMap<Name, u16>,
    /// The key `restore`.
    pub restore: Option<String>,
    /// The key `targets`.
    pub targets: Vec<Machine>,
}

/// Keys of a program that are no fields of [`DeployedProgram`](crate::deploy::DeployedProgram).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct ProgramKeys {
    /// The key `observe`.
    pub observe: ObserveKeys,
    /// The key `units`.
    pub units: Vec<String>,
    /// The key `machines`.
    pub machines: Vec<String>,
    /// The key `folder`.
    pub folder: Option<String>,
}

/// Keys of the table `observe` that are no fields of [`Observe`](crate::deploy::Observe).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct ObserveKeys {
    /// The key `job`.
    pub job: Option<String>,
    /// The key `finished`.
    pub finished: Option<String>,
    /// The key `key`.
    pub key: Option<KeySelector>,
    /// The key `guessed`.
    pub guessed: bool,
    /// The key `probes`.
    pub probes: Option<String>,
    /// The key `address`.
    pub address: Option<IpAddr>,
    /// The key `port`.
    pub port: Option<u16>,
    /// The key `outlives`.
    pub outlives: Option<bool>,
    /// The key `writes`.
    #[doc(hidden)]
    pub writes: Option<WritePatterns>,
    /// The key `begins`.
    #[doc(hidden)]
    pub begins: Option<String>,
    /// The key `started`.
    #[doc(hidden)]
    pub started: Option<String>,
}

/// Keys of the table `[deploy.effects]` that are no fields of [`Effects`](crate::deploy::Effects).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct EffectsKeys {
    /// The key `columns`.
    pub columns: Option<Vec<Column>>,
}

impl EffectsKeys {
    /// Returns `true` if the rows have this column.
    pub fn has(&self, column: Column) -> bool {
        self.columns.as_ref().is_some_and(|columns| columns.contains(&column))
    }
}

impl DeployKeys {
    /// Returns the added keys of [`Deploy::judged_signal`].
    pub fn judged_signal(&self, deploy: &Deploy) -> &ObserveKeys {
        match deploy.has_candidates() {
            true => &self.candidate.observe,
            false => &self.server.observe,
        }
    }
}
