//! Sorts the lines and the requests of a service by their statements. A *track* has all that one pattern matches.
use super::slots::{Slot, slots};
use super::statement_patterns::{self, regex};
use crate::init::inquiry::recording::View;
use regex::{Regex, escape};
use splitbrain_core::writes::{SampledRequest, WriteChange, WriteOutcome};
use splitbrain_core::{Name, Nanos};
use splitbrain_systems::definitions::signal::line_shape;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

const MAX_TRACKS: usize = 1500;
const MAX_VARIANTS: usize = 150;
/// Fewest samples of a variant. Among many rare variants, one would belong to a single replica by chance.
const VARIANT_SAMPLES: usize = 5;
/// The access log of a request for a page, or of a handshake in another protocol.
static PROBE_ANSWER: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"\bGET "?/|code (40\d|501), message|" 40\d |Not Found: /|(?i:invalid http)"#));

/// One line, or one request with its answer.
pub struct Sample {
    pub time: Nanos,
    pub host: Name,
    pub text: String,
    pub is_line: bool,
    pub is_refused: bool,
    pub change: Option<WriteChange>,
}

pub struct Hit {
    pub sample: Arc<Sample>,
    values: OnceCell<Vec<Option<String>>>,
}

pub struct Track {
    pub regex: Regex,
    pub is_line: bool,
    /// Whether the pattern is wider or narrower than one statement.
    pub is_variant: bool,
    /// The lines, or the accepted requests.
    pub hits: Vec<Hit>,
    /// For each host, the time of its second request that was refused. A single one can belong to its start.
    pub refused: BTreeMap<Name, Nanos>,
    /// Whether the pattern comes from the user.
    pub is_told: bool,
    slots: OnceCell<Vec<Slot>>,
    /// Number of samples that were compared with the pattern.
    read: usize,
}

impl Track {
    pub fn example(&self) -> &str {
        self.hits.first().map_or("", |hit| &hit.sample.text)
    }

    /// Returns `true` if each request adds something without a condition, so that a repetition does harm.
    pub fn adds(&self) -> bool {
        self.hits
            .iter()
            .all(|hit| hit.sample.change == Some(WriteChange::Addition))
    }

    /// Returns `true` if each request replaces a value without a condition, so that an overlap does harm.
    pub fn overwrites(&self) -> bool {
        self.hits
            .iter()
            .all(|hit| hit.sample.change == Some(WriteChange::Overwrite))
    }

    /// Returns `true` if the server lets only one replica win most of the requests.
    pub fn is_conditional(&self) -> bool {
        let is_conditional = |hit: &&Hit| hit.sample.change.is_some_and(WriteChange::is_conditional);
        self.hits.iter().filter(is_conditional).count() * 2 > self.hits.len()
    }

    /// The track must have a hit.
    pub fn slots(&self) -> &[Slot] {
        self.slots
            .get_or_init(|| slots(&self.regex, self.example(), self.is_line))
    }

    pub fn value<'a>(&self, hit: &'a Hit, slot: usize) -> Option<&'a str> {
        let find = |slot: &Slot| Some(slot.find(&hit.sample.text)?.as_str().to_string());
        hit.values.get_or_init(|| self.slots().iter().map(find).collect())[slot].as_deref()
    }

    fn catch_up(&mut self, samples: &[Arc<Sample>]) {
        let new = samples[self.read..].iter();
        for sample in new.filter(|sample| sample.is_line == self.is_line && self.regex.is_match(&sample.text)) {
            let sample = sample.clone();
            let values = OnceCell::new();
            match sample.is_refused {
                true => {
                    let second = self
                        .refused
                        .entry(sample.host)
                        .and_modify(|time| *time = sample.time.min(*time));
                    second.or_insert(Nanos::MAX);
                }
                false => self.hits.push(Hit { sample, values }),
            }
        }
        self.read = samples.len();
    }
}

#[derive(Default)]
pub struct Tracks {
    pub samples: Vec<Arc<Sample>>,
    /// A track keeps its position.
    pub all: Vec<Track>,
    /// Whether the user has said that the replicas take turns.
    pub are_turns: bool,
    counts: BTreeMap<(bool, String), usize>,
    statement_patterns_of_shapes: BTreeMap<String, Vec<String>>,
    /// Numbers of the lines and of the requests that were read.
    read: (usize, usize),
}

impl Tracks {
    /// Reads what is new in the recording.
    pub fn update(&mut self, view: View) {
        let sample = |time, host, text: &str, request: Option<&SampledRequest>| Sample {
            time,
            host,
            text: text.into(),
            is_line: request.is_none(),
            is_refused: request.is_some_and(|request| request.outcome == WriteOutcome::Fail),
            change: request.and_then(|request| request.change),
        };
        for (time, host, line) in view.lines().skip(self.read.0) {
            self.read.0 += 1;
            let statement_patterns = self.statement_patterns_of_shapes.entry(line_shape(line));
            let statement_patterns = statement_patterns.or_insert_with(|| match PROBE_ANSWER.is_match(line) {
                true => Vec::new(),
                false => statement_patterns::of_line(line),
            });
            let statement_patterns = statement_patterns.clone();
            self.add(sample(time, host, line, None), statement_patterns);
        }
        for (time, host, request) in &view.recording.requests[self.read.1..] {
            // Requests between the replicas are their election or their replication.
            let leaves = view.hosts.contains(host) && request.to.is_none_or(|to| !view.hosts.contains(&to));
            if leaves && request.outcome != WriteOutcome::Info {
                // The name of the sender is a value, also without a digit.
                let own = escape(host.as_str());
                let without_name = |statement_pattern: String| match own.len() > 2 {
                    true => statement_pattern.replace(&own, "[^ /]+"),
                    false => statement_pattern,
                };
                let statement_patterns = statement_patterns::of_request(request)
                    .into_iter()
                    .map(without_name)
                    .collect();
                self.add(sample(*time, *host, &request.line, Some(request)), statement_patterns);
            }
        }
        self.read.1 = view.recording.requests.len();
        self.follow_lock_names(view);
        self.all.iter_mut().for_each(|track| track.catch_up(&self.samples));
    }

    fn add(&mut self, sample: Sample, statement_patterns: Vec<String>) {
        for (position, statement_pattern) in statement_patterns
            .into_iter()
            .enumerate()
            .filter(|_| !sample.is_refused)
        {
            let count = self
                .counts
                .entry((sample.is_line, statement_pattern.clone()))
                .or_default();
            *count += 1;
            let is_due = match position {
                0 => *count == 2,
                _ => {
                    *count == VARIANT_SAMPLES && self.all.iter().filter(|track| track.is_variant).count() < MAX_VARIANTS
                }
            };
            if is_due && self.all.len() < MAX_TRACKS {
                self.follow(&statement_pattern, sample.is_line, position > 0);
            }
        }
        self.samples.push(Arc::new(sample));
    }

    /// Returns the position of the track of `pattern`, or `None` if the pattern is invalid.
    pub fn follow(&mut self, pattern: &str, is_line: bool, is_variant: bool) -> Option<usize> {
        let is_same = |track: &Track| track.is_line == is_line && track.regex.as_str() == pattern;
        self.all.iter().position(is_same).or_else(|| {
            self.all.push(Track {
                regex: Regex::new(pattern).ok()?,
                is_line,
                is_variant,
                hits: Vec::new(),
                refused: BTreeMap::new(),
                is_told: false,
                slots: OnceCell::new(),
                read: 0,
            });
            Some(self.all.len() - 1)
        })
    }

    /// Joins the statements that differ only in the name of a lock, such as `synced europe` and `synced asia`.
    fn follow_lock_names(&mut self, view: View) {
        let keys = view.recording.grants.lasting_keys(view.hosts, view.now());
        let words = keys.iter().flat_map(|key| key.split([':', '/']));
        let is_name = |word: &&str| word.len() > 1 && !word.contains(|c: char| c.is_ascii_digit());
        let mut joined = BTreeMap::<(String, bool), usize>::new();
        for name in words.filter(is_name).collect::<BTreeSet<_>>().into_iter().map(escape) {
            let plain = self
                .all
                .iter()
                .filter(|track| track.regex.captures_len() == 1 && !track.is_variant);
            for track in plain.filter(|track| track.regex.as_str().contains(&name)) {
                let pattern = track.regex.as_str().replacen(&name, r"(?P<key>[\w-]+)", 1);
                *joined.entry((pattern, track.is_line)).or_default() += 1;
            }
        }
        for ((pattern, is_line), _) in joined.into_iter().filter(|(_, count)| *count > 1) {
            self.follow(&pattern, is_line, false);
        }
    }
}
