//! Fuzz test of the readers. A damaged file must not cause a panic, a stack overflow or unbounded memory.
//!
//! If `SPLITBRAIN_FUZZ=jsonl:600` is set, the test runs for 600 seconds and uses only the format `jsonl`. If the format
//! is `all`, the test uses all formats.
mod common;

use common::{Pieces, damage, pick};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use splitbrain_linear::formats::{Format, OutputFormat, Reader, Writer, detect_format};
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Allocator that records the current and the maximum memory.
struct Counting;

static CURRENT: AtomicUsize = AtomicUsize::new(0);
static MAXIMUM: AtomicUsize = AtomicUsize::new(0);

// SAFETY: all calls are forwarded to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let current = CURRENT.fetch_add(layout.size(), Relaxed) + layout.size();
        MAXIMUM.fetch_max(current, Relaxed);
        // SAFETY: the caller fulfils the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        CURRENT.fetch_sub(layout.size(), Relaxed);
        // SAFETY: the caller fulfils the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

/// Generates a valid file.
fn valid_file(rng: &mut ChaCha8Rng, format: Format) -> Vec<u8> {
    let events = rng.random_range(0..12);
    let output = match format {
        Format::Edn => OutputFormat::Edn,
        Format::JsonLines => OutputFormat::JsonLines,
        Format::JepsenLog => return jepsen_log(rng, events),
        other => panic!("the test lacks the format {other}"),
    };
    let mut writer = Writer::new(Vec::new(), output);
    for line in 1..=events {
        writer.write(&common::event(rng, line)).unwrap();
    }
    writer.finish().unwrap()
}

fn jepsen_log(rng: &mut ChaCha8Rng, events: u64) -> Vec<u8> {
    const FIELDS: [&[&str]; 5] = [
        &[
            "INFO  jepsen.util - ",
            "2026-01-31 12:00\tINFO\t[jepsen worker 3] jepsen.util: ",
            "",
            "at x\t:y - ",
        ],
        &["0", "17", ":nemesis", "-1", "99999999999999999999"],
        &[
            "\t:invoke\t",
            "\t:ok\t",
            "\t:fail\t",
            "\t:info\t",
            "  :ok  ",
            " :invoke ",
        ],
        &[":read", ":write", ":cas", ":enqueue"],
        &[
            "\tnil",
            "\t3",
            "\t[1 2]",
            "\t:timed-out",
            "\t4\t:timed-out",
            "",
            "\t\"a\\u00e9\"",
            "\t{:a #{1}}",
        ],
    ];
    let mut text = String::new();
    for _ in 0..events {
        FIELDS.iter().for_each(|field| text += pick(rng, field));
        text += pick(rng, &["\n", "\n", "\r\n", "\nException in thread\n\tat x.y(z.clj:3)\n"]);
    }
    text.into_bytes()
}

/// Inserts up to 4,096 copies of a token, for example an opening bracket.
fn insert_nesting(rng: &mut ChaCha8Rng, file: &mut Vec<u8>) {
    const PIECES: &[&[u8]] = &[
        b"[", b"(", b"{", b"#{", b"#_", b"#a ", b"^", b"[[", b"{\"a\":", b"{:a ", b"\"", b"\\", b"\t:ok", b" :ok",
        b"0", b"9", b"-", b"\xc3",
    ];
    let at = rng.random_range(0..=file.len());
    let copies = 1 << rng.random_range(0..13);
    file.splice(at..at, pick(rng, PIECES).repeat(copies));
}

/// Returns the number of events before the first error.
fn read(format: Format, file: &[u8], buffer: usize) -> u64 {
    let input = Pieces {
        rest: file,
        size: buffer,
    };
    let events = Reader::new(input, format).map_while(Result::ok);
    events
        .inspect(|event| assert!(event.line as usize <= file.len() + 1))
        .count() as u64
}

/// Reads a damaged file with different buffer sizes. Returns the number of events and the maximum memory.
fn test_file(rng: &mut ChaCha8Rng, format: Format) -> (u64, usize) {
    let mut file = valid_file(rng, format);
    for _ in 0..rng.random_range(0..6) {
        damage(rng, &mut file);
    }
    if rng.random_ratio(1, 8) {
        insert_nesting(rng, &mut file);
    }
    let shown = String::from_utf8_lossy(&file).into_owned();
    let before = CURRENT.load(Relaxed);
    MAXIMUM.store(before, Relaxed);
    let events = read(format, &file, 64 << 10);
    let memory = MAXIMUM.load(Relaxed) - before;
    // The buffers of a reader have 40 KiB.
    let limit = (40 << 10) + 4096 + 96 * file.len();
    assert!(
        memory <= limit,
        "{memory} bytes for a file of {} bytes: {shown}",
        file.len()
    );
    let buffer = rng.random_range(1..=40);
    assert_eq!(
        read(format, &file, buffer),
        events,
        "with a buffer of {buffer} bytes: {shown}"
    );
    read(pick(rng, &Format::ALL), &file, 4096);
    detect_format(&file);
    (events, memory)
}

fn fuzz(format: Format, continues: impl Fn(u64) -> bool) {
    let mut rng = common::rng(&format!("fuzz {format}"));
    let mut files = 0;
    let mut events = 0;
    let mut memory = 0;
    while continues(files) {
        let (more, used) = test_file(&mut rng, format);
        files += 1;
        events += more;
        memory = memory.max(used);
    }
    println!("{format}: {files} files, {events} events, at most {memory} bytes of memory");
    assert!(
        events > 0,
        "no file was readable: the damage is too severe for a useful test"
    );
}

/// This file must contain only one test, because the memory is counted for the whole process.
#[test]
fn readers_handle_damaged_files() {
    let Ok(setting) = std::env::var("SPLITBRAIN_FUZZ") else {
        return Format::ALL
            .into_iter()
            .for_each(|format| fuzz(format, |files| files < 4_000));
    };
    let (name, seconds) = setting.split_once(':').expect("SPLITBRAIN_FUZZ is FORMAT:SECONDS");
    let time = Duration::from_secs(seconds.parse().expect("SPLITBRAIN_FUZZ is FORMAT:SECONDS"));
    for format in Format::ALL {
        if name == "all" || name == format.name() {
            let start = Instant::now();
            fuzz(format, |_| start.elapsed() < time);
        }
    }
}
