//! What a person would read next if no cause fits: the last lines of each host before the harm, and the line that
//! repeats most during it. The logs have their secrets masked already.
use crate::Run;
use crate::findings::group_anomalies;
use crate::logs::{LogLine, Logs};
use crate::text::truncate_text;
use maud::{Markup, html};
use splitbrain_core::Environment;
use std::collections::BTreeMap;

const MAX_HOSTS: usize = 4;
const LINES_PER_HOST: usize = 3;

/// Quotes from the logs, under their headings.
pub(crate) struct Excerpt(Vec<(String, Vec<String>)>);

fn quote(line: &LogLine) -> String {
    format!("{:7.2} s  {} {}", line.time.as_secs_f64(), line.host, line.text)
}

/// Returns the most frequent lines that differ only in their numbers.
fn most_repeated<'a>(lines: impl Iterator<Item = &'a LogLine>) -> Option<Vec<&'a LogLine>> {
    let mut by_words = BTreeMap::<String, Vec<_>>::new();
    for line in lines {
        let words = line
            .text
            .split_whitespace()
            .filter(|word| !word.contains(char::is_numeric));
        by_words.entry(words.collect()).or_default().push(line);
    }
    by_words
        .into_values()
        .filter(|same| same.len() > 1)
        .max_by_key(Vec::len)
}

impl Excerpt {
    /// Returns `None` if the run has no finding, or if its logs show nothing about the first one.
    pub fn of(run: &Run, logs: &Logs) -> Option<Excerpt> {
        if run.header.plan.environment == Environment::Sim {
            return None;
        }
        let harm = group_anomalies(&run.header.promises, run.verdicts).first()?.subject();
        let lines = logs.lines.iter();
        let mut hosts: Vec<_> = run.header.hosts.iter().collect();
        hosts.sort_by_key(|host| (!harm.hosts.contains(&host.name), !host.accepts_operations));
        let mut last = Vec::new();
        for host in hosts.iter().take(MAX_HOSTS) {
            let mut own: Vec<_> = lines
                .clone()
                .filter(|line| line.host == host.name && line.time <= harm.from)
                .collect();
            own.sort_by_key(|line| line.time);
            last.extend(own.drain(own.len().saturating_sub(LINES_PER_HOST)..).map(quote));
        }
        let mut parts = vec![(
            format!("The last lines before the harm at {:.2} s", harm.from.as_secs_f64()),
            last,
        )];
        if let Some(same) = most_repeated(lines.filter(|line| (harm.from..=harm.to).contains(&line.time))) {
            let heading = format!("The most frequent line during the harm, {} times", same.len());
            parts.push((heading, vec![quote(same[0])]));
        }
        parts.retain(|(_, lines)| !lines.is_empty());
        (!parts.is_empty()).then_some(Excerpt(parts))
    }

    /// Formats the quotes in lines of at most `width` columns.
    pub fn to_text(&self, width: usize) -> String {
        let mut text = "no known cause\n".to_string();
        for (heading, lines) in &self.0 {
            text += &format!("  {heading}:\n");
            text.extend(
                lines
                    .iter()
                    .map(|line| truncate_text(&format!("  {line}"), width) + "\n"),
            );
        }
        text
    }

    pub fn to_html(&self) -> Markup {
        html! {
            h2 { span.badge.unknown { "no known cause" } " What the logs show" }
            @for (heading, lines) in &self.0 { p { (heading) ":" } pre { (lines.join("\n")) } }
        }
    }
}
