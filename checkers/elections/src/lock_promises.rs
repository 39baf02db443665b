//! The guarantees that need a witness. The judge and the checkers of keys treat their verdicts specially.
use crate::state::State;
use splitbrain_core::{Guarantee, Holds};

pub(crate) const GUARANTEES: [Guarantee; 5] = {
    use Guarantee::*;
    [LockedWork, LockOwner, LockExpiry, BoundedExpiry, LockContinuity]
};
/// Name of the figure whose smallest value counts.
pub(crate) const MARGIN: &str = "margin";

pub(crate) fn is_promised(state: &State, guarantee: Guarantee) -> bool {
    state
        .header
        .plan
        .deploy
        .promises
        .get(&guarantee)
        .is_some_and(|holds| holds.0 != Holds::Never)
}
