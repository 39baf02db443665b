//! Lists of the hosts of a run, selected by role.
use splitbrain_core::added::machines::{ALL_UNITS, process_of_unit};
use splitbrain_core::deploy::OBSERVED_PROCESS;
use splitbrain_core::model::Model;
use splitbrain_core::{HostRole, HostSpec, Name};

#[derive(Clone, Debug)]
pub(crate) struct Topology {
    hosts: Vec<HostSpec>,
    /// `Some` if the hosts are machines whose programs are systemd units.
    pub(crate) units: Option<Units>,
}

/// How faults reach the units of machines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Units {
    /// Unit whose signal the run judges.
    observed: Option<Name>,
    pub(crate) are_restarted_by_systemd: bool,
}

impl Units {
    /// Returns the process of an action on `unit`, or on all units. The checkers know the observed one by a fixed name.
    pub(crate) fn process(self, unit: Option<Name>) -> Name {
        let fixed = |name: &str| name.parse().expect("the name is valid");
        match unit {
            None => fixed(ALL_UNITS),
            Some(_) if unit == self.observed => fixed(OBSERVED_PROCESS),
            Some(unit) => unit,
        }
    }
}

impl Topology {
    pub(crate) fn new(hosts: &[HostSpec]) -> Topology {
        let (hosts, units) = (hosts.to_vec(), None);
        Topology { hosts, units }
    }

    pub(crate) fn of_plan(plan: &Model, hosts: &[HostSpec]) -> Topology {
        let units = plan.deploy.has_units().then(|| {
            let observed = plan.deploy.programs().flat_map(|program| &program.units).next();
            Units {
                observed: observed.map(|unit| process_of_unit(unit)),
                are_restarted_by_systemd: plan.deploy.systemd_restarts,
            }
        });
        Topology {
            units,
            ..Topology::new(hosts)
        }
    }

    pub(crate) fn hosts(&self) -> &[HostSpec] {
        &self.hosts
    }

    fn select(&self, wanted: impl Fn(&HostSpec) -> bool) -> Vec<Name> {
        let mut names = Vec::with_capacity(self.hosts.len());
        names.extend(self.hosts.iter().filter(|host| wanted(host)).map(|host| host.name));
        names
    }

    pub(crate) fn all(&self) -> Vec<Name> {
        self.select(|_| true)
    }

    /// Returns all hosts except the storage.
    pub(crate) fn peers(&self) -> Vec<Name> {
        self.select(|host| host.role != HostRole::Storage)
    }

    /// Returns the hosts with the role `Server` or `Member`.
    pub(crate) fn replicas(&self) -> Vec<Name> {
        self.select(HostSpec::is_replica)
    }

    pub(crate) fn with_role(&self, role: HostRole) -> Vec<Name> {
        self.with_roles(&[role])
    }

    pub(crate) fn with_roles(&self, roles: &[HostRole]) -> Vec<Name> {
        self.select(|host| roles.contains(&host.role))
    }

    /// Returns the hosts in `names` that can report whether they lead.
    pub(crate) fn observable(&self, names: &[Name]) -> Vec<Name> {
        self.select(|host| host.accepts_operations && names.contains(&host.name))
    }

    pub(crate) fn role(&self, name: Name) -> Option<HostRole> {
        self.hosts.iter().find(|host| host.name == name).map(|host| host.role)
    }
}
