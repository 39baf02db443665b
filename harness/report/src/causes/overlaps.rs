//! Finds the clues in a time with two leaders.
//!
//! Either the later host had no right to lead (an *intrusion*), or the earlier one stayed too long. In the second case,
//! the moment of its step-down relative to the fault tells what it was waiting for.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault, Reign, SLACK};
use super::grants;
use super::sequence::has_race_before;
use splitbrain_analysis::election_locks::NEAR;
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Action, Anomaly, Epoch, Guarantee, Name, Nanos, Severity};

/// Fewest work lines after a step-down that show more than the end of one unit of work.
const LATE_LINES: usize = 2;

/// Returns the clues of an anomaly of work, of exclusion or of a step-down.
pub(super) fn clues(course: &Course, anomaly: &Anomaly) -> Vec<Clue> {
    let own = || course.reigns.iter().filter(|reign| anomaly.hosts.contains(&reign.host));
    let mut clues: Vec<_> = own().filter_map(|reign| late_work(course, reign, anomaly)).collect();
    if course.shape.holders() > 1 {
        clues.extend(of_holders(course, anomaly));
        return clues;
    }
    for old in own().filter(|old| old.from <= anomaly.to && anomaly.from <= old.ended) {
        let is_rival = |new: &&Reign| new.host != old.host && old.from <= new.from && new.from < old.until;
        let Some(new) = course.reigns.iter().find(is_rival) else {
            continue;
        };
        let clue = match course.has_lock() {
            true => grants::of_loss(course, old, new)
                .or_else(|| intrusion(course, new, old).or_else(|| intrusion(course, old, new)))
                .or_else(|| grants::without_grant(course, new, old).or_else(|| grants::without_grant(course, old, new)))
                .or_else(|| long_wait(course, new, old).or_else(|| long_wait(course, old, new)))
                .or_else(|| race(course, old, new))
                .or_else(|| overstay(course, old, new)),
            false => without_lock(course, old, new),
        };
        let wait = clue.as_ref().and_then(|clue| retransmission(course, old, new, clue));
        clues.extend(clue.into_iter().chain(wait));
    }
    if clues.is_empty() && course.has_lock() {
        clues.extend(
            anomaly
                .hosts
                .iter()
                .find_map(|host| unelected_work(course, *host, anomaly)),
        );
    }
    // Without a line for the election, an old leader that resumes its work looks like a new one.
    if let [host, other] = anomaly.hosts[..]
        && clues.is_empty()
        && (anomaly.guarantee.family(), anomaly.severity) == (Guarantee::ExclusiveWork, Severity::Violation)
        && !course.shows_elections()
        && course.faults.iter().any(|fault| fault.from < anomaly.from)
    {
        clues.push(Clue::new(Fact::KeptWriting, host).beside(other, Nanos::ZERO));
    }
    clues
}

/// Returns a further clue if a leader that has led through a silence waited for one request all the time.
///
/// TCP doubles the pause between its retransmissions, so this request arrives up to the length of the silence after its
/// end. A leader with a timeout sends a new request, and learns of its loss within a lease.
fn retransmission(course: &Course, old: &Reign, new: &Reign, clue: &Clue) -> Option<Clue> {
    let stopped = old.gave_up.filter(|_| clue.fact == Fact::LedThroughSilence)?;
    let [(Effect::Silence, fault)] = course.hits(old.host, new.from, stopped)[..] else {
        return None;
    };
    let late = old.until - fault.to;
    (course.notice() < late && late <= fault.duration() + course.lease).then(|| Clue {
        fact: Fact::AwaitedRetransmission,
        late,
        ..clue.clone()
    })
}

/// Returns a clue if `host` worked beside the leader, without an election and without a grant.
fn unelected_work(course: &Course, host: Name, anomaly: &Anomaly) -> Option<Clue> {
    let times = course.work.get(&host)?.iter().copied();
    // A write has the time of its sending.
    let mut times = times.filter(|at| (anomaly.from - SLACK..=anomaly.to).contains(at));
    let from = times.next()?;
    let last = times.next_back();
    let until = last.unwrap_or(from + NEAR);
    let work = Reign {
        host,
        epoch: Epoch::NONE,
        from,
        until,
        gave_up: None,
        ended: until,
    };
    let mut leaders = course
        .reigns
        .iter()
        .filter(|reign| reign.host != host && reign.from <= from);
    let clue = grants::without_grant(course, &work, leaders.next_back()?)?;
    let fact = last.map_or(Fact::WorkedOnceWithoutGrant, |_| clue.fact);
    Some(Clue { fact, ..clue })
}

fn late_work(course: &Course, reign: &Reign, anomaly: &Anomaly) -> Option<Clue> {
    let host = reign.host;
    let stopped = reign.gave_up?;
    let elections = course.reigns.iter().map(|next| (next.host, next.from));
    let beginnings = elections.chain(course.starts.iter().copied());
    let next = beginnings
        .filter(|(own, at)| *own == host && *at >= stopped)
        .map(|(_, at)| at)
        .min();
    // A leader can work shortly before it shows its election, and a late line can be from before the step-down.
    let signal = course.plan.deploy.judged_signal()?;
    let lag = SLACK
        .max(signal.line_delay() * 2)
        .max(signal.interval.unwrap_or_default() * 2);
    let from = stopped + lag;
    let to = next.map_or(course.end, |next| next - lag);
    let late: Vec<_> = course
        .work
        .get(&host)?
        .iter()
        .filter(|at| from < **at && **at < to)
        .collect();
    let last = **late.last().filter(|_| late.len() >= LATE_LINES)?;
    let other = *anomaly.hosts.iter().find(|other| **other != host)?;
    let clue = match course.double_work() {
        Some(time) => Clue::new(Fact::WorkedAfterStepDown, host).lasting(time),
        None => Clue::new(Fact::WorkedLate, host),
    };
    (anomaly.from <= last && stopped <= anomaly.to).then(|| clue.beside(other, last - stopped))
}

/// Returns a clue if the circumstances of the election of `claim` show that no server has granted it.
fn intrusion(course: &Course, claim: &Reign, other: &Reign) -> Option<Clue> {
    let clue = |fact| Clue::new(fact, claim.host).beside(other.host, course.overlap(claim, other));
    let hits = course.hits(claim.host, claim.from - course.notice(), claim.from);
    let active = || hits.iter().filter(|(_, fault)| claim.from <= fault.to);
    // A grant from before the fault can be logged late.
    let was_paused = hits.iter().any(|(effect, _)| *effect == Effect::Paused);
    let is_cut_off = |(effect, fault): &&(Effect, &Fault)| {
        matches!(effect, Effect::Silence | Effect::Errors) && fault.from + SLACK < claim.from && !was_paused
    };
    if let Some((_, fault)) = active().find(is_cut_off) {
        // An old leader that starts during the fault may also have resumed its role.
        let has_led = course
            .reigns
            .iter()
            .any(|reign| reign.host == claim.host && reign.from < claim.from);
        if has_led && course.start_of(claim.host, claim.from) + SLACK * 2 > claim.from {
            return None;
        }
        let clue = clue(Fact::ClaimedWithoutServer).lasting(claim.from - fault.from);
        return Some(clue.about(&fault.description));
    }
    let is_healthy = |(_, fault): &(Effect, &Fault)| fault.to <= other.from;
    if other.from > claim.from || !course.hits(other.host, other.from, claim.from).iter().all(is_healthy) {
        return None;
    }
    if has_lapsed_lease(course) {
        return None;
    } else if let Some((_, fault)) = active().find(|(effect, _)| *effect == Effect::ClockAhead) {
        return Some(clue(Fact::ClaimedWithClockAhead).about(&fault.description));
    }
    let started = course.start_of(claim.host, claim.from);
    let previous = course
        .reigns
        .iter()
        .rfind(|reign| reign.host == claim.host && reign.from < claim.from)?;
    // If the other host steps down soon, the claim may have taken the lock from it.
    let lasts = claim.until.min(other.until) - claim.from > course.notice();
    if previous.from < started {
        let is_at_start = claim.from - started < course.notice();
        let is_shown = course.shows_elections() && !may_have_lapsed(course, other, claim.from);
        let lacks_grant = lasts || grants::without_grant(course, claim, other).is_some();
        return (lacks_grant && is_at_start && is_shown)
            .then(|| clue(Fact::ClaimedAfterRestart).lasting(claim.from - started));
    }
    // Only a sampled status shows the return of an old leader as a new reign.
    course
        .plan
        .deploy
        .judged_signal()
        .filter(|signal| signal.is_sampled())?;
    let is_over = |(effect, fault): &&(Effect, &Fault)| {
        matches!(effect, Effect::Paused | Effect::Silence | Effect::Errors) && fault.from <= previous.ended
    };
    let (_, fault) = hits.iter().rfind(is_over).filter(|_| lasts)?;
    Some(
        clue(Fact::IgnoredRival)
            .lasting(claim.until - fault.to)
            .about(&fault.description),
    )
}

/// Returns a clue if the servers had accepted no request of the host of `claim` since a silence that outlasted its
/// lease, and no fault had affected the reign of `other`.
fn long_wait(course: &Course, claim: &Reign, other: &Reign) -> Option<Clue> {
    let mut changes = course.steps.get(&claim.host)?.iter().filter(|step| !step.reads);
    let last = changes.rfind(|step| step.sent <= claim.from && step.outcome == WriteOutcome::Ok)?;
    let is_long = |(effect, fault): &(Effect, &Fault)| {
        matches!(effect, Effect::Silence | Effect::Paused) && last.sent < fault.from && fault.duration() > course.lease
    };
    let hits = course.hits(claim.host, last.sent, claim.from);
    let (_, fault) = hits.into_iter().find(is_long)?;
    let mut of_other = course
        .hits(other.host, other.from, other.from.max(claim.from))
        .into_iter();
    let clue = Clue::new(Fact::ClaimedAfterLongWait, claim.host).beside(other.host, course.overlap(claim, other));
    (fault.to <= claim.from + SLACK && of_other.all(|(_, fault)| fault.to <= other.from + SLACK))
        .then(|| clue.lasting(claim.from - last.sent).about(&fault.description))
}

/// Returns a clue if two hosts that reached the servers took a free lock at once. A program that ignores its lock has
/// neither an earlier reign without a rival, nor requests that show the race.
fn race(course: &Course, old: &Reign, new: &Reign) -> Option<Clue> {
    let since = old.from - course.notice();
    let mut earlier = course.reigns.iter().filter(|reign| reign.from < old.from);
    let is_alone = |reign: &Reign| {
        let mut others = course.reigns.iter().filter(|other| other.host != reign.host);
        others.all(|other| other.until < reign.from || reign.until < other.from)
    };
    let was_elected_fairly = |reign: &Reign| {
        let mut hits = course.hits(reign.host, since, new.from).into_iter();
        hits.all(|(effect, fault)| effect == Effect::Silence && fault.to <= old.from)
    };
    let has_kept_apart = earlier.clone().next().is_some() && earlier.all(is_alone);
    let is_race = course.is_at_once(old.from, new.from) && was_elected_fairly(old) && was_elected_fairly(new);
    let clue = Clue::new(Fact::ElectedAtOnce, old.host).beside(new.host, course.overlap(old, new));
    // The loser of a race steps down at its next renewal.
    (is_race
        && (has_kept_apart || has_race_before(course, new.from + SLACK))
        && course.overlap(old, new) <= course.notice())
    .then(|| clue.lasting(new.from - old.from))
}

/// Returns `true` if a standby got the lock one lease after the leader, and no fault had affected either. A leader that
/// seems healthy may then have no lock.
fn has_lapsed_lease(course: &Course) -> bool {
    course
        .reigns
        .iter()
        .zip(course.reigns.iter().skip(1))
        .any(|(old, new)| {
            let is_fault_free =
                |host| course.start_of(host, new.from) < old.from && course.hits(host, old.from, new.from).is_empty();
            let is_one_lease = (course.share(80)..=course.share(150)).contains(&(new.from - old.from));
            is_one_lease && new.from < old.until && is_fault_free(old.host) && is_fault_free(new.host)
        })
}

/// Returns `true` if `reign` is older than a lease at `time`, and nothing shows that leaders renew their locks.
fn may_have_lapsed(course: &Course, reign: &Reign, time: Nanos) -> bool {
    let kept_standby_out = |own: &Reign| {
        let end = (own.from + course.share(150)).min(time);
        let is_ready = |host: Name| {
            let since = end - course.share(50);
            course.start_of(host, end) < since && course.hits(host, since, end).is_empty()
        };
        (own.from == reign.from || own.from + course.share(150) <= own.until.min(time))
            && course
                .reigns
                .iter()
                .all(|reign| reign.from <= own.from || end <= reign.from)
            && course.candidates().any(|host| host != own.host && is_ready(host))
    };
    course.locks.is_empty() && time - reign.from >= course.share(80) && !course.reigns.iter().any(kept_standby_out)
}

/// Explains too many holders of a semaphore, if a fault has hit exactly one of those that the newest one found.
fn of_holders(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let mut own = course
        .reigns
        .iter()
        .filter(|reign| anomaly.hosts.contains(&reign.host) && anomaly.from <= reign.ended);
    let new = own.clone().rfind(|reign| reign.from <= anomaly.from + SLACK)?;
    let is_hit = |reign: &&Reign| !course.hits(reign.host, new.from - course.notice(), new.from).is_empty();
    let old = own.find(is_hit)?;
    let is_only = !own.any(|reign| reign.from <= new.from && is_hit(&reign));
    let is_first = course.reigns.iter().filter(|reign| reign.from < new.from).count() == course.shape.holders();
    (is_only && is_first && old.from < new.from && course.has_lock()).then(|| overstay(course, old, new))?
}

/// Returns `true` if a reign may have begun without a grant. Its end then tells nothing about renewals and deadlines.
fn is_doubtful(course: &Course, reign: &Reign) -> bool {
    let started = course.start_of(reign.host, reign.from);
    let mut earlier = course.reigns.iter().filter(|other| other.from < reign.from);
    !course.hits(reign.host, reign.from, reign.from).is_empty()
        || earlier.any(|other| match other.host == reign.host {
            true => other.from < started && reign.from - started < course.notice(),
            false => other.until > reign.from + SLACK && course.shape.holders() == 1,
        })
}

/// Explains why `old` still led after the election of `new`.
fn overstay(course: &Course, old: &Reign, new: &Reign) -> Option<Clue> {
    let mut work = course.work.get(&old.host).into_iter().flatten();
    let last_work = work.rfind(|at| (old.from..=old.ended).contains(at));
    let clue = |fact| Clue {
        is_idle: last_work.is_some_and(|at| *at < new.from),
        has_ended: old.gave_up.is_some(),
        ..Clue::new(fact, old.host).beside(new.host, course.overlap(old, new))
    };
    if is_doubtful(course, old) {
        return Some(clue(Fact::Overstayed));
    }
    let mut hits = course.hits(old.host, old.from.max(new.from - course.notice()), new.from);
    hits.retain(|(effect, _)| *effect != Effect::Killed);
    let find = |wanted: &[Effect]| hits.iter().rfind(|(effect, _)| wanted.contains(effect)).copied();
    let Some((_, last)) = hits.last() else {
        return undisturbed(course, old, new).map(|(fact, time)| clue(fact).lasting(time));
    };
    let (fact, time, fault) = if let Some((_, fault)) = find(&[Effect::Terminated]) {
        match new.from - fault.from {
            time if time < course.share(50) => (Fact::RivalEarlyInShutdown, time, fault),
            time => (Fact::RivalLateInShutdown, time, fault),
        }
    } else if let Some((_, fault)) = find(&[Effect::LosesProcess]) {
        (Fact::LedWithoutProcess, old.until - fault.from, fault)
    } else if let Some(time) = time_in_contact(course, old, new).filter(|_| find(&[Effect::ClockBack]).is_none()) {
        let fact = match () {
            () if has_stopped_asking(course, old, last) => Fact::RequestsEnded,
            // Work alone does not show what its replica believes.
            () if course.shows_elections() => Fact::IgnoredRival,
            () => Fact::KeptWriting,
        };
        (fact, time, *last)
    } else if let Some((_, fault)) = find(&[Effect::ClockBack]) {
        match is_within_lease(course, old, fault) {
            true => (Fact::Overstayed, Nanos::ZERO, fault),
            false => (Fact::LateWithClockBack, old.until - fault.from, fault),
        }
    } else if let [(effect, fault)] = hits[..] {
        let (fact, time) = after_one_fault(course, old, new, effect, fault);
        (fact, time, fault)
    } else {
        (Fact::Overstayed, Nanos::ZERO, *last)
    };
    Some(clue(fact).lasting(time).about(&fault.description))
}

/// Returns `true` if `old` has repeated a request until `fault` killed the servers, and has then sent nothing but work.
/// After a kill, no request can still wait for its answer.
fn has_stopped_asking(course: &Course, old: &Reign, fault: &Fault) -> bool {
    let own = course.steps.get(&old.host).into_iter().flatten();
    let own = own.filter(|step| !step.is_work && (old.from + SLACK..old.until).contains(&step.sent));
    let last = own.map(|step| step.sent).max();
    let is_kill = matches!(fault.action, Action::Kill { .. }) && !fault.action.hosts().contains(&old.host);
    is_kill && last.is_some_and(|last| (fault.from - course.lease..fault.to).contains(&last))
}

/// Returns how long `old` led beside `new` while it ran and reached the servers, if it never stepped down, and if no
/// retransmission of TCP can have been pending for so long.
fn time_in_contact(course: &Course, old: &Reign, new: &Reign) -> Option<Nanos> {
    let mut contact = new.from;
    let mut wait = course.notice();
    for (effect, fault) in course.hits(old.host, new.from - course.notice(), old.until) {
        match effect {
            Effect::Killed | Effect::LosesLock | Effect::ClockAhead => continue,
            Effect::Silence | Effect::DeadConnections => wait = wait.max(fault.duration()),
            _ => {}
        }
        contact = contact.max(fault.to);
    }
    (old.gave_up.is_none() && old.until > contact + wait).then(|| old.until - contact)
}

/// A leader that has stopped within its lease after a fault is not late: its successor is early.
fn is_within_lease(course: &Course, old: &Reign, fault: &Fault) -> bool {
    old.gave_up.is_some() && old.until - fault.from < course.share(75)
}

fn after_one_fault(course: &Course, old: &Reign, new: &Reign, effect: Effect, fault: &Fault) -> (Fact, Nanos) {
    let in_contact = |since: Nanos, brief| match (old.gave_up, old.until - since) {
        (Some(_), time) if time <= course.notice() => (brief, time),
        (Some(_), time) => (Fact::LateInContact, time),
        (None, time) => (Fact::Overstayed, time),
    };
    let is_far_beyond = old.until > fault.from + course.lease * 2 + SLACK;
    let is_cut = matches!(effect, Effect::Silence | Effect::DeadConnections | Effect::Errors);
    match effect {
        Effect::Paused if fault.duration() >= course.share(50) => in_contact(fault.to, Fact::BrieflyAfterPause),
        Effect::LosesLock => in_contact(new.from, Fact::BrieflyAfterLostLock),
        _ if !is_cut || fault.duration() < course.lease => (Fact::Overstayed, Nanos::ZERO),
        // A deadline that is only late can outlast a short fault too.
        _ if old.ended >= fault.to && fault.duration() < course.lease * 2 && !is_far_beyond => {
            (Fact::Overstayed, Nanos::ZERO)
        }
        Effect::Errors if old.ended >= fault.to => (Fact::LedThroughErrors, fault.duration()),
        _ if old.ended >= fault.to => (Fact::LedThroughSilence, fault.duration()),
        // A new connection reaches the servers, so the leader may have waited for their refusal.
        Effect::DeadConnections => (Fact::Overstayed, Nanos::ZERO),
        _ if old.gave_up.is_none() || is_within_lease(course, old, fault) => (Fact::Overstayed, Nanos::ZERO),
        Effect::Errors => (Fact::LateInErrors, old.until - fault.from),
        _ => (Fact::LateInSilence, old.until - fault.from),
    }
}

/// Explains a rival of a leader that no fault has affected.
fn undisturbed(course: &Course, old: &Reign, new: &Reign) -> Option<(Fact, Nanos)> {
    let held = new.from - old.from;
    let since = new.from - course.share(75);
    let is_one_lease = course.share(80) <= held && held <= course.share(150);
    if course.is_fault_free_until(new.from) {
        return Some((
            if is_one_lease {
                Fact::OutlivedLease
            } else {
                Fact::TwoWithoutFault
            },
            held,
        ));
    }
    let is_shutdown = |fault: &&Fault| {
        let is_terminated = |host: Name| course.effect(fault, host) == Some(Effect::Terminated);
        since <= fault.from && fault.from <= new.from && course.candidates().any(is_terminated)
    };
    let has_lapsed = is_one_lease && course.locks.is_empty();
    let shutdown = course.faults.iter().find(is_shutdown).filter(|_| !has_lapsed)?;
    Some((Fact::RivalAfterOtherShutdown, new.from - shutdown.from))
}

/// Explains two primaries, or two holders of an address.
fn without_lock(course: &Course, old: &Reign, new: &Reign) -> Option<Clue> {
    let clue = |fact, fault: &Fault| {
        let clue = Clue::new(fact, old.host).beside(new.host, course.overlap(old, new));
        clue.lasting(old.until - fault.from).about(&fault.description)
    };
    let hits = course.hits(old.host, new.from, new.from);
    let is_lasting = |(effect, _): &&(Effect, &Fault)| *effect == Effect::LosesProcess && old.until - new.from > SLACK;
    if let Some((_, fault)) = hits.iter().find(is_lasting) {
        return Some(clue(Fact::LedWithoutProcess, fault));
    }
    let mut active = course
        .faults
        .iter()
        .filter(|fault| fault.from <= new.from && new.from <= fault.to);
    let cut = active.find(|fault| Course::cuts_off(fault, old.host, [new.host].into_iter()))?;
    let is_vrrp = super::terms::stack(course.run).contains("keepalived");
    is_vrrp.then(|| clue(Fact::TwoRouters, cut))
}
