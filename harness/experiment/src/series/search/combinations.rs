//! Crosses each shape of system with each command and each environment, as far as this needs no hosts.
use super::exploring::Exploring;
use crate::series::common::preparation::Series;
use crate::series::scorecard::conclusion::Conclusion;
use crate::series::scorecard::scoring::Scoring;
use crate::{FailOn, Harness, RunOptions, plan_file};
use crate::{Scenarios, ScorecardOptions, SearchOptions, SearchOutcome};
use splitbrain_core::{History, Plan};
use splitbrain_report::TerminalOptions;

/// Each shape with its keys of `[deploy]`, and a scenario that it must have.
const SHAPES: [(&str, &str); 7] = [
    (
        "candidate.observe = { elected = 'won', deposed = 'lost', work = 'did' }",
        "leader-freezes",
    ),
    (
        "candidate.observe.elected = 'won (?P<key>.)'",
        "rebalance-without-leader",
    ),
    ("holders = 2\ncandidate.observe.elected = 'won'", "two-leaders-crash"),
    ("candidate.observe.job = 'runs (?P<key>.)'", "worker-freezes-in-job"),
    ("effects = { command = 'true', columns = ['job'] }", "standby-crashes"),
    ("client.url = 'redis://{name}:6379'", "leader-dies-unreplicated"),
    (
        "candidate.observe.elected = 'won'\neffects.command = 'true'",
        "leader-freezes",
    ),
];
const COMMANDS: &str = "server.command = 'true'\ncandidate.command = 'true'";
const PROJECT: &str = "compose = { file = 'missing.yaml', candidates = 'app', containers = [
    { host = 'db', service = 'db', role = 'server' },
    { host = 'app-1', service = 'app', role = 'candidate' },
    { host = 'app-2', service = 'app', role = 'candidate' },
    { host = 'app-3', service = 'app', role = 'candidate' }] }";
/// The keys of each environment, at the top of a plan and in `[deploy]`.
const ENVIRONMENTS: [(&str, &str); 3] = [("", COMMANDS), ("environment = 'docker'", COMMANDS), (PROJECT, "")];

/// Prepares the runs of `search` as in the nightly script, and stores the result of its scorecard.
fn search(harness: &Harness, written: &Plan, scenario: &str) -> Result<(), crate::Error> {
    let options = SearchOptions::default();
    let wanted = ScorecardOptions {
        selected: Some(vec!["all".into()]),
        ..ScorecardOptions::default()
    };
    wanted.check(written)?;
    let mut series = Series::prepare(harness, written, options.series())?;
    let hosts = series.hosts()?;
    let mut exploring = Exploring::new(&series, &hosts, &options, &wanted)?;
    for _ in 0..5 {
        let (proposed, _) = exploring.proposals.next(&mut series.search, &hosts.timetable)?;
        harness.registry.resolve(proposed)?;
    }
    assert!(exploring.scoring.is_some());
    let outcome = SearchOutcome::new(&series.plan);
    let card = Some(Scoring::new(&series, &hosts, &wanted)?.card);
    let result = Conclusion::new(&series, &wanted, outcome, card, Vec::new()).finish(&series);
    assert_eq!(result.outcome.save_error, None);
    let card = result.scorecard.expect("the search has a scorecard");
    let (applying, others): (Vec<_>, Vec<_>) = card
        .rows
        .iter()
        .filter(|row| row.scenario != "steps")
        .partition(|row| row.summary == "the search has ended before it");
    assert!(applying[0].is_fault_free && applying.iter().any(|row| row.scenario == scenario));
    assert!(
        others
            .iter()
            .all(|row| row.is_inapplicable && row.summary.starts_with("needs ")),
        "{others:#?}"
    );
    let latest = harness.store.join("searches/latest");
    harness
        .add_to_baseline(&harness.store.join("baseline.toml"), &[latest])
        .map(drop)
}

fn use_in_each_command(text: &str, scenario: &str) -> Result<(), crate::Error> {
    let store = tempfile::tempdir().unwrap();
    let harness = Harness::new(store.path());
    let plan = plan_file::plan_from_text(text)?;
    harness.prepare(&plan, RunOptions::default())?;
    search(&harness, &plan, scenario)?;
    for name in ["no-fault", scenario] {
        let row = harness.scenario_plan(&plan, &Scenarios::default(), name)?;
        // `--repeat` and `shrink` start from the plan that the run of a row has stored.
        let stored = plan_file::plan_from_text(&plan_file::to_toml(&row))?;
        let header = harness
            .registry
            .resolve(harness.prepare_series(&stored, false)?)?
            .header;
        let history = History {
            header,
            events: Vec::new(),
            partial_line_bytes: 0,
        };
        let run = harness.judge(history, store.path());
        let reports = [
            run.terminal_report(TerminalOptions::new(100)),
            run.markdown_report(),
            run.html_report(),
        ];
        assert!(reports.iter().all(|report| report.contains("No verdict")));
        assert!(run.junit_report(&FailOn::default()).contains("<testcase"));
    }
    Ok(())
}

#[test]
fn each_command_accepts_each_shape_that_run_accepts() {
    let mut refusals = Vec::new();
    for (shape, scenario) in SHAPES {
        for (top, programs) in ENVIRONMENTS {
            let text = format!("{top}\n[deploy]\nfailure-timeout = '2s'\n{programs}\n{shape}");
            refusals.extend(
                use_in_each_command(&text, scenario)
                    .err()
                    .map(|error| format!("{text}\n=> {error}")),
            );
        }
    }
    assert!(refusals.is_empty(), "{}", refusals.join("\n\n"));
}
