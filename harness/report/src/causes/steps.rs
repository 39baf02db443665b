//! Finds the clues in the requests that the faults of steps have caught.
//!
//! A step is blamed only for harm that begins with the end of its disturbance, and that it can have done. Harm during a
//! hold is that of any silent connection.
use super::clue::{Clue, Fact};
use super::course::{Course, SLACK};
use splitbrain_analysis::steps::{StepCatch, second_change};
use splitbrain_core::steps::{Disturbance, StepEvent};
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Anomaly, FaultKind, Guarantee, Name, Nanos};
use std::collections::BTreeSet;

/// Returns the request on which `request` rests: the latest read of its object, or else the one directly before it.
pub(super) fn predecessor<'a>(course: &'a Course, host: Name, request: &StepEvent) -> Option<&'a StepEvent> {
    let own = course.steps.get(&host)?;
    let before = own[..own.partition_point(|step| step.sent < request.sent)].iter().rev();
    let recent = before.take_while(|step| request.sent <= step.sent + course.share(10) && step.step != request.step);
    let mut recent = recent.filter(|step| !step.is_work);
    let check = recent
        .clone()
        .find(|step| step.reads && step.object() == request.object());
    check.or_else(|| recent.next())
}

fn middle(anomaly: &Anomaly) -> Nanos {
    anomaly.from + Nanos((anomaly.to - anomaly.from).0 / 2)
}

/// Returns the latest change of `host` up to `request` on an object for which the others still asked at the end.
fn kept_lock<'a>(course: &'a Course, host: Name, request: &StepEvent, anomaly: &Anomaly) -> Option<&'a StepEvent> {
    let asked = course
        .steps
        .values()
        .flatten()
        .filter(|step| step.sent >= middle(anomaly));
    let asked: BTreeSet<_> = asked.map(StepEvent::object).collect();
    let own = course.steps.get(&host)?.iter().filter(|step| step.sent <= request.sent);
    let mut changes =
        own.filter(|step| !step.reads && !step.is_work && !step.is_commit() && step.outcome == WriteOutcome::Ok);
    changes.rfind(|change| asked.contains(change.object()))
}

/// Returns `true` if the object of `request` can decide who leads: some replica has read it, or was refused on it.
fn is_contested(course: &Course, request: &StepEvent) -> bool {
    let mut all = course.steps.values().flatten();
    all.any(|step| step.object() == request.object() && !step.may_change())
}

/// Returns the change that has followed such a request at an earlier time.
fn missing_change<'a>(course: &'a Course, request: &StepEvent) -> Option<&'a StepEvent> {
    let pairs = course.steps.values().flat_map(|own| own.windows(2));
    pairs
        .filter(|pair| pair[0].step == request.step)
        .find_map(|pair| second_change(pair, course.share(5)))
}

/// Returns `None` for an anomaly that no disturbance explains.
pub(super) fn clue(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    course
        .caught_steps
        .0
        .values()
        .find_map(|catch| of_catch(course, catch, anomaly))
}

fn of_catch(course: &Course, catch: &StepCatch, anomaly: &Anomaly) -> Option<Clue> {
    use Guarantee::*;
    let (host, caught, request) = catch.caught.as_ref()?;
    let released = catch.released?.time;
    let is_own = anomaly.hosts.contains(host);
    let rival = catch.passed.map(|(rival, _)| rival);
    // The turn of a rival can wait for the rows of the held one.
    let other = anomaly.hosts.iter().copied().find(|other| other != host);
    let rival = rival.or(other.filter(|_| course.shape.is_turns()));
    let is_vacancy = matches!(anomaly.guarantee.family(), Recovery | Progress) && caught.time <= anomaly.to;
    let soon = released - SLACK..=released + course.lease;
    // The first run of a job can be older than the hold.
    let follows = match anomaly.guarantee.family() {
        Exclusion | StepDown | ExclusiveWork | ExactlyOnce if !course.shape.has_leaders() => {
            is_own && soon.contains(&anomaly.to)
        }
        Exclusion | StepDown | ExclusiveWork => soon.contains(&anomaly.from),
        ExactlyOnce => soon.contains(&anomaly.to),
        _ => false,
    };
    let is_ended = catch.fault.stop().is_some_and(|kind| kind != FaultKind::Pause);
    // Such a lock stays, whatever its holder assumes.
    let has_lasting_lock = course
        .locks
        .iter()
        .flat_map(|lock| &lock.holds)
        .any(|hold| hold.grant.events[0].1.permanent);
    let before = predecessor(course, *host, request);
    let lacks_release = has_lasting_lock && before.is_none_or(|earlier| earlier.object() != request.object());
    let is_in_lock = is_ended && (catch.fault.then.is_some() || course.shape.is_once() || lacks_release);
    let second = missing_change(course, request).filter(|_| is_vacancy && is_ended && course.shape.has_leaders());
    if let Some(second) = second.filter(|_| catch.fault.then.is_some()) {
        return Some(Clue {
            protocol: Some(request.protocol),
            earlier: request.step.clone(),
            ..Clue::new(Fact::CrashedBetweenSteps, *host).about(&second.step)
        });
    }
    let lock = kept_lock(course, *host, request, anomaly).filter(|_| is_vacancy && is_in_lock);
    let earlier = lock.or(before);
    let is_refused = request.outcome == WriteOutcome::Fail;
    // A replica that works without leading has not taken the answer for a lease.
    let mut reigns = course.reigns.iter().filter(|reign| reign.host == *host);
    let claims = !course.shape.has_leaders() || reigns.any(|reign| reign.gave_up.unwrap_or(reign.ended) > released);
    // Replicas that fail at each start refuse what the crash has left, unless they give up after their own claims.
    let is_claimed = |lock: &StepEvent| {
        let mut later = course
            .steps
            .values()
            .flatten()
            .filter(|step| step.sent >= middle(anomaly));
        later.any(|step| step.step == lock.step && step.outcome == WriteOutcome::Fail)
    };
    let keep_failing =
        course.starts.iter().any(|(_, start)| *start >= middle(anomaly)) && !lock.is_some_and(is_claimed);
    // Such as a heartbeat. Its sender has waited as in any silence.
    let is_beside_lock = course.shape.has_leaders()
        && !request.is_work
        && before.is_some_and(|earlier| earlier.object() != request.object())
        && !is_contested(course, request);
    let fact = match catch.fault.disturbance {
        _ if lock.is_some() && !keep_failing && !super::grants::all_expire(course) => Fact::CrashedInLock,
        _ if catch.fault.then.is_some() => return None,
        // With a free lock, the crash has left nothing that keeps a standby from leading.
        Disturbance::Crash if course.shape.has_leaders() && super::grants::was_free(course, anomaly.to) => return None,
        Disturbance::Crash if is_vacancy && earlier?.may_change() => Fact::CrashedBetweenSteps,
        Disturbance::NoAnswer if request.reads => (follows && is_own).then_some(Fact::WentOnWithoutAnswer)?,
        Disturbance::NoAnswer if (is_vacancy && !has_lasting_lock) || (follows && is_own) => Fact::HarmedByLostAnswer,
        _ if !follows || is_refused || rival.is_none() || (is_own && catch.is_held_work(course.lease)) => return None,
        Disturbance::LateAnswer if is_own && request.reads => Fact::ActedOnOldRead,
        // A rival that passes well within the lease shows another mistake.
        Disturbance::LateAnswer if released - caught.time < course.share(50) => return None,
        Disturbance::LateAnswer if is_own && claims => Fact::ActedOnLateAnswer,
        Disturbance::LateRequest if is_beside_lock => return None,
        Disturbance::LateRequest if earlier?.reads && !request.reads => Fact::ActedOnOldCheck,
        Disturbance::LateRequest if !request.reads => Fact::CameAfterRival,
        _ => return None,
    };
    Some(Clue {
        other: rival.filter(|rival| rival != host),
        protocol: Some(request.protocol),
        earlier: earlier.map(|earlier| earlier.step.clone()).unwrap_or_default(),
        ..Clue::new(fact, *host)
            .lasting(released - caught.time)
            .about(&request.step)
    })
}
