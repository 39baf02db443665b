//! Determines which injected faults had an effect.
//!
//! A fault can be injected successfully and still have no effect. For example, a pause of a dead host has no effect.
//! Slow syncs have no effect on a program that never syncs.
use crate::{Body, Event, FaultKind, Kind, Name, Proof};
use std::collections::{BTreeMap, BTreeSet};

/// Tracks which of the injected faults of a run had an effect.
#[derive(Clone, Debug, Default)]
pub struct FaultEffects {
    /// Faults that appeared to have an effect at the time they were injected.
    injected: BTreeMap<u32, FaultKind>,
    /// For each verified fault: whether at least one verification showed an effect.
    verified: BTreeMap<u32, bool>,
    /// Hosts whose tested process has crashed. A fault on such a host does not count as effective, because it can hit
    /// only the harness's own processes.
    crashed: BTreeSet<Name>,
    /// Faults whose hosts had all crashed before the injection.
    without_target: BTreeSet<u32>,
}

impl FaultEffects {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        let shows_effect = |proofs: &[Proof]| proofs.is_empty() || proofs.iter().any(Proof::shows_effect);
        match (&event.body, event.kind) {
            (Body::Exited { host, .. }, _) => drop(self.crashed.insert(*host)),
            (Body::Started { host, .. }, _) => drop(self.crashed.remove(host)),
            (Body::Fault(step), Kind::Invoke) => {
                let hosts = step.action.hosts();
                if !hosts.is_empty() && hosts.iter().all(|host| self.crashed.contains(host)) {
                    self.without_target.insert(step.fault);
                }
            }
            (Body::Fault(step), _) if self.without_target.contains(&step.fault) => {}
            (Body::Fault(step), Kind::Ok) if shows_effect(&step.proofs) => {
                self.injected.insert(step.fault, step.kind.family());
            }
            (Body::Verify(step), Kind::Ok) => {
                *self.verified.entry(step.fault).or_default() |= shows_effect(&step.proofs)
            }
            _ => {}
        }
    }

    /// Returns the id and the family of each fault that had an effect.
    pub fn effective_faults(&self) -> impl Iterator<Item = (u32, FaultKind)> {
        let injected = self.injected.iter().map(|(fault, kind)| (*fault, *kind));
        injected.filter(|(fault, _)| self.verified.get(fault) != Some(&false))
    }

    /// Returns the families of the faults that had an effect.
    pub fn effective_kinds(&self) -> BTreeSet<FaultKind> {
        self.effective_faults().map(|(_, kind)| kind).collect()
    }
}
