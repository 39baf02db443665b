//! Finds the only excuse of two turns that overlap: one had a lock, and a fault has ended this lock during the turn.
//!
//! The evidence is a grant that a witness saw. A lock that no witness can see, such as a row of an unknown table, shows
//! as the last accepted change before the turn, and ends after the failure timeout.
//!
//! A fault ends a lock in one of three ways:
//!
//! - It *breaks* the lock: it stops its server, moves a clock, or resets the connection of its session.
//! - It holds up the turn for a good part of the lease.
//! - It holds up the write for so long that the program gives up, and releases the lock.
use crate::state::State;
use splitbrain_analysis::activity::Turn;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::grants::Grant;
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::event::Position;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{FaultKind, Name, Nanos};
use std::collections::BTreeMap;

/// Time by which a witness can see an end late, beyond the age that it reports.
const LAG: Nanos = Nanos::millis(100);

/// The end of a lock, with the bounds of its time.
#[derive(Clone)]
pub(super) struct Loss<'a> {
    pub name: &'a str,
    pub at: Position,
    pub earliest: Nanos,
    latest: Nanos,
    /// `None` if the server does not tell.
    holder: Option<Name>,
    server: Option<Name>,
    /// `Ended` also stands for a witness that has lost its server.
    change: LockChange,
    granted: Nanos,
    lease: Nanos,
    /// Time at which the holder got this lock again.
    regained: Nanos,
}

/// The ends of the locks of a run, in the order of their events.
pub(super) struct LostLocks<'a> {
    losses: Vec<Loss<'a>>,
    /// Longest time between the bounds of a loss.
    blur: Nanos,
    state: &'a State,
}

/// Returns the time at which the effects of a fault have ended. TCP doubles the time between its retransmissions.
pub(super) fn lingers_until(fault: &LoggedFault) -> Nanos {
    fault.to + (fault.to - fault.from) + LAG
}

/// Returns `true` if `fault` can at once end a lock on `server`, or on any server if this is unknown.
fn breaks(fault: &LoggedFault, server: Option<Name>, turn: &Turn) -> bool {
    let hits_server = |host: &Name| server.map_or(*host != turn.host, |server| server == *host);
    match fault.effect() {
        Effect::CaughtRequest => fault.action.step_fault().is_none_or(|step| !step.disturbance.is_hold()),
        Effect::Pause | Effect::BadLinks => false,
        Effect::Clock => true,
        effect if effect.is_of_network() => true,
        _ => {
            fault.kind == FaultKind::Command
                || (fault.size() == Nanos::MAX && fault.action.hosts().iter().any(hits_server))
        }
    }
}

impl<'a> LostLocks<'a> {
    pub fn of(state: &'a State) -> LostLocks<'a> {
        let mut next_grants = BTreeMap::new();
        let mut losses = Vec::new();
        for grant in state.grants.grants().iter().rev() {
            let granted = grant.from().time - grant.events[0].1.age;
            let next = next_grants.insert((grant.server, grant.key(), grant.holder), granted);
            let Some(at) = grant.closed else { continue };
            let end = grant.end().map(|(_, event)| event);
            let ttl = grant.events.iter().find_map(|(_, event)| event.ttl);
            losses.push(Loss {
                name: grant.key(),
                at,
                earliest: end.map_or(grant.confirmed.time, |end| at.time - end.age),
                latest: at.time,
                holder: grant.holder,
                server: Some(grant.server),
                change: end.map_or(LockChange::Ended, |end| end.change),
                granted,
                lease: ttl.unwrap_or(state.header.failure_timeout()),
                regained: grant.holder.and(next).unwrap_or(Nanos::MAX),
            });
        }
        losses.sort_by_key(|loss| loss.at);
        let blur = losses.iter().map(|loss| loss.latest - loss.earliest).max();
        LostLocks {
            losses,
            blur: blur.unwrap_or_default(),
            state,
        }
    }

    fn reaches(&self, fault: &LoggedFault, turn: &Turn) -> bool {
        fault.is_noticeable(&self.state.header) && self.state.impacts().path(fault, &[turn.host]).is_some()
    }

    /// Returns the lock that a fault has ended during `turn`, whose key is `key`, before the time `until`.
    pub fn during(&self, key: &str, turn: &Turn, until: Nanos) -> Option<(Loss<'a>, &'a LoggedFault)> {
        let until = until.min(turn.end.latest);
        let faults = self.state.fault_log.faults().iter();
        let near = faults.filter(|fault| fault.from <= until && turn.since_of_key <= lingers_until(fault));
        let near: Vec<_> = near.filter(|fault| self.reaches(fault, turn)).collect();
        let first = near.first()?.from.max(turn.since_of_key.min(turn.since));
        let began = turn.begin.as_ref().unwrap_or(&turn.end).earliest;
        let is_own = |loss: &Loss| {
            // The threads of a replica can take the turns of several keys at once.
            let is_of_key = !key.is_empty() && loss.name.contains(key);
            let restart = self.state.fault_log.next_restart(turn.host, loss.granted);
            loss.holder.is_none_or(|holder| holder == turn.host)
                && loss.latest >= if is_of_key { turn.since_of_key } else { turn.since }
                && loss.earliest <= until
                && began <= loss.regained
                && restart.is_none_or(|restart| restart > began)
        };
        let later = &self.losses[self.losses.partition_point(|loss| loss.latest < first)..];
        let seen = later.iter().take_while(|loss| loss.latest <= until + self.blur);
        seen.cloned().chain(self.unseen(turn)).filter(is_own).find_map(|loss| {
            let fault = near.iter().find(|fault| self.has_ended(fault, &loss, turn))?;
            Some((loss, *fault))
        })
    }

    /// Returns the lock that the requests of `turn` show, if it has run out and no witness can know it.
    fn unseen(&self, turn: &Turn) -> Option<Loss<'a>> {
        let lease = self.state.header.failure_timeout();
        if (turn.end.latest - turn.since) * 5 <= lease * 3 {
            return None;
        }
        let change = self.state.activity.turns.as_ref()?.change_before(turn)?;
        let mut grants = self.state.grants.grants().iter();
        grants.all(|grant| Some(grant.server) != change.to).then_some(Loss {
            name: &change.step,
            at: change.at,
            earliest: change.sent + Nanos(lease.0 / 5 * 3),
            latest: turn.end.latest,
            holder: Some(turn.host),
            server: change.to,
            change: LockChange::Expired,
            granted: change.sent,
            lease,
            regained: Nanos::MAX,
        })
    }

    fn has_ended(&self, fault: &LoggedFault, loss: &Loss, turn: &Turn) -> bool {
        let catch = fault.id.and_then(|id| self.state.caught_steps.0.get(&id));
        let from = match catch.map(|catch| &catch.caught) {
            Some(Some(caught)) if caught.host == turn.host => caught.at.time - LAG,
            Some(_) => return false,
            None => fault.from,
        };
        let stops_holder = fault.kind.counts_as(FaultKind::Kill) && fault.action.hosts() == [turn.host];
        if stops_holder || loss.latest < from || lingers_until(fault) < loss.earliest {
            return false;
        }
        let delay = (loss.latest.min(lingers_until(fault)) - from.max(loss.granted)).min(fault.size() * 2);
        // A lock in the transaction of the write ends with the commit.
        let is_apart = turn.write.as_ref().is_some_and(|write| write.to != loss.server);
        let has_given_up = turn.sent + LAG <= loss.earliest && loss.latest <= turn.end.latest;
        match loss.change {
            LockChange::Expired => {
                (fault.kind == FaultKind::Clock && fault.size() * 4 >= loss.lease) || delay * 4 >= loss.lease
            }
            LockChange::Released => has_given_up,
            _ => breaks(fault, loss.server, turn) || delay * 5 >= loss.lease * 3 || (is_apart && has_given_up),
        }
    }

    /// Returns a fault that would have ended a lock of `turn`, if no witness has shown whether it had one.
    pub fn doubt(&self, turn: &Turn) -> Option<&'a LoggedFault> {
        let began = turn.begin.as_ref().unwrap_or(&turn.end).earliest;
        let lease = self.state.header.failure_timeout();
        let would_end = |fault: &&LoggedFault| {
            // A turn without a known begin can have had its lock since the previous one.
            let from = if fault.kind == FaultKind::Pause || turn.begin.is_none() {
                turn.since
            } else {
                began
            };
            let delay = turn.end.latest.min(lingers_until(fault)) - from.max(fault.from);
            let is_during = (began..=turn.end.latest).contains(&fault.from);
            let is_enough = delay * 5 > lease * 3 || (is_during && breaks(fault, None, turn));
            is_enough && self.reaches(fault, turn)
        };
        let fault = self.state.fault_log.faults().iter().find(would_end)?;
        let can_be_own = |grant: &Grant| {
            let is_during = grant.from().time <= turn.end.latest + LAG && began <= grant.until();
            let was_taken = (turn.since..=turn.end.latest).contains(&grant.from().time);
            grant.holder.is_none_or(|holder| holder == turn.host) && (is_during || was_taken)
        };
        (!self.state.grants.grants().iter().any(can_be_own)).then_some(fault)
    }
}
