//! Measures how long the check of a lock history takes on one core. The history has 200,000 events of ten clients that
//! compete for a lock. One operation in a hundred has no completion.
use criterion::Criterion;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use splitbrain_linear::Limits;
use splitbrain_linear::formats::{EventKind, OpEvent, Process, Value};
use splitbrain_linear::models::{History, HistoryBuilder, ModelKind, Options, Validity};
use std::hint::black_box;
use std::time::Instant;

const EVENTS: usize = 200_000;
const RUNS: usize = 20;

/// State of a client.
#[derive(Clone, Copy, PartialEq)]
enum Client {
    Idle,
    Acquiring,
    /// The lock was acquired with this token, but `acquire` has not completed.
    Acquired(i64),
    Holding,
    Releasing,
    /// The lock was released, but `release` has not completed.
    Released,
}

fn generate() -> Vec<OpEvent> {
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    let mut clients: Vec<(i64, Client)> = (0..10).map(|process| (process, Client::Idle)).collect();
    let mut next_process = 10;
    let mut is_free = true;
    let mut token = 0;
    let mut events = Vec::with_capacity(EVENTS);
    while events.len() < EVENTS {
        let client = &mut clients[rng.random_range(0..10)];
        let mut record = |kind, f: &str, value| {
            events.push(OpEvent::new(Process::Client(client.0), kind, f, value));
        };
        client.1 = match client.1 {
            Client::Idle => {
                record(EventKind::Invoke, "acquire", Value::Nil);
                Client::Acquiring
            }
            Client::Acquiring if is_free => {
                is_free = false;
                token += 1;
                Client::Acquired(token)
            }
            Client::Acquiring if rng.random_ratio(1, 400) => {
                record(EventKind::Info, "acquire", Value::Nil);
                client.0 = next_process;
                next_process += 1;
                Client::Idle
            }
            Client::Acquiring => Client::Acquiring,
            Client::Acquired(token) => {
                record(EventKind::Ok, "acquire", Value::Int(token));
                Client::Holding
            }
            Client::Holding => {
                record(EventKind::Invoke, "release", Value::Nil);
                Client::Releasing
            }
            Client::Releasing => {
                is_free = true;
                Client::Released
            }
            Client::Released if rng.random_ratio(1, 100) => {
                record(EventKind::Info, "release", Value::Nil);
                client.0 = next_process;
                next_process += 1;
                Client::Idle
            }
            Client::Released => {
                record(EventKind::Ok, "release", Value::Nil);
                Client::Idle
            }
        };
    }
    events
}

fn build(kind: ModelKind, events: &[OpEvent]) -> History {
    let mut builder = HistoryBuilder::new(kind, &Options::default());
    for event in events {
        builder.add_event(event.clone()).expect("a well-formed history");
    }
    builder.finish()
}

fn check(history: &History) -> Validity {
    let verdict = history.check_linearizability(&Limits::DEFAULT);
    assert!(
        !verdict.algorithm.ends_with("-first"),
        "an engine decided instead of the linear algorithm"
    );
    verdict.validity
}

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let valid = generate();
    // In the invalid history, one `release` failed, but another client acquired the lock afterwards.
    let mut invalid = valid.clone();
    let is_release = |n: &usize| valid[*n].kind == EventKind::Ok && &*valid[*n].f == "release";
    let last = (0..valid.len() - 100).rev().find(is_release);
    invalid[last.expect("the history has releases")].kind = EventKind::Fail;
    for kind in [
        ModelKind::Mutex,
        ModelKind::OwnerMutex,
        ModelKind::ReentrantMutex,
        ModelKind::FencedMutex,
        ModelKind::ReentrantFencedMutex,
    ] {
        for (suffix, events, expected) in [
            ("valid", &valid, Validity::Valid),
            ("invalid", &invalid, Validity::Invalid),
        ] {
            let name = format!("{}-{suffix}", kind.name());
            let history = build(kind, events);
            assert_eq!(check(&history), expected, "{name}");
            let run = || {
                let start = Instant::now();
                black_box(check(black_box(&history)));
                start.elapsed()
            };
            let best = (0..RUNS).map(|_| run()).min().expect("there are several runs");
            println!("figure {name}-200k-events {:.3} ms", best.as_secs_f64() * 1e3);
            criterion.bench_function(&name, |b| b.iter(|| check(black_box(&history))));
        }
    }
    criterion.final_summary();
}
