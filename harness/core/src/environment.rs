//! Types of environments, and their settings in the plan.
//!
//! ```toml
//! [hosts]
//! dead-man = "10s"       # after this time without contact to the control host, a host reverts all faults
//! clock = "auto"         # clock that a clock fault changes: "auto", "process" or "host"
//! write-back = "30s"     # older unsynced writes survive a power cut; "strict": only synced writes survive
//! log-limit = 64         # maximum size of the log of one process, in MB
//! isolation = "on"       # "off": tested processes keep their access to the machine or container
//! mounts = ["/srv/etcd"] # additional folders that isolated processes can read
//!
//! [docker]
//! base-image = "my-debian:12"
//!
//! [ssh]
//! hosts = ["root@10.0.0.1", "admin@10.0.0.2:2222", "admin@10.0.0.3"]
//! identity = "~/.ssh/id_ed25519"
//! network = "10.0.0.0/24"
//!
//! [vagrant]
//! dir = "environments/vagrant"
//! ```
use crate::is_default;
use crate::named::named_enum;
use crate::time::{self, Nanos};
use serde::{Deserialize, Serialize};
use std::fmt;

named_enum! {
    /// Type of the environment in which the hosts of a run exist.
    #[derive(Default)]
    pub enum Environment: "environment" {
        /// Simulated hosts, network, disks and time.
        Sim = "sim",
        /// Network namespaces on the local machine.
        #[default]
        Local = "local",
        /// Docker containers on the local machine.
        Docker = "docker",
        /// Pods of a Kubernetes cluster.
        Kubernetes = "kubernetes",
        /// Existing machines that the runner reaches through SSH.
        Ssh = "ssh",
        /// Virtual machines that a Vagrantfile defines.
        Vagrant = "vagrant",
        /// The containers of a compose project.
        Compose = "compose",
    }
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Settings for all environments except the simulator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct HostSettings {
    /// Time without contact to the control process after which a host outside `local` heals its faults; from 2 s to 1 h
    /// (`--dead-man`).
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub dead_man: Nanos,
    /// Clock that a clock fault changes: `host` or `process`; `auto` selects `host` where this is possible (`--clock`).
    pub clock: ClockFaultScope,
    /// FUSE disks: unsynced writes of this age survive a power cut; with `"strict"`, only synced writes survive
    /// (`--write-back`).
    pub write_back: WriteBack,
    /// Maximum size of the log of one process in MB, at least 1 (`--log-limit`).
    #[cfg_attr(feature = "schema", schemars(extend("minimum" = 1)))]
    pub log_limit: u32,
    /// `local`, `docker` and `kubernetes`: `off` disables the isolation of the tested processes (`--isolation`).
    pub isolation: Isolation,
    /// `docker`: isolated processes run as the user `nobody` instead of root. Default: `false`; always `true` for
    /// observed programs and `postgres` servers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unprivileged: bool,
    /// `docker` and isolated `local`: additional files and folders for the tested processes, as
    /// `PATH[:PATH_INSIDE][:rw]` with absolute paths (`--mount`).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<String>,
    /// System calls of the tested processes that are [sampled in their logs](faults.md#exact-points), for example
    /// `["sync", "rename"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub record_calls: Vec<crate::point::Call>,
}

impl Default for HostSettings {
    fn default() -> HostSettings {
        HostSettings {
            dead_man: Nanos::secs(10),
            clock: ClockFaultScope::Auto,
            write_back: WriteBack::default(),
            log_limit: 64,
            isolation: Isolation::On,
            unprivileged: false,
            mounts: Vec::new(),
            record_calls: Vec::new(),
        }
    }
}

/// Selects whether the tested processes are isolated from the machine (see `SECURITY.md`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Isolation {
    /// Processes have no Linux capabilities, and can change only their own files.
    On,
    /// Processes are not isolated. In the `local` environment, they have the permissions of the user. In `docker`, they
    /// have the container's permissions.
    Off,
}

/// Defines when a simulated disk persists writes that the program has not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum WriteBack {
    /// The disk persists a write after this time. The default is 30 s, as in Linux (`vm.dirty_expire_centisecs`).
    After(Nanos),
    /// The disk persists a write only when the program syncs the file.
    Strict,
}

impl Default for WriteBack {
    fn default() -> WriteBack {
        WriteBack::After(Nanos::secs(30))
    }
}

impl TryFrom<String> for WriteBack {
    type Error = String;

    fn try_from(text: String) -> Result<WriteBack, String> {
        match text.parse() {
            Ok(age) => Ok(WriteBack::After(age)),
            Err(_) if text == "strict" => Ok(WriteBack::Strict),
            Err(_) => Err(format!("expected strict or a time such as 30s, found '{text}'")),
        }
    }
}

impl From<WriteBack> for String {
    fn from(write_back: WriteBack) -> String {
        match write_back {
            WriteBack::After(age) => time::format_exact(age),
            WriteBack::Strict => "strict".to_string(),
        }
    }
}

/// Selects the clock that a clock fault changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ClockFaultScope {
    /// A clock fault changes the clock of the host. If the clock of the host cannot be changed, a clock fault changes
    /// the clock of each process.
    #[default]
    Auto,
    /// A clock fault changes the time that each tested process sees, and leaves the host's clock unchanged.
    Process,
    /// A clock fault changes the clock of the host. The run fails if the host shares its clock with another host or
    /// with the machine that controls the run.
    Host,
}

/// Settings for the environment `docker`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Docker {
    /// Existing image of the containers (`--image`). Default: built from `environments/docker/Dockerfile`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Base image of the Dockerfile; cannot be combined with `image` (`--base-image`). Default:
    /// `"debian:bookworm-slim"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_image: Option<String>,
    /// Additional entries of `hosts.mounts` only for `docker`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<String>,
}

/// Settings for the environment `kubernetes`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Kubernetes {
    /// [Image of the pods](../guides/kubernetes.md), or of attached agents (`--pod-image`). Default: required for
    /// `kubernetes`.
    pub image: String,
    /// Context in the kubeconfig file (`--context`). Default: the current context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// Existing namespace for the pods (`--namespace`). Default: a new namespace for each run; required with
    /// `selector`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Labels of the [running pods](../guides/kubernetes.md#attach-to-a-workload) in `namespace` to which the run
    /// attaches (`--selector`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Required labels of the nodes of new pods, as `KEY=VALUE` (`--node-selector`).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node_selector: Vec<String>,
    /// Processor time that each new pod requests (`--pod-cpu`).
    pub cpu: String,
    /// Requested and maximum memory of each new pod (`--pod-memory`).
    pub memory: String,
}

impl Default for Kubernetes {
    fn default() -> Kubernetes {
        Kubernetes {
            image: String::new(),
            context: None,
            namespace: None,
            selector: None,
            node_selector: Vec::new(),
            cpu: "50m".to_string(),
            memory: "512Mi".to_string(),
        }
    }
}

/// Settings for the environment `ssh`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Ssh {
    /// Machines as `[USER@]HOST[:PORT]` or as aliases of `~/.ssh/config`, at least one for each host of the plan, in
    /// the same order (`--hosts`). Default: the hosts of `inventory`; with `units`, otherwise the `machines`.
    pub hosts: Vec<String>,
    /// Private key without a passphrase, which is tried first (`--identity`). Default: keys of the ssh configuration,
    /// the SSH agent and `~/.ssh`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// File of the known host keys (`--known-hosts`). Default: those of the ssh configuration, or `~/.ssh/known_hosts`
    /// and `/etc/ssh/ssh_known_hosts`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_hosts: Option<String>,
    /// `accept-new` stores unknown host keys; `check` rejects them, unless the ssh configuration accepts them; a
    /// changed key is always rejected (`--accept-new-host-keys`).
    pub host_keys: HostKeyPolicy,
    /// Jump host for all connections, as `[USER@]HOST[:PORT]` (`--jump`). Default: that of the ssh configuration.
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
    /// [Ansible inventory](../guides/machines.md#ansible-inventories), relative to the plan file; its hosts and
    /// groups can then be named (`--inventory`).
    #[serde(skip_serializing_if = "is_default")]
    pub inventory: Option<String>,
}

/// Policy for unknown SSH host keys. A host key that differs from the known key is always rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum HostKeyPolicy {
    /// Rejects the connection if the host key is unknown.
    #[default]
    Check,
    /// Accepts an unknown host key and adds it to the known-hosts file.
    AcceptNew,
}

/// Settings for the environment `vagrant`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Vagrant {
    /// Folder of the Vagrantfile, relative to the current folder (`--vagrant-dir`). Default:
    /// `"environments/vagrant"` if it exists, and otherwise the current folder.
    pub dir: String,
}

impl Default for Vagrant {
    fn default() -> Vagrant {
        Vagrant {
            dir: "environments/vagrant".to_string(),
        }
    }
}
