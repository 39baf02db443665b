//! Plans, flags and baselines as people type them, and inputs that must not pass silently.
use crate::common::{Bench, PROGRAM, Ran};
use std::process::Command;

fn bench_with(files: &[(&str, &[u8])]) -> Bench {
    let bench = Bench::new();
    for (name, content) in files {
        std::fs::write(bench.dir.path().join(name), content).unwrap();
    }
    bench
}

#[test]
fn other_spellings_draw_the_same_faults() {
    let plan = b"\xef\xbb\xbfsystem = 'Raft'\r\nfaults = ['Partition', 'kill']\r\n[options]\r\nPre-Vote = true\r\n";
    let bench = bench_with(&[("plan.toml", plan)]);
    let faults = |words: &[&str]| {
        let output = bench.command("run --dry-run --seed 1").args(words).output();
        Ran::of(output.unwrap()).exits(0).out
    };
    let expected = faults(&["--faults", "partition,kill"]);
    assert!(expected.contains("kill"), "{expected}");
    assert_eq!(faults(&["plan.toml"]), expected);
    let typed = [
        "--faults",
        "Partition, KILL",
        "--system",
        "RAFT",
        "--env",
        "Sim",
        "-o",
        "pre-vote = True",
    ];
    assert_eq!(faults(&typed), expected);
    assert_eq!(faults(&["--faults", "None"]), faults(&["--faults", "none"]));
    faults(&[
        "--mutant",
        "Forget-Vote",
        "--fail-on",
        "Hazard, unknown",
        "--targets",
        "Leader, one",
    ]);
    faults(&["--candidate", "/bin/true", "--servers", "Etcd:3"]);
}

#[test]
fn settings_of_random_faults_need_kinds() {
    let files: [(&str, &[u8]); 2] = [("every.toml", b"[faults]\nevery = '2s'"), ("calm.toml", b"seed = 1")];
    let bench = bench_with(&files);
    for flags in [
        "every.toml",
        "calm.toml --every 2s",
        "calm.toml --targets leader",
        "calm.toml --lasting 1s",
    ] {
        let ran = bench.run(&format!("run {flags} --dry-run")).exits(2);
        assert!(ran.err.contains("kinds"), "{}", ran.err);
        bench.run(&format!("run {flags} --dry-run --faults kill")).exits(0);
        bench.run(&format!("run {flags} --dry-run --faults none")).exits(0);
    }
    // A search chooses the kinds itself.
    bench
        .run("search every.toml --env sim --runs 1 --time-limit 5s --seed 1 --no-shrink")
        .exits(0);
}

#[test]
fn a_tilde_is_the_home_directory() {
    let plan = b"[deploy.candidate]\ncommand = './mine'\nfiles = ['~/mine']\n[hosts]\nmounts = ['~/data']";
    let bench = bench_with(&[("plan.toml", plan)]);
    let home = bench_with(&[("mine", b"")]);
    let run = |line: &str| Ran::of(bench.command(line).env("HOME", home.dir.path()).output().unwrap());
    std::fs::create_dir(home.dir.path().join("data")).unwrap();
    run("run plan.toml --dry-run").exits(0);
    run("run --candidate ./mine --file=~/mine --dry-run").exits(0);
    run("run --env sim --faults none --time-limit 1s --store=~/store").exits(0);
    assert!(home.latest("raft").is_dir() && !bench.dir.path().join("~").exists());
}

#[test]
fn a_file_in_another_encoding_gets_its_line() {
    let bench = bench_with(&[("latin.toml", b"\n# Jos\xe9\n")]);
    for line in ["run latin.toml", "run --env sim --baseline latin.toml"] {
        let ran = bench.run(line).exits(2);
        assert!(ran.err.contains("line 2 is not UTF-8"), "{}", ran.err);
    }
}

#[test]
fn unknown_names_in_a_baseline_are_named() {
    let bench = Bench::new();
    bench.run("run --env sim --mutant resume-term --seed 1").exits(1);
    bench.run("baseline add store/raft/latest").exits(0);
    let file = bench.dir.path().join("baseline.toml");
    let stored = std::fs::read_to_string(&file).unwrap();
    let check = |from: &str, to: &str| {
        std::fs::write(&file, stored.replace(from, to)).unwrap();
        bench.run("check store/raft/latest --baseline baseline.toml")
    };
    for (name, typed) in [
        ("\"raft\"", "\"Raft\""),
        ("\"violation\"", "\"Violation\""),
        ("\n", "\r"),
    ] {
        assert!(!check(name, typed).exits(0).err.contains("warning"));
    }
    for (name, typo) in [
        ("reign-per-epoch", "reign_per_epoch"),
        ("raft", "rafd"),
        ("resume-term", "resume"),
    ] {
        let ran = check(name, typo).exits(1);
        assert!(ran.err.contains(&format!("'{typo}'")), "{}", ran.err);
    }
    let ran = check("\n[[", &("\n".repeat(5 << 20) + "[[")).exits(2);
    assert!(ran.err.contains("larger than 4 MB"), "{}", ran.err);
}

#[test]
fn a_run_that_exceeds_the_memory_limit_does_not_start() {
    let bench = Bench::new();
    let mut shell = Command::new("sh");
    shell.args([
        "-c",
        "ulimit -v 2097152 && exec \"$0\" run --env sim --time-limit 1d",
        PROGRAM,
    ]);
    let ran = Ran::of(shell.current_dir(bench.dir.path()).output().unwrap()).exits(2);
    assert!(
        ran.err.contains("--time-limit") && ran.err.contains(" MB)"),
        "{}",
        ran.err
    );
    assert!(!bench.store().exists());
}

#[test]
fn prune_removes_the_folders_of_killed_searches() {
    let bench = Bench::new();
    let [killed, active, foreign] = [".run-killed", ".run-active", ".run-mine"].map(|name| bench.store().join(name));
    for folder in [&killed, &active, &foreign] {
        std::fs::create_dir_all(folder).unwrap();
    }
    let locks = [&killed, &active].map(|run| std::fs::File::create(run.join("splitbrain-search.lock")).unwrap());
    locks[1].lock().unwrap();
    assert!(
        bench
            .run("prune --keep 1 --dry-run")
            .exits(0)
            .out
            .contains(".run-killed")
    );
    assert!(killed.exists());
    bench.run("prune --keep 1").exits(0);
    assert_eq!([killed, active, foreign].map(|run| run.exists()), [false, true, true]);
}

#[test]
fn a_cell_that_could_not_start_runs_again() {
    let bench = bench_with(&[("plan.toml", b"nodes = 3")]);
    let line = "matrix --systems raft --env sim --faults kill --seed 1 --time-limit 10s -- plan.toml";
    bench.run(line).exits(0);
    let plan = bench.dir.path().join("plan.toml");
    let matrix = bench.latest("matrix");
    std::fs::remove_file(matrix.join("cells.jsonl")).unwrap();
    std::fs::remove_file(&plan).unwrap();
    bench.run("matrix --continue store/matrix/latest").exits(4);
    std::fs::write(plan, "nodes = 3").unwrap();
    bench.run("matrix --continue store/matrix/latest").exits(0);
}
