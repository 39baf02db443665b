//! Defines the inputs of a linearizability check: the `Model` trait and the `Call` type.
use std::fmt::Debug;

/// Value of [`Call::end`] if the call never completed.
pub const NEVER_COMPLETED: u32 = u32::MAX;

/// Sequential specification of an object.
///
/// Each state of the object is represented by a `u32`. For example, the model of a set assigns a number to each
/// possible set.
///
/// [`Model::initial_state`] and [`Model::step`] define the object. The other methods are optional, and only make checks
/// faster. Their results must agree with `step`.
pub trait Model {
    /// Operation with its arguments and its result.
    type Op: Clone + Ord + Debug;

    /// State before the first operation.
    fn initial_state(&self) -> u32;

    /// Returns the state after `op`, or `None` if `op` cannot return its recorded result in `state`.
    fn step(&self, state: u32, op: &Self::Op) -> Option<u32>;

    /// Returns `true` if `op` always leaves the state unchanged.
    fn is_read_only(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Returns whether `op` is possible in every state and always leads to the same state. An example is a write to a
    /// register.
    fn is_overwrite(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Returns the only state in which `op` is possible, or `None` if `op` is possible in several states.
    fn required_state(&self, _op: &Self::Op) -> Option<u32> {
        None
    }

    /// Returns the state that `op` leads to. Returns `None` if `op` can lead to different states or is read-only.
    fn resulting_state(&self, _op: &Self::Op) -> Option<u32> {
        None
    }
}

/// Call of an operation on an object.
///
/// `begin` and `end` are positions in the history. No two events have the same position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call<O> {
    /// Operation with its arguments and its result.
    pub op: O,
    /// Position of the invocation.
    pub begin: u32,
    /// Position of the completion, or [`NEVER_COMPLETED`]. A call that never completed may take effect at any later
    /// time, or never.
    pub end: u32,
}

impl<O> Call<O> {
    /// Returns whether the history contains the completion of the call.
    pub fn is_completed_call(&self) -> bool {
        self.end != NEVER_COMPLETED
    }
}
