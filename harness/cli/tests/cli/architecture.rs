//! Checks the dependencies, import cycles and line lengths of all crates, and that pure crates have no side effects.
pub mod modules;

use cargo_metadata::{DependencyKind, MetadataCommand};
use modules::Modules;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const CORE: &str = "harness/core";
/// This crate is published separately, and uses no other crate of the workspace.
const LINEAR: &str = "checkers/linear";

/// Folder and layer of each crate, and whether it must be pure.
const CRATES: &[(&str, u8, bool)] = &[
    (CORE, 0, true),
    (LINEAR, 0, true),
    ("checkers/analysis", 1, true),
    ("workloads/protocols", 1, true),
    ("workloads/wire", 1, true),
    ("workloads/drivers", 1, false),
    ("nemesis", 2, true),
    ("checkers/elections", 2, true),
    ("workloads/ops", 2, true),
    ("workloads/node", 2, false),
    ("workloads/fetch", 2, false),
    ("workloads/adapter", 3, false),
    ("environments/sim", 2, true),
    ("environments/probes", 1, true),
    ("environments/host", 2, false),
    ("workloads/systems", 4, false),
    ("environments/live", 3, false),
    ("environments/remote", 3, false),
    ("harness/runner", 3, false),
    ("harness/report", 3, true),
    ("harness/search", 3, true),
    ("harness/experiment", 5, false),
    ("harness/cli", 6, false),
];

/// The top-level folders, from the lowest to the highest.
const FOLDERS: [&str; 5] = ["checkers", "nemesis", "workloads", "environments", "harness"];

/// Attribute that every pure crate must have. Pure crates do not use clocks, threads, sockets, hash maps or global
/// random number generators.
const PURE: &str = "#![deny(clippy::disallowed_methods, clippy::disallowed_types)]";

#[test]
fn dependencies_lead_to_lower_layers_and_folders() {
    let metadata = MetadataCommand::new().current_dir(root()).no_deps().exec().unwrap();
    let layers: BTreeMap<_, _> = CRATES
        .iter()
        .map(|&(dir, layer, _)| (root().join(dir), layer))
        .collect();
    let folder = |dir: &Path| FOLDERS.iter().position(|name| dir.starts_with(root().join(name)));
    assert_eq!(metadata.packages.len(), layers.len(), "CRATES must list the workspace");
    for package in &metadata.packages {
        let own = package.manifest_path.parent().unwrap().as_std_path();
        let dependencies = package.dependencies.iter();
        let normal = dependencies.filter(|dependency| dependency.kind != DependencyKind::Development);
        for used in normal.filter_map(|dependency| Some(dependency.path.as_ref()?.as_std_path())) {
            let is_lower = layers[used] < layers[own] && (used.ends_with(CORE) || folder(used) <= folder(own));
            assert!(is_lower, "{} must not use {}", own.display(), used.display());
        }
    }
}

#[test]
fn pure_crates_have_no_side_effects() {
    let forbidden = [
        "allow(clippy::disallowed",
        "expect(clippy::disallowed",
        "std::fs::",
        "std::thread::",
        "std::net::Tcp",
        "std::net::Udp",
        "std::process::Command",
        "tokio::",
    ];
    for (dir, _, pure) in CRATES.iter().copied() {
        let src = root().join(dir).join("src");
        let lib = std::fs::read_to_string(src.join("lib.rs")).unwrap();
        assert_eq!(
            lib.contains(PURE),
            pure,
            "{dir}: only pure crates have the attribute {PURE}"
        );
        if !pure {
            continue;
        }
        for (path, text) in sources(&src) {
            let found = forbidden.iter().find(|word| text.contains(**word));
            assert_eq!(found, None, "{}", path.display());
        }
    }
}

#[test]
fn pure_crates_have_no_mutable_globals() {
    let is_mutable = |line: &str| {
        let is_static = line.split_whitespace().take(2).any(|word| word == "static");
        let types = [" mut ", "Mutex<", "RwLock<", "Atomic", "Cell<", "OnceLock<"];
        line.contains("thread_local!") || (is_static && types.iter().any(|name| line.contains(name)))
    };
    let pure = CRATES.iter().filter(|(_, _, pure)| *pure);
    let files = pure.flat_map(|(dir, ..)| sources(&root().join(dir).join("src")));
    let found = files.flat_map(|(path, text)| vec![path; text.lines().filter(|line| is_mutable(line)).count()]);
    assert_eq!(found.collect::<Vec<_>>(), Vec::<PathBuf>::new());
}

#[test]
fn only_environments_run_commands() {
    // The observer is a process on a tested host, where it runs the user's program and commands. `fetch` runs the
    // builds of programs.
    let exempt = ["workloads/systems/src/definitions/observer", "workloads/fetch/src"].map(|dir| root().join(dir));
    let dirs = CRATES.iter().map(|(dir, ..)| *dir);
    for dir in dirs.filter(|dir| !dir.starts_with("environments/")) {
        for (path, text) in sources(&root().join(dir).join("src")) {
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            let runs =
                code.contains("process::Command") && !is_test(&path) && !exempt.iter().any(|dir| path.starts_with(dir));
            assert!(!runs, "{} runs a command", path.display());
        }
    }
}

#[test]
fn lines_are_short() {
    let mut long = Vec::new();
    for (path, text) in sources(&root()) {
        let numbered = text.lines().enumerate().filter(|(_, line)| line.chars().count() > 120);
        long.extend(numbered.map(|(index, _)| format!("{}:{}", path.display(), index + 1)));
    }
    assert_eq!(long, [""; 0], "lines have at most 120 columns");
}

#[test]
fn sibling_modules_have_no_import_cycles() {
    let mut problems = Vec::new();
    for dir in CRATES.iter().map(|(dir, ..)| *dir) {
        let src = root().join(dir).join("src");
        let files = sources(&src);
        let files = files.iter().filter(|(path, _)| !is_test(path));
        let files: Vec<_> = files
            .map(|(path, text)| (path.strip_prefix(&src).unwrap(), text.as_str()))
            .collect();
        problems.extend(
            Modules::read(&files)
                .cycles()
                .into_iter()
                .map(|cycle| format!("{dir}: {cycle}")),
        );
    }
    assert_eq!(problems, [""; 0]);
}

#[test]
fn the_library_prints_nothing() {
    for (path, text) in sources(&root().join("harness/experiment/src")) {
        let words = [
            "print!",
            "println!",
            "stderr_note!",
            "stdout()",
            "stderr()",
            "process::exit",
        ];
        let found = words.into_iter().find(|word| text.contains(word));
        assert_eq!(found, None, "{}", path.display());
    }
}

pub fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().unwrap()
}

pub fn sources(place: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut pending = vec![place.to_path_buf()];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path());
            pending.extend(entries.filter(|path| !path.ends_with("target") && !path.ends_with("store")));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            found.push((path, text));
        }
    }
    found.sort();
    found
}

pub fn is_test(path: &Path) -> bool {
    path.iter().any(|part| part == "tests")
        || path
            .file_stem()
            .is_some_and(|stem| stem.to_string_lossy().ends_with("tests"))
}
