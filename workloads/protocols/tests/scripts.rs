//! Runs golden scripts. The scripts test the protocols in scenarios from their papers.
//!
//! Each file in `scripts/` is one scenario for Raft. Other protocols have a folder `scripts/` next to their code. A
//! scenario consists of blocks. A block contains commands (see `script/mod.rs` and `script/any_protocol.rs`), a line
//! `----`, and the expected output. An empty line ends the block. Lines that start with `#` are comments. The command
//! `UPDATE=1 cargo test` replaces the expected output with the actual output. Review all changes after an update.
mod script;

use script::any_protocol::Cluster;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// Runs the commands of a script. Returns the script with the actual output.
fn replay<C: Default>(text: &str, command: fn(&mut C, &str), take_output: fn(&mut C) -> Vec<String>) -> String {
    let mut cluster = C::default();
    let mut result = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        writeln!(result, "{line}").expect("writing to a string cannot fail");
        if line == "----" {
            for out in take_output(&mut cluster) {
                writeln!(result, "{out}").expect("writing to a string cannot fail");
            }
            if lines.by_ref().any(|line| line.is_empty()) {
                result.push('\n');
            }
        } else if !line.is_empty() && !line.starts_with('#') {
            command(&mut cluster, line);
        }
    }
    let rest = take_output(&mut cluster);
    assert!(rest.is_empty(), "commands without a ---- after them: {rest:?}");
    result
}

/// Compares the expected output with the actual output. Returns the first lines that differ, and a few equal lines
/// before them.
fn difference(want: &str, got: &str) -> String {
    let want: Vec<_> = want.lines().collect();
    let got: Vec<_> = got.lines().collect();
    let same = want.iter().zip(&got).take_while(|(a, b)| a == b).count();
    let mut text = String::new();
    let mut show = |mark: &str, lines: &[&str]| lines.iter().for_each(|l| text += &format!("{mark} {l}\n"));
    show(" ", &want[same.saturating_sub(4)..same]);
    show("-", &want[same..want.len().min(same + 8)]);
    show("+", &got[same..got.len().min(same + 8)]);
    text
}

#[test]
fn raft_scripts_produce_the_expected_output() {
    check(entries(Path::new("tests/scripts")), |text| {
        replay(text, script::Cluster::command, script::Cluster::take_output)
    });
}

#[test]
fn scripts_of_other_protocols_produce_the_expected_output() {
    let paths = entries(Path::new("src"))
        .into_iter()
        .flat_map(|protocol| entries(&protocol.join("scripts")));
    check(paths.collect(), |text| {
        replay(text, Cluster::command, Cluster::take_output)
    });
}

/// Lists a folder of this crate. The list is empty if the folder does not exist.
fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(dir))
        .into_iter()
        .flatten();
    entries.map(|entry| entry.expect("a file").path()).collect()
}

fn check(mut paths: Vec<PathBuf>, replay: fn(&str) -> String) {
    paths.sort();
    let mut failures = String::new();
    for path in &paths {
        let name = path.file_stem().expect("a name").to_string_lossy();
        println!("{name}");
        let want = std::fs::read_to_string(path).expect("a script");
        let got = replay(&want);
        if std::env::var("UPDATE").is_ok() {
            std::fs::write(path, &got).expect("a script");
        } else if want != got {
            failures += &format!("{name}:\n{}\n", difference(&want, &got));
        }
    }
    assert!(paths.len() >= 14, "scripts are missing: {paths:?}");
    assert!(failures.is_empty(), "{failures}");
}
