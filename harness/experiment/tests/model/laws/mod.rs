//! The laws of the judge. Each one transforms a history, judges both, and compares the results.
//!
//! A transformation must give a history that a real run could have recorded, with the promises of its plan. It does
//! not apply to a history for which it cannot. Each module states the tolerances of its law.
mod added_faults;
mod edit;
mod fewer_sources;
mod judged;
mod longer_harm;
mod occasions;
mod other_sources;
mod replay;
mod symmetries;
mod tally;

use crate::case::Case;
use crate::properties::Law;
use crate::run::Laboratory;
use judged::Judged;
use splitbrain_core::History;
use std::collections::BTreeMap;
use std::ops::Range;
use tally::{Origin, Tally};

const USUAL_SEEDS: Range<u64> = 0..400;
/// One seed in this many also gets a scorecard, which needs further runs.
const SCORECARDS: u64 = 4;
const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../cli/tests/histories");
const EXTENSION: &str = ".jsonl.zst";
/// The variable has the start of the names of the stored histories to test.
const NAMES_VARIABLE: &str = "SPLITBRAIN_HISTORIES";

/// Tests the laws that need only one history.
fn check(original: &Judged, tally: &mut Tally) {
    fewer_sources::check(original, tally);
    other_sources::check(original, tally);
    added_faults::check(original, tally);
    symmetries::check(original, tally);
    longer_harm::check(original, tally);
    occasions::check(original, tally);
}

fn check_seed(seed: u64, laboratory: &mut Laboratory, tally: &mut Tally) {
    let case = Case::of(seed);
    let mut judge = |case: Case| (case.scenario, Judged::new(laboratory.run(&case).into_history()));
    let own = judge(case);
    tally.begin(Origin::Seed(seed));
    check(&own.1, tally);
    if seed.is_multiple_of(SCORECARDS) {
        let rows: Vec<_> = case.in_other_scenarios().into_iter().map(judge).chain([own]).collect();
        occasions::check_scorecard(&rows, 0..rows.len(), tally);
    }
}

/// Tests the stored histories of one program. Together, they are its scorecard.
fn check_program(names: &[String], tally: &mut Tally) {
    let judge = |name: &String| {
        let text = zstd::decode_all(std::fs::File::open(format!("{FOLDER}/{name}{EXTENSION}")).unwrap()).unwrap();
        let mut history = History::read(&text[..]).unwrap();
        edit::derive_promises(&mut history.header);
        Judged::new(history)
    };
    // Names that begin alike can still belong to different programs.
    let mut scorecards = BTreeMap::<_, Vec<_>>::new();
    for name in names {
        let original = judge(name);
        let deploy = serde_json::to_string(&original.history.header.plan.deploy).unwrap();
        scorecards.entry(deploy).or_default().push((name.as_str(), original));
    }
    for rows in scorecards.values() {
        for (position, (name, original)) in rows.iter().enumerate() {
            tally.begin(Origin::Stored(name.to_string()));
            check(original, tally);
            occasions::check_scorecard(rows, position..position + 1, tally);
        }
    }
}

/// Returns the names of the stored histories of each program. The last part of a name is usually its scenario.
fn stored_programs() -> Vec<Vec<String>> {
    let wanted = std::env::var(NAMES_VARIABLE).unwrap_or_default();
    let mut programs = BTreeMap::<_, Vec<_>>::new();
    for entry in std::fs::read_dir(FOLDER).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        if let Some(name) = file.strip_suffix(EXTENSION) {
            let program = name.rsplit_once('.').map_or(name, |(program, _)| program);
            programs.entry(program.to_string()).or_default().push(name.to_string());
        }
    }
    let mut programs: Vec<_> = programs.into_values().collect();
    programs.retain(|names| names.iter().any(|name| name.starts_with(&wanted)));
    programs.iter_mut().for_each(|names| names.sort());
    programs
}

#[test]
fn hold_for_the_stored_histories() {
    let programs = stored_programs();
    let tallies = crate::on_each_core(|core, cores| {
        let mut tally = Tally::default();
        let own = programs.iter().skip(core).step_by(cores);
        own.for_each(|names| check_program(names, &mut tally));
        tally
    });
    Tally::sum(tallies).conclude(std::env::var_os(NAMES_VARIABLE).is_none());
}

#[test]
fn hold_for_the_model() {
    let seeds = crate::selected_seeds().unwrap_or(USUAL_SEEDS);
    let tallies = crate::on_each_core(|core, cores| {
        let mut tally = Tally::default();
        let laboratory = &mut Laboratory::new();
        let own = seeds
            .clone()
            .filter(|seed| (seed / SCORECARDS) as usize % cores == core);
        own.for_each(|seed| check_seed(seed, laboratory, &mut tally));
        tally
    });
    Tally::sum(tallies).conclude(seeds == USUAL_SEEDS);
}

/// Each of these seeds shows a rare mistake that the judge can make.
#[test]
fn hold_for_the_rare_cases() {
    let mut laboratory = Laboratory::new();
    let mut tally = Tally::default();
    for seed in [
        2654, 6083, 7144, 10_123, 13_041, 14_601, 15_219, 25_137, 26_841, 32_278, 96_832,
    ] {
        check_seed(seed, &mut laboratory, &mut tally);
    }
    tally.conclude(false);
}
