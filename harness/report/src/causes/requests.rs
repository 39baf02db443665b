//! Finds the clues in the writes that the tap has read.
//!
//! If writes are the only signal, the end of a reign is no step-down, so the clues of [`super::overlaps`] do not apply.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault, Reign, SLACK};
use super::grants;
use splitbrain_core::writes::{WriteEvent, WriteOutcome};
use splitbrain_core::{Action, Anomaly, Epoch, Name, Nanos, Severity};

/// Returns a clue if `host` has acted shortly after a pause or after the loss of its lock, and then stopped.
fn brief(course: &Course, host: Name, other: Name, (from, to): (Nanos, Nanos)) -> Option<Clue> {
    let (fact, since, fault) = match course.hits(host, from - course.notice(), to)[..] {
        [(Effect::Paused, fault)] if fault.duration() >= course.share(50) => (Fact::WroteAfterPause, fault.to, fault),
        [(Effect::LosesLock, fault)] => (Fact::WroteAfterLostLock, fault.from, fault),
        _ => return None,
    };
    let noticed = since + course.notice();
    let goes_on = course
        .work
        .get(&host)?
        .iter()
        .any(|at| (noticed..noticed + course.notice()).contains(at));
    let clue = Clue::new(fact, host).beside(other, to - since).lasting(to - since);
    (!goes_on).then(|| clue.about(&fault.description))
}

/// Returns a clue if two hosts have worked at `time`, although a server that they otherwise ask first has accepted no
/// request of either since its fault. One of them can still have had the lock, unless a whole lease has passed.
pub(super) fn without_server(course: &Course, hosts: [Name; 2], time: Nanos, is_violation: bool) -> Option<Clue> {
    let is_lost = |fault: &Fault, host: Name, server: Name| {
        let own = course.steps.get(&host).into_iter().flatten();
        let (work, others): (Vec<_>, Vec<_>) = own
            .filter(|step| step.to == Some(server))
            .partition(|step| step.is_work);
        let mut accepted = others
            .iter()
            .filter(|step| !step.reads && step.outcome == WriteOutcome::Ok);
        let last = accepted.rfind(|step| step.sent <= time);
        work.is_empty() && last.is_some_and(|step| step.sent <= fault.from)
    };
    let fault = course.faults.iter().find(|fault| {
        let is_down = matches!(
            fault.action,
            Action::Kill { .. } | Action::Pause { .. } | Action::Terminate { .. }
        );
        let since = fault.from + if is_violation { Nanos::ZERO } else { course.lease };
        let mut servers = fault.action.hosts().iter();
        is_down
            && (since..=fault.to + course.notice()).contains(&time)
            && course.effect(fault, hosts[0]) != Some(Effect::LosesServer)
            && servers.any(|server| hosts.iter().all(|host| is_lost(fault, *host, *server)))
    })?;
    let clue = Clue::new(Fact::WorkedWithoutServer, hosts[0]).beside(hosts[1], Nanos::ZERO);
    (hosts[0] != hosts[1]).then(|| clue.lasting(time - fault.from).about(&fault.description))
}

/// Returns the clue of a wrong token or of a late write.
pub(super) fn of_order(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let write_of = |index: &u64| course.run.events.get(*index as usize)?.write();
    let mut writes: Vec<(Name, &WriteEvent)> = anomaly.evidence.iter().map(write_of).collect::<Option<_>>()?;
    writes.sort_by_key(|(_, write)| write.ended);
    let [(other, before), (host, write), ..] = writes[..] else {
        return None;
    };
    let Some((high, token)) = before.token.zip(write.token) else {
        return brief(course, host, other, (write.sent, write.ended));
    };
    let started = course.start_of(host, write.sent);
    let mut all = course.run.events.iter().filter_map(|event| event.write());
    let is_old = all.any(|(own, other)| {
        (own, other.token, &other.key) == (host, write.token, &write.key)
            && (started..before.sent).contains(&other.sent)
    });
    let is_new = |reign: &Reign| reign.host == host && (before.sent..write.sent + SLACK).contains(&reign.from);
    let was_elected = course.reigns.iter().any(is_new) && !(is_old && course.shape.follows_writes());
    let fact = match () {
        () if host == other || token > high => return None,
        () if token == high => Fact::TokenRepeated,
        () if was_elected => Fact::TokenFell,
        () if is_old && anomaly.severity == Severity::Violation => Fact::StaleTokenAccepted,
        () => return None,
    };
    let clue = Clue::new(fact, host).beside(other, Nanos::ZERO);
    Some(clue.about(format!("the token {} after the token {}", token.0, high.0)))
}

/// Returns a clue if `other` began to write during the shutdown of `host`, which nothing else had disturbed.
fn in_shutdown(course: &Course, host: Name, other: Name, anomaly: &Anomaly) -> Option<Clue> {
    let [(Effect::Terminated, fault)] = course.hits(host, anomaly.from - course.notice(), anomaly.to)[..] else {
        return None;
    };
    let began = *course
        .work
        .get(&other)?
        .iter()
        .find(|at| **at + course.notice() > fault.from)?;
    let is_same_process = course.start_of(host, anomaly.to) < fault.from;
    let clue = Clue::new(Fact::RivalLateInShutdown, host).beside(other, anomaly.to - began);
    (is_same_process && fault.from < began && began < anomaly.to).then(|| clue.lasting(began - fault.from))
}

/// Returns the clue of double work in a run whose only signal is writes.
pub(super) fn of_rivals(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let [a, b] = anomaly.hosts[..] else { return None };
    let mut sides = [a, b].map(|host| {
        let started = course.start_of(host, anomaly.from);
        let first = course.work.get(&host).into_iter().flatten().find(|at| **at >= started);
        Reign {
            host,
            epoch: Epoch::NONE,
            from: first.copied().unwrap_or(anomaly.from),
            until: anomaly.to,
            gave_up: None,
            ended: anomaly.to,
        }
    });
    sides.sort_by_key(|side| side.from);
    let [old, new] = &sides;
    let pairs = [(old, new), (new, old)];
    if anomaly.severity == Severity::Hazard {
        return pairs
            .iter()
            .find_map(|(own, other)| brief(course, own.host, other.host, (anomaly.from, anomaly.to)));
    }
    let fact = match course.is_fault_free_until(anomaly.from) {
        true => Fact::TwoWithoutFault,
        false => Fact::KeptWriting,
    };
    let of_grants = grants::of_loss(course, old, new).or_else(|| {
        pairs
            .iter()
            .find_map(|(own, other)| grants::without_grant(course, own, other))
    });
    let of_shutdown = || {
        pairs
            .iter()
            .find_map(|(own, other)| in_shutdown(course, own.host, other.host, anomaly))
    };
    let time = course.double_work().unwrap_or(anomaly.to - anomaly.from);
    of_grants
        .or_else(of_shutdown)
        .or(Some(Clue::new(fact, old.host).beside(new.host, time)))
}
