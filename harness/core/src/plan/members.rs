//! Says whether the hosts of a plan elect among themselves, and what their kind of election promises.
use super::{Plan, Subject};
use crate::deploy::SYSTEM_NAME;
use crate::sources::Sources;

impl Plan {
    /// Returns `true` if the replicas of a user's program elect one leader among themselves, without a lock server.
    pub fn has_members(&self) -> bool {
        let is_own = self.system == SYSTEM_NAME && !self.deploy.has_candidates();
        let sources = Sources::of(self);
        (is_own || self.deploy.quorum.is_some())
            && self.subject() == Subject::ObservedProgram
            && sources.has_one_leader()
            && sources.job.is_none()
    }

    /// Returns `true` if each side of a partition may have a leader.
    ///
    /// Without the key `quorum`, this holds if only log lines without an epoch show the members.
    pub fn lacks_quorum(&self) -> bool {
        let deploy = &self.deploy;
        let has_only_lines = deploy
            .judged_signal()
            .is_some_and(|signal| !signal.logs_epochs() && !signal.is_sampled() && signal.writes.is_none());
        let has_data = deploy.effects.is_some() || deploy.workload.is_some() || deploy.has_clients();
        let may_have_lock = !deploy.shared.is_empty() || self.placement().is_attached();
        let is_assumed = has_only_lines && !has_data && !may_have_lock;
        self.has_members() && deploy.quorum.map_or(is_assumed, |quorum| !quorum)
    }
}
