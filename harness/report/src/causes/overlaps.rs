//! Finds the clues in a time with two leaders or two workers.
//!
//! Either the later host had no right to lead, or the earlier one stayed too long. In the second case, the moment of
//! its step-down relative to the fault tells what it was waiting for.
use super::clue::{Clue, Figure, Harm, Hit, Incident, Sign};
use super::course::{Course, SLACK, Times};
use super::{grants, members, requests};
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::belief::ReignInterval as Reign;
use splitbrain_core::sources::Source;
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos};

/// Fewest units of work after a step-down that show more than the end of one unit.
const LATE_UNITS: usize = 2;

/// Returns the incidents of an anomaly of work, of exclusion or of a step-down.
pub(super) fn incidents<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Vec<Incident<'a>> {
    let mut incidents = Vec::new();
    let mut clues = Vec::new();
    let has_lock = course.has_lock() && !members::elect(course);
    let is_trusted = !course.doubts_claims && course.sources.leader != Some(Source::Write);
    for old in course
        .reigns
        .iter()
        .filter(|old| is_trusted && anomaly.hosts.contains(&old.host))
    {
        incidents.extend(late_work(course, old, anomaly).map(|clue| vec![clue]));
        let Some(new) = first_rival(course, old, anomaly) else {
            continue;
        };
        if has_lock {
            clues.extend(overstay(course, old, new));
            clues.extend(intrusion(course, new, old));
            clues.extend(intrusion(course, old, new));
        } else {
            clues.extend(members::split(course, pair(course, Harm::Split, old, new), old, new));
        }
    }
    if anomaly.guarantee.family() == Guarantee::ExclusiveWork && has_lock {
        for (host, rival) in both_orders(anomaly) {
            clues.extend(double_work(course, host, rival, anomaly));
        }
    }
    incidents.push(clues);
    incidents
}

/// Returns each of the two hosts of `anomaly` with the other one.
pub(super) fn both_orders(anomaly: &Anomaly) -> Vec<(Name, Name)> {
    match anomaly.hosts[..] {
        [a, b] => vec![(a, b), (b, a)],
        _ => Vec::new(),
    }
}

/// The holders of a semaphore have rivals all the time, so only the one that was too many counts.
fn first_rival<'a>(course: &Course<'a>, old: &Reign, anomaly: &Anomaly) -> Option<&'a Reign> {
    let since = match course.sources.holders {
        1 => old.from(),
        _ => old.from().max(anomaly.from - SLACK),
    };
    let is_rival = |new: &&Reign| new.host != old.host && (since..old.until()).contains(&new.from());
    let new = course.reigns.iter().find(is_rival)?;
    (old.from() <= anomaly.to && anomaly.from <= old.ended()).then_some(new)
}

/// Returns a clue about `own` from the start of its overlap with `other`.
fn pair<'a>(course: &Course, harm: Harm, own: &Reign, other: &Reign) -> Clue<'a> {
    let from = own.from().max(other.from());
    let is_same = |anomaly: &&Anomaly| anomaly.from == from && both_orders(anomaly).contains(&(own.host, other.host));
    let anomalies = course.run.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    // The checkers subtract the pauses, but list only the most important overlaps.
    let stated = anomalies.filter(is_same).find_map(|anomaly| anomaly.overlap);
    let overlap = stated.map_or(own.until().min(other.until()) - from, |overlap| overlap.running);
    Clue::new(harm, own.host, from, own.until())
        .beside(other.host)
        .measure(Figure::Overlap, overlap)
        .measure(Figure::Age, from - own.from().min(other.from()))
        .note(Sign::SteppedDown, course.step_down(own).is_some())
}

/// Returns the work of the host of `reign` from `time` until shortly before its next election or start.
fn work_after(course: &Course, reign: &Reign, time: Nanos, lag: Nanos) -> Vec<Nanos> {
    let is_of_reign = |at: &Nanos| {
        let latest = course.reign_before(reign.host, *at + lag);
        latest == Some(reign) && course.start_of(reign.host, *at + lag) <= reign.from()
    };
    let work = course.work_of(reign.host).iter().copied();
    work.filter(|at| *at > time).take_while(is_of_reign).collect()
}

fn late_work<'a>(course: &Course, reign: &Reign, anomaly: &Anomaly) -> Option<Clue<'a>> {
    if course.sources.claim == Some(Source::Protocol) {
        return None;
    }
    let stopped = course.step_down(reign)?;
    // A leader can work shortly before it shows its election, and a late line can be from before the step-down.
    let lag = SLACK.max(course.sources.line_delay.max(course.sources.interval) * 2);
    let late = work_after(course, reign, stopped + lag, lag);
    let last = *late.last()?;
    let rival = anomaly.hosts.iter().find(|host| **host != reign.host)?;
    let clue = Clue::new(Harm::DoubleWork, reign.host, stopped, last).beside(*rival);
    (late.len() >= LATE_UNITS && anomaly.from <= last && stopped <= anomaly.to)
        .then(|| clue.note(Sign::SteppedDown, true))
}

fn double_work<'a>(course: &Course<'a>, host: Name, rival: Name, anomaly: &Anomaly) -> Vec<Clue<'a>> {
    let started = course.start_of(host, anomaly.from);
    let first = course.work_of(host).iter().find(|at| **at >= started);
    let has_restarted = course.has_restarted(host, anomaly.from - course.notice, anomaly.to);
    let clue = Clue::new(Harm::DoubleWork, host, anomaly.from, anomaly.to)
        .beside(rival)
        .measure(Figure::Overlap, anomaly.to - anomaly.from)
        .note(Sign::Restarted, has_restarted);
    let clue = grants::observe(course, clue, first.copied().unwrap_or(anomaly.from));
    course.with_faults(clue, (anomaly.from - course.notice, anomaly.from), anomaly.to)
}

fn overstay<'a>(course: &Course<'a>, old: &Reign, new: &Reign) -> Vec<Clue<'a>> {
    let has_worked = course
        .work_of(old.host)
        .iter()
        .any(|at| (old.from()..new.from()).contains(at));
    let is_shutdown = |hit: &Hit| hit.effect == Effect::Termination && new.from() - hit.from < course.share(75);
    let mut earlier_faults = course.faults.iter().filter(|hit| hit.from <= new.from());
    let has_stopped_standby = course.sources.holders == 1 && earlier_faults.any(is_shutdown);
    let is_alone = |reign: &Reign| {
        let mut others = course.reigns.iter().filter(|other| other.host != reign.host);
        others.all(|other| other.until() < reign.from() || reign.until() < other.from())
    };
    let has_stopped_work = has_worked && work_after(course, old, new.from(), SLACK).is_empty();
    let previous = course.reigns.iter().rfind(|reign| reign.from() < old.from());
    // A silence lets the standbys ask together. Other faults can delay the line of an earlier election.
    let hits = [old, new].map(|reign| course.hits(reign.host, old.from() - course.notice, new.from()));
    let is_exception = previous.is_some_and(is_alone) && hits.concat().iter().all(|hit| hit.effect == Effect::Silence);
    let has_raced = !requests::race_before(course, new.from() + SLACK, false).is_empty();
    let clue = pair(course, Harm::Overstay, old, new)
        .note(Sign::DoubtfulStart, has_doubtful_start(course, old))
        .note(Sign::WorkStopped, has_stopped_work)
        .note(Sign::StandbyStopped, has_stopped_standby)
        .note(Sign::Waited, requests::has_waited(course, old.host, old.ended()))
        .note(Sign::FollowedClock, has_followed_clock(course, old))
        .note(Sign::Exception, is_exception)
        .note(Sign::Raced, has_raced);
    let clue = grants::observe(course, clue, old.from());
    let since = old.from().max(new.from() - course.notice);
    let clues = course.with_faults(clue, (since, new.from()), old.ended());
    requests::observe(course, clues, old.until())
}

/// Returns `true` if the leader stepped down directly after its clock had jumped forward to the right time.
fn has_followed_clock(course: &Course, reign: &Reign) -> bool {
    let hits = course.hits(reign.host, reign.from(), reign.ended());
    let follows = |hit: &Hit| (hit.to..hit.to + course.share(75)).contains(&reign.ended());
    hits.iter().any(|hit| hit.clock_offset() < 0 && follows(hit))
}

fn has_doubtful_start(course: &Course, reign: &Reign) -> bool {
    let is_beside = |other: &Reign| other.from() < reign.from() && reign.from() + SLACK < other.until();
    !course.hits(reign.host, reign.from(), reign.from()).is_empty()
        || course.is_resumed(reign)
        || (course.sources.holders == 1 && course.reigns.iter().any(is_beside))
}

fn intrusion<'a>(course: &Course<'a>, claim: &Reign, other: &Reign) -> Vec<Clue<'a>> {
    let elected = claim.from();
    let previous = course.reign_before(claim.host, elected);
    let is_sampled = course.sources.claim == Some(Source::Status);
    let was_interrupted = |previous: &Reign| {
        let hits = course.hits(claim.host, elected - course.notice, elected);
        course.start_of(claim.host, elected) <= previous.from() && hits.iter().any(|hit| hit.from <= previous.ended())
    };
    let settled = other.from() + SLACK;
    let is_undisturbed = course.hits(other.host, settled, elected.max(settled)).is_empty();
    let is_rival_healthy = course.sources.holders == 1 && settled <= elected + SLACK * 2 && is_undisturbed;
    let clue = pair(course, Harm::Intrusion, claim, other)
        .note(Sign::RivalHealthy, is_rival_healthy)
        .note(Sign::Resumed, course.is_resumed(claim))
        .note(Sign::Returned, is_sampled && previous.is_some_and(was_interrupted))
        .measure(Figure::Since, elected - course.start_of(claim.host, elected));
    let mut clue = grants::observe(course, clue, elected);
    clue.from = elected;
    // A grant from before a fault can be logged late.
    let clues = course.with_faults(clue, (elected - course.notice, elected - SLACK), elected);
    requests::observe(course, clues, elected)
}

/// Returns the clues of the leaders that got SIGTERM, and had a successor.
pub(super) fn handovers<'a>(course: &Course<'a>) -> Incident<'a> {
    let of_pair = |pair: &[Reign]| {
        let clue = Clue::new(Harm::Handover, pair[0].host, pair[0].until(), pair[1].from()).beside(pair[1].host);
        let clue = grants::of_end(course, clue, pair[0].from(), pair[1].from());
        course.with_faults(clue, (pair[0].from(), pair[0].ended()), pair[1].from())
    };
    let pairs = course.reigns.windows(2).filter(|pair| pair[0].host != pair[1].host);
    pairs.flat_map(of_pair).collect()
}
