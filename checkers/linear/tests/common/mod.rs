//! Random events, damaged files and slow inputs for the tests.
#![allow(dead_code, reason = "each test uses a part")]
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use splitbrain_linear::formats::{EventKind, OpEvent, Process, Value};

/// Input that returns at most `size` bytes for each read.
pub struct Pieces<'a> {
    pub rest: &'a [u8],
    pub size: usize,
}

impl std::io::Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let size = self.size.min(buffer.len());
        self.rest.read(&mut buffer[..size])
    }
}

/// Creates a random generator, and prints its seed. The seed is `SPLITBRAIN_SEED`, or 1 by default.
pub fn rng(test: &str) -> ChaCha8Rng {
    let seed = std::env::var("SPLITBRAIN_SEED").ok().and_then(|s| s.parse().ok());
    let seed = seed.unwrap_or(1);
    println!("{test}: SPLITBRAIN_SEED={seed}");
    ChaCha8Rng::seed_from_u64(seed)
}

pub fn pick<T: Clone>(rng: &mut ChaCha8Rng, items: &[T]) -> T {
    items[rng.random_range(0..items.len())].clone()
}

fn maybe<T>(rng: &mut ChaCha8Rng, make: impl FnOnce(&mut ChaCha8Rng) -> T) -> Option<T> {
    rng.random::<bool>().then(|| make(rng))
}

/// Generates an integer with a random number of digits, often near the limits of its type.
fn integer(rng: &mut ChaCha8Rng) -> i64 {
    match rng.random_range(0..4) {
        0 => rng.random_range(0..10),
        1 => 10_i64.pow(rng.random_range(0..19)) - rng.random_range(0..2),
        2 => pick(rng, &[i64::MIN, i64::MAX, -1]),
        _ => rng.random(),
    }
}

/// Generates text that contains characters that must be escaped.
fn text(rng: &mut ChaCha8Rng) -> String {
    let pieces = [
        "timeout",
        "\"",
        "\\",
        "\n",
        "\r\n",
        "\t",
        "\u{0}",
        "\u{1f}",
        "\u{7f}",
        "\u{8}\u{c}",
        "é",
        "名",
        "🦀",
        "'",
        "{}[]:,;#_@^`~",
        "\u{2028}",
        "\u{feff}",
        "nil",
        ":ok",
        "\\u0041",
        "0",
        " ",
        "",
    ];
    (0..rng.random_range(0..6)).map(|_| pick(rng, &pieces)).collect()
}

fn value(rng: &mut ChaCha8Rng, depth: u32) -> Value {
    match rng.random_range(0..if depth == 0 { 5 } else { 8 }) {
        0 => Value::Nil,
        1 => Value::Bool(rng.random()),
        2 => Value::Int(integer(rng)),
        3 | 4 => Value::Text(text(rng).into()),
        5 => Value::Map([(Value::Text(text(rng).into()), value(rng, depth - 1))].into()),
        _ => Value::List((0..rng.random_range(0..4)).map(|_| value(rng, depth - 1)).collect()),
    }
}

/// Generates a random event, as a reader would return it for line `line`.
pub fn event(rng: &mut ChaCha8Rng, line: u64) -> OpEvent {
    let process = match rng.random_range(0..4) {
        0 => Process::Other(pick(rng, &["nemesis", "12", "", "n 1", "é"]).into()),
        1 => Process::Client(rng.random()),
        _ => Process::Client(rng.random_range(0..5)),
    };
    let f = match rng.random_range(0..3) {
        0 => text(rng),
        _ => pick(rng, &["read", "write", "cas", "a/b"]).to_string(),
    };
    let time = maybe(rng, |rng| rng.random::<u64>() >> 1);
    let kind = pick(
        rng,
        &[EventKind::Invoke, EventKind::Ok, EventKind::Fail, EventKind::Info],
    );
    let key = maybe(rng, |rng| value(rng, 2)).filter(|key| *key != Value::Nil);
    let mut event = OpEvent::new(process, kind, &f, value(rng, 4));
    event.line = line;
    event.time = time;
    event.key = key;
    event.error = maybe(rng, |rng| text(rng).into());
    event
}

/// Removes, copies, replaces or inserts some random bytes.
pub fn damage(rng: &mut ChaCha8Rng, file: &mut Vec<u8>) {
    const PIECES: &[&[u8]] = &[
        b"\"",
        b"\\",
        b"{",
        b"}",
        b"[",
        b"]",
        b"(",
        b")",
        b",",
        b":",
        b"\n",
        b"\t",
        b" ",
        b"0",
        b"9",
        b"-",
        b".",
        b"e",
        b"null",
        b"nil",
        b"true",
        b"#",
        b"#_",
        b"^",
        b";",
        b"\xff",
        b"\0",
        b"18446744073709551616",
        b"\\ud800",
        b"\xef\xbb\xbf",
    ];
    let at = rng.random_range(0..=file.len());
    let max_length = 1 << rng.random_range(0..8);
    let length = rng.random_range(0..max_length);
    let end = (at + length).min(file.len());
    match rng.random_range(0..6) {
        0 => drop(file.drain(at..end)),
        1 => {
            let copy = file[at..end].to_vec();
            let to = rng.random_range(0..=file.len());
            file.splice(to..to, copy);
        }
        2 => drop(file.splice(at..at, pick(rng, PIECES).iter().copied())),
        3 if at < file.len() => drop(file.splice(at..at + 1, pick(rng, PIECES).iter().copied())),
        4 if at < file.len() => file[at] ^= 1 << rng.random_range(0..8),
        5 if rng.random_ratio(1, 8) => file.truncate(at),
        _ => {}
    }
}
