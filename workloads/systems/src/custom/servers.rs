//! Built-in servers that the user's candidates can use.
use crate::etcd::server as etcd;
use crate::frame::{Ports, RequiredProgram};
use crate::zookeeper::server as zookeeper;
use splitbrain_core::{ClusterLayout, Name, Plan, ProcessSpec};

pub(super) struct BuiltIn {
    name: &'static str,
    pub ports: Ports,
    pub programs: &'static [RequiredProgram],
    /// Returns an error if the servers cannot be started with this plan.
    pub check_plan: fn(&Plan) -> Result<(), String>,
    /// Returns the specification of the process that runs one server of the cluster.
    pub create_process: fn(&Plan, &ClusterLayout, &[Name], Name) -> ProcessSpec,
}

const ALL: &[BuiltIn] = &[
    BuiltIn {
        name: "etcd",
        ports: etcd::PORTS,
        programs: etcd::NEEDS,
        check_plan: etcd::check,
        create_process: etcd::process,
    },
    BuiltIn {
        name: "zookeeper",
        ports: zookeeper::PORTS,
        programs: zookeeper::NEEDS,
        check_plan: zookeeper::check,
        create_process: zookeeper::process,
    },
];

/// Returns the built-in servers with this name.
///
/// # Errors
/// Returns an error if the name is unknown. The error lists the valid names.
pub(super) fn find(name: &str) -> Result<&'static BuiltIn, String> {
    ALL.iter().find(|built_in| built_in.name == name).ok_or_else(|| {
        let known: Vec<_> = ALL.iter().map(|built_in| built_in.name).collect();
        format!(
            "unknown built-in servers '{name}': expected {names}, or define other servers in [deploy.server]",
            names = known.join(" or ")
        )
    })
}
