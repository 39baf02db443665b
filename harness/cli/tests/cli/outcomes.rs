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
fn a_hazard_gets_one_line_unless_it_fails_the_run_or_details_are_wanted() {
    let [run, _] = commands(OUTCOMES[1].2);
    let bench = Bench::new();
    let out = bench.run(&format!("{run} --time-limit 2m")).exits(0).out;
    for part in ["◆ hazard of exclusion: ", "fault 1 isolate-one", " in epoch 1\n"] {
        assert_eq!(out.matches(part).count(), 1, "{part}: {out}");
    }
    assert!(out.lines().count() <= 25 && !out.contains("report.html#a"), "{out}");
    for (flag, code, has_table) in [("--fail-on hazard", 1, false), ("-v", 0, true)] {
        let out = bench.run(&format!("check store/raft/latest {flag}")).exits(code).out;
        assert!(out.contains("\n   1. ") && out.contains("report.html#a1\n"), "{out}");
        assert_eq!(out.contains("│ leader-per-epoch"), has_table, "{out}");
    }
}

#[test]
fn a_valid_run_prints_its_timeline_once() {
    for (flag, in_result) in [("", true), ("-v", false)] {
        let ran = Bench::new().run(&format!("run --env sim --seed 1 {flag}")).exits(0);
        assert_eq!(
            [&ran.out, &ran.err].map(|text| text.contains("kill n2")),
            [in_result, !in_result]
        );
        assert!(
            ran.out.contains("failover after") && (ran.out.lines().count() <= 25) == in_result,
            "{}",
            ran.out
        );
    }
}

/// The history of this run has no votes. They come from a repetition of the simulation.
#[test]
fn a_double_vote_is_one_finding_with_its_cause() {
    let bench = Bench::new();
    let out = bench.run("run forget-vote --seed 10").exits(1).out;
    let steps = [
        "n3 voted for n4",
        "n3 was killed",
        "n3 was restarted",
        "n3 voted again",
        "n2 led in epoch 21",
    ];
    assert!(steps.map(|step| out.find(step).expect(step)).is_sorted(), "{out}");
    assert_eq!(out.matches('▲').count(), 1, "{out}");

    let result = bench.verdicts("forget-vote");
    let [finding] = &result["findings"].as_array().unwrap()[..] else {
        panic!("{}", result["findings"])
    };
    let verdicts = result["verdicts"].as_array().unwrap().iter();
    let listed: usize = verdicts.map(|v| v["anomalies"].as_array().unwrap().len()).sum();
    let folded = finding["folded"].as_array().unwrap().len();
    assert_eq!(
        finding["first"],
        serde_json::json!({"checker": "leader-per-epoch", "index": 0})
    );
    assert!(folded > 3 && folded == listed - 1);
    let junit = std::fs::read_to_string(bench.latest("forget-vote").join("junit.xml")).unwrap();
    // Each of these anomalies is in the output of its test case, and a violation also in the failure.
    assert!(
        junit
            .matches("Part of finding 1, the violation of leader-per-epoch")
            .count()
            >= folded
    );

    // Votes of another simulation would prove nothing about this history.
    let file = bench.latest("forget-vote").join("history.jsonl.zst");
    let history = std::io::read_to_string(splitbrain_runner::run_store::open_decompressed(&file).unwrap()).unwrap();
    std::fs::write(
        bench.dir.path().join("other"),
        history.replace("\"seed\":10", "\"seed\":11"),
    )
    .unwrap();
    let out = bench.run("check other").exits(1).out;
    assert!(out.contains("n2 led in epoch 21") && !out.contains("voted"), "{out}");
}

#[test]
fn short_help_has_the_common_flags_and_long_help_has_all() {
    let bench = Bench::new();
    for command in ["run", "search"] {
        let [short, long] = ["-h", "--help"].map(|flag| bench.run(&format!("{command} {flag}")).exits(0).out);
        let flags = short
            .lines()
            .filter(|line| line.starts_with("      --") || line.starts_with("  -"));
        assert!(
            (10..=14).contains(&flags.count()) && short.contains("--seed"),
            "{short}"
        );
        assert!(!short.contains("--stonith") && long.contains("--stonith") && long.contains("\nFaults:\n"));
    }
}

#[test]
fn the_help_has_each_command_in_one_group() {
    let reference = include_str!("../../reference/commands.md").lines();
    let mut all: Vec<_> = reference
        .filter_map(|line| line.strip_prefix("## "))
        .filter(|name| name.chars().all(|letter| letter.is_ascii_lowercase()))
        .collect();
    all.sort();
    for word in ["-h", "--help", "help"] {
        let help = Bench::new().run(word).exits(0).out;
        let (_, list) = help.split_once("Start here:").expect(&help);
        let lines = list.lines().take_while(|line| *line != "Options:");
        let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut grouped: Vec<_> = names.filter(|name| !name.is_empty()).collect();
        assert_eq!(grouped[..5], ["init", "test", "run", "list", "doctor"]);
        grouped.sort();
        assert_eq!(grouped, all);
    }
}

#[test]
fn test_reads_the_default_plan_or_points_to_init() {
    let bench = Bench::new();
    let refuses = |line: &str, expected: &str| {
        let error = bench.run(line).exits(2).err;
        assert!(error.contains(expected), "{line}: {error}");
    };
    refuses("test", "splitbrain init ");
    assert!(!bench.store().exists());
    std::fs::write(bench.dir.path().join("splitbrain.toml"), "wrong").unwrap();
    refuses("test", "invalid plan splitbrain.toml");
    refuses("test other.toml", "failed to read the plan other.toml");
    refuses("test --system raft --env sim", "needs real hosts");
    refuses("test --no-shrink", "unexpected argument");
    let help = bench.run("test --help").exits(0).out;
    assert!(help.contains("--speed") && !help.contains("--mutant"), "{help}");
}

#[test]
fn a_series_does_not_offer_the_flags_of_a_single_run() {
    let bench = Bench::new();
    for command in ["search", "sweep", "bisect --versions 1,2"] {
        let help = bench.run(&format!("{command} --help")).exits(0).out;
        let (offered, refused) = help.split_once("This command refuses").unwrap_or((&help, ""));
        for flag in ["--pcap", "--stop-on"] {
            assert!(!offered.contains(flag) && refused.contains(flag), "{flag}: {help}");
        }
        let error = bench.run(&format!("{command} --pcap")).exits(2).err;
        assert!(error.contains("needs a single run"), "{error}");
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
    let out = bench.run(&format!("check {sample} -v")).exits(0).out;
    assert_eq!(out.matches("s  leader c2 in epoch 1").count(), 2, "{out}");

    let history =
        std::io::read_to_string(splitbrain_runner::run_store::open_decompressed(sample.as_ref()).unwrap()).unwrap();
    let on_two_hosts = history.replacen(
        r#""elected","value":{"host":"c2""#,
        r#""elected","value":{"host":"c1""#,
        1,
    );
    std::fs::write(bench.dir.path().join("history.jsonl"), on_two_hosts).unwrap();
    let out = bench.run("check history.jsonl -v").exits(1).out;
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

#[test]
fn the_debug_log_is_printed_on_request_and_kept_after_a_failure() {
    let bench = Bench::new();
    let line = "run --env sim --faults kill --time-limit 10s --seed 1";
    let step = "fault 1, Invoke: kill";
    let stored = || std::fs::read_to_string(bench.latest("raft").join("debug.log"));
    assert!(bench.run(&format!("{line} -vv")).exits(0).err.contains(step));
    assert!(stored().is_err());
    assert!(
        !bench
            .run(&format!("{line} --sabotage kill"))
            .exits(4)
            .err
            .contains(step)
    );
    assert!(stored().unwrap().contains(step), "{:?}", stored());
    let output = bench.command(line).env("SPLITBRAIN_LOG", "debug").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains(step));
}
