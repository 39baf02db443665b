//! Decides whether a fault on servers has reached the programs that use them.
//!
//! A fault on [spare](splitbrain_analysis::timeline::Place::SpareServers) servers does not, unless the history shows a
//! way:
//!
//! - A witness has seen a lock end before its time. A paused leader of etcd can revoke leases when it continues.
//! - The fault leaves a server running. If this server leads the others, its clock or its slowness is that of all. The
//!   history does not say which server leads, so only a witness can rule this out.

use crate::overlap::Rivals;
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::grants::Grant;
use splitbrain_analysis::timeline::{Effect, notice_time};
use splitbrain_core::witness::LockChange;
use splitbrain_core::{FaultKind, Name, Nanos};

/// Time by which the event of an election can follow its grant.
const ELECTION_LAG: Nanos = Nanos::millis(500);

/// Returns `true` if the victims of `fault` answer nothing while it lasts.
pub(crate) fn silences(fault: &LoggedFault) -> bool {
    fault.kills() || fault.kind == FaultKind::Pause
}

/// Returns `true` if `fault` may have destroyed the state of a server for good.
pub(crate) fn ruins_server(state: &State, fault: &LoggedFault) -> bool {
    let mut victims = fault.action.hosts().iter();
    fault.damages_files() || (fault.kills() && victims.any(|host| state.impacts().is_server(*host)))
}

/// Returns `true` if servers whose state is gone can explain that nobody led from `from` to `to`.
pub(crate) fn has_ruined_majority(state: &State, fault: &LoggedFault, from: Nanos, to: Nanos) -> bool {
    let peers = state.impacts().peers(fault);
    let ruins = |other: &LoggedFault| other.damages_files() || (!fault.damages_files() && other.kills());
    let counts = |other: &LoggedFault| other.from <= to && (from <= other.to || ruins(other));
    let victims = peers.iter().filter(|peer| fault.action.hosts().contains(peer)).count();
    // A leader after the fault shows that enough of its victims work again.
    let has_recovered = victims * 2 >= peers.len() && fault.to + notice_time(&state.header) < from;
    !has_recovered
        && !peers.is_empty()
        && ruins_server(state, fault)
        && state.impacts().spared(&peers, counts).len() * 2 <= peers.len()
}

/// Returns `true` if the other servers have kept the locks of the programs on `hosts` from `fault` until `to`.
pub(crate) fn keep_locks(state: &State, fault: &LoggedFault, hosts: &[Name], to: Nanos) -> bool {
    let Some(majority) = state.impacts().healthy_majority(fault, hosts, to) else {
        return false;
    };
    let may_be_own = |grant: &Grant| grant.holder.is_none_or(|holder| hosts.contains(&holder));
    let grants = state.grants.grants().iter();
    let mut grants = grants.filter(|grant| majority.contains(&grant.server) && may_be_own(grant));
    let has_ended_early = |grant: &Grant| {
        grant.end().is_some_and(|(at, end)| {
            // The end of a session looks the same when it is due.
            let is_due = end.change == LockChange::Expired || grant.events[0].1.session;
            !is_due && !is_given_back(grant) && fault.is_active_in(at.time - notice_time(&state.header), at.time)
        })
    };
    // A wrong clock lets a lock expire early, and a witness on this server takes it for due.
    let is_watched = grants.clone().next().is_some() && fault.effect() != Effect::Clock;
    (fault.kills() || is_watched) && !grants.any(has_ended_early)
}

/// Returns the time until which a fault beside the old leader can have kept it from knowing its loss, or `None` if the
/// fault cannot have ended its lease.
pub(crate) fn misled_until(
    state: &State,
    fault: &LoggedFault,
    rivals: &Rivals,
    now: Nanos,
    may_need_each_server: bool,
) -> Option<Nanos> {
    let is_server = |host: &Name| state.impacts().is_server(*host);
    let has_ended = |is_refuted: &dyn Fn(&Grant) -> bool| {
        let mut last_grants = rivals.stale.iter().map(|host| last_grant(state, *host, rivals.began));
        last_grants.all(|last| last.is_some_and(is_refuted))
    };
    let mut may_confirm_lease = fault.effect().is_of_network();
    if fault.action.hosts().iter().any(is_server) {
        let has_replicas = state.impacts().peers(fault).len() > 1;
        let was_released = |last: &Grant| {
            let end = last.until();
            is_given_back(last) && end <= rivals.began && !fault.is_active_in(end - notice_time(&state.header), end)
        };
        if (!may_need_each_server && keep_locks(state, fault, &rivals.stale, now))
            || (!has_replicas && were_elected_after_pause(state, rivals, fault))
            || (!has_replicas && began_without_grant(state, rivals, fault))
            || has_ended(&was_released)
        {
            return None;
        }
        // One of several servers can be out of date, and confirm a lease that the others have ended, if it runs.
        let runs_in_time = !silences(fault) || fault.to <= now + notice_time(&state.header) || may_need_each_server;
        may_confirm_lease =
            has_replicas && runs_in_time && fault.effect() != Effect::Clock && !rivals.stale.iter().any(is_server);
    } else if !may_confirm_lease {
        // The clock of a successor has no part in an expiry that the server decides.
        let was_expired_by_server = |last: &Grant| {
            let end = last.end().filter(|(at, end)| at.time - end.age <= rivals.began);
            end.is_some_and(|(_, end)| end.change == LockChange::Expired) && !state.grants.is_in_table(last)
        };
        if fault.effect() != Effect::Clock || has_ended(&was_expired_by_server) {
            return None;
        }
    }
    let until = match may_confirm_lease {
        true => fault.acts_until(),
        false => fault.to.min(rivals.began),
    };
    // A leader that no server reaches hears nothing wrong from them.
    let cut_off = rivals
        .stale
        .iter()
        .map(|host| cut_off_since(state, *host, rivals.began));
    Some(until.min(rivals.noticed).min(cut_off.max().unwrap_or(Nanos::MAX)))
}

/// Returns the start of a fault that cuts `host` off from all servers at `time`, or [`Nanos::MAX`].
fn cut_off_since(state: &State, host: Name, time: Nanos) -> Nanos {
    let mut faults = state.fault_log.faults().iter();
    let cut = faults.find(|fault| {
        let silences = |server: &Name| *server == host || fault.blocks(*server, host);
        fault.is_active_in(time, time) && !state.servers.is_empty() && state.servers.iter().all(silences)
    });
    cut.map_or(Nanos::MAX, |fault| fault.from)
}

/// Returns `true` if the reigns of all rivals began after the start of a pause of their only server. It granted
/// nothing in the pause, so the pause cannot have ended one of their leases.
fn were_elected_after_pause(state: &State, rivals: &Rivals, fault: &LoggedFault) -> bool {
    let is_later = |host: &Name| {
        let mut reigns = state.beliefs.reigns().iter();
        let reign = reigns.rfind(|reign| reign.host == *host && reign.first_evidence.time <= rivals.began);
        let elected = reign.map(|reign| reign.first_evidence.time);
        !state.impacts().is_server(*host) && elected > Some(fault.from + ELECTION_LAG + state.scheduling_delay)
    };
    fault.kind == FaultKind::Pause && rivals.hosts.iter().all(is_later)
}

/// Returns `true` if the overlap began in a pause of the server that had the lock of an old leader. No server granted a
/// lock meanwhile, so the successor has led without one.
fn began_without_grant(state: &State, rivals: &Rivals, fault: &LoggedFault) -> bool {
    let (FaultKind::Pause, Some((from, to))) = (fault.kind, fault.certain) else {
        return false;
    };
    let lag = ELECTION_LAG + state.scheduling_delay;
    let is_frozen = |grant: &Grant| {
        fault.action.hosts().contains(&grant.server)
            && grant.holder.is_some_and(|holder| rivals.stale.contains(&holder))
            && (grant.from().time..grant.until()).contains(&rivals.began)
    };
    let is_new = |grant: &Grant| (fault.from..=rivals.began + lag).contains(&grant.from().time);
    let grants = state.grants.grants();
    // Without a witness, the lock is on a paused server if there is no other one.
    let is_only_server = state.servers.iter().all(|server| fault.action.hosts().contains(server));
    let had_lock =
        grants.iter().any(is_frozen) || (grants.is_empty() && is_only_server && !state.header.plan.has_members());
    (from + lag..to).contains(&rivals.began) && had_lock && !grants.iter().any(is_new)
}

fn last_grant(state: &State, host: Name, time: Nanos) -> Option<&Grant> {
    let grants = state.grants.grants().iter();
    let own = grants.filter(|grant| grant.holder == Some(host) && grant.from().time < time);
    own.max_by_key(|grant| grant.until())
}

fn is_given_back(grant: &Grant) -> bool {
    let sender = grant.end().and_then(|(_, end)| end.sender);
    sender.is_some() && sender == grant.holder
}
