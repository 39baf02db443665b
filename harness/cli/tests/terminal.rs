//! Checks on a pseudo-terminal that untrusted text is escaped.
mod common;
#[path = "common/trials.rs"]
mod trials;

use common::Bench;
use std::fs::{self, File};
use std::io::Read;
use std::os::fd::FromRawFd;
use std::ptr::{null, null_mut};

/// Text that overwrites the line, sets the clipboard (OSC 52), hides text, and reverses the text direction.
const HOSTILE: &str = "\rEVIL\x1b]52;c;eA==\x07\x1b[8m\u{9b}2J\u{202e}";

/// Runs the program on a pseudo-terminal. Asserts that the hostile text is shown, but none of its control characters.
#[track_caller]
fn check(bench: &Bench, line: &str, more: &[&str]) -> String {
    let (mut master, mut slave) = (0, 0);
    // SAFETY: openpty writes two new file descriptors, which nothing else owns.
    let (mut master, slave) = unsafe {
        assert_eq!(libc::openpty(&mut master, &mut slave, null_mut(), null(), null()), 0);
        (File::from_raw_fd(master), File::from_raw_fd(slave))
    };
    let mut command = bench.command(line);
    command
        .args(more)
        .env("TERM", "xterm")
        .env("COLUMNS", "1000")
        .env_remove("NO_COLOR");
    let mut child = command
        .stdout(slave.try_clone().unwrap())
        .stderr(slave)
        .spawn()
        .unwrap();
    drop(command);
    let mut bytes = Vec::new();
    // A read fails with EIO after the program has closed the terminal.
    let _ = master.read_to_end(&mut bytes);
    child.wait().unwrap();
    let text = String::from_utf8(bytes).unwrap();
    assert!(text.contains("EVIL"), "{line}: {text:?}");
    for raw in ["\rEVIL", "\x1b]", "\x07", "\x1b[8m", "\u{9b}", "\u{202e}"] {
        assert!(!text.contains(raw), "{line}: {raw:?} in {text:?}");
    }
    text
}

fn foreign_files_and_their_names_are_escaped() {
    let bench = Bench::new();
    let events = |f: &str| {
        ["invoke", "ok"].map(|kind| {
            serde_json::json!({"process": HOSTILE, "type": kind, "f": f, "key": HOSTILE, "value": HOSTILE}).to_string()
        })
    };
    check(&bench, "check", &[HOSTILE]);
    for text in [
        events("read").join("\n"),
        events("write").join("\n"),
        events(HOSTILE).join("\n"),
        HOSTILE.to_string(),
    ] {
        fs::write(bench.dir.path().join(HOSTILE), text).unwrap();
        for line in [
            "check --model register --order",
            "check --model register --json",
            "convert --to edn",
            "run",
            "check",
        ] {
            check(&bench, line, &[HOSTILE]);
        }
    }
}

fn fields_of_a_stored_history_are_escaped() {
    let bench = Bench::new();
    bench.run("run --env sim --mutant fail-restart --seed 1").exits(1);
    let file = bench.latest("raft").join("history.jsonl.zst");
    let mut text = std::io::read_to_string(splitbrain_runner::run_store::open_decompressed(&file).unwrap()).unwrap();
    let quoted = serde_json::to_string(&format!("x;touch y;{HOSTILE}")).unwrap();
    for field in ["system", "mutant", "source", "what", "how", "why", "saw", "error"] {
        text = text.replace(
            &format!("\"{field}\":\""),
            &format!("\"{field}\":{}", quoted.trim_end_matches('"')),
        );
    }
    fs::write(bench.dir.path().join("stored"), text).unwrap();
    assert!(check(&bench, "check stored", &[]).contains("--system 'x;touch y;"));
    for line in [
        "check stored --json",
        "check stored --follow",
        "convert stored --to jsonl",
    ] {
        check(&bench, line, &[]);
    }
}

fn output_of_candidates_is_escaped() {
    let bench = Bench::new();
    for script in [
        format!("echo 'x{HOSTILE}' >&2; exit 3"),
        format!("echo 'x{HOSTILE}'; exec cat >/dev/null"),
    ] {
        fs::write(bench.dir.path().join("evil.sh"), script).unwrap();
        check(&bench, "run --faults none --file evil.sh --candidate", &["sh evil.sh"]);
        check(&bench, "conform --election 1s -- sh evil.sh", &[]);
    }
}

fn main() {
    trials::run!(
        foreign_files_and_their_names_are_escaped,
        fields_of_a_stored_history_are_escaped,
        output_of_candidates_is_escaped,
    )
}
