//! The added keys of the table `[compose]`.
use crate::Name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Keys of the table `[compose]` that say how to resolve and copy the project. Paths are relative to the compose file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct ComposeOptions {
    /// The key `files`.
    pub files: Option<Vec<String>>,
    /// The key `profiles`.
    pub profiles: Vec<String>,
    /// The key `env-files`.
    pub env_files: Vec<String>,
    /// The key `scale`.
    pub scale: BTreeMap<String, u64>,
    /// The key `jobs`.
    pub jobs: Option<Vec<String>>,
    /// The key `copy-limit`.
    pub copy_limit: Option<u64>,
    /// The key `share`.
    pub share: Shared,
    /// The key `restarting`.
    pub restarting: Vec<Name>,
    /// The key `project`.
    pub project: Option<String>,
}

/// Table `[compose.share]`: what a run uses as it is, although it may change it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Shared {
    /// Files and folders that are mounted without a copy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// Volumes, by their key in the compose file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// External networks, by their key in the compose file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// Services that may use the docker socket, or the namespaces and devices of the machine.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
}
