//! A possible signal of a service, and the reigns that it shows in a recording.
use super::recording::View;
use super::wording::known::{self, KnownLines};
use super::wording::words::{Rank, rank_election, rank_step_down};
use splitbrain_core::deploy::{Observation, Observe, Selector, SignalKey, has_group};
use splitbrain_core::turns::WorkShape;
use splitbrain_core::writes::WritePatterns;
use splitbrain_core::{Name, Nanos};
use splitbrain_systems::definitions::signal::LinePatterns;
use std::collections::{BTreeMap, BTreeSet};

/// The keys of a plan with which a run sees who leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The table `observe`.
    pub observe: Observe,
    /// Number of replicas that lead at once.
    pub holders: usize,
    /// URL for `[deploy.client]`, which then replaces the table `observe`.
    pub client: Option<String>,
    /// Value of `{port}`, if the hosts have different ports.
    pub ports: BTreeMap<Name, u16>,
    /// Library or probe that defines the signal.
    pub library: Option<String>,
    /// Whether the replicas take turns without a fault.
    pub is_released: bool,
    /// Whether the experiments have shown that the work goes on after a true step-down.
    pub works_after_step_down: bool,
    /// Locks whose grants confirm the signal.
    pub lock: Option<Lock>,
    /// How the replicas share the work, if they have no leader.
    pub way: Option<Way>,
    pub(super) rank: Rank,
    /// Page, place and value of the observations that show a leader. Without them, the lines show it.
    pub field: Option<(String, Selector, String)>,
}

/// The keys of `[deploy]` for work without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Way {
    pub shape: WorkShape,
    pub period: Option<Nanos>,
    pub timeout: Nanos,
    /// Whether a run could show a flaw without an invariant.
    pub can_fail: bool,
}

/// The locks that a signal follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    pub keys: BTreeSet<String>,
    /// Longest time to live.
    pub ttl: Option<Nanos>,
    /// Whether each grant of a key has the time to live or the session of a lease.
    pub expires: bool,
}

/// A time in which a host led according to a signal.
#[derive(Clone, Debug)]
pub(super) struct Reign {
    pub host: Name,
    /// Empty if the signal has no keys.
    pub key: String,
    pub start: Nanos,
    /// [`Nanos::MAX`] while the reign lasts.
    pub end: Nanos,
    /// Whether the host has logged its election again during the reign.
    pub is_repeated: bool,
}

impl Reign {
    pub fn is_open(&self) -> bool {
        self.end == Nanos::MAX
    }
}

#[derive(Default)]
struct Replay(Vec<Reign>);

impl Replay {
    fn open_reigns(&mut self, host: Name) -> impl Iterator<Item = &mut Reign> {
        self.0
            .iter_mut()
            .filter(move |reign| reign.host == host && reign.is_open())
    }

    fn begin(&mut self, host: Name, key: &str, start: Nanos) {
        if let Some(reign) = self.open_reigns(host).find(|reign| reign.key == key) {
            return reign.is_repeated = true;
        }
        self.0.push(Reign {
            host,
            key: key.to_string(),
            start,
            end: Nanos::MAX,
            is_repeated: false,
        });
    }

    /// Ends and begins reigns, so that `host` leads exactly `keys`.
    fn lead_only<'k>(&mut self, host: Name, keys: impl Iterator<Item = &'k str>, time: Nanos) {
        let mut new: BTreeSet<_> = keys.collect();
        let ended = self.open_reigns(host).filter(|reign| !new.remove(reign.key.as_str()));
        ended.for_each(|reign| reign.end = time);
        new.into_iter().for_each(|key| self.begin(host, key, time));
    }

    fn end(&mut self, host: Name, key: Option<&str>, time: Nanos) {
        let ended = self
            .open_reigns(host)
            .filter(|reign| key.is_none_or(|key| reign.key == key));
        ended.for_each(|reign| reign.end = time);
    }
}

impl Default for Signal {
    /// Returns a signal without an election, to which work or a job can be added.
    fn default() -> Signal {
        Signal::new(Observe::default(), Rank::Related)
    }
}

impl Signal {
    pub(super) fn new(observe: Observe, rank: Rank) -> Signal {
        Signal {
            observe,
            holders: 1,
            client: None,
            ports: BTreeMap::new(),
            library: None,
            is_released: false,
            works_after_step_down: false,
            lock: None,
            way: None,
            rank,
            field: None,
        }
    }

    pub(super) fn of_lines(elected: String, deposed: Option<String>, rank: Rank) -> Signal {
        let observe = Observe {
            elected: Some(elected),
            deposed,
            ..Observe::default()
        };
        Signal::new(observe, rank)
    }

    pub(super) fn of_library(known: &KnownLines) -> Signal {
        Signal {
            library: Some(known.library.into()),
            ..Signal::new(known.observe(), Rank::Known)
        }
    }

    /// Adds a pattern to the key `writes`. A request belongs to the first pattern that it matches, so a job goes first.
    pub(super) fn add_write(&mut self, pattern: String) {
        let mut patterns = self.observe.write_patterns().to_vec();
        let position = if has_group(&pattern, "job") { 0 } else { patterns.len() };
        patterns.insert(position, pattern);
        self.observe.writes = Some(match &patterns[..] {
            [only] => WritePatterns::One(only.clone()),
            _ => WritePatterns::List(patterns),
        });
    }

    /// Returns `true` if each reign has a key.
    pub fn has_keys(&self) -> bool {
        self.observe.key.is_some()
            || self
                .observe
                .elected
                .as_ref()
                .is_some_and(|pattern| pattern.contains("(?P<key>"))
    }

    /// Returns `true` if its own words say that the signal shows a leader.
    pub(super) fn is_stated(&self) -> bool {
        let line = self.observe.elected.as_ref().filter(|_| self.library.is_none());
        self.rank >= Rank::Stated && line.is_none_or(|line| rank_election(line) >= Rank::Stated)
    }

    /// Returns `true` if its words state the election and the step-down.
    pub(super) fn states_both_ends(&self) -> bool {
        let deposed = self.observe.deposed.as_ref();
        self.is_stated() && deposed.is_some_and(|line| rank_step_down(line) >= Rank::Stated)
    }

    /// Returns `true` if the signal is known to show each change, so that no fault can add to it.
    pub(super) fn is_complete(&self) -> bool {
        self.rank == Rank::Known && (self.field.is_some() || self.library.as_deref().is_some_and(known::is_complete))
    }

    /// Adds another line of a step-down.
    pub(super) fn with_deposed(&self, pattern: &str) -> Signal {
        let mut signal = self.clone();
        signal.observe.deposed = Some(match &self.observe.deposed {
            Some(known) if known.contains(pattern) => known.clone(),
            Some(known) => format!("{known}|{pattern}"),
            None => pattern.into(),
        });
        signal
    }

    /// Names the signal in a message.
    pub fn describe(&self) -> String {
        if let Some(address) = self.observe.address {
            return format!("the address {address}");
        }
        let Observe { elected, work, job, .. } = &self.observe;
        match (
            &self.library,
            &self.field,
            elected.as_ref().or(work.as_ref()).or(job.as_ref()),
        ) {
            (Some(library), ..) => format!("the role that {library} states"),
            (_, Some((url, place, _)), _) => {
                let name = place.pointer.as_deref().or(place.metric.as_deref());
                format!("{} at {url}", name.unwrap_or("the answer"))
            }
            (.., line) => format!("the line '{}'", line.map_or("", String::as_str)),
        }
    }

    /// Returns the reigns in the order of their starts. Work and jobs begin none.
    pub(super) fn reigns(&self, view: View) -> Vec<Reign> {
        let mut replay = Replay::default();
        match (&self.field, LinePatterns::new(&self.observe)) {
            (Some(field), _) => replay_field(field, self.observe.key.is_some(), view, &mut replay),
            (_, Ok(patterns)) => self.replay_lines(&patterns, view, &mut replay),
            (_, Err(_)) => {}
        }
        replay.0
    }

    fn replay_lines(&self, patterns: &LinePatterns, view: View, replay: &mut Replay) {
        let has_keys = self.has_keys();
        for &(time, host, ref entry) in view.entries() {
            let line = match entry {
                Some(Observation::Line(line)) => line,
                Some(Observation::Field { .. }) => continue,
                None => {
                    replay.end(host, None, time);
                    continue;
                }
            };
            let read = patterns.read(line);
            let keys = |signal| {
                if has_keys {
                    patterns.keys(signal, line)
                } else {
                    vec![""]
                }
            };
            if read.is_deposed && patterns.deposes_all(line) {
                replay.end(host, None, time);
            } else if read.is_deposed {
                keys(SignalKey::Deposed)
                    .iter()
                    .for_each(|key| replay.end(host, Some(key), time));
            } else if read.elected.is_some() {
                keys(SignalKey::Elected)
                    .iter()
                    .for_each(|key| replay.begin(host, key, time));
            }
        }
    }
}

fn replay_field(field: &(String, Selector, String), has_keys: bool, view: View, replay: &mut Replay) {
    for &(time, host, ref entry) in view.entries() {
        match entry {
            Some(Observation::Field { url, place, .. }) if (url, place) != (&field.0, &field.1) => {}
            Some(Observation::Field { value, .. }) if has_keys => replay.lead_only(host, value.lines().skip(1), time),
            Some(Observation::Field { value, .. }) if *value == field.2 => replay.begin(host, "", time),
            Some(Observation::Field { .. }) | None => replay.end(host, None, time),
            Some(Observation::Line(_)) => {}
        }
    }
}
