//! Decides what a fault on servers can do to the programs that use them.
//!
//! The servers of etcd, ZooKeeper and Consul agree by majority, and so do independent servers of which a program has
//! locked a majority. A fault on a minority of them does not reach the program, unless the history shows a way:
//!
//! - Other faults have hit so many servers that no majority is left.
//! - A witness has seen a lock end before its time. A paused leader of etcd can revoke leases when it continues.
//! - The fault leaves a server running. If this server leads the others, its clock or its slowness is that of all. The
//!   history does not say which server leads, so only a witness can rule this out.
//!
//! Any other server may have the only copy of a lock, as the master of Redis does.
use crate::fault_sizes::{damages_files, is_of_network, notice_time};
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::grants::Grant;
use splitbrain_core::failover::servers;
use splitbrain_core::witness::{LockChange, LockServer};
use splitbrain_core::{Action, FaultKind, HostRole, Link, Name, Nanos};

pub(crate) fn is_server(state: &State, name: Name) -> bool {
    let mut hosts = state.header.hosts.iter();
    hosts.any(|host| host.name == name && host.role != HostRole::Candidate)
}

/// Returns `true` if the victims of `fault` answer nothing while it lasts.
pub(crate) fn silences(fault: &LoggedFault) -> bool {
    kills(fault) || fault.kind == FaultKind::Pause
}

fn kills(fault: &LoggedFault) -> bool {
    !fault.action.killed_hosts().is_empty() || matches!(fault.kind, FaultKind::Kill | FaultKind::Terminate)
}

/// Returns the servers that form majorities with a victim of `fault`.
pub(crate) fn peers(state: &State, fault: &LoggedFault) -> Vec<Name> {
    let all = servers(&state.header.hosts);
    let victims = || fault.action.hosts().iter().filter(|victim| all.contains(victim));
    let is_peer = |server: &Name| victims().any(|victim| state.are_of_one_kind(*victim, *server));
    all.iter().copied().filter(is_peer).collect()
}

/// Returns those of `peers` that no fault has hit from `from` to `to`. An earlier fault counts if it `ruins` them.
fn spared(state: &State, peers: &[Name], from: Nanos, to: Nanos, ruins: impl Fn(&LoggedFault) -> bool) -> Vec<Name> {
    let hits = |fault: &LoggedFault, server: Name| match (&fault.action, fault.action.cut_links()) {
        (Action::Shape { links, .. }, _) | (_, Some(links)) => {
            let is_lost = |peer: &&Name| {
                let link = |src, dst| Link { src, dst };
                links.contains(&link(server, **peer)) || links.contains(&link(**peer, server))
            };
            peers.iter().filter(is_lost).count() * 2 >= peers.len()
        }
        (action, None) => action.hosts().contains(&server),
    };
    let faults = state.fault_log.faults().iter();
    let faults = faults.filter(|fault| fault.from <= to && (from <= fault.to || ruins(fault)));
    let is_spared = |server: &Name| !faults.clone().any(|fault| hits(fault, *server));
    peers.iter().copied().filter(is_spared).collect()
}

/// Returns `true` if `fault` may have destroyed the state of a server for good.
pub(crate) fn ruins_server(state: &State, fault: &LoggedFault) -> bool {
    damages_files(fault) || (kills(fault) && fault.action.hosts().iter().any(|host| is_server(state, *host)))
}

/// Returns `true` if servers whose state is gone can explain that nobody led from `from` to `to`.
pub(crate) fn has_ruined_majority(state: &State, fault: &LoggedFault, from: Nanos, to: Nanos) -> bool {
    let peers = peers(state, fault);
    let ruins = |other: &LoggedFault| damages_files(other) || (!damages_files(fault) && kills(other));
    let victims = peers.iter().filter(|peer| fault.action.hosts().contains(peer)).count();
    // A leader after the fault shows that enough of its victims work again.
    let has_recovered = victims * 2 >= peers.len() && fault.to + notice_time(state) < from;
    !peers.is_empty()
        && ruins_server(state, fault)
        && !has_recovered
        && spared(state, &peers, from, to, ruins).len() * 2 <= peers.len()
}

/// Returns `true` if the other servers have kept the locks of the programs on `hosts` from `fault` until `to`.
pub(crate) fn keep_locks(state: &State, fault: &LoggedFault, hosts: &[Name], to: Nanos) -> bool {
    let Some(majority) = healthy_majority(state, fault, hosts, to) else {
        return false;
    };
    let grants = state.grants.grants().iter();
    let mut grants = grants.filter(|grant| majority.contains(&grant.server) && may_be_of(grant, hosts));
    let has_ended_early = |grant: &Grant| {
        grant.end().is_some_and(|(at, end)| {
            // The end of a session looks the same when it is due.
            let is_due = end.change == LockChange::Expired || grant.events[0].1.session;
            !is_due && !is_given_back(grant) && (fault.from..=fault.to + notice_time(state)).contains(&at.time)
        })
    };
    // A wrong clock lets a lock expire early, and a witness on this server takes it for due.
    let is_watched = grants.clone().next().is_some() && fault.kind != FaultKind::Clock;
    (kills(fault) || is_watched) && !grants.any(has_ended_early)
}

/// Returns `true` if the other servers could serve the programs on `hosts` from `fault` until `to`.
pub(crate) fn go_on_serving(state: &State, fault: &LoggedFault, hosts: &[Name], to: Nanos) -> bool {
    silences(fault) && healthy_majority(state, fault, hosts, to).is_some()
}

/// Returns `true` if `host` had itself given back its last lock before `time`, and `fault` has not delayed this.
pub(crate) fn has_given_back(state: &State, fault: &LoggedFault, host: Name, time: Nanos) -> bool {
    last_grant(state, host, time).is_some_and(|last| {
        let end = last.until();
        is_given_back(last) && end <= time && !fault.is_active_in(end - notice_time(state), end)
    })
}

/// Returns `true` if Redis had let the last lock of `host` expire before `time`. The clock of a successor has no part
/// in this. With other servers that name the holder, it is the successor that decides on the expiry.
pub(crate) fn has_expired_in_redis(state: &State, host: Name, time: Nanos) -> bool {
    last_grant(state, host, time).is_some_and(|last| {
        let witness = state.grants.witnesses().get(&last.server);
        let has_expired = last
            .end()
            .is_some_and(|(at, end)| end.change == LockChange::Expired && at.time - end.age <= time);
        has_expired && witness.is_some_and(|witness| witness.last.server == LockServer::Redis)
    })
}

fn last_grant(state: &State, host: Name, time: Nanos) -> Option<&Grant> {
    let grants = state.grants.grants().iter();
    let own = grants.filter(|grant| grant.holder == Some(host) && grant.from().time < time);
    own.max_by_key(|grant| grant.until())
}

fn may_be_of(grant: &Grant, hosts: &[Name]) -> bool {
    grant.holder.is_none_or(|holder| hosts.contains(&holder))
}

fn is_given_back(grant: &Grant) -> bool {
    let sender = grant.end().and_then(|(_, end)| end.sender);
    sender.is_some() && sender == grant.holder
}

/// Returns the majority that decides for the programs on `hosts`, if `fault` has hit only other servers.
fn healthy_majority(state: &State, fault: &LoggedFault, hosts: &[Name], to: Nanos) -> Option<Vec<Name>> {
    let peers = peers(state, fault);
    let victims = fault.action.hosts();
    let first = *victims.first()?;
    let is_on_servers = is_server(state, first) && victims.iter().all(|victim| peers.contains(victim));
    let are_programs = !hosts.iter().any(|host| is_server(state, *host));
    if !is_on_servers || !are_programs || fault.kind == FaultKind::Command || is_of_network(&fault.action) {
        return None;
    }
    let mut majority = spared(state, &peers, fault.from - notice_time(state), to, damages_files);
    if !agree_by_majority(state, first) {
        let grants = state.grants.grants();
        let held = |host: Name, server: Name| {
            let is_independent = state
                .grants
                .witnesses()
                .get(&server)
                .is_some_and(|witness| !witness.is_replicated);
            let is_own = |grant: &Grant| (grant.server, grant.holder) == (server, Some(host));
            let lasted = |grant: &Grant| grant.from().time < fault.from && fault.from < grant.until();
            is_independent && grants.iter().any(|grant| is_own(grant) && lasted(grant))
        };
        let holder = hosts
            .iter()
            .find(|host| majority.iter().any(|server| held(**host, *server)))?;
        majority.retain(|server| held(*holder, *server));
    }
    (majority.len() * 2 > peers.len()).then_some(majority)
}

fn agree_by_majority(state: &State, server: Name) -> bool {
    let listed = state.header.plan.deploy.listed_servers();
    let built_in = listed.iter().find(|kind| kind.hosts.contains(&server));
    let witnessed = state.grants.witnesses().get(&server).map(|witness| witness.last.server);
    let kind = built_in.and_then(|kind| kind.lock_server()).or(witnessed);
    matches!(
        kind,
        Some(LockServer::Etcd | LockServer::ZooKeeper | LockServer::Consul)
    )
}
