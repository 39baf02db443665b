//! Random numbers that depend only on a seed.
use splitbrain_core::Nanos;

/// The generator SplitMix64. It is cheap in a build without optimisation, too.
#[derive(Clone, Copy)]
pub struct Dice(pub u64);

impl Dice {
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }

    pub fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    pub fn between(&mut self, least: Nanos, most: Nanos) -> Nanos {
        least + Nanos(self.below((most - least).0 + 1))
    }

    pub fn millis(&mut self, least: u64, most: u64) -> Nanos {
        self.between(Nanos::millis(least), Nanos::millis(most))
    }
}
