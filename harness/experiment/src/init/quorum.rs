//! Finds the kind of an election among members: one without a quorum lets a standby lead that is cut off.
use splitbrain_core::{Body, Event, Kind, Name};

#[derive(Default)]
pub(super) struct MinorityExperiment {
    /// The standby, from the time at which it is certainly cut off.
    alone: Vec<Name>,
    pub has_quorum: Option<bool>,
}

impl MinorityExperiment {
    /// Returns `true` when the experiment has its result.
    pub fn apply_event(&mut self, event: &Event) -> bool {
        let result = match &event.body {
            Body::Fault(step) if event.kind == Kind::Ok => {
                self.alone.clone_from(&step.targets);
                None
            }
            Body::Heal(_) => (!self.alone.is_empty()).then_some(true),
            Body::Elected { host, .. } => self.alone.contains(host).then_some(false),
            _ => event.worker().filter(|host| self.alone.contains(host)).map(|_| false),
        };
        self.has_quorum = self.has_quorum.or(result);
        self.has_quorum.is_some()
    }
}

/// Tells the user what the kind means.
pub(super) fn describe(has_quorum: bool) -> &'static str {
    match has_quorum {
        true => "A member that was cut off did not lead, so the plan demands one leader, also in a partition.",
        false => {
            "A member that was cut off led too, so a partition will fail the test. If each side may have a leader, \
                  set quorum = false in [deploy]."
        }
    }
}
