//! Tests of `corpus`: two real entries, and entries for the versions of a script.
use crate::bisect::{bench_with_versions, run};
use crate::common::{Bench, one_large_cluster};
use serde_json::{Value, json};

/// Runs an embedded entry, and returns its result.
fn reproduce(arguments: &str) -> Value {
    let ran = Bench::new().run(&format!("corpus run {arguments} --json")).exits(0);
    serde_json::from_str::<Value>(&ran.out).unwrap()["entries"][0].take()
}

#[test]
fn only_the_old_pysyncobj_forgets_its_term() {
    let result = reproduce("pysyncobj-forgets-term --runs 1");
    assert_eq!(result["fixed"]["other_violations"], 0, "{result:#}");
}

#[test]
#[ignore = "nightly: needs Kubernetes"]
fn the_python_client_of_kubernetes_ignores_its_deadline() {
    let _one = one_large_cluster();
    assert_eq!(reproduce("k8s-python-ignores-deadline --runs 1")["affected"]["hits"], 1);
}

/// Writes an entry for the script. `anomaly` contains the keys of `[[anomaly]]`.
fn add_entry(bench: &Bench, name: &str, number: u32, [affected, fixed]: [&str; 2], anomaly: &str) {
    let text = format!(
        "kind = 'bug'\nnumber = {number}\ntitle = 't'\nfault = 'f'\nresult = 'r'\npromise = 'p'\nsource = 's'
        affected = {{ system = 'toy.toml@{affected}', version = 'old' }}
        fixed = {{ system = 'toy.toml@{fixed}', version = 'new' }}
        anomaly = [{{ {anomaly} }}]
        plan = {{ candidates = 2, time-limit = '1s' }}"
    );
    let folder = bench.dir.path().join("entries");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join(format!("{name}.toml")), text).unwrap();
}

const ANOMALY: &str = "checker = 'leader-per-epoch', severity = 'violation'";

#[test]
#[ignore = "nightly: takes two minutes"]
fn a_run_counts_only_if_it_meets_all_conditions() {
    let bench = bench_with_versions();
    let narrow = |keys| format!("{ANOMALY}, {keys}");
    let differs = (1, "differs");
    let versions = ["1.1", "1.4"];
    for (versions, anomaly, (code, result)) in [
        (
            versions,
            narrow("text = 'epoch 1', log = 'won term 1'"),
            (0, "as-recorded"),
        ),
        (versions, narrow("text = 'epoch 2'"), differs),
        (versions, narrow("log = 'won term 2'"), differs),
        (versions, narrow("faults = ['kill']"), differs),
        (versions, narrow("lasting = '1h'"), differs),
        (versions, ANOMALY.replace("violation", "hazard"), differs),
        (["1.1", "1.2"], ANOMALY.to_string(), differs),
        (["1.1", "1.3"], ANOMALY.to_string(), (3, "unknown")),
    ] {
        add_entry(&bench, "toy", 1, versions, &anomaly);
        let out = run(&bench, "corpus run --entries entries --runs 1 --json")
            .exits(code)
            .out;
        let entry = &serde_json::from_str::<Value>(&out).unwrap()["entries"][0];
        assert_eq!(entry["result"], result, "{anomaly}: {entry:#}");
    }
}

#[test]
fn a_blind_search_rejects_another_cause_and_keeps_its_runs() {
    let bench = bench_with_versions();
    add_entry(
        &bench,
        "other",
        2,
        ["1.1", "1.4"],
        &format!("{ANOMALY}, log = 'won term 2'"),
    );
    add_entry(&bench, "toy", 3, ["1.1", "1.4"], ANOMALY);
    let search = |name, code| {
        let line = format!("corpus search {name} --entries entries --time 3s --jobs 1 --seed 1 --json");
        serde_json::from_str::<Value>(&run(&bench, &line).exits(code).out).unwrap()
    };
    let (other, toy) = std::thread::scope(|scope| {
        let other = scope.spawn(|| search("other", 1));
        let toy = search("toy", 0);
        (other.join().unwrap(), toy)
    });
    assert_eq!(other["total"], json!({ "found": 0, "entries": 1 }));
    assert_eq!(other["set_aside"]["entries"], 0);
    assert_eq!(toy["set_aside"], json!({ "found": 1, "entries": 1 }));
    for folder in [&other["entries"][0]["rejected"][0], &toy["entries"][0]["run"]] {
        run(&bench, &format!("check {}", folder.as_str().unwrap())).exits(1);
    }
}

#[test]
fn entries_are_listed_and_invalid_ones_are_refused() {
    let bench = bench_with_versions();
    let listed = run(&bench, "corpus list --only set-aside").exits(0).out;
    assert!(listed.contains("zookeeper-lost-sync") && !listed.contains("etcd-lost-lock-call"));
    let plan = run(&bench, "corpus show redlock-restart --plan").exits(0).out;
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    run(&bench, "run plan.toml --dry-run").exits(0);
    add_entry(&bench, "toy", 1, ["1.1", "1.4"], &ANOMALY.replace("epoch", "epic"));
    for (line, expected) in [
        ("corpus show 999", "unknown entry '999'"),
        ("corpus --entries cache", "it has no entries"),
        ("corpus run --entries entries", "invalid entry toy: "),
        ("corpus search --entries entries --only limits", "has no entries"),
    ] {
        let error = run(&bench, line).exits(2).err;
        assert!(error.contains(expected), "{line}: {error}");
    }
}
