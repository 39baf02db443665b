//! Result of a search or of repeated runs, as text and as JSON.
use super::shrink::ShrunkSchedule;
use crate::exit::Failure;
use crate::output::{coverage_table, print, print_json};
use crate::plan_file::shell_quote;
use serde::Serialize;
use splitbrain_core::{Plan, Severity};
use splitbrain_report::text::plural;
use splitbrain_search::statistics::failure_rate_upper_bound;
use splitbrain_search::{FindingGroup, Summary};
use std::path::PathBuf;

/// One kind of anomaly that a search found. Includes the first run that showed the anomaly, and a minimal fault
/// schedule that reproduces it.
#[derive(Serialize)]
pub struct StoredFinding {
    #[serde(flatten)]
    pub group: FindingGroup,
    /// Seconds from the start of the search to the end of the first run with this kind of anomaly.
    pub first_seconds: f64,
    /// Folder of the first run with this kind of anomaly.
    pub run: Option<PathBuf>,
    pub minimal: Option<ShrunkSchedule>,
}

/// Combined result of a search or of a series of repeated runs. `--json` prints this struct.
#[derive(Serialize)]
pub struct SearchOutcome {
    pub system: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    pub seed: u64,
    /// Seconds spent on the runs, excluding the time spent minimizing fault schedules.
    pub seconds: f64,
    #[serde(flatten)]
    pub summary: Summary,
    pub findings: Vec<StoredFinding>,
    /// Error message and folder of the first failed run. A run fails if the harness or a host fails.
    pub first_failure: Option<(String, Option<PathBuf>)>,
    /// Upper bound, at 95 % confidence, on the probability that a run has an anomaly that causes exit code 1. Set only
    /// if repeated runs showed no such anomaly.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_rate_below: Option<f64>,
}

impl SearchOutcome {
    pub fn new(plan: &Plan) -> SearchOutcome {
        SearchOutcome {
            system: plan.system.clone(),
            mutant: plan.mutant.clone(),
            seed: plan.seed.unwrap_or(0),
            seconds: 0.0,
            summary: Summary::default(),
            findings: Vec::new(),
            first_failure: None,
            failure_rate_below: None,
        }
    }

    /// Computes an upper bound for the failure rate if no run has failed. Here, a run fails if it has an anomaly whose
    /// severity is at least the given one. The runs must be independent.
    pub fn compute_failure_rate_bound(&mut self, failing: Severity) {
        let is_clean = self
            .findings
            .iter()
            .all(|finding| finding.group.kind.severity < failing);
        self.failure_rate_below =
            (is_clean && self.judged_runs() > 0).then(|| failure_rate_upper_bound(self.judged_runs()));
    }

    fn judged_runs(&self) -> u64 {
        self.summary.runs - self.summary.unknown_runs
    }

    pub fn print(&self, json: bool) -> Result<(), Failure> {
        if json {
            return print_json(self);
        }
        let mut text = coverage_table(&self.summary.coverage);
        for (margin, value) in &self.summary.margins {
            text += &format!("smallest margin: {}\n", margin.describe(*value));
        }
        let mut findings = Vec::from_iter(&self.findings);
        findings.sort_by_key(|finding| finding.group.kind.severity);
        text.extend(findings.into_iter().map(|finding| self.format_finding(finding)));
        if let Some((why, run)) = &self.first_failure {
            text += &format!("\nfailed runs: {}; the first error: {why}\n", self.summary.failed_runs);
            text.extend(run.iter().map(|run| format!("  run: {}\n", run.display())));
        }
        print(&format!("{text}\n{}\n", self.conclusion()))
    }

    fn format_finding(&self, finding: &StoredFinding) -> String {
        let FindingGroup {
            kind,
            title,
            first_run,
            runs,
        } = &finding.group;
        let all = plural(self.summary.runs, "run", "runs");
        let head = format!("\n{kind} in {runs} of {all}, first in run {first_run}\n");
        match (&finding.minimal, &finding.run) {
            (Some(minimal), _) => head + &minimal.to_text(),
            (None, Some(run)) => {
                let (report, run) = (run.join("report.html"), shell_quote(&run.display().to_string()));
                let command = format!("splitbrain shrink {run} --checker {}", kind.checker);
                format!("{head}{title}\nreport: {}\nshrink: {command}\n", report.display())
            }
            (None, None) => format!("{head}{title}\n"),
        }
    }

    fn conclusion(&self) -> String {
        let count = |severity| {
            self.findings
                .iter()
                .filter(|finding| finding.group.kind.severity == severity)
                .count()
        };
        let kinds = |n, what| match n {
            0 => format!("no {what}"),
            1 => format!("1 kind of {what}"),
            n => format!("{n} kinds of {what}"),
        };
        let (violations, hazards) = (count(Severity::Violation), count(Severity::Hazard));
        let mut text = format!(
            "{}: {} and {}",
            self.system,
            kinds(violations, "violation"),
            kinds(hazards, "hazard")
        );
        let runs = plural(self.summary.runs, "run", "runs");
        text += &format!(" in {runs} ({:.1} s, seed {})", self.seconds, self.seed);
        if self.summary.unknown_runs > 0 {
            text += &format!("; runs with the verdict unknown: {}", self.summary.unknown_runs);
        }
        if let Some(bound) = self.failure_rate_below {
            let digits = (-bound.log10()).floor().max(1.0) as usize;
            let (runs, percent) = (self.judged_runs(), bound * 100.0);
            let noun = if runs == 1 { "run" } else { "runs" };
            text += &format!("\n{runs} clean {noun}: failure rate below {percent:.digits$} % (95 % confidence)");
        }
        text
    }
}
