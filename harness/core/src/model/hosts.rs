//! The tables `[compose]` and `[ssh]` of a plan.
use crate::added::Shared;
use crate::compose::ComposeContainer;
use crate::environment::HostKeyPolicy;
use crate::{Name, is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Settings for the environment `compose`. Paths other than `file` are relative to the compose file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    default,
    expecting = "the table [compose]"
)]
pub struct Compose {
    /// Compose file, relative to the plan file; the other paths are relative to this file. Default: required without
    /// `attach` or `COMPOSE_FILE`.
    #[serde(skip_serializing_if = "is_default")]
    pub file: String,
    /// Running containers to use instead of the file: a compose project, `label=KEY=VALUE` or `name=A,B` (`--attach`).
    #[serde(skip_serializing_if = "is_default")]
    pub attach: Option<String>,
    /// Services that take part in the election, separated by commas. Default: the services with several replicas.
    #[serde(skip_serializing_if = "is_default")]
    pub candidates: Option<String>,
    /// Variables for the interpolation of the compose file. Default: `{}`.
    #[serde(skip_serializing_if = "is_default")]
    pub env: BTreeMap<String, String>,
    /// List of the hosts, each with `host`, `service`, `role`, and possibly `container` and `hostname`; a run stores it
    /// with its plan. Default: from the compose file.
    #[serde(skip_serializing_if = "is_default")]
    pub containers: Vec<ComposeContainer>,
    /// Files that are merged over `file`. Default: [those that Compose adds](../guides/compose.md#select-the-project).
    #[serde(skip_serializing_if = "is_default")]
    pub files: Option<Vec<String>>,
    /// Profiles to activate.
    #[serde(skip_serializing_if = "is_default")]
    pub profiles: Vec<String>,
    /// Files with variables for the interpolation.
    #[serde(skip_serializing_if = "is_default")]
    pub env_files: Vec<String>,
    /// Number of replicas by service; 0 leaves a service out. Default: `{}`.
    #[serde(skip_serializing_if = "is_default")]
    pub scale: BTreeMap<String, u64>,
    /// Services that [run once](../guides/compose.md#the-start), and are no hosts. Default: the services that end with
    /// 0 during the start.
    #[serde(skip_serializing_if = "is_default")]
    pub jobs: Option<Vec<String>>,
    /// Largest size of the copies of the mounts, in MB. Default: `1024`.
    #[serde(skip_serializing_if = "is_default")]
    pub copy_limit: Option<u64>,
    /// Table of the `paths`, `volumes`, `networks` and `services` that
    /// [keep their originals](../guides/compose.md#your-data). Default: nothing.
    #[serde(skip_serializing_if = "is_default")]
    pub share: Shared,
    /// Hosts that have a restart policy; a run stores them with its plan. Default: from the compose file.
    #[serde(skip_serializing_if = "is_default")]
    pub restarting: Vec<Name>,
    /// Name that a run has taken from the project, because the plan had no `name`. Default: from the compose file.
    #[serde(skip_serializing_if = "is_default")]
    pub project: Option<String>,
}

/// Settings for the environment `ssh`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Ssh {
    /// Machines as `[USER@]HOST[:PORT]` or as aliases of `~/.ssh/config`, at least one for each host of the plan, in
    /// the same order (`--hosts`). Default: the hosts of `inventory`, or the `machines` of `[deploy]`.
    pub hosts: Vec<String>,
    /// Private key without a passphrase; it is tried before the default keys (`--identity`). Default: keys of the SSH
    /// agent, then of `~/.ssh`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// File of the known host keys (`--known-hosts`). Default: `"~/.ssh/known_hosts"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_hosts: Option<String>,
    /// `check` rejects unknown host keys, and `accept-new` stores them; a changed key is always rejected
    /// (`--accept-new-host-keys`).
    pub host_keys: HostKeyPolicy,
    /// Jump host for all connections, as `[USER@]HOST[:PORT]` (`--jump`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jump: Option<String>,
    /// Network that connects the hosts, for example `"10.0.0.0/24"`; set it if a host has several addresses and a
    /// forwarded SSH port (`--network`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// Absolute path of the folder for the `splitbrain` binary on the hosts (`--remote-dir`). Default:
    /// `~/.cache/splitbrain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_dir: Option<String>,
    /// Shell command on the control host that powers a machine off and boots it, for STONITH and for power cuts of
    /// attached machines; its last argument is the position of the machine, counted from 1 (`--reset-command`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset_command: Option<String>,
    /// [Ansible inventory](../guides/ssh-and-vms.md#ansible-inventories), relative to the plan file; its hosts and
    /// groups can then be named (`--inventory`).
    #[serde(skip_serializing_if = "is_default")]
    pub inventory: Option<String>,
}
