use super::*;
use crate::harness::shard::Shard;
use crate::series::baseline::Baseline;
use crate::series::common::groups::Member;
use crate::series::executor::consequences::Consequences;
use crate::{Harness, Scenarios, plan_file};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Environment, FaultKind, Validity};
use splitbrain_search::Observation;

const PLAN: &str = "name = 'mine'\n[deploy]\nfailure-timeout = '2s'\nserver.command = 'true'\n\
                    candidate = { command = 'true', observe = { elected = 'won', work = 'did' } }\n\
                    promises.exclusive-work = 'unless pause'";

fn setting(text: &str) -> (Harness, Setting, Plan, Permission) {
    let harness = Harness::new("unused");
    let written = plan_file::plan_from_text(text).unwrap();
    let plan = harness.prepare_series(&written, true).unwrap();
    let setting = Setting::new(&plan, &*harness.registry.system_of(&plan).unwrap());
    (harness, setting, plan, Permission::of(&written))
}

/// What a run of a scenario shows.
#[derive(Clone, Copy)]
enum Shows {
    Failover(f64),
    Violation(&'static str),
    /// A violation that ends before the first fault.
    Early,
    /// The same, in a run that the end of the scorecard has stopped.
    EarlyAndStopped,
    Unknown,
    /// No leader, and whether the machine was overloaded.
    Leaderless(bool),
    NoEffect,
    Unconfirmed,
    /// A proven hazard, and an unconfirmed one.
    TwoHazards,
}

fn run(plan: &Plan, shows: Shows) -> FinishedRun {
    let mut run = FinishedRun::new(Observation::default(), Consequences::default());
    run.observation.validity = Validity::Valid;
    let has_effect = !matches!(shows, Shows::NoEffect);
    run.effects
        .extend(plan.script.iter().map(|fault| (fault.fault.family(), has_effect)));
    match shows {
        Shows::Failover(seconds) => _ = run.figures.insert("failover max".into(), seconds),
        Shows::Violation(checker) => run.observation.findings.push(Finding {
            kind: FindingKind {
                severity: Severity::Violation,
                checker: checker.into(),
                brief: false,
            },
            title: "two leaders".into(),
            hosts: Vec::new(),
            from: Nanos::ZERO,
            to: Nanos::ZERO,
        }),
        Shows::Early => {
            run = self::run(plan, Shows::Violation("exactly-once"));
            run.before_faults = vec![run.observation.findings[0].kind.clone()];
        }
        Shows::EarlyAndStopped => {
            run = self::run(plan, Shows::Early);
            run.was_cut_short = true;
            run.why_unknown = "the run was aborted".into();
        }
        Shows::Unknown => run.observation.validity = Validity::Unknown,
        Shows::Leaderless(was_overloaded) => {
            run.observation.validity = Validity::Unknown;
            run.lacks_leader = true;
            run.was_overloaded = was_overloaded;
        }
        Shows::NoEffect => {}
        Shows::Unconfirmed => {
            run.observation.validity = Validity::Unknown;
            run.unconfirmed = self::run(plan, Shows::Violation("exclusion")).observation.findings;
        }
        Shows::TwoHazards => {
            run = self::run(plan, Shows::Unconfirmed);
            run.observation.findings = self::run(plan, Shows::Violation("restart")).observation.findings;
            let all = run.unconfirmed.iter_mut().chain(&mut run.observation.findings);
            all.for_each(|finding| finding.kind.severity = Severity::Hazard);
        }
    }
    run
}

/// Executes the scorecard of `leader-crashes`, whose runs show `series`. The run without faults ends last.
fn scorecard(baseline: &str, series: &[Shows], fault_free: Shows) -> Scorecard {
    let (harness, setting, plan, permission) = setting(PLAN);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, baseline).unwrap();
    let options = ScorecardOptions {
        selected: Some(vec!["leader-crashes".into()]),
        baseline: Baseline::read(file.path()).unwrap(),
        ..ScorecardOptions::default()
    };
    let mut card = Card::new(
        &harness.registry,
        &setting,
        &permission,
        &options,
        Shard::WHOLE,
        Severity::Violation,
        false,
    )
    .unwrap();
    let without_faults = card.take(|_| true).unwrap();
    for shows in series {
        let (index, plan) = card.take(|_| true).expect("the row needs another run");
        card.record(index, &plan, &run(&plan, *shows), &setting);
    }
    assert!(card.take_unreported().iter().all(|row| row.anomalies.is_empty()));
    card.record(
        without_faults.0,
        &without_faults.1,
        &run(&without_faults.1, fault_free),
        &setting,
    );
    assert!(
        series.is_empty() || card.take(|_| true).is_none(),
        "the row needs no more runs"
    );
    card.finish(&plan)
}

const FAULT_FREE: Shows = Shows::Failover(0.0);

/// Returns the verdict, the runs and the failure of the row `leader-crashes`.
fn score(baseline: &str, series: &[Shows]) -> (String, u32, bool) {
    let row = scorecard(baseline, series, FAULT_FREE).rows.remove(1);
    (row.verdict(), row.runs, row.fails)
}

#[test]
fn what_needs_no_fault_is_charged_only_to_the_first_row() {
    let verdicts = |baseline, checker| {
        let card = scorecard(baseline, &[Shows::Violation(checker)], Shows::Violation("exactly-once"));
        assert_eq!(card.gaps(), None);
        card.rows
            .iter()
            .map(|row| (row.verdict(), row.fails))
            .collect::<Vec<_>>()
    };
    let row = |verdict: &str, fails| (verdict.to_string(), fails);
    assert_eq!(
        verdicts("", "exactly-once"),
        [row("violation", true), row("unknown", false)]
    );
    assert_eq!(
        verdicts("", "recovery"),
        [row("violation", true), row("violation", true)]
    );
    let older = "[[scenario]]\nname = 'mine'\nscenario = 'leader-crashes'\nanomalies = ['exactly-once violation']";
    assert_eq!(verdicts(older, "exactly-once")[0], row("violation, known", false));
}

#[test]
fn an_unconfirmed_hazard_beside_a_proven_one_costs_no_further_run() {
    assert_eq!(score("", &[Shows::TwoHazards]), ("hazard".into(), 1, false));
}

#[test]
fn a_row_that_is_repeated_is_reported_once() {
    with_whole_card(|mut card, setting, _| {
        let mut reported = Vec::new();
        for shows in [FAULT_FREE, Shows::Unknown, FAULT_FREE] {
            let (index, plan) = card.take(|_| true).unwrap();
            card.record(index, &plan, &run(&plan, shows), setting);
            reported.push(card.take_unreported().iter().map(|row| row.runs).collect::<Vec<_>>());
        }
        assert_eq!(reported, [vec![1], vec![], vec![2]]);
    });
}

#[test]
fn a_finding_before_the_fault_belongs_to_the_first_row() {
    for fault_free in [FAULT_FREE, Shows::Violation("exactly-once")] {
        let card = scorecard("", &[Shows::Early], fault_free);
        let rows: Vec<_> = card.rows.iter().map(|row| (row.verdict(), row.fails)).collect();
        assert_eq!(rows, [("violation".to_string(), true), ("survived".to_string(), false)]);
        let is_borrowed = card.rows[0].command.as_ref().unwrap().contains("leader-crashes");
        assert_eq!(is_borrowed, matches!(fault_free, Shows::Failover(_)));
    }
}

#[test]
fn a_row_that_an_early_violation_has_stopped_is_no_gap() {
    let card = scorecard("", &[Shows::EarlyAndStopped], FAULT_FREE);
    assert!(card.rows[1].is_masked, "{:?}", card.rows[1]);
    assert_eq!(card.gaps(), None);
}

#[test]
fn a_scorecard_without_a_result_for_a_fault_has_a_gap() {
    use Shows::{NoEffect, Unknown};
    let gaps = |series| scorecard("", series, FAULT_FREE).gaps().unwrap_or_default();
    assert_eq!(gaps(&[FAULT_FREE]), "");
    assert!(gaps(&[]).contains("ended before 1 scenario"));
    assert!(gaps(&[Unknown, Unknown]).contains("no verdict"));
    assert!(gaps(&[NoEffect]).contains("no scenario with a fault"));
}

#[test]
fn a_row_fails_if_it_is_new_or_stays_slower() {
    use Shows::{Failover, Leaderless, NoEffect, Unknown, Violation};
    let known = "[[scenario]]\nname = 'mine'\nscenario = 'leader-crashes'\nseconds = [2.0]\n\
                 anomalies = ['recovery violation']";
    let elsewhere = &known.replace("leader-crashes", "leader-freezes");
    let listed = "[[anomaly]]\nsystem = 'candidate'\nchecker = 'exclusion'\nseverity = 'violation'\n";
    for (baseline, series, verdict, runs, fails) in [
        ("", &[Failover(9.0)][..], "survived", 1, false),
        ("", &[Violation("recovery")], "violation", 1, true),
        ("", &[Unknown, Failover(2.0)], "survived", 2, false),
        ("", &[Unknown, Unknown], "unknown", 2, false),
        ("", &[Leaderless(false), Failover(2.0)], "unknown", 2, false),
        ("", &[Leaderless(true), Failover(2.0)], "survived", 2, false),
        ("", &[NoEffect], "not run", 0, false),
        (known, &[Violation("recovery")], "violation, known", 1, false),
        (known, &[Violation("exclusion")], "violation, new", 1, true),
        (elsewhere, &[Violation("recovery")], "violation, new", 1, true),
        (listed, &[Violation("exclusion")], "violation, known", 1, false),
        (
            &format!("{listed}{known}"),
            &[Violation("exclusion")],
            "violation, new",
            1,
            true,
        ),
        (known, &[Failover(2.9)], "survived", 1, false),
        (
            known,
            &[Failover(4.0), Failover(4.0), Failover(2.9)],
            "survived",
            3,
            false,
        ),
        (known, &[Failover(4.0); 3], "survived, slower", 3, true),
    ] {
        assert_eq!(score(baseline, series), (verdict.to_string(), runs, fails));
    }
}

#[test]
fn the_faults_of_the_plan_limit_the_scenarios_unless_they_are_selected() {
    let (harness, setting, _, permission) =
        setting(&format!("faults = {{ kinds = ['kill'], targets = ['one'] }}\n{PLAN}"));
    let names = |selected: Option<&str>| {
        let options = ScorecardOptions {
            selected: selected.map(|name| vec![name.into()]),
            ..ScorecardOptions::default()
        };
        let card = Card::new(
            &harness.registry,
            &setting,
            &permission,
            &options,
            Shard::WHOLE,
            Severity::Violation,
            false,
        );
        card.map(|card| card.cases().map(|case| case.name.clone()).collect::<Vec<_>>())
    };
    let kills = [
        "no-fault",
        "leader-crashes",
        "leader-restarts-quickly",
        "lock-server-fails-over",
        "standby-crashes",
        "leader-fails-after-very-long-reign",
        "servers-restart-in-any-order",
        "main-server-fails-after-very-long-reign",
    ];
    assert_eq!(names(None).unwrap(), kills);
    assert_eq!(names(Some("dns-fails")).unwrap(), ["no-fault", "dns-fails"]);
    // Of the scenarios for one leader, only the two for single processes do not apply.
    let of_one_leader = Scenarios::default()
        .0
        .iter()
        .filter(|scenario| !scenario.is_foreign(&setting.stage) && scenario.name != "steps")
        .count();
    assert_eq!(names(Some("all")).unwrap().len(), of_one_leader - 2);
    assert!(names(Some("dns")).unwrap_err().message().contains("list scenarios"));
    assert!(
        names(Some("dns-fails/x"))
            .unwrap_err()
            .message()
            .contains("unknown choice")
    );
}

#[test]
fn only_its_name_lets_a_scenario_set_the_clock_of_a_machine() {
    let permission = Permission::of(&Plan::new("etcd", Environment::Ssh));
    let clock = ScheduledFault::new(FaultKind::Clock, Nanos::ZERO, Nanos::secs(1));
    let is_refused = |name: &str| {
        permission
            .for_selection(Some(&[name.into()]), "skew")
            .objection(&clock)
            .is_some()
    };
    assert_eq!(
        [
            permission.objection(&clock).is_some(),
            is_refused("all"),
            is_refused("skew")
        ],
        [true, true, false]
    );
}

#[test]
fn an_excuse_counts_only_in_its_scenario() {
    let (harness, _, plan, _) = setting(PLAN);
    let promise = |name| {
        let plan = harness.scenario_plan(&plan, &Scenarios::default(), name).unwrap();
        plan.deploy.promises[&splitbrain_core::Guarantee::ExclusiveWork].to_string()
    };
    assert_eq!(promise("lock-server-forgets"), "unless pause,clock");
    assert_eq!(promise("clocks-differ-greatly"), "unless pause");
}

#[test]
fn a_run_that_doubts_the_step_down_line_is_repeated_after_a_scenario_that_shows_it() {
    let (harness, setting, plan, permission) = setting(PLAN);
    let options = ScorecardOptions {
        selected: Some(vec!["leader-is-isolated".into(), "leader-freezes".into()]),
        ..ScorecardOptions::default()
    };
    let mut card = Card::new(
        &harness.registry,
        &setting,
        &permission,
        &options,
        Shard::WHOLE,
        Severity::Violation,
        false,
    )
    .unwrap();
    let mut last = None;
    for shows in [Shows::Unknown, Shows::Failover(2.0), Shows::Violation("step-down")] {
        let (index, plan) = card.take(Plan::has_episodes).unwrap();
        let mut run = run(&plan, shows);
        run.doubts_signals = matches!(shows, Shows::Unknown);
        run.has_step_down_line = !run.doubts_signals;
        card.record(index, &plan, &run, &setting);
        last = Some(plan);
    }
    let last = last.unwrap();
    let row = card.finish(&plan).rows.remove(1);
    let names = "leader-freezes,leader-is-isolated";
    assert!(row.fails && row.command.unwrap().contains(names));
    let repeated = harness.scenario_plan(
        &Plan {
            seed: last.seed,
            ..plan
        },
        &Scenarios::default(),
        names,
    );
    assert_eq!((last.script.len(), repeated.unwrap()), (2, last));
}

#[test]
fn each_format_shows_an_unconfirmed_finding() {
    let card = scorecard("", &[Shows::Unconfirmed], FAULT_FREE);
    assert!(!card.rows[1].fails && card.gaps().is_some() && card.unexplained().len() == 1);
    let page = splitbrain_report::scorecard::render_html(&card, &|_| None);
    for text in [card.to_markdown(), card.to_junit_xml(), page] {
        assert!(
            text.contains("unconfirmed violation") && text.contains("two leaders"),
            "{text}"
        );
    }
    assert!(card.summary().contains("1 with an unconfirmed violation"));
}

#[test]
fn a_deployment_has_the_grace_period_of_the_plan_or_of_production() {
    for (key, seconds) in [("", 30), ("grace = '2m'", 120)] {
        let (harness, _, plan, _) = setting(&format!("{PLAN}\n{key}"));
        let plan = harness
            .scenario_plan(&plan, &Scenarios::default(), "rolling-deployment")
            .unwrap();
        assert_eq!(plan.script[0].grace, Some(Nanos::secs(seconds)));
        assert!(plan.time_limit > Nanos::secs(3 * seconds));
    }
}

#[test]
fn a_receiver_of_the_work_is_no_lock_server() {
    let mistaken = |command: &str| {
        let stage = setting(&format!(
            "nodes = 2\n{PLAN}\neffects = {{ on = 's2', command = '{command}' }}"
        ))
        .1
        .stage;
        let cases = Scenario::built_in()
            .into_iter()
            .flat_map(|scenario| scenario.cases(&stage).unwrap_or_default());
        cases
            .filter(|case| case.mistaken_receiver(&stage).is_some())
            .map(|case| case.name)
            .collect::<Vec<_>>()
    };
    let expected = ["restarts", "is-down", "freezes", "forgets"].map(|event| format!("lock-server-{event}/effects"));
    assert_eq!(mistaken("cat pages"), expected);
    assert!(mistaken("psql -f rows").is_empty());
}

#[test]
fn errors_of_http_do_not_apply_to_redis() {
    let (_, setting, ..) = setting(
        "[options]\nredis-bin = '/bin/sh'\n[deploy]\nservers = 'redis'\nfailure-timeout = '2s'\n\
         [deploy.candidate]\ncommand = 'sh'\nobserve = { work = 'tick' }",
    );
    let scenarios = Scenarios::default();
    let cases = scenarios
        .0
        .iter()
        .flat_map(|scenario| scenario.cases(&setting.stage))
        .flatten();
    let lacking = cases
        .filter(|case| case.lacks_http(&setting.stage))
        .map(|case| case.name);
    assert_eq!(lacking.collect::<Vec<_>>(), ["lock-server-returns-errors"]);
}

/// Calls `test` with the whole scorecard of a search at real speed.
fn with_whole_card(test: impl FnOnce(Card, &Setting, &Plan)) {
    let (harness, setting, plan, permission) = setting(PLAN);
    let options = ScorecardOptions::default();
    let registry = &harness.registry;
    let fails_from = Severity::Violation;
    let card = Card::new(
        registry,
        &setting,
        &permission,
        &options,
        Shard::WHOLE,
        fails_from,
        false,
    );
    test(card.unwrap(), &setting, &plan);
}

#[test]
fn the_telling_rows_are_first_and_the_deep_ones_are_last() {
    with_whole_card(|mut card, setting, whole_plan| {
        let mut order = Vec::new();
        while let Some((index, plan)) = card.take(|_| true) {
            order.push(card.scenario(index).to_string());
            if !card.entries[index].case.as_ref().unwrap().scenario.deep {
                card.record(index, &plan, &run(&plan, FAULT_FREE), setting);
            }
        }
        assert_eq!(
            order[..6],
            [
                "no-fault",
                "leader-is-isolated",
                "leader-freezes",
                "leader-is-redeployed",
                "lock-server-restarts",
                "leader-crashes"
            ]
        );
        assert_eq!(order.last().unwrap(), "main-server-fails-after-very-long-reign");
        assert_eq!(card.count_rows(), (order.len() - 7, order.len()));
        // The row of the steps has no trial, because these histories have no request.
        let card = card.finish(whole_plan);
        assert!(card.gaps().unwrap().contains("7 scenarios"));
        let summary = card.summary();
        assert!(
            summary.starts_with(&format!("{} scenarios", order.len() + 1)) && summary.contains(", 8 not run"),
            "{summary}"
        );
    });
}

#[test]
fn a_row_whose_protocol_the_program_never_uses_costs_no_run() {
    use splitbrain_core::writes::WriteProtocol::{Http, Postgres};
    let errors = "lock-server-returns-errors";
    let read_only = "lock-server-is-read-only";
    for (protocols, has_unread, dropped) in [
        (vec![Postgres], false, vec![errors]),
        (vec![Http], false, vec![read_only]),
        (vec![Http], true, vec![]),
        (vec![], false, vec![]),
    ] {
        with_whole_card(|mut card, setting, whole_plan| {
            let (index, plan) = card.take(|_| true).unwrap();
            let mut fault_free = run(&plan, FAULT_FREE);
            let waiting = card.waiting_plans().len();
            fault_free.steps.protocols = protocols;
            fault_free
                .steps
                .unread
                .extend(has_unread.then(|| "s1 (TLS)".to_string()));
            card.record(index, &plan, &fault_free, setting);
            assert_eq!(card.waiting_plans().len(), waiting - dropped.len());
            let mut rows = card.finish(whole_plan).rows;
            rows.retain(|row| row.is_inapplicable && row.summary.starts_with("needs a program that uses"));
            assert_eq!(
                rows.iter().map(|row| row.scenario.as_str()).collect::<Vec<_>>(),
                dropped
            );
        });
    }
}

/// Takes the next run for a machine that carries one.
fn next_group(card: &mut Card, setting: &Setting) -> (Vec<Member>, Plan) {
    let mut members = vec![card.take(|_| true).unwrap()];
    let plan = card.fill_group(&mut members, 1, setting, |_| true);
    (members, plan)
}

/// Executes the first five rows, each alone. All but the first one show `shows`.
fn run_first_rows(card: &mut Card, setting: &Setting, shows: Shows) {
    for shows in [FAULT_FREE, shows, shows, shows, shows] {
        let (index, plan) = card.take(|_| true).unwrap();
        card.record(index, &plan, &run(&plan, shows), setting);
    }
    let (teacher, _) = next_group(card, setting);
    assert_eq!(teacher.len(), 1);
}

#[test]
fn a_group_grows_with_the_rows_that_have_survived() {
    for (shows, size) in [(FAULT_FREE, 6), (Shows::Violation("exclusion"), 1)] {
        with_whole_card(|mut card, setting, _| {
            run_first_rows(&mut card, setting, shows);
            assert_eq!(next_group(&mut card, setting).0.len(), size);
        });
    }
}

#[test]
fn after_a_finding_rows_share_a_cluster_only_if_its_start_is_slow() {
    for (start, size) in [(9, 2), (1, 1)] {
        with_whole_card(|mut card, setting, _| {
            run_first_rows(&mut card, setting, FAULT_FREE);
            let (index, plan) = card.take(|_| true).unwrap();
            let mut finding = run(&plan, Shows::Violation("exclusion"));
            finding.has_left_setup = true;
            finding.duration = Duration::from_secs(10);
            finding.speed.real = Nanos::secs(10);
            finding.speed.real_setup = Nanos::secs(start);
            card.record(index, &plan, &finding, setting);
            assert_eq!(next_group(&mut card, setting).0.len(), size);
        });
    }
}

#[test]
fn no_row_of_a_group_repairs_what_an_earlier_one_has_left() {
    with_whole_card(|mut card, setting, _| {
        run_first_rows(&mut card, setting, FAULT_FREE);
        let mut followers = Vec::new();
        while !card.waiting_plans().is_empty() {
            let (members, plan) = next_group(&mut card, setting);
            assert_eq!(plan.await_verdict.len(), members.len() - 1);
            followers.extend(members[1..].iter().map(|(index, _)| card.scenario(*index).to_string()));
        }
        let follows = |name: &str| followers.iter().any(|follower| follower == name);
        assert!(follows("leader-flaps") && follows("leader-restarts-quickly"));
        for name in [
            "rolling-deployment",
            "lock-server-is-down",
            "standby-crashes",
            "lock-server-forgets",
        ] {
            assert!(!follows(name), "{name}");
        }
    });
}

#[test]
fn only_the_row_with_the_finding_of_a_group_gets_a_fresh_cluster() {
    with_whole_card(|mut card, setting, _| {
        run_first_rows(&mut card, setting, FAULT_FREE);
        card.take_unreported();
        let (members, _) = next_group(&mut card, setting);
        let rows: Vec<_> = members.iter().map(|(index, _)| *index).collect();
        let parts = vec![Some(run(&members[0].1, Shows::Failover(2.0))), None];
        card.record_group(members, parts, setting);
        assert_eq!(card.take_unreported()[0].failovers, [2.0]);
        assert!(card.awaits_fresh_runs());
        let mut next = || -> Vec<_> { next_group(&mut card, setting).0.iter().map(|row| row.0).collect() };
        assert_eq!(next(), rows[1..2]);
        assert_eq!(next(), rows[2..5]);
    });
}

#[test]
fn only_an_unconfirmed_finding_that_would_fail_keeps_a_search_from_succeeding() {
    with_whole_card(|mut card, setting, whole_plan| {
        for severity in [Severity::Hazard, Severity::Violation] {
            let (index, plan) = card.take(Plan::has_episodes).unwrap();
            let mut open = run(&plan, Shows::Unconfirmed);
            open.unconfirmed[0].kind.severity = severity;
            let of_group = crate::Unconfirmed {
                kind: open.unconfirmed[0].kind.clone(),
                title: String::new(),
                is_of_group: true,
            };
            assert_eq!(
                card.has_open_failure(whole_plan, &[of_group]),
                severity == Severity::Violation
            );
            card.record(index, &plan, &open, setting);
            assert_eq!(card.has_open_failure(whole_plan, &[]), severity == Severity::Violation);
        }
    });
}

#[test]
fn a_test_ends_if_the_run_without_faults_hides_the_other_rows() {
    let (harness, setting, plan, permission) = setting(PLAN);
    for (ends_if_void, shows, advice) in [
        (true, Shows::Violation("exactly-once"), "fix no-fault first"),
        (true, Shows::Leaderless(false), "no-fault has no verdict"),
        (true, Shows::Leaderless(true), "increase --time"),
        (true, Shows::Unconfirmed, "increase --time"),
        (true, FAULT_FREE, "increase --time"),
        (false, Shows::Violation("exactly-once"), "increase --time"),
    ] {
        let options = ScorecardOptions::default();
        let registry = &harness.registry;
        let fails_from = Severity::Violation;
        let mut card = Card::new(
            registry,
            &setting,
            &permission,
            &options,
            Shard::WHOLE,
            fails_from,
            false,
        )
        .unwrap();
        card.ends_if_void = ends_if_void;
        let (index, fault_free) = card.take(|_| true).unwrap();
        assert_eq!(card.active_rows(), ["no-fault"]);
        card.record(index, &fault_free, &run(&fault_free, shows), &setting);
        assert_eq!(card.end_if_void(), advice.contains("no-fault"));
        assert!(card.finish(&plan).gaps().unwrap().contains(advice));
    }
}

#[test]
fn steps_that_are_hidden_or_asked_for_in_vain_leave_a_gap() {
    const HIDDEN: &str = "traffic of c1 to s1:6379 was not read";
    let trial = "steps/holding/request-is-late/DEL lease";
    for (keys, selected, is_hidden, has_gap) in [
        ("", None, false, false),
        ("", None, true, true),
        ("", Some("steps"), false, true),
        ("", Some(trial), false, true),
        ("", Some("leader-crashes"), true, false),
        ("faults = ['kill']\n", None, true, false),
    ] {
        let (harness, setting, whole_plan, permission) = setting(&format!("{keys}{PLAN}"));
        let options = ScorecardOptions {
            selected: selected.map(|name| vec![name.into()]),
            ..ScorecardOptions::default()
        };
        let registry = &harness.registry;
        let card = Card::new(
            registry,
            &setting,
            &permission,
            &options,
            Shard::WHOLE,
            Severity::Violation,
            false,
        );
        let mut card = card.unwrap();
        while let Some((index, plan)) = card.take(|_| true) {
            let mut run = run(
                &plan,
                if card.scenario(index) == trial {
                    Shows::NoEffect
                } else {
                    FAULT_FREE
                },
            );
            run.steps.hidden = is_hidden.then(|| HIDDEN.into());
            card.record(index, &plan, &run, &setting);
        }
        let card = card.finish(&whole_plan);
        assert_eq!(card.gaps().is_some(), has_gap, "{keys} {selected:?} {is_hidden}");
        let is_named_first = card.unchecked.is_some_and(|text| text.contains(HIDDEN));
        assert_eq!(is_named_first, is_hidden && has_gap);
    }
}
