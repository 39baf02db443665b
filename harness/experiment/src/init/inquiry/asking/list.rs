//! Selects the few choices of a question, and describes them.
use crate::init::inquiry::addresses;
use crate::init::inquiry::proof::Timeline;
use crate::init::inquiry::question::{Choice, Lanes, Question, Source, Value};
use crate::init::inquiry::signal::Signal;
use crate::init::inquiry::wording::words::{self, Rank};
use crate::init::inquiry::work::activity::{Activity, Behaviour};
use crate::init::inquiry::work::service_recording::ServiceRecording;
use crate::init::inquiry::work::values::{Meaning, Values, bare};
use crate::init::inquiry::work::ways::is_at_start;
use splitbrain_core::{Name, Nanos};
use std::collections::BTreeSet;

const MAX_CHOICES: usize = 8;
/// Places for work before the first election, and for writes before the first line.
const BEFORE_ELECTIONS: usize = 5;
const BEFORE_LINES: usize = 3;
const MAX_ELECTIONS: usize = 2;
const MAX_VALUES: usize = 5;
const MAX_LOCKS: usize = 4;
const CELLS: u64 = 20;

/// What a choice stands for.
pub(super) enum Subject {
    /// A track, and the slot of each value.
    Work(usize, Vec<usize>),
    Election(Box<Signal>),
}

pub(super) struct List {
    pub question: Question,
    pub subjects: Vec<Subject>,
}

impl List {
    /// `signals` are the guesses of the trial, the best one first.
    pub fn new(service: &str, all: &[Activity], signals: &[Signal], service_recording: ServiceRecording) -> List {
        let work = distinct_work(all, service_recording);
        let elections = elections(all, signals, service_recording);
        let good = work.iter().take_while(|activity| {
            activity.twice().is_some()
                || activity.is_turn
                || (activity.behaviour <= Behaviour::Turns && !activity.is_locking)
        });
        let (first, rest) = work.split_at(good.count().min(BEFORE_ELECTIONS));
        let of_work = |activity: &&Activity| work_choice(activity, all, service_recording);
        let elections = elections
            .into_iter()
            .map(|election| election_choice(election, service_recording));
        let entries = first
            .iter()
            .map(of_work)
            .chain(elections)
            .chain(rest.iter().map(of_work));
        let (mut choices, subjects): (Vec<Choice>, Vec<Subject>) = entries.take(MAX_CHOICES).unzip();
        choices
            .iter_mut()
            .zip(1..)
            .for_each(|(choice, number)| choice.number = number);
        let locks = service_recording
            .lasting_locks()
            .into_iter()
            .take(MAX_LOCKS)
            .map(|lock| {
                let grants = service_recording.view.grants().filter(|grant| grant.key == lock.key);
                let held = grants.filter_map(|grant| Some((grant.holder?, grant.start.1, grant.end)));
                (lock.key.clone(), lanes(held, service_recording))
            });
        let is_doubtful = |activity: &&&Activity| activity.twice().is_some() && !activity.is_convincing();
        let doubtful = first.iter().take_while(is_doubtful).count();
        let has_better = match subjects.get(doubtful) {
            Some(Subject::Work(..)) => work[doubtful].is_convincing(),
            other => other.is_some(),
        };
        let is_lock = |subject: &Subject| match subject {
            Subject::Work(id, _) => all.iter().any(|activity| activity.id == *id && activity.is_locking),
            Subject::Election(_) => false,
        };
        let skipped = match has_better {
            true => doubtful,
            false => subjects.iter().position(|subject| !is_lock(subject)).unwrap_or(0),
        };
        let question = Question {
            suggested: skipped + 1,
            service: service.into(),
            seconds: service_recording.view.now().0 / Nanos::secs(1).0,
            choices,
            locks: locks.collect(),
        };
        List { question, subjects }
    }
}

fn distinct_work<'l, 'a>(all: &'l [Activity<'a>], service_recording: ServiceRecording) -> Vec<&'l Activity<'a>> {
    let mut listed = Vec::new();
    let mut covered = BTreeSet::new();
    for own in all
        .iter()
        .filter(|activity| {
            activity.behaviour != Behaviour::Passing
                || activity.twice().is_some()
                || is_at_start(activity, all, service_recording)
        })
        .filter(|activity| !activity.is_error)
    {
        let samples: Vec<_> = own.samples.iter().map(|sample| std::ptr::from_ref(*sample)).collect();
        let known = samples.iter().filter(|sample| covered.contains(*sample)).count();
        let is_new = known == 0 || (known < samples.len() && !own.track.is_variant);
        if is_new && !(own.track.is_line && own.behaviour == Behaviour::Once) {
            covered.extend(samples);
            listed.push(own);
        }
    }
    // A framework sends many writes of one sort, which must leave room for the other sorts.
    let mut promote = |is_wanted: fn(&Activity) -> bool, place: usize| {
        let best = listed.iter().position(|activity| is_wanted(activity));
        let place = place.max(listed.iter().take_while(|activity| activity.twice().is_some()).count());
        if let Some(best) = best.filter(|best| *best > place) {
            listed[place..=best].rotate_right(1);
        }
    };
    let is_pool = |activity: &Activity| activity.behaviour == Behaviour::Pool && activity.is_convincing();
    promote(is_pool, BEFORE_LINES - 1);
    promote(
        |activity| activity.track.is_line && activity.is_convincing(),
        BEFORE_LINES,
    );
    promote(|activity| activity.track.is_line, BEFORE_ELECTIONS);
    listed
}

/// Returns `true` if a line or a field shows the start of each reign.
pub(super) fn is_election(signal: &Signal) -> bool {
    signal.field.is_some() || signal.observe.elected.is_some()
}

/// Returns `true` if several replicas show the signal before any fault.
fn is_crowded(signal: &Signal, service_recording: ServiceRecording) -> bool {
    let fault_free = Default::default()..service_recording.fault_free_until();
    Timeline::new(signal, service_recording.view)
        .fault_free_crowd(fault_free, &[])
        .is_some()
}

fn elections(all: &[Activity], signals: &[Signal], service_recording: ServiceRecording) -> Vec<Signal> {
    let is_plausible = |signal: &&Signal| {
        let moved = service_recording.episodes.first().is_some_and(|episode| {
            Timeline::new(signal, service_recording.view)
                .successor(episode)
                .is_some()
        });
        is_election(signal) && (moved || signal.rank >= Rank::Stated)
    };
    let lines = all
        .iter()
        .filter(|activity| activity.track.is_line && !activity.is_error && !activity.track.is_variant);
    let lines = lines.filter_map(|line| {
        let pattern = line.track.regex.as_str();
        let rank = words::rank_election(line.track.regex.as_str());
        let is_claim_of_several = line.behaviour == Behaviour::Passing && rank >= Rank::Stated;
        (line.behaviour == Behaviour::Once || is_claim_of_several).then(|| Signal::of_lines(pattern.into(), None, rank))
    });
    let mut examples = BTreeSet::new();
    // Among several addresses, only the failover shows the one that moves.
    let known = addresses::signal(service_recording.view)
        .into_iter()
        .chain(signals.iter().cloned());
    let found = known.filter(|signal| is_plausible(&signal)).chain(lines);
    // If the work has one leader, a line of all replicas belongs to their start, as the lock of a migration does.
    let has_leader = all.iter().any(Activity::is_convincing);
    let is_job = |signal: &Signal| {
        let example = example_of(signal, service_recording);
        all.iter()
            .any(|activity| activity.is_pooled() && activity.track.is_line && activity.track.regex.is_match(&example))
    };
    found
        .filter(|signal| !(has_leader && is_crowded(signal, service_recording)))
        .filter(|signal| signal.is_stated() || !is_job(signal))
        .filter(|signal| examples.insert(example_of(signal, service_recording)))
        .take(MAX_ELECTIONS)
        .collect()
}

/// Returns the first line of an election, or its field.
pub(super) fn example_of(signal: &Signal, service_recording: ServiceRecording) -> String {
    let regex = signal
        .observe
        .elected
        .as_ref()
        .and_then(|pattern| regex::Regex::new(pattern).ok());
    let line = regex.and_then(|regex| service_recording.view.lines().find(|line| regex.is_match(line.2)));
    match (line, &signal.field) {
        (Some((.., line)), _) => line.into(),
        (_, Some((.., value))) if signal.observe.address.is_none() => format!("{} is {value}", signal.describe()),
        _ => signal.describe(),
    }
}

fn names(hosts: impl Iterator<Item = Name>, joint: &str) -> String {
    let mut known = BTreeSet::new();
    hosts
        .filter(|host| known.insert(*host))
        .map(|host| host.to_string())
        .collect::<Vec<_>>()
        .join(joint)
}

fn election_choice(signal: Signal, service_recording: ServiceRecording) -> (Choice, Subject) {
    let reigns = signal.reigns(service_recording.view);
    let hosts = reigns.iter().map(|reign| reign.host);
    let behaviour = match is_crowded(&signal, service_recording) {
        true => format!("a claim to lead, by {} at once", names(hosts, ", ")),
        false => format!("a claim to lead: {}", names(hosts, ", then ")),
    };
    let choice = Choice {
        number: 0,
        source: if signal.field.is_some() {
            Source::Field
        } else {
            Source::Line
        },
        example: format!("{:.300}", example_of(&signal, service_recording)),
        behaviour,
        timeline: lanes(
            reigns.iter().map(|reign| (reign.host, reign.start, reign.end)),
            service_recording,
        ),
        values: Vec::new(),
        value: 0,
    };
    (choice, Subject::Election(Box::new(signal)))
}

fn work_choice(own: &Activity, all: &[Activity], service_recording: ServiceRecording) -> (Choice, Subject) {
    let values: Vec<_> = own
        .values
        .iter()
        .filter(|values| values.meaning != Meaning::Other && !(values.meaning == Meaning::Token && own.track.is_line))
        .take(MAX_VALUES)
        .collect();
    let describe = |(values, number): (&&Values, usize)| {
        let mut known = BTreeSet::new();
        let distinct = values
            .seen
            .iter()
            .map(|sighting| bare(sighting.1))
            .filter(|value| known.insert(*value));
        Value {
            number,
            name: own.track.slots()[values.slot].name.clone(),
            examples: distinct.take(3).map(|value| format!("{value:.40}")).collect(),
            key: values.meaning == Meaning::Key,
            token: values.meaning == Meaning::Token,
        }
    };
    let hosts = |joint| names(own.samples.iter().map(|sample| sample.host), joint);
    let repetitions = own.twice().and_then(|jobs| jobs.repetitions(service_recording));
    let behaviour = match own.behaviour {
        _ if repetitions.is_some() => format!("possible bug: {}", repetitions.unwrap_or_default()),
        _ if own.is_turn => format!("turns under a short lock, by {}", hosts(", ")),
        _ if is_at_start(own, all, service_recording) => "at the start, once for each value".into(),
        Behaviour::Keyed => "one replica for each key".into(),
        Behaviour::Moves => format!("repeated by {}", hosts(", then by ")),
        Behaviour::Pool => "any replica, once for each value".into(),
        Behaviour::Alone => format!("repeated only by {}", hosts("")),
        Behaviour::Twice | Behaviour::Turns => format!("shared by {}", hosts(", ")),
        Behaviour::Once => format!("once by {}", hosts(", then by ")),
        Behaviour::Everyone | Behaviour::Passing => "all replicas".into(),
    };
    let hits = own
        .track
        .hits
        .iter()
        .map(|hit| (hit.sample.host, hit.sample.time, hit.sample.time));
    let choice = Choice {
        number: 0,
        source: if own.track.is_line { Source::Line } else { Source::Write },
        example: format!("{:.300}", own.track.example()),
        behaviour: if own.is_locking {
            format!("{behaviour}; looks like the lock itself")
        } else {
            behaviour
        },
        timeline: lanes(hits, service_recording),
        values: values.iter().zip(1..).map(describe).collect(),
        value: usize::from(own.proposed_value(all, service_recording).is_some()),
    };
    (
        choice,
        Subject::Work(own.id, values.iter().map(|values| values.slot).collect()),
    )
}

fn lanes(periods: impl Iterator<Item = (Name, Nanos, Nanos)>, service_recording: ServiceRecording) -> Lanes {
    let cell = |time: Nanos| (time.0 / (service_recording.view.now().0 / CELLS + 1)).min(CELLS - 1) as usize;
    let mut lanes: Lanes = service_recording
        .view
        .hosts
        .iter()
        .map(|host| (*host, ".".repeat(CELLS as usize)))
        .collect();
    let faults = service_recording
        .episodes
        .iter()
        .map(|episode| ((episode.target, episode.start, episode.healed), "x"));
    for ((host, start, end), mark) in faults.chain(periods.map(|period| (period, "#"))) {
        if let Some(lane) = lanes.get_mut(&host) {
            (cell(start)..=cell(end)).for_each(|n| lane.replace_range(n..=n, mark));
        }
    }
    lanes
}
