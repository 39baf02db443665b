//! The periods in which the system had a fair *chance* to act, and the answers that show that it was watched.
//!
//! A fault counts from the request for its injection until its healing is confirmed, unless it is too small to be
//! noticed. A stall of the control process ends a chance, because the hosts may have stalled too.
use super::{Conditions, Majority};
use crate::fault_log::FaultLog;
use splitbrain_core::belief::Belief;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{Body, Event, Header, Kind, Name, Nanos, SmallMap};
use std::collections::BTreeSet;

/// A period in which the same hosts could act.
pub struct Chance<'a> {
    /// Its first event.
    pub from: Position,
    /// Its end, or [`Nanos::MAX`].
    pub to: Nanos,
    /// The conditions at its start.
    pub conditions: &'a Conditions,
    /// The hosts.
    pub majority: Majority,
}

/// The time from one change of the conditions or the phase to the next.
struct Stretch {
    from: Position,
    phase: RunPhase,
    conditions: Conditions,
    follows_stall: bool,
    follows_start: bool,
}

/// The conditions of a run over time.
#[derive(Default)]
pub struct ConditionLog {
    /// The newest conditions.
    pub now: Conditions,
    /// Last event that was an injection, a healing, an exit, a restart or a stall.
    pub last_change: Option<Position>,
    /// `None` until the setup has ended.
    phase: Option<RunPhase>,
    stretches: Vec<Stretch>,
}

impl ConditionLog {
    /// Processes the next event of the history, which `faults` has seen already.
    pub fn apply_event(&mut self, event: &Event, faults: &FaultLog, header: &Header) {
        let ended = event.killed_or_exited_hosts();
        match (&event.body, event.kind) {
            (Body::Phase { phase }, _) if *phase >= RunPhase::Faults => {
                self.phase = Some(*phase);
                return self.begin_stretch(event);
            }
            (Body::Fault(_), Kind::Invoke) | (Body::Heal(_), Kind::Ok) => {
                let open = faults
                    .faults()
                    .iter()
                    .filter(|fault| fault.id.is_some() && fault.to == Nanos::MAX);
                let noticeable = open.filter(|fault| fault.is_noticeable(header));
                let actions: Vec<_> = noticeable.map(|fault| fault.action.clone()).collect();
                if actions.len() == self.now.actions.len() && ended.is_empty() {
                    return;
                }
                self.now.actions = actions;
            }
            (Body::Started { host, incarnation: 2.. }, _) => drop(self.now.dead.remove(host)),
            (Body::Stalled { .. }, _) => {}
            _ if ended.is_empty() => return,
            _ => {}
        }
        self.now.dead.extend(ended);
        self.last_change = Some(event.position());
        self.begin_stretch(event);
    }

    fn begin_stretch(&mut self, event: &Event) {
        let follows_start = matches!(event.body, Body::Started { .. });
        // Hundreds of hosts can start together, and a start takes no chance away.
        self.stretches.pop_if(|last| last.follows_start && follows_start);
        self.stretches.extend(self.phase.map(|phase| Stretch {
            from: event.position(),
            phase,
            conditions: self.now.clone(),
            follows_stall: matches!(event.body, Body::Stalled { .. }),
            follows_start,
        }));
    }

    /// Returns the periods after the setup for which `hosts` returns the same hosts.
    pub fn chances(&self, hosts: impl Fn(RunPhase, &Conditions) -> Option<Majority>) -> Vec<Chance<'_>> {
        let mut chances = Vec::<Chance>::new();
        for stretch in &self.stretches {
            let majority = hosts(stretch.phase, &stretch.conditions);
            if let Some(open) = chances.last_mut().filter(|last| last.to == Nanos::MAX) {
                if !stretch.follows_stall && majority.as_ref() == Some(&open.majority) {
                    continue;
                }
                open.to = stretch.from.time;
            }
            chances.extend(majority.map(|majority| Chance {
                from: stretch.from,
                to: Nanos::MAX,
                conditions: &stretch.conditions,
                majority,
            }));
        }
        chances
    }
}

/// The answers of the hosts to status requests. An observer reports all that its host has done before it answers.
#[derive(Default)]
pub struct Answers {
    /// The time of each request, and its answer.
    of_host: SmallMap<Name, Vec<(Nanos, Position)>>,
    /// Hosts that have not reported their role since their restart.
    starting: BTreeSet<Name>,
    startups: Vec<(Position, Name)>,
}

impl Answers {
    /// Notes that the processes of `host` have started again.
    pub fn note_restart(&mut self, host: Name) {
        self.starting.insert(host);
    }

    /// Notes a report of a role.
    #[inline]
    pub fn add(&mut self, belief: &Belief) {
        let host = belief.host;
        let at = belief.recorded_at;
        if self.starting.remove(&host) {
            self.startups.push((at, host));
        }
        if let Some(invoked) = belief.invoked_at {
            self.of_host.or_default(host).push((invoked.time, at));
        }
    }

    /// Returns the last answer of `host` before `end`, if its request was not sent before `deadline`.
    pub fn between(&self, host: Name, deadline: Nanos, end: Nanos) -> Option<Position> {
        let answers = self.of_host.get(&host)?;
        let &(invoked, at) = answers[..answers.partition_point(|(_, at)| at.time < end)].last()?;
        (invoked >= deadline).then_some(at)
    }

    /// Returns the last end of a restart of one of `hosts` before `end`. A restart ends when the host first reports its
    /// role. On a loaded machine, the restart of a JVM can take 30 s.
    pub fn last_startup(&self, hosts: &[Name], end: Nanos) -> Option<(Position, Name)> {
        let mut startups = self.startups.iter().copied();
        startups.rfind(|(at, host)| at.time < end && hosts.contains(host))
    }
}
