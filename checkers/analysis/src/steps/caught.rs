//! Follows the faults of steps: which request they have caught, and when a rival has passed it.
use super::winner;
use splitbrain_core::event::{FaultStep, Position};
use splitbrain_core::sources::{Cadence, Source, Sources};
use splitbrain_core::steps::{Disturbance, StepEvent, StepFault};
use splitbrain_core::{Body, Event, Kind, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// A request that a fault has caught.
#[derive(Clone, Debug)]
pub struct CaughtRequest {
    /// Its sender.
    pub host: Name,
    /// The first event that shows it.
    pub at: Position,
    /// The request.
    pub step: StepEvent,
}

/// The course of one fault.
#[derive(Clone, Debug)]
pub struct StepCatch {
    /// The step, and what the fault does to it.
    pub fault: StepFault,
    /// Time of the request for the injection.
    pub injected: Nanos,
    /// The first request that any target has sent. It has its outcome once that is known.
    pub caught: Option<CaughtRequest>,
    /// The first other host that was elected, began work or, in a pool, passed the step. After a stop, the victim.
    pub passed: Option<(Name, Position)>,
    /// The request for the healing. Nothing that was held has arrived before it.
    pub released: Option<Position>,
    /// Whether a rival has used the object of the request on its way to its election. At a start, whether the request
    /// is a read before any change of its host.
    pub is_of_lock: bool,
    /// For each other host, the objects of its latest requests.
    objects: BTreeMap<Name, BTreeSet<String>>,
    /// When each host sent its first change.
    first_changes: BTreeMap<Name, Nanos>,
}

impl StepCatch {
    /// Returns the host whose request was caught.
    pub fn host(&self) -> Option<Name> {
        self.caught.as_ref().map(|caught| caught.host)
    }

    /// Returns how long a request or its answer has waited.
    pub fn hold(&self) -> Option<Nanos> {
        let CaughtRequest { at: caught, .. } = self.caught.as_ref()?;
        self.fault
            .disturbance
            .is_hold()
            .then_some(self.released?.time - caught.time)
    }

    /// Returns `true` if a request inside the work has waited beyond the lease, of which a part had passed before.
    pub fn is_held_work(&self, lease: Nanos) -> bool {
        !self.is_of_lock && self.hold().is_some_and(|hold| hold * 5 > lease * 3)
    }

    /// The steps of a transaction are reported at its end, so this can change after the release.
    fn follow_start(&mut self, event: &Event) {
        if let Body::Step(host, step) = &event.body
            && step.may_change()
        {
            let first = self.first_changes.entry(*host).or_insert(step.sent);
            *first = step.sent.min(*first);
        }
        self.is_of_lock = self.caught.as_ref().is_some_and(
            |CaughtRequest {
                 host, step: request, ..
             }| {
                request.reads && self.first_changes.get(host).is_none_or(|first| request.sent <= *first)
            },
        );
    }

    fn follow(&mut self, event: &Event, sources: Sources) {
        let (
            Some(CaughtRequest {
                host: own,
                at: since,
                step: request,
            }),
            None,
        ) = (&self.caught, self.released)
        else {
            return;
        };
        let passer = match &event.body {
            _ if self.fault.disturbance == Disturbance::Crash => {
                let is_dead = event.killed_or_exited_hosts().contains(own);
                self.passed = self.passed.or(is_dead.then_some((*own, event.position())));
                return;
            }
            _ if self.fault.then.is_some() => {
                let is_stop = |step: &FaultStep| Some(step.kind) == self.fault.then && step.targets.contains(own);
                let is_stopped = matches!(&event.body, Body::Fault(step) if event.kind == Kind::Ok && is_stop(step));
                self.passed = self.passed.or(is_stopped.then_some((*own, event.position())));
                return;
            }
            Body::Step(host, step) if step.sent > since.time => {
                if !step.is_work && !self.is_of_lock && self.passed.is_none() {
                    self.objects.entry(*host).or_default().insert(step.object().into());
                }
                // Each standby can send such a request for a session of its own.
                (step.step == request.step && step.may_change() && sources.leader.is_none()).then_some(*host)
            }
            Body::Wrote(host, write) if sources.reign == Some(Source::Write) => {
                (write.is_work() && write.sent > since.time).then_some(*host)
            }
            _ => winner(event, sources),
        };
        if let Some(rival) = passer.filter(|host| host != own && self.passed.is_none()) {
            self.passed = Some((rival, event.position()));
            let has_object = self
                .objects
                .get(&rival)
                .is_some_and(|objects| objects.contains(request.object()));
            self.is_of_lock = has_object && sources.leader.is_some();
        }
    }
}

/// The faults of steps, by their ids.
#[derive(Clone, Debug, Default)]
pub struct CaughtSteps(pub BTreeMap<u32, StepCatch>);

impl CaughtSteps {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event, sources: Sources) {
        if let (Body::Fault(step), Kind::Invoke) = (&event.body, event.kind)
            && let Some(fault) = step.action.step_fault()
        {
            let catch = StepCatch {
                fault: fault.clone(),
                injected: event.time,
                caught: None,
                passed: None,
                released: None,
                is_of_lock: false,
                objects: BTreeMap::new(),
                first_changes: BTreeMap::new(),
            };
            self.0.insert(step.fault, catch);
        }
        for (id, catch) in &mut self.0 {
            match &event.body {
                // The outcome of a late answer is known before the gate reports its catch.
                Body::StepCaught(host, step) | Body::Step(host, step) if step.fault == Some(*id) => {
                    let first = || CaughtRequest {
                        host: *host,
                        at: event.position(),
                        step: StepEvent::clone(step),
                    };
                    let caught = catch.caught.get_or_insert_with(first);
                    if caught.host == *host && matches!(event.body, Body::Step(..)) {
                        caught.step.clone_from(step);
                    }
                }
                Body::Heal(step) if step.fault == *id && step.ends_fault() => {
                    catch.released.get_or_insert(event.position());
                }
                _ => catch.follow(event, sources),
            }
            if sources.cadence == Cadence::Once {
                catch.follow_start(event);
            }
        }
    }
}
