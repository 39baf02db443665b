//! Checks on a pseudo-terminal that untrusted text is escaped.
use crate::common::Bench;
use crate::common::pty::{HOSTILE, check};
use crate::trials;
use libtest_mimic::Trial;
use std::fs;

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

pub fn trials() -> Vec<Trial> {
    trials::list!(
        foreign_files_and_their_names_are_escaped,
        fields_of_a_stored_history_are_escaped,
        output_of_candidates_is_escaped,
    )
}
