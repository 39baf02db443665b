//! Tests of `splitbrain study` in the simulator.
use crate::common::Bench;

/// Returns the cells of the first table row that contains `label`.
fn row<'a>(out: &'a str, label: &str) -> Vec<&'a str> {
    let line = out.lines().find(|line| line.starts_with('│') && line.contains(label));
    line.expect(out).trim_matches('│').split('│').map(str::trim).collect()
}

#[test]
fn message_counts_equal_the_closed_forms() {
    let bench = Bench::new();
    let out = bench.run("study complexity --sizes 3,5,10,50").exits(0).out;
    assert_eq!(row(&out, "n²-1")[4..], ["8", "24", "99", "2499"]);
    assert_eq!(row(&out, "descending")[4..], ["9", "20", "65", "1325"]);
    let page = std::fs::read_to_string(bench.latest("study-complexity").join("report.html")).unwrap();
    assert_eq!(page.matches("<circle").count(), 4 * out.matches("│ sim").count());
}

#[test]
fn only_the_unprotected_storage_accepts_stale_writes() {
    let bench = Bench::new();
    let out = bench
        .run("study fencing -- --env sim --faults pause --targets leader --seed 1")
        .exits(0)
        .out;
    for (label, is_damaged) in [
        (" unfenced storage", true),
        (" fenced storage", false),
        (", STONITH", false),
        ("late", false),
        ("failing", false),
        ("lying", true),
    ] {
        assert_eq!(row(&out, label)[3] != "0", is_damaged, "{label}: {out}");
    }
    assert!(bench.latest("study-fencing").join("lying/latest/report.html").is_file());
}

#[test]
fn invalid_studies_leave_no_folder() {
    let bench = Bench::new();
    for line in [
        "complexity --systems etcd",
        "complexity --env docker",
        "complexity --env local --sizes 50",
        "fencing -- --unfenced",
        "fencing -- --workload register",
    ] {
        bench.run(&format!("study {line}")).exits(2);
    }
    assert!(!bench.store().exists());
}
