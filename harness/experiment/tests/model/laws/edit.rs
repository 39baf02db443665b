//! Reads and changes histories for the transformations. It uses no code of the checkers.
use splitbrain_adapter::bounds::promises_of_run;
use splitbrain_core::deploy::Observe;
use splitbrain_core::event::{FaultStep, RunPhase};
use splitbrain_core::{Action, Body, Event, Header, History, Kind, Name, Nanos, Process};
use splitbrain_experiment::Registry;

/// The time beyond its failure timeout that a leader gets to notice a loss.
pub const REACTION: Nanos = Nanos::secs(1);

/// A fault from the request for it to the end of its healing.
pub struct Fault<'a> {
    pub step: &'a FaultStep,
    pub from: Nanos,
    pub to: Nanos,
}

impl Fault<'_> {
    /// Returns the error of the clock. A timer that was set with it can be wrong for this long after the fault.
    pub fn clock_error(&self) -> Nanos {
        match self.step.action {
            Action::Clock { skew, .. } => Nanos(skew.offset.0.unsigned_abs()),
            _ => Nanos::ZERO,
        }
    }
}

pub fn faults(history: &History) -> Vec<Fault<'_>> {
    let mut faults = Vec::<Fault>::new();
    for event in &history.events {
        match &event.body {
            Body::Fault(step) if faults.iter().all(|known| known.step.fault != step.fault) => faults.push(Fault {
                step,
                from: event.time,
                to: Nanos::MAX,
            }),
            Body::Heal(step) => {
                let own = faults.iter_mut().filter(|known| known.step.fault == step.fault);
                own.for_each(|fault| fault.to = event.time);
            }
            _ => {}
        }
    }
    faults
}

pub fn start_of(phase: RunPhase, history: &History) -> Option<Nanos> {
    let mut events = history.events.iter();
    events
        .find(|event| event.body == Body::Phase { phase })
        .map(|event| event.time)
}

/// Returns the hosts that take part in the election.
pub fn replicas(header: &Header) -> Vec<Name> {
    let asked = header.hosts.iter().filter(|host| host.accepts_operations);
    let role = asked.clone().next_back().map(|host| host.role);
    asked
        .filter(|host| Some(host.role) == role)
        .map(|host| host.name)
        .collect()
}

/// Returns the table `observe` of the hosts that take part in the election.
pub fn signal_of(header: &mut Header) -> Option<&mut Observe> {
    let deploy = &mut header.plan.deploy;
    match deploy.has_candidates() {
        true => deploy.candidate.observe.as_mut(),
        false => deploy.server.as_mut()?.observe.as_mut(),
    }
}

/// Sets the promises that a run of the plan gets today.
pub fn derive_promises(header: &mut Header) {
    let system = Registry::new().system_of(&header.plan).unwrap();
    header.promises = promises_of_run(system.as_ref(), &header.plan, &header.versions);
}

/// Returns an event without an error. [`history_of`] gives it its index.
pub fn event(time: Nanos, process: Process, kind: Kind, body: Body) -> Event {
    Event {
        index: 0,
        time,
        process,
        kind,
        body,
        error: None,
    }
}

/// Orders and numbers the events. Those with the same time keep their order.
pub fn history_of(header: Header, mut events: Vec<Event>) -> History {
    events.sort_by_key(|event| event.time);
    events
        .iter_mut()
        .zip(0..)
        .for_each(|(event, index)| event.index = index);
    History {
        header,
        events,
        partial_line_bytes: 0,
    }
}

/// Changes each point in time that the event has.
pub fn move_times(event: &mut Event, change: impl Fn(Nanos) -> Nanos) {
    let mut times = vec![&mut event.time];
    match &mut event.body {
        Body::Wrote(_, write) => {
            times.extend([&mut write.sent, &mut write.ended]);
            times.extend(&mut write.committed);
        }
        Body::Step(_, step) | Body::StepCaught(_, step) => times.extend([&mut step.sent, &mut step.ended]),
        Body::TurnBegan(_, begin) => {
            let of_snapshot = begin.snapshot.iter_mut().map(|snapshot| &mut snapshot.during);
            times.extend(
                begin
                    .during
                    .iter_mut()
                    .chain(of_snapshot)
                    .flat_map(|(from, to)| [from, to]),
            );
        }
        _ => {}
    }
    times.into_iter().for_each(|time| *time = change(*time));
}
