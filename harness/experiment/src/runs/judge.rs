//! Judges a history, and creates the reports of a run. This step needs no hosts.
use crate::backends::backend_for_environment;
use crate::error::Error;
use crate::exit_code::{FailOn, HARNESS_ERROR};
use crate::harness::Harness;
use crate::plans::schedule;
use crate::runs::resimulation;
use serde::Serialize;
use splitbrain_analysis::clients::ClientFigures;
use splitbrain_analysis::speed::SpeedLog;
use splitbrain_analysis::ticks::TickLog;
use splitbrain_analysis::writers::with_reigns;
use splitbrain_core::compose::Refusal;
use splitbrain_core::environment::Isolation;
use splitbrain_core::escape::escape_json;
use splitbrain_core::event::RunPhase;
use splitbrain_core::history::{Build, History};
use splitbrain_core::plan::Subject;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::{Anomaly, Body, Environment, Event, Header, HostRole, Name, Validity, Verdict, verdict};
use splitbrain_host::isolation::is_real_root_user;
use splitbrain_nemesis::Platform;
use splitbrain_report::causes::Explanation;
use splitbrain_report::findings::{Finding, group_anomalies};
use splitbrain_report::{Attachments, Facts, Logs, TerminalOptions, Vote, causes};
use splitbrain_runner::{RunOutcome, run_store};
use splitbrain_search::{CoverageGrid, Observer};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Name of the plan in the folder of a run that shrinking has stored.
pub(crate) const MINIMAL_FILE: &str = "minimal.toml";
/// Fragments of error messages that suggest that a sandboxed program could not access a file.
const ACCESS_ERRORS: [&str; 8] = [
    "ClassNotFound",
    "No such file",
    "not found",
    "No module",
    "Unable to access",
    "Permission denied",
    "not permitted",
    "Read-only",
];

/// A history with its verdicts. `Display` and `Debug` print the verdicts, and omit the events.
///
/// The reports share what the first of them has derived. Change `history` and `verdicts` only before that report.
pub struct Run {
    /// Header and events.
    pub history: History,
    /// Verdict of each checker that applies.
    pub verdicts: Vec<Verdict>,
    /// Absolute path of the run's folder. `None` if only a history file was read.
    pub dir: Option<PathBuf>,
    /// How the run ended. `None` if the history was read from a store.
    pub ending: Option<RunOutcome>,
    /// Errors that occurred when the files of the run were written.
    pub file_errors: Vec<String>,
    marked_lines: &'static [&'static str],
    /// Votes that explain an anomaly, and that the history lacks.
    votes: Vec<Vote>,
    /// The first report computes them, and all later reports share them.
    facts: OnceLock<Facts>,
}

/// Result of a run. This struct is written to `verdicts.json` and printed by `--json`.
#[derive(Serialize)]
pub struct Outcome<'a> {
    /// Worst verdict of all checkers.
    pub validity: Validity,
    /// Summary of the result in one sentence.
    #[serde(rename = "sentence")]
    pub summary: String,
    /// Seed of all random decisions.
    pub seed: u64,
    /// Command that repeats the run.
    #[serde(rename = "replay")]
    pub replay_command: String,
    /// Versions that the programs on the hosts have reported, by program name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, String>,
    /// Build of Splitbrain that recorded the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub harness: Option<Build>,
    /// Number of events in the history.
    pub events: usize,
    /// Number of bytes in an incomplete last line of the history.
    #[serde(rename = "torn")]
    pub partial_line_bytes: usize,
    /// Whether the history is complete. The history of a killed run is incomplete.
    #[serde(rename = "whole")]
    pub complete: bool,
    /// Folder of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "run")]
    pub run_dir: Option<PathBuf>,
    /// Reason why the run failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "failed")]
    pub failure_reason: Option<String>,
    /// Errors that occurred when the files of the run were written.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    pub errors: &'a [String],
    /// Number of faults of each kind in each election phase.
    pub coverage: CoverageGrid,
    /// The anomalies of all verdicts, grouped by their cause.
    pub findings: Vec<Finding<'a>>,
    /// Verdict of each checker.
    pub verdicts: &'a [Verdict],
}

impl Outcome<'_> {
    /// Formats the outcome as indented JSON.
    pub fn to_json(&self) -> String {
        to_json(self)
    }
}

impl Harness {
    /// Judges a stored run again. `path` is the folder of a run, or a history file.
    ///
    /// # Errors
    /// Returns an error if the history is missing or invalid.
    pub fn check(&self, path: &Path) -> Result<Run, Error> {
        Ok(self.judge(run_store::read_history(path)?, path))
    }

    /// Judges a history that was read from `path`.
    pub fn judge(&self, history: History, path: &Path) -> Run {
        let verdicts = self.registry.judge(&history.header, &history.events);
        self.judged_run(history, verdicts, path)
    }

    /// Combines a history that was read from `path` with its verdicts.
    pub fn judged_run(&self, history: History, verdicts: Vec<Verdict>, path: &Path) -> Run {
        let plan = &history.header.plan;
        let absolute = || path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
        Run {
            marked_lines: self.registry.marked_lines(plan),
            votes: resimulation::missing_votes(&self.registry, &history, &verdicts).unwrap_or_default(),
            history,
            verdicts,
            dir: path.is_dir().then(absolute),
            ending: None,
            file_errors: Vec::new(),
            facts: OnceLock::new(),
        }
    }
}

impl Run {
    fn summary(&self) -> String {
        splitbrain_report::run_summary(&self.history.header, &self.verdicts)
    }

    /// Says how much time the run has skipped, or why it could not.
    pub fn speed_note(&self) -> Option<String> {
        splitbrain_report::speed_note(&SpeedLog::of(&self.history.events))
    }

    /// Names the connections that did not leave a compose project.
    pub(crate) fn refusal_note(&self) -> Option<String> {
        Refusal::describe(&Refusal::all_in(&self.history.events))
    }

    /// Returns the worst verdict of all checkers.
    pub fn validity(&self) -> Validity {
        verdict::worst_validity(&self.verdicts)
    }

    /// Returns the verdict of the checker with this name, if the checker applies to the run.
    pub fn verdict(&self, checker: &str) -> Option<&Verdict> {
        self.verdicts.iter().find(|verdict| verdict.checker == checker)
    }

    /// Returns the failure of the harness or of a host that occurred after the start of the run.
    pub fn error(&self) -> Option<Error> {
        let misreading = self.misreading_of_schedule();
        let mut lines = match self.failure() {
            Some(why) if misreading.is_some() || !self.has_seen_no_signal() => self.explain_failure(why),
            _ => Vec::new(),
        };
        // A wrong pattern has the same effect, and the error hides the verdicts.
        let signals = self
            .verdict("signals")
            .filter(|verdict| misreading.is_some() && verdict.validity == Validity::Unknown);
        lines.extend(
            misreading
                .iter()
                .chain(signals.map(|verdict| &verdict.summary))
                .chain(&self.file_errors)
                .cloned(),
        );
        (!lines.is_empty()).then(|| match misreading {
            Some(_) => Error::usage_error(lines.join("\n  ")),
            None => Error::harness_error(lines.join("\n  ")),
        })
    }

    /// Returns the readings of an ambiguous schedule, if the run has failed because no job followed its first tick.
    fn misreading_of_schedule(&self) -> Option<String> {
        self.failure()?;
        let History { header, events, .. } = &self.history;
        let readings = schedule::ambiguity(&header.plan.deploy)?;
        let sources = Sources::of(&header.plan);
        let mut log = TickLog::default();
        events.iter().for_each(|event| log.apply_event(event, sources));
        let has_crash = events
            .iter()
            .any(|event| matches!(event.body, Body::Exited { crash: true, .. }));
        let is_silent = log.ticks.first()?.due.is_some() && log.ticks.iter().all(|tick| tick.jobs.is_empty());
        (is_silent && !has_crash).then_some(readings)
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        match &self.ending {
            Some(RunOutcome::Failed(why)) => Some(why),
            _ => None,
        }
    }

    /// Returns `true` if the run ended only because an observed program never showed a leader. The checker `signals`
    /// explains this, and the verdict is unknown.
    fn has_seen_no_signal(&self) -> bool {
        let History { header, events, .. } = &self.history;
        let is_ready = |host| events.iter().any(|event| event.body == Body::Ready { host });
        let sources = Sources::of(&header.plan);
        let has_other_cause = |event: &Event| {
            let is_long_stall =
                matches!(event.body, Body::Stalled { duration } if duration > header.plan.hosts.dead_man);
            is_long_stall
                || (sources.reign == Some(Source::Write) && event.write().is_some_and(|(_, write)| write.is_accepted()))
                || matches!(
                    event.body,
                    Body::Elected { .. }
                        | Body::Exited { .. }
                        | Body::Phase {
                            phase: RunPhase::Faults
                        }
                )
        };
        sources.claim != Some(Source::Protocol)
            && header
                .hosts
                .iter()
                .all(|host| !host.accepts_operations || is_ready(host.name))
            && !events.iter().any(has_other_cause)
    }

    /// Returns `true` if the run has failed because a replica has succeeded in its start, and has then exited.
    pub(crate) fn has_finished_replica(&self) -> bool {
        let has_replica = |header: &Header, name: Name| {
            let is_replica = header
                .hosts
                .iter()
                .any(|host| host.name == name && host.role == HostRole::Candidate);
            is_replica && header.plan.subject() == Subject::ObservedProgram && !header.plan.placement().is_supervised()
        };
        let mut events = self.history.events.iter();
        let end = events.find(|event| matches!(event.body, Body::Exited { .. } | Body::Fault(_)));
        matches!(end.map(|event| &event.body), Some(Body::Exited { host, success: true, .. })
            if self.failure().is_some() && has_replica(&self.history.header, *host))
    }

    fn explain_failure(&self, why: &str) -> Vec<String> {
        let mut lines = vec![format!("the run failed: {why}")];
        lines.extend(self.refusal_note());
        if self.has_finished_replica() {
            lines.push(
                "if the program is meant to end, as a migration tool is, set shape = \"once\" in [deploy]".into(),
            );
        }
        lines.extend(
            self.dir
                .iter()
                .map(|dir| format!("process logs: {}", dir.join("logs").display())),
        );
        let plan = &self.history.header.plan;
        let platform = backend_for_environment(plan.environment).platform;
        let is_isolated =
            plan.hosts.isolation == Isolation::On && matches!(platform, Platform::Sandbox | Platform::Container);
        if is_isolated && ACCESS_ERRORS.iter().any(|error| why.contains(error)) {
            lines.push("the processes are isolated: --file PATH uploads a file, and --mount PATH adds a folder".into());
            if why.contains("No module") {
                let advice = "for a Python package, start the python of a virtual environment by its absolute path";
                lines.push(advice.into());
            }
            if plan.environment == Environment::Local && is_real_root_user() && why.contains("Permission denied") {
                lines.push("the processes run as the user `nobody`: check the permissions of their files".into());
            }
        }
        lines
    }

    /// Returns the exit code that `splitbrain run` has for this run.
    pub fn exit_code(&self, fail_on: &FailOn) -> u8 {
        let results: Vec<_> = self.verdicts.iter().map(|verdict| verdict.validity).collect();
        self.exit_code_for_results(fail_on, &results)
    }

    /// Like [`Run::exit_code`], but `results` replace the verdicts, for example to ignore known anomalies.
    pub fn exit_code_for_results(&self, fail_on: &FailOn, results: &[Validity]) -> u8 {
        let error = self.error();
        let has_failed = error.is_some();
        let is_interrupted = !has_failed && self.ending == Some(RunOutcome::Interrupted);
        let results = match has_failed || is_interrupted {
            // Of a run that has ended early, only a violation counts.
            true if !results.contains(&Validity::Invalid) => &[Validity::Valid],
            _ => results,
        };
        match (fail_on.exit_code_of_work(results, is_interrupted, has_failed), error) {
            (HARNESS_ERROR, Some(error)) => error.exit_code(),
            (code, _) => code,
        }
    }

    /// Deletes the disks of the hosts from the run's folder. The disks of one host can contain 100 MB.
    pub fn remove_host_disks(&self) {
        if let Some(dir) = &self.dir {
            // Errors are ignored, because remaining files are harmless.
            let _ = std::fs::remove_dir_all(dir.join(run_store::HOSTS_FOLDER));
        }
    }

    /// Returns an observer that has read all events.
    pub(crate) fn observer(&self) -> Observer<'_> {
        let mut observer = Observer::new(&self.history.header);
        with_reigns(&self.history.header.plan, &self.history.events, |event| {
            observer.process_event(event)
        });
        observer
    }

    /// Returns the number of faults of each kind in each election phase.
    pub fn coverage(&self) -> CoverageGrid {
        self.observer().finish(&[], Vec::new(), None).grid
    }

    /// Returns the content of `verdicts.json`.
    pub fn outcome(&self) -> Outcome<'_> {
        let Run { history, verdicts, .. } = self;
        Outcome {
            coverage: self.coverage(),
            validity: verdict::worst_validity(verdicts),
            summary: self.summary(),
            seed: history.header.seed,
            replay_command: self.replay_command(self.dir.as_deref()),
            versions: history.header.versions.clone(),
            harness: history.header.harness.clone(),
            events: history.events.len(),
            partial_line_bytes: history.partial_line_bytes,
            complete: history.is_complete(),
            run_dir: self.dir.clone(),
            failure_reason: self.failure().map(str::to_string),
            errors: &self.file_errors,
            findings: group_anomalies(&history.header.promises, verdicts),
            verdicts,
        }
    }

    /// Returns [`Run::outcome`], the causes, the refused connections, and in the key `clients` the figures of a run
    /// with clients.
    pub fn outcome_with_clients(&self) -> impl Serialize {
        #[derive(Serialize)]
        struct WithClients<'a> {
            #[serde(flatten)]
            outcome: Outcome<'a>,
            #[serde(skip_serializing_if = "Option::is_none")]
            clients: Option<ClientFigures>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            refused: Vec<Refusal>,
            #[serde(flatten)]
            causes: Explanation,
        }
        let clients = ClientFigures::of_run(&self.history.header, &self.history.events).map(|(_, figures)| figures);
        WithClients {
            outcome: self.outcome(),
            clients,
            refused: Refusal::all_in(&self.history.events),
            causes: self.render(causes::of_run),
        }
    }

    /// Creates the HTML report. Its commands and links are relative to the folder of the run, so this folder can move.
    pub fn html_report(&self) -> String {
        self.page(false)
    }

    /// Like [`Run::html_report`], for a run that is still active. The page reloads itself.
    #[doc(hidden)]
    pub fn live_html_report(&self) -> String {
        self.page(true)
    }

    fn read_logs(&self, logs: &mut Logs) {
        let Some(run) = &self.dir else { return };
        logs.marked_lines = self.marked_lines;
        let hosts: Vec<_> = self.history.header.hosts.iter().map(|host| host.name).collect();
        let add = |host, process: &str, time, text: &str| {
            if !text.starts_with(splitbrain_core::point::RECORDED_LINE) {
                logs.add(host, process, time, text);
            }
        };
        splitbrain_host::logs::read_timed_lines(run, &hosts, add);
    }

    fn page(&self, is_live: bool) -> String {
        let has = |name| self.dir.as_ref().is_some_and(|run| run.join(name).is_file());
        let here = self.dir.as_ref().map(|_| Path::new("."));
        let page = self.render_in(here, |report| {
            let mut attachments = Attachments::new(report);
            attachments.is_live = is_live;
            attachments.logs.add_votes(self.votes.iter().copied());
            self.read_logs(&mut attachments.logs);
            if self.dir.is_some() {
                let schedule = if has("schedule.toml") { "schedule.toml" } else { "." };
                attachments.next_steps = vec![
                    ("Find the necessary faults", "splitbrain shrink .".into()),
                    ("Repeat the same faults", format!("splitbrain run {schedule}")),
                    ("Search for other anomalies", "splitbrain search plan.toml".into()),
                ];
                if has(MINIMAL_FILE) {
                    attachments.next_steps.remove(0);
                }
            }
            splitbrain_report::render_html_report(report, &attachments)
        });
        match has(splitbrain_report::SCORECARD_FILE) {
            true => splitbrain_report::with_scorecard_link(&page),
            false => page,
        }
    }

    /// Summarizes the run in Markdown.
    pub fn markdown_report(&self) -> String {
        self.render(splitbrain_report::format_run_as_markdown)
    }

    /// Creates the JUnit report.
    pub fn junit_report(&self, fail_on: &FailOn) -> String {
        self.render(|report| splitbrain_report::render_junit_xml(report, fail_on.min_severity()))
    }

    /// Formats the result for a terminal.
    pub fn terminal_report(&self, options: TerminalOptions) -> String {
        let file = self.dir.as_ref().map(|run| run.join("report.html"));
        let file = file
            .filter(|file| file.is_file())
            .map(|file| file.display().to_string());
        let mut logs = self.render(Logs::new);
        logs.add_votes(self.votes.iter().copied());
        let mut anomalies = self.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
        if anomalies.any(|anomaly| anomaly.severity >= options.explains) {
            self.read_logs(&mut logs);
        }
        // The error has this note too.
        let note = if options.precedes_error {
            None
        } else {
            self.refusal_note()
        };
        let text = self.render(|report| splitbrain_report::format_run_briefly(report, &logs, file.as_deref(), options));
        note.map(|note| note + "\n\n").unwrap_or_default() + &text
    }

    pub(crate) fn render<T>(&self, render: impl FnOnce(&splitbrain_report::Run<'_>) -> T) -> T {
        self.render_in(self.dir.as_deref(), render)
    }

    /// `dir` is the path by which commands name the folder of the run.
    fn render_in<T>(&self, dir: Option<&Path>, render: impl FnOnce(&splitbrain_report::Run<'_>) -> T) -> T {
        let header = &self.history.header;
        let plan = &header.plan;
        let name = match plan.name == splitbrain_core::deploy::SYSTEM_NAME {
            true => plan.title(),
            false => plan.name.clone(),
        };
        let scenario = plan.from_scenario.as_ref().map(|scenario| format!(", {scenario}"));
        render(&splitbrain_report::Run {
            header,
            events: &self.history.events,
            verdicts: &self.verdicts,
            replay_command: &self.replay_command(dir),
            title: &format!("{name}{}, seed {}", scenario.unwrap_or_default(), header.seed),
            partial_line_bytes: self.history.partial_line_bytes,
            facts: &self.facts,
        })
    }

    fn replay_command(&self, dir: Option<&Path>) -> String {
        let header = &self.history.header;
        crate::flags::replay_command(&header.plan, header.seed, dir)
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let header = &self.history.header;
        let mut lines = vec![self.summary()];
        let notable = self
            .verdicts
            .iter()
            .filter(|verdict| verdict.validity != Validity::Valid);
        lines.extend(notable.map(|verdict| format!("{}: {}", verdict.checker, verdict.summary)));
        lines.extend(self.error().map(|error| error.message().to_string()));
        lines.push(format!("seed: {}", header.seed));
        lines.extend(self.dir.iter().map(|dir| format!("run: {}", dir.display())));
        f.write_str(&splitbrain_core::escape::escape_lines(&lines.join("\n")))
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Formats a violation as one line of text.
pub fn format_violation(checker: &str, anomaly: &Anomaly) -> String {
    format!(
        "violation of {checker} at {time}: {title}",
        time = anomaly.to,
        title = anomaly.title
    )
}

/// Formats a value as indented JSON with a newline at the end.
pub fn to_json(value: &impl Serialize) -> String {
    escape_json(&serde_json::to_string_pretty(value).expect("serialization to JSON cannot fail")) + "\n"
}
