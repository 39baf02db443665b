//! Checks linearizability by alternating between a breadth-first and a depth-first search engine until one of them has
//! an answer.
//!
//! The breadth-first engine checks most histories in one pass. The depth-first engine is often faster if many calls
//! never complete. The engines run in turns because it is not known in advance which engine is faster.
//!
//! The checker switches engines based on step counts, not on elapsed time. The result is therefore the same on every
//! machine.
use super::bitset::{BitSet, Wide};
use super::breadth_first::BreadthFirst;
use super::depth_first::{self, DepthFirst};
use super::model::{Call, Model};
use super::numbered::Numbered;
use super::timeline::Timeline;
use super::{CheckResult, Limits, Outcome};

/// Initial number of search steps before the checker switches engines. These steps take a few milliseconds.
const FIRST_TURN: u64 = 100_000;
/// Initial step budget of the breadth-first search, for histories in which every call completes.
const FIRST_TURN_WITHOUT_PENDING: u64 = 4_000_000;
/// The checker stays with the breadth-first search while that search averages fewer than this many steps per event.
const FEW_STEPS_PER_EVENT: u64 = 30;

/// Returns whether `calls` are linearizable.
pub fn check_linearizability<M: Model>(model: &M, calls: &[Call<M::Op>], limits: &Limits) -> CheckResult {
    run(model, calls, limits, false)
}

/// Checks whether `calls` are linearizable, and returns a valid order if there is one. This function takes more
/// memory than [`check_linearizability`].
pub fn find_valid_order<M: Model>(model: &M, calls: &[Call<M::Op>], limits: &Limits) -> CheckResult {
    run(model, calls, limits, true)
}

fn run<M: Model>(model: &M, calls: &[Call<M::Op>], limits: &Limits, with_order: bool) -> CheckResult {
    let timeline = Timeline::new(model, calls);
    if timeline.width <= u64::SLOTS {
        take_turns::<M, u64>(model, calls, &timeline, limits, with_order)
    } else if timeline.width <= Wide::SLOTS {
        let (model, calls) = Numbered::new(model, calls);
        run_wide(&model, &calls, &timeline, limits, with_order)
    } else {
        let reason = format!(
            "more than {limit} concurrent operations are not supported",
            limit = Wide::SLOTS
        );
        CheckResult::new("breadth-first", Outcome::Unknown(reason), 0)
    }
}

/// Checks a history with more than 64 concurrent calls. The function avoids generics so that it is not compiled again
/// for each model.
fn run_wide(
    model: &Numbered,
    calls: &[Call<u32>],
    timeline: &Timeline,
    limits: &Limits,
    with_order: bool,
) -> CheckResult {
    take_turns::<_, Wide>(model, calls, timeline, limits, with_order)
}

#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    BreadthFirst,
    DepthFirst,
}

/// Checks `calls` with one engine only.
#[cfg(test)]
pub(crate) fn check_with<M: Model>(engine: Engine, model: &M, calls: &[Call<M::Op>], limits: &Limits) -> CheckResult {
    let timeline = Timeline::new(model, calls);
    if timeline.width > u64::SLOTS {
        let reason = format!(
            "more than {limit} concurrent operations are not supported",
            limit = u64::SLOTS
        );
        return CheckResult::new("one engine", Outcome::Unknown(reason), 0);
    }
    let out_of_steps = || Outcome::Unknown("the search has reached its step limit".to_string());
    match engine {
        Engine::BreadthFirst => {
            let mut breadth = BreadthFirst::<M, u64>::new(model, calls, &timeline, true);
            let mut outcome = None;
            while outcome.is_none() && breadth.steps() <= limits.steps {
                outcome = breadth.run(limits.steps, 0, limits.memory);
            }
            CheckResult::new("breadth-first", outcome.unwrap_or_else(out_of_steps), breadth.steps())
        }
        Engine::DepthFirst => {
            let mut depth = DepthFirst::new(model, calls, &timeline);
            let outcome = depth.run(limits.steps, limits.memory).unwrap_or_else(out_of_steps);
            CheckResult::new("depth-first", outcome, depth.steps())
        }
    }
}

fn take_turns<M: Model, B: BitSet>(
    model: &M,
    calls: &[Call<M::Op>],
    timeline: &Timeline,
    limits: &Limits,
    with_order: bool,
) -> CheckResult {
    let memory = limits.memory / 2;
    let mut breadth = Some(BreadthFirst::<M, B>::new(model, calls, timeline, with_order));
    let mut depth: Option<DepthFirst<M>> = None;
    let mut use_depth = timeline.width <= depth_first::SLOTS;
    let mut reasons = Vec::new();
    let mut turn = FIRST_TURN.min(limits.steps).max(1);
    let mut steps = 0;
    let mut first_turn = match timeline.pending {
        0 if turn == FIRST_TURN => FIRST_TURN_WITHOUT_PENDING,
        _ => turn,
    };
    loop {
        if let Some(engine) = &mut breadth {
            let before = engine.steps();
            let outcome = engine.run(std::mem::take(&mut first_turn).max(turn), FEW_STEPS_PER_EVENT, memory);
            steps += engine.steps() - before;
            match outcome {
                Some(Outcome::Unknown(reason)) => {
                    reasons.push(reason);
                    breadth = None;
                }
                Some(outcome) => return CheckResult::new("breadth-first", outcome, steps),
                None => {}
            }
        }
        if use_depth {
            let engine = depth.get_or_insert_with(|| DepthFirst::new(model, calls, timeline));
            let before = engine.steps();
            let outcome = engine.run(turn, memory);
            steps += engine.steps() - before;
            match outcome {
                Some(Outcome::Unknown(reason)) => {
                    reasons.push(reason);
                    depth = None;
                    use_depth = false;
                }
                Some(outcome) => return CheckResult::new("depth-first", outcome, steps),
                None => {}
            }
        }
        let reason = if breadth.is_none() && !use_depth {
            reasons.join("; ")
        } else if steps > limits.steps {
            format!("no result after {steps} search steps")
        } else if (limits.should_stop)() {
            format!("timeout after {steps} search steps")
        } else {
            turn = turn.saturating_mul(2).min(100 * FIRST_TURN);
            continue;
        };
        return CheckResult::new("both engines", Outcome::Unknown(reason), steps);
    }
}
