//! Recognizes work without a leader: turns under a short lock, and jobs at the start.

use super::activity::{Activity, Behaviour};
use super::service_recording::ServiceRecording;
use super::tracks::Sample;
use super::values::Meaning;
use crate::init::inquiry::correlation::contains_word;
use crate::init::inquiry::grants::MAX_LEASE;
use crate::init::inquiry::recording::View;
use crate::init::inquiry::signal::Way;
use crate::init::inquiry::wording::words;
use regex::escape;
use splitbrain_core::deploy::Observe;
use splitbrain_core::steps::StepEvent;
use splitbrain_core::turns::{DONE_LINE, WorkShape};
use splitbrain_core::writes::WriteProtocol;
use splitbrain_core::{Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Failure timeout of a lock whose server states no lease.
pub const USUAL_TIMEOUT: Nanos = Nanos::secs(10);
/// Turns with longer gaps are seen too seldom to show that the replicas alternate.
pub const RARE: Nanos = Nanos::secs(5);
/// The gaps of faster turns depend on the load of the machine.
const MIN_PERIOD: Nanos = Nanos::secs(2);

/// The samples of one turn. There is at least one.
type Turn<'l, 'a> = &'l [&'a Sample];

/// Returns the turns before the first fault.
fn turns<'l, 'a>(own: &'l Activity<'a>, service_recording: ServiceRecording) -> Vec<Turn<'l, 'a>> {
    let is_close = |gap: Nanos| own.period > RARE && gap * 8 < own.period;
    own.fault_free(service_recording)
        .chunk_by(|a, b| a.host == b.host && is_close(b.time - a.time))
        .collect()
}

/// Returns the time around a turn in which its other requests and lines lie.
fn surroundings(turn: Turn, own: &Activity) -> std::ops::RangeInclusive<Nanos> {
    let margin = Nanos(own.period.0 / 4);
    turn[0].time - margin..=turn[turn.len() - 1].time + margin
}

fn alternates(turns: &[Turn]) -> bool {
    turns
        .windows(2)
        .filter(|pair| pair[0][0].host != pair[1][0].host)
        .count()
        >= 3
}

/// Returns `true` if the replicas read an object and overwrite it, and one lock passes between them about as often.
fn is_update_under_lock(own: &Activity, service_recording: ServiceRecording) -> bool {
    let turns = turns(own, service_recording);
    let mut grants = BTreeMap::<&str, usize>::new();
    let all = service_recording.view.grants();
    for grant in all.filter(|grant| grant.start.1 < service_recording.fault_free_until()) {
        *grants.entry(&grant.key).or_default() += 1;
    }
    (own.track.overwrites() || own.is_fenced)
        && alternates(&turns)
        && grants.values().any(|count| count * 2 >= turns.len())
        && preceding_read(own, service_recording).is_some()
}

/// Returns `true` if the replicas take a lock anew for each repetition of `own`.
pub fn takes_turns(own: &Activity, all: &[Activity], service_recording: ServiceRecording) -> bool {
    let is_work = !own.is_locking && !own.is_error && own.behaviour != Behaviour::Passing;
    let has_value = own.proposed_value(all, service_recording).is_some();
    let is_fenced_work = own.is_fenced && own.behaviour != Behaviour::Passing;
    if (is_work || is_fenced_work) && own.period <= RARE && is_update_under_lock(own, service_recording) {
        // The new values of a balance look like jobs.
        return true;
    } else if is_work && service_recording.tracks.are_turns {
        // The values of a counter look like jobs.
        return !has_value || !(own.track.adds() || own.track.is_line);
    } else if !is_work || has_value || !own.locks(service_recording).is_empty() {
        return false;
    }
    let turns = turns(own, service_recording);
    let claims = all
        .iter()
        .filter(|activity| activity.is_locking && !activity.track.is_line);
    let claims: Vec<_> = claims.flat_map(|claim| claim.fault_free(service_recording)).collect();
    // The requests of a queue look like claims, but each of its jobs has an id.
    let has_ids = own.values.iter().any(|values| values.meaning <= Meaning::Unique);
    let is_queued = has_ids && preceding_read(own, service_recording).is_none();
    let recurring = service_recording
        .view
        .grants()
        .filter(|grant| service_recording.recurs(grant))
        .count();
    // A heartbeat also has requests around it that look like claims, but it does not depend on them.
    let is_heartbeat = own.behaviour == Behaviour::Everyone && preceding_read(own, service_recording).is_none();
    let locks = if is_heartbeat {
        recurring
    } else {
        recurring.max(claims.len())
    };
    // A leader renews its lease between its turns too.
    let is_enclosed = |pair: &[Turn]| {
        let host = pair[0][0].host;
        let near = surroundings(pair[0], own);
        let has_claim = |from, to| {
            claims
                .iter()
                .any(|claim| claim.host == host && (from..=to).contains(&claim.time))
        };
        has_claim(*near.start(), pair[0][0].time)
            && has_claim(pair[0][0].time, *near.end())
            && !has_claim(*near.end(), *surroundings(pair[1], own).start())
    };
    match own.period > RARE {
        true => turns.len() > 1 && turns.windows(2).all(is_enclosed),
        false => alternates(&turns) && !is_queued && locks * 4 >= turns.len() * 3,
    }
}

/// Returns the time from one turn to the next, if it is regular. The starts of the replicas can cause further turns.
fn period(turns: &[Turn], own: &Activity) -> Option<Nanos> {
    let gaps = turns.windows(2).map(|pair| pair[1][0].time - pair[0][0].time);
    let gaps: Vec<_> = gaps.skip_while(|gap| *gap * 2 < own.period).collect();
    let shortest = *gaps.iter().min()?;
    let longest = *gaps.iter().max()?;
    let seconds = (shortest + Nanos::millis(500)).0 / Nanos::secs(1).0;
    let needed = match seconds {
        _ if (seconds + 1) % 60 <= 2 && shortest > RARE => 1,
        _ if shortest > RARE * 2 => 2,
        _ => 4,
    };
    (shortest >= MIN_PERIOD && gaps.len() >= needed && longest * 3 <= shortest * 4).then_some(Nanos::secs(seconds))
}

/// Returns `true` if the turns have been watched for long enough to tell their period.
pub fn is_settled(own: &Activity, service_recording: ServiceRecording) -> bool {
    let turns = turns(own, service_recording);
    let has_ended = turns
        .last()
        .is_some_and(|turn| service_recording.view.now() > *surroundings(turn, own).end());
    match own.period > RARE {
        true => has_ended && (period(&turns, own).is_some() || turns.len() > 5),
        false => turns.len() > 8,
    }
}

/// Returns `true` if a lock may be that of a rare turn, whose end or whose repetition is still to come.
pub fn may_recur(all: &[Activity], service_recording: ServiceRecording) -> bool {
    let has_work = |from: Nanos, to: Nanos| {
        let writes = all
            .iter()
            .filter(|activity| !activity.is_locking && !activity.track.is_line);
        writes
            .flat_map(|write| &write.samples)
            .any(|sample| (from..to).contains(&sample.time))
    };
    let is_rare_turn = service_recording
        .view
        .grants()
        .last()
        .is_some_and(|grant| match grant.end {
            Nanos::MAX => grant.is_permanent && service_recording.view.now() < grant.start.1 + USUAL_TIMEOUT,
            end => !service_recording.recurs(grant) && has_work(grant.start.1, end),
        });
    is_rare_turn && !all.iter().any(|activity| is_at_start(activity, all, service_recording))
}

/// Returns a pattern for the read that precedes most writes: that of the written object, or else the first one after
/// the lock. A read before the lock is a begin only if the write overwrites what it has read.
fn preceding_read(own: &Activity, service_recording: ServiceRecording) -> Option<String> {
    let head: String = own.track.example().split_inclusive(' ').take(3).collect();
    let is_own =
        |event: &StepEvent| !event.object().is_empty() && !event.is_commit() && contains_word(&head, event.object());
    let mut reads = Vec::new();
    let mut writes = 0;
    for host in service_recording.view.hosts {
        let steps = service_recording
            .view
            .recording
            .steps
            .iter()
            .filter(|step| step.0 == *host);
        let mut steps: Vec<_> = steps.map(|step| &step.1).collect();
        steps.sort_by_key(|step| step.sent);
        for (position, _) in steps.iter().enumerate().filter(|(_, step)| is_own(step) && !step.reads) {
            let earlier = steps[..position].iter().rev();
            let is_inside = |step: &&&StepEvent| step.reads && !step.step.to_lowercase().contains("lock");
            let has_lock = earlier
                .clone()
                .find(|step| !is_inside(step))
                .is_some_and(|step| !is_own(step));
            let in_lock = earlier.take_while(is_inside);
            let first = in_lock
                .clone()
                .last()
                .filter(|step| has_lock && !step.object().is_empty());
            let since_write = steps[..position]
                .iter()
                .rev()
                .take_while(|step| step.reads || !is_own(step));
            let before_lock = since_write.clone().find(|step| own.track.overwrites() && is_own(step));
            reads.extend(
                in_lock
                    .clone()
                    .find(|step| is_own(step))
                    .or(before_lock)
                    .or(first)
                    .copied(),
            );
            writes += 1;
        }
    }
    let count = |read: &StepEvent| reads.iter().filter(|other| other.step == read.step).count();
    let read = reads.iter().find(|read| count(read) * 2 > writes)?;
    let verb = read.step.split(' ').next()?;
    // The key of a lock often begins with the name of what it protects.
    let (start, end) = match read.protocol {
        WriteProtocol::Redis => (" ", "(?: |$)"),
        _ => (r"\b.*\b", r"\b"),
    };
    Some(format!(
        "(?i)^{}{start}{}{end}",
        escape(verb),
        escape(read.object()).replace(r"\*", "[^ ]*")
    ))
}

/// Returns the lines that occur once in each turn, in their order: those before its work, or else the others. It
/// compares the samples of each replica apart, because the turns of a program with a bug can overlap.
fn lines_of_turns(
    own: &Activity,
    all: &[Activity],
    is_before: bool,
    service_recording: ServiceRecording,
) -> Vec<String> {
    let work = own.fault_free(service_recording);
    let is_beside = |line: &Sample, work: &Sample| {
        let distance = line.time.max(work.time) - line.time.min(work.time);
        line.host == work.host && distance * 4 <= own.period
    };
    let is_once_each = |activity: &&Activity| {
        let lines = activity.fault_free(service_recording);
        let has_one = |work: &&Sample| lines.iter().filter(|line| is_beside(line, work)).count() == 1;
        let has_place = |line: &&Sample| {
            let first = work.iter().find(|work| is_beside(line, work));
            first.is_some_and(|first| (line.time < first.time) == is_before)
        };
        work.iter().all(has_one) && lines.iter().all(has_place)
    };
    let is_plain = |line: &&Activity| {
        let track = line.track;
        track.is_line && !track.is_variant && !line.is_error && track.regex.captures_len() == 1 && line.id != own.id
    };
    let mut lines: Vec<_> = all.iter().filter(is_plain).filter(is_once_each).collect();
    lines.sort_by_key(|line| line.samples[0].time);
    lines.iter().map(|line| line.track.regex.to_string()).collect()
}

/// Like [`turns`], but rare turns whose work interleaves count as one: the replicas have run the same task at once.
fn intended_turns<'l, 'a>(own: &'l Activity<'a>, service_recording: ServiceRecording) -> Vec<Turn<'l, 'a>> {
    let is_close = |a: &&Sample, b: &&Sample| (b.time - a.time) * 8 < own.period;
    let rounds: Vec<_> = own.fault_free(service_recording).chunk_by(is_close).collect();
    let is_one_turn = |round: &Turn| {
        let hosts: BTreeSet<_> = round.iter().map(|sample| sample.host).collect();
        hosts.len() == 1 || round.chunk_by(|a, b| a.host == b.host).count() > hosts.len()
    };
    match own.period > RARE && rounds.iter().all(is_one_turn) {
        true => rounds,
        false => turns(own, service_recording),
    }
}

/// Returns `true` if the other replicas were refused at each turn. Each one then has its own timer, and the lock only
/// keeps the turns apart.
fn is_contested(turns: &[Turn], own: &Activity, service_recording: ServiceRecording) -> bool {
    turns.iter().all(|turn| {
        let refused = service_recording
            .tracks
            .samples
            .iter()
            .filter(|sample| sample.is_refused && sample.host != turn[0].host);
        let mut in_turn = refused.filter(|sample| surroundings(turn, own).contains(&sample.time));
        in_turn.any(|sample| {
            service_recording
                .view
                .grants()
                .any(|lock| contains_word(&sample.text, &lock.key))
        })
    })
}

/// Returns the keys for turns of `own`. The table has `begins`, and in `work` the line that counts the turns if one
/// turn repeats the work.
pub fn of_turns(own: &Activity, all: &[Activity], service_recording: ServiceRecording) -> (Way, Observe) {
    let turns = intended_turns(own, service_recording);
    let repeats = turns.iter().any(|turn| turn.len() > 1);
    let first_line = lines_of_turns(own, all, true, service_recording).pop();
    let counter = lines_of_turns(own, all, false, service_recording).into_iter().next();
    let counter = counter.filter(|_| repeats && !own.track.is_line);
    let is_promised = (!repeats || counter.is_some()) && !is_contested(&turns, own, service_recording);
    let period = period(&turns, own).filter(|_| is_promised);
    let read = preceding_read(own, service_recording).filter(|_| !own.track.is_line);
    let mut patterns = all.iter().map(|activity| activity.track.regex.as_str());
    let start = patterns.find(|start| own.track.is_line && words::are_start_and_end(start, own.track.regex.as_str()));
    let begins = read
        .or(start.map(String::from))
        .or(first_line.filter(|_| own.period > RARE));
    let locks: Vec<_> = service_recording
        .view
        .grants()
        .filter(|grant| service_recording.recurs(grant) || own.period > RARE)
        .collect();
    let lease = locks
        .iter()
        .filter_map(|lock| lock.ttl)
        .filter(|ttl| *ttl <= MAX_LEASE)
        .max();
    let unstated = USUAL_TIMEOUT.max(period.filter(|_| locks.is_empty()).unwrap_or_default());
    // Without a begin, the checker needs a grant for most turns. A line does not show which lock belongs to it.
    let is_guarded = lease.is_some() && locks.len() * 4 >= turns.len() * 3 && !own.track.is_line;
    let way = Way {
        shape: WorkShape::Turns,
        can_fail: begins.is_some() || period.is_some() || is_guarded,
        period,
        timeout: lease.unwrap_or(unstated),
    };
    let work = counter.filter(|_| period.is_some());
    (
        way,
        Observe {
            begins,
            work,
            ..Observe::default()
        },
    )
}

/// Returns `true` if each replica has exited with 0, and its last requests have had the time to be reported.
pub fn have_all_finished(view: View) -> bool {
    let has_finished = |host: &Name| {
        view.lines()
            .any(|(time, own, line)| own == *host && line == DONE_LINE && view.now() > time + RARE)
    };
    view.hosts.iter().all(has_finished)
}

/// Returns `true` if `own` adds some jobs at the start, in a program that has a lock.
pub fn is_at_start(own: &Activity, all: &[Activity], service_recording: ServiceRecording) -> bool {
    let has_jobs = own
        .values
        .first()
        .is_some_and(|values| matches!(values.meaning, Meaning::Job | Meaning::Twice));
    let has_lock = service_recording.view.grants().next().is_some()
        || all
            .iter()
            .any(|activity| activity.is_locking && !activity.track.is_line);
    has_jobs && has_lock && own.track.adds() && !own.is_locking && of_start(own, all, service_recording).is_some()
}

/// Returns the keys for work that has ended, and the key `started`, if each replica has then logged the end of its
/// start.
pub fn of_start(
    own: &Activity,
    all: &[Activity],
    service_recording: ServiceRecording,
) -> Option<(Way, Option<String>)> {
    let first = own
        .fault_free(service_recording)
        .first()
        .filter(|_| own.behaviour == Behaviour::Passing)?;
    let ends_start = |line: &&Activity| {
        let follows = |sample: &&Sample| {
            own.fault_free(service_recording)
                .iter()
                .all(|job| job.host != sample.host || job.time < sample.time + RARE)
        };
        let fault_free = line.fault_free(service_recording);
        let replicas = service_recording.view.hosts;
        fault_free.len() == replicas.len()
            && replicas
                .iter()
                .all(|host| fault_free.iter().any(|sample| sample.host == *host))
            && fault_free.iter().all(follows)
            && fault_free[fault_free.len() - 1].time >= first.time
    };
    let lines = all
        .iter()
        .filter(|activity| activity.track.is_line && !activity.track.is_variant && !activity.is_error);
    let plain = lines.filter(|line| line.behaviour == Behaviour::Passing && line.track.regex.captures_len() == 1);
    let last = plain
        .filter(ends_start)
        .max_by_key(|line| line.fault_free(service_recording).last().map(|sample| sample.time))?;
    let way = Way {
        shape: WorkShape::Once,
        period: None,
        timeout: USUAL_TIMEOUT,
        can_fail: true,
    };
    let started = (last.track.example() != DONE_LINE).then(|| last.track.regex.to_string());
    Some((way, started))
}
