//! Support for nightly runs: the baseline of known anomalies, and summaries in Markdown.
//!
//! Adding an anomaly to the baseline affects only the exit code. Verdicts, reports and JUnit files still contain the
//! known anomalies.
//!
//! Caveat: a violation that is listed in the baseline can hide other findings of the same checker. A checker that finds
//! a violation does not report whether the rest of its check was inconclusive. A new, less severe anomaly can also go
//! unnoticed, because each checker lists at most 20 anomalies.
use crate::args::store::{BaselineCommand, CiArgs};
use crate::exit::Failure;
use crate::output::print;
use serde::{Deserialize, Serialize};
use splitbrain_core::{Plan, Severity, Validity, Verdict};
use splitbrain_report::severity_name;
use splitbrain_report::text::truncate_text;
use splitbrain_runner::run_store;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

const MAX_HISTORY_MEMORY: u64 = 1 << 30;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Baseline {
    #[serde(default)]
    anomaly: Vec<KnownAnomaly>,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KnownAnomaly {
    system: String,
    mutant: Option<String>,
    checker: String,
    severity: Severity,
}

impl KnownAnomaly {
    fn new(plan: &Plan, verdict: &Verdict, severity: Severity) -> KnownAnomaly {
        KnownAnomaly {
            system: plan.system.clone(),
            mutant: plan.mutant.clone(),
            checker: verdict.checker.clone(),
            severity,
        }
    }
}

fn read_baseline(path: &Path) -> Result<Baseline, Failure> {
    let text = std::fs::read_to_string(path).map_err(|e| e.to_string());
    let baseline = text.and_then(|text| toml::from_str(&text).map_err(|e| e.to_string()));
    baseline.map_err(|why| Failure::usage_error(format!("failed to read the baseline {}: {why}", path.display())))
}

fn open_for_appending(path: &Path) -> Result<File, Failure> {
    let file = File::options().create(true).append(true).open(path);
    file.map_err(|e| Failure::usage_error(format!("failed to open {}: {e}", path.display())))
}

/// The files of `--baseline` and `--summary`.
pub struct CiFiles {
    baseline: Baseline,
    summary: Option<File>,
}

impl CiFiles {
    /// Opens the files, so that a wrong path is reported before a run starts.
    pub fn open(args: &CiArgs) -> Result<CiFiles, Failure> {
        Ok(CiFiles {
            baseline: args
                .baseline
                .as_deref()
                .map(read_baseline)
                .transpose()?
                .unwrap_or_default(),
            summary: args.summary.as_deref().map(open_for_appending).transpose()?,
        })
    }

    pub fn has_baseline(&self) -> bool {
        !self.baseline.anomaly.is_empty()
    }

    /// Returns the result of each checker, ignoring the anomalies that are listed in the baseline. Prints the ignored
    /// anomalies to standard error.
    pub fn results_ignoring_known_anomalies(&self, plan: &Plan, verdicts: &[Verdict]) -> Vec<Validity> {
        let result = |verdict: &Verdict| {
            let mut severities = Vec::from_iter(verdict.anomalies.iter().map(|anomaly| anomaly.severity));
            severities.dedup();
            let is_known = |severity: &Severity| {
                self.baseline
                    .anomaly
                    .contains(&KnownAnomaly::new(plan, verdict, *severity))
            };
            let (known, new): (Vec<_>, Vec<_>) = severities.into_iter().partition(is_known);
            for severity in known.iter().copied().map(severity_name) {
                let line = format!(
                    "known from the baseline: {} {severity} of {}",
                    verdict.checker, plan.system
                );
                let _ = writeln!(std::io::stderr(), "{}", truncate_text(&line, 200));
            }
            match new.first() {
                _ if known.is_empty() || verdict.validity == Validity::Unknown => verdict.validity,
                Some(Severity::Violation) => Validity::Invalid,
                Some(Severity::Hazard) => Validity::ValidWithHazards,
                None => Validity::Valid,
            }
        };
        verdicts.iter().map(result).collect()
    }

    /// Appends to the summary, if the user has requested one.
    pub fn append_summary(&self, markdown: impl FnOnce() -> String) -> Result<(), Failure> {
        let written = self
            .summary
            .as_ref()
            .map(|mut file| file.write_all(markdown().as_bytes()));
        let failed = |e| Failure::harness_error(format!("failed to write the summary: {e}"));
        written.unwrap_or(Ok(())).map_err(failed)
    }
}

/// Runs `splitbrain baseline`. New entries are appended, so the comments in the file remain.
pub fn change_baseline(BaselineCommand::Add { runs, baseline: path }: &BaselineCommand) -> Result<ExitCode, Failure> {
    let mut known = if path.exists() {
        read_baseline(path)?.anomaly
    } else {
        Vec::new()
    };
    let (before, mut text) = (known.len(), String::new());
    for run in runs {
        let history = run_store::read_history_with_limit(run, MAX_HISTORY_MEMORY)?;
        for verdict in splitbrain_elections::judge(&history.header, &history.events) {
            for anomaly in &verdict.anomalies {
                let entry = KnownAnomaly::new(&history.header.plan, &verdict, anomaly.severity);
                if !known.contains(&entry) {
                    let fields = toml::to_string(&entry).expect("serialization to TOML cannot fail");
                    text += &format!(
                        "\n# Example: {}\n[[anomaly]]\n{fields}",
                        truncate_text(&anomaly.title, 100)
                    );
                    known.push(entry);
                }
            }
        }
    }
    let changed = std::fs::read_to_string(path).unwrap_or_default() + &text;
    if toml::from_str::<Baseline>(&changed).is_err() {
        return Err(Failure::usage_error(format!(
            "failed to extend {}: write its entries as [[anomaly]]",
            path.display()
        )));
    }
    let written = open_for_appending(path)?.write_all(text.as_bytes());
    written.map_err(|e| Failure::harness_error(format!("failed to write {}: {e}", path.display())))?;
    print(&format!(
        "{}: {} added, {} in total\n",
        path.display(),
        known.len() - before,
        known.len()
    ))?;
    Ok(ExitCode::SUCCESS)
}
