//! Sequential specification of a register.
use crate::{Call, Model};

/// Number that represents nil, the initial value of the register.
pub const NIL: u32 = 0;
/// Placeholder for any written value that is never observed by a read or a compare-and-set.
const UNOBSERVED_VALUE: u32 = u32::MAX;

/// Operation on a register, with its result. Each value is represented by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegisterOp {
    /// Read that returned this value.
    Read(u32),
    /// Write of this value.
    Write(u32),
    /// Successful compare-and-set, which replaced the value `from` by `to`.
    Cas {
        /// Expected value, which the register held.
        from: u32,
        /// New value.
        to: u32,
    },
    /// Failed compare-and-set: the register did not hold this value.
    FailedCas(u32),
}

use RegisterOp::{Cas, FailedCas, Read, Write};

/// Model of a register with read, write and compare-and-set. The state of the model is the value of the register.
pub struct Register;

impl Model for Register {
    type Op = RegisterOp;

    fn initial_state(&self) -> u32 {
        NIL
    }

    fn step(&self, state: u32, op: &RegisterOp) -> Option<u32> {
        match *op {
            Read(value) => (state == value).then_some(state),
            FailedCas(value) => (state != value).then_some(state),
            Write(value) => Some(value),
            Cas { from, to } => (state == from).then_some(to),
        }
    }

    fn is_read_only(&self, op: &RegisterOp) -> bool {
        matches!(op, Read(_) | FailedCas(_))
    }

    fn is_overwrite(&self, op: &RegisterOp) -> bool {
        matches!(op, Write(_))
    }

    fn required_state(&self, op: &RegisterOp) -> Option<u32> {
        match *op {
            Read(value) | Cas { from: value, .. } => Some(value),
            FailedCas(_) | Write(_) => None,
        }
    }

    fn resulting_state(&self, op: &RegisterOp) -> Option<u32> {
        match *op {
            Write(value) | Cas { to: value, .. } => Some(value),
            Read(_) | FailedCas(_) => None,
        }
    }
}

/// Replaces a written value by `u32::MAX` if no read returns the value and no `cas` expects it. The
/// replacement does not affect whether the history is linearizable.
///
/// After a fault, many writes never complete. Giving all unobserved writes the same value makes the linearizability
/// check much faster. The function needs memory in proportion to the largest value, so values should be small numbers.
pub fn merge_unobserved_values(calls: &mut [Call<RegisterOp>]) {
    let mut observed: Vec<bool> = Vec::new();
    for call in &*calls {
        if let Read(value) | FailedCas(value) | Cas { from: value, .. } = call.op {
            let value = value as usize;
            if value >= observed.len() {
                observed.resize(value + 1, false);
            }
            observed[value] = true;
        }
    }
    for call in calls {
        if let Write(to) | Cas { to, .. } = &mut call.op
            && !observed.get(*to as usize).is_some_and(|observed| *observed)
        {
            *to = UNOBSERVED_VALUE;
        }
    }
}
