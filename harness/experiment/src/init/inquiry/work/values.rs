//! Judges by its values whether a slot names a job, a key or a fencing token.
use super::service_recording::ServiceRecording;
use super::tracks::{Hit, Sample, Track};
use crate::init::inquiry::correlation::contains_word;
use crate::init::inquiry::wording::message::message;
use crate::init::inquiry::wording::words::{names_job, precedes_job_id};
use splitbrain_core::Nanos;
use std::collections::{BTreeMap, BTreeSet};

/// Most hits whose values are read before the first fault, and after it.
const MAX_HITS: usize = 40;
/// In fewer hits, the status of a winner and that of a loser look like two keys.
const MIN_KEY_HITS: usize = 10;
/// A shorter id can occur in an unrelated text.
const MIN_ID_BYTES: usize = 8;

/// What the values of a slot are, the most telling kind first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meaning {
    /// Each value belongs to one replica at a time, and names a lock or has moved.
    Key,
    /// The values look like jobs, and several replicas have done one of them before any fault.
    Twice,
    /// Each value occurs once, and the replicas agree on it: it continues a sequence, names a lock, or another replica
    /// knew it.
    Job,
    /// Each value occurs once. A random id does so even if the job runs twice.
    Unique,
    /// Several replicas have used one value, but none of them twice.
    Repeated,
    /// A number that a leader keeps, and that has grown with each takeover.
    Token,
    /// A reading of the clock, or a value that one replica repeats.
    Other,
}

pub struct Values<'a> {
    pub slot: usize,
    pub meaning: Meaning,
    pub seen: Vec<(&'a Sample, &'a str)>,
}

/// Returns the slots whose values differ, the best one first.
pub(super) fn of<'a>(track: &'a Track, hits: &[&'a Hit], service_recording: ServiceRecording) -> Vec<Values<'a>> {
    let (fault_free, later) =
        hits.split_at(hits.partition_point(|hit| hit.sample.time < service_recording.fault_free_until()));
    // The successor of a key shows only when its lease has ended.
    let (skipped, later) = later.split_at(later.len().saturating_sub(MAX_HITS));
    // The first value of a successor shows a counter that each process begins anew.
    let mut known: BTreeSet<_> = fault_free.iter().map(|hit| hit.sample.host).collect();
    let firsts = skipped.iter().filter(|hit| known.insert(hit.sample.host));
    let hits = fault_free.iter().take(MAX_HITS).chain(firsts).chain(later);
    let hits: Vec<_> = hits.copied().collect();
    let mut found: Vec<Values> = Vec::new();
    for (slot, place) in track.slots().iter().enumerate() {
        let seen: Vec<_> = hits
            .iter()
            .filter_map(|&hit| Some((&*hit.sample, track.value(hit, slot)?)))
            .collect();
        let is_marked = track.is_told && track.regex.as_str() == place.regex.as_str();
        let differs = seen.len() == 1 || seen.iter().any(|(_, value)| *value != seen[0].1);
        // A pattern that misses some requests of its kind would hide their repetitions.
        let misses = seen.len() * 10 < hits.len() * if track.is_line { 9 } else { 10 };
        if place.is_whole && !misses && track.adds() && !differs && is_repetition(&seen, service_recording) {
            let meaning = Meaning::Twice;
            found.push(Values { slot, meaning, seen });
            continue;
        } else if place.is_whole || misses || !(differs || is_marked) {
            continue;
        }
        let before = place.regex.as_str().split("(?P<key>").next().unwrap_or_default();
        let meaning = meaning(&seen, track.is_line && precedes_job_id(before), service_recording);
        let is_needed = |part: &usize| {
            let is_partial =
                |values: &Values| !matches!(values.meaning, Meaning::Job | Meaning::Unique) && !is_clock(&values.seen);
            found
                .iter()
                .any(|values| values.slot == *part && is_partial(values) && !names_host(&values.seen))
        };
        let is_unique = matches!(meaning, Meaning::Job | Meaning::Unique);
        if (is_marked || !names_host(&seen)) && place.parts.is_none_or(|parts| is_unique && parts.iter().all(is_needed))
        {
            found.push(Values { slot, meaning, seen });
        }
    }
    for n in 0..found.len() {
        if found[n].meaning >= Meaning::Repeated && ran_twice(&found[n], &found, track, fault_free, service_recording) {
            found[n].meaning = Meaning::Twice;
        }
    }
    // A tick that was queued twice has two serial numbers.
    let is_tick =
        |values: &Values| usual_step(values.seen.iter().map(|sighting| bare(sighting.1))).is_some_and(|step| step > 1);
    found.sort_by_cached_key(|values| (values.meaning, !is_tick(values)));
    found
}

impl<'a> Values<'a> {
    /// Returns the samples before the first fault, by their values.
    pub fn fault_free_users(&self, service_recording: ServiceRecording) -> BTreeMap<&'a str, Vec<&'a Sample>> {
        users(
            &self.seen[..self
                .seen
                .partition_point(|sighting| sighting.0.time < service_recording.fault_free_until())],
        )
    }

    /// Says which jobs have run more than once before any fault.
    pub fn repetitions(&self, service_recording: ServiceRecording) -> Option<String> {
        let users = self.fault_free_users(service_recording);
        let repeated: Vec<_> = users.iter().filter(|(_, own)| own.len() > 1).collect();
        let (value, own) = repeated.iter().min_by_key(|(_, own)| own[0].time)?;
        let names = splitbrain_core::name::format_list(own.iter().map(|sample| sample.host).collect::<BTreeSet<_>>());
        Some(match repeated.len() {
            1 => format!("{names} ran the same job {value:.40}"),
            count => format!(
                "{names} ran the same job {value:.40}, and {count} of {} jobs ran more than once",
                users.len()
            ),
        })
    }
}

fn users<'a>(seen: &[(&'a Sample, &'a str)]) -> BTreeMap<&'a str, Vec<&'a Sample>> {
    let mut users = BTreeMap::<&str, Vec<&Sample>>::new();
    for &(sample, value) in seen {
        users.entry(bare(value)).or_default().push(sample);
    }
    users
}

fn hosts(samples: &[&Sample]) -> usize {
    samples.iter().map(|sample| sample.host).collect::<BTreeSet<_>>().len()
}

/// Returns `true` if several replicas have sent the requests before any fault, and none of them twice.
fn is_repetition(seen: &[(&Sample, &str)], service_recording: ServiceRecording) -> bool {
    let fault_free: Vec<_> = seen
        .iter()
        .map(|sighting| sighting.0)
        .filter(|sample| sample.time < service_recording.fault_free_until())
        .collect();
    fault_free.len() > 1 && hosts(&fault_free) == fault_free.len()
}

/// Returns `true` if the values of `own` are jobs, although some occur on several replicas. A customer or a status
/// occurs more often than there are replicas.
fn ran_twice(
    own: &Values,
    all: &[Values],
    track: &Track,
    fault_free: &[&Hit],
    service_recording: ServiceRecording,
) -> bool {
    let users = own.fault_free_users(service_recording);
    let values = users.keys().copied();
    let has = |meaning| all.iter().any(|values| values.meaning == meaning);
    // Where a lock decides each job, the replicas that do not get it can log the job too.
    let has_lock = |&(own, value): &(&Sample, &str)| {
        service_recording
            .view
            .grants()
            .any(|grant| contains_word(&grant.key, value) && grant.explains((own.time, own.host)))
    };
    let is_job_line = || match service_recording
        .view
        .grants()
        .any(|grant| service_recording.recurs(grant))
    {
        true => own.seen.iter().filter(|sighting| has_lock(sighting)).count() * 2 > own.seen.len(),
        false => names_job(&message(track.example())),
    };
    let is_work = || track.adds() || (track.is_line && is_job_line());
    if users.len() < 2 || users.values().all(|samples| hosts(samples) == 1) || is_clock(&own.seen) || !is_work() {
        return false;
    }
    let is_once_each = users.values().all(|samples| hosts(samples) == samples.len());
    let are_numbered = values.clone().all(|value| value.contains(|c: char| c.is_ascii_digit()));
    let is_named = match usual_step(values.clone()) {
        // The jobs of one second share their time.
        Some(1) if values.clone().all(|value| value.contains(':')) => !has(Meaning::Job) && !has(Meaning::Unique),
        Some(_) => true,
        None if is_once_each && users.values().all(|samples| samples.len() > 1) => are_numbered,
        None => are_numbered && values.clone().all(is_id),
    };
    let mut counts = BTreeMap::<_, usize>::new();
    let is_rare = |hit: &&Hit| {
        let count = counts.entry(track.value(hit, own.slot).map(String::from)).or_default();
        *count += 1;
        *count <= service_recording.view.hosts.len()
    };
    // Beside the number of an item, that of its batch is no job.
    is_named && (is_once_each || !has(Meaning::Job)) && fault_free.iter().all(is_rare)
}

/// The capitals of a time do not make it an id.
fn is_id(value: &str) -> bool {
    value.len() >= MIN_ID_BYTES && value.contains(|c: char| c.is_ascii_alphabetic() && !matches!(c, 'T' | 'Z'))
}

fn names_lock(value: &str, service_recording: ServiceRecording) -> bool {
    service_recording
        .view
        .grants()
        .any(|grant| contains_word(&grant.key, value))
}

/// Returns `true` if each leader has repeated one number, and each successor has a higher one.
fn is_token(seen: &[(&Sample, &str)]) -> bool {
    let number = |sighting: &(&Sample, &str)| bare(sighting.1).trim().parse::<u64>().ok();
    let fits = |pair: &[(&Sample, &str)]| match (number(&pair[0]), number(&pair[1])) {
        (Some(old), Some(new)) if pair[0].0.host != pair[1].0.host => old < new,
        (Some(old), Some(new)) => old <= new,
        _ => false,
    };
    let reigns = seen.chunk_by(|a, b| a.0.host == b.0.host).count();
    reigns > 1 && users(seen).len() < reigns * 2 && seen.len() > reigns * 2 && seen.windows(2).all(fits)
}

fn names_host(seen: &[(&Sample, &str)]) -> bool {
    seen.iter()
        .all(|(sample, value)| words(value).any(|word| word == sample.host.as_str()))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
}

/// Returns a value of SQL without its quotes and its cast.
pub fn bare(value: &str) -> &str {
    match value.split('\'').collect::<Vec<_>>()[..] {
        ["", inner, rest] if !rest.contains(',') => inner,
        _ => value,
    }
}

/// `is_job_id` says that the words before the value call it the id of a job.
fn meaning(seen: &[(&Sample, &str)], is_job_id: bool, service_recording: ServiceRecording) -> Meaning {
    let users = users(seen);
    let is_fault_free = |sample: &&&Sample| sample.time < service_recording.fault_free_until();
    // The job that a fault interrupts can run again. A counter of each process repeats more values.
    let is_unique = users
        .values()
        .all(|samples| samples.iter().filter(is_fault_free).count() < 2)
        && seen.len() - users.len() <= service_recording.episodes.len().min(1)
        && (users[bare(seen[0].1)].len() == 1 || seen.len() < 3);
    // The producer of a queue creates each id, so it would not repeat one even without a lock.
    let is_known_elsewhere = |&(own, value): &(&Sample, &str)| {
        let id = bare(value);
        let mut all = service_recording.tracks.samples.iter();
        id.len() >= MIN_ID_BYTES
            && all.any(|sample| sample.host != own.host && sample.time < own.time && sample.text.contains(id))
    };
    // Of frequent work, only the first samples are complete.
    let first_values = || seen.iter().take(MAX_HITS / 2).map(|sighting| bare(sighting.1));
    let is_once_each = |samples: &Vec<&Sample>| hosts(samples) == samples.len();
    let is_sequence = usual_step(users.keys().copied())
        .or_else(|| usual_step(first_values()))
        .is_some();
    // A leader can create the ids itself.
    let is_shared = !service_recording.is_exclusive(&seen.iter().map(|sighting| sighting.0).collect::<Vec<_>>());
    let has_locks = || users.len() > 2 && first_values().all(|value| names_lock(value, service_recording));
    match () {
        () if is_clock(seen) => Meaning::Other,
        () if is_unique && (is_sequence || (is_job_id && is_shared) || has_locks()) => Meaning::Job,
        () if is_unique && seen.iter().take(8).any(is_known_elsewhere) => Meaning::Job,
        () if is_unique => Meaning::Unique,
        () if seen.len() >= users.len() * 2 && are_keys(&users, service_recording) => Meaning::Key,
        () if !is_shared && is_token(seen) => Meaning::Token,
        () if users.values().all(is_once_each) => Meaning::Repeated,
        () => Meaning::Other,
    }
}

fn are_keys(users: &BTreeMap<&str, Vec<&Sample>>, service_recording: ServiceRecording) -> bool {
    let owner = |own: &Vec<&Sample>| {
        own.first()
            .filter(|sample| sample.time < service_recording.fault_free_until())
            .map(|sample| sample.host)
    };
    let mut locks = service_recording.lasting_locks();
    // A key with the name of its holder registers this replica, and never moves.
    locks.retain(|lock| {
        lock.holder
            .is_none_or(|holder| !contains_word(&lock.key, holder.as_str()))
    });
    let is_in_name = |value: &&str| {
        locks
            .iter()
            .any(|lock| words(value).all(|own| words(&lock.key).any(|word| word == own)))
    };
    let is_spread = users.values().filter_map(owner).collect::<BTreeSet<_>>().len() > 1;
    let has_moved = users
        .values()
        .any(|own| own.iter().any(|sample| sample.host != own[0].host));
    let lasts = |own: &Vec<&Sample>| own[own.len() - 1].time > own[0].time + Nanos::secs(1);
    // Locks can have only numbers.
    let has_locks = users.keys().all(is_in_name)
        || (users.len() == locks.len() && users.len() != service_recording.view.hosts.len());
    users
        .values()
        .all(|own| service_recording.is_exclusive(own) && lasts(own) && owner(own).is_some())
        && ((locks.len() > 1 && has_locks)
            || (is_spread && has_moved && users.values().flatten().count() >= MIN_KEY_HITS))
}

/// Returns `true` for fractions, as in times and durations, and for milliseconds since 1970. The times of a schedule
/// are whole seconds apart.
fn is_clock(seen: &[(&Sample, &str)]) -> bool {
    let is_planned =
        usual_step(seen.iter().map(|sighting| bare(sighting.1))).is_some_and(|step| step.is_multiple_of(1000));
    let is_reading = |value: &str| match value.split_once('.') {
        Some((whole, rest)) if whole.ends_with(|c: char| c.is_ascii_digit()) => {
            rest.chars().take_while(char::is_ascii_digit).any(|digit| digit != '0')
        }
        _ => value.len() == 13 && !is_planned && value.parse::<u64>().is_ok_and(|number| !number.is_multiple_of(100)),
    };
    seen.iter().filter(|(_, value)| is_reading(bare(value))).count() * 2 > seen.len()
}

/// Returns the step at which most values follow each other, if they do.
fn usual_step<'a>(values: impl Iterator<Item = &'a str>) -> Option<u128> {
    let numbers = values.map(position).collect::<Option<BTreeSet<u128>>>()?;
    let steps: Vec<_> = numbers.iter().zip(numbers.iter().skip(1)).map(|(a, b)| b - a).collect();
    let shortest = steps.iter().min();
    let usual = steps.iter().filter(|step| Some(*step) == shortest).count();
    // The failover can leave one gap.
    shortest
        .copied()
        .filter(|_| usual >= 2 && usual * 4 >= (steps.len() - 1) * 3)
}

/// Returns the second of the day for a time, and otherwise the number that the digits form.
fn position(value: &str) -> Option<u128> {
    let time = |(at, _): (usize, &str)| {
        let mut parts = value.get(at.checked_sub(2)?..at + 6)?.split(':');
        parts.try_fold(0, |sum, part| {
            Some(sum * 60 + part.parse::<u128>().ok().filter(|_| part.len() == 2)?)
        })
    };
    let digits = || value.replace(|c: char| !c.is_ascii_digit(), "").parse().ok();
    value.match_indices(':').find_map(time).or_else(digits)
}
