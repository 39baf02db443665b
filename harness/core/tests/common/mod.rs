//! Helper functions that several tests share.
mod dice;

pub use dice::Dice;

/// Returns the seed from `SPLITBRAIN_SEED`, or 1 by default. Prints the seed.
pub fn seed(test: &str) -> u64 {
    let given = std::env::var("SPLITBRAIN_SEED").ok().and_then(|s| s.parse().ok());
    let seed = given.unwrap_or(1);
    println!("{test}: SPLITBRAIN_SEED={seed}");
    seed
}
