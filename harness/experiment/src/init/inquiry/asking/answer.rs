//! Turns an answer into a finding. The answer is taken as true, so behaviour that contradicts it is a bug.
use super::list::example_of;
use crate::init::inquiry::grants::{Grant, MAX_LEASE};
use crate::init::inquiry::proof::Timeline;
use crate::init::inquiry::recording::Episode;
use crate::init::inquiry::result::{Bug, Failover, Finding};
use crate::init::inquiry::signal::{Lock, Signal};
use crate::init::inquiry::wording::words::{self, Rank};
use crate::init::inquiry::work::activity::{Activity, Behaviour};
use crate::init::inquiry::work::service_recording::{ServiceRecording, ends_leader};
use crate::init::inquiry::work::tracks::Sample;
use crate::init::inquiry::work::ways;
use splitbrain_core::turns::WorkShape;
use splitbrain_core::witness::LockServer;
use splitbrain_core::{FaultKind, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Time between two units of work above which the default recovery bound is too short for a verdict.
const RARE: Nanos = Nanos::secs(15);

/// What the plan captures, with the position of its slot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Capture {
    Nothing,
    Key(usize),
    Job(usize),
    Token(usize),
}

fn without_fault(what: String) -> Bug {
    Bug {
        what: format!("{what}, without any fault"),
        arguments: "--faults none",
    }
}

fn no_failover(episode: &Episode, service_recording: ServiceRecording) -> Bug {
    let seconds = (episode.healed.min(service_recording.view.now()) - episode.start).as_secs_f64();
    Bug {
        what: format!(
            "No replica took over within {seconds:.0} s after the end of {}. If the lease is longer, correct \
             failure-timeout",
            episode.leader
        ),
        arguments: match episode.kind {
            FaultKind::Kill => "--scenario leader-crashes",
            _ => "--scenario leader-is-redeployed",
        },
    }
}

/// Returns the fault after which the old leader has claimed to lead beside its successor.
pub(super) fn missed_step_down<'a>(
    timeline: &Timeline,
    service_recording: ServiceRecording<'a>,
) -> Option<&'a Episode> {
    let is_left_open = |episode: &&Episode| {
        timeline.successor(episode).is_some_and(|next| next.end > episode.end)
            && timeline.step_down(episode) > episode.end
    };
    service_recording.episodes.iter().find(is_left_open)
}

pub(super) fn bug_of_election(signal: &Signal, service_recording: ServiceRecording) -> Option<Bug> {
    let timeline = Timeline::new(signal, service_recording.view);
    if let Some(hosts) = timeline.fault_free_crowd(Nanos::ZERO..service_recording.fault_free_until(), &[]) {
        return Some(without_fault(format!("{hosts} led at once")));
    } else if let Some(episode) = missed_step_down(&timeline, service_recording) {
        return Some(Bug {
            what: format!(
                "{} showed no step-down after another replica had taken over (if it logs one, give --deposed)",
                episode.leader
            ),
            arguments: match episode.kind {
                FaultKind::Pause => "--scenario leader-freezes",
                _ => "--scenario leader-is-isolated",
            },
        });
    }
    let is_vacant = |episode: &&Episode| {
        let mut reigns = timeline
            .reigns
            .iter()
            .filter(|own| own.start < episode.healed && own.end > episode.start)
            .peekable();
        ends_leader(episode) && reigns.peek().is_some() && reigns.all(|own| own.host == episode.leader)
    };
    service_recording
        .episodes
        .iter()
        .find(is_vacant)
        .map(|episode| no_failover(episode, service_recording))
}

/// Returns `base` with `signal` as its election, and with all that the trial has learned about this signal.
pub(super) fn with_election(base: &Finding, signal: &Signal, service_recording: ServiceRecording) -> Finding {
    let example = example_of(signal, service_recording);
    let mut known = base.proven.iter().chain(base.dropped.iter().map(|(signal, _)| signal));
    let signal = known
        .find(|signal| example_of(signal, service_recording) == example)
        .unwrap_or(signal);
    if base.proven.first() == Some(signal) {
        return base.clone();
    }
    let timeline = Timeline::new(signal, service_recording.view);
    Finding {
        proven: vec![signal.clone()],
        failovers: timeline.failovers(service_recording.episodes),
        bug: bug_of_election(signal, service_recording),
        repeats_election: timeline.reigns.iter().any(|reign| reign.is_repeated),
        start: timeline.reigns.first().map_or(base.start, |reign| reign.start),
        is_selected: true,
        revoking: None,
        other_locks: Vec::new(),
        ..base.clone()
    }
}

/// Returns `true` if the work belongs to the leaders of `signal`. With several locks, it could belong to another one.
pub(super) fn belongs_to(
    signal: &Signal,
    own: &Activity,
    capture: Capture,
    service_recording: ServiceRecording,
) -> bool {
    let timeline = Timeline::new(signal, service_recording.view);
    let is_covered = || {
        own.samples
            .iter()
            .all(|sample| timeline.explains(&(sample.time, sample.host)))
    };
    match capture {
        Capture::Job(_) => {
            let shows_end = signal.field.is_some() || signal.observe.deposed.is_some();
            shows_end && !signal.is_released && signal.rank >= Rank::Stated
        }
        Capture::Nothing | Capture::Token(_) => {
            !signal.has_keys() && (signal.holders > 1 || own.locks(service_recording).len() < 2) && is_covered()
        }
        Capture::Key(slot) => {
            let keys: BTreeSet<_> = timeline.reigns.iter().map(|reign| reign.key.as_str()).collect();
            let mut values = own
                .values
                .iter()
                .filter(|values| values.slot == slot)
                .flat_map(|values| &values.seen);
            signal.has_keys() && values.all(|sighting| keys.contains(sighting.1)) && is_covered()
        }
    }
}

/// Returns `base` with this work. Its signal stays if it fits the work, or if the user has named it (`keeps`). `shape`
/// is what the draft says.
pub(super) fn with_work(
    base: &Finding,
    keeps: bool,
    (own, capture, shape): (&Activity, Capture, Option<WorkShape>),
    all: &[Activity],
    service_recording: ServiceRecording,
) -> Finding {
    let track = own.track;
    let is_job = matches!(capture, Capture::Job(_));
    let fits = |signal: &&Signal| {
        (signal.rank >= Rank::Stated || signal.observe.deposed.is_some())
            && belongs_to(signal, own, capture, service_recording)
    };
    let kept = base.proven.first().filter(|signal| keeps || fits(signal));
    let mut signal = kept.cloned().unwrap_or_default();
    let mut finding = base.clone();
    // A line that the trial has guessed must not accuse the program beside the work that was selected.
    if !(keeps && base.has_selected_work) {
        signal.observe.work = None;
    }
    match (capture, track.is_line) {
        (Capture::Nothing, true) => signal.observe.work = Some(track.regex.as_str().replace("?P<key>", "?:")),
        (Capture::Nothing, false) => signal.add_write(track.regex.as_str().replace("?P<key>", "?:")),
        (Capture::Token(slot), _) => signal.add_write(track.slots()[slot].token_pattern()),
        (Capture::Key(slot), true) => signal.observe.work = Some(track.slots()[slot].regex.to_string()),
        (Capture::Key(slot), false) => signal.add_write(track.slots()[slot].regex.to_string()),
        (Capture::Job(slot), true) => {
            signal.observe.job = Some(track.slots()[slot].regex.to_string());
            signal.observe.finished = end_of_job(own, slot, all);
        }
        (Capture::Job(slot), false) => {
            signal.add_write(track.slots()[slot].regex.as_str().replace("?P<key>", "?P<job>"))
        }
    }
    let takes_turns = shape == Some(WorkShape::Turns) || (own.is_turn && capture == Capture::Nothing);
    if kept.is_none() && takes_turns {
        let (way, observe) = ways::of_turns(own, all, service_recording);
        signal.way = Some(way);
        signal.observe.begins = observe.begins;
        signal.observe.work = signal.observe.work.or(observe.work.filter(|_| !is_job));
    } else if kept.is_none()
        && is_job
        && let Some((way, started)) = ways::of_start(own, all, service_recording)
    {
        signal.way = Some(way);
        signal.observe.started = started;
    }
    if let Some(way) = &signal.way {
        let is_rare = way.period.is_none() && way.shape == WorkShape::Turns && own.period > ways::RARE;
        signal.observe.idle = is_rare.then(|| whole_seconds(own.period));
        return Finding {
            start: if is_rare { own.period * 2 } else { own.samples[0].time },
            bug: overlap(own, capture, &signal, service_recording).filter(|_| is_job),
            proven: vec![signal],
            failovers: Vec::new(),
            revoking: None,
            other_locks: Vec::new(),
            is_selected: true,
            has_selected_work: true,
            ..finding
        };
    } else if kept.is_none() {
        let locks = if is_job {
            Vec::new()
        } else {
            own.locks(service_recording)
        };
        let period = period_of_keys(own, capture, service_recording);
        signal.lock = (!locks.is_empty()).then(|| Lock::of(&locks));
        signal.observe.idle = Some(whole_seconds(period * 3)).filter(|idle| !is_job && *idle > Nanos::secs(2));
        let witness = locks
            .first()
            .filter(|_| locks.len() == 1)
            .and_then(|lock| service_recording.view.recording.witnesses.get(&lock.server));
        finding.revoking = witness
            .map(|witness| witness.server)
            .filter(|server| *server != LockServer::ZooKeeper);
        finding.failovers = service_recording
            .episodes
            .iter()
            .filter_map(|episode| failover(own, episode))
            .collect();
        finding.bug = None;
        finding.is_selected = true;
        finding.other_locks = Vec::new();
    }
    // A fault can miss the replica that schedules the jobs, or the moment in which a job holds its lock.
    let lasting = service_recording.lasting_locks();
    let can_block = |grant: &&Grant| {
        let is_given_back = grant
            .ttl
            .is_some_and(|ttl| grant.end < grant.start.1 + Nanos(ttl.0 / 10 * 9));
        ((is_given_back || !is_job) && service_recording.recurs(grant))
            || (is_job && lasting.iter().any(|own| own.key == grant.key))
    };
    let leases = service_recording
        .view
        .grants()
        .filter(|_| is_job || signal.lock.is_none())
        .filter(can_block);
    let longest = leases
        .filter_map(|grant| grant.ttl)
        .filter(|ttl| *ttl <= MAX_LEASE)
        .max();
    // The other workers of a pool go on at once, unless the fault has hit the holder of a lock.
    let longest = longest.or((is_job && kept.is_none() && own.is_pooled()).then_some(ways::USUAL_TIMEOUT));
    let has_rhythm = own.behaviour != Behaviour::Passing && (is_job || kept.is_none());
    let period = Some(own.period).filter(|period| *period > Nanos::secs(1) && has_rhythm);
    finding.least_timeout = base.least_timeout.max(longest.max(period).map(whole_seconds));
    finding.start = if kept.is_some() {
        base.start
    } else {
        own.samples[0].time
    };
    // The plan allows twice this time for the recovery, in which a proof of double work needs eight rounds.
    if !is_job && own.period > RARE {
        finding.start = finding.start.max(own.period * 6);
    }
    finding.bug = overlap(own, capture, &signal, service_recording)
        .or(finding.bug)
        .or_else(|| stop(own, service_recording));
    finding.proven = vec![signal];
    finding.has_selected_work = true;
    finding
}

fn whole_seconds(time: Nanos) -> Nanos {
    Nanos::secs(time.0.div_ceil(Nanos::secs(1).0))
}

fn failover(own: &Activity, episode: &Episode) -> Option<Failover> {
    let next = own.successor(episode).filter(|_| episode.target == episode.leader)?;
    Some(Failover {
        fault: episode.kind,
        time: next.time - episode.start,
    })
}

/// Returns the samples before the first fault, by their captured values.
fn fault_free_groups<'a>(
    own: &Activity<'a>,
    capture: Capture,
    service_recording: ServiceRecording,
) -> BTreeMap<&'a str, Vec<&'a Sample>> {
    let (Capture::Key(slot) | Capture::Job(slot)) = capture else {
        return BTreeMap::from([("", own.fault_free(service_recording).to_vec())]);
    };
    let values = own.values.iter().find(|values| values.slot == slot);
    values
        .map(|values| values.fault_free_users(service_recording))
        .unwrap_or_default()
}

fn period_of_keys(own: &Activity, capture: Capture, service_recording: ServiceRecording) -> Nanos {
    let groups = fault_free_groups(own, capture, service_recording);
    let pairs = groups.values().flat_map(|samples| samples.windows(2));
    pairs
        .map(|pair| pair[1].time - pair[0].time)
        .fold(own.period, Nanos::max)
}

/// Returns the work that several replicas have done before any fault.
fn overlap(own: &Activity, capture: Capture, signal: &Signal, service_recording: ServiceRecording) -> Option<Bug> {
    if let Capture::Job(slot) = capture {
        let jobs = own.values.iter().find(|values| values.slot == slot)?;
        return jobs.repetitions(service_recording).map(without_fault);
    }
    fault_free_groups(own, capture, service_recording).into_values().find_map(|samples| {
        let turns: Vec<_> = samples.chunk_by(|a, b| a.host == b.host).map(|turn| turn[0].host).collect();
        let [a, b, _, _, ..] = turns[..] else { return None };
        let mut bug = without_fault(format!("{a} and {b} both did the work"));
        bug.what += ". If replicas may take turns, this plan gives false violations: add shape = \"turns\" to [deploy] \
                     of a draft, or select a value that names the job";
        (!signal.is_released && signal.holders == 1).then_some(bug)
    })
}

/// Returns the fault after which nobody has continued the work.
fn stop(own: &Activity, service_recording: ServiceRecording) -> Option<Bug> {
    let episode = own
        .stopped_by(service_recording)
        .filter(|_| own.behaviour != Behaviour::Passing)?;
    let mut bug = no_failover(episode, service_recording);
    let locks = own.locks(service_recording);
    let has_moved = |grant: &&Grant| grant.start.1 > episode.start && locks.iter().any(|own| own.key == grant.key);
    if let Some(Grant { key, .. }) = service_recording
        .view
        .grants()
        .filter(has_moved)
        .find(|grant| grant.holder != Some(episode.leader))
    {
        bug.what = format!(
            "After the end of {}, another replica got the lock '{key}', but none did the work",
            episode.leader
        );
    }
    Some(bug)
}

/// Returns the pattern of a line that follows the start of each job on its replica, and says that it has ended.
fn end_of_job(own: &Activity, slot: usize, all: &[Activity]) -> Option<String> {
    let names_end = |activity: &Activity| activity.track.is_line && words::names_end(activity.track.regex.as_str());
    let starts = &own
        .values
        .iter()
        .find(|values| values.slot == slot && !names_end(own))?
        .seen;
    let has_start = |end: &(&Sample, &str)| {
        starts
            .iter()
            .any(|start| (start.0.host, start.1) == (end.0.host, end.1) && start.0.time <= end.0.time)
    };
    all.iter().filter(|activity| names_end(activity)).find_map(|other| {
        let ends = other
            .values
            .iter()
            .find(|values| values.seen.iter().take(5).all(has_start))?;
        Some(other.track.slots()[ends.slot].regex.to_string())
    })
}
