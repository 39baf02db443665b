//! Tests of the engines, the limits and the explanations.
use super::bitset::{BitSet, Wide};
use super::breadth_first::BreadthFirst;
use super::depth_first::DepthFirst;
use super::timeline::Timeline;
use super::*;
use crate::models::register::{NIL, Register, RegisterOp, merge_unobserved_values};
use RegisterOp::{Cas, FailedCas, Read, Write};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

#[path = "../../benches/common/mod.rs"]
#[allow(dead_code, reason = "benchmarks use the rest")]
mod common;

/// Model of a mutex. Each operation is possible in only one state, and changes this state.
struct Mutex;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MutexOp {
    Acquire,
    Release,
}

impl Model for Mutex {
    type Op = MutexOp;
    fn initial_state(&self) -> u32 {
        0
    }
    fn step(&self, held: u32, op: &MutexOp) -> Option<u32> {
        let acquires = u32::from(*op == MutexOp::Acquire);
        (held != acquires).then_some(acquires)
    }
    fn required_state(&self, op: &MutexOp) -> Option<u32> {
        Some(u32::from(*op == MutexOp::Release))
    }
    fn resulting_state(&self, op: &MutexOp) -> Option<u32> {
        Some(u32::from(*op == MutexOp::Acquire))
    }
}

/// Model of a counter. The additions are possible in every state, and their order does not matter.
struct Counter;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CounterOp {
    Add(u32),
    Read(u32),
}

impl Model for Counter {
    type Op = CounterOp;
    fn initial_state(&self) -> u32 {
        0
    }
    fn step(&self, sum: u32, op: &CounterOp) -> Option<u32> {
        match *op {
            CounterOp::Add(n) => Some(sum + n),
            CounterOp::Read(n) => (sum == n).then_some(sum),
        }
    }
    fn is_read_only(&self, op: &CounterOp) -> bool {
        matches!(op, CounterOp::Read(_))
    }
    fn required_state(&self, op: &CounterOp) -> Option<u32> {
        match *op {
            CounterOp::Read(n) => Some(n),
            CounterOp::Add(_) => None,
        }
    }
}

/// Model whose optional methods have their defaults.
struct WithoutHints<M>(M);

impl<M: Model> Model for WithoutHints<M> {
    type Op = M::Op;
    fn initial_state(&self) -> u32 {
        self.0.initial_state()
    }
    fn step(&self, state: u32, op: &M::Op) -> Option<u32> {
        self.0.step(state, op)
    }
}

/// Returns whether the calls in the bit set `left` have a valid order. Tries all orders.
fn exhaustive<M: Model>(model: &M, calls: &[Call<M::Op>], left: u32, state: u32) -> bool {
    let indices: Vec<usize> = (0..calls.len()).filter(|c| left & (1 << c) != 0).collect();
    let ends = indices.iter().map(|c| calls[*c].end);
    let Some(first_end) = ends.filter(|end| *end != NEVER_COMPLETED).min() else {
        return true;
    };
    let mut candidates = indices.into_iter().filter(|c| calls[*c].begin < first_end);
    candidates.any(|c| {
        let next = model.step(state, &calls[c].op);
        next.is_some_and(|next| exhaustive(model, calls, left & !(1 << c), next))
    })
}

/// Generates up to eight random calls, of which 30 % never complete.
fn random<O>(seed: u64, op: impl Fn(&mut ChaCha8Rng, bool) -> O) -> Vec<Call<O>> {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let calls = rng.random_range(1..=8_u32);
    // Each event has its own remainder modulo 20, so no two events have the same position.
    let call = |n| {
        let begin = rng.random_range(0..1000) * 20 + 2 * n;
        let is_pending = rng.random_ratio(3, 10);
        let end = match is_pending {
            true => NEVER_COMPLETED,
            false => begin + 1 + 20 * rng.random_range(0..400),
        };
        let op = op(rng, is_pending);
        Call { op, begin, end }
    };
    (0..calls).map(call).collect()
}

fn register_op(rng: &mut ChaCha8Rng, is_pending: bool) -> RegisterOp {
    match rng.random_range(0..if is_pending { 2 } else { 5 }) {
        0 => Write(rng.random_range(1..=3)),
        1 => Cas {
            from: rng.random_range(0..4),
            to: rng.random_range(1..=3),
        },
        2 => FailedCas(rng.random_range(0..4)),
        _ => Read(rng.random_range(0..4)),
    }
}

fn run_to_end<M: Model, B: BitSet>(mut check: BreadthFirst<M, B>) -> Option<Outcome> {
    (0..20).find_map(|_| check.run(u64::MAX, 0, usize::MAX))
}

fn assert_outcome<M: Model>(model: &M, calls: &[Call<M::Op>], outcome: Option<Outcome>, expected: bool, seed: u64) {
    match outcome {
        Some(Outcome::Linearizable(Some(order))) => {
            assert!(expected, "seed {seed}: found an order of {calls:?}");
            verify_linearization(model, calls, &order).unwrap_or_else(|error| panic!("{error}: {calls:?} {order:?}"));
        }
        Some(Outcome::NotLinearizable { .. }) => assert!(!expected, "seed {seed}: found no order of {calls:?}"),
        outcome => panic!("seed {seed}: {outcome:?}"),
    }
}

/// Compares both engines with the exhaustive search on random histories. Between 10 % and 90 % of the histories must
/// be linearizable.
fn compare<M: Model>(model: &M, cases: u64, op: impl Fn(&mut ChaCha8Rng, bool) -> M::Op + Copy) {
    let cases = crate::setting("SPLITBRAIN_CASES").unwrap_or(cases);
    let mut linearizable = 0;
    for seed in 0..cases {
        let calls = random(seed, op);
        let expected = exhaustive(model, &calls, (1 << calls.len()) - 1, model.initial_state());
        linearizable += u64::from(expected);
        let timeline = Timeline::new(model, &calls);
        let depth_first = DepthFirst::new(model, &calls, &timeline).run(u64::MAX, usize::MAX);
        assert_outcome(model, &calls, depth_first, expected, seed);
        let mut breadth_first = BreadthFirst::<M, u64>::new(model, &calls, &timeline, true);
        if seed % 2 == 0 {
            // A limit of one or two configurations forces the engine to restart.
            breadth_first = breadth_first.with_beam(1 + seed as usize / 2 % 2);
        }
        assert_outcome(model, &calls, run_to_end(breadth_first), expected, seed);
        if seed % 16 == 0 {
            let (numbered, numbers) = super::numbered::Numbered::new(model, &calls);
            let wide = BreadthFirst::<_, Wide>::new(&numbered, &numbers, &timeline, true);
            assert_outcome(model, &calls, run_to_end(wide), expected, seed);
        }
    }
    assert!(
        (cases / 10..cases * 9 / 10).contains(&linearizable),
        "{linearizable} of {cases} histories are linearizable"
    );
}

#[test]
fn engines_agree_with_exhaustive_search() {
    compare(&Register, 60_000, register_op);
    compare(&WithoutHints(Register), 10_000, register_op);
    compare(&Mutex, 30_000, |rng, _| match rng.random() {
        true => MutexOp::Acquire,
        false => MutexOp::Release,
    });
    compare(&Counter, 30_000, |rng, is_pending| match is_pending || rng.random() {
        true => CounterOp::Add(rng.random_range(1..=2)),
        false => CounterOp::Read(rng.random_range(0..5)),
    });
}

fn outcome(calls: &[Call<RegisterOp>]) -> Outcome {
    find_valid_order(&Register, calls, &Limits::DEFAULT).outcome
}

#[test]
fn merging_unobserved_values_keeps_the_outcome() {
    for seed in 0..30_000 {
        let calls = random(seed, register_op);
        let mut merged = calls.clone();
        merge_unobserved_values(&mut merged);
        let is_linearizable = |calls: &[Call<RegisterOp>]| matches!(outcome(calls), Outcome::Linearizable(_));
        assert_eq!(
            is_linearizable(&calls),
            is_linearizable(&merged),
            "seed {seed}: {calls:?}"
        );
    }
}

#[test]
fn long_histories_with_many_pending_writes_are_decided() {
    let shape = common::Shape {
        operations: 10_000,
        clients: 6,
        values: None,
        pending: 60,
    };
    for seed in 0..10 {
        let mut calls = common::generate(shape, seed);
        merge_unobserved_values(&mut calls);
        let pending = calls.iter().filter(|call| !call.is_completed_call()).count();
        assert!(pending > 300, "only {pending} pending calls");
        assert!(matches!(outcome(&calls), Outcome::Linearizable(_)), "seed {seed}");
        // The changed read returns a value that was overwritten long before.
        let reads: Vec<usize> = (0..calls.len()).filter(|c| matches!(calls[*c].op, Read(_))).collect();
        let early = reads[reads.len() / 2];
        let late = reads[reads.len() / 2 + 40];
        assert_ne!(calls[early].op, calls[late].op, "seed {seed}");
        calls[late].op = calls[early].op;
        let stale = outcome(&calls);
        assert!(
            matches!(stale, Outcome::NotLinearizable { .. }),
            "seed {seed}: {stale:?}"
        );
    }
}

#[test]
fn limits_lead_to_an_unknown_outcome() {
    // All additions are even, so a read cannot return the odd sum 100,001. The engines must try all possible sums to
    // prove that the history is not linearizable.
    let mut calls: Vec<_> = (0..40)
        .map(|n| Call {
            op: CounterOp::Add(2 * (n * n * n + 1)),
            begin: n,
            end: 100 + n,
        })
        .collect();
    calls.push(Call {
        op: CounterOp::Read(100_001),
        begin: 50,
        end: 60,
    });
    let reason = |memory, steps, stop: &dyn Fn() -> bool| match check_linearizability(
        &Counter,
        &calls,
        &Limits {
            memory,
            steps,
            should_stop: stop,
        },
    )
    .outcome
    {
        Outcome::Unknown(reason) => reason,
        other => panic!("{}", format!("{other:?}").chars().take(200).collect::<String>()),
    };
    let memory = reason(20 << 20, u64::MAX, &|| false);
    assert_eq!(memory.matches("need more than 10 MB").count(), 2, "{memory}");
    let steps = reason(1 << 30, 1_000_000, &|| false);
    assert!(steps.contains("no result after"), "{steps}");
    let stop = reason(1 << 30, u64::MAX, &|| true);
    assert!(stop.contains("timeout after"), "{stop}");
    let concurrent: Vec<_> = (0..1025)
        .map(|n| Call {
            op: Write(n),
            begin: n,
            end: 2000 + n,
        })
        .collect();
    assert!(matches!(outcome(&concurrent), Outcome::Unknown(reason) if reason.contains("more than 1024")));
    assert!(matches!(outcome(&concurrent[..300]), Outcome::Linearizable(Some(_))));
}

#[test]
fn a_stale_read_is_explained() {
    let call = |op, begin, end| Call { op, begin, end };
    let mut calls: Vec<_> = (0..20).map(|n| call(Write(n % 3 + 1), 2 * n, 2 * n + 1)).collect();
    // The first read returns the value 1, which was overwritten before. The only concurrent call writes the value 2.
    calls.push(call(Write(2), 50, 61));
    calls.push(call(Read(1), 51, 60));
    calls.push(call(Read(2), 70, 71));
    let found = find_counterexample(&Register, &calls, &Limits::DEFAULT).expect("the history is not linearizable");
    assert_eq!((found.violating_call, found.state), (21, 2), "{found:?}");
    assert_eq!(found.valid_order, (0..20).collect::<Vec<_>>());
    let candidates: Vec<_> = found.unplaced_calls.iter().map(|c| (c.call, c.can_be_next)).collect();
    assert_eq!(candidates, [(21, false), (20, true)]);
    // The conflict contains the stale read, all writes of the value 1, and the writes that replaced this value.
    let conflict = find_conflicting_calls(&Register, &calls, found.violating_call, &Limits::DEFAULT);
    assert_eq!(conflict, [0, 3, 6, 9, 12, 15, 18, 19, 21]);
}

#[test]
fn conflicts_of_random_histories_are_not_linearizable() {
    let mut explained = 0;
    for seed in 0..2_000 {
        let calls = random(seed, register_op);
        let Some(found) = find_counterexample(&Register, &calls, &Limits::DEFAULT) else {
            continue;
        };
        explained += 1;
        let conflict = find_conflicting_calls(&Register, &calls, found.violating_call, &Limits::DEFAULT);
        let relaxed = calls.iter().zip(0..).map(|(call, n)| match conflict.contains(&n) {
            true => *call,
            false => Call {
                end: NEVER_COMPLETED,
                ..*call
            },
        });
        let relaxed: Vec<_> = relaxed.collect();
        assert!(
            !exhaustive(&Register, &relaxed, (1 << calls.len()) - 1, NIL),
            "seed {seed}: {calls:?} {conflict:?}"
        );
        // The order in the counterexample is valid for the history before the violation.
        let end = calls[found.violating_call as usize].end;
        let cut = |call: &Call<_>| Call {
            end: if call.end < end { call.end } else { NEVER_COMPLETED },
            ..*call
        };
        let prefix: Vec<_> = calls.iter().map(cut).collect();
        verify_linearization(&Register, &prefix, &found.valid_order)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    assert!(explained > 500, "only {explained} histories are not linearizable");
}

#[test]
fn replay_rejects_invalid_orders() {
    let call = |op, begin, end| Call { op, begin, end };
    let calls = [
        call(Write(1), 0, 1),
        call(Write(2), 2, 5),
        call(Read(2), 3, 4),
        call(Write(3), 6, NEVER_COMPLETED),
    ];
    let error = |order: &[u32]| verify_linearization(&Register, &calls, order).err().unwrap_or_default();
    assert_eq!(
        (error(&[0, 1, 2]), error(&[0, 1, 2, 3])),
        (String::new(), String::new())
    );
    assert!(error(&[0, 1]).contains("does not contain the completed call"));
    assert!(error(&[0, 1, 2, 2]).contains("contains call 2 twice"));
    assert!(error(&[1, 2, 0]).contains("completed before"));
    assert!(error(&[0, 2, 1]).contains("cannot return its result"));
}

fn check_online<M: Model>(model: &M, calls: &[Call<M::Op>]) -> Outcome {
    let mut events: Vec<(u32, usize, bool)> = Vec::new();
    for (n, call) in calls.iter().enumerate() {
        events.push((call.begin, n, true));
        events.push((call.end, n, false));
    }
    events.sort_unstable();
    let mut checker = OnlineChecker::new(model, &Limits::DEFAULT);
    let mut numbers = vec![0; calls.len()];
    for (position, n, is_invocation) in events {
        match is_invocation {
            true => numbers[n] = checker.invoke_call(),
            false if position == NEVER_COMPLETED => _ = checker.mark_call_unknown(numbers[n], calls[n].op.clone()),
            false => _ = checker.complete_call(numbers[n], calls[n].op.clone()),
        }
    }
    checker.finish()
}

#[test]
fn the_online_checker_agrees_with_the_engines() {
    let mut invalid = 0;
    for seed in 0..20_000 {
        let calls = random(seed, register_op);
        let expected = outcome(&calls);
        let found = check_online(&Register, &calls);
        let is_same = matches!(
            (&expected, &found),
            (Outcome::Linearizable(_), Outcome::Linearizable(None))
                | (Outcome::NotLinearizable { .. }, Outcome::NotLinearizable { .. })
        );
        assert!(is_same, "seed {seed}: {expected:?} {found:?} {calls:?}");
        invalid += u64::from(matches!(found, Outcome::NotLinearizable { .. }));
    }
    assert!((2_000..18_000).contains(&invalid), "{invalid}");
}

#[test]
fn the_online_checker_limits_its_buffer() {
    let limits = Limits {
        memory: 1 << 12,
        steps: 1 << 20,
        ..Limits::DEFAULT
    };
    let mut checker = OnlineChecker::new(&Register, &limits);
    checker.invoke_call();
    let full = (0..10_000).find(|_| {
        let call = checker.invoke_call();
        checker.complete_call(call, Write(1)).is_some()
    });
    // The buffer also stays small if the caller continues after the outcome.
    for _ in 0..2_000 {
        let call = checker.invoke_call();
        assert!(checker.complete_call(call, Write(1)).is_some());
    }
    assert!(
        full.is_some_and(|n| n < 1_000) && checker.buffered_events() < 2_000,
        "{full:?}"
    );
    assert!(
        matches!(checker.finish(), Outcome::Unknown(reason) if reason.contains("until an earlier operation completes"))
    );
    // The buffer becomes empty when the outcome of the first operation is marked as unknown.
    let mut checker = OnlineChecker::new(&Register, &limits);
    let first = checker.invoke_call();
    for _ in 0..10 {
        let call = checker.invoke_call();
        assert!(checker.complete_call(call, Write(1)).is_none());
    }
    assert!(checker.mark_call_unknown(first, Write(2)).is_none() && checker.buffered_events() == 0);
    let read = checker.invoke_call();
    assert!(checker.complete_call(read, Read(2)).is_none());
    let read = checker.invoke_call();
    assert!(matches!(
        checker.complete_call(read, Read(3)),
        Some(Outcome::NotLinearizable { .. })
    ));
}
