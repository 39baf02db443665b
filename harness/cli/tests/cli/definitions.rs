//! Tests of definitions that start no host.
use crate::common::Bench;
use splitbrain_core::Nanos;
use splitbrain_experiment::flags::replay_command;
use splitbrain_experiment::plan_file::{complete, parse, plan_from_file, to_toml};

const MINE: &str = "name = 'mine'\ndescription = 'my worker'\nfailure-timeout = 'ttl'
options.ttl = { description = 'time to live', default = '5s' }
promises.exclusion = { holds = 'unless pause', source = 'my manual' }
deploy.candidate = { command = 'sh work', files = ['work'], observe.elected = 'won' }";

/// Returns a bench with the definition `shared/Mine.toml`.
fn bench() -> Bench {
    let bench = Bench::new();
    let folder = bench.dir.path().join("shared");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("Mine.toml"), MINE).unwrap();
    std::fs::write(folder.join("work"), "").unwrap();
    bench
}

#[test]
fn a_file_is_listed_like_a_built_in_system() {
    let listed = bench().run("list system shared/Mine.toml").exits(0).out;
    for words in ["mine: my worker", "my manual", "time to live"] {
        assert!(listed.contains(words), "{listed}");
    }
}

#[test]
fn a_plan_finds_the_file_beside_it_and_then_no_longer_needs_it() {
    let bench = bench();
    let folder = bench.dir.path().join("shared");
    let text = "system = 'Mine.toml'\noptions.ttl = '10s'\nfaults = { kinds = ['kill'], lasting = '1s' }";
    std::fs::write(folder.join("plan.toml"), text).unwrap();
    let plan = plan_from_file(&folder.join("plan.toml")).unwrap();
    assert_eq!([&plan.system, &plan.name], ["mine", "mine"]);
    assert_eq!([plan.faults.every, plan.faults.lasting], [40, 1].map(Nanos::secs));
    assert_eq!(plan.deploy.candidate.files, [folder.join("work").display().to_string()]);
    assert_eq!(replay_command(&plan, 7, None), "splitbrain run plan.toml --seed 7");
    std::fs::remove_file(folder.join("Mine.toml")).unwrap();
    let mut stored = parse(&to_toml(&plan)).unwrap();
    assert_eq!(complete(stored.clone()).unwrap(), plan);
    stored.options.insert("ttl".into(), "2s".into());
    assert_eq!(complete(stored).unwrap().deploy.failure_timeout, Some(Nanos::secs(2)));
}

#[test]
fn a_shipped_definition_is_repeated_by_its_name() {
    let replay = |text| replay_command(&complete(parse(text).unwrap()).unwrap(), 7, None);
    let command = replay("system = 'MongoDB'\noptions.w = 1");
    assert!(
        command.contains("--system mongodb") && command.ends_with("-o w=1 --seed 7"),
        "{command}"
    );
    let command = replay("system = 'controller-runtime'\ndeploy.servers = 'kubernetes:2'");
    assert!(
        command.contains("--servers kubernetes:2") && !command.contains("--candidate"),
        "{command}"
    );
    let command = replay("system = 'mongodb'\ndeploy.promises.exclusion = 'always'");
    assert_eq!(command, "splitbrain run plan.toml --seed 7");
}

#[test]
fn each_exported_definition_loads_from_its_file() {
    let bench = Bench::new();
    let files = bench.run("export definitions").exits(0).out;
    let shipped = splitbrain_systems::defined::DefinedSystem::shipped();
    assert_eq!(files.lines().count(), shipped.len(), "{files}");
    for file in files.lines() {
        let name = std::path::Path::new(file).file_stem().unwrap().to_str().unwrap();
        let listed = bench.run(&format!("list system {file}")).exits(0).out;
        assert!(listed.contains(&format!("{name}: ")), "{listed}");
    }
}

#[test]
fn wrong_input_is_refused_with_a_remedy() {
    let bench = bench();
    std::fs::write(bench.dir.path().join("plan.toml"), "system = 'raft'").unwrap();
    for (flags, expected) in [
        ("--system ./none.toml", "export definitions"),
        ("--system plan.toml", "man definitions"),
        (
            "--system shared/Mine.toml -o tll=1s",
            "unknown option 'tll' for mine: did you mean 'ttl'? expected one of ttl",
        ),
        ("--system shared/Mine.toml -o ttl=soon", "expected a positive time"),
        (
            "--system shared/Mine.toml --failure-timeout 1s",
            "--failure-timeout has no effect",
        ),
        ("--system shared/Mine.toml --servers etcd", "does not support --servers"),
        ("--system shared/Mine.toml --env sim", "use --env local"),
        ("--system mongodb -o w=2", "expected majority or 1"),
    ] {
        let error = bench.run(&format!("run {flags}")).exits(2).err;
        assert!(error.contains(expected), "{flags}: {error}");
    }
    let mut without_programs = bench.command("run --system mongodb");
    let ran = crate::common::Ran::of(without_programs.env("SPLITBRAIN_CACHE", "empty").output().unwrap());
    assert!(ran.exits(2).err.contains("--fetch installs all programs of mongodb"));
}

#[test]
fn a_word_in_the_command_of_a_definition_is_no_file_of_the_user() {
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("corosync.conf"), "").unwrap();
    let ran = bench.run("run --system pacemaker");
    let is_refused_for_another_reason = ran.err.contains("error: ") && !ran.err.contains("not uploaded");
    assert!(is_refused_for_another_reason, "{}", ran.err);
}
