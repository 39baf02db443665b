//! Finds the clues of members that elect among themselves.
use super::clue::{Clue, Fact};
use super::course::{Course, Fault, Reign, SLACK};
use splitbrain_core::failover::{separates, stops};
use splitbrain_core::{Action, Anomaly, Guarantee, Name, Nanos};

/// Returns `None` if the anomaly shows no fact that is peculiar to members.
pub(super) fn clue(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    use Guarantee::*;
    match anomaly.guarantee.family() {
        Convergence => of_lasting_rivals(course, anomaly),
        Exclusion | StepDown | ExclusiveWork => of_overlap(course, anomaly),
        Quorum => of_minority(course, anomaly),
        Stability => of_disruption(course, anomaly),
        LeaderPerEpoch | ReignPerEpoch => of_repeated_epoch(course, anomaly),
        _ => None,
    }
}

fn lacks_majority(course: &Course, fault: &Fault, host: Name) -> bool {
    let reached = course
        .candidates()
        .filter(|other| !separates(&fault.action, host, *other));
    reached.count() * 2 <= course.candidates().count()
}

/// Returns the reigns of two hosts of `anomaly` at its start, the older one first.
fn rivals<'a>(course: &'a Course, anomaly: &Anomaly) -> Option<(&'a Reign, &'a Reign)> {
    let is_own = |reign: &&Reign| anomaly.hosts.contains(&reign.host) && reign.from <= anomaly.from + SLACK;
    let mut own = course.reigns.iter().rev().filter(is_own);
    let new = own.next()?;
    Some((own.find(|old| old.host != new.host)?, new))
}

/// Returns the fault that has kept the hosts of two reigns apart when the later one began.
fn split<'a>(course: &'a Course, old: &Reign, new: &Reign) -> Option<&'a Fault> {
    course.faults.iter().rfind(|fault| {
        let is_between = separates(&fault.action, new.host, old.host) && fault.action.killed_hosts().is_empty();
        is_between && fault.from <= new.from && new.from <= fault.to + course.notice()
    })
}

/// Returns `true` if `reign` began directly after a restart of a member that had led until its end.
fn is_resumed(course: &Course, reign: &Reign) -> bool {
    let started = course.start_of(reign.host, reign.from);
    let mut earlier = course
        .reigns
        .iter()
        .filter(|own| own.host == reign.host && own.from < reign.from);
    // A new epoch shows an election.
    let has_died =
        |previous: &Reign| previous.from < started && previous.gave_up.is_none() && previous.epoch == reign.epoch;
    reign.from - started < course.notice() && earlier.next_back().is_some_and(has_died)
}

fn of_lasting_rivals(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let (old, new) = rivals(course, anomaly)?;
    let clue = |fact| Clue::new(fact, new.host).beside(old.host, anomaly.to - anomaly.from);
    let is_restart = |at: &Nanos| *at > old.from;
    Some(match split(course, old, new) {
        Some(fault) => clue(Fact::StayedApart)
            .lasting(anomaly.to - fault.to)
            .about(&fault.description),
        None if new.from - old.from <= course.share(50) => clue(Fact::StayedTied).lasting(new.from - old.from),
        None if is_restart(&course.start_of(new.host, new.from)) => clue(Fact::StartedApart),
        None => return None,
    })
}

fn of_overlap(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let (old, new) = rivals(course, anomaly)?;
    let clue = |fact, fault: &Fault| {
        let clue = Clue::new(fact, old.host).beside(new.host, anomaly.to - anomaly.from);
        clue.lasting(old.until.min(fault.to) - fault.from)
            .about(&fault.description)
    };
    if course.plan.lacks_quorum() {
        // A pause or a slow link hides a member as a partition does.
        let hides = |fault: &&Fault| {
            let is_silence = !matches!(fault.action, Action::Clock { .. }) && fault.action.killed_hosts().is_empty();
            is_silence && (fault.from..=fault.to + course.notice()).contains(&new.from)
        };
        return Some(clue(Fact::LedOnBothSides, course.faults.iter().rfind(hides)?));
    }
    let fault = split(course, old, new).filter(|fault| fault.action.cut_links().is_some())?;
    let is_stale = lacks_majority(course, fault, old.host) && !lacks_majority(course, fault, new.host);
    let is_late = old.until.min(fault.to) > new.from + SLACK * 2;
    (course.plan.deploy.quorum == Some(true) && is_stale && is_late).then(|| clue(Fact::LedInMinority, fault))
}

fn of_minority(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let mut own = course.reigns.iter().filter(|reign| anomaly.hosts.contains(&reign.host));
    let reign = own.rfind(|reign| reign.from <= anomaly.from)?;
    let fact = match () {
        () if reign.from < anomaly.from => Fact::LedInMinority,
        () if is_resumed(course, reign) => Fact::ResumedAsMember,
        () => Fact::ElectedInMinority,
    };
    let fault = course.faults.iter().rfind(|fault| fault.from <= anomaly.from)?;
    let clue = Clue::new(fact, reign.host).about(&fault.description);
    Some(clue.lasting(anomaly.to - anomaly.from))
}

/// A cut makes a running member start elections that it cannot win. A restart can do so too.
fn of_disruption(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let fault = course.faults.iter().rfind(|fault| fault.from <= anomaly.from)?;
    let leader = course.reigns.iter().rfind(|reign| reign.from <= fault.from)?;
    let away = course.candidates().find(|host| lacks_majority(course, fault, *host));
    let is_cut = fault.action.cut_links().is_some() && course.plan.deploy.quorum == Some(true);
    let clue = |fact| Clue::new(fact, leader.host).about(&fault.description);
    let is_restarted = |host: Name| host != leader.host && stops(&fault.action, host);
    match away {
        _ if course.plan.deploy.quorum == Some(true) && course.candidates().any(is_restarted) => {
            Some(clue(Fact::DeposedByRestart))
        }
        _ if !is_cut || anomaly.from > fault.to + fault.duration() + course.notice() => None,
        None => Some(clue(Fact::FlappedInCut)),
        Some(host) if host == leader.host => Some(clue(Fact::DeposedByOldLeader)),
        Some(host) => Some(clue(Fact::DeposedByReturn).beside(host, Nanos::ZERO)),
    }
}

/// An epoch returns if a member that knew it has restarted in between.
fn of_repeated_epoch(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let second = course.reigns.iter().rfind(|reign| reign.from <= anomaly.to)?;
    let first = course.reigns.iter().rfind(|reign| reign.from <= anomaly.from)?;
    let is_restart = |fault: &&Fault| {
        let is_stopped = |host: Name| stops(&fault.action, host) && course.start_of(host, second.from) > fault.from;
        first.from < fault.from && fault.action.impairment().is_none() && course.candidates().any(is_stopped)
    };
    let fault = course.faults.iter().rfind(is_restart)?;
    let mut others = course.reigns.iter().filter(|other| other.host != second.host);
    let is_beside = others.any(|other| other.from < second.from && second.from + SLACK < other.until);
    let fact = match first.host == second.host && is_beside && is_resumed(course, second) {
        true => Fact::ResumedAsMember,
        false => Fact::EpochRepeated,
    };
    Some(Clue::new(fact, second.host).about(&fault.description))
}
