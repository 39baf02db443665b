//! Measures the throughput of the linear-time algorithms for registers, counters and grow-only sets, in events per
//! second.
//!
//! The histories are valid, because the algorithms could stop early in an invalid history.
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use splitbrain_linear::Limits;
use splitbrain_linear::formats::{EventKind, OpEvent, Process, Value};
use splitbrain_linear::models::{History, HistoryBuilder, ModelKind, Options, Validity};
use std::hint::black_box;
use std::time::Instant;

const CLIENTS: usize = 10;

/// Completed operation: its name, its argument, and its result. The result is `None` if the operation failed.
type Operation = (&'static str, Value, Option<Value>);

/// Generates a history. `next` applies the next operation to the object.
fn generate(kind: ModelKind, operations: usize, mut next: impl FnMut(&mut ChaCha8Rng) -> Operation) -> History {
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    let mut builder = HistoryBuilder::new(kind, &Options::default());
    let mut push = |client: usize, kind, f: &str, value: Value| {
        let event = OpEvent::new(Process::Client(client as i64), kind, f, value);
        builder.add_event(event).expect("a well-formed history");
    };
    // Each operation takes effect at its invocation, but its completion is recorded later.
    let mut open: Vec<Option<Operation>> = vec![None; CLIENTS];
    let mut invoked = 0;
    while invoked < operations || open.iter().any(Option::is_some) {
        let client = rng.random_range(0..CLIENTS);
        match open[client].take() {
            None if invoked < operations => {
                let operation = next(&mut rng);
                push(client, EventKind::Invoke, operation.0, operation.1.clone());
                open[client] = Some(operation);
                invoked += 1;
            }
            None => {}
            Some((f, _, Some(result))) => push(client, EventKind::Ok, f, result),
            Some((f, argument, None)) => push(client, EventKind::Fail, f, argument),
        }
    }
    builder.finish()
}

fn check(history: &History) {
    let verdict = history.check_linearizability(&Limits::DEFAULT);
    assert_eq!(verdict.validity, Validity::Valid);
    assert!(
        !verdict.algorithm.ends_with("-first"),
        "an engine decided instead of the linear algorithm"
    );
}

fn measure(criterion: &mut Criterion, name: &str, history: &History, events: usize) {
    let run = || {
        let start = Instant::now();
        check(black_box(history));
        start.elapsed()
    };
    let best = (0..30).map(|_| run()).min().expect("there are several runs");
    let rate = events as f64 / best.as_secs_f64() / 1e6;
    println!("figure {name}-{events} {rate:.1} Mevents/s");
    let mut group = criterion.benchmark_group("linear algorithms");
    group.sample_size(10).throughput(Throughput::Elements(events as u64));
    group.bench_function(BenchmarkId::new(name, events), |b| b.iter(|| check(black_box(history))));
    group.finish();
}

fn value(n: i64) -> Value {
    if n == 0 { Value::Nil } else { Value::Int(n) }
}

fn cas(from: i64, to: i64) -> Value {
    Value::List(vec![value(from), value(to)])
}

fn registers(criterion: &mut Criterion) {
    for operations in [500_000, 5_000_000] {
        let mut current = 0;
        let writes = generate(ModelKind::CasRegister, operations, |rng| match rng.random() {
            true => ("read", Value::Nil, Some(value(current))),
            false => {
                current += 1;
                ("write", value(current), Some(Value::Nil))
            }
        });
        measure(criterion, "unique-writes", &writes, 2 * operations);
        let mut current = 0;
        let chain = generate(ModelKind::CasRegister, operations, |_| {
            current += 1;
            ("cas", cas(current - 1, current), Some(Value::Nil))
        });
        measure(criterion, "cas-chain", &chain, 2 * operations);
        let mut current: i64 = 0;
        let mixed = generate(ModelKind::CasRegister, operations, |rng| match rng.random_range(0..8) {
            0..4 => ("read", Value::Nil, Some(value(current))),
            4..6 => {
                // This `cas` fails because the register does not hold the expected value.
                let distance = rng.random_range(40..60);
                let other = if current > distance {
                    current - distance
                } else {
                    current + 60
                };
                ("cas", cas(other, -1 - current), None)
            }
            6 => {
                current += 1;
                ("write", value(current), Some(Value::Nil))
            }
            _ => {
                current += 1;
                ("cas", cas(current - 1, current), Some(Value::Nil))
            }
        });
        measure(criterion, "mixed", &mixed, 2 * operations);
    }
}

fn counters(criterion: &mut Criterion) {
    let operations = 500_000;
    let mut sum = 0;
    let history = generate(ModelKind::Counter, operations, |rng| match rng.random() {
        true => ("read", Value::Nil, Some(Value::Int(sum))),
        false => {
            sum += 1;
            ("inc", Value::Nil, Some(Value::Nil))
        }
    });
    measure(criterion, "counter", &history, 2 * operations);
}

/// Measures grow-only sets. One operation in a hundred reads the whole set.
fn sets(criterion: &mut Criterion) {
    let operations = 100_000;
    let mut elements: Vec<Value> = Vec::new();
    let mut read = 0;
    let history = generate(ModelKind::GrowOnlySet, operations, |rng| {
        if rng.random_ratio(1, 100) {
            read += elements.len();
            return ("read", Value::Nil, Some(Value::List(elements.clone())));
        }
        let element = Value::Int(elements.len() as i64);
        elements.push(element.clone());
        ("add", element, Some(Value::Nil))
    });
    println!("figure elements-read {read} elements");
    measure(criterion, "grow-only-set", &history, 2 * operations);
}

criterion_group!(benches, registers, counters, sets);
criterion_main!(benches);
