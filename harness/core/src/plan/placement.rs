//! What a plan tests, and where its hosts come from.
use super::Plan;
use crate::Environment;

/// How a run learns who leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A built-in system, or a program that implements the candidate protocol.
    Candidates,
    /// An unmodified program with a signal or with jobs.
    ObservedProgram,
    /// A database without a signal. A server leads while it acknowledges writes.
    Database,
}

impl Plan {
    /// Returns how the run learns who leads.
    pub fn subject(&self) -> Subject {
        match self.deploy.judged_signal() {
            None => Subject::Candidates,
            Some(_) if self.deploy.leads_by_writes() => Subject::Database,
            Some(_) => Subject::ObservedProgram,
        }
    }
}

/// Where the hosts of a plan come from. The environment and the keys `attach`, `selector` and `units` decide this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The simulator.
    Simulator,
    /// Namespaces on this machine.
    Sandbox,
    /// Containers that the run creates.
    Containers,
    /// Pods that the run creates.
    Pods,
    /// Machines that the plan lists.
    ListedMachines,
    /// Machines that another tool provides, for example Vagrant.
    Provided,
    /// A copy of the user's compose project.
    ComposeProject,
    /// Containers of the user that run already.
    AttachedContainers,
    /// Pods of the user that run already.
    AttachedPods,
    /// Machines on which the units of the user run already.
    AttachedMachines,
}

impl Plan {
    /// Returns where the hosts come from.
    pub fn placement(&self) -> Placement {
        match self.environment {
            Environment::Sim => Placement::Simulator,
            Environment::Local => Placement::Sandbox,
            Environment::Docker => Placement::Containers,
            Environment::Ssh | Environment::Vagrant if self.deploy.has_units() => Placement::AttachedMachines,
            Environment::Ssh => Placement::ListedMachines,
            Environment::Kubernetes if self.kubernetes.selector.is_some() => Placement::AttachedPods,
            Environment::Kubernetes => Placement::Pods,
            Environment::Compose if self.compose.attach.is_some() => Placement::AttachedContainers,
            Environment::Compose => Placement::ComposeProject,
            _ => Placement::Provided,
        }
    }
}

impl Placement {
    /// Returns `true` if the run uses containers, pods or services that it has not started.
    pub fn is_attached(self) -> bool {
        self.has_attached_containers() || self == Placement::AttachedMachines
    }

    /// Returns `true` if the run uses containers or pods that it has not started. A restart can change their addresses.
    pub fn has_attached_containers(self) -> bool {
        matches!(self, Placement::AttachedContainers | Placement::AttachedPods)
    }

    /// Returns `true` if the hosts are the user's containers or pods, which `compose.containers` lists.
    pub fn has_containers_of_user(self) -> bool {
        self.has_attached_containers() || self == Placement::ComposeProject
    }

    /// Returns `true` if the container engine, the cluster or systemd starts the tested programs.
    pub fn is_supervised(self) -> bool {
        self.has_containers_of_user() || self == Placement::AttachedMachines
    }

    /// Returns `true` if the run starts all programs on this machine, so that their time can jump.
    pub fn allows_speed(self) -> bool {
        matches!(
            self,
            Placement::Sandbox | Placement::Containers | Placement::ComposeProject
        )
    }

    /// Returns `true` if the hosts can read folders of this machine.
    pub fn shares_folders(self) -> bool {
        matches!(self, Placement::Sandbox | Placement::Containers)
    }
}
