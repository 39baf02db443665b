//! Collects the description, the proofs and the errors of each fault. The timeline shows its verified period.
use splitbrain_core::event::{FaultStep, TargetMatch};
use splitbrain_core::fault::{FaultKind, Target};
use splitbrain_core::{Body, Event, Kind, Name, Nanos, Proof};

/// Describes whether a fault affected the intended host. The result exists only for faults with the target `leader` or
/// `non-leader`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetingResult {
    /// Target of the fault, for example `leader`.
    pub target: Target,
    /// Whether the affected host had the intended role when the fault took effect.
    pub target_match: TargetMatch,
    /// Why the fault hit or missed its target. For example, the leader may have changed before the fault took effect.
    pub why: String,
}

/// One fault on the timeline: when it was active, which hosts it affected, and how it was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultSpan {
    /// Id of the fault, counted from 1.
    pub fault_number: u32,
    /// Kind of the fault. `None` if the fault was not injected, because no host matched its target.
    pub kind: Option<FaultKind>,
    /// Description of the fault.
    pub description: String,
    /// Hosts that the fault affects.
    pub targets: Vec<Name>,
    /// Time at which the harness started to inject the fault.
    pub requested_at: Nanos,
    /// Time at which the harness verified that the fault was active. `None` if the injection failed.
    pub active_since: Option<Nanos>,
    /// Time at which the harness verified that the fault was healed. `None` if the fault was not healed.
    pub healed: Option<Nanos>,
    /// Observations which prove that the fault took effect.
    pub proofs: Vec<Proof>,
    /// Observations from the last verification, which prove that the fault was still active.
    pub verify_proofs: Vec<Proof>,
    /// Observations which prove that the fault was healed.
    pub heal_proofs: Vec<Proof>,
    /// Errors that occurred when the fault was injected or healed.
    pub errors: Vec<String>,
    /// Whether the fault affected the intended host. `None` unless the fault was aimed at the leader or at a
    /// non-leader.
    pub targeting_result: Option<TargetingResult>,
}

impl FaultSpan {
    fn new(number: u32, asked: Nanos) -> FaultSpan {
        FaultSpan {
            fault_number: number,
            kind: None,
            description: String::new(),
            targets: Vec::new(),
            requested_at: asked,
            active_since: None,
            healed: None,
            proofs: Vec::new(),
            verify_proofs: Vec::new(),
            heal_proofs: Vec::new(),
            errors: Vec::new(),
            targeting_result: None,
        }
    }

    /// Returns the interval in which the fault was active. If the fault was not healed, the interval ends at `end`.
    /// Returns `None` if the fault was not injected.
    pub fn interval(&self, end: Nanos) -> Option<(Nanos, Nanos)> {
        let from = self.active_since?;
        Some((from, self.healed.unwrap_or(end).max(from)))
    }

    /// Returns the id and the description of the fault, for example `3 isolate-one: n3 | n1 n2`.
    pub fn label(&self) -> String {
        format!("{} {}", self.fault_number, self.description)
    }
}

/// Returns the fault whose id is `number`. If the fault is missing, calls `new` and inserts the created fault. `faults`
/// remains sorted by id.
fn entry(faults: &mut Vec<FaultSpan>, number: u32, new: impl FnOnce() -> FaultSpan) -> &mut FaultSpan {
    let at = faults
        .binary_search_by_key(&number, |f| f.fault_number)
        .unwrap_or_else(|at| {
            faults.insert(at, new());
            at
        });
    &mut faults[at]
}

/// Records in `faults` whether a fault hit the host that it was aimed at. If `faults` has no entry for this fault, a
/// new entry is added.
pub(super) fn aim(faults: &mut Vec<FaultSpan>, time: Nanos, number: u32, aimed: TargetingResult) {
    let fault = entry(faults, number, || FaultSpan {
        description: format!("planned for target {target}, but not injected", target = aimed.target),
        ..FaultSpan::new(number, time)
    });
    fault.targeting_result = Some(aimed);
}

pub(super) fn step(faults: &mut Vec<FaultSpan>, event: &Event, step: &FaultStep) {
    let fault = entry(faults, step.fault, || FaultSpan {
        kind: Some(step.kind.family()),
        description: step.description.clone(),
        targets: step.targets.clone(),
        ..FaultSpan::new(step.fault, event.time)
    });
    let healing = matches!(event.body, Body::Heal(_));
    match (event.kind, healing) {
        (Kind::Ok, _) if matches!(event.body, Body::Verify(_)) => fault.verify_proofs.clone_from(&step.proofs),
        (Kind::Ok, false) => {
            // Only the completion of a revocation names its lock.
            if step.action.is_revocation() {
                fault.description.clone_from(&step.description);
            }
            fault.proofs.extend(step.proofs.iter().cloned());
        }
        (Kind::Ok, true) => fault.heal_proofs.extend(step.proofs.iter().cloned()),
        (Kind::Fail, _) => fault.errors.push(format!(
            "{}{}",
            if healing { "not healed: " } else { "" },
            event.error.as_deref().unwrap_or("no reason given")
        )),
        (Kind::Invoke | Kind::Info, _) => {}
    }
}
