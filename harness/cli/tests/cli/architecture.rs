//! Checks the dependencies, import cycles and line lengths of all crates, and that pure crates have no side effects.
mod modules;

use cargo_metadata::{DependencyKind, MetadataCommand};
use modules::Modules;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const CORE: &str = "splitbrain-core";
const ANALYSIS: &str = "splitbrain-analysis";
const FRAME: &str = "splitbrain-frame";
const DEFINITIONS: &str = "splitbrain-definitions";
const DRIVERS: &str = "splitbrain-drivers";
const NODE: &str = "splitbrain-node";
const LINUX: &str = "splitbrain-linux";
const NETWORK: &str = "splitbrain-network";
const CLOCK: &str = "splitbrain-clock";
const DISK: &str = "splitbrain-disk";
const VERSIONS: &str = "splitbrain-versions";
const HOST: &str = "splitbrain-host";
/// Name of the crate that is published separately. `splitbrain-linear` uses no other crate of the workspace.
const LINEAR: &str = "splitbrain-linear";

/// Name, folder and allowed dependencies of each crate, and whether the crate must be pure. All crates may use
/// `splitbrain-core`. The crate `splitbrain` is not in this list, because it may use all crates.
const CRATES: &[(&str, &str, bool, &[&str])] = &[
    (CORE, "harness/core", true, &[]),
    ("splitbrain-runner", "harness/runner", false, &[ANALYSIS]),
    ("splitbrain-report", "harness/report", true, &[ANALYSIS]),
    (
        "splitbrain-search",
        "harness/search",
        true,
        &[ANALYSIS, "splitbrain-nemesis"],
    ),
    (
        "splitbrain-serve",
        "harness/serve",
        false,
        &["splitbrain-runner", "splitbrain-report", "splitbrain-experiment"],
    ),
    ("splitbrain-experiment", "harness/experiment", false, USED_BY_EXPERIMENT),
    ("splitbrain-nemesis", "nemesis", true, &[ANALYSIS]),
    ("splitbrain-workloads", "workloads/ops", true, &[ANALYSIS]),
    ("splitbrain-protocols", "workloads/protocols", true, &[]),
    (NODE, "workloads/node", false, &["splitbrain-protocols"]),
    (DRIVERS, "workloads/drivers", false, &[]),
    (FRAME, "workloads/frame", false, &[DRIVERS, NODE, VERSIONS]),
    (DEFINITIONS, "workloads/definitions", false, &[DRIVERS, FRAME]),
    (
        "splitbrain-systems",
        "workloads/systems",
        false,
        &[DEFINITIONS, DRIVERS, FRAME, NODE, VERSIONS, "splitbrain-wire"],
    ),
    ("splitbrain-corpus", "workloads/corpus", true, &[]),
    ("splitbrain-wire", "workloads/wire", true, &[]),
    (ANALYSIS, "checkers/analysis", true, &[]),
    ("splitbrain-elections", "checkers/elections", true, &[ANALYSIS, LINEAR]),
    (LINEAR, "checkers/linear", true, &[]),
    (LINUX, "environments/linux", false, &[]),
    (NETWORK, "environments/network", false, &[LINUX, "splitbrain-wire"]),
    (CLOCK, "environments/clock", false, &[LINUX]),
    (DISK, "environments/disk", false, &[LINUX]),
    (HOST, "environments/host", false, &[LINUX, NETWORK, CLOCK, DISK]),
    ("splitbrain-agent", "environments/agent", false, &[HOST]),
    ("splitbrain-local", "environments/local", false, &[HOST]),
    ("splitbrain-fleet", "environments/fleet", false, &[HOST]),
    ("splitbrain-live", "environments/live", false, &[HOST]),
    (VERSIONS, "environments/versions", false, &[]),
    ("splitbrain-sim", "environments/sim", true, &["splitbrain-protocols"]),
];

const USED_BY_EXPERIMENT: &[&str] = &[
    "splitbrain-runner",
    "splitbrain-report",
    "splitbrain-search",
    "splitbrain-nemesis",
    "splitbrain-workloads",
    "splitbrain-protocols",
    NODE,
    FRAME,
    DEFINITIONS,
    "splitbrain-corpus",
    "splitbrain-systems",
    ANALYSIS,
    "splitbrain-elections",
    HOST,
    "splitbrain-local",
    "splitbrain-fleet",
    "splitbrain-live",
    "splitbrain-sim",
];

/// Attribute that every pure crate must have. Pure crates do not use clocks, threads, sockets, hash maps or global
/// random number generators.
const PURE: &str = "#![deny(clippy::disallowed_methods, clippy::disallowed_types)]";

#[test]
fn dependencies_between_crates_are_allowed() {
    let metadata = MetadataCommand::new().current_dir(root()).no_deps().exec().unwrap();
    let members: BTreeMap<_, _> = metadata.packages.iter().map(|p| (p.name.to_string(), p)).collect();
    let listed = CRATES.iter().map(|(name, ..)| name.to_string());
    let listed: BTreeSet<_> = listed.chain(["splitbrain".into()]).collect();
    assert_eq!(
        members.keys().cloned().collect::<BTreeSet<_>>(),
        listed,
        "CRATES must list the workspace"
    );
    for (name, dir, _, allowed) in CRATES.iter().copied() {
        let package = members[name];
        assert_eq!(
            package.manifest_path.parent().unwrap(),
            root().join(dir).to_str().unwrap()
        );
        let used = package
            .dependencies
            .iter()
            .filter(|d| d.kind != DependencyKind::Development);
        for dependency in used.filter(|d| members.contains_key(&d.name)) {
            let is_core = dependency.name == CORE && name != LINEAR;
            let is_allowed = is_core || allowed.contains(&dependency.name.as_str());
            assert!(is_allowed, "{name} must not use {}", dependency.name);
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
    for (name, dir, pure, _) in CRATES.iter().copied() {
        let src = root().join(dir).join("src");
        let lib = std::fs::read_to_string(src.join("lib.rs")).unwrap();
        assert_eq!(
            lib.contains(PURE),
            pure,
            "{name}: only pure crates have the attribute {PURE}"
        );
        for (path, text) in sources(&src).into_iter().filter(|_| pure) {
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
    let pure = CRATES.iter().filter(|(_, _, pure, _)| *pure);
    let files = pure.flat_map(|(_, dir, ..)| sources(&root().join(dir).join("src")));
    let found = files.flat_map(|(path, text)| vec![path; text.lines().filter(|line| is_mutable(line)).count()]);
    // The released accessors of two `Copy` types need this table.
    assert_eq!(
        Vec::from_iter(found),
        [root().join("harness/core/src/released/faults.rs")]
    );
}

#[test]
fn only_the_core_decodes_added_keys_and_events() {
    let calls = [
        "deploy.added()",
        "ssh.added()",
        "body.added()",
        ".set_added(",
        ".set_options(",
        "compose.options()",
        "=added",
    ];
    let dirs = CRATES.iter().map(|(_, dir, ..)| *dir).chain(["harness/cli"]);
    for (path, text) in dirs.flat_map(|dir| sources(&root().join(dir).join("src"))) {
        let is_decoder = path.starts_with(root().join("harness/core/src")) || is_test(&path);
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        let found = calls.iter().find(|call| code.contains(**call) && !is_decoder);
        assert_eq!(found, None, "{}: use splitbrain_core::model", path.display());
    }
}

#[test]
fn only_environments_run_commands() {
    // The observer is a process on a tested host, where it runs the user's program and commands.
    let observer = root().join("workloads/definitions/src/observer");
    let dirs = CRATES.iter().map(|(_, dir, ..)| *dir).chain(["harness/cli"]);
    for dir in dirs.filter(|dir| !dir.starts_with("environments/")) {
        for (path, text) in sources(&root().join(dir).join("src")) {
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            let runs = code.contains("process::Command") && !is_test(&path) && !path.starts_with(&observer);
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
    for dir in CRATES.iter().map(|(_, dir, ..)| *dir).chain(["harness/cli"]) {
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

fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().unwrap()
}

fn sources(place: &Path) -> Vec<(PathBuf, String)> {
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

fn is_test(path: &Path) -> bool {
    path.iter().any(|part| part == "tests")
        || path
            .file_stem()
            .is_some_and(|stem| stem.to_string_lossy().ends_with("tests"))
}
