//! Implements `splitbrain mutants`, which measures how many simulated runs are necessary to catch each mutant.
//!
//! A mutant is caught if its expected checker reports it. The guided search and the random faults use the same kinds of
//! fault. Clock faults are omitted, because many promises do not hold after them.
use super::executor::Runs;
use super::session::{Budget, prepare_plan, start_search};
use crate::args::search::{MutantsArgs, StrategyChoice};
use crate::args::{Args, Command};
use crate::exit::{self, Failure};
use crate::output::{print, print_json, table};
use crate::status_line::StatusLine;
use clap::Parser;
use serde::Serialize;
use splitbrain_core::{Environment, FaultKind, Plan, Severity, seed};
use splitbrain_protocols::MutantInfo;
use splitbrain_protocols::registry::{DEFAULT_PROTOCOL, ProtocolKind};
use splitbrain_search::FindingKind;
use splitbrain_search::statistics::{mann_whitney, median};
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

/// Result for one mutant. `--json` prints a list of these structs.
#[derive(Serialize)]
struct Row {
    system: &'static str,
    mutant: &'static str,
    checker: &'static str,
    search: Sample,
    random: Option<Sample>,
    /// P-value of the Mann-Whitney test for a difference between the two samples.
    p: Option<f64>,
}

#[derive(Serialize)]
struct Sample {
    /// Number of runs until the mutant was caught, for each search. `None` if the mutant was missed.
    runs: Vec<Option<u64>>,
    /// Mean duration of a search, in seconds.
    seconds: f64,
}

impl Sample {
    /// Returns the numbers of runs. A miss counts as one run more than the budget.
    fn values(&self, budget: u64) -> Vec<u64> {
        self.runs
            .iter()
            .map(|runs| runs.unwrap_or(budget.saturating_add(1)))
            .collect()
    }

    fn to_text(&self, budget: u64) -> String {
        let (missed, all) = (self.runs.iter().filter(|runs| runs.is_none()).count(), self.runs.len());
        match median(&self.values(budget)) {
            _ if missed == all => "missed".to_string(),
            median if median > budget as f64 => format!("over {budget} ({missed} of {all} missed)"),
            median if missed > 0 => format!("{median} ({missed} of {all} missed)"),
            median => median.to_string(),
        }
    }
}

/// Runs `splitbrain mutants`.
pub fn test_mutants(args: &MutantsArgs) -> Result<ExitCode, Failure> {
    let selected = select(&args.names)?;
    let mut runs = Runs::new(
        &Plan::new(DEFAULT_PROTOCOL.name(), Environment::Sim),
        None,
        Path::new("."),
    )?;
    let (mut progress, mut rows) = (StatusLine::new(args.json), Vec::new());
    for (system, mutant) in &selected {
        progress.update(|| {
            format!(
                "mutant {} of {}: {system}/{}",
                rows.len() + 1,
                selected.len(),
                mutant.name
            )
        });
        let search = measure(system, mutant, StrategyChoice::Guided, args, &mut runs)?;
        let random = (!args.no_random).then(|| measure(system, mutant, StrategyChoice::Random, args, &mut runs));
        let random = random.transpose()?;
        if runs.was_interrupted() {
            break;
        }
        let compared = random.as_ref().filter(|_| args.repeats >= 10);
        let p = compared.map(|random| mann_whitney(&search.values(args.runs), &random.values(args.runs)));
        let (mutant, checker) = (mutant.name, mutant.checker);
        rows.push(Row {
            system,
            mutant,
            checker,
            search,
            random,
            p,
        });
    }
    progress.clear();
    let caught = rows.iter().filter(|row| !row.search.runs.contains(&None)).count();
    if args.json {
        print_json(&rows)?;
    } else {
        let (all, budget) = (rows.len(), args.runs);
        let conclusion = format!("the search caught {caught} of {all} mutants within {budget} runs each");
        print(&format!("{}{conclusion}\n", format_table(&rows, budget)))?;
    }
    Ok(ExitCode::from(match caught == rows.len() {
        _ if runs.was_interrupted() => exit::INTERRUPTED,
        true => 0,
        false => exit::PROMISE_VIOLATED,
    }))
}

fn select(names: &[String]) -> Result<Vec<(&'static str, &'static MutantInfo)>, Failure> {
    let of_protocol =
        |kind: &'static ProtocolKind| kind.definition().mutants.iter().map(|mutant| (kind.name(), mutant));
    let mut all = Vec::from_iter(ProtocolKind::ALL.iter().flat_map(of_protocol));
    let is_named = |name: &String, (system, mutant): &(&str, &MutantInfo)| {
        name == system || name.split_once('/') == Some((system, mutant.name))
    };
    if let Some(name) = names
        .iter()
        .find(|name| !all.iter().any(|mutant| is_named(name, mutant)))
    {
        return Err(Failure::usage_error(format!(
            "unknown protocol or mutant '{name}': expected for example raft or raft/forget-vote; \
             `splitbrain list system raft` shows the mutants of a protocol"
        )));
    }
    all.retain(|mutant| names.is_empty() || names.iter().any(|name| is_named(name, mutant)));
    Ok(all)
}

fn measure(
    system: &str,
    mutant: &MutantInfo,
    strategy: StrategyChoice,
    args: &MutantsArgs,
    runs: &mut Runs,
) -> Result<Sample, Failure> {
    let line = format!(
        "splitbrain search --system {system} --mutant {} {}",
        mutant.name, mutant.arguments
    );
    let Command::Search { flags, .. } = Args::parse_from(line.split_whitespace()).command else {
        unreachable!("the command is `search`");
    };
    let mut plan = prepare_plan(&flags, true)?;
    plan.faults.kinds.retain(|kind| *kind != FaultKind::Clock);
    let severity: Severity = flags.fail_on.min_severity();
    let is_caught = |kind: &FindingKind| kind.checker == mutant.checker && kind.severity >= severity;
    let budget = Budget {
        runs: args.runs,
        time: None,
        stops_at: &is_caught,
    };
    let (began, mut counts) = (Instant::now(), Vec::new());
    for repeat in 0..args.repeats {
        plan.seed = Some(seed::derive_seed(args.seed, &format!("repeat {repeat}")));
        let mut search = start_search(&plan, strategy)?;
        budget.spend(&mut search, runs, &mut |_, _, _, _, _| Ok(()))?;
        let found = search.summary.findings.iter().find(|group| is_caught(&group.kind));
        counts.push(found.map(|group| group.first_run));
    }
    let seconds = began.elapsed().as_secs_f64() / f64::from(args.repeats);
    Ok(Sample { runs: counts, seconds })
}

fn format_table(rows: &[Row], budget: u64) -> String {
    let head = [
        "mutant",
        "checker",
        "search: runs",
        "seconds",
        "random: runs",
        "seconds",
        "p",
    ];
    let cells = |row: &Row| {
        let mut cells = vec![format!("{}/{}", row.system, row.mutant), row.checker.to_string()];
        for sample in [&row.search].into_iter().chain(&row.random) {
            cells.extend([sample.to_text(budget), format!("{:.2}", sample.seconds)]);
        }
        cells.extend(row.p.map(|p| format!("{p:.4}")));
        cells
    };
    let columns = rows.first().map_or(head.len(), |row| cells(row).len());
    table(&head[..columns], rows.iter().map(cells))
}
