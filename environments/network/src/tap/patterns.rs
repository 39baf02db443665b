//! Matches requests against `observe.writes`. Only what the patterns capture leaves this module.
//!
//! The tap of a survey has no patterns. Each request that can be work is then a write, with its whole line as the job.
use regex::Regex;
use splitbrain_core::added::{WriteEvent, WriteOutcome, WriteProtocol};
use splitbrain_core::{Nanos, Token};
use splitbrain_wire::{Protocol, Request};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

const MAX_VALUE_BYTES: usize = 200;
/// Control masks the secrets of a sample before it shortens the line further.
const MAX_SAMPLE_CHARACTERS: usize = 5000;

/// The compiled patterns of a plan.
pub struct Patterns(Vec<Regex>);

impl Patterns {
    /// Compiles the patterns.
    pub fn new(patterns: &[String]) -> Result<Patterns, regex::Error> {
        let compiled = patterns.iter().map(|pattern| Regex::new(pattern));
        compiled.collect::<Result<_, _>>().map(Patterns)
    }

    /// Returns one write for each distinct match of the first pattern that matches, without outcome and times.
    pub(super) fn writes_of(&self, request: &Request) -> Vec<WriteEvent> {
        let pattern = match self.0.iter().position(|regex| regex.is_match(&request.line)) {
            Some(pattern) => pattern,
            None if self.0.is_empty() && can_be_work(request) => 0,
            None => return Vec::new(),
        };
        let write = |[key, job, token]: [Option<&str>; 3]| WriteEvent {
            kind: request.kind.clone(),
            protocol: match request.protocol {
                Protocol::Postgres => WriteProtocol::Postgres,
                Protocol::Mysql => WriteProtocol::MySql,
                Protocol::Redis => WriteProtocol::Redis,
                Protocol::Mongodb => WriteProtocol::MongoDb,
                Protocol::Etcd => WriteProtocol::Etcd,
                Protocol::Zookeeper => WriteProtocol::ZooKeeper,
                Protocol::Http => WriteProtocol::Http,
                Protocol::Smtp => WriteProtocol::Smtp,
            },
            to: None,
            change: request.change,
            pattern,
            outcome: WriteOutcome::Info,
            sent: Nanos::ZERO,
            ended: Nanos::ZERO,
            key: key.map(stored),
            job: job.map(stored),
            token: token.and_then(|text| text.parse().ok()).map(Token),
            repeats: 0,
            fault: None,
            unacknowledged: false,
        };
        let Some(regex) = self.0.get(pattern) else {
            let job = Some(request.line.chars().take(MAX_SAMPLE_CHARACTERS).collect());
            return vec![WriteEvent {
                job,
                ..write([None; 3])
            }];
        };
        let matches = regex.captures_iter(&request.line).map(|found| {
            ["key", "job", "token"].map(|group| Some(found.name(group)?.as_str()).filter(|text| !text.is_empty()))
        });
        BTreeSet::from_iter(matches).into_iter().map(write).collect()
    }
}

/// A `GET` can trigger work, and so can the `SELECT` of a function.
fn can_be_work(request: &Request) -> bool {
    let calls_function = || {
        let line = request.line.to_ascii_lowercase();
        line.starts_with("select ") && line.contains('(') && !line.contains(" from ")
    };
    !request.read_only || request.protocol == Protocol::Http || calls_function()
}

/// A long value becomes its hash. Its start alone could make two jobs equal, or show a part of a secret.
fn stored(value: &str) -> String {
    if value.len() <= MAX_VALUE_BYTES {
        return value.to_string();
    }
    let mut hasher = DefaultHasher::new();
    hasher.write(value.as_bytes());
    format!("#{:016x}", hasher.finish())
}
