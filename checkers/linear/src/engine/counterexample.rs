//! Explains why a history is not linearizable.
//!
//! **Shortest prefix.** The breadth-first engine stops at the first completion after which the history is not
//! linearizable. If the depth-first engine found the violation, a binary search determines the shortest prefix that is
//! not linearizable.
//!
//! **Minimal conflict.** Two simplifications of a history can never create a violation: removing a read-only call, and
//! treating the outcome of an update as unknown. [`find_conflicting_calls`] simplifies the history as long as the
//! violation remains. The function tries large groups of calls first, then smaller groups (Zeller and Hildebrandt,
//! "Simplifying and isolating failure-inducing input", 2002). The number of attempts is limited, so the returned set of
//! calls is small but not always minimal.
use super::check::{check_linearizability, find_valid_order};
use super::model::{Call, Model, NEVER_COMPLETED};
use super::{Limits, Outcome};

/// Memory limit of each check that [`find_conflicting_calls`] runs, in bytes.
const ATTEMPT_MEMORY: usize = 64 << 20;
/// Step limit of each check that [`find_conflicting_calls`] runs.
const ATTEMPT_STEPS: u64 = 400_000;
const MAX_ATTEMPTS: u32 = 400;

/// First violation of linearizability in a history. Calls are identified by their indices.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counterexample {
    /// Call whose completion violates linearizability. The history before this completion is linearizable.
    pub violating_call: u32,
    /// Valid order of the calls before the completion of `violating_call`.
    pub valid_order: Vec<u32>,
    /// State of the object after the calls in `valid_order`.
    pub state: u32,
    /// Calls that are in progress when the violation occurs, except those listed in `valid_order`. The first entry is
    /// `violating_call`.
    pub unplaced_calls: Vec<UnplacedCall>,
}

/// A call that is in progress when the violation occurs, and that is not listed in [`Counterexample::valid_order`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnplacedCall {
    /// Index of the call.
    pub call: u32,
    /// Whether the model accepts this call when the object is in the state [`Counterexample::state`].
    pub can_be_next: bool,
}

/// Finds the first call whose completion violates linearizability. Returns `None` if `calls` are linearizable or a
/// limit is reached.
pub fn find_counterexample<M: Model>(model: &M, calls: &[Call<M::Op>], limits: &Limits) -> Option<Counterexample> {
    let at = match check_linearizability(model, calls, limits).outcome {
        Outcome::NotLinearizable { at: Some(at) } => at,
        Outcome::NotLinearizable { at: None } => bisect(model, calls, limits)?,
        _ => return None,
    };
    let end = calls[at as usize].end;
    let (indices, prefix) = prefix(model, calls, end - 1);
    let Outcome::Linearizable(Some(order)) = find_valid_order(model, &prefix, limits).outcome else {
        return None;
    };
    let order: Vec<u32> = order.into_iter().map(|n| indices[n as usize]).collect();
    let mut state = model.initial_state();
    for &number in &order {
        state = model.step(state, &calls[number as usize].op)?;
    }
    let is_open = |n: &u32| {
        let call = &calls[*n as usize];
        call.begin < end && call.end > end && call.is_completed_call() && !order.contains(n)
    };
    let others = (0..calls.len() as u32).filter(is_open);
    let candidate = |call: u32| UnplacedCall {
        call,
        can_be_next: model.step(state, &calls[call as usize].op).is_some(),
    };
    let candidates = std::iter::once(at).chain(others).map(candidate).collect();
    Some(Counterexample {
        violating_call: at,
        valid_order: order,
        state,
        unplaced_calls: candidates,
    })
}

/// Returns the history up to position `last`, and the original index of each call.
fn prefix<M: Model>(model: &M, calls: &[Call<M::Op>], last: u32) -> (Vec<u32>, Vec<Call<M::Op>>) {
    let cut = |(n, call): (u32, &Call<M::Op>)| {
        let end = if call.end <= last { call.end } else { NEVER_COMPLETED };
        (n, Call { end, ..call.clone() })
    };
    let kept = (0..).zip(calls).filter(|(_, call)| call.begin <= last).map(cut);
    kept.filter(|(_, call)| call.is_completed_call() || !model.is_read_only(&call.op))
        .unzip()
}

/// Finds the first completion after which the history is not linearizable.
fn bisect<M: Model>(model: &M, calls: &[Call<M::Op>], limits: &Limits) -> Option<u32> {
    let completed = (0..).zip(calls).filter(|(_, call)| call.is_completed_call());
    let mut completions: Vec<(u32, u32)> = completed.map(|(n, call)| (call.end, n)).collect();
    completions.sort_unstable();
    let mut valid = 0;
    let mut invalid = completions.len();
    while invalid - valid > 1 {
        let middle = valid + (invalid - valid) / 2;
        let (_, prefix) = prefix(model, calls, completions[middle - 1].0);
        match check_linearizability(model, &prefix, limits).outcome {
            Outcome::NotLinearizable { .. } => invalid = middle,
            Outcome::Linearizable(_) => valid = middle,
            Outcome::Unknown(_) => return None,
        }
    }
    Some(completions[invalid - 1].1)
}

/// Finds a small set of calls that is not linearizable. The argument `at` must be [`Counterexample::violating_call`].
pub(crate) fn find_conflicting_calls<M: Model>(model: &M, calls: &[Call<M::Op>], at: u32, limits: &Limits) -> Vec<u32> {
    let (indices, calls) = prefix(model, calls, calls[at as usize].end);
    let attempt = Limits {
        memory: ATTEMPT_MEMORY,
        steps: ATTEMPT_STEPS,
        should_stop: limits.should_stop,
    };
    let is_conflict = |kept: &[bool]| {
        let left = calls.iter().zip(kept).filter_map(|(call, kept)| match *kept {
            true => Some(call.clone()),
            false if model.is_read_only(&call.op) => None,
            false => Some(Call {
                end: NEVER_COMPLETED,
                ..call.clone()
            }),
        });
        let left: Vec<_> = left.collect();
        matches!(
            check_linearizability(model, &left, &attempt).outcome,
            Outcome::NotLinearizable { .. }
        )
    };
    let mut kept: Vec<bool> = calls.iter().map(Call::is_completed_call).collect();
    let mut attempts = 0;
    let mut size = kept.len().div_ceil(2).max(1);
    loop {
        let mut changed = false;
        let left: Vec<usize> = (0..kept.len()).filter(|n| kept[*n]).collect();
        for chunk in left.chunks(size) {
            if attempts == MAX_ATTEMPTS || (limits.should_stop)() {
                break;
            }
            attempts += 1;
            chunk.iter().for_each(|n| kept[*n] = false);
            if is_conflict(&kept) {
                changed = true;
            } else {
                chunk.iter().for_each(|n| kept[*n] = true);
            }
        }
        if attempts == MAX_ATTEMPTS || (limits.should_stop)() || (size == 1 && !changed) {
            break;
        }
        size = size.div_ceil(2).max(1);
    }
    let kept = kept.iter().zip(indices).filter(|(kept, _)| **kept);
    kept.map(|(_, index)| index).collect()
}
