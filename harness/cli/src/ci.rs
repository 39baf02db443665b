//! Support for nightly runs: the baseline of known anomalies, and summaries in Markdown.
use crate::args::store::{BaselineCommand, CiArgs};
use crate::exit::Failure;
use crate::output::print;
use splitbrain_core::Validity;
use splitbrain_experiment::{Baseline, Harness, KnownAnomaly, Registry, Run};
use splitbrain_report::severity_name;
use splitbrain_report::text::truncate_text;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

fn open_for_appending(path: &Path) -> Result<File, Failure> {
    let file = File::options().create(true).append(true).open(path);
    file.map_err(|e| Failure::usage_error(format!("failed to open {}: {e}", path.display())))
}

/// The files of `--baseline` and `--summary`.
pub struct CiFiles {
    pub baseline: Baseline,
    summary: Option<File>,
}

impl CiFiles {
    /// Reads the baseline as [`CiFiles::open`] does, but creates no summary.
    pub fn check(args: &CiArgs) -> Result<(), Failure> {
        let baseline = args.baseline.clone();
        CiFiles::open(&CiArgs {
            summary: None,
            baseline,
        })
        .map(drop)
    }

    /// Opens the files, so that a wrong path is reported before a run starts.
    pub fn open(args: &CiArgs) -> Result<CiFiles, Failure> {
        let baseline = args
            .baseline
            .as_deref()
            .map(Baseline::read)
            .transpose()?
            .unwrap_or_default();
        for problem in baseline.unknown_names(&Registry::new()) {
            let problem = truncate_text(&problem, 1000);
            let _ = writeln!(
                std::io::stderr(),
                "warning: an entry of the baseline has no effect: {problem}"
            );
        }
        Ok(CiFiles {
            baseline,
            summary: args.summary.as_deref().map(open_for_appending).transpose()?,
        })
    }

    /// Returns the result of each checker, ignoring the anomalies that are listed in the baseline. Prints the ignored
    /// anomalies to standard error.
    pub fn results_ignoring_known_anomalies(&self, run: &Run) -> Vec<Validity> {
        let mut ignored = Vec::new();
        let results = self.baseline.results(run, &mut ignored);
        print_known_anomalies(&ignored);
        results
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

/// Prints the anomalies that a baseline has matched to standard error.
pub fn print_known_anomalies(ignored: &[KnownAnomaly]) {
    for known in ignored {
        let checker = &known.checker;
        let severity = severity_name(known.severity);
        let system = &known.system;
        let line = format!("known from the baseline: {checker} {severity} of {system}");
        let _ = writeln!(std::io::stderr(), "{}", truncate_text(&line, 200));
    }
}

/// Runs `splitbrain baseline`.
pub fn change_baseline(BaselineCommand::Add { runs, baseline: path }: &BaselineCommand) -> Result<ExitCode, Failure> {
    let entries = Harness::of_the_binary(".").add_to_baseline(path, runs)?;
    print(&format!(
        "{}: {} added, {} in total\n",
        path.display(),
        entries.added,
        entries.total
    ))?;
    Ok(ExitCode::SUCCESS)
}
