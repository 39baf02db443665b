//! Which lock servers a run asks, and what it may change in them.
use super::{Placement, Plan, Subject};
use crate::environment::Isolation;
use crate::sources::Sources;

impl Plan {
    /// Returns `true` if the observers of the servers look for lock servers, and ask them.
    pub fn has_witnesses(&self) -> bool {
        let deploy = &self.deploy;
        let table = self.deploy.witness.as_ref();
        // A discovery run does not know yet which hosts are the candidates.
        let has_servers = deploy.has_candidates() || deploy.is_discovery();
        // A machine can run servers that have nothing to do with the plan.
        let is_default = has_servers && self.placement() != Placement::AttachedMachines;
        self.subject() == Subject::ObservedProgram && table.map_or(is_default, |table| table.enabled != Some(false))
    }

    /// Returns `true` if the run creates each server that a witness can ask, and all its data.
    pub fn creates_lock_servers(&self) -> bool {
        let built_in = self.deploy.listed_servers();
        let keys = self.deploy.witness.clone().unwrap_or_default();
        let is_built_in = built_in
            .iter()
            .any(|kind| keys.server.is_none() || kind.lock_server() == keys.server);
        let is_confined = self.placement() == Placement::Containers || self.hosts.isolation != Isolation::Off;
        match self.placement() {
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
        } else if Sources::of(self).leader.is_none() {
            Some("an election, because it ends no lock of a job: add elected or work to the table observe")
        } else if self.placement().is_attached() && !has_prefix {
            Some("to know which locks of an attached server it may end: set prefix in [deploy.witness]")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Environment;
    use crate::plan::Written;
    use serde_json::json;

    #[test]
    fn a_server_that_can_have_data_of_the_user_is_not_the_runs_own() {
        use Environment::*;
        let mount = json!({"mounts": ["/data:rw"]});
        let redis = json!({"servers": "redis"});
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
            let plan = written.over(Plan::new("candidate", environment));
            assert_eq!(plan.creates_lock_servers(), is_own, "{environment:?} {keys}");
        }
    }
}
