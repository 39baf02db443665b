//! Finds the job of a schedule: a line that follows each tick, and appears at no other time.
use super::hints::{self, Told};
use super::ranking;
use super::result::Finding;
use super::services::Member;
use super::signal::Signal;
use super::wording::message::message;
use super::wording::phrases::Phrase;
use super::wording::words::{self, Rank};
use regex::Regex;
use splitbrain_core::calendar::TickStep;
use splitbrain_core::deploy::Observation;
use splitbrain_core::sources::has_key_group;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Body, Event, Name, Nanos};
use std::collections::BTreeSet;

const TICKS: usize = 3;
/// Longest time from a tick to the start of its job.
const DELAY: Nanos = Nanos::secs(180);
const ASSUMED_TIMEOUT: Nanos = Nanos::secs(60);
/// A lock that lasts longer records that the job is done, and is no lease.
const MAX_TIMEOUT: Nanos = Nanos::secs(3600);
/// The next number, date or time of a line.
const KEY: &str = r"\D*(?P<key>\d[\d:T-]*( \d\d:\d\d)?)";
const MAX_OTHERS: usize = 3;

struct Line {
    host: Name,
    text: String,
    /// Index of the last tick, and the time since then.
    tick: usize,
    delay: Nanos,
}

/// What the replicas have shown since the first tick.
#[derive(Default)]
pub struct TickDiscovery {
    uncounted: Nanos,
    ticks: Vec<Nanos>,
    is_frequent: bool,
    lines: Vec<Line>,
    /// The longest times to live of the locks that were renewed before the first tick, and of those that a tick took.
    lease: Option<Nanos>,
    job_lock: Option<Nanos>,
}

impl TickDiscovery {
    /// Returns `true` if the discovery run has seen enough.
    pub fn apply_event(&mut self, event: &Event) -> bool {
        let date = event.time + self.uncounted;
        let delay = self.ticks.last().map(|tick| date - *tick);
        match &event.body {
            Body::Skipped(_, skip) => self.uncounted += skip.duration,
            Body::Tick(_, _) if self.ticks.len() == TICKS => return true,
            Body::Tick(_, tick) if tick.step == TickStep::Due => {
                self.is_frequent = tick.frequent;
                self.ticks.push(date);
            }
            Body::Lock(_, lock) => {
                let ttl = lock.ttl.filter(|ttl| *ttl <= MAX_TIMEOUT);
                match (lock.change, delay) {
                    (LockChange::Renewed, None) => self.lease = self.lease.max(ttl),
                    (LockChange::Granted, Some(delay)) if delay < DELAY => self.job_lock = self.job_lock.max(ttl),
                    _ => {}
                }
            }
            Body::Surveyed { host, observation } => {
                if let (Observation::Line(text), Some(delay)) = (&**observation, delay) {
                    let text = text.clone();
                    let tick = self.ticks.len() - 1;
                    self.lines.push(Line {
                        host: *host,
                        text,
                        tick,
                        delay,
                    });
                }
            }
            _ => {}
        }
        self.ticks.len() == TICKS && date > self.ticks[TICKS - 1] + DELAY
    }

    /// Returns the lines of `pattern`, if they follow each tick, at most once on each host and with a key of its own.
    fn runs(&self, pattern: &str) -> Option<Vec<&Line>> {
        let regex = Regex::new(pattern).ok()?;
        let lines: Vec<_> = self.lines.iter().filter(|line| regex.is_match(&line.text)).collect();
        let keys: BTreeSet<_> = lines
            .iter()
            .filter_map(|line| Some(regex.captures(&line.text)?.name("key")?.as_str()))
            .collect();
        let is_regular = lines.iter().map(|line| line.tick).collect::<BTreeSet<_>>().len() == TICKS
            && lines
                .iter()
                .map(|line| (line.tick, line.host))
                .collect::<BTreeSet<_>>()
                .len()
                == lines.len()
            && (keys.is_empty() || keys.len() == TICKS);
        is_regular.then_some(lines)
    }

    /// Returns a pattern with its lines for each statement that follows each tick, in the order of the log.
    fn statements(&self) -> Vec<(String, Vec<&Line>)> {
        let mut seen = BTreeSet::new();
        let key = if self.is_frequent { KEY } else { "" };
        let first = self
            .lines
            .iter()
            .filter(|line| line.tick == 0 && seen.insert(Phrase::whole(&line.text)));
        first
            .filter_map(|line| {
                let mut phrases = Phrase::choices(&line.text, |_| Rank::Unrelated).into_iter();
                phrases.find_map(|(_, phrase)| {
                    let pattern = phrase.pattern() + key;
                    self.runs(&pattern).map(|lines| (pattern, lines))
                })
            })
            .collect()
    }

    /// Returns the job with the time of its lock, or notes that say why there is none.
    pub fn finding(&self, members: &[Member], told: &Told) -> Finding {
        let hint = told.hints.job.as_ref().or(told.hints.work.as_ref());
        let named = told
            .draft
            .job
            .clone()
            .or(hint.map(|hint| hints::pattern(hint, self.is_frequent)));
        let statements = self.statements();
        let says = |lines: &[&Line]| message(&lines[0].text);
        let mut starts = match &named {
            Some(pattern) => self
                .runs(pattern)
                .map(|lines| (pattern.clone(), lines))
                .into_iter()
                .collect::<Vec<_>>(),
            None => statements.clone(),
        };
        // A line of several replicas can also be that of a scheduler which then fails to get the lock.
        let (mut starts, shared): (Vec<_>, Vec<_>) = starts
            .extract_if(.., |(_, lines)| lines.iter().all(|line| line.delay < DELAY))
            .partition(|(_, lines)| named.is_some() || lines.len() == TICKS);
        ranking::sort_jobs(&mut starts, |(_, lines)| says(lines));
        let others = starts.iter().skip(1).chain(&shared).take(MAX_OTHERS);
        let mut finding = Finding {
            is_selected: true,
            hosts: members.iter().map(|member| member.host).collect(),
            ..Finding::default()
        };
        let Some((job, runs)) = starts.first() else {
            finding.notes.push(
                "No line of one replica followed each tick. Check --schedule, --time-zone and the variable TZ.".into(),
            );
            finding.notes.extend(others.map(|(pattern, _)| {
                format!("Several replicas logged '{pattern}'. If that is the job, name it with --job.")
            }));
            return finding;
        };
        let ends_job = |lines: &[&Line]| {
            let follows = |run: &&Line| {
                lines
                    .iter()
                    .any(|line| (line.tick, line.host) == (run.tick, run.host) && line.delay >= run.delay)
            };
            lines.len() == runs.len()
                && lines[0].text != runs[0].text
                && runs.iter().all(follows)
                && words::names_end(&says(lines))
        };
        let mut signal = Signal::default();
        signal.observe.job = Some(job.clone());
        let end = statements
            .iter()
            .find(|(_, lines)| has_key_group(job) == self.is_frequent && ends_job(lines));
        signal.observe.finished = end.map(|(pattern, _)| pattern.clone());
        let others =
            others.filter(|(pattern, lines)| lines.len() == TICKS && Some(pattern) != signal.observe.finished.as_ref());
        finding.notes.extend(
            others.map(|(pattern, _)| format!("'{pattern}' also followed each tick. --job selects another line.")),
        );
        if let Some(worker) = members.iter().find(|member| member.host == runs[0].host) {
            let replicas = members
                .iter()
                .filter(|member| (&member.image, &member.start) == (&worker.image, &worker.start));
            finding.hosts = replicas.map(|replica| replica.host).collect();
            finding.service = worker.name.clone();
        }
        let stated = self.lease.or(self.job_lock);
        if stated.is_none() {
            finding
                .notes
                .push("No server stated a lock time of up to 1 h. Check failure-timeout.".into());
        }
        finding.least_timeout =
            Some(stated.map_or(ASSUMED_TIMEOUT, |ttl| Nanos::secs(ttl.0.div_ceil(Nanos::secs(1).0))));
        finding.proven = vec![signal];
        finding
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(log: &[(&str, u64, &str)], is_frequent: bool) -> Option<(Option<String>, Option<String>)> {
        let line = |tick: usize, &(host, delay, text): &(&str, u64, &str)| Line {
            host: host.parse().unwrap(),
            text: text.replace('#', &tick.to_string()),
            tick,
            delay: Nanos::secs(delay),
        };
        let lines = (0..TICKS)
            .flat_map(|tick| log.iter().map(move |entry| line(tick, entry)))
            .collect();
        let discovery = TickDiscovery {
            lines,
            is_frequent,
            ..TickDiscovery::default()
        };
        let signal = discovery.finding(&[], &Told::default()).proven.pop()?;
        Some((signal.observe.job, signal.observe.finished))
    }

    #[test]
    fn the_job_is_what_one_replica_does_after_each_tick() {
        let log = [
            ("c1", 0, "running job"),
            ("c2", 0, "running job"),
            ("c2", 9000, "cache refreshed"),
            ("c2", 0, "skipping"),
            ("c1", 0, "got the lock"),
            ("c1", 0, "billing day #"),
            ("c1", 2, "billing done"),
        ];
        assert_eq!(
            found(&log, false),
            Some((Some("billing day".into()), Some("billing done".into())))
        );
        assert_eq!(found(&log, true), Some((Some(format!("billing day{KEY}")), None)));
        assert_eq!(found(&log[..3], false), None);
    }
}
