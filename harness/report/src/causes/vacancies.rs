//! Finds the clues in a time without a leader, or without work.
//!
//! Either the lock is still taken, or nobody asks for it, or its holder does not work. A witness tells which.
use super::clue::{Clue, Figure, Harm, Incident, Sign};
use super::course::{Course, SLACK, Times};
use super::{grants, requests};
use splitbrain_analysis::election_locks::{Hold, began};
use splitbrain_core::belief::ReignInterval as Reign;
use splitbrain_core::witness::{LockChange, LockServer};
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos};

/// Returns the clues of an anomaly of the recovery, of the progress or of the standbys.
pub(super) fn incident<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Incident<'a> {
    let time = anomaly.to;
    let mut clues = idleness(course, anomaly).unwrap_or_default();
    if !course.has_lock() || course.sources.holders > 1 || is_between_runs(course, time) {
        return clues;
    }
    let lasts = |hold: &&Hold| began(hold.grant) <= time - course.notice && time - SLACK <= hold.grant.until();
    let hold = course.holds.iter().find(lasts);
    // Without leaders, only the checker knows which of the locks matters.
    let mut grants = course.grants.grants().iter();
    let named = grants.find(|grant| anomaly.evidence.contains(&grant.from().index));
    let blocker = hold.copied().or(named.map(|grant| Hold {
        grant,
        holder: grant.holder,
    }));
    clues.extend(
        blocker
            .and_then(|hold| blockade(course, hold, anomaly))
            .unwrap_or_default(),
    );
    let standbys = match anomaly.guarantee.family() {
        Guarantee::Standbys => anomaly.hosts.get(..1).unwrap_or_default(),
        _ => &course.candidates,
    };
    let last = course.reigns.iter().rfind(|reign| reign.from() < time);
    // The check of the standbys kills a leader whose end the history does not have.
    let is_left_over = |(hold, last): (&Hold, &Reign)| (hold.grant.from().time..time - SLACK).contains(&last.ended());
    let is_slow = |reign: &Reign| reign.from() >= time && is_ready(course, reign.host, time, reign.from());
    // Between two jobs or turns, the lock is free on purpose.
    let is_free = course.sources.leader.is_some() && grants::was_free(course, time);
    // The check of the standbys waits for the whole recovery bound after the end of the history.
    let is_checked = anomaly.guarantee.family() == Guarantee::Standbys;
    for &host in standbys {
        let previous = course.reign_before(host, time);
        let have_all_stepped_down = standbys.iter().all(|host| has_stepped_down(course, *host, time));
        let clue = Clue::new(Harm::Vacancy, host, anomaly.from, time)
            .about(course.holds.first().map_or("", |hold| hold.grant.key()))
            .measure(Figure::Lock, course.notice)
            .measure(Figure::Since, previous.map(|reign| time - reign.ended()))
            .note(Sign::Unready, !is_checked && !is_ready(course, host, time, time))
            .note(Sign::Checked, is_checked)
            .note(Sign::SteppedDown, have_all_stepped_down)
            .note(Sign::HasLed, previous.is_some())
            .note(Sign::LockFree, is_free)
            .note(Sign::LeftOver, hold.zip(last).is_some_and(is_left_over))
            .note(Sign::TakenLater, course.reigns.iter().any(is_slow));
        clues.extend(course.with_faults(clue, (course.start_of(host, time), time), time - course.notice));
    }
    requests::observe(course, clues, time)
}

/// Returns `true` if one process of `host` ran without a fault from the notice time before `time` until `to`.
fn is_ready(course: &Course, host: Name, time: Nanos, to: Nanos) -> bool {
    let from = time - course.notice;
    course.start_of(host, to) < from && course.hits(host, from, to).is_empty()
}

fn has_stepped_down(course: &Course, host: Name, time: Nanos) -> bool {
    let is_of_process = |reign: &&Reign| course.start_of(host, time) <= reign.from();
    let reign = course.reign_before(host, time).filter(is_of_process);
    reign
        .and_then(|reign| course.step_down(reign))
        .is_some_and(|at| at < time)
}

/// Returns `true` if an undisturbed holder had released the lock before `time`, and it was taken again later. A program
/// that takes its lock for each run of a task leaves it free on purpose.
fn is_between_runs(course: &Course, time: Nanos) -> bool {
    let (earlier, later): (Vec<&Hold>, Vec<_>) = course.holds.iter().partition(|hold| began(hold.grant) < time);
    let is_released = |hold: &&Hold| {
        let is_undisturbed = |holder| course.hits(holder, began(hold.grant), hold.grant.until()).is_empty();
        let end = hold.grant.end().map(|(_, event)| event.change);
        end == Some(LockChange::Released) && hold.holder.is_some_and(is_undisturbed)
    };
    !later.is_empty() && earlier.last().is_some_and(is_released)
}

/// Returns the clues of the holder of a lock that the servers showed for the notice time before the end of `anomaly`.
fn blockade<'a>(course: &Course<'a>, Hold { grant, holder }: Hold, anomaly: &Anomaly) -> Option<Incident<'a>> {
    let server = course.grants.witnesses().get(&grant.server)?.last.server;
    // The sessions of other servers have a timeout, which may only be longer than the plan says.
    let is_session = grant.events[0].1.session && matches!(server, LockServer::Postgres | LockServer::MySql);
    let to = anomaly.to.min(grant.confirmed.time);
    let time = anomaly.to - course.notice;
    let works = course.work_of(holder?).iter().any(|at| (time..to).contains(at));
    let clue = Clue::new(Harm::Blockade, holder?, anomaly.from, to)
        .about(grant.key())
        .note(Sign::Session, is_session)
        .note(Sign::KeptWorking, works && course.sources.leader.is_none());
    Some(course.with_faults(clue, (time, time), time))
}

/// Returns the clues of the host that renewed the lock while nobody worked, or else of the one that has worked last.
fn idleness<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Incident<'a>> {
    let time = anomaly.to;
    let (last, worker) = course.last_work(time - SLACK)?;
    let of_holder = |hold: &Hold| {
        let holder = hold.holder?;
        let from = last.max(hold.grant.from().time);
        let renewed = grants::renewals(hold.grant).rfind(|at| *at <= time)?;
        let worked_since = |since: Nanos| course.work_of(holder).iter().any(|at| (since..=time).contains(at));
        let clue = Clue::new(Harm::Idleness, holder, from, renewed)
            .about(hold.grant.key())
            .note(Sign::Renewed, true)
            .note(Sign::Worked, worked_since(began(hold.grant)))
            // A thread of an earlier reign can have died, or the new reign has not started one.
            .note(Sign::HasLed, worked_since(course.start_of(holder, time)));
        let is_idle = from + course.notice <= renewed && time <= renewed + course.lease;
        (is_idle && is_ready(course, holder, renewed, renewed)).then_some(clue)
    };
    if let Some(clue) = course.holds.iter().find_map(of_holder) {
        return Some(vec![clue]);
    }
    // After a further election, the work may also never have begun.
    let reign = course.reign_before(worker, time);
    let leads = reign.is_some_and(|reign| reign.from() <= last && time - SLACK <= reign.ended());
    let has_ended = course.last_work(Nanos::MAX) == Some((last, worker));
    let is_unready = course.start_of(worker, course.end) > last || !is_ready(course, worker, time, time);
    let clue = Clue::new(Harm::Idleness, worker, last, time)
        .note(Sign::Leads, leads)
        .note(Sign::WorkStopped, has_ended)
        .note(Sign::Unready, is_unready);
    let is_its_turn = leads || course.sources.leader.is_none();
    let until = if leads { last + course.lease } else { time };
    (is_its_turn && last <= anomaly.from + course.lease)
        .then(|| course.with_faults(clue, (last, until), time - course.notice))
}
