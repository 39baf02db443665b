//! Damaged conversations must cause no panic, and each request must still be settled once.
//!
//! Each round has a fixed seed and 100 inputs. `SPLITBRAIN_FUZZ_ROUNDS=1000..2000` selects other rounds.

use super::{Talk, outcomes, talks};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const PIECES: &[&[u8]] = &[
    b"\0",
    b"\0\0\0\0",
    b"\xff\xff\xff\xff",
    b"\xff\xff\xff\x7f",
    b"\xfe",
    b"\x01",
    b"\r\n",
    b"-1",
    b"4294967295",
    b"'",
    b"\"",
    b"$0",
    b"$$",
    b"/*",
    b"(",
    b")",
    b";",
    b"?",
];

fn pick<'a, T>(rng: &mut ChaCha8Rng, all: &'a [T]) -> &'a T {
    &all[rng.random_range(0..all.len())]
}

fn damage(talk: &mut Talk, neighbours: &[Talk], rng: &mut ChaCha8Rng) {
    let step = rng.random_range(0..talk.steps.len());
    let other = pick(rng, neighbours);
    let bytes = &mut talk.steps[step].1;
    let at = rng.random_range(0..=bytes.len());
    let piece = *pick(rng, PIECES);
    // Most changes keep the lengths, so that they reach the fields of a message.
    match rng.random_range(0..10) {
        0 => bytes.truncate(at),
        1 => bytes.clear(),
        2 => drop(bytes.splice(at..at, piece.iter().copied())),
        3 | 4 => talk.steps.insert(step + 1, pick(rng, &other.steps).clone()),
        5 | 6 => bytes[at..].iter_mut().zip(piece).for_each(|(byte, new)| *byte = *new),
        7 => bytes[at..]
            .iter_mut()
            .take(1)
            .for_each(|byte| *byte = rng.random_range(0..20)),
        _ => bytes[at..].iter_mut().take(1).for_each(|byte| *byte = rng.random()),
    }
}

#[test]
fn damaged_conversations_cause_no_panic() {
    let rounds = std::env::var_os("SPLITBRAIN_FUZZ_ROUNDS").unwrap_or("0..500".into());
    let (first, end) = rounds
        .to_str()
        .unwrap()
        .split_once("..")
        .expect("the rounds are FIRST..END");
    let talks = talks();
    for round in first.parse().unwrap()..end.parse().unwrap() {
        let rng = &mut ChaCha8Rng::seed_from_u64(round);
        for _ in 0..100 {
            let index = rng.random_range(0..talks.len());
            let mut talk = talks[index].clone();
            talk.joined |= rng.random_range(0..20) == 0;
            for _ in 0..rng.random_range(1..5) {
                damage(&mut talk, &talks[index.saturating_sub(8)..=index], rng);
            }
            let segment = *pick(rng, &[3, 50, usize::MAX]);
            let result = std::panic::catch_unwind(|| outcomes(&talk.events(segment)));
            assert!(result.is_ok(), "round {round}: {:?}", talk.steps);
        }
    }
}
