//! Tells when the faults of an episode in `end-early` have nothing more to show.
//!
//! A fault on the leader is planned so long that a late step-down and a late successor can show. Neither can after a
//! *clean takeover*: the old leader has stopped, another one leads, and the two have never led or worked together.
//! The faults then last until the old leader has kept still for a failure timeout, half of it beside its successor.
use crate::excuses::notice_time;
use crate::state::State;
use splitbrain_core::plan::{Subject, Workload};
use splitbrain_core::{Body, Event, Kind, Name, Nanos};

#[derive(Default)]
pub(crate) struct CleanTakeover {
    /// Whether the current episode can still end early.
    is_possible: bool,
    /// The leader at the first fault of the episode.
    old: Option<Name>,
    last_fault: Nanos,
    stepped_down: Option<Nanos>,
    successor: Option<(Name, Nanos)>,
}

impl CleanTakeover {
    /// `state` must include `event`.
    pub fn apply_event(&mut self, event: &Event, state: &State) {
        let plan = &state.header.plan;
        let mut leaders = state.beliefs.leaders().iter().copied();
        let leader = leaders.next();
        let rival = leaders.next();
        match (&event.body, event.kind) {
            (Body::Episode { number }, _) => {
                // Jobs, clients, rows and writes can show harm of which the signal knows nothing.
                let has_only_signal = plan.subject() == Subject::ObservedProgram
                    && state.sources.job.is_none()
                    && !plan.deploy.has_clients()
                    && plan.workload != Workload::Register
                    && plan.deploy.effects.is_none()
                    && plan.deploy.workload.is_none()
                    && plan.deploy.write_patterns().is_empty();
                *self = CleanTakeover::default();
                self.is_possible = plan.end_early.contains(number) && state.sources.has_one_leader() && has_only_signal;
            }
            (Body::Fault(_), Kind::Invoke) => {
                self.old = self.old.or(leader);
                self.last_fault = event.time;
            }
            (Body::Worked { host, .. }, _) if self.successor.is_some() => self.is_possible &= leader == Some(*host),
            (Body::Stalled { .. }, _) => self.is_possible = false,
            _ => {}
        }
        if self.old.is_none() {
            return;
        }
        let has_returned = leader == self.old && self.stepped_down.is_some();
        let is_unsteady = self.successor.is_some_and(|(host, _)| leader != Some(host));
        self.is_possible &= rival.is_none() && !has_returned && !is_unsteady;
        if leader != self.old {
            self.stepped_down.get_or_insert(event.time);
            self.successor = self.successor.or(leader.map(|host| (host, event.time)));
        }
    }

    /// Returns `true` once, when the faults can end.
    pub fn ends_faults(&mut self, now: Nanos, state: &State) -> bool {
        let (true, Some(stepped_down), Some((_, elected))) = (self.is_possible, self.stepped_down, self.successor)
        else {
            return false;
        };
        let timeout = state.header.failure_timeout();
        let beside = Nanos(timeout.0 / 2).max(state.activity.work.rhythm.longest_gap() * 2);
        self.is_possible = now
            < (stepped_down + timeout)
                .max(elected + beside)
                .max(self.last_fault + notice_time(state));
        !self.is_possible
    }
}
