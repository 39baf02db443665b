//! What a plan sees of the work of a program.
use super::{Placement, Plan, Subject};
use crate::Nanos;
use crate::deploy::has_group;
use crate::sources::Sources;
use crate::writes::WriteFault;

/// Shortest default of the key `idle`.
const MIN_IDLE: Nanos = Nanos::secs(2);

impl Plan {
    /// Returns how long a replica leads after its last accepted write, if writes are the only signal.
    pub fn write_idle(&self) -> Nanos {
        let sources = Sources::of(self);
        let timeout = sources.leader.and(self.deploy.failure_timeout);
        sources.idle.unwrap_or(MIN_IDLE.max(timeout.unwrap_or_default()))
    }

    /// Returns `true` if the writes of different replicas must follow the order of their reigns.
    pub fn orders_writes(&self) -> bool {
        let is_ordered = |pattern: &String| !has_group(pattern, "job") || has_group(pattern, "token");
        let patterns = self.deploy.write_patterns();
        // Without reigns, only tokens have an order.
        let has_order = self.deploy.shape.is_none() || patterns.iter().all(|pattern| has_group(pattern, "token"));
        Sources::of(self).holders == 1 && has_order && patterns.iter().any(is_ordered)
    }

    /// Returns what this plan lacks for the fault of a write.
    pub fn obstacle_to(&self, fault: WriteFault) -> Option<&'static str> {
        use Placement::{ComposeProject, Containers, Sandbox};
        if self.deploy.write_patterns().is_empty() {
            Some("the key writes in the table observe")
        } else if !matches!(self.placement(), Sandbox | Containers | ComposeProject) {
            Some("hosts that the run creates in local, docker or compose")
        } else if !Sources::of(self).has_job_writes && (fault == WriteFault::LostAnswer || !self.orders_writes()) {
            Some("the group (?P<job>...) in observe.writes, to recognize a repeated write")
        } else {
            None
        }
    }

    /// Returns what this plan lacks for the fault of a step.
    pub fn obstacle_to_steps(&self) -> Option<&'static str> {
        use Placement::{ComposeProject, Containers, Sandbox};
        if self.subject() != Subject::ObservedProgram || !(self.deploy.has_candidates() || self.has_members()) {
            Some("unmodified replicas that send requests to a server, or that elect one leader among themselves")
        } else if !matches!(self.placement(), Sandbox | Containers | ComposeProject) {
            Some("hosts that the run creates in local, docker or compose")
        } else {
            None
        }
    }

    /// Returns `true` if the history gets the requests of the replicas, without their values.
    pub fn records_steps(&self) -> bool {
        !self.deploy.is_discovery() && self.deploy.has_candidates() && self.obstacle_to_steps().is_none()
    }

    /// Returns `true` if a run sees what the replicas say about their leadership, and nothing that they do.
    pub fn sees_only_claims(&self) -> bool {
        let deploy = &self.deploy;
        let has_clients = deploy.has_clients() || self.workload == super::Workload::Register;
        let has_data = deploy.effects.is_some() || deploy.workload.is_some() || has_clients;
        let sources = Sources::of(self);
        let has_deeds = has_data || sources.work.or(sources.job).is_some() || deploy.signal_outlives_program();
        self.subject() == Subject::ObservedProgram
            && !has_deeds
            && deploy.shape.is_none()
            && deploy.invariants.is_empty()
    }
}
