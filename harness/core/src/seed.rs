//! Creates independent random number generators from one seed.
//!
//! A run has a single seed, which is always printed. Each component has its own random number generator. The generator
//! is derived from the seed and a label, such as `"nemesis"`, `"net"` or `"n3"`. A change in one component does not
//! affect the random numbers of other components.
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

/// Type of all random number generators in a run. With the same seed, the generator produces the same numbers on every
/// machine.
pub type Rng = ChaCha8Rng;

/// Creates the random number generator for a seed and a label.
pub fn rng_for_label(seed: u64, label: &str) -> Rng {
    // The hash function is FNV-1a, because its results are the same in every version of Rust.
    let hash = label.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| {
        (h ^ u64::from(b)).wrapping_mul(0x100_0000_01b3)
    });
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    key[8..16].copy_from_slice(&hash.to_le_bytes());
    key[16..24].copy_from_slice(&(label.len() as u64).to_le_bytes());
    ChaCha8Rng::from_seed(key)
}

/// Derives a new seed from `seed` and `label`. The new seed has at most 10 digits.
pub fn derive_seed(seed: u64, label: &str) -> u64 {
    rand_chacha::rand_core::Rng::next_u32(&mut rng_for_label(seed, label)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::Rng as _;

    #[test]
    fn streams_are_independent_and_repeatable() {
        assert_eq!(rng_for_label(7, "a").next_u64(), rng_for_label(7, "a").next_u64());
        assert_ne!(rng_for_label(7, "a").next_u64(), rng_for_label(7, "b").next_u64());
        assert_ne!(rng_for_label(7, "a").next_u64(), rng_for_label(8, "a").next_u64());
    }
}
