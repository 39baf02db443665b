//! Short runs with etcd, which must be installed from its Debian package.
use crate::common::{Bench, elections, faults, verdict};

#[test]
fn etcd_has_one_leader_per_term() {
    let bench = Bench::new();
    bench
        .run("run --system etcd --time-limit 15s --every 3s --lasting 2s --targets leader --seed 7")
        .exits(0);
    let history = bench.history("etcd");
    assert!(elections(&history) >= 2 && faults(&history) >= 2);
    assert_eq!(
        verdict(&bench.verdicts("etcd"), "leader-per-epoch")["validity"],
        "valid"
    );
}

/// This test requires root, or access to /dev/fuse.
#[test]
fn etcd_keeps_its_promises_with_disk_faults() {
    let bench = Bench::new();
    let script: String = [
        "disk = { full = true }",
        "disk = { sync-delay = \"150ms\" }",
        "unsynced = \"lost\"",
        "unsynced = \"torn\"",
    ]
    .iter()
    .enumerate()
    .map(|(n, what)| {
        let at = 3 * n + 1;
        format!("[[script]]\nat = \"{at}s\"\nlasting = \"1s\"\nfault = \"disk\"\ntarget = \"host:n1\"\n{what}\n")
    })
    .collect();
    let plan = format!("system = \"etcd\"\nenvironment = \"local\"\ntime-limit = \"14s\"\n{script}");
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 3").exits(0);
    assert_eq!(faults(&bench.history("etcd")), 4);
}

#[test]
fn exit_of_a_server_fails_the_run() {
    use std::os::unix::fs::PermissionsExt;
    let bench = Bench::new();
    let fake = bench.dir.path().join("etcd");
    let script = "#!/bin/sh\n[ $1 = --version ] && exec echo 3.5.0\necho garbage; echo no disk for you >&2; exit 3\n";
    std::fs::write(&fake, script).unwrap();
    std::fs::set_permissions(&fake, std::fs::Permissions::from_mode(0o755)).unwrap();
    let ran = bench
        .run(&format!(
            "run --system etcd --time-limit 10s --seed 7 --etcd-bin {}",
            fake.display()
        ))
        .exits(4);
    assert!(
        ran.err.contains("unexpected failure of") && ran.err.contains("etcd") && ran.err.contains('3'),
        "{}",
        ran.err
    );
}

#[test]
fn election_recipe_has_one_token_per_reign() {
    let bench = Bench::new();
    let line = "run --system etcd-election --time-limit 15s --every 3s --lasting 2s --targets leader --ttl 2s --seed 7";
    bench.run(line).exits(0);
    let history = bench.history("etcd-election");
    assert!(elections(&history) >= 2 && faults(&history) >= 2);
    assert_eq!(
        verdict(&bench.verdicts("etcd-election"), "token-per-reign")["validity"],
        "valid"
    );
}

/// Debian's etcd 3.4.23 has the bug etcd-io/etcd 18089, which only a compaction triggers.
#[test]
fn a_watch_from_a_compacted_deletion_omits_it() {
    for (option, code, watches) in [("writers=6", 0, "valid"), ("compact-every=1s", 1, "invalid")] {
        let bench = Bench::new();
        let line = format!("run --system etcd --workload register --faults none --time-limit 5s -o {option}");
        bench.run(&line).exits(code);
        let verdicts = bench.verdicts("etcd");
        assert_eq!(verdict(&verdicts, "watches")["validity"], watches);
        assert_eq!(verdict(&verdicts, "revisions")["validity"], "valid");
        let agreement = verdict(&verdicts, "replica-agreement");
        assert_eq!(agreement["validity"], "valid");
        assert_eq!(agreement.to_string().contains("background writes"), code == 0);
    }
}
