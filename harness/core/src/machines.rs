//! Machines whose services run already, under systemd.
use crate::{HostRole, Name, Nanos};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Name of the process that stands for all units of a machine.
pub const ALL_UNITS: &str = "units";
/// Like [`ALL_UNITS`], in a termination that the observer survives.
pub const EACH_UNIT: &str = "each-unit";
/// Line that follows the last output of a unit that has ended.
pub const UNIT_ENDED_LINE: &str = "splitbrain: the unit has ended";
/// Line that stands for output of a unit that journald has dropped.
pub const LINES_DROPPED_LINE: &str = "splitbrain: journald has dropped lines of the unit";
/// Variable with the host names that the machines of a run have themselves, as `HOST=NAME,...`.
pub const HOSTNAMES_VARIABLE: &str = "SPLITBRAIN_HOSTNAMES";

/// A machine to which a run attaches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Machine {
    /// Name of the host in the run.
    pub host: Name,
    /// `candidate` or `server`.
    pub role: HostRole,
    /// Name in the Vagrantfile, in the inventory or in the list of SSH hosts.
    pub name: String,
    /// Host name that the machine has itself.
    pub hostname: String,
    /// Address for `{ip}`.
    pub address: IpAddr,
    /// Units that faults affect. The run reads the log of the first one.
    pub units: Vec<String>,
    /// Address that the first unit moves between the machines, if it is keepalived.
    #[serde(default, rename = "virtual-address", skip_serializing_if = "Option::is_none")]
    pub virtual_address: Option<IpAddr>,
    /// Time that systemd gives the first unit to stop. A plan stores it as `deploy.grace`.
    #[serde(skip)]
    pub grace: Option<Nanos>,
}

impl Machine {
    /// Creates a server without units, whose names are all `host`.
    pub fn new(host: Name, address: IpAddr) -> Machine {
        Machine {
            host,
            role: HostRole::Server,
            name: host.to_string(),
            hostname: host.to_string(),
            address,
            units: Vec::new(),
            virtual_address: None,
            grace: None,
        }
    }
}

/// Returns the name of a unit in the target `process:NAME`, for example `postgresql-15-m` for `postgresql@15-main`.
pub fn process_of_unit(unit: &str) -> Name {
    Name::resembling(unit.strip_suffix(".service").unwrap_or(unit), None)
}

/// Settings of the process [`ALL_UNITS`], which starts the units and prints their journal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FollowedUnits {
    /// Names of the units.
    pub units: Vec<String>,
    /// Named pipe from which an observer reads the lines of the first unit.
    pub pipe: Option<String>,
    /// Patterns of the lines that begin or end a reign.
    pub signals: Vec<String>,
    /// Whether the first unit restarts, because its earlier lines do not show what it leads.
    pub restarts_first: bool,
    /// Whether the observer reads a log file instead of the journal.
    pub has_log_file: bool,
}
