//! Trait that each workload implements.
use splitbrain_core::event::RunPhase;
use splitbrain_core::seed::Rng;
use splitbrain_core::{ClientKind, Event, Name, Nanos, Op, Plan, RunView};

/// Generates the operations of one workload. Status requests (`observe`) are generated separately.
pub(crate) trait OperationSource {
    /// Returns the kinds of client that the workload runs on each host.
    fn client_kinds(&self) -> &[ClientKind] {
        &[ClientKind::Write]
    }

    /// Returns the mean time between two operations of the client that `slot` describes. Returns `None` if the client
    /// must not invoke operations now.
    ///
    /// The workload caches the returned interval, so the interval must not depend on the current time. Most events in
    /// the history refresh the cache. The frequent operations (`observe`, `write`, `get`, `set` and `cas`) refresh it
    /// only when they change the set of leaders.
    fn mean_interval(&self, slot: &Slot) -> Option<Nanos>;

    /// Returns the next operation of the client that `slot` describes.
    fn choose_op(&mut self, slot: &Slot, rng: &mut Rng) -> Op;

    /// Returns `true` if the run must not end without [`OperationSource::closing_op`].
    fn needs_closing(&self) -> bool {
        false
    }

    /// Returns the next of the operations that end the run. The previous one has completed.
    fn closing_op(&mut self) -> Option<Op> {
        None
    }

    /// Informs the workload about a new event in the history.
    fn notify(&mut self, _: &Event) {}
}

/// Identifies a client, and holds the state of the run that is needed to choose the client's next operation.
pub(crate) struct Slot<'a> {
    pub(crate) now: Nanos,
    pub(crate) phase: RunPhase,
    pub(crate) view: &'a RunView,
    pub(crate) host: Name,
    pub(crate) lane: ClientKind,
}

impl Slot<'_> {
    /// Returns `true` if the host of this client believes that it leads.
    pub(crate) fn leads(&self) -> bool {
        self.view.is_active_leader(self.host)
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.view.has_leader()
    }

    pub(crate) fn is_working_phase(&self) -> bool {
        matches!(self.phase, RunPhase::Faults | RunPhase::Heal | RunPhase::Recovery)
    }
}

/// Generates the unique values 1, 2, 3 and so on.
#[derive(Default)]
pub(crate) struct Values(u64);

impl Values {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    /// Returns the newest value, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.0
    }
}

/// Converts the rate in the plan to the mean time between two operations.
pub(crate) fn gap_of(plan: &Plan) -> Nanos {
    Nanos((1e9 / plan.rate.clamp(0.001, 1e6)) as u64)
}
