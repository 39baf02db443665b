//! Tells from the grants what a fault has done, where its action does not show this.
use super::{NEAR, election_locks};
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::grants::Grant;
use splitbrain_core::impairment::{ConnectionMode, Impairment, WhichConnection};
use splitbrain_core::witness::{LockChange, LockServer};
use splitbrain_core::{Action, Name, Nanos};

/// Returns a fault of a scenario that moved the clocks of lock servers ahead, if each election lock has outlasted it.
pub(crate) fn idle_clock_jump(state: &State) -> Option<&LoggedFault> {
    let plan = &state.header.plan;
    let is_scenario = plan.awaits_takeover() && plan.has_episodes() && state.sources.leader.is_some();
    let is_jump = |fault: &&LoggedFault| matches!(fault.action, Action::Clock { skew, .. } if skew.offset.0 > 0);
    let mut jumps = state
        .fault_log
        .faults()
        .iter()
        .filter(|fault| is_scenario && is_jump(fault));
    jumps.find(|jump| {
        let locks = election_locks(state);
        let elects =
            |grant: &&Grant| !state.sources.has_one_leader() || locks.iter().any(|lock| lock.key == grant.key());
        let mut grants = state.grants.grants().iter().filter(elects);
        let has_outlasted = |grant: &Grant| {
            jump.action.hosts().contains(&grant.server)
                && grant.from().time < jump.from
                && jump.from + NEAR < grant.confirmed.time
        };
        let has_ended = |grant: &Grant| grant.end().is_some_and(|(at, _)| jump.is_active_in(at.time, at.time));
        grants.clone().any(has_outlasted) && !grants.any(has_ended)
    })
}

/// Returns `true` if `action` has broken the connections of `host` at `since`, and the lock of this host still lasts
/// without any sign of it. A host can open new connections, so the fault alone does not prove this.
pub(crate) fn has_lost_its_server(host: Name, action: &Action, since: Nanos, state: &State) -> bool {
    let Some(Impairment::Connection(fault)) = action.impairment() else {
        return false;
    };
    let is_silenced = |grant: &Grant| {
        let server = state
            .grants
            .witnesses()
            .get(&grant.server)
            .map(|witness| witness.last.server);
        let mut renewals = grant
            .events
            .iter()
            .filter(|(_, event)| event.change == LockChange::Renewed);
        match grant.events[0].1.session {
            // Other sessions outlive their connections.
            true => {
                matches!(server, Some(LockServer::Postgres | LockServer::MySql))
                    && (fault.mode, fault.which, fault.port) == (ConnectionMode::Blackhole, WhichConnection::All, None)
                    && fault.peer.is_none_or(|peer| peer == grant.server)
            }
            false => renewals.next_back().is_some_and(|(at, _)| {
                at.time <= since + NEAR && since + state.header.failure_timeout() < grant.confirmed.time
            }),
        }
    };
    let grants = state.grants.grants().iter();
    let mut own = grants
        .filter(|grant| grant.holder == Some(host) && grant.closed.is_none())
        .peekable();
    own.peek().is_some() && own.all(|grant| grant.from().time < since && is_silenced(grant))
}
