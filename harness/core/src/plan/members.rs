//! Says whether the hosts of a plan elect among themselves.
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
}
