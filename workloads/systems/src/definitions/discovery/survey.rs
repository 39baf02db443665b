//! Collects what the replicas have shown before and after the one fault of a surveyed run.
use splitbrain_core::deploy::{Selector, Sighting};
use splitbrain_core::{Body, Event, Kind, Name, Nanos};
use std::collections::BTreeMap;
use std::ops::Range;

/// The events of a surveyed run that matter for the discovery.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub sightings: BTreeMap<Name, Vec<(Nanos, Sighting)>>,
    /// Time of the latest event.
    pub now: Nanos,
    /// Time at which the latest host became ready for the first time.
    pub ready: Option<Nanos>,
    /// Start of the fault, and the leader that it hit.
    pub fault: Option<(Nanos, Name)>,
    /// End of the fault.
    pub healed: Option<Nanos>,
    /// Time at which another replica was elected after the fault, according to the signal of the plan.
    pub succeeded: Option<Nanos>,
    /// Time at which the old leader stepped down, according to the signal of the plan.
    pub deposed: Option<Nanos>,
    /// Time at which the program of the old leader exited by itself.
    pub exited: Option<Nanos>,
    leader: Option<Name>,
}

impl Survey {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        self.now = event.time;
        let old_leader = self.fault.map(|(_, host)| host);
        let first_time = match (&event.body, event.kind) {
            (Body::Surveyed { host, sighting }, _) => {
                return (self.sightings.entry(*host).or_default()).push((event.time, (**sighting).clone()));
            }
            (Body::Ready { .. }, _) if old_leader.is_none() => return self.ready = Some(event.time),
            (Body::Elected { host, .. }, _) if old_leader.is_none() => return self.leader = Some(*host),
            (Body::Fault(_), Kind::Invoke) if old_leader.is_none() => {
                return self.fault = self.leader.map(|host| (event.time, host));
            }
            (Body::Heal(_), Kind::Ok) => &mut self.healed,
            (Body::Elected { host, .. }, _) if Some(*host) != old_leader => &mut self.succeeded,
            (Body::Deposed { host, .. }, _) if Some(*host) == old_leader => &mut self.deposed,
            (Body::Exited { host, crash: true, .. }, _) if Some(*host) == old_leader => &mut self.exited,
            _ => return,
        };
        first_time.get_or_insert(event.time);
    }

    /// Returns the time from the fault to `time`.
    pub fn since_fault(&self, time: Nanos) -> Option<Nanos> {
        self.fault.map(|(start, _)| time - start)
    }

    /// Returns the time before the fault, or the whole run if it has no fault.
    pub(super) fn before_fault(&self) -> Range<Nanos> {
        Nanos::ZERO..self.fault.map_or(Nanos::MAX, |(start, _)| start)
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = Name> {
        self.sightings.keys().copied()
    }

    pub(super) fn of(&self, host: Name, during: Range<Nanos>) -> impl DoubleEndedIterator<Item = &(Nanos, Sighting)> {
        let all = self.sightings.get(&host).into_iter().flatten();
        all.filter(move |(time, _)| during.contains(time))
    }

    pub(super) fn lines(&self, host: Name, during: Range<Nanos>) -> impl Iterator<Item = (Nanos, &str)> {
        self.of(host, during).filter_map(|(time, sighting)| match sighting {
            Sighting::Line(line) => Some((*time, line.as_str())),
            Sighting::Field { .. } => None,
        })
    }

    /// Returns the value that a field had at the time `end`, and since when.
    pub(super) fn value(&self, host: Name, field: (&str, &Selector), end: Nanos) -> Option<(Nanos, &str)> {
        (self.of(host, Nanos::ZERO..end).rev()).find_map(|(time, sighting)| match sighting {
            Sighting::Field { url, place, value } if (url.as_str(), place) == field => Some((*time, value.as_str())),
            _ => None,
        })
    }
}
