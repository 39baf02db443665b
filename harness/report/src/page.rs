//! Creates the HTML report of a run. The report is one file that needs no network.
//!
//! The content security policy allows only the page's own style sheet and script, and images as `data:` URLs.
//! Therefore, text from a host cannot run scripts or open connections, even if the text is not escaped correctly. The
//! policy also forbids inline `style` attributes, so colours are CSS classes.
//!
//! Only the timeline and the searchable event table need JavaScript. All other parts of the page are text and SVG.
//!
//! The size of the page is limited. If a history is too long, drawings and tables show a sample. If the page is still
//! too large, it contains only the verdict.
mod anomalies;
mod charts;
mod clients;
mod explorer;
mod interactive;
mod lanes;
mod legend;
mod locks;
mod log_lines;
mod partitions;
mod promises;
mod story;
mod svg;
mod tables;
mod toml;
mod writes;

use crate::account::AccountBuilder;
use crate::client_table::ClientTable;
use crate::columns::CompressedTables;
use crate::facts::Facts;
use crate::findings::group_anomalies;
use crate::keys::Keys;
use crate::text::{format_count, format_duration, format_time, plural, show_hidden_chars, truncate_text};
use crate::texts::CompressedTextTable;
use crate::timeline::{DetailLimit, Timeline};
use crate::{Attachments, Run, causes, verdict_text};
use anomalies::Findings;
use interactive::EmbeddedTables;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use partitions::Partitions;
use splitbrain_analysis::speed::SpeedLog;
use splitbrain_core::compose::Refusal;
use splitbrain_core::event::TargetMatch;
use splitbrain_core::verdict::worst_validity;
use splitbrain_core::{Body, FaultKind, Severity, Validity};
use std::sync::LazyLock;

/// Number of fault colours in `page.css`. The names of these colours are `--f0`, `--f1`, and so on.
const FAULT_COLORS: usize = 15;
/// Style sheet of the page. Each kind of fault has its own colour.
static STYLE: LazyLock<String> = LazyLock::new(|| {
    let mut style = crate::page_head::PAGE_STYLE.to_string() + include_str!("../assets/timeline.css");
    for (i, kind) in FaultKind::families().enumerate() {
        let name = kind.name();
        let color = i % FAULT_COLORS;
        style += &format!(":root {{ --{name}: var(--f{color}); }} .{name} {{ --fault: var(--f{color}); }}\n");
    }
    style
});
const SCRIPT: &str = concat!(
    "\"use strict\";(() => {\n",
    include_str!("../assets/data.js"),
    include_str!("../assets/draw.js"),
    include_str!("../assets/lanes.js"),
    include_str!("../assets/plots.js"),
    include_str!("../assets/tooltip.js"),
    include_str!("../assets/explorer.js"),
    include_str!("../assets/address.js"),
    include_str!("../assets/page.js"),
    "})();\n"
);

/// Name of the page of a scorecard, in its own folder and in those of its runs.
pub const SCORECARD_FILE: &str = "scorecard.html";
/// The ids and the names of the sections in the navigation.
const SECTIONS: [(&str, &str); 7] = [
    ("timeline", "Timeline"),
    ("explorer", "Explorer"),
    ("anomalies", "Findings"),
    ("promises", "Promises"),
    ("availability", "Availability"),
    ("faults", "Faults"),
    ("plan", "Plan"),
];

const MAX_BYTES: usize = 19_000_000;
/// Maximum size of the page without its compressed tables.
const MAX_TEXT_BYTES: usize = 3_000_000;
/// Maximum number of HTML tags. The load time of a page depends mostly on the number of its tags.
const MAX_TAGS: usize = 40_000;
/// If a history has more operations than this number, the browser delays the layout of invisible sections.
const LONG_HISTORY: usize = 100_000;
/// Maximum number of faults in the table of what they have cost the clients.
const MAX_COSTS: usize = 12;
/// Maximum number of hosts in a page with drawings.
const MAX_HOSTS: usize = 500;
/// Levels of detail, as `(maximum items per list, maximum anomalies)`. The levels are tried in order until the page is
/// small enough.
const DETAIL_LEVELS: [(usize, usize); 5] = [(1000, 400), (300, 100), (100, 40), (30, 20), (3, 3)];

/// Creates the HTML report of a run. The report is smaller than 20 MB.
pub fn render_html_report(run: &Run, attachments: &Attachments) -> String {
    let Facts { timeline, keys, .. } = run.facts();
    if timeline.host_timelines.len() > MAX_HOSTS {
        return verdict_page(run);
    }
    // The page changes the limit of the details.
    let mut timeline = timeline.clone();
    let columns = CompressedTables::from_timeline(&timeline);
    let column_bytes = columns.ops.len() + columns.storage_writes.len();
    let free_bytes = (MAX_BYTES - MAX_TEXT_BYTES).saturating_sub(column_bytes);
    let texts = CompressedTextTable::new(run, &timeline, &attachments.logs, columns.time_unit_nanos, free_bytes);
    let tables = EmbeddedTables { columns, texts };
    let omits_rows = timeline.detail.has_omitted_items();
    let mut pages = DETAIL_LEVELS.into_iter().map(|(max_items, max_anomalies)| {
        timeline.detail = DetailLimit::new(max_items);
        full_page(run, &timeline, keys, &tables, attachments, max_anomalies, omits_rows)
    });
    let fits = |page: &String| {
        page.len() <= MAX_BYTES
            && page.len() - column_bytes - tables.texts.table.len() <= MAX_TEXT_BYTES
            && page.matches('<').count() <= MAX_TAGS
    };
    pages.find(fits).unwrap_or_else(|| verdict_page(run))
}

fn full_page(
    run: &Run,
    timeline: &Timeline,
    keys: &Keys,
    tables: &EmbeddedTables,
    attachments: &Attachments,
    max_anomalies: usize,
    omits_rows: bool,
) -> String {
    let account_builder = AccountBuilder::new(run, timeline, &attachments.logs);
    let partitions = Partitions::new(run);
    let mut findings = group_anomalies(&run.header.promises, run.verdicts);
    findings.truncate(max_anomalies);
    let max_folded = max_anomalies / findings.len().max(1);
    let told = findings.into_iter().map(|mut finding| {
        let account = account_builder.account_with_keys(&finding, keys);
        finding.folded.truncate(max_folded);
        (finding, account)
    });
    let findings = Findings {
        run,
        timeline,
        attachments,
        partitions: &partitions,
        told: told.collect(),
    };
    let anomalies = findings.anomalies();
    let opening = findings.lead().map(|(_, account)| account.window);
    let data = interactive::embedded_data_html(&findings, timeline, &anomalies, tables, &attachments.logs, opening);
    let costs = ClientTable::new(run, MAX_COSTS);
    let lead = html! {
        @let found = causes::of_run(run);
        @if let Some(sequence) = &found.sequence { div.cause { (sequence.to_html()) } }
        @for cause in &found.causes { div.cause { (cause.to_html()) } }
        @if let Some(costs) = &costs { (clients::cost_table(costs)) }
        (findings.first_screen())
        @if found.causes.is_empty() {
            @if let Some(excerpt) = causes::Excerpt::of(run, &attachments.logs) { div.cause { (excerpt.to_html()) } }
        }
    };
    let sections = html! {
        (lanes::keys_section(keys, timeline))
        (lanes::jobs_section(run, timeline))
        (writes::section(run, timeline))
        (locks::section(run, timeline))
        @if let Some(costs) = &costs { (clients::section(costs, timeline)) }
        (interactive::timeline_section(timeline, &anomalies))
        (explorer::event_table_section(&tables.texts, &attachments.logs))
        (findings.section())
        @if !attachments.is_live { (promises::promises_section(run)) }
        @if costs.is_none() {
            (charts::charts_section(run, timeline, worst_validity(run.verdicts) == Validity::Invalid))
        }
        (tables::faults_section(timeline, &partitions))
        (tables::problems_section(timeline))
        (tables::plan_section(run))
    };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head(run))
            body data-live[attachments.is_live] {
                (hatch_patterns())
                header.top {
                    @if attachments.is_live { (progress(run, timeline, keys, lead)) }
                    @else { (verdict(run, timeline, keys, lead)) }
                    @if omits_rows || timeline.detail.has_omitted_items() {
                        p.warning {
                            b { "! Drawings and tables show only a sample of this long history." }
                            " Verdicts and statistics use all events."
                        }
                    }
                    @if let Some(note) = Refusal::describe(&Refusal::all_in(run.events)) {
                        p.warning { "! The run has " (note) "." }
                    }
                    @if !timeline.hidden_hosts.is_empty() {
                        p.warning {
                            b { "! This page omits " (timeline.hidden_hosts.len()) " hosts that were never elected." }
                            " The verdicts use all hosts."
                        }
                    }
                    (navigation(&sections))
                }
                main.long[timeline.detail.has_omitted_items() || tables.columns.op_count > LONG_HISTORY] { (sections) }
                footer.quiet {
                    "Generated by splitbrain from the history of the run. "
                    "All times are in seconds since the start of the run."
                    @if let Some(note) = crate::speed_note(&SpeedLog::of(run.events)) { " Speed: " (note) "." }
                }
                (data)
                script { (PreEscaped(SCRIPT)) }
                (interactive::embedded_tables_html(tables))
            }
        }
    };
    page.into_string()
}

fn verdict_page(run: &Run) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head(run))
            body { main {
                h1 { (verdict_text::validity_name(worst_validity(run.verdicts))) }
                p.sentence { (truncate_text(&verdict_text::run_summary(run.header, run.verdicts), 2000)) }
                p.warning { "The details are too large for this page. Use " code { "splitbrain check" } "." }
            } }
        }
    };
    page.into_string()
}

fn head(run: &Run) -> Markup {
    let validity = worst_validity(run.verdicts);
    let symbol = verdict_text::validity_symbol(validity);
    let name = verdict_text::validity_name(validity);
    let title = format!("{symbol} {name}: {}", truncate_text(run.title, 200));
    crate::page_head::head(&title, &STYLE, Some(SCRIPT))
}

fn verdict(run: &Run, timeline: &Timeline, keys: &Keys, first_anomaly: Markup) -> Markup {
    let merged = worst_validity(run.verdicts);
    let class = verdict_text::validity_css_class(merged);
    html! {
        div class=(format!("verdict {class}")) {
            p.kicker { "splitbrain · " (show_hidden_chars(run.title)) }
            h1 {
                span.symbol aria-hidden="true" { (verdict_text::validity_symbol(merged)) }
                span.word { @match merged {
                    Validity::Valid => "Valid",
                    Validity::ValidWithHazards => "Valid with hazards",
                    Validity::Unknown => "Unknown",
                    Validity::Invalid => "Invalid",
                } }
            }
            p.sentence { (verdict_text::run_summary(run.header, run.verdicts)) }
            (incomplete(run, timeline))
            (stalls(run))
            (first_anomaly)
            @if merged != Validity::Invalid { (charts::failover_table(run, timeline)) }
            (facts(run, timeline, keys))
            div.copy {
                span.quiet #replay-label { "Replay in this folder" }
                pre.scroll #replay tabindex="0" aria-labelledby="replay-label"
                    { (show_hidden_chars(run.replay_command)) }
                button type="button" data-copy="replay" hidden { "Copy" }
            }
        }
    }
}

/// Creates the first screen of an active run, which has no verdict yet.
fn progress(run: &Run, timeline: &Timeline, keys: &Keys, first_anomaly: Markup) -> Markup {
    html! {
        div.verdict.unknown {
            p.kicker { "splitbrain · " (show_hidden_chars(run.title)) }
            h1 { span.symbol aria-hidden="true" { "…" } span.word { "Running" } }
            p.sentence { "This run is still running. The page shows its first " (format_duration(timeline.end)) "." }
            (first_anomaly)
            (facts(run, timeline, keys))
        }
    }
}

/// Creates a warning if the history is incomplete. The missing events could change the verdict.
fn incomplete(run: &Run, timeline: &Timeline) -> Markup {
    let torn = match run.partial_line_bytes {
        0 => String::new(),
        n => format!(
            " {bytes} of an incomplete last line are ignored.",
            bytes = plural(n as u64, "byte", "bytes")
        ),
    };
    html! {
        @if let Some(why) = &timeline.abort_reason {
            p.warning role="alert" { b { "! This run was aborted." } " " (show_hidden_chars(why)) "." (torn) }
        } @else if !timeline.complete || run.partial_line_bytes > 0 {
            p.warning role="alert" {
                b { "! This history is incomplete." }
                " The run had not ended when this report was written. The missing part could change the verdict." (torn)
            }
        }
    }
}

/// Creates a warning if the control process was suspended during the run.
fn stalls(run: &Run) -> Markup {
    let stalls = run.events.iter().filter_map(|event| match event.body {
        Body::Stalled { duration } => Some((duration, event.time)),
        _ => None,
    });
    html! {
        @if let Some((duration, end)) = stalls.clone().max() {
            p.warning role="alert" {
                b { "! The control process was stopped " (plural(stalls.count() as u64, "time", "times")) "." }
                " The longest gap lasted " (format_duration(duration)) " and ended at " (format_time(end)) " s."
                " No host was observed during the gap."
            }
        }
    }
}

fn facts(run: &Run, timeline: &Timeline, keys: &Keys) -> Markup {
    let plan = &run.header.plan;
    let acted = timeline.faults.iter().filter(|f| f.active_since.is_some()).count();
    let aimed: Vec<TargetMatch> = timeline
        .faults
        .iter()
        .filter_map(|f| f.targeting_result.as_ref().map(|a| a.target_match))
        .collect();
    let hit = aimed.iter().filter(|h| **h == TargetMatch::Hit).count();
    let total = |s| {
        run.verdicts
            .iter()
            .map(|v| verdict_text::anomaly_count(v, s))
            .sum::<u64>()
    };
    let storage = match (timeline.storage_host_index(), plan.storage) {
        (None, _) => "",
        (_, splitbrain_core::plan::Storage::Fenced) => "fenced",
        (_, splitbrain_core::plan::Storage::Unfenced) => "unfenced",
        (_, splitbrain_core::plan::Storage::Guarded) => "guarded",
    };
    let stonith = plan.stonith.map(|device| format!("STONITH, {} device", device.name()));
    let no_epochs = match timeline.epochs.is_empty() && timeline.election_count() > 0 {
        true => "no epochs",
        false => "",
    };
    let fact = |name: &str, value: String, note: String| {
        html! {
            div { dt { (name) } dd { (value) @if !note.is_empty() { " " span.quiet { (note) } } } }
        }
    };
    html! {
        dl.facts {
            (fact("system", show_hidden_chars(&run.header.plan.title()).into_owned(), variant(run)))
            (fact("environment", plan.environment.to_string(), plural(run.header.hosts.len() as u64, "host",
                "hosts")))
            @if let Some(scenario) = &plan.from_scenario {
                (fact("scenario", truncate_text(scenario, 200), String::new()))
            }
            @if !timeline.ops.is_empty() { (fact("workload", plan.workload.name().into(), String::new())) }
            @if !storage.is_empty() { (fact("storage", storage.into(), stonith.unwrap_or_default())) }
            (fact("seed", run.header.seed.to_string(), String::new()))
            (fact("duration", format_duration(timeline.end), String::new()))
            @if !timeline.ops.is_empty() {
                (fact("operations", format_count(timeline.ops.len() as u64), String::new()))
            }
            @match keys.totals() {
                (0, _) => (fact("elections", format_count(timeline.election_count() as u64), no_epochs.into())),
                (keys, elections) => (fact("elections", format_count(elections), plural(keys, "key", "keys"))),
            }
            @match timeline.faults.len() {
                0 => (fact("injected faults", "none".into(), String::new())),
                all => (fact("injected faults", format!("{acted} of {all}"),
                    if aimed.is_empty() { String::new() } else { format!("{} aimed, {hit} hit", aimed.len()) })),
            }
            (fact("violations", format_count(total(Severity::Violation)), String::new()))
            (fact("hazards", format_count(total(Severity::Hazard)), String::new()))
        }
    }
}

/// Returns the installed versions of the system, and the name of the mutant (deliberate bug), if any.
fn variant(run: &Run) -> String {
    let versions = run.header.versions.iter();
    let versions =
        versions.map(|(what, version)| format!("{} {}", show_hidden_chars(what), show_hidden_chars(version)));
    let mutant = run
        .header
        .plan
        .mutant
        .iter()
        .map(|m| format!("mutant {}", show_hidden_chars(m)));
    versions.chain(mutant).collect::<Vec<_>>().join(", ")
}

/// Links to the sections that the page has. Text from hosts is escaped, so it cannot look like an attribute.
fn navigation(sections: &Markup) -> Markup {
    html! {
        nav aria-label="Sections" {
            @for (id, name) in SECTIONS {
                @if sections.0.contains(&format!(" id=\"{id}\"")) { a href={ "#" (id) } { (name) } }
            }
            button #theme type="button" hidden { "Switch theme" }
        }
    }
}

/// Returns a report with a link to the file [`SCORECARD_FILE`] beside it.
pub fn with_scorecard_link(report: &str) -> String {
    let link = html! { p.back { a href=(SCORECARD_FILE) { "← Scorecard" } } };
    let top = "<header class=\"top\">";
    report.replacen(top, &format!("{top}{}", link.0), 1)
}

fn hatch_patterns() -> Markup {
    let hatch = |id: &str, size: u8| {
        html! {
            pattern id=(id) width=(size) height=(size) patternUnits="userSpaceOnUse" patternTransform="rotate(45)" {
                rect class=(format!("{id}-ground")) width=(size) height=(size) {}
                rect class=(format!("{id}-line")) width="2" height=(size) {}
            }
        }
    };
    html! {
        svg.patterns width="0" height="0" aria-hidden="true" focusable="false" {
            defs { (hatch("hatch-down", 6)) (hatch("hatch-paused", 7)) }
        }
    }
}

#[cfg(test)]
mod tests;
