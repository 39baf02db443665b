//! Implements `splitbrain list`: systems, workloads, faults, checkers, models, environments and runs.
pub mod systems;

use crate::args::{ListArgs, Listing};
use crate::backends::BACKENDS;
use crate::exit::Failure;
use crate::output::{print, print_json, table};
use serde_json::{Value, json};
use splitbrain_core::fault::{FaultKind, Grudge, Target};
use splitbrain_core::plan::Workload;
use splitbrain_linear::models::ModelKind;
use splitbrain_nemesis::InjectionSupport;
use splitbrain_runner::run_store;
use std::process::ExitCode;

/// Runs `splitbrain list`.
pub fn list(args: &ListArgs) -> Result<ExitCode, Failure> {
    let all = [
        Listing::Systems,
        Listing::Workloads,
        Listing::Faults,
        Listing::Checkers,
        Listing::Models,
        Listing::Environments,
    ];
    if args.what != Some(Listing::Systems) && (args.verbose || !args.names.is_empty()) {
        return Err(Failure::usage_error(
            "only systems have details: use `list systems --verbose` or `list system NAME`",
        ));
    }
    let kinds: Vec<Listing> = args.what.map_or(all.to_vec(), |what| vec![what]);
    if args.json {
        let mut object = serde_json::Map::new();
        for kind in kinds {
            object.insert(format!("{kind:?}").to_lowercase(), as_json(kind, args)?);
        }
        print_json(&object)?;
    } else {
        for kind in kinds {
            print(&format!("{kind:?}\n{}\n", as_text(kind, args)?))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the names and descriptions that `list` prints for `kind`.
fn entries(kind: Listing) -> Vec<(String, &'static str)> {
    let entries = match kind {
        Listing::Workloads => Workload::ALL.map(|w| (w.name(), w.describe())).to_vec(),
        Listing::Faults => FaultKind::ALL.map(|k| (k.name(), k.describe())).to_vec(),
        Listing::Checkers => splitbrain_elections::CHECKERS
            .iter()
            .map(|c| (c.name, c.about))
            .collect(),
        Listing::Models => ModelKind::ALL
            .iter()
            .map(|kind| (kind.name(), kind.description()))
            .collect(),
        Listing::Environments => {
            let backends = BACKENDS.iter();
            return backends.map(|b| (b.environment.to_string(), b.description)).collect();
        }
        Listing::Systems | Listing::Runs => Vec::new(),
    };
    entries
        .into_iter()
        .map(|(name, text)| (name.to_string(), text))
        .collect()
}

fn as_text(kind: Listing, args: &ListArgs) -> Result<String, Failure> {
    let simple = |name: &str| {
        let rows = entries(kind)
            .into_iter()
            .map(|(name, text)| vec![name, text.to_string()]);
        table(&[name, "description"], rows)
    };
    Ok(match kind {
        Listing::Systems => systems::systems_as_text(args)?,
        Listing::Workloads => simple("workload"),
        Listing::Faults => simple("fault") + &fault_details(),
        Listing::Checkers => simple("checker"),
        Listing::Models => simple("model"),
        Listing::Environments => simple("environment"),
        Listing::Runs => {
            let runs = run_store::list_runs(&args.store).map_err(Failure::harness_error)?;
            if runs.is_empty() {
                return Ok(format!("no runs in {dir}\n", dir = args.store.display()));
            }
            table(&["run", "system", "seed", "verdict"], runs.iter().map(run_row))
        }
    })
}

fn as_json(kind: Listing, args: &ListArgs) -> Result<Value, Failure> {
    Ok(match kind {
        Listing::Systems => systems::systems_as_json(args)?,
        Listing::Workloads => Workload::ALL
            .iter()
            .map(|w| json!({"name": w.name(), "what": w.describe(), "operations": w.operations()}))
            .collect(),
        Listing::Runs => {
            let runs = run_store::list_runs(&args.store).map_err(Failure::harness_error)?;
            let json = |run: &run_store::RunEntry| {
                let header = run.header.as_ref();
                json!({"run": run.id, "system": header.map(|h| &h.plan.system), "seed": header.map(|h| h.seed),
                       "state": format!("{:?}", run.state).to_lowercase(), "verdict": verdict(run)})
            };
            runs.iter().map(json).collect()
        }
        _ => entries(kind)
            .iter()
            .map(|(name, text)| json!({"name": name, "what": text}))
            .collect(),
    })
}

/// Describes how each environment injects faults, and lists all kinds of partitions and all possible targets of faults.
fn fault_details() -> String {
    let mut head = vec!["environment"];
    head.extend(FaultKind::of_environment().map(FaultKind::name));
    let rows = BACKENDS.iter().map(|backend| {
        let cells = FaultKind::of_environment().map(|kind| {
            match splitbrain_nemesis::injection_support(kind, backend.platform) {
                InjectionSupport::AllSystems(mechanism) => mechanism.to_string(),
                InjectionSupport::RequiresDiskLayer { mechanism, .. } => {
                    format!("{mechanism} (own protocols only)")
                }
            }
        });
        std::iter::once(backend.environment.to_string()).chain(cells).collect()
    });
    let shapes = Grudge::ALL.map(Grudge::name).join(", ");
    table(&head, rows)
        + &format!(
            "partition shapes: {shapes}\ntargets: {targets}\n",
            targets = Target::TEXT_FORMS
        )
}

fn run_row(run: &run_store::RunEntry) -> Vec<String> {
    let (system, seed) = run.header.as_ref().map_or(("?".into(), "?".into()), |header| {
        let plan = &header.plan;
        (
            format!("{} in {}", plan.system, plan.environment),
            header.seed.to_string(),
        )
    });
    let state = match run.state {
        run_store::RunStatus::Ended => verdict(run),
        run_store::RunStatus::Running => "running".to_string(),
        run_store::RunStatus::Incomplete => "incomplete".to_string(),
    };
    vec![run.id.clone(), system, seed, state]
}

fn verdict(run: &run_store::RunEntry) -> String {
    let text = std::fs::read_to_string(run.path.join("verdicts.json")).unwrap_or_default();
    let value: Value = serde_json::from_str(&text).unwrap_or_default();
    value["validity"].as_str().unwrap_or("not checked").to_string()
}
