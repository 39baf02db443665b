//! Checks that all outputs show the same verdict, and that `--fail-on` selects the exit code.
use crate::common::Bench;
use crate::common::outcomes::{OUTCOMES, commands};

#[test]
fn all_outputs_show_the_same_verdict() {
    for (verdict, code, flags) in OUTCOMES {
        let bench = Bench::new();
        let [run, matrix] = commands(flags);
        let file = |name, file| std::fs::read_to_string(bench.latest(name).join(file)).unwrap();
        let contains = |text: String, part: String| assert!(text.contains(&part), "no '{part}' in {text}");
        contains(bench.run(&run).exits(code).out, format!(" {verdict}: "));
        contains(
            bench.run("check store/raft/latest").exits(code).out,
            format!(" {verdict}: "),
        );
        contains(bench.run("list runs").out, format!(" {verdict} "));
        assert_eq!(bench.verdicts("raft")["validity"], verdict);
        contains(file("raft", "report.html"), format!(" {verdict}: raft, seed 1"));
        contains(
            file("raft", "report.html").to_lowercase(),
            format!(">{verdict}</span></h1>"),
        );
        contains(
            file("raft", "junit.xml"),
            format!("name=\"verdict\" value=\"{verdict}\""),
        );
        contains(bench.run(&matrix).exits(code).out, format!("1 run: 1 {verdict}."));
        contains(file("matrix", "index.html"), format!(" {verdict}: matrix"));
    }
}

#[test]
fn fail_on_selects_the_exit_code() {
    for (fail_on, codes) in [("violation,hazard", [0, 1, 1, 3]), ("unknown", [0, 0, 1, 1])] {
        for ((_, _, flags), code) in OUTCOMES.into_iter().zip(codes) {
            let bench = Bench::new();
            for command in commands(&format!("--fail-on {fail_on} {flags}")) {
                bench.run(&command).exits(code);
            }
            bench
                .run(&format!("check store/raft/latest --fail-on {fail_on}"))
                .exits(code);
        }
    }
}

#[test]
fn terminal_shows_faults_leaders_and_three_anomalies() {
    let [run, _] = commands(OUTCOMES[1].2);
    let out = Bench::new().run(&format!("{run} --time-limit 2m")).exits(0).out;
    for (part, count) in [
        ("hazard of ", 3),
        ("  hosts: ", 3),
        ("  faults: ", 3),
        ("  evidence: ", 6),
        ("report.html#a", 3),
        (" more anomalies\n", 1),
        ("fault 1 isolate-one", 1),
        (" in epoch 1\n", 1),
    ] {
        assert_eq!(out.matches(part).count(), count, "{part}: {out}");
    }
}

/// The history is from Curator 5.9.0 (`LeaderLatch`). Its leader c2 loses its connection, and then leads again with the
/// same session and znode.
#[test]
fn one_process_may_lead_twice_with_one_token() {
    let sample = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../checkers/samples/curator-latch.jsonl.zst"
    );
    let bench = Bench::new();
    let out = bench.run(&format!("check {sample}")).exits(0).out;
    assert_eq!(out.matches("s  leader c2 in epoch 1").count(), 2, "{out}");

    let history =
        std::io::read_to_string(splitbrain_runner::run_store::open_decompressed(sample.as_ref()).unwrap()).unwrap();
    let on_two_hosts = history.replacen(
        r#""elected","value":{"host":"c2""#,
        r#""elected","value":{"host":"c1""#,
        1,
    );
    std::fs::write(bench.dir.path().join("history.jsonl"), on_two_hosts).unwrap();
    let out = bench.run("check history.jsonl").exits(1).out;
    assert!(out.contains("c1 and c2 both had token 1"), "{out}");
}

#[test]
fn an_unreached_rate_is_reported() {
    for (rate, is_reached) in [(20, true), (5000, false)] {
        let out = Bench::new()
            .run(&format!("run --env sim --rate {rate} --seed 1 --json"))
            .exits(0)
            .out;
        assert_eq!(out.contains(&format!("of {rate} operations/s")), !is_reached);
    }
}

#[test]
fn the_report_of_a_large_cluster_lists_all_faults() {
    let bench = Bench::new();
    bench.run("run --env sim --nodes 50 --faults partition --shapes majorities-ring --every 2s --lasting 1s --seed 1");
    let report = std::fs::read_to_string(bench.latest("raft").join("report.html")).unwrap();
    assert!((1..=5).all(|fault| report.contains(&format!("<tr id=\"f{fault}\""))));
}
