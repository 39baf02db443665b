//! Implements `splitbrain mutants`, which measures how many simulated runs are necessary to catch each mutant.
//!
//! A mutant is a protocol with a planted bug. The mutant is caught when the checker that should detect this bug reports
//! an anomaly. The command compares the guided search with random fault injection. Both strategies use the same kinds
//! of fault. Clock faults are omitted, because many promises do not hold with skewed clocks.
use super::baseline::{self, MutantSearchResults};
use super::executor::RunExecutor;
use super::session::{Budget, prepare_plan, start_search};
use super::shrink::shrink_without_saving;
use crate::args::search::{MutantsArgs, StrategyChoice};
use crate::args::{Args, Command};
use crate::exit::{self, Failure};
use crate::output::{format_terminal_table, print, print_json};
use crate::status_line::StatusLine;
use clap::Parser;
use serde::Serialize;
use splitbrain_core::time::format_exact;
use splitbrain_core::{Environment, FaultKind, Plan, Severity, seed};
use splitbrain_protocols::MutantInfo;
use splitbrain_protocols::registry::{DEFAULT_PROTOCOL, ProtocolKind};
use splitbrain_report::study::{MutantRuns, mutants_page};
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
    search: MutantSearchResults,
    random: Option<MutantSearchResults>,
    /// P-value of the Mann-Whitney test for a difference between the two samples.
    p: Option<f64>,
    minimal: Option<Shrunk>,
}

/// Minimal fault schedule, shrunk from the first run that caught the mutant.
#[derive(Serialize)]
struct Shrunk {
    faults: Vec<String>,
    time_limit: String,
    /// Duration of the shrinking, in seconds.
    seconds: f64,
}

impl MutantSearchResults {
    /// Returns how many runs each search needed to find the planted bug. A search that did not catch the mutant within
    /// the given budget counts as `budget + 1`.
    fn values(&self, budget: u64) -> Vec<u64> {
        let value = |runs: &Option<u64>| runs.unwrap_or(u64::MAX).min(budget.saturating_add(1));
        self.runs.iter().map(value).collect()
    }

    fn to_text(&self) -> String {
        let (missed, all) = (self.runs.iter().filter(|runs| runs.is_none()).count(), self.runs.len());
        match median(&self.values(self.budget)) {
            _ if missed == all => "missed".to_string(),
            _ if 2 * missed >= all => format!("over {} ({missed} of {all} missed)", self.budget),
            median if missed > 0 => format!("{median} ({missed} of {all} missed)"),
            median => median.to_string(),
        }
    }
}

/// Runs `splitbrain mutants`.
pub fn test_mutants(args: &MutantsArgs) -> Result<ExitCode, Failure> {
    let selected = select(&args.names)?;
    let names = Vec::from_iter(
        selected
            .iter()
            .map(|(system, mutant)| format!("{system}/{}", mutant.name)),
    );
    let stored = args
        .baseline
        .as_ref()
        .map(|path| baseline::read(path, names.iter().cloned()))
        .transpose()?;
    let mut runs = RunExecutor::new(
        &Plan::new(DEFAULT_PROTOCOL.name(), Environment::Sim),
        None,
        Path::new("."),
    )?;
    let (mut progress, mut rows, mut entries) = (StatusLine::new(args.json), Vec::new(), Vec::new());
    for (n, (system, mutant)) in selected.iter().enumerate() {
        progress.update(|| format!("mutant {} of {}: {}", n + 1, selected.len(), names[n]));
        let mut measure = |strategy| measure(system, mutant, strategy, args, &mut runs);
        let random = match &stored {
            Some(samples) => Some(samples[n].clone()),
            None if args.no_random => None,
            None => Some(measure(StrategyChoice::Random)?.0),
        };
        if args.write_baseline.is_some() {
            entries.extend(random.map(|sample| (names[n].clone(), sample)));
            continue;
        }
        let (search, minimal) = measure(StrategyChoice::Guided)?;
        if runs.was_interrupted() {
            break;
        }
        let compared = random
            .as_ref()
            .filter(|random| random.runs.len().min(search.runs.len()) >= 10);
        let p = compared.map(|random| {
            let budget = random.budget.min(search.budget);
            mann_whitney(&search.values(budget), &random.values(budget))
        });
        let (mutant, checker) = (mutant.name, mutant.checker);
        rows.push(Row {
            system,
            mutant,
            checker,
            search,
            random,
            p,
            minimal,
        });
    }
    progress.clear();
    let is_complete = match &args.write_baseline {
        Some(_) if runs.was_interrupted() => false,
        Some(path) => baseline::write(path, &entries).map(|()| true)?,
        None => print_result(&rows, args)?,
    };
    Ok(ExitCode::from(match is_complete {
        _ if runs.was_interrupted() => exit::INTERRUPTED,
        true => 0,
        false => exit::PROMISE_VIOLATED,
    }))
}

/// Returns `true` if the search has caught all mutants.
fn print_result(rows: &[Row], args: &MutantsArgs) -> Result<bool, Failure> {
    let (caught, all) = (
        rows.iter().filter(|row| !row.search.runs.contains(&None)).count(),
        rows.len(),
    );
    let conclusion = format!("search caught {caught} of {all} mutants within {} runs each", args.runs);
    match args.json {
        true => print_json(&rows)?,
        false => print(&format!("{}the {conclusion}\n", format_table(rows, args.shrink)))?,
    }
    if let Some(path) = &args.html {
        let values =
            |sample: &MutantSearchResults| Vec::from_iter(sample.runs.iter().map(|runs| runs.ok_or(sample.budget)));
        let plotted = rows.iter().map(|row| MutantRuns {
            name: format!("{}/{}", row.system, row.mutant),
            search: values(&row.search),
            random: row.random.as_ref().map_or(Vec::new(), values),
        });
        std::fs::write(path, mutants_page(plotted.collect(), &format!("The {conclusion}.")))
            .map_err(|e| Failure::harness_error(format!("failed to write {}: {e}", path.display())))?;
    }
    Ok(caught == all)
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
    runs: &mut RunExecutor,
) -> Result<(MutantSearchResults, Option<Shrunk>), Failure> {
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
    let (began, mut counts, mut first) = (Instant::now(), Vec::new(), None);
    for repeat in 0..args.repeats {
        plan.seed = Some(seed::derive_seed(args.seed, &format!("repeat {repeat}")));
        let mut search = start_search(&plan, strategy)?;
        budget.run_until_exhausted(&mut search, runs, &mut |_, _, plan, run, new| {
            if let Some(kind) = new.into_iter().find(is_caught) {
                first.get_or_insert((plan.clone(), run.observation, kind));
            }
            Ok(())
        })?;
        let found = search.summary.findings.iter().find(|group| is_caught(&group.kind));
        counts.push(found.map(|group| group.first_run));
    }
    let seconds = |since: Instant, count: u32| (since.elapsed() / count).as_millis() as f64 / 1e3;
    let sample = MutantSearchResults {
        budget: args.runs,
        runs: counts,
        seconds: seconds(began, args.repeats),
    };
    let Some((plan, observation, kind)) = first.filter(|_| args.shrink && strategy == StrategyChoice::Guided) else {
        return Ok((sample, None));
    };
    let began = Instant::now();
    let plan = shrink_without_saving(&plan, observation, kind, runs)?;
    let shrunk = Shrunk {
        faults: plan.script.iter().map(ToString::to_string).collect(),
        time_limit: format_exact(plan.time_limit),
        seconds: seconds(began, 1),
    };
    Ok((sample, Some(shrunk)))
}

fn format_table(rows: &[Row], is_shrunk: bool) -> String {
    let mut head = vec!["mutant", "checker", "search: runs", "seconds"];
    let first = rows.first();
    head.extend(
        first
            .and_then(|row| row.random.as_ref())
            .map(|_| ["random: runs", "seconds"])
            .iter()
            .flatten(),
    );
    head.extend(first.and_then(|row| row.p).map(|_| "p"));
    head.extend(is_shrunk.then_some(["minimal: faults", "seconds"]).iter().flatten());
    let cells = |row: &Row| {
        let mut cells = vec![format!("{}/{}", row.system, row.mutant), row.checker.to_string()];
        for sample in [&row.search].into_iter().chain(&row.random) {
            cells.extend([sample.to_text(), format!("{:.2}", sample.seconds)]);
        }
        cells.extend(row.p.map(|p| format!("{p:.4}")));
        if let Some(minimal) = &row.minimal {
            cells.extend([minimal.faults.len().to_string(), format!("{:.2}", minimal.seconds)]);
        }
        cells
    };
    format_terminal_table(&head, rows.iter().map(cells))
}
