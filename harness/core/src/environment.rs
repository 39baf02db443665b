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
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct HostSettings {
    /// If a host has no connection to the control host for this time, the host heals all faults and ends its processes.
    #[serde(with = "time::text")]
    pub dead_man: Nanos,
    /// Clock that a clock fault changes: the clock of the host, or the clock of each process.
    pub clock: ClockFaultScope,
    /// Time after which an unsynced write becomes durable and survives a power cut.
    pub write_back: WriteBack,
    /// Maximum size of the log of one process, in MB (10^6 bytes).
    pub log_limit: u32,
    /// Whether the tested processes are isolated from the machine. Applies to `local`, `docker` and `kubernetes`.
    pub isolation: Isolation,
    /// Whether isolated processes in `docker` run as the user `nobody` instead of a root user without capabilities.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unprivileged: bool,
    /// Additional files and folders to make available to isolated processes. Each entry has the form
    /// `PATH[:PATH_INSIDE][:rw]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<String>,
    /// System calls of the tested processes that are written to their logs.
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
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Docker {
    /// Name of an existing image. By default an image is built from `environments/docker/Dockerfile`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Base image for the Dockerfile. Set this option if the machine cannot access a Docker registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_image: Option<String>,
    /// Additional entries of [`HostSettings::mounts`] that apply only to containers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<String>,
}

/// Settings for the environment `kubernetes`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Kubernetes {
    /// Image of the pods.
    pub image: String,
    /// Context in the kubeconfig file (default: the current context).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// Existing namespace for the pods. By default each run creates and deletes its own namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Label selector of running pods in `namespace`. The run attaches to them, and creates no pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Labels that a Kubernetes node must have to run the pods, each as `KEY=VALUE`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node_selector: Vec<String>,
    /// Processor time that each pod requests, as a Kubernetes quantity.
    pub cpu: String,
    /// Requested and maximum memory of each pod, as a Kubernetes quantity.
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
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Ssh {
    /// Addresses of the machines as `[USER@]HOST[:PORT]`, in the order of the plan's hosts. The list may contain more
    /// machines than the plan needs.
    pub hosts: Vec<String>,
    /// Path of a private key. By default the keys of the SSH agent are tried first, and then the standard key files in
    /// `~/.ssh`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// Path of the known-hosts file (default: `~/.ssh/known_hosts`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_hosts: Option<String>,
    /// Policy for unknown SSH host keys.
    pub host_keys: HostKeyPolicy,
    /// Address of a jump host for all connections, as `[USER@]HOST[:PORT]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jump: Option<String>,
    /// Network for the traffic between the hosts, for example `10.0.0.0/24`. Set this option if a host has several
    /// addresses and is reached through a forwarded SSH port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// Folder on the hosts for the splitbrain binary (default: `~/.cache/splitbrain`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_dir: Option<String>,
    /// Shell command with which STONITH powers a machine off and boots it again. The command runs on the control host.
    /// Its last argument is the position of the machine in the list of hosts, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset_command: Option<String>,
}

/// Policy for unknown SSH host keys. A host key that differs from the known key is always rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Vagrant {
    /// Folder of the Vagrantfile.
    pub dir: String,
}

impl Default for Vagrant {
    fn default() -> Vagrant {
        Vagrant {
            dir: "environments/vagrant".to_string(),
        }
    }
}
