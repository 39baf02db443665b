//! The path on which a fault reaches a host: through the host itself, its links, or its servers.
//!
//! The servers of etcd, ZooKeeper and Consul agree by majority, and so do independent servers of which a program has
//! locked a majority. While such a majority is healthy, the other servers are *spare*. Any other server may have the
//! only copy of a lock, as the master of Redis does.

use super::Effect;
use crate::election_locks;
use crate::fault_log::{FaultLog, LoggedFault};
use crate::grants::{Grant, GrantLog};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::failover::{separates, servers};
use splitbrain_core::fault::FaultKind;
use splitbrain_core::witness::LockServer;
use splitbrain_core::{Action, Guarantee, Header, HostRole, Link, LinkSet, Name, Nanos};

/// Time for a program to act on an expired timer.
pub const REACTION: Nanos = Nanos::secs(1);
/// Notice time of a system that declares no time at all.
const DEFAULT_NOTICE: Nanos = Nanos::secs(15);

/// Returns the time that a running leader may need to notice the loss of its leadership.
pub fn notice_time(header: &Header) -> Nanos {
    let bound = |guarantee| header.guarantee_time_bound(guarantee);
    let timeout = header.promises.iter().find_map(|promise| promise.failure_timeout);
    bound(Guarantee::StepDown)
        .max(timeout.map(|timeout| timeout + REACTION))
        .or(bound(Guarantee::Recovery).max(bound(Guarantee::FinalAgreement)))
        .unwrap_or(DEFAULT_NOTICE)
}

/// Where a fault acts, as one host sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// On its processes, clock, disk or connections. A command of the user can act on any host.
    Host,
    /// On links between it and servers.
    Links,
    /// On servers that it may need. For a member, these are the other members.
    Servers,
    /// On links between servers.
    BetweenServers,
    /// On servers beside a healthy majority.
    SpareServers,
}

/// A fault, and the path on which it reaches a host.
#[derive(Clone, Copy, Debug)]
pub struct Impact<'a> {
    /// It has the effect, the period and the size.
    pub fault: &'a LoggedFault,
    /// The path.
    pub place: Place,
}

/// Tells what each fault of a run did to each host.
pub struct Impacts<'a> {
    header: &'a Header,
    faults: &'a FaultLog,
    grants: &'a GrantLog,
}

fn links_of(fault: &LoggedFault) -> Option<&LinkSet> {
    match &fault.action {
        Action::Shape { links, .. } => Some(links),
        action => action.cut_links(),
    }
}

impl<'a> Impacts<'a> {
    /// Reads the faults of a run, with the grants of its witnesses.
    pub fn new(header: &'a Header, faults: &'a FaultLog, grants: &'a GrantLog) -> Impacts<'a> {
        Impacts { header, faults, grants }
    }

    /// Returns `true` for each host that is no candidate. A member is a server of the other members.
    pub fn is_server(&self, name: Name) -> bool {
        let mut hosts = self.header.hosts.iter();
        hosts.any(|host| host.name == name && host.role != HostRole::Candidate)
    }

    /// Returns the faults that can have reached one of `hosts` at some time from `from` to `to`.
    pub fn on(&self, hosts: &[Name], from: Nanos, to: Nanos) -> Vec<Impact<'a>> {
        let faults = self.faults.faults().iter();
        let active = faults.filter(|fault| fault.is_active_in(from, to));
        let impact = |fault| {
            let place = self.place(fault, hosts, to)?;
            Some(Impact { fault, place })
        };
        active.filter_map(impact).collect()
    }

    /// Like [`Impacts::path`], and tells apart the servers that were spare up to the time `until`.
    pub fn place(&self, fault: &LoggedFault, hosts: &[Name], until: Nanos) -> Option<Place> {
        match self.path(fault, hosts)? {
            Place::Servers if self.healthy_majority(fault, hosts, until).is_some() => Some(Place::SpareServers),
            place => Some(place),
        }
    }

    /// Returns the shortest path from `fault` to one of `hosts`.
    pub fn path(&self, fault: &LoggedFault, hosts: &[Name]) -> Option<Place> {
        if let Some(links) = links_of(fault) {
            let matters = |host: Name| hosts.contains(&host) || self.is_server(host);
            let mut links = links.to_vec();
            links.retain(|link| matters(link.src) && matters(link.dst));
            let is_own = |link: &Link| hosts.contains(&link.src) || hosts.contains(&link.dst);
            return match links.iter().any(is_own) {
                true => Some(Place::Links),
                false => links.first().map(|_| Place::BetweenServers),
            };
        }
        let victims = fault.action.hosts();
        if fault.kind == FaultKind::Command || victims.iter().any(|host| hosts.contains(host)) {
            Some(Place::Host)
        } else {
            victims
                .iter()
                .any(|host| self.is_server(*host))
                .then_some(Place::Servers)
        }
    }

    /// Returns the servers that decide who leads. A server that only receives the work is none of them.
    pub fn lock_servers(&self, reigns: &[ReignInterval]) -> Vec<Name> {
        let Header { plan, hosts, .. } = self.header;
        if let Some(servers) = election_locks::lock_servers(plan, self.grants, reigns) {
            return servers;
        }
        let replicas = hosts.iter().filter(|host| host.is_replica());
        let mut servers: Vec<_> = replicas.map(|host| host.name).collect();
        if let Some(receiver) = plan.receiver(hosts) {
            // Replicas that send their work to a receiver may elect among themselves, so a lock server needs a sign.
            let has_witness = |server: &Name| self.grants.witnesses().contains_key(server);
            servers.retain(|server| has_witness(server) || (*server != receiver && plan.may_hold_locks(*server)));
        } else if let Some(effects) = &plan.deploy.effects
            && servers.len() == 2
            && plan.deploy.server_kinds().is_empty()
        {
            servers.retain(|server| Some(*server) != effects.host(hosts));
        }
        servers
    }

    /// Returns the servers that form majorities with a victim of `fault`.
    pub fn peers(&self, fault: &LoggedFault) -> Vec<Name> {
        let mut peers = servers(&self.header.hosts);
        let victims = fault.action.hosts().iter().filter(|victim| peers.contains(victim));
        let victims: Vec<_> = victims.collect();
        let kinds = self.header.plan.deploy.server_kinds();
        let are_of_one_kind = |a, b| {
            kinds
                .iter()
                .all(|kind| kind.hosts.contains(a) == kind.hosts.contains(&b))
        };
        peers.retain(|server| victims.iter().any(|victim| are_of_one_kind(victim, *server)));
        peers
    }

    /// Returns those of `peers` that no fault has hit which `counts`. A server is hit if it loses half of its peers.
    pub fn spared(&self, peers: &[Name], counts: impl Fn(&LoggedFault) -> bool) -> Vec<Name> {
        let hits = |fault: &LoggedFault, server: Name| match links_of(fault) {
            Some(links) => {
                let has = |src, dst| links.contains(&Link { src, dst });
                let lost = peers.iter().filter(|peer| has(server, **peer) || has(**peer, server));
                lost.count() * 2 >= peers.len()
            }
            None => fault.action.hosts().contains(&server),
        };
        let faults = self.faults.faults();
        let is_spared = |server: &Name| !faults.iter().any(|fault| counts(fault) && hits(fault, *server));
        peers.iter().copied().filter(is_spared).collect()
    }

    /// Returns the majority that decides for the programs on `hosts`, if `fault` has hit only other servers, and no
    /// other fault has hit this majority up to the time `until`.
    pub fn healthy_majority(&self, fault: &LoggedFault, hosts: &[Name], until: Nanos) -> Option<Vec<Name>> {
        let peers = self.peers(fault);
        let victims = fault.action.hosts();
        let is_on_peers = victims.iter().all(|victim| peers.contains(victim));
        let is_on_processes = !fault.effect().is_of_network() && fault.effect() != Effect::Revocation;
        if !is_on_peers || !is_on_processes || hosts.iter().any(|host| self.is_server(*host)) {
            return None;
        }
        let since = fault.from - notice_time(self.header);
        let counts = |other: &LoggedFault| other.from <= until && (since <= other.to || other.damages_files());
        let mut majority = self.spared(&peers, counts);
        if !self.agrees_by_majority(*victims.first()?) {
            let holds = |host: &Name, server: &Name| self.holds_on_independent(*host, *server, fault.from);
            let holder = hosts
                .iter()
                .find(|host| majority.iter().any(|server| holds(host, server)))?;
            majority.retain(|server| holds(holder, server));
        }
        (majority.len() * 2 > peers.len()).then_some(majority)
    }

    fn holds_on_independent(&self, host: Name, server: Name, time: Nanos) -> bool {
        let is_own = |grant: &Grant| (grant.server, grant.holder) == (server, Some(host));
        let lasts = |grant: &Grant| grant.from().time < time && time < grant.until();
        let witness = self.grants.witnesses().get(&server);
        witness.is_some_and(|witness| !witness.is_replicated)
            && self.grants.grants().iter().any(|grant| is_own(grant) && lasts(grant))
    }

    fn agrees_by_majority(&self, server: Name) -> bool {
        let listed = self.header.plan.deploy.listed_servers();
        let built_in = listed.iter().find(|kind| kind.hosts.contains(&server));
        let witnessed = self.grants.witnesses().get(&server).map(|witness| witness.last.server);
        let kind = built_in.and_then(|kind| kind.lock_server()).or(witnessed);
        matches!(
            kind,
            Some(LockServer::Etcd | LockServer::ZooKeeper | LockServer::Consul)
        )
    }
}

impl LoggedFault {
    /// Returns `true` if the fault drops or rejects all packets from `src` to `dst`.
    pub fn blocks(&self, src: Name, dst: Name) -> bool {
        self.action
            .cut_links()
            .is_some_and(|links| links.contains(&Link { src, dst }))
    }

    /// Returns `true` if the fault keeps all packets of `src` from `dst`, also because `src` does not run.
    pub fn silences(&self, src: Name, dst: Name) -> bool {
        let stops = matches!(self.action, Action::Kill { .. } | Action::Pause { .. });
        self.blocks(src, dst) || (stops && self.action.hosts().contains(&src))
    }

    /// Returns `true` if the fault stops each of the other hosts in `servers`, or cuts `host` off from it.
    pub fn separates_from_all(&self, host: Name, servers: &[Name]) -> bool {
        let mut others = servers.iter().filter(|server| **server != host).peekable();
        others.peek().is_some() && others.all(|server| separates(&self.action, host, *server))
    }
}
