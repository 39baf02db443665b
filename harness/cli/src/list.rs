//! Implements `splitbrain list`: systems, workloads, faults, scenarios, checkers, models, environments, plans and runs.
pub mod systems;

use crate::args::{ListArgs, ListTopic};
use crate::exit::Failure;
use crate::output::{format_terminal_table, print, print_json};
use crate::serve::{RunFilter, RunIndex, RunSummary};
use serde_json::{Value, json};
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_core::plan::Workload;
use splitbrain_core::{FaultKind, Severity};
use splitbrain_experiment::Scenarios;
use splitbrain_experiment::backends::BACKENDS;
use splitbrain_experiment::named_plans::{NAMED_PLANS, NamedPlan};
use splitbrain_linear::models::ModelKind;
use splitbrain_nemesis::InjectionSupport;
use splitbrain_report::text::truncate_text;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;

/// Runs `splitbrain list`.
pub fn list(args: &ListArgs) -> Result<ExitCode, Failure> {
    let all = [
        ListTopic::Systems,
        ListTopic::Workloads,
        ListTopic::Faults,
        ListTopic::Scenarios,
        ListTopic::Checkers,
        ListTopic::Models,
        ListTopic::Environments,
    ];
    let kinds: Vec<ListTopic> = args.what.map_or(all.to_vec(), |what| vec![what]);
    if args.json {
        let mut object = serde_json::Map::new();
        for kind in kinds {
            object.insert(format!("{kind:?}").to_lowercase(), as_json(kind, args)?);
        }
        print_json(&object)?;
    } else if let Some(kind) = args.what {
        print(&format!("{kind:?}\n{}\n", as_text(kind, args)?))?;
    } else {
        print(&index())?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Lists the kinds of entries, each with its command.
fn index() -> String {
    let row = |kind: &ListTopic| {
        let content = match kind {
            ListTopic::Systems => "services, libraries and protocols that can be tested",
            ListTopic::Workloads => "what the leaders are asked to do",
            ListTopic::Faults => "kinds of fault, shapes of partitions and targets",
            ListTopic::Scenarios => "incidents for the scorecard of `test`, and for `run --scenario`",
            ListTopic::Checkers => "what is checked in a history",
            ListTopic::Models => "models for `check --model`",
            ListTopic::Environments => "where the hosts run",
            ListTopic::Plans => "plans that `run` accepts by name",
            ListTopic::Runs => "the runs in the store",
        };
        vec![format!("list {kind:?}").to_lowercase(), content.to_string()]
    };
    let rows = <ListTopic as clap::ValueEnum>::value_variants().iter().map(row);
    let details = ["list system NAME", "promises, options and mutants of one system"].map(String::from);
    format_terminal_table(&["command", "lists"], rows.chain([details.into()]))
}

/// Returns the names and descriptions that `list` prints for `kind`.
fn entries(kind: ListTopic) -> Vec<(String, &'static str)> {
    let entries = match kind {
        ListTopic::Workloads => Workload::ALL.map(|w| (w.name(), w.describe())).to_vec(),
        ListTopic::Faults => FaultKind::ALL.into_iter().map(|k| (k.name(), k.describe())).collect(),
        ListTopic::Checkers => splitbrain_elections::checkers().map(|c| (c.name, c.about)).collect(),
        ListTopic::Models => ModelKind::ALL
            .iter()
            .map(|kind| (kind.name(), kind.description()))
            .collect(),
        ListTopic::Environments => {
            let backends = BACKENDS.iter();
            return backends.map(|b| (b.environment.to_string(), b.description)).collect();
        }
        ListTopic::Systems | ListTopic::Scenarios | ListTopic::Plans | ListTopic::Runs => Vec::new(),
    };
    entries
        .into_iter()
        .map(|(name, text)| (name.to_string(), text))
        .collect()
}

fn as_text(kind: ListTopic, args: &ListArgs) -> Result<String, Failure> {
    let simple = |name: &str| {
        let rows = entries(kind)
            .into_iter()
            .map(|(name, text)| vec![name, text.to_string()]);
        format_terminal_table(&[name, "description"], rows)
    };
    Ok(match kind {
        ListTopic::Systems => systems::systems_as_text(args)?,
        ListTopic::Workloads => simple("workload"),
        ListTopic::Faults => simple("fault") + &fault_details(),
        ListTopic::Scenarios => {
            let scenarios = Scenarios::read(&args.scenarios.folders)?;
            let row = |(name, incident): (&str, &str)| vec![name.to_string(), truncate_text(incident, 400)];
            format_terminal_table(&["scenario", "incident"], scenarios.list().map(row))
                + "`export scenarios` writes their files, and --scenarios DIR adds your own.\n"
        }
        ListTopic::Checkers => simple("checker"),
        ListTopic::Models => simple("model"),
        ListTopic::Environments => simple("environment"),
        ListTopic::Plans => {
            let rows = named_plans()?.into_iter().map(Vec::from);
            format_terminal_table(&["plan", "system", "environment", "description"], rows)
        }
        ListTopic::Runs => {
            let runs = selected_runs(args)?;
            if runs.is_empty() {
                return Ok(format!("no runs in {dir}\n", dir = args.store.display()));
            }
            let head = ["run", "started (UTC)", "system", "verdict", "hazards"];
            // Without a filter, a matrix has only one row.
            let is_grouped = args.filter == Default::default();
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for run in &runs {
                let id = match &run.matrix {
                    Some(matrix) if is_grouped => matrix,
                    _ => &run.id,
                };
                groups.entry(id).or_default().push(run.as_ref());
            }
            let mut rows: Vec<_> = groups.into_iter().map(|(id, runs)| run_row(id, &runs)).collect();
            rows.sort_by(|a, b| a[1].cmp(&b[1]));
            format_terminal_table(&head, rows)
        }
    })
}

fn as_json(kind: ListTopic, args: &ListArgs) -> Result<Value, Failure> {
    Ok(match kind {
        ListTopic::Systems => systems::systems_as_json(args)?,
        ListTopic::Workloads => Workload::ALL
            .iter()
            .map(|w| json!({"name": w.name(), "what": w.describe(), "operations": w.required_operations()}))
            .collect(),
        ListTopic::Plans => {
            let keys = ["name", "system", "environment", "what"];
            let object = |row: [String; 4]| keys.into_iter().zip(row).collect::<Value>();
            named_plans()?.into_iter().map(object).collect()
        }
        ListTopic::Scenarios => Scenarios::read(&args.scenarios.folders)?
            .list()
            .map(|(name, incident)| json!({"name": name, "what": incident}))
            .collect(),
        ListTopic::Runs => selected_runs(args)?.iter().map(|run| json!(**run)).collect(),
        _ => entries(kind)
            .iter()
            .map(|(name, text)| json!({"name": name, "what": text}))
            .collect(),
    })
}

/// Returns a row for each mechanism with which environments inject a kind of fault.
fn mechanism_rows(kind: FaultKind) -> Vec<Vec<String>> {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for backend in BACKENDS {
        let mechanism = match backend.injection_support(kind) {
            InjectionSupport::AllSystems(mechanism) => mechanism.to_string(),
            InjectionSupport::Unsupported(_) => "not supported".to_string(),
            InjectionSupport::RequiresDiskLayer { mechanism, .. } => format!("{mechanism} (own protocols only)"),
        };
        match rows.iter_mut().find(|row| row[2] == mechanism) {
            Some(row) => row[1] += &format!(", {}", backend.environment),
            None => rows.push(vec![kind.name().into(), backend.environment.to_string(), mechanism]),
        }
    }
    rows
}

/// Describes how each environment injects faults. Also lists the kinds of partition and the possible fault targets.
fn fault_details() -> String {
    let rows = FaultKind::without_operation().flat_map(mechanism_rows);
    let shapes = PartitionShape::ALL.map(PartitionShape::name).join(", ");
    format_terminal_table(&["fault", "environments", "mechanism"], rows)
        + &format!(
            "partition shapes: {shapes}\ntargets: {targets}\n",
            targets = Target::TEXT_FORMS
        )
}

/// Returns the name, the system, the environment and the summary of each named plan.
fn named_plans() -> Result<Vec<[String; 4]>, Failure> {
    let row = |named: &NamedPlan| {
        let plan = splitbrain_experiment::plan_file::parse(named.text).map_err(Failure::harness_error)?;
        Ok([
            named.name.into(),
            plan.system,
            plan.environment.to_string(),
            named.summary(),
        ])
    };
    NAMED_PLANS.iter().map(row).collect()
}

/// Returns the runs that the filters accept, with the newest one last.
fn selected_runs(args: &ListArgs) -> Result<Vec<Arc<RunSummary>>, Failure> {
    let runs = RunIndex::new(&args.store).runs().map_err(Failure::harness_error)?;
    let filter = args.filter.to_filter();
    Ok(runs.into_iter().rev().filter(|run| filter.accepts(run)).collect())
}

/// Returns the table row for one run or one matrix. The row of a matrix shows the worst outcome of its runs.
fn run_row(id: &str, runs: &[&RunSummary]) -> Vec<String> {
    let system = match runs {
        [run] => run.system_label(),
        _ => format!("{} runs", runs.len()),
    };
    let worst = RunFilter::OUTCOMES
        .into_iter()
        .rfind(|outcome| runs.iter().any(|run| run.outcome() == *outcome));
    let hazards = runs
        .iter()
        .fold(0, |sum, run| run.anomaly_count(Severity::Hazard).saturating_add(sum));
    let minute = runs[0].started.rsplit_once(':').unwrap_or_default().0;
    [id, minute, &system, worst.unwrap_or_default(), &hazards.to_string()]
        .map(str::to_string)
        .into()
}
