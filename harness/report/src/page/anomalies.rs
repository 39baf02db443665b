//! Creates the section about findings. A finding shows its account. Its evidence, the log lines near the evidence and
//! its other anomalies are folded.
use super::partitions::Partitions;
use super::{log_lines, story};
use crate::account::{Account, padded};
use crate::findings::{Finding, NumberedAnomaly};
use crate::related_faults::{describe_faults, related_faults};
use crate::text::{format_count, format_time, show_hidden_chars, truncate_text};
use crate::timeline::Timeline;
use crate::{Attachments, Run, verdict_text};
use maud::{Markup, html};
use splitbrain_core::{Anomaly, Event, Kind, Name, Nanos, Process, Severity};

const MAX_FAULTS: usize = 4;

/// The findings of a page, with all that is needed to show them.
pub struct Findings<'a> {
    pub run: &'a Run<'a>,
    pub timeline: &'a Timeline,
    pub attachments: &'a Attachments,
    pub partitions: &'a Partitions<'a>,
    pub told: Vec<(Finding<'a>, Account<'a>)>,
}

impl<'a> Findings<'a> {
    /// Returns the finding that the first screen shows. A brief overlap of leaders is too common for this place.
    pub fn lead(&self) -> Option<&(Finding<'a>, Account<'a>)> {
        let is_common = |first: &Anomaly| first.severity == Severity::Hazard && first.is_brief_overlap();
        self.told
            .first()
            .filter(|(finding, _)| !is_common(finding.first.anomaly))
    }

    pub fn anomalies(&self) -> Vec<NumberedAnomaly<'a>> {
        self.told
            .iter()
            .flat_map(|(finding, _)| finding.anomalies().copied())
            .collect()
    }

    /// Returns the window that shows an anomaly, in whole microseconds. If a finding begins with a late consequence,
    /// such as the rows at the end of the run, the window shows the overlap behind it.
    pub fn window_of(&self, n: &NumberedAnomaly) -> (Nanos, Nanos) {
        let mut findings = self.told.iter().map(|(finding, _)| finding);
        let own = findings.find(|finding| finding.first.anomaly_number == n.anomaly_number);
        let subject = own.map_or(n.anomaly, Finding::subject);
        let (from, to) = padded(subject.from, subject.to, self.timeline.end);
        (Nanos::micros(from.0 / 1_000), Nanos::micros(to.0 / 1_000))
    }

    /// Shows the first finding at the top of the page.
    pub fn first_screen(&self) -> Markup {
        html! {
            @if let Some((finding, account)) = self.lead() {
                div #first-anomaly {
                    h2 { (story::title_html(finding)) }
                    (story::story_html(self.run, self.partitions, finding, account))
                    p.quiet {
                        a href="#a1" { "Evidence and log lines" }
                        @if !finding.folded.is_empty() {
                            ". Repetitions and possible effects: " (truncate_text(&finding.describe_folded(), 300)) "."
                        }
                    }
                }
            }
        }
    }

    pub fn section(&self) -> Markup {
        let total: u64 = self.run.verdicts.iter().map(|v| v.total_anomalies).sum();
        let left_out = total.saturating_sub(self.anomalies().len() as u64);
        html! {
            @if total > 0 {
                section #anomalies aria-labelledby="anomalies-h" {
                    h2 #anomalies-h { "Findings" }
                    p.quiet {
                        "A " b { "violation" } " breaks a promise of the system. A " b { "hazard" }
                        " is harmful, but the system does not promise to prevent it. A finding folds the anomalies "
                        "that repeat it, or that can follow from it."
                    }
                    @for (finding, account) in &self.told { (self.article(finding, account)) }
                    @if left_out > 0 {
                        p.quiet { (format_count(left_out)) " more anomalies are counted but not shown." }
                    }
                    (next_steps(&self.attachments.next_steps))
                }
            }
        }
    }

    fn article(&self, finding: &Finding, account: &Account) -> Markup {
        let first = &finding.first;
        let is_on_first_screen = first.anomaly_number == 1 && self.lead().is_some();
        html! {
            article class=(format!("card anomaly {}", verdict_text::severity_name(first.anomaly.severity))) {
                details id=(format!("a{}", first.anomaly_number)) {
                    summary { h3 { (story::title_html(finding)) } }
                    @if !is_on_first_screen {
                        (story::story_html(self.run, self.partitions, finding, account))
                    }
                    (self.evidence(first, &account.hosts))
                }
                @if !finding.folded.is_empty() {
                    details.folded {
                        summary.quiet { "Folded: " (finding.describe_folded()) }
                        @for n in &finding.folded {
                            details id=(format!("a{}", n.anomaly_number)) {
                                summary { (truncate_text(&verdict_text::headline(n.anomaly), 300)) }
                                (self.evidence(n, &n.anomaly.hosts))
                            }
                        }
                    }
                }
            }
        }
    }

    fn evidence(&self, n: &NumberedAnomaly, hosts: &[Name]) -> Markup {
        let run = self.run;
        let anomaly = n.anomaly;
        let evidence: Vec<_> = anomaly
            .evidence
            .iter()
            .filter_map(|i| run.events.get(*i as usize))
            .collect();
        let faults = describe_faults(
            &related_faults(run.header, self.timeline, anomaly),
            self.timeline,
            MAX_FAULTS,
        );
        let (from, to) = self.window_of(n);
        let window = format!("#t={}-{}", from.as_secs_f64(), to.as_secs_f64());
        let selection = anomaly.evidence.last().map(|index| format!("&e={index}"));
        html! {
            p.quiet {
                "Anomaly " (n.anomaly_number) ", found by the checker " code { (show_hidden_chars(n.checker)) }
                ", " (format_time(anomaly.from)) " to " (format_time(anomaly.to)) " s. "
                @if faults.is_empty() { "No fault came before it." } @else { "Recent faults: " (faults.join("; ")) "." }
            }
            @if !anomaly.explanation.is_empty() {
                ul.story { @for line in &anomaly.explanation { li { (linked(line, n, &evidence)) } } }
            }
            @if !evidence.is_empty() { (table(n.anomaly_number, &evidence)) }
            (log_lines::nearby_logs_html(run, &self.attachments.logs, n, hosts))
            p.actions {
                a.button.on-timeline href=(window) { "Show on the timeline" }
                a.button href=(story::explorer_link(anomaly.from, anomaly.to, &selection.unwrap_or_default())) {
                    "Open in the explorer"
                }
            }
        }
    }
}

/// Lists the shell commands that help to examine an anomaly, each with its purpose.
fn next_steps(steps: &[(&str, String)]) -> Markup {
    html! {
        @for (n, (purpose, command)) in steps.iter().enumerate() {
            div.copy.step {
                span.quiet { (purpose) }
                pre id=(format!("step{n}")) { (show_hidden_chars(command)) }
                button type="button" data-copy=(format!("step{n}")) hidden { "Copy" }
            }
        }
    }
}

/// Formats one sentence of an explanation. Event numbers in the sentence, for example `#123`, become links to the table
/// of events.
fn linked(line: &str, n: &NumberedAnomaly, evidence: &[&Event]) -> Markup {
    let mut parts = Vec::new();
    let mut rest = line;
    while let Some(at) = rest.find('#') {
        let digits = rest[at + 1..].bytes().take_while(u8::is_ascii_digit).count();
        let before = &rest[..at];
        let found = &rest[at..at + 1 + digits];
        let index = found[1..].parse::<u64>().ok();
        let row = index.and_then(|i| evidence.iter().position(|e| e.index == i));
        parts.push((before, found, row));
        rest = &rest[at + 1 + digits..];
    }
    html! {
        @for (before, found, row) in parts {
            (show_hidden_chars(before))
            @match row {
                Some(row) => a.ref href=(format!("#a{}e{}", n.anomaly_number, row + 1)) { (found) },
                None => (found),
            }
        }
        (show_hidden_chars(rest))
    }
}

fn table(number: usize, evidence: &[&Event]) -> Markup {
    html! {
        div.scroll tabindex="0" role="group" aria-label="Events that prove the anomaly" {
            table.evidence.stack {
                thead { tr {
                    th scope="col" { "index" } th scope="col" { "time" }
                    th scope="col" { "process" } th scope="col" { "type" } th scope="col" { "f" }
                        th scope="col" { "value" }
                } }
                tbody {
                    @for (i, event) in evidence.iter().enumerate() {
                        tr id=(format!("a{number}e{}", i + 1)) {
                            td.n data-label="#" { (event.index) }
                            td.n { (format_time(event.time)) " s" }
                            td { (process(event.process)) }
                            td { (kind(event.kind)) }
                            (value(event))
                        }
                    }
                }
            }
        }
    }
}

/// Creates two table cells with the fields `f` and `value` of an event.
fn value(event: &Event) -> Markup {
    let json = serde_json::to_value(&event.body).unwrap_or_default();
    let f = json["f"].as_str().unwrap_or_default();
    html! {
        td { (f) }
        td.value.own-line { code { (truncate_text(&json["value"].to_string(), 300)) } @if let Some(e) = &event.error {
            " "
            (truncate_text(e, 200)) } }
    }
}

fn process(process: Process) -> String {
    match process {
        Process::Client(n) => n.to_string(),
        Process::Host(name) => name.to_string(),
        Process::Nemesis => "nemesis".into(),
        Process::Control => "control".into(),
    }
}

fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Invoke => "invoke",
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Info => "info",
    }
}
