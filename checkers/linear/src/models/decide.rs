//! Checks the history of one object with the fast algorithm of the model. If the algorithm does not support the
//! history, [`check_linearizability`] searches for a valid order.
use super::encoder::{Encoder, FastResult, OpOf};
use super::verdict::Validity;
use crate::{Call, CheckResult, Limits, Outcome, check_linearizability};

/// Result of a check for one object.
pub(super) struct Decision {
    pub validity: Validity,
    pub algorithm: &'static str,
    /// Set of calls that is not linearizable, see [`FastResult::conflicting_calls`].
    pub conflicting_calls: Vec<u32>,
    /// Reason why the result is unknown. The text is empty if the result is known.
    pub reason: String,
}

impl Decision {
    fn new(validity: Validity, algorithm: &'static str) -> Decision {
        Decision {
            validity,
            algorithm,
            conflicting_calls: Vec::new(),
            reason: String::new(),
        }
    }

    fn unknown(algorithm: &'static str, reason: String) -> Decision {
        Decision {
            reason,
            ..Decision::new(Validity::Unknown, algorithm)
        }
    }
}

impl From<FastResult> for Decision {
    fn from(result: FastResult) -> Decision {
        let validity = match result.conflicting_calls.is_empty() {
            true => Validity::Valid,
            false => Validity::Invalid,
        };
        Decision {
            conflicting_calls: result.conflicting_calls,
            ..Decision::new(validity, result.algorithm)
        }
    }
}

/// The calls must be ordered by invocation.
pub(super) fn decide<E: Encoder>(encoder: &E, calls: &[Call<OpOf<E>>], limits: &Limits) -> Decision {
    match encoder.check_in_linear_time(calls) {
        Some(result) => result.into(),
        None if encoder.has_stale_read(calls) => Decision::new(Validity::Invalid, "stale read"),
        None => search(encoder, calls, limits, &|model, calls| {
            check_linearizability(model, calls, limits)
        }),
    }
}

/// Function that searches for a linearization of the given calls.
type Search<'a, E> = &'a dyn Fn(&<E as Encoder>::Model, &[Call<OpOf<E>>]) -> CheckResult;

/// Splits the calls into independent groups, and checks each group with `engine`.
pub(super) fn search<E: Encoder>(encoder: &E, calls: &[Call<OpOf<E>>], limits: &Limits, engine: Search<E>) -> Decision {
    let Some(groups) = encoder.split_calls(calls) else {
        return search_group(encoder, calls.to_vec(), limits, engine);
    };
    let mut worst = Decision::new(Validity::Valid, "none");
    for group in groups {
        let calls = group.iter().map(|n| calls[*n as usize].clone()).collect();
        let mut decision = search_group(encoder, calls, limits, engine);
        if decision.validity == Validity::Invalid {
            decision.conflicting_calls = group;
            return decision;
        }
        if decision.validity >= worst.validity {
            worst = decision;
        }
    }
    worst
}

fn search_group<E: Encoder>(
    encoder: &E,
    mut calls: Vec<Call<OpOf<E>>>,
    limits: &Limits,
    engine: Search<E>,
) -> Decision {
    if (limits.should_stop)() {
        return Decision::unknown("none", "timeout before the check began".to_string());
    }
    encoder.simplify_calls(&mut calls);
    let model = encoder.model();
    let result = engine(&model, &calls);
    match result.outcome {
        Outcome::Linearizable(_) => Decision::new(Validity::Valid, result.engine),
        Outcome::NotLinearizable { .. } if E::is_state_table_full(&model) => Decision::unknown(
            result.engine,
            "the states of the object need more memory than allowed".to_string(),
        ),
        Outcome::NotLinearizable { .. } => Decision::new(Validity::Invalid, result.engine),
        Outcome::Unknown(reason) => Decision::unknown(result.engine, reason),
    }
}
