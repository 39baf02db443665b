//! Derives who led, from the events of a run or of one key.
use splitbrain_core::availability::{AvailableInterval, Pauses};
use splitbrain_core::belief::{Beliefs, ReignInterval};
use splitbrain_core::event::Position;
use splitbrain_core::failover::{LeaderHits, Outages};
use splitbrain_core::fault_periods::FaultPeriods;
use splitbrain_core::{Event, Header};

/// The reigns so far, and the faults that have hit their leaders.
pub(crate) struct Leadership<'a> {
    header: &'a Header,
    beliefs: Beliefs,
    pauses: Pauses,
    hits: LeaderHits,
}

impl<'a> Leadership<'a> {
    pub fn new(header: &'a Header, pauses: Pauses) -> Leadership<'a> {
        Leadership {
            header,
            beliefs: Beliefs::default(),
            pauses,
            hits: LeaderHits::default(),
        }
    }

    pub fn apply_event(&mut self, event: &Event) {
        // A kill ends a belief, so the hit is noted first.
        self.hits.apply_event(event, &self.beliefs, &self.header.hosts);
        self.beliefs.apply_event(event);
        self.pauses.apply_event(event);
    }

    pub fn reigns(&self) -> &[ReignInterval] {
        self.beliefs.reigns()
    }

    pub fn fault_periods(&self) -> &FaultPeriods {
        self.hits.periods()
    }

    /// Returns the intervals in which the leader of each reign was available, and the outages between them. `last` is
    /// the last event of the history.
    pub fn measure(&self, last: Position) -> (Vec<Vec<AvailableInterval>>, Outages) {
        self.hits.measure(self.header, self.reigns(), &self.pauses, last)
    }
}
