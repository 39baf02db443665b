//! Tests of systems that a definition describes.
use crate::common::{Bench, elections, one_large_cluster, verdict};
use splitbrain_core::event::Body;
use splitbrain_core::{Name, Nanos};

const ETCD: &str = include_str!("../../../../workloads/definitions/examples/etcd_gauge.toml");

/// Writes the plan `plan.toml`, in which each fault hits the leader. `head` contains the other keys.
fn write_plan(bench: &Bench, head: &str, faults: &[&str], seconds_apart: usize) {
    let mut plan = format!("time-limit = '{}s'\n{head}\n", faults.len() * seconds_apart + 1);
    for (number, fault) in faults.iter().enumerate() {
        let at = number * seconds_apart + 1;
        let lasting = seconds_apart - 2;
        plan += &format!("[[script]]\nat = '{at}s'\nlasting = '{lasting}s'\nfault = '{fault}'\ntarget = 'leader'\n");
        if *fault == "partition" {
            plan += "shape = 'isolate-one'\n";
        }
    }
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
}

#[test]
fn etcd_as_a_file_sees_the_leaders_of_the_built_in_signal() {
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("etcd.toml"), ETCD).unwrap();
    // A trigger makes the run record the log line from which the built-in system reads its leaders.
    let recorder =
        "[[script]]\nwhen = 'log:became leader at term'\nlasting = '1ms'\nfault = 'pause'\ntarget = 'follower'";
    write_plan(
        &bench,
        &format!("system = 'etcd.toml'\n{recorder}"),
        &["kill", "partition"],
        10,
    );
    bench.run("run plan.toml --seed 1").exits(0);
    let mut logged = Vec::<(Name, Nanos)>::new();
    let mut sampled = Vec::new();
    for event in bench.history("etcd-gauge").events {
        match event.body {
            Body::Logged { host, .. } => logged.push((host, event.time)),
            Body::Elected { host, .. } => sampled.push((host, event.time)),
            _ => {}
        }
    }
    // A loaded machine can have a reign that no sample sees, or that an unreadable page divides.
    assert!(sampled.len() >= 2, "{sampled:?}");
    sampled.dedup_by_key(|(host, _)| *host);
    let mut lines = logged.iter();
    for (host, seen) in &sampled {
        let (_, time) = lines
            .find(|(leader, _)| leader == host)
            .expect("the member has logged its election");
        println!(
            "{host}: the gauge followed the line by {:.3} s",
            seen.as_secs_f64() - time.as_secs_f64()
        );
    }
    assert_eq!(logged.last().unwrap().0, sampled.last().unwrap().0);
}

#[test]
fn a_stored_run_is_checked_and_repeated_without_its_files() {
    let bench = Bench::new();
    let definition = "name = 'mine'\ndescription = 'only one host leads'
        options.winner = { description = 'host that leads', default = 'c1', text = true }
        deploy.candidate = { command = 'sh work', files = ['work'], observe.elected = 'won' }";
    let folder = bench.dir.path().join("shared");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("mine.toml"), definition).unwrap();
    std::fs::write(folder.join("work"), "[ $HOSTNAME != $WINNER ] || echo won; sleep 600").unwrap();
    let leader = || {
        let mut events = bench.history("mine").events.into_iter();
        events.find_map(|event| match event.body {
            Body::Elected { host, .. } => Some(host.to_string()),
            _ => None,
        })
    };
    let short = "--time-limit 1s --seed 1";
    bench
        .run(&format!("matrix --systems shared/mine.toml --faults none {short}"))
        .exits(0);
    bench
        .run(&format!("run --system shared/mine.toml --faults none {short}"))
        .exits(0);
    assert_eq!(leader().as_deref(), Some("c1"));
    std::fs::remove_dir_all(folder).unwrap();
    bench.run("check store/mine/latest").exits(0);
    bench.run("report store/mine/latest").exits(0);
    bench.run("run store/mine/latest/plan.toml -o winner=c2").exits(0);
    assert_eq!(leader().as_deref(), Some("c2"));
}

#[test]
#[ignore = "nightly: needs MongoDB"]
fn mongodb_loses_acknowledged_writes_only_without_a_majority() {
    let _alone = one_large_cluster();
    for (w, summary) in [("1", "were lost"), ("majority", "has all")] {
        let bench = Bench::new();
        let head = format!("system = 'mongodb'\nrate = 10\noptions = {{ w = '{w}', election-timeout = '3s' }}");
        // Writes to a majority are slow during the partition, so most rows come from the time before it.
        let script = "script = [{ at = '7s', lasting = '18s', fault = 'partition', target = 'leader' }]";
        std::fs::write(
            bench.dir.path().join("plan.toml"),
            format!("{head}\ntime-limit = '27s'\n{script}"),
        )
        .unwrap();
        bench.run("run plan.toml --seed 1").exits(0);
        assert!(elections(&bench.history("mongodb")) >= 2);
        let verdicts = bench.verdicts("mongodb");
        let durable = verdict(&verdicts, "durable-writes");
        assert!(durable["summary"].as_str().unwrap().contains(summary), "{durable:#}");
    }
}

#[test]
#[ignore = "nightly: needs controller-runtime and Kubernetes"]
fn an_operator_stops_its_work_when_it_is_cut_off() {
    let _alone = one_large_cluster();
    let bench = Bench::new();
    write_plan(
        &bench,
        "system = 'controller-runtime'\ncandidates = 2",
        &["partition"],
        20,
    );
    bench.run("run plan.toml --seed 1").exits(0);
    let history = bench.history("controller-runtime");
    assert!(elections(&history) >= 2);
    assert_eq!(history.header.versions["heartbeat-operator"], "0.25.3");
}
