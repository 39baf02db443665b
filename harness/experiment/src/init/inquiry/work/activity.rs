//! Describes how the replicas share a track.
use super::service_recording::{ServiceRecording, ends_leader, family};
use super::statement_patterns::regex;
use super::tracks::{Sample, Track};
use super::values::{self, Meaning, Values};
use crate::init::inquiry::grants::Grant;
use crate::init::inquiry::proof::TOLERANCE;
use crate::init::inquiry::recording::Episode;
use crate::init::inquiry::shapes::gaps;
use crate::init::inquiry::wording::words;
use regex::{Regex, escape};
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Name, Nanos};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Samples within this time can be one action, such as the steps of a start.
const BURST: Nanos = Nanos::millis(1500);
/// The replicas that wait for each other at their starts follow each other within this time.
const STARTS: Nanos = Nanos::secs(12);

pub static READS: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)^(select|get|head) "));
static OF_KUBERNETES: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^\w+ [^ /]+/apis?/\S+/namespaces/").expect("the pattern is valid"));
/// Requests with which the lock servers keep a lock or a session.
static UPKEEP: LazyLock<Regex> = LazyLock::new(|| {
    regex(concat!(
        r"(?i)^(p?expire |set \w+ (=|to) |select (pg_\w*advisory|\w+_lock\()",
        r"|\w+ \S+(/v3\w*/(lease|lock|election)/|/v1/session/|[?&]acquire=|/leases/))",
    ))
});

/// How the replicas share an activity, the most telling way first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Behaviour {
    /// One replica repeats it for each key.
    Keyed,
    /// One replica repeats it, and another one after the fault.
    Moves,
    /// Several replicas do it, and some jobs more than once.
    Twice,
    /// Several replicas do it, but once for each job.
    Pool,
    /// One replica repeats it, and no other one has done it.
    Alone,
    /// Several replicas do it, but not each on its own timer.
    Turns,
    /// One replica did it once, and another one after the fault.
    Once,
    /// All replicas do it.
    Everyone,
    /// It happens only at the start, only in a fault, or too rarely to tell.
    Passing,
}

pub struct Activity<'a> {
    /// Position of the track.
    pub id: usize,
    pub track: &'a Track,
    /// The hits, without those of old leaders. There is at least one.
    pub samples: Vec<&'a Sample>,
    pub behaviour: Behaviour,
    /// Longest time between two samples without a fault.
    pub period: Nanos,
    pub values: Vec<Values<'a>>,
    /// Whether it takes or renews a lock, or the server lets only one replica win it. It then stays exclusive even if
    /// the work does not.
    pub is_locking: bool,
    /// Whether it is locking only because it has a condition, as the fenced write of a correct program has.
    pub is_fenced: bool,
    pub is_error: bool,
    /// Whether the replicas take a lock anew for each repetition.
    pub is_turn: bool,
}

impl<'a> Activity<'a> {
    pub fn new(id: usize, service_recording: ServiceRecording<'a>, locks: &BTreeSet<&str>) -> Option<Activity<'a>> {
        let track = &service_recording.tracks.all[id];
        let doubtful = service_recording.doubtful_times();
        let counts = |sample: &Sample| {
            !doubtful
                .iter()
                .any(|(host, time)| *host == sample.host && time.contains(&sample.time))
        };
        let hits: Vec<_> = track.hits.iter().filter(|hit| counts(&hit.sample)).collect();
        let samples: Vec<_> = hits.iter().map(|&hit| &*hit.sample).collect();
        let first = samples.first()?.host;
        let is_fault_free = |pair: &&[&Sample]| {
            let is_between = |episode: &Episode| (pair[0].time..=pair[1].time).contains(&episode.start);
            pair[1].time < service_recording.fault_free_until()
                || (pair[0].host == pair[1].host && !service_recording.episodes.iter().any(is_between))
        };
        let pauses = samples
            .windows(2)
            .filter(is_fault_free)
            .map(|pair| pair[1].time - pair[0].time);
        let is_contested = track
            .refused
            .iter()
            .any(|(host, time)| *host != first && *time < service_recording.fault_free_until());
        let is_of_lock =
            is_contested || UPKEEP.is_match(track.example()) || locks.iter().any(|name| acts_on(track, name));
        let mut activity = Activity {
            id,
            track,
            behaviour: Behaviour::Passing,
            period: pauses.max().unwrap_or_default(),
            samples,
            values: Vec::new(),
            is_locking: match track.is_line {
                true => words::is_claim(track.regex.as_str()),
                // A controller with a Lease has no second lock, and each update of its objects is conditional.
                false if !locks.is_empty() && OF_KUBERNETES.is_match(track.example()) => false,
                false => is_of_lock || track.is_conditional(),
            },
            is_fenced: !is_of_lock && track.is_conditional(),
            is_error: track.is_line && words::is_error_report(track.example()),
            is_turn: false,
        };
        let goes_on = activity.goes_on(service_recording);
        if goes_on || track.is_told || track.adds() {
            activity.values = values::of(track, &hits, service_recording);
        }
        let has_new_jobs = activity
            .twice()
            .is_none_or(|jobs| activity.has_new_jobs(jobs, service_recording));
        activity.behaviour = activity.classify(goes_on && has_new_jobs, service_recording);
        Some(activity)
    }

    /// Returns the jobs, if several replicas have done one of them before any fault.
    pub fn twice(&self) -> Option<&Values<'a>> {
        let best = self.values.first().filter(|_| !self.is_locking && !self.is_error);
        best.filter(|values| values.meaning == Meaning::Twice)
    }

    /// Returns `false` if the replicas only repeat the same jobs one after the other, as they can do with migrations.
    fn has_new_jobs(&self, jobs: &Values, service_recording: ServiceRecording) -> bool {
        let firsts: BTreeSet<_> = jobs
            .fault_free_users(service_recording)
            .into_values()
            .map(|own| own[0].time)
            .collect();
        let span = firsts.last().zip(firsts.first()).map(|(last, first)| *last - *first);
        span.is_some_and(|span| span * 10 >= self.period * 9)
    }

    pub fn hosts(&self) -> BTreeSet<Name> {
        self.samples.iter().map(|sample| sample.host).collect()
    }

    pub fn fault_free(&self, service_recording: ServiceRecording) -> &[&'a Sample] {
        &self.samples[..self
            .samples
            .partition_point(|sample| sample.time < service_recording.fault_free_until())]
    }

    pub fn last(&self) -> &'a Sample {
        self.samples[self.samples.len() - 1]
    }

    /// Returns `true` if the activity is repeated, and if it has not ended by itself.
    fn goes_on(&self, service_recording: ServiceRecording) -> bool {
        let repeats = |host: &Name| {
            let own: Vec<_> = self
                .samples
                .iter()
                .filter(|sample| sample.host == *host)
                .map(|sample| sample.time)
                .collect();
            // A standby also repeats what it does at each change of its role.
            let is_one_reign = |a: &Nanos, b: &Nanos| {
                !service_recording
                    .episodes
                    .iter()
                    .any(|episode| (*a..*b).contains(&episode.start))
            };
            own.chunk_by(is_one_reign)
                .any(|run| run[run.len() - 1] > run[0] + BURST)
        };
        let is_first_process = |sample: &&&Sample| {
            !service_recording
                .episodes
                .iter()
                .any(|own| own.target == sample.host && own.start < sample.time)
        };
        let is_recent = |sample: &&Sample| sample.time + self.period * 2 + BURST > service_recording.fault_free_until();
        let is_repeated =
            self.hosts().iter().any(repeats) || (self.period > STARTS && self.fault_free(service_recording).len() > 1);
        is_repeated && self.samples.iter().rfind(is_first_process).is_some_and(is_recent)
    }

    fn classify(&self, goes_on: bool, service_recording: ServiceRecording) -> Behaviour {
        let is_exclusive = service_recording.is_exclusive(&self.samples);
        let best = self.values.first().map(|values| values.meaning);
        let hosts = self.hosts().len();
        let began_fault_free = !self.fault_free(service_recording).is_empty();
        match () {
            () if !began_fault_free && (self.track.is_line || hosts == 1) => Behaviour::Passing,
            () if !goes_on && is_exclusive && began_fault_free && hosts > 1 => Behaviour::Once,
            () if !goes_on => Behaviour::Passing,
            () if best == Some(Meaning::Key) => Behaviour::Keyed,
            () if self.outlasts_grants(service_recording) || self.follows_refusals(service_recording) => {
                Behaviour::Moves
            }
            () if self
                .twice()
                .is_some_and(|jobs| self.is_routine(jobs, service_recording)) =>
            {
                Behaviour::Everyone
            }
            () if self.twice().is_some() => Behaviour::Twice,
            () if hosts == 1 => Behaviour::Alone,
            () if is_exclusive => Behaviour::Moves,
            () if self.has_own_timers(service_recording, best == Some(Meaning::Job)) => Behaviour::Everyone,
            () if best == Some(Meaning::Job) => Behaviour::Pool,
            () if best == Some(Meaning::Unique)
                || hosts < service_recording.view.hosts.len()
                || self.is_steady(service_recording) =>
            {
                Behaviour::Turns
            }
            () => Behaviour::Everyone,
        }
    }

    /// Returns `true` if each replica has begun the activity with its first grant of one lock, and has gone on beside
    /// the next holder. The work then moves with the lock, and the program has a bug.
    fn outlasts_grants(&self, service_recording: ServiceRecording) -> bool {
        let samples = self.fault_free(service_recording);
        let all = service_recording.view.grants();
        let all: Vec<_> = all
            .filter(|grant| grant.start.1 < service_recording.fault_free_until())
            .collect();
        let is_of_lock = |key: &str| {
            let grants: Vec<_> = all.iter().filter(|grant| grant.key == key).collect();
            let begins_with_grant = |host: &Name| {
                let grant = grants.iter().find(|grant| grant.holder == Some(*host));
                let first = samples.iter().find(|sample| sample.host == *host);
                first.is_none_or(|first| grant.is_some_and(|grant| grant.is_followed_by(first.time)))
            };
            let is_beside_holder = |sample: &&&Sample| {
                let is_rival = |grant: &&Grant| grant.holder.is_some_and(|holder| holder != sample.host);
                let mut rivals = grants.iter().map(|grant| **grant).filter(is_rival);
                rivals.any(|grant| (grant.start.1 + TOLERANCE..grant.end - TOLERANCE).contains(&sample.time))
            };
            let are_apart = grants.windows(2).all(|pair| pair[1].start.1 > pair[0].start.1 + BURST);
            are_apart
                && self.hosts().iter().all(begins_with_grant)
                && samples.iter().filter(is_beside_holder).count() > 2
        };
        let keys: BTreeSet<_> = all.iter().map(|grant| grant.key.as_str()).collect();
        keys.into_iter().any(is_of_lock)
    }

    /// Like [`Activity::outlasts_grants`], for a lock without a witness. Each replica after the first one has begun
    /// when the server accepted a request that it had refused before.
    fn follows_refusals(&self, service_recording: ServiceRecording) -> bool {
        let mut hosts = BTreeSet::new();
        let samples = self.fault_free(service_recording).iter();
        let firsts: Vec<_> = samples.filter(|sample| hosts.insert(sample.host)).collect();
        let has_waited = |pair: &[&&Sample]| {
            let steps = service_recording.view.recording.steps.iter();
            let own = steps.filter(|(host, step)| *host == pair[1].host && step.sent < pair[1].time);
            let own = own.map(|(_, step)| step);
            let Some(refusal) = own.clone().rfind(|step| step.outcome == WriteOutcome::Fail) else {
                return false;
            };
            let last = own.rev().find(|step| step.step == refusal.step);
            refusal.sent > pair[0].time + BURST
                && last.is_some_and(|step| step.outcome == WriteOutcome::Ok && step.sent + BURST > pair[1].time)
        };
        firsts.len() > 1 && firsts.windows(2).all(has_waited) && self.has_own_timers(service_recording, false)
    }

    /// Returns `true` if each replica goes through all values on its own timer, as it does with a heartbeat.
    fn is_routine(&self, jobs: &Values, service_recording: ServiceRecording) -> bool {
        let is_of_one_host = |own: &Vec<&Sample>| own.iter().all(|sample| sample.host == own[0].host);
        let users = jobs.fault_free_users(service_recording);
        self.has_own_timers(service_recording, false)
            && users.values().filter(|own| is_of_one_host(own)).count() * 2 < users.len()
    }

    /// Returns `true` if each replica keeps its own rhythm. The workers of a queue can have one too, but they get
    /// faster when one of them fails.
    fn has_own_timers(&self, service_recording: ServiceRecording, needs_fault: bool) -> bool {
        let fault = service_recording.episodes.first();
        let keeps_rhythm = |host: &Name| {
            let own = self
                .samples
                .iter()
                .filter(|sample| sample.host == *host)
                .map(|sample| sample.time);
            let own = own.filter(|time| fault.is_none_or(|episode| *time < episode.healed));
            let is_tested = own
                .clone()
                .filter(|time| *time > service_recording.fault_free_until())
                .count()
                > 1;
            fault.is_some_and(|episode| episode.target == *host) || (is_regular(own) && (is_tested || !needs_fault))
        };
        // Workers that poll a long queue keep their rhythm as well. Their jobs are no times of the day.
        let is_time = |values: &Values| {
            values.seen[0].1.contains(':')
                || values::bare(values.seen[0].1)
                    .parse::<u32>()
                    .is_ok_and(|number| number > 1 << 30)
        };
        self.hosts().len() == service_recording.view.hosts.len()
            && service_recording.view.hosts.iter().all(keeps_rhythm)
            && (!needs_fault || self.values.first().is_some_and(is_time))
    }

    fn is_steady(&self, service_recording: ServiceRecording) -> bool {
        is_regular(self.fault_free(service_recording).iter().map(|sample| sample.time))
    }

    pub fn is_pooled(&self) -> bool {
        matches!(self.behaviour, Behaviour::Twice | Behaviour::Pool)
    }

    /// Returns `true` if the behaviour alone justifies a plan.
    pub fn is_convincing(&self) -> bool {
        self.behaviour <= Behaviour::Alone && !self.is_locking && !self.is_error
    }

    /// Returns the first sample with which another replica has continued the work of the leader of `episode`.
    pub fn successor(&self, episode: &Episode) -> Option<&'a Sample> {
        let key = self.values.first().filter(|values| values.meaning == Meaning::Key);
        let (before, after) = self
            .track
            .hits
            .split_at(self.track.hits.partition_point(|hit| hit.sample.time < episode.start));
        let key_of = |hit| key.and_then(|key| self.track.value(hit, key.slot));
        let own = key_of(before.iter().rfind(|hit| hit.sample.host == episode.leader)?);
        let next = after
            .iter()
            .find(|&hit| hit.sample.host != episode.leader && key_of(hit) == own)?;
        Some(&*next.sample).filter(|sample| sample.time < episode.end)
    }

    /// Returns the fault after which nobody has continued.
    pub fn stopped_by<'s>(&self, service_recording: ServiceRecording<'s>) -> Option<&'s Episode> {
        let first = service_recording
            .episodes
            .first()
            .filter(|episode| ends_leader(episode))?;
        let was_active = self.fault_free(service_recording).last()?.host == first.leader;
        let had_time = first.end.min(service_recording.view.now()) > first.start + self.period * 2;
        let is_resumed = self.behaviour == Behaviour::Moves || self.successor(first).is_some();
        (was_active && had_time && !is_resumed).then_some(first)
    }

    /// Returns the lasting locks of the replicas that did it before the first fault.
    pub fn locks<'s>(&self, service_recording: ServiceRecording<'s>) -> Vec<&'s Grant> {
        let fault_free = self.fault_free(service_recording);
        let mut locks = service_recording.lasting_locks();
        let all = locks.clone();
        // Each replica can register itself with a key of its own.
        let is_registration = |own: &Grant| {
            let alike = all.iter().filter(|lock| family(&lock.key) == family(&own.key));
            alike.map(|lock| lock.holder).collect::<BTreeSet<_>>().len() == service_recording.view.hosts.len()
        };
        locks.retain(|lock| {
            fault_free
                .iter()
                .any(|own| lock.holder.is_none_or(|host| host == own.host))
        });
        locks.retain(|lock| self.behaviour == Behaviour::Keyed || !is_registration(lock));
        locks
    }

    /// Returns `true` if the replica takes a lock anew for each repetition, so that another one can win the next time.
    pub fn wins_each_turn(&self, service_recording: ServiceRecording) -> bool {
        let fault_free = self.fault_free(service_recording);
        let is_own = |grant: &&Grant| {
            fault_free
                .last()
                .is_some_and(|last| grant.explains((last.time, last.host)))
        };
        self.locks(service_recording).is_empty()
            && service_recording
                .view
                .grants()
                .filter(is_own)
                .any(|grant| service_recording.recurs(grant))
    }

    /// Returns the value that the plan should capture. One replica can win each job of a pool, so that it looks like a
    /// leader. It then has no lasting lock, and competes again for each job.
    pub fn proposed_value(&self, all: &[Activity], service_recording: ServiceRecording) -> Option<&Values<'a>> {
        let best = self.values.first().filter(|_| !self.is_turn)?;
        let is_claim = |activity: &Activity| {
            activity.is_locking
                && !activity.track.is_line
                && activity
                    .fault_free(service_recording)
                    .len()
                    .abs_diff(self.fault_free(service_recording).len())
                    <= 1
        };
        let competes = || {
            service_recording
                .view
                .grants()
                .any(|grant| service_recording.recurs(grant))
                || all.iter().any(is_claim)
        };
        let is_proposed = match self.behaviour {
            _ if self.twice().is_some() => true,
            Behaviour::Keyed | Behaviour::Pool => true,
            Behaviour::Moves | Behaviour::Alone => {
                best.meaning == Meaning::Job
                    && self.locks(service_recording).is_empty()
                    && (self.track.is_line || competes())
            }
            Behaviour::Turns => best.meaning <= Meaning::Repeated,
            _ => matches!(best.meaning, Meaning::Job | Meaning::Repeated),
        };
        is_proposed.then_some(best)
    }
}

/// Returns `true` if a request changes the key or the table `lock`.
fn acts_on(track: &Track, lock: &str) -> bool {
    let is_script = track.example().starts_with("EVAL ");
    let (text, name) = match is_script {
        true => (track.example(), lock.to_string()),
        false => (track.regex.as_str(), escape(lock)),
    };
    text.match_indices(&name).any(|(at, _)| {
        let continues = |c: char| c.is_alphabetic() || c == '_' || c == ':';
        text[..at].ends_with([' ', '.', '\'']) && !text[at + name.len()..].starts_with(continues)
    })
}

fn is_regular(times: impl Iterator<Item = Nanos> + Clone) -> bool {
    let mut all: Vec<_> = gaps(times).collect();
    all.sort_unstable();
    all.is_empty() || all[all.len() / 10] * 5 >= all[all.len() * 9 / 10] * 4
}
