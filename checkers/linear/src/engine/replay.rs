//! Checks an order of calls directly against the definition of linearizability.
use super::model::{Call, Model};

/// Executes the calls in the given order. `order` contains the indices of the calls. Returns an error if the order is
/// not a valid linearization.
pub(crate) fn verify_linearization<M: Model>(model: &M, calls: &[Call<M::Op>], order: &[u32]) -> Result<(), String> {
    let mut placed = vec![false; calls.len()];
    let mut state = model.initial_state();
    let mut latest = 0;
    for &number in order {
        let call = &calls[number as usize];
        if std::mem::replace(&mut placed[number as usize], true) {
            return Err(format!("the order contains call {number} twice"));
        }
        if call.end < latest {
            return Err(format!(
                "call {number} completed before the invocation of an earlier call in the order"
            ));
        }
        latest = latest.max(call.begin);
        state = model
            .step(state, &call.op)
            .ok_or_else(|| format!("call {number} cannot return its result in state {state}"))?;
    }
    match (0..calls.len()).find(|n| calls[*n].is_completed_call() && !placed[*n]) {
        Some(number) => Err(format!("the order does not contain the completed call {number}")),
        None => Ok(()),
    }
}
