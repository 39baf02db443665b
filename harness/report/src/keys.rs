//! Prepares the reigns of each key for the reports.
//!
//! The timeline of a run with keys shows whether a host leads any key. Failovers are measured for each key. A finding
//! is told and drawn with the history of its key.
use crate::Run;
use crate::findings::group_anomalies;
use crate::leadership::Leadership;
use crate::timeline::Timeline;
use splitbrain_analysis::keys::KeyedHistory;
use splitbrain_analysis::writers::with_reigns;
use splitbrain_core::availability::Pauses;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::failover::Outages;
use splitbrain_core::sources::Sources;
use splitbrain_core::{Anomaly, Event};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of keys with a lane.
const MAX_LANES: usize = 24;

/// The reigns of one key.
pub(crate) struct KeyLane {
    pub key: String,
    pub reigns: Vec<ReignInterval>,
    pub has_anomaly: bool,
}

/// The history of one key.
pub(crate) struct KeySubject {
    pub events: Vec<Event>,
    pub timeline: Timeline,
}

/// What the reports show about the keys of a run. It is empty if reigns have no keys.
#[derive(Default)]
pub(crate) struct Keys {
    /// The keys with anomalies, and then those with the most elections.
    pub lanes: Vec<KeyLane>,
    /// Number of the other keys, and of their elections.
    pub others: (u64, u64),
    subjects: BTreeMap<String, KeySubject>,
}

/// Returns the key that the evidence of `anomaly` names.
pub(crate) fn key_of(run: &Run, anomaly: &Anomaly) -> Option<String> {
    let events = anomaly
        .evidence
        .iter()
        .filter_map(|index| run.events.get(*index as usize));
    first_key(run, events)
}

/// Returns the first key that one of `events` names.
fn first_key<'a>(run: &Run, mut events: impl Iterator<Item = &'a Event>) -> Option<String> {
    // The facts of the run, which have its sources, need this function.
    let has_keys = Sources::of(&run.header.plan).has_keys;
    events.find_map(|event| match event.write() {
        Some((_, write)) if has_keys => write.key.clone(),
        Some(_) => None,
        None => Some(event.without_key()?.0.to_string()),
    })
}

/// Returns the history of `key`, or else of the first key, as a run without keys has it.
pub(crate) fn history_of_key(run: &Run, key: Option<String>) -> Vec<Event> {
    let first = || first_key(run, run.events.iter());
    let key = key.or_else(first).unwrap_or_default();
    let mut events = Vec::new();
    let mut history = KeyedHistory::with_work_of(run.header, BTreeSet::from([key.clone()]));
    with_reigns(&run.header.plan, run.events, |event| history.push(event));
    history.replay(&key, &mut |event| events.push(event.clone()));
    events
}

impl Keys {
    /// Also returns the failovers of all keys, and the worst times without a leader of any key that needs one.
    pub fn of(run: &Run) -> (Keys, Outages) {
        let findings = group_anomalies(&run.header.promises, run.verdicts);
        let anomalies = findings.iter().flat_map(|finding| finding.anomalies());
        let notable: Vec<_> = anomalies.filter_map(|n| key_of(run, n.anomaly)).collect();
        let mut history = KeyedHistory::with_work_of(run.header, notable.iter().cloned().collect());
        with_reigns(&run.header.plan, run.events, |event| history.push(event));
        let required: BTreeSet<_> = history.holders().required_keys().collect();
        let mut keys = Keys::default();
        let mut all = Outages::default();
        for key in history.keys() {
            let (reigns, outages) = measure(run, &history, key);
            all.failovers.extend(outages.failovers);
            all.unmeasured += outages.unmeasured;
            all.faults_phase = outages.faults_phase;
            if required.contains(key) {
                all.leaderless = all.leaderless.max(outages.leaderless);
                all.longest_leaderless = all.longest_leaderless.max(outages.longest_leaderless);
            }
            keys.lanes.push(KeyLane {
                has_anomaly: notable.iter().any(|other| other == key),
                key: key.to_string(),
                reigns,
            });
        }
        let place = |lane: &KeyLane| notable.iter().position(|key| *key == lane.key).unwrap_or(usize::MAX);
        keys.lanes
            .sort_by_cached_key(|lane| (place(lane), !lane.reigns.is_empty(), Reverse(lane.reigns.len())));
        let others = keys.lanes.split_off(keys.lanes.len().min(MAX_LANES));
        keys.others = (
            others.len() as u64,
            others.iter().map(|lane| lane.reigns.len() as u64).sum(),
        );
        for key in findings.iter().filter_map(|finding| key_of(run, finding.first.anomaly)) {
            let mut events = Vec::new();
            history.replay(&key, &mut |event| events.push(event.clone()));
            let timeline = Timeline::of_key(run.header, &events);
            keys.subjects.insert(key, KeySubject { events, timeline });
        }
        (keys, all)
    }

    /// Returns the history of the key of the first anomaly of a finding.
    pub fn subject(&self, run: &Run, anomaly: &Anomaly) -> Option<&KeySubject> {
        self.subjects.get(&key_of(run, anomaly)?)
    }

    /// Returns the number of all keys, and of their elections.
    pub fn totals(&self) -> (u64, u64) {
        let elections: usize = self.lanes.iter().map(|lane| lane.reigns.len()).sum();
        (
            self.lanes.len() as u64 + self.others.0,
            elections as u64 + self.others.1,
        )
    }
}

fn measure(run: &Run, history: &KeyedHistory, key: &str) -> (Vec<ReignInterval>, Outages) {
    let mut leadership = Leadership::new(run.header, Pauses::default());
    history.replay(key, &mut |event| leadership.apply_event(event));
    let outages = run.events.last().map(|last| leadership.measure(last.position()).1);
    (leadership.reigns().to_vec(), outages.unwrap_or_default())
}
