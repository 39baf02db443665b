//! Observes the requests that the tap has read, and those that the trials of steps have disturbed.
//!
//! A step is blamed only for harm that begins with the end of its disturbance. Harm during a hold is that of any silent
//! connection.
use super::clue::{Clue, Figure, Harm, Incident, Sign};
use super::course::{Course, SLACK, Times};
use super::grants;
use splitbrain_analysis::steps::CaughtRequest;
use splitbrain_analysis::steps::{StepCatch, second_change};
use splitbrain_core::sources::Cadence;
use splitbrain_core::steps::StepEvent;
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Anomaly, FaultKind, Guarantee, Name, Nanos};

/// Returns `true` for an accepted change that is no work, such as the claim, the renewal or the release of a lock.
pub(super) fn is_claim(step: &StepEvent) -> bool {
    !step.reads && !step.is_work && step.outcome == WriteOutcome::Ok
}

/// Returns the request on which `request` rests: the latest read of its object, or else the one directly before it.
pub(super) fn predecessor<'a>(course: &'a Course, host: Name, request: &StepEvent) -> Option<&'a StepEvent> {
    let own = course.steps_of(host);
    let before = own[..own.partition_point(|step| step.sent < request.sent)].iter().rev();
    let recent = before.take_while(|step| request.sent <= step.sent + course.share(10) && step.step != request.step);
    let mut recent = recent.filter(|step| !step.is_work);
    let check = recent
        .clone()
        .find(|step| step.reads && step.object() == request.object());
    check.or_else(|| recent.next())
}

/// A read of one host, and its next request on the same object.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub host: Name,
    pub read: &'a StepEvent,
    pub change: &'a StepEvent,
}

/// Returns the latest two attempts before `time` that have read one object before either has changed it.
pub(super) fn race_before<'a>(course: &'a Course, time: Nanos, for_work: bool) -> Vec<Attempt<'a>> {
    let mut attempts = Vec::new();
    for (&host, own) in &course.steps {
        let position = |time| own.partition_point(|step| step.sent < time);
        let recent = &own[position(time - course.notice)..position(time)];
        for (n, read) in recent.iter().enumerate().filter(|(_, step)| step.reads) {
            let next = recent[n + 1..].iter().find(|step| step.object() == read.object());
            let is_change = |step: &&StepEvent| !step.reads && step.is_work == for_work;
            let change = next.filter(|step| is_change(step) && step.sent <= read.sent + course.share(20));
            attempts.extend(change.map(|change| Attempt { host, read, change }));
        }
    }
    let is_race = |[a, b]: &[Attempt; 2]| {
        let has_overlap = a.read.sent.max(b.read.sent) < a.change.ended.min(b.change.ended);
        a.host < b.host && a.change.step == b.change.step && has_overlap
    };
    let pairs = attempts.iter().flat_map(|a| attempts.iter().map(|b| [*a, *b]));
    let last = pairs.filter(is_race).max_by_key(|[a, _]| a.read.sent);
    last.into_iter().flatten().collect()
}

/// Adds what the host of each clue has sent to the servers behind its fault, up to `time`. A server that receives the
/// work proves nothing, because the work can be the claim.
pub(super) fn observe<'a>(course: &Course, clues: Incident<'a>, time: Nanos) -> Incident<'a> {
    let complete = |clue: Clue<'a>| {
        let Some(hit) = clue.hit else { return clue };
        let targets = hit.fault.action.hosts();
        let is_on_servers = !targets.is_empty() && !targets.contains(&clue.host);
        let is_behind = |step: &&StepEvent| !is_on_servers || step.to.is_some_and(|server| targets.contains(&server));
        let own = course.steps_of(clue.host).iter().filter(is_behind);
        let receives_work = is_on_servers && own.clone().any(|step| step.is_work);
        let mut own = own.filter(|step| !step.is_work && step.sent <= time);
        let asks = |from, to| own.clone().any(|step| (from..to).contains(&step.sent));
        let clue = clue
            .note(Sign::Asked, asks(hit.from - course.lease, hit.from))
            .note(Sign::AskedAgain, asks(hit.to, time));
        let last = own.rfind(|step| is_claim(step));
        let is_unconfirmed = !receives_work && last.is_some_and(|step| step.sent <= hit.from);
        clue.note(Sign::Unconfirmed, is_unconfirmed)
    };
    clues.into_iter().map(complete).collect()
}

/// Returns `true` if the last request of `host` before `time` was answered just then, after more than a lease. A
/// request that the client has given up is answered too, but a later one has then overtaken or repeated it.
pub(super) fn has_waited(course: &Course, host: Name, time: Nanos) -> bool {
    let own = course.steps_of(host).iter().filter(|step| !step.is_work);
    let Some(step) = own.clone().rfind(|step| step.sent + SLACK < time) else {
        return false;
    };
    let is_just_then = (time - SLACK..time + SLACK).contains(&step.ended);
    let mut later = own.filter(|other| step.sent < other.sent);
    let is_given_up = later.any(|other| other.ended < step.ended || (other.step == step.step && other.ended < time));
    step.outcome != WriteOutcome::Info && is_just_then && !is_given_up && step.ended - step.sent > course.lease
}

/// Returns the clues of the disturbed requests that `anomaly` has followed.
pub(super) fn of_trials<'a>(course: &Course, anomaly: &Anomaly) -> Incident<'a> {
    let catches = course.caught_steps.0.values();
    catches.filter_map(|catch| of_catch(course, catch, anomaly)).collect()
}

fn of_catch<'a>(course: &Course, catch: &StepCatch, anomaly: &Anomaly) -> Option<Clue<'a>> {
    use Guarantee::*;
    let CaughtRequest {
        host,
        at: caught,
        step: request,
    } = catch.caught.as_ref()?;
    let released = catch.released?.time;
    let is_involved = anomaly.hosts.contains(host);
    let soon = released - SLACK..=released + course.lease;
    let has_leaders = course.sources.leader.is_some();
    let harm = match anomaly.guarantee.family() {
        Recovery | Progress if caught.time <= anomaly.to => Harm::VacancyAfterStep,
        Exclusion | StepDown | ExclusiveWork if has_leaders && soon.contains(&anomaly.from) => Harm::OverlapAfterStep,
        // The first run of a job can be older than the hold.
        ExactlyOnce if has_leaders && soon.contains(&anomaly.to) => Harm::OverlapAfterStep,
        ExclusiveWork | ExactlyOnce if !has_leaders && is_involved && soon.contains(&anomaly.to) => {
            Harm::OverlapAfterStep
        }
        _ => return None,
    };
    let before = predecessor(course, *host, request);
    let is_after_other_object = before.is_some_and(|earlier| earlier.object() != request.object());
    let mut all = course.steps.values().flatten();
    let is_contested = all.any(|step| step.object() == request.object() && !step.may_change());
    let reign = course.reign_before(*host, course.end);
    let is_beside_lock = has_leaders && !request.is_work && is_after_other_object && !is_contested;
    let leads = !has_leaders || reign.is_some_and(|reign| reign.ended() > released);
    let is_permanent = course.holds.iter().any(|hold| hold.grant.events[0].1.permanent);
    let mut clue = Clue::new(harm, *host, caught.time, released)
        .about(&request.step)
        .measure(Figure::Overlap, anomaly.to - released)
        .note(Sign::Involved, is_involved)
        .note(Sign::Reads, request.reads)
        .note(Sign::Refused, request.outcome == WriteOutcome::Fail)
        .note(Sign::AfterRead, before.is_some_and(|earlier| earlier.reads))
        .note(Sign::AfterChange, before.is_some_and(StepEvent::may_change))
        .note(Sign::HeldWork, is_involved && catch.is_held_work(course.lease))
        .note(Sign::BesideLock, is_beside_lock)
        .note(Sign::Leads, leads)
        .note(Sign::StoppedInLock, catch.fault.then.is_some())
        .note(Sign::Permanent, is_permanent)
        .note(Sign::LockFree, grants::was_free(course, anomaly.to));
    // The turn of a rival can wait for the rows of the held one.
    let waiting = anomaly
        .hosts
        .iter()
        .find(|other| *other != host && course.sources.turn.is_some());
    let passed = catch.passed.map(|(rival, _)| rival).filter(|rival| rival != host);
    clue.rival = passed.or(waiting.copied());
    clue.disturbance = Some(catch.fault.disturbance);
    clue.protocol = Some(request.protocol);
    clue.earlier = before.map(|earlier| earlier.step.clone()).unwrap_or_default();
    if catch.fault.stop().is_some_and(|kind| kind != FaultKind::Pause) {
        clue = after_crash(course, clue, request, anomaly);
    }
    Some(clue)
}

/// Adds what a host that died at `request` has left behind.
fn after_crash<'a>(course: &Course, mut clue: Clue<'a>, request: &StepEvent, anomaly: &Anomaly) -> Clue<'a> {
    let pairs = course.steps.values().flat_map(|own| own.windows(2));
    let mut like_request = pairs.filter(|pair| pair[0].step == request.step);
    let second = like_request.find_map(|pair| second_change(pair, course.share(5)));
    clue.later = second.map(|step| step.step.clone()).unwrap_or_default();
    let middle = anomaly.from + Nanos((anomaly.to - anomaly.from).0 / 2);
    let asked: Vec<_> = course
        .steps
        .values()
        .flatten()
        .filter(|step| step.sent >= middle)
        .collect();
    let is_wanted = |change: &&StepEvent| asked.iter().any(|step| step.object() == change.object());
    let own = course
        .steps_of(clue.host)
        .iter()
        .filter(|step| step.sent <= request.sent);
    let claim = own.filter(|step| is_claim(step) && !step.is_commit()).rfind(is_wanted);
    // Replicas that fail at each start refuse what the crash has left, unless they give up after their own claims.
    let keep_failing = course
        .candidates
        .iter()
        .any(|host| course.start_of(*host, course.end) >= middle);
    let is_refused = |claim: &StepEvent| {
        let mut attempts = asked.iter().filter(|step| step.step == claim.step);
        attempts.any(|step| step.outcome == WriteOutcome::Fail)
    };
    // A request that directly follows the claim may be its second half.
    let is_in_lock = clue.signs.contains(&Sign::StoppedInLock)
        || course.sources.cadence == Cadence::Once
        || (clue.signs.contains(&Sign::Permanent) && claim.is_some_and(|claim| claim.step != clue.earlier));
    let kept = claim.filter(|claim| is_in_lock && (!keep_failing || is_refused(claim)));
    if let Some(claim) = kept {
        clue.earlier.clone_from(&claim.step);
    }
    clue.note(Sign::BeforeChange, second.is_some() && course.sources.leader.is_some())
        .note(Sign::KeptClaim, kept.is_some())
}
