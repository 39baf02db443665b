//! Lists of the hosts of a run, selected by role.
use splitbrain_core::{HostRole, HostSpec, Name};

#[derive(Clone, Debug)]
pub(crate) struct Topology {
    hosts: Vec<HostSpec>,
}

impl Topology {
    pub(crate) fn new(hosts: &[HostSpec]) -> Topology {
        Topology { hosts: hosts.to_vec() }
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
