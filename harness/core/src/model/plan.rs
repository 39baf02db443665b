//! A decoded plan: what is tested, in which shape, and where its hosts come from.
mod edits;

use super::{Compose, Deploy, LeaderShape, OwnWorkload, Speed, Ssh, Written};
use crate::added::machines::Machine;
use crate::environment::Isolation;
use crate::plan::Workload;
use crate::{Environment, Nanos, Plan};

/// A plan with all its keys as fields. It dereferences to the released [`Plan`], whose other fields it shares.
///
/// The fields are for reading. [`Model::edit`] and its relatives change a plan, and keep both forms in step.
#[derive(Clone, Debug)]
pub struct Model {
    released: Plan,
    /// The table `[deploy]`.
    pub deploy: Deploy,
    /// The table `[compose]`.
    pub compose: Compose,
    /// The table `[ssh]`.
    pub ssh: Ssh,
    /// The key `workload`.
    pub own_workload: OwnWorkload,
    /// The key `speed`.
    pub speed: Option<Speed>,
    /// The key `speed-after`.
    pub speed_after: Option<Nanos>,
    /// The key `speed-before`.
    pub speed_before: Option<Nanos>,
    /// The key `end-early`.
    pub end_early: Vec<u32>,
    /// The key `await-takeover`.
    pub awaits_takeover: bool,
    /// How the run learns who leads.
    pub subject: Subject,
    /// What leads, and how many hosts may lead it.
    pub shape: LeaderShape,
    /// Where the hosts come from.
    pub placement: Placement,
}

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

impl Subject {
    fn of(deploy: &Deploy) -> Subject {
        match deploy.judged_signal() {
            None => Subject::Candidates,
            Some(_) if deploy.leads_by_writes() => Subject::Database,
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

impl Placement {
    fn of(plan: &Plan, deploy: &Deploy) -> Placement {
        match plan.environment {
            Environment::Sim => Placement::Simulator,
            Environment::Local => Placement::Sandbox,
            Environment::Docker => Placement::Containers,
            Environment::Ssh | Environment::Vagrant if deploy.has_units() => Placement::AttachedMachines,
            Environment::Ssh => Placement::ListedMachines,
            Environment::Kubernetes if plan.kubernetes.selector.is_some() => Placement::AttachedPods,
            Environment::Kubernetes => Placement::Pods,
            Environment::Compose if plan.compose.attach.is_some() => Placement::AttachedContainers,
            Environment::Compose => Placement::ComposeProject,
            _ => Placement::Provided,
        }
    }

    /// Returns `true` if the run uses containers, pods or services that it has not started.
    pub fn is_attached(self) -> bool {
        self.has_attached_containers() || self == Placement::AttachedMachines
    }

    /// Returns `true` if the run uses containers or pods that it has not started. A restart can change their addresses.
    pub fn has_attached_containers(self) -> bool {
        matches!(self, Placement::AttachedContainers | Placement::AttachedPods)
    }

    /// Returns `true` if the hosts are the user's containers or pods, which [`Compose::containers`] lists.
    pub fn has_containers_of_user(self) -> bool {
        self.has_attached_containers() || self == Placement::ComposeProject
    }

    /// Returns `true` if the container engine, the cluster or systemd starts the tested programs.
    pub fn is_supervised(self) -> bool {
        self.has_containers_of_user() || self == Placement::AttachedMachines
    }

    /// Returns `true` if the run starts all programs on this machine, so that their time can run faster.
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

impl std::ops::Deref for Model {
    type Target = Plan;

    fn deref(&self) -> &Plan {
        &self.released
    }
}

impl Model {
    /// Creates the model of [`Plan::new`].
    pub fn new(system: &str, environment: Environment) -> Model {
        Model::from_keys(Plan::new(system, environment), Written::default())
    }

    /// `keys` has the three tables of `released`, and the keys of the top level for which it has no field.
    pub(crate) fn from_keys(released: Plan, keys: Written) -> Model {
        Model {
            own_workload: keys.workload.unwrap_or(released.workload.into()),
            speed: keys.speed,
            speed_after: keys.speed_after,
            speed_before: keys.speed_before,
            end_early: keys.end_early.unwrap_or_default(),
            awaits_takeover: keys.await_takeover == Some(true),
            subject: Subject::of(&keys.deploy),
            shape: LeaderShape::of(&keys.deploy),
            placement: Placement::of(&released, &keys.deploy),
            deploy: keys.deploy,
            compose: keys.compose,
            ssh: keys.ssh,
            released,
        }
    }

    /// Returns the plan in its released form.
    pub fn released(&self) -> &Plan {
        &self.released
    }

    /// Like [`Model::released`], without a copy.
    pub fn into_released(self) -> Plan {
        self.released
    }

    /// Returns the [title](Deploy::title_in) of the system.
    pub fn title(&self) -> String {
        self.deploy.title_in(self)
    }

    /// Returns `true` if a termination goes on as soon as the program has exited.
    pub fn follows_exits(&self) -> bool {
        self.has_episodes() && self.placement != Placement::Simulator
    }

    /// Returns a mount through which concurrent runs would write to the same files.
    pub fn shared_mount(&self) -> Option<&str> {
        let mounts = self.hosts.mounts.iter().chain(&self.docker.mounts);
        let writable = mounts.filter(|mount| self.placement.shares_folders() && mount.ends_with(":rw"));
        let shared = &self.compose.share;
        writable
            .chain(&shared.paths)
            .chain(&shared.volumes)
            .next()
            .map(String::as_str)
    }

    /// Returns `true` if the clients add numbers to a set, which the end of the run reads.
    pub fn clients_use_set(&self) -> bool {
        match &self.deploy.client {
            Some(client) => client.write.is_some() || !client.url.to_ascii_lowercase().starts_with("http"),
            None => self.deploy.has_clients() && (self.deploy.workload.iter()).any(|both| !both.write.is_empty()),
        }
    }

    /// Returns `true` if the clients write and read a register.
    pub fn clients_use_register(&self) -> bool {
        self.workload == Workload::Register && self.deploy.has_clients()
    }

    /// Returns `true` if the observers of the servers look for lock servers, and ask them.
    pub fn has_witnesses(&self) -> bool {
        let (deploy, table) = (&self.deploy, self.deploy.witness.as_ref());
        // A survey does not know yet which hosts are the candidates.
        let has_servers = deploy.has_candidates() || deploy.judged_signal().is_some_and(|signal| signal.survey);
        // A machine can run servers that have nothing to do with the plan.
        let is_default = has_servers && self.placement != Placement::AttachedMachines;
        self.subject == Subject::ObservedProgram && table.map_or(is_default, |table| table.enabled != Some(false))
    }

    /// Returns `true` if the run creates each server that a witness can ask, and all its data.
    pub fn creates_lock_servers(&self) -> bool {
        let (built_in, keys) = (
            self.deploy.listed_servers(),
            self.deploy.witness.clone().unwrap_or_default(),
        );
        let is_built_in = built_in
            .iter()
            .any(|kind| keys.server.is_none() || kind.lock_server() == keys.server);
        let is_confined = self.placement == Placement::Containers || self.hosts.isolation != Isolation::Off;
        match self.placement {
            Placement::Simulator | Placement::Pods => true,
            Placement::Sandbox | Placement::Containers => is_built_in || (is_confined && self.shared_mount().is_none()),
            Placement::ComposeProject => self.compose.share == Default::default(),
            // A command can use each folder of a machine, and a URL can lead to each of its servers.
            Placement::ListedMachines | Placement::Provided => is_built_in && keys.url.is_none(),
            Placement::AttachedContainers | Placement::AttachedPods | Placement::AttachedMachines => false,
        }
    }

    /// Returns why the witnesses of this plan cannot inject the fault `revoke`, with a remedy.
    pub fn obstacle_to_revoking(&self) -> Option<&'static str> {
        let has_prefix = self.deploy.witness.as_ref().is_some_and(|keys| keys.prefix.is_some());
        if !self.has_witnesses() {
            Some("a witness: use a program with the table observe, and a lock server that [deploy.witness] allows")
        } else if !self.shape.has_leaders() {
            Some("an election, because it ends no lock of a job: add elected or work to the table observe")
        } else if self.placement.is_attached() && !has_prefix {
            Some("to know which locks of an attached server it may end: set prefix in [deploy.witness]")
        } else {
            None
        }
    }

    /// Returns a line for each container, pod or machine that the run attaches to.
    pub fn attached_targets(&self) -> Vec<String> {
        let describe = |machine: &Machine| {
            let (role, units) = (machine.role.name(), machine.units.join(", "));
            let observed = self.deploy.judged_signal().and_then(|signal| signal.address);
            let signal = machine.virtual_address.filter(|address| Some(*address) == observed);
            let signal = signal.map_or_else(String::new, |address| format!("; it leads while it has {address}"));
            format!(
                "{role} {}: {} at {}, {units}{signal}",
                machine.host, machine.name, machine.address
            )
        };
        let machines = self.deploy.targets.iter().map(describe);
        self.released.compose.attached_containers().chain(machines).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_server_that_can_have_data_of_the_user_is_not_the_runs_own() {
        use Environment::*;
        let (mount, redis) = (json!({"mounts": ["/data:rw"]}), json!({"servers": "redis"}));
        let asking = |witness| json!({"deploy": {"servers": "redis", "witness": witness}});
        for (environment, keys, is_own) in [
            (Local, json!({"hosts": {"mounts": ["/data"]}}), true),
            (Local, json!({"hosts": mount}), false),
            (Local, json!({"hosts": mount, "deploy": redis}), true),
            (Local, json!({"hosts": {"isolation": "off"}}), false),
            (Docker, json!({"docker": mount}), false),
            (Compose, json!({}), true),
            (Compose, json!({"compose": {"share": {"volumes": ["data"]}}}), false),
            (Compose, json!({"compose": {"share": {"services": ["db"]}}}), false),
            (Compose, json!({"compose": {"attach": "name=db"}}), false),
            (Vagrant, json!({}), false),
            (Ssh, asking(json!({"server": "redis"})), true),
            (Ssh, asking(json!({"server": "postgres"})), false),
            (Ssh, asking(json!({"url": "redis://{ip}:7000"})), false),
        ] {
            let written: Written = serde_json::from_value(keys.clone()).unwrap();
            let plan = Model::of(&written.over(Plan::new("candidate", environment)));
            assert_eq!(plan.creates_lock_servers(), is_own, "{environment:?} {keys}");
        }
    }
}
