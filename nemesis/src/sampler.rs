//! Generates random faults, one at a time. The search for bugs builds its fault schedules from them.
use crate::catalog::Catalog;
use crate::faults::{self, Streams};
use crate::schedule::PlannedFault;
use crate::topology::Topology;
use splitbrain_core::fault::Target;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{FaultKind, HostSpec, Nanos, Plan};

/// Generates random faults. The plan determines which faults and targets are allowed.
pub struct FaultSampler {
    topology: Topology,
    catalog: Catalog,
    streams: Streams,
    named_targets: Vec<Target>,
}

impl FaultSampler {
    /// Creates a sampler. Returns an error if `plan` requests faults that cannot be injected on `hosts`.
    pub fn new(plan: &Plan, seed: u64, hosts: &[HostSpec]) -> Result<FaultSampler, String> {
        let topology = Topology::of_plan(plan, hosts);
        Ok(FaultSampler {
            catalog: Catalog::new(&plan.faults, &topology)?,
            topology,
            streams: Streams::new(seed),
            named_targets: plan.faults.targets.clone(),
        })
    }

    /// Returns a fault of the given kind with a random target and random parameters. The caller must set the start time
    /// and the duration of the fault. Panics if the plan has no random faults of this kind.
    pub fn sample_fault(&mut self, kind: FaultKind) -> ScheduledFault {
        let (scope, target) = self.catalog.draw(kind, &[], self.streams.get(Streams::SCHEDULE));
        let mut entry = ScheduledFault::new(kind, Nanos::ZERO, Nanos::ZERO).with_target(target);
        entry.shape = scope.shape;
        faults::draw(kind, &mut self.streams, self.topology.units.is_some()).write_keys(&mut entry);
        entry
    }

    /// Returns `true` if the given fault can be injected in this cluster and has a target that the plan allows.
    pub fn is_fault_allowed(&mut self, entry: &ScheduledFault) -> bool {
        let target = entry.target.as_ref().or(entry.cut.as_ref().map(|_| &Target::All));
        let is_named = target.is_some_and(|target| self.named_targets.contains(target));
        (is_named || self.named_targets.is_empty())
            && PlannedFault::from_entry(entry, &self.topology, &mut self.streams).is_ok()
    }
}
