//! Formats the result of a run for a terminal: faults and leaders, the failovers, the first findings, their causes
//! and the verdict.
//!
//! A run that passes needs few lines. A finding that fails the run is told step by step.
use crate::account::{Account, AccountBuilder, Source};
use crate::client_table::ClientTable;
use crate::failovers::FailoverTable;
use crate::findings::{Finding, group_anomalies};
use crate::keys::Keys;
use crate::text::{format_time, plural, show_hidden_chars, truncate_text};
use crate::timeline::Timeline;
use crate::{Facts, Logs, Run, causes, jobs, table, verdict_text};
use splitbrain_core::verdict::worst_validity;
use splitbrain_core::{Nanos, Severity, Validity};
use std::fmt::Write;

/// Maximum number of lines in the list of faults and leaders, in the brief and in the verbose form.
const MAX_INTERVALS: [usize; 2] = [10, 40];
/// Number of findings that are printed, and of the folded anomalies of each checker.
const MAX_FINDINGS: usize = 3;
/// Maximum number of characters in a line about a finding.
const MAX_TEXT: usize = 400;

/// Selects what [`format_run_briefly`](crate::format_run_briefly) prints.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct TerminalOptions {
    /// Maximum width of the table of checkers.
    pub width: usize,
    /// Whether the text has ANSI colours.
    pub color: bool,
    /// Whether to add the table of checkers, the first folded anomalies of each checker, and a longer
    /// list of faults and leaders.
    pub verbose: bool,
    /// Whether to list the faults and the leaders.
    pub timeline: bool,
    /// Lowest severity of a finding that gets an account. Other findings get one line.
    pub explains: Severity,
    /// Whether the caller prints the error of the run. The reasons of the unknown verdicts would only repeat it.
    pub precedes_error: bool,
}

impl TerminalOptions {
    /// Returns the options of the brief form, with colours.
    pub fn new(width: usize) -> TerminalOptions {
        TerminalOptions {
            width,
            color: true,
            verbose: false,
            timeline: true,
            explains: Severity::Violation,
            precedes_error: false,
        }
    }
}

/// Formats the parts of the result that `options` select. The accounts use the votes in `logs`. A finding
/// without a cause gets some of the lines.
pub fn format_run_briefly(run: &Run, logs: &Logs, report: Option<&str>, options: TerminalOptions) -> String {
    let Facts { timeline, keys, .. } = run.facts();
    let validity = worst_validity(run.verdicts);
    let max = MAX_INTERVALS[usize::from(options.verbose)];
    let mut blocks: Vec<_> = ClientTable::new(run, max)
        .map(|table| table.to_text())
        .into_iter()
        .collect();
    blocks.extend(options.timeline.then(|| faults_and_leaders(run, timeline, keys, max)));
    if options.verbose {
        blocks.push(table::verdict_table(run.verdicts, options.color, options.width) + "\n");
    }
    if options.verbose || validity != Validity::Invalid {
        blocks.push(failovers(&FailoverTable::new(run, timeline)));
    }
    blocks.push(gaps_between_jobs(run));
    let findings = group_anomalies(&run.header.promises, run.verdicts);
    // An account in a terminal has no room for lines of the logs.
    let mut votes = Logs::default();
    votes.add_votes(logs.votes.iter().copied());
    let account_builder = AccountBuilder::new(run, timeline, &votes);
    let mut lines = String::new();
    for finding in findings.iter().take(MAX_FINDINGS) {
        match finding.first.anomaly.severity >= options.explains {
            true => blocks.push(explained(
                finding,
                &account_builder.account_with_keys(finding, keys),
                report,
                options.verbose,
            )),
            false => lines += &mentioned(finding),
        }
    }
    if let Some(rest) = findings.get(MAX_FINDINGS..).filter(|rest| !rest.is_empty()) {
        let _ = writeln!(
            lines,
            "... and {}",
            plural(rest.len() as u64, "more finding", "more findings")
        );
    }
    for verdict in run
        .verdicts
        .iter()
        .filter(|v| v.validity == Validity::Unknown && !options.verbose && !options.precedes_error)
    {
        let _ = writeln!(
            lines,
            "? {}",
            truncate_text(&format!("{}: {}", verdict.checker, verdict.summary), 2000)
        );
    }
    let paint = if options.color {
        table::color_of(validity)
    } else {
        Default::default()
    };
    let summary = match validity {
        Validity::Unknown if options.precedes_error => verdict_text::failure_summary(run.header),
        _ => verdict_text::run_summary(run.header, run.verdicts),
    };
    let mut end = format!(
        "{}{} {}:{} {}\n",
        paint.get_prefix(),
        verdict_text::validity_symbol(validity),
        verdict_text::validity_name(validity),
        paint.get_suffix(),
        show_hidden_chars(&summary)
    );
    end.extend(report.map(|report| format!("report: {}\n", show_hidden_chars(report))));
    blocks.push(lines);
    let causes::Explanation { causes, sequence } = causes::of_run(run);
    blocks.extend(sequence.map(|sequence| sequence.to_text()));
    blocks.extend(
        causes
            .iter()
            .take(MAX_FINDINGS)
            .map(|cause| cause.to_text(options.width)),
    );
    if causes.is_empty()
        && findings
            .iter()
            .any(|finding| finding.first.anomaly.severity >= options.explains)
    {
        blocks.extend(causes::Excerpt::of(run, logs).map(|excerpt| excerpt.to_text(options.width)));
    }
    blocks.push(end + &format!("replay: {}\n", show_hidden_chars(run.replay_command)));
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n")
}

fn faults_and_leaders(run: &Run, timeline: &Timeline, keys: &Keys, max: usize) -> String {
    // The leaders of more than one key would displace the faults.
    let (reigns, of_key) = match keys.lanes.first() {
        Some(lane) => (&lane.reigns[..], format!(" of key {}", lane.key)),
        None if run.sources().leader.is_some() => (&timeline.reigns[..], String::new()),
        None => (&[][..], String::new()),
    };
    let reigns = reigns.iter().map(|reign| {
        let to = reign.end.as_ref().map_or(timeline.end, |(at, _)| at.time);
        let epoch = reign.claim.epoch.to_option().map(|epoch| format!(" in epoch {epoch}"));
        (
            (reign.first_evidence.time, to),
            format!("leader {}{of_key}{}", reign.host, epoch.unwrap_or_default()),
        )
    });
    let faults = timeline
        .faults
        .iter()
        .filter_map(|fault| Some((fault.interval(timeline.end)?, format!("  fault {}", fault.label()))));
    let mut intervals: Vec<((Nanos, Nanos), String)> = reigns.chain(faults).collect();
    intervals.sort();
    let mut text = String::new();
    for ((from, to), what) in intervals.iter().take(max) {
        let _ = writeln!(
            text,
            "{:>8} to {:>7} s  {}",
            format_time(*from),
            format_time(*to),
            truncate_text(what, 96)
        );
    }
    if intervals.len() > max {
        let _ = writeln!(text, "   ... and {} more in the report", intervals.len() - max);
    }
    if let (all @ 2.., _) = keys.totals() {
        let _ = writeln!(
            text,
            "   ... and the leaders of {}",
            plural(all - 1, "more key", "more keys")
        );
    }
    text
}

fn failovers(table: &FailoverTable) -> String {
    let line = |fault: &str, count: &str, times: &mut dyn Iterator<Item = &str>| {
        let cell = |(time, name): (&str, &&str)| format!("{time:>width$}", width = (name.len() + 2).max(12));
        format!(
            "{fault:<16}{count:>6}{}\n",
            times.zip(table.times).map(cell).collect::<String>()
        )
    };
    let head = (!table.rows.is_empty()).then(|| line("failover after", "count", &mut table.times.iter().copied()));
    let row = |row: &Vec<String>| {
        line(
            &format!("  {}", row[0]),
            &row[1],
            &mut row[2..].iter().map(String::as_str),
        )
    };
    head.into_iter().chain(table.rows.iter().map(row)).collect()
}

fn gaps_between_jobs(run: &Run) -> String {
    let rows = jobs::gaps(run);
    let head = (!rows.is_empty()).then(|| jobs::GAP_COLUMNS.map(String::from));
    let width = rows.iter().map(|[fault, _]| fault.chars().count()).max().unwrap_or(0);
    let lines = head
        .iter()
        .chain(&rows)
        .map(|[fault, gap]| format!("{fault:<width$}{gap:>28}\n"));
    lines
        .chain(jobs::summary(run).map(|summary| format!("{summary}\n")))
        .collect()
}

fn headline(finding: &Finding) -> String {
    let anomaly = finding.first.anomaly;
    let symbol = verdict_text::severity_symbol(anomaly.severity);
    format!(
        "{symbol} {}",
        truncate_text(&verdict_text::headline(finding.first.anomaly), MAX_TEXT)
    )
}

fn mentioned(finding: &Finding) -> String {
    match finding.folded.len() {
        0 => format!("{}\n", headline(finding)),
        more => format!("{} (and {more} more)\n", headline(finding)),
    }
}

fn explained(finding: &Finding, account: &Account, report: Option<&str>, verbose: bool) -> String {
    let mut text = headline(finding) + "\n";
    for (n, step) in account.steps.iter().enumerate() {
        let source = match step.source {
            Source::Event(index) => format!("#{index}"),
            Source::Log => "log".into(),
            Source::Replay => "replay".into(),
        };
        let _ = writeln!(
            text,
            "{:>4}. {:>7} s  {} ({source})",
            n + 1,
            format_time(step.time),
            step.text
        );
    }
    text.extend(account.notes.iter().map(|note| format!("  {note}\n")));
    if !finding.folded.is_empty() {
        let _ = writeln!(text, "  folded:  {}", finding.describe_folded());
    }
    for n in finding.folded.iter().filter(|n| verbose && n.index < MAX_FINDINGS) {
        let _ = writeln!(
            text,
            "    {}",
            truncate_text(&verdict_text::headline(n.anomaly), MAX_TEXT)
        );
    }
    if let Some(report) = report {
        let _ = writeln!(
            text,
            "  details: {}#a{}",
            show_hidden_chars(report),
            finding.first.anomaly_number
        );
    }
    text
}
