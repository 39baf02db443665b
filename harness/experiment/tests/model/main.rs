//! Tests the verdicts against a model that knows the truth. docs/internals/testing.md describes it.
//!
//!     seed -> case -> cluster + real runner -> history -> real checkers and causes
//!                        |                                        |
//!                      truth -> oracle ----------------------> properties
mod agenda;
mod case;
mod dice;
mod figures;
mod laws;
mod leaderless;
mod observer;
mod oracle;
mod program;
mod properties;
mod run;
mod server;
mod truth;
mod world;

use case::{Case, Evidence};
use oracle::{Harm, Oracle};
use properties::{Breach, Property};
use run::{Judgement, Laboratory, Run};
use splitbrain_core::Validity;
use std::collections::BTreeMap;
use std::ops::Range;

/// The variable has one seed, or a range such as `0..100000`.
const SEEDS_VARIABLE: &str = "SPLITBRAIN_MODEL_SEEDS";
const USUAL_SEEDS: Range<u64> = 0..2000;
/// One seed in this many also runs with other evidence.
const TWINS: u64 = 8;

/// A known fault fails the test too, if more than one run in this many has it.
const RARITY: usize = 200;

/// Faults of the checkers that are not fixed yet: the property, and the subject of its breaches. For a law, it
/// is the start of the subject.
const KNOWN_FAULTS: &[(Property, &str)] = &[(Property::LastingHarmIsNotGreen, "SilentGrant")];
/// A long series may have any other breach but a false violation once in this many runs. The usual one is shorter.
const LONG_RARITY: usize = 3000;

#[derive(Default)]
struct Tally {
    /// The seeds for each line of the summary.
    lines: BTreeMap<String, Vec<u64>>,
    breaches: BTreeMap<(Property, String), Vec<(Case, String)>>,
}

impl Tally {
    fn count(&mut self, line: impl Into<String>, seed: u64) {
        self.lines.entry(line.into()).or_default().push(seed);
    }

    fn add(&mut self, case: &Case, breaches: impl IntoIterator<Item = Breach>) {
        for Breach {
            property,
            subject,
            detail,
        } in breaches
        {
            self.breaches
                .entry((property, subject))
                .or_default()
                .push((*case, detail));
        }
    }

    fn check(&mut self, case: &Case, laboratory: &mut Laboratory, explains: bool) -> (Run, Judgement) {
        let run = laboratory.run(case);
        let oracle = Oracle {
            case,
            truth: &run.truth,
        };
        let said = run.judge();
        if explains {
            explain(oracle, &run, &said);
        }
        self.add(case, properties::of_run(oracle, &said));
        self.count("runs", case.seed);
        for harm in oracle.harms() {
            self.count(format!("runs with the harm {harm:?}"), case.seed);
        }
        if said.validity() == Validity::Unknown {
            let first = said
                .verdicts
                .iter()
                .find(|verdict| verdict.validity == Validity::Unknown);
            self.count("unknown verdicts", case.seed);
            self.count(
                format!("unknown verdicts: {} {:?}", first.unwrap().checker, case.mistake),
                case.seed,
            );
        } else if !said.is_green() {
            self.count("findings", case.seed);
            if said.causes.is_empty() {
                self.count("findings without a cause", case.seed);
                let shape = case.shape;
                let mistake = case.mistake;
                self.count(format!("findings without a cause: {shape:?} {mistake:?}"), case.seed);
            }
        }
        (run, said)
    }

    fn of(seeds: impl Iterator<Item = u64>, explains: bool) -> Tally {
        let mut tally = Tally::default();
        let laboratory = &mut Laboratory::new();
        for case in seeds.map(Case::of) {
            let (run, said) = tally.check(&case, laboratory, explains);
            if case.seed % TWINS == 0
                && let Some(twin) = case.with_other_evidence()
            {
                let (other, other_said) = tally.check(&twin, laboratory, explains);
                let oracles = [(&case, &run), (&twin, &other)].map(|(case, run)| Oracle {
                    case,
                    truth: &run.truth,
                });
                tally.add(
                    &case,
                    properties::of_twins([(oracles[0], &said), (oracles[1], &other_said)]),
                );
            }
        }
        tally
    }

    fn merge(mut self, other: Tally) -> Tally {
        other
            .lines
            .into_iter()
            .for_each(|(line, seeds)| self.lines.entry(line).or_default().extend(seeds));
        other
            .breaches
            .into_iter()
            .for_each(|(kind, all)| self.breaches.entry(kind).or_default().extend(all));
        self
    }
}

/// Prints the case, its truth and its verdicts, and stores its history.
fn explain(oracle: Oracle, run: &Run, said: &Judgement) {
    let Oracle { case, truth } = oracle;
    println!("\n{case:?}\n\nThe replicas are bits, and c1 is the lowest one.");
    for (time, state) in &truth.states {
        println!("{time:#} {state:?}");
    }
    println!(
        "The run ended at {:#}, with the harms {:?}.\n",
        truth.end,
        oracle.harms()
    );
    for verdict in said
        .verdicts
        .iter()
        .filter(|verdict| verdict.validity != Validity::Valid)
    {
        println!("{} is {:?}: {}", verdict.checker, verdict.validity, verdict.summary);
        for anomaly in verdict.anomalies.iter().take(4) {
            println!(
                "  {:?} from {:#} to {:#}: {}",
                anomaly.severity, anomaly.from, anomaly.to, anomaly.title
            );
        }
    }
    said.causes
        .iter()
        .for_each(|cause| println!("cause {}: {}", cause.name, cause.evidence));
    let evidence = format!("{:?}", case.evidence).replace(|c: char| !c.is_alphabetic(), "");
    let file = format!("{}/model-{}-{evidence}.jsonl", env!("CARGO_TARGET_TMPDIR"), case.seed);
    std::fs::write(&file, run::as_text(&run.header, &run.events)).unwrap();
    println!("To see the history: splitbrain check {file}");
}

fn selected_seeds() -> Option<Range<u64>> {
    let text = std::env::var(SEEDS_VARIABLE).ok()?;
    let number = |text: &str| text.parse::<u64>().expect("a seed, or a range such as 0..1000");
    Some(match text.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => number(&text)..number(&text) + 1,
    })
}

/// Calls `work` with the number of each core, and with the number of all cores.
fn on_each_core<T: Send>(work: impl Fn(usize, usize) -> T + Sync) -> Vec<T> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let work = &work;
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|core| scope.spawn(move || work(core, cores))).collect();
        workers.into_iter().map(|worker| worker.join().unwrap()).collect()
    })
}

#[test]
fn verdicts_agree_with_the_truth() {
    let seeds = selected_seeds().unwrap_or(USUAL_SEEDS);
    let explains = seeds.end - seeds.start == 1;
    let tallies = on_each_core(|core, cores| {
        let own = seeds.clone().filter(|seed| (seed / TWINS) as usize % cores == core);
        Tally::of(own, explains)
    });
    let tally = tallies.into_iter().fold(Tally::default(), Tally::merge);
    for (line, seeds) in &tally.lines {
        println!("{:7} {line}, such as {:?}", seeds.len(), &seeds[..seeds.len().min(4)]);
    }
    let mut new = Vec::new();
    for ((property, subject), all) in &tally.breaches {
        let rarity = match property {
            _ if KNOWN_FAULTS.contains(&(*property, subject)) => RARITY,
            Property::NoFalseViolation => usize::MAX,
            _ => LONG_RARITY,
        };
        let is_known = all.len() <= tally.lines["runs"].len() / rarity;
        println!(
            "{:7} breaches of {property:?}, {subject}{}",
            all.len(),
            if is_known { " (known)" } else { "" }
        );
        for (case, detail) in all {
            let Case {
                seed,
                shape,
                mistake,
                scenario,
                evidence,
                ..
            } = case;
            let Evidence { signal, work, server } = evidence;
            println!(
                "          seed {seed}: {shape:?} {mistake:?} {scenario} {signal:?} {work:?} {server:?}: {detail}"
            );
        }
        new.extend((!is_known).then_some(all[0].0.seed));
    }
    assert!(
        new.is_empty(),
        "the verdicts of the seeds {new:?} contradict the truth. To see one with its history:\n  \
         {SEEDS_VARIABLE}={} cargo t --test model truth -- --nocapture",
        new[0]
    );
    // A model that does no harm would pass each property.
    let harms = tally.lines.keys().filter(|line| line.starts_with("runs with the harm"));
    assert!(
        seeds != USUAL_SEEDS || harms.count() == Harm::COUNT,
        "a harm no longer occurs"
    );
}
