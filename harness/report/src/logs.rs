//! Selects the log lines that a report contains.
//!
//! The logs of a run can be much larger than the size limit of the HTML report. Lines near an anomaly are the most
//! important ones, followed by lines near the start or the end of a fault. Each [`Priority`] has its own size limit.
//! Omitted lines are counted.
//!
//! Caveat: the log level of a line is guessed from keywords. Keywords such as `leader` also identify the lines about
//! elections. A system can replace the election keywords with its own.
use crate::Run;
use crate::text::truncate_text;
use serde_json::Value;
use splitbrain_core::{Body, Epoch, HostRole, Name, Nanos};
use std::collections::BTreeMap;

/// A log line counts as near an event if their times differ by at most this duration.
pub(crate) const NEAR: Nanos = Nanos::secs(1);
/// Number of time intervals in the histogram of log lines.
const BINS: usize = 2000;
const MAX_CHARACTERS: usize = 600;
/// Memory overhead of a stored log line, in bytes. The text of the line is not included.
const LINE_BYTES: usize = 40;
/// Number of bytes at the start of a line that are searched for a log level, such as `ERROR`.
const LEVEL_BYTES: usize = 100;
const ERROR_WORDS: [&str; 6] = ["ERROR", "FATAL", "[ERR]", "|ERR|", "\"error\",", "panic"];
const WARNING_WORDS: [&str; 3] = ["WARN", "[WRN]", "\"warn\","];
/// A line is about the election if one of its words has one of these prefixes.
const ELECTION_WORDS: [&str; 12] = [
    "leader", "leading", "elect", "vote", "lease", "depos", "promot", "demot", "master", "failover", "resign", "expir",
];

/// Importance of an event or a log line, from highest to lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    NearAnomaly,
    NearFault,
    Other,
}

impl Priority {
    /// Maximum size of all log lines with this priority, in bytes.
    fn max_bytes(self) -> usize {
        [96, 160, 6][self as usize] * 1_000_000
    }
}

/// Times of the anomalies and the faults of a run, in ascending order.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImportantTimes {
    anomalies: Vec<Nanos>,
    faults: Vec<Nanos>,
}

impl ImportantTimes {
    fn new(run: &Run) -> ImportantTimes {
        let mut anomalies = Vec::new();
        for anomaly in run.verdicts.iter().flat_map(|verdict| &verdict.anomalies) {
            let evidence = anomaly.evidence.iter().filter_map(|n| run.events.get(*n as usize));
            anomalies.extend(evidence.map(|event| event.time).chain([anomaly.from, anomaly.to]));
        }
        anomalies.sort_unstable();
        let steps = run
            .events
            .iter()
            .filter(|event| matches!(event.body, Body::Fault(_) | Body::Heal(_)));
        let faults = steps.map(|event| event.time).collect();
        ImportantTimes { anomalies, faults }
    }

    pub(crate) fn priority(&self, time: Nanos) -> Priority {
        let is_near = |times: &[Nanos]| {
            let next = times.get(times.partition_point(|other| *other < time - NEAR));
            next.is_some_and(|next| *next <= time + NEAR)
        };
        match () {
            () if is_near(&self.anomalies) => Priority::NearAnomaly,
            () if is_near(&self.faults) => Priority::NearFault,
            () => Priority::Other,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    Info,
    Warning,
    Error,
}

impl Level {
    fn of_line(text: &str) -> Level {
        let end = (0..=LEVEL_BYTES.min(text.len())).rfind(|end| text.is_char_boundary(*end));
        let contains = |words: &[&str]| words.iter().any(|word| text[..end.unwrap_or(0)].contains(word));
        match () {
            () if contains(&ERROR_WORDS) => Level::Error,
            () if contains(&WARNING_WORDS) => Level::Warning,
            () => Level::Info,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct LogLine {
    pub time: Nanos,
    pub host: Name,
    /// Name of the process and text of the line, without hidden characters.
    pub text: String,
    pub level: Level,
    pub is_about_election: bool,
}

/// A vote that a member has sent to a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// Time at which the vote was sent.
    pub time: Nanos,
    /// Host that has voted.
    pub voter: Name,
    /// Host for which the vote is.
    pub candidate: Name,
    /// Epoch of the election.
    pub epoch: Epoch,
}

/// Log lines for the report of one run.
#[derive(Clone, Debug, Default)]
pub struct Logs {
    pub(crate) lines: Vec<LogLine>,
    /// Number of all lines, including the omitted ones.
    pub(crate) total: u64,
    /// Histogram of the log lines over time, for each log level. The histogram also counts the lines that the report
    /// omits.
    pub(crate) density: [Vec<u32>; 3],
    pub(crate) times: ImportantTimes,
    pub(crate) votes: Vec<Vote>,
    end: Nanos,
    /// Size of the kept lines for each priority: in total, and for each host.
    bytes: [(usize, BTreeMap<Name, usize>); 3],
    hosts: usize,
    candidates: Vec<Name>,
    /// Substrings that identify a server's log lines about the election. If the list is empty, general keywords such as
    /// `leader` are used.
    pub marked_lines: &'static [&'static str],
}

impl Logs {
    /// Creates an empty collection of log lines for `run`.
    pub fn new(run: &Run) -> Logs {
        let candidates = run.header.hosts.iter().filter(|host| host.role == HostRole::Candidate);
        Logs {
            times: ImportantTimes::new(run),
            hosts: run.header.hosts.len(),
            candidates: candidates.map(|host| host.name).collect(),
            end: run.events.last().map_or(Nanos::ZERO, |event| event.time),
            ..Logs::default()
        }
    }

    /// Adds votes that the history lacks, in the order of time. They come from a repetition of the simulation. Each
    /// vote also becomes a line of the process `replay`.
    pub fn add_votes(&mut self, votes: impl IntoIterator<Item = Vote>) {
        for vote in votes {
            let text = format!("sent its vote for epoch {} to {}", vote.epoch, vote.candidate);
            self.add(vote.voter, "replay", vote.time, &text);
            self.votes.push(vote);
        }
    }

    /// Adds a line that arrived at `time`. The lines of different processes can be added in any order.
    pub fn add(&mut self, host: Name, process: &str, time: Nanos, text: &str) {
        // A process can write after the last event, during its shutdown.
        let time = time.min(self.end);
        let level = Level::of_line(text);
        self.total += 1;
        self.density.iter_mut().for_each(|bins| bins.resize(BINS, 0));
        let bin = u128::from(time.0) * BINS as u128 / (u128::from(self.end.0) + 1);
        self.density[level as usize][bin as usize] += 1;
        let priority = self.times.priority(time);
        let (total, by_host) = &mut self.bytes[priority as usize];
        let own = by_host.entry(host).or_default();
        let reserve = priority.max_bytes() / 4;
        // Each host has a share of the reserve, so that one long log does not displace the other logs.
        if *total < 3 * reserve || *own < reserve / self.hosts.max(1) {
            let (message, fields) = split_json(text).unwrap_or_else(|| (text.replace('\t', " "), String::new()));
            let is_about_election = match self.marked_lines.is_empty() || self.candidates.contains(&host) {
                true => is_about_election(&message),
                false => self.marked_lines.iter().any(|part| message.contains(part)),
            };
            let text = truncate_text(&format!("{process}: {message}{fields}"), MAX_CHARACTERS);
            *total += LINE_BYTES + text.len();
            *own += LINE_BYTES + text.len();
            self.lines.push(LogLine {
                time,
                host,
                text,
                level,
                is_about_election,
            });
        }
    }
}

/// Splits a JSON log line into its message and its other fields. The fields `ts`, `level` and `caller` are dropped.
fn split_json(line: &str) -> Option<(String, String)> {
    let mut fields: BTreeMap<String, Value> = line.starts_with('{').then(|| serde_json::from_str(line).ok())??;
    let message = fields.remove("msg")?.as_str()?.to_string();
    fields.retain(|key, _| !["ts", "level", "caller"].contains(&key.as_str()));
    let field =
        |(key, value): (&String, &Value)| format!(" {key}={}", value.as_str().map_or(value.to_string(), String::from));
    Some((message, fields.iter().map(field).collect()))
}

fn is_about_election(text: &str) -> bool {
    let is_keyword = |word: &str| {
        let starts_with = |key: &&str| {
            word.get(..key.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(key))
        };
        ELECTION_WORDS.iter().any(starts_with)
    };
    text.split(|c: char| !c.is_ascii_alphabetic()).any(is_keyword)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_determine_the_level_and_the_mark() {
        for (line, level, is_marked) in [
            ("raft: 8e9e became leader at term 2", Level::Info, true),
            (
                r#"{"level":"warn","msg":"please release the selected key"}"#,
                Level::Warning,
                false,
            ),
            ("2026-01-01 ERROR [QuorumPeer] LEADING failed", Level::Error, true),
            (&format!("x{} ERROR", "é".repeat(LEVEL_BYTES)), Level::Info, false),
        ] {
            assert_eq!(
                (Level::of_line(line), is_about_election(line)),
                (level, is_marked),
                "{line}"
            );
        }
    }

    #[test]
    fn declared_lines_replace_the_keywords_on_servers() {
        let [server, candidate] = ["s1", "c1"].map(|name| name.parse().unwrap());
        let mut logs = Logs {
            candidates: vec![candidate],
            marked_lines: &["+odown"],
            ..Logs::default()
        };
        for (host, line) in [(server, "+odown"), (server, "leader=true"), (candidate, "leader=true")] {
            logs.add(host, "p", Nanos::ZERO, line);
        }
        assert!(
            logs.lines
                .iter()
                .map(|line| line.is_about_election)
                .eq([true, false, true])
        );
    }

    #[test]
    fn a_line_in_json_starts_with_its_message() {
        let line = r#"{"level":"info","ts":"1","term":2,"msg":"lost leader","id":"a"}"#;
        assert_eq!(split_json(line), Some(("lost leader".into(), " id=a term=2".into())));
        assert_eq!(split_json("{no json"), None);
    }

    #[test]
    fn a_long_log_displaces_neither_other_hosts_nor_lines_near_a_fault() {
        let mut logs = Logs {
            end: Nanos::secs(100),
            ..Logs::default()
        };
        logs.times.faults.push(Nanos::secs(50));
        let host = "n1".parse().unwrap();
        let text = "x".repeat(500);
        (0..20_000).for_each(|_| logs.add(host, "p", Nanos::secs(1), &text));
        let kept = logs.lines.len();
        for millis in [48_999, 49_000, 51_000, 51_001] {
            logs.add(host, "p", Nanos::millis(millis), &text);
        }
        logs.add("n2".parse().unwrap(), "p", Nanos::secs(2), &text);
        let times: Vec<_> = logs.lines[kept..].iter().map(|line| line.time).collect();
        assert_eq!(times, [Nanos::secs(49), Nanos::secs(51), Nanos::secs(2)]);
        assert_eq!((logs.total, logs.density[0].iter().sum::<u32>()), (20_005, 20_005));
    }
}
