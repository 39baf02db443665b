//! Random simulations of Raft clusters. The simulations must find no error in correct clusters, and must find each
//! planted bug.
//!
//! The environment variable `SEEDS=from..to` selects the seeds.
mod world;

use splitbrain_core::Nanos;
use splitbrain_protocols::raft::Mutant;
use std::ops::Range;
use world::World;

fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("SEEDS") else {
        return default;
    };
    let (from, to) = text.split_once("..").expect("SEEDS=from..to");
    from.parse().expect("a number")..to.parse().expect("a number")
}

fn run(seed: u64, mutant: Option<Mutant>) -> (World, Result<(), String>) {
    let mut world = World::new(seed, mutant);
    let result = world.run(Nanos::secs(15));
    (world, result)
}

#[test]
fn raft_without_a_mutant_is_safe_and_recovers() {
    let mut total = [0; 5];
    for seed in seeds(0..300) {
        // The seed is printed first, because the simulation may panic.
        println!("seed {seed}");
        let (mut world, mut result) = run(seed, None);
        if result.is_ok() {
            world.heal();
            result = world.run(Nanos::secs(30)).and_then(|()| world.check_recovered());
        }
        if let Err(why) = result {
            panic!("seed {seed}: {why}\n{:?}", world.conditions);
        }
        let w = &world.observer;
        let seen = [w.elections, w.done, w.reads_done, w.snapshots, w.transfers];
        total = std::array::from_fn(|i| total[i] + seen[i]);
    }
    println!("elections, proposals, reads, snapshots, transfers: {total:?}");
    assert!(total.iter().all(|n| *n > 100), "too few events: {total:?}");
}

/// Checks that the simulations detect the planted bug `mutant`. The bug is detected if two leaders have the same term,
/// or if two members apply different entries.
fn check_caught(mutant: Mutant, within: Range<u64>) {
    let mut caught = Vec::new();
    let mut tried = 0;
    for seed in seeds(within) {
        tried += 1;
        if let (_, Err(why)) = run(seed, Some(mutant)) {
            println!("seed {seed}: {why}");
            caught.push(seed);
        }
    }
    println!("{mutant:?}: {} of {tried}", caught.len());
    assert!(!caught.is_empty(), "{mutant:?} was not caught");
}

#[test]
fn a_forgotten_vote_is_caught() {
    check_caught(Mutant::ForgetVote, 0..300);
}

#[test]
fn an_ignored_log_is_caught() {
    check_caught(Mutant::IgnoreLog, 0..50);
}

#[test]
fn a_stale_leader_is_caught_by_its_reads() {
    check_caught(Mutant::StaleLeader, 0..50);
}
