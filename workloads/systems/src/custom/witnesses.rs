//! Checks the table `[deploy.witness]`, and decides which hosts have a witness.
use super::deployment::Deployment;
use crate::definitions::observer::{ObserverSettings, WitnessSettings, named_lock_server};
use crate::{mongodb, server_groups};
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::witness::LockServer;
use splitbrain_core::{FaultKind, Name, Plan};
use splitbrain_drivers::take_password;

fn revokes(plan: &Plan) -> bool {
    plan.script.iter().any(|entry| entry.fault == FaultKind::Revoke)
}

pub(super) fn check_plan(plan: &Plan) -> Result<(), String> {
    if let Some(obstacle) = plan.obstacle_to_revoking()
        && revokes(plan)
    {
        return Err(format!("the fault revoke needs {obstacle}"));
    }
    let Some(keys) = plan.deploy.witness.as_ref().filter(|keys| keys.enabled != Some(false)) else {
        return Ok(());
    };
    let server = named_lock_server(keys);
    let has_sql = server.is_none_or(|server| matches!(server, LockServer::Postgres | LockServer::MySql));
    let kinds = plan.deploy.server_kinds();
    let problem = if !plan.has_witnesses() {
        "needs a program with a signal: add [deploy.candidate.observe]"
    } else if keys
        .url
        .as_ref()
        .is_some_and(|url| !url.contains("://{ip}") && !url.contains("@{ip}"))
    {
        "asks only the server on its own host: write the url as SCHEME://{ip}:PORT"
    } else if keys
        .url
        .clone()
        .is_some_and(|mut url| take_password(&mut url).is_some())
    {
        "has a password in its url: refer to a variable of the server, as in ${PASSWORD}"
    } else if keys.url.is_some() && server.is_none() {
        "cannot tell the kind of server from its url: add for example server = \"etcd\""
    } else if server.is_some() && !kinds.is_empty() && kinds.iter().all(|kind| kind.lock_server() != server) {
        "names a server that the plan does not start: name the one of the key servers that has the lock"
    } else if keys.query.is_some() && !has_sql {
        "has a query, which only PostgreSQL and MySQL answer: remove it"
    } else if keys.revoke.is_some() && keys.query.is_none() {
        "has revoke, which belongs to a query: add query"
    } else {
        return Ok(());
    };
    Err(format!("[deploy.witness] {problem}"))
}

impl Deployment<'_> {
    /// The fault `revoke` must tell the requests of attached containers apart. Another fault could restart them, which
    /// can swap their addresses.
    fn first_addresses(&self, observer: &ObserverSettings) -> Vec<(String, Name)> {
        let plan = &self.plan;
        let has_others =
            !plan.faults.kinds.is_empty() || plan.script.iter().any(|scheduled| scheduled.fault != FaultKind::Revoke);
        if has_others || !revokes(plan) || !plan.placement().has_attached_containers() {
            return Vec::new();
        }
        let address = |host: &Name| Some((observer.addresses.0.get(host)?.to_string(), *host));
        self.candidates.iter().filter_map(address).collect()
    }

    /// Returns the settings of the witness beside an observer, if its host can have a lock server.
    pub(super) fn witness(&self, observer: &ObserverSettings) -> Option<WitnessSettings> {
        let deploy = &self.plan.deploy;
        let ports = match server_groups::of_host(&self.plan, observer.host) {
            Some(group) => Some(group.selection.service.ports.client.to_vec()),
            // The network of a container has no other programs.
            None if self.uses_containers() || self.plan.placement().shares_folders() => None,
            None => Some(deploy.server.iter().flat_map(|server| server.ports.clone()).collect()),
        };
        let mut holders = observer.writers.clone().unwrap_or_else(|| observer.addresses.words());
        // The address of a proxy or of the server itself names no holder.
        let can_hold =
            |host: &Name| self.candidates.contains(host) || (!deploy.has_candidates() && *host != observer.host);
        holders.retain(|(_, host)| can_hold(host));
        let mut keys = deploy.witness.clone().unwrap_or_default();
        let named = named_lock_server(&keys);
        if named.is_some()
            && deploy
                .server_kind_of(observer.host)
                .is_some_and(|kind| kind.lock_server() != named)
        {
            return None;
        } else if deploy.first_server(mongodb::SERVICE.name) == Some(observer.host) {
            keys.server = named.or(Some(LockServer::MongoDb));
        }
        (self.plan.has_witnesses() && self.servers.contains(&observer.host)).then(|| WitnessSettings {
            keys,
            ports,
            holders,
            first_addresses: self.first_addresses(observer),
            heartbeat: self.plan.witness_heartbeat(),
            reports_demands: revokes(&self.plan) || Sources::of(&self.plan).cadence == Cadence::Steady,
        })
    }
}
