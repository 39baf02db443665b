//! Creates the tables and HTML pages of studies. A study compares the results of several experiments.
use crate::page_head::head;
use crate::text::{format_count, show_hidden_chars};
use crate::verdict_text::validity_name;
use maud::{DOCTYPE, Markup, html};
use splitbrain_core::verdict::worst_validity;
use splitbrain_core::{Environment, Verdict};

const STYLE: &str = concat!(include_str!("../assets/page.css"), include_str!("../assets/study.css"));

/// Messages per election at several cluster sizes, for one protocol in one scenario.
pub struct MessageCountSeries {
    /// Name of the protocol.
    pub system: &'static str,
    /// Description of the situation in which the election starts.
    pub condition: &'static str,
    /// Formula for the expected number of messages with `n` members. The formula is given as text and as a function.
    pub closed_form: (&'static str, fn(f64) -> f64),
    /// Measurements, ordered by environment and cluster size.
    pub counts: Vec<MessageCount>,
}

/// Measured number of messages per election.
pub struct MessageCount {
    /// Environment in which the messages were counted.
    pub environment: Environment,
    /// Number of members or candidates.
    pub size: u32,
    /// Number of messages, or its average over several seeds.
    pub messages: f64,
}

/// Returns the table of message counts, with a header row and one column for each cluster size in `sizes`. If a
/// measured count differs from the expected count, the table shows both.
pub fn message_complexity_table(all: &[MessageCountSeries], sizes: &[u32]) -> Vec<Vec<String>> {
    let header = ["protocol", "start", "closed form", "env"]
        .map(String::from)
        .into_iter();
    let mut rows = vec![header.chain(sizes.iter().map(|n| format!("n={n}"))).collect::<Vec<_>>()];
    for series in all {
        for counts in series.counts.chunk_by(|a, b| a.environment == b.environment) {
            let cell = |size: &u32| {
                let expected = series.closed_form.1(f64::from(*size));
                match counts.iter().find(|count| count.size == *size) {
                    None => "-".to_string(),
                    Some(count) if count.messages == expected => expected.to_string(),
                    Some(count) => format!("{:.1}\n({expected:.1})", count.messages),
                }
            };
            let labels = [
                series.system,
                series.condition,
                series.closed_form.0,
                counts[0].environment.name(),
            ];
            rows.push(
                labels
                    .map(String::from)
                    .into_iter()
                    .chain(sizes.iter().map(cell))
                    .collect(),
            );
        }
    }
    rows
}

/// Creates the page of the study `complexity`. `sizes` must be sorted and not empty. `summary` states whether the
/// measured message counts match the expected counts.
pub fn message_complexity_page(all: &[MessageCountSeries], sizes: &[u32], summary: &str) -> String {
    let most = all
        .iter()
        .flat_map(|series| &series.counts)
        .map(|count| count.messages)
        .fold(10.0, f64::max);
    let content = html! {
        p.sentence { (summary) }
        p.quiet {
            "Each plot shows the messages for each cluster size, on logarithmic axes. The line is the closed form. "
            "Dots are measured in the simulator. Open circles are measured with real processes."
        }
        div.plots { @for series in all { (plot(series, sizes, most.log10().ceil() as u32)) } }
        (table(&message_complexity_table(all, sizes), |_| None))
    };
    page("Messages per election", content)
}

/// Plots the message count against the cluster size. `sizes` must be sorted. The vertical axis ends at `10^decades`.
fn plot(series: &MessageCountSeries, sizes: &[u32], decades: u32) -> Markup {
    let [low, high] = [sizes[0], sizes[sizes.len() - 1]].map(|n| f64::from(n).log10());
    let x = |n: u32| {
        format!(
            "{:.1}",
            78.0 + 186.0 * (f64::from(n).log10() - low) / (high - low).max(0.01)
        )
    };
    let y = |messages: f64| format!("{:.1}", 170.0 - 160.0 * messages.max(1.0).log10() / f64::from(decades));
    let curve = sizes
        .iter()
        .map(|&n| format!("{},{} ", x(n), y(series.closed_form.1(f64::from(n)))));
    html! {
        figure.card {
            figcaption { b { (series.system) } span.quiet { (series.condition) ": " (series.closed_form.0) } }
            svg viewBox="0 0 280 200" role="img" aria-label=(series.closed_form.0) {
                @for messages in (0..=decades).map(|decade| 10_u64.pow(decade)) {
                    @let y = y(messages as f64);
                    line x1="70" x2="272" y1=(y) y2=(y) {}
                    text x="65" y=(y) dy="4" text-anchor="end" { (format_count(messages)) }
                }
                text x="65" y="188" text-anchor="end" { "members" }
                @for &n in sizes { text x=(x(n)) y="188" text-anchor="middle" { (n) } }
                polyline points=(curve.collect::<String>()) {}
                @for count in &series.counts {
                    @let radius = if count.environment == Environment::Sim { 3 } else { 6 };
                    circle class=(count.environment) cx=(x(count.size)) cy=(y(count.messages)) r=(radius) {
                        title { (count.size) " members: " (count.messages) " messages" }
                    }
                }
            }
        }
    }
}

/// Number of runs that each search needed to detect one mutant (a protocol with a deliberate bug). If a search did not
/// detect the mutant, `Err` contains the run limit of that search.
pub struct MutantRuns {
    /// Protocol and name of the mutant.
    pub name: String,
    /// How many runs each guided search needed to find the bug.
    pub search: Vec<Result<u64, u64>>,
    /// How many runs each random search needed to find the bug.
    pub random: Vec<Result<u64, u64>>,
}

/// Creates the page that compares the guided search with random faults. The page starts with the bugs that were hardest
/// to find with random faults.
pub fn mutants_page(mut mutants: Vec<MutantRuns>, summary: &str) -> String {
    let runs = |result: &Result<u64, u64>| result.unwrap_or_else(|budget| budget);
    let all = mutants
        .iter()
        .flat_map(|mutant| mutant.search.iter().chain(&mutant.random));
    let decades = (all.map(runs).max().unwrap_or(1).max(10) as f64).log10().ceil();
    let x = |runs: u64| format!("{:.1}", 62.0 + 200.0 * (runs.max(1) as f64).log10() / decades);
    mutants
        .sort_by_key(|mutant| std::cmp::Reverse(mutant.random.iter().map(|result| runs(result) as u128).sum::<u128>()));
    let content = html! {
        p.sentence { (summary) }
        p.quiet {
            "Each dot is one search, and shows the number of runs until the mutant was caught. The axis is "
            "logarithmic. An open circle is a search that has reached its budget and missed the mutant."
        }
        div.plots { @for mutant in &mutants { figure.card {
            figcaption { b { (mutant.name) } }
            svg viewBox="0 0 280 92" role="img" aria-label="runs of each search" {
                @for tick in (0..=decades as u32).map(|decade| 10_u64.saturating_pow(decade)) {
                    line x1=(x(tick)) x2=(x(tick)) y1="2" y2="76" {}
                    text x=(x(tick)) y="88" text-anchor="middle" { (format_count(tick)) }
                }
                @for (name, results, top) in [("search", &mutant.search, 8), ("random", &mutant.random, 46)] {
                    text x="0" y=(top + 16) { (name) }
                    @for (n, result) in results.iter().enumerate() {
                        @let y = top + n * 24 / results.len();
                        circle.(name).missed[result.is_err()] cx=(x(runs(result))) cy=(y) r="2.5" {}
                    }
                }
            }
        } } }
    };
    page("Runs until a mutant is caught", content)
}

/// One run of the study `fencing`.
pub struct FencingRun {
    /// Name of the run in the folder of the study.
    pub name: &'static str,
    /// Description of the storage and the fencing device.
    pub protection: &'static str,
    /// Verdicts of the run.
    pub verdicts: Vec<Verdict>,
}

/// Names of the checker measurements that are compared in the study `fencing`.
const FENCING_FIGURES: [&str; 6] = [
    "writes accepted",
    "stale writes accepted",
    "lost updates",
    "stale writes refused",
    "hosts stopped",
    "longest wait",
];

/// Returns the table of the study `fencing`: a header row, followed by one row for each run.
pub fn fencing_table(runs: &[FencingRun]) -> Vec<Vec<String>> {
    let row = |run: &FencingRun| {
        let cell = |name| {
            let mut figures = run.verdicts.iter().flat_map(|verdict| &verdict.measurements);
            match figures.find(|figure| figure.name == name) {
                None => "-".to_string(),
                Some(figure) if figure.unit.is_empty() => figure.value.to_string(),
                Some(figure) => format!("{:.2} {}", figure.value, figure.unit),
            }
        };
        let labels = [run.protection, validity_name(worst_validity(&run.verdicts))].map(String::from);
        labels.into_iter().chain(FENCING_FIGURES.map(cell)).collect()
    };
    let header = ["protection", "verdict"]
        .into_iter()
        .chain(FENCING_FIGURES)
        .map(|name| name.replace(' ', "\n"));
    std::iter::once(header.collect()).chain(runs.iter().map(row)).collect()
}

/// Creates the page of the study `fencing`. `command` is the command line that reproduces the results.
pub fn fencing_page(runs: &[FencingRun], command: &str) -> String {
    let content = html! {
        p.sentence { "All runs have the same plan and seed. They differ only in the protection of the storage." }
        (table(&fencing_table(runs), |row| Some(format!("{}/latest/report.html", runs[row].name))))
        ul {
            li { "A stale write has a lower token than an earlier write. A fenced storage refuses stale writes." }
            li { "In a lost update, a leader overwrites a value that it has not read." }
            li { "STONITH needs no tokens. It stops the old leader, and the new leader waits for the confirmation." }
            li { "A late or failing device delays the new leader. A lying device gives no protection." }
        }
        div.copy { span.quiet { "Replay" } pre { (show_hidden_chars(command)) } }
    };
    page("Fencing tokens and STONITH", content)
}

/// Creates an HTML table with `rows[0]` as its header. The first cell of data row `i` links to the URL `link(i)`, if
/// any.
fn table(rows: &[Vec<String>], link: impl Fn(usize) -> Option<String>) -> Markup {
    html! {
        section { div.scroll tabindex="0" { table {
            thead { tr { @for name in &rows[0] { th { (name) } } } }
            tbody { @for (index, row) in rows[1..].iter().enumerate() { tr {
                td { @match link(index) { Some(href) => a href=(href) { (row[0]) }, None => (row[0]) } }
                @for cell in &row[1..] { td { (cell) } }
            } } }
        } } }
    }
}

fn page(title: &str, content: Markup) -> String {
    let head = head(title, STYLE, None);
    let page = html! { (DOCTYPE) html lang="en" { (head) body { main { h1 { (title) } (content) } } } };
    page.into_string()
}
