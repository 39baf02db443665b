//! Runs the program with mutated histories and plans. No input may cause a panic, or exceed the limits of processor
//! time and memory.
//!
//! Each round has a fixed seed. `SPLITBRAIN_FUZZ_ROUNDS=1000..2000` selects other rounds. The inputs of a failed round
//! are kept.
#[path = "../common/mod.rs"]
mod common;

use common::{Bench, PROGRAM, Ran};
use rand::RngExt;
use splitbrain_core::seed::{Rng, rng_for_label};
use splitbrain_runner::run_store::open_decompressed;
use std::fs;
use std::path::Path;
use std::process::Command;

/// These rounds have 150,000 inputs, and take about two minutes on two cores.
const ROUNDS: &str = "0..600";
/// Numbers of inputs per round.
const FOREIGN: usize = 130;
const NATIVE: usize = 70;
const PLANS: usize = 50;
const NUMBERS: [&str; 10] = [
    "0",
    "1",
    "2",
    "-1",
    "50",
    "1000000",
    "4294967295",
    "9223372036854775807",
    "18446744073709551615",
    "1e308",
];
const PIECES: [&str; 10] = ["", "\"", "[[[[", "{", "\\", "\n", "nil", "null", "é\u{202e}", "\0"];

struct Corpus {
    /// Histories of other tools, each with the flags that select its model.
    foreign: Vec<(String, String)>,
    native: Vec<String>,
    plans: Vec<String>,
}

impl Corpus {
    fn create() -> Corpus {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let read = |file: &Path| std::io::read_to_string(open_decompressed(file).unwrap()).unwrap();
        let sample = |name: &str| read(&root.join("checkers/samples").join(name));
        let samples = [
            ("stale-read.edn", "cas-register"),
            ("lock.jsonl", "fenced-mutex"),
            ("cases/kvm.edn", "register-map"),
            ("cases/set1.edn", "set"),
            ("cases/q1.edn", "fifo-queue"),
            ("cases/km.edn", "register --keyed"),
            ("cases/uim.edn", "unique-ids"),
            ("cases/np4.jsonl", "mutex"),
            ("cases/np5.log", "register"),
            ("cases/shuf.edn", "register --order-by index"),
        ];
        let mut corpus = Corpus {
            foreign: samples.map(|(name, model)| (sample(name), model.to_string())).into(),
            native: Vec::new(),
            plans: vec![
                read(&root.join("nemesis/plans/forget-vote.toml")),
                include_str!("plan.toml").into(),
            ],
        };
        let bench = Bench::new();
        for workload in ["leadership", "register", "jobs", "sequence"] {
            fs::write(bench.dir.path().join("plan.toml"), &corpus.plans[1]).unwrap();
            let ran = bench.run(&format!("run plan.toml --workload {workload}"));
            assert_ne!(ran.code, Some(2), "{}", ran.err);
            corpus
                .native
                .push(read(&bench.latest("raft").join("history.jsonl.zst")));
            corpus.plans.push(read(&bench.latest("raft").join("plan.toml")));
        }
        corpus
    }
}

fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> &'a T {
    &all[rng.random_range(0..all.len())]
}

/// Splits a line into numbers, words and the text between them.
fn tokens(line: &str) -> Vec<&str> {
    let class = |byte: &u8| (byte.is_ascii_digit(), byte.is_ascii_alphabetic() || *byte == b'-');
    line.as_bytes()
        .chunk_by(|a, b| class(a) == class(b))
        .map(|token| str::from_utf8(token).unwrap())
        .collect()
}

/// Most mutations keep the syntax valid, so that they reach the checkers, the report and the simulator.
fn mutate(rng: &mut Rng, text: &str) -> String {
    let mut lines: Vec<String> = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(String::from)
        .collect();
    // Most lines of a native history are observations, so other lines are preferred.
    let mut choices: Vec<_> = (0..lines.len())
        .filter(|n| n % 8 == 0 || !lines[*n].contains("observe"))
        .collect();
    choices.extend([0, lines.len() - 1].repeat(choices.len() / 10));
    for _ in 0..rng.random_range(1..=3) {
        let n = *pick(rng, &choices);
        let other = lines[*pick(rng, &choices)].clone();
        let mut parts = tokens(&lines[n]);
        parts.push("");
        let numbers: Vec<_> = (0..parts.len())
            .filter(|at| parts[*at].parse::<u64>().is_ok())
            .collect();
        let at = rng.random_range(0..parts.len());
        match rng.random_range(0..10) {
            0..5 if !numbers.is_empty() => parts[*pick(rng, &numbers)] = *pick(rng, &NUMBERS),
            5 => parts[at] = *pick(rng, &PIECES),
            6 => parts[at] = tokens(&other).get(at).copied().unwrap_or_default(),
            // A native event keeps its index and its time.
            _ if lines[n].starts_with("{\"index\"") => {
                parts = parts
                    .into_iter()
                    .take(8)
                    .chain(tokens(&other).into_iter().skip(8))
                    .collect()
            }
            7 => parts = vec![&other],
            _ => parts.clear(),
        }
        lines[n] = parts.concat();
    }
    lines.join("\n") + "\n"
}

/// Runs one round. Returns the number of inputs that the program has refused.
fn run_round(corpus: &Corpus, round: u64) -> usize {
    let rng = &mut rng_for_label(round, "fuzz");
    let dir = tempfile::tempdir_in("/dev/shm").unwrap().keep();
    let run = |line: String| {
        let mut command = Command::new("prlimit");
        command
            .args(["--as=2000000000", "--cpu=20", PROGRAM])
            .args(line.split(' '))
            .current_dir(&dir);
        let ran = Ran::of(command.output().unwrap());
        let is_orderly = matches!(ran.code, Some(0..=4)) && !ran.err.contains("panicked");
        assert!(
            is_orderly,
            "round {round} in {dir:?}: {line}: {:?}\n{}",
            ran.code, ran.err
        );
        ran.err.matches("error: ").count()
    };
    let (foreign, model) = pick(rng, &corpus.foreign);
    let mut create = |prefix: &str, count: usize, originals: &[String]| {
        let names: Vec<_> = (0..count).map(|n| format!("{prefix}{n}")).collect();
        for (name, original) in names.iter().zip(originals.iter().cycle()) {
            fs::write(dir.join(name), mutate(rng, original)).unwrap();
        }
        names
    };
    let foreign = create("f", FOREIGN, std::slice::from_ref(foreign));
    let mut refused = run(format!("check --order --jobs 2 --model {model} {}", foreign.join(" ")));
    let native = create("n", NATIVE, &corpus.native);
    refused += run(format!("check {}", native.join(" ")));
    for name in &native[..NATIVE / 4] {
        run(format!("report {name} --output report.html"));
    }
    for name in create("p", PLANS, &corpus.plans) {
        refused += run(format!("run {name} --env sim --time-limit 1s --seed {round}"));
    }
    fs::remove_dir_all(dir).unwrap();
    refused
}

#[test]
fn mutated_inputs_cause_no_panic() {
    let rounds = std::env::var("SPLITBRAIN_FUZZ_ROUNDS").unwrap_or(ROUNDS.into());
    let (first, end) = rounds.split_once("..").expect("a range such as 0..10");
    let rounds: Vec<_> = (first.parse().unwrap()..end.parse().unwrap()).collect();
    let corpus = Corpus::create();
    let halves: Vec<_> = rounds.chunks(rounds.len().div_ceil(2)).collect();
    let refused = splitbrain_host::linux::threads::map_concurrently(&halves, |half| {
        half.iter().map(|round| run_round(&corpus, *round)).sum::<usize>()
    });
    let inputs = rounds.len() * (FOREIGN + NATIVE + PLANS);
    let refused = refused.iter().sum::<usize>();
    println!("{inputs} inputs, {refused} refused");
    assert!(
        (inputs / 10..inputs * 9 / 10).contains(&refused),
        "the mutations are too weak or too strong"
    );
}
