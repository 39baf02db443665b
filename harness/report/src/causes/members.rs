//! Finds the clues of hosts that hold no lock: members that elect among themselves, primaries and routers.
use super::clue::{Clue, Figure, Harm, Hit, Incident, Sign};
use super::course::{Course, SLACK, Times};
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::belief::ReignInterval as Reign;
use splitbrain_core::failover::stops;
use splitbrain_core::{Anomaly, Epoch, Guarantee, Name, Nanos};

/// Returns `true` if the hosts elect among themselves.
pub(super) fn elect(course: &Course) -> bool {
    course.run.header.guarantee_time_bound(Guarantee::Convergence).is_some()
}

/// Returns `true` if a leader has stepped down while a cut kept it from the majority, and so from any higher term.
pub(super) fn checks_quorum(course: &Course) -> bool {
    let has_checked = |reign: &Reign, cut: &Hit| {
        let is_in_cut = |at| cut.from + SLACK < at && at < cut.to;
        let is_deaf = cut.fault.separates_from_all(reign.host, &course.candidates);
        cut.effect.is_of_network() && is_deaf && course.step_down(reign).is_some_and(is_in_cut)
    };
    let mut reigns = course.reigns.iter();
    reigns.any(|reign| course.faults.iter().any(|cut| has_checked(reign, cut)))
}

/// Returns `clue` once for each fault from `from` to `to`. A fault of any member concerns all of them.
fn with_faults<'a>(course: &Course<'a>, clue: Clue<'a>, from: Nanos, to: Nanos) -> Incident<'a> {
    let is_active = |hit: &&Hit| hit.from <= to && from <= hit.to && hit.fault.is_noticeable(course.run.header);
    let hits = course.faults.iter().rev().filter(is_active);
    hits.map(|hit| course.with_fault(clue.clone(), *hit, clue.to)).collect()
}

/// Completes the clue of an old leader beside a new one.
pub(super) fn split<'a>(course: &Course<'a>, clue: Clue<'a>, old: &Reign, new: &Reign) -> Incident<'a> {
    let has_one_epoch = old.claim.epoch == new.claim.epoch && new.claim.epoch != Epoch::NONE;
    let clue = clue.note(Sign::SameEpoch, has_one_epoch);
    let mut clues = with_faults(course, clue, new.from() - course.notice, new.from());
    let is_of_old = |hit: Hit| hit.effect != Effect::LostProcess || hit.fault.action.hosts().contains(&old.host);
    clues.retain(|clue| clue.hit.is_some_and(is_of_old));
    clues
}

/// Returns the clues of an anomaly of the convergence, of the quorum, of the stability or of the epochs.
pub(super) fn incident<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Incident<'a>> {
    let latest = |time: Nanos, except: Option<Name>| {
        let mut own = course.reigns.iter().filter(|reign| anomaly.hosts.contains(&reign.host));
        own.rfind(|reign| reign.from() <= time && Some(reign.host) != except)
    };
    let about = |harm, reign: &Reign| {
        let previous = course.reign_before(reign.host, reign.from());
        // A new epoch shows an election.
        let has_died = |old: &Reign| course.step_down(old).is_none() && old.claim.epoch == reign.claim.epoch;
        let is_resumed = course.is_resumed(reign) && previous.is_some_and(has_died);
        Clue::new(harm, reign.host, anomaly.from, anomaly.to).note(Sign::Resumed, is_resumed)
    };
    Some(match anomaly.guarantee.family() {
        Guarantee::Convergence => {
            let new = latest(anomaly.from + SLACK, None)?;
            let old = latest(new.from(), Some(new.host))?;
            let clue = about(Harm::LastingSplit, new).beside(old.host);
            let clue = clue.measure(Figure::Age, new.from() - old.from());
            let mut clues = with_faults(course, clue.clone(), new.from() - course.notice, new.from());
            clues.retain(|clue| {
                clue.signs.contains(&Sign::Apart) || clue.hit.is_some_and(|hit| hit.effect == Effect::Pause)
            });
            if clues.is_empty() { vec![clue] } else { clues }
        }
        Guarantee::Quorum => {
            let reign = latest(anomaly.from, None)?;
            let clue = about(Harm::Minority, reign).note(Sign::NewReign, reign.from() == anomaly.from);
            with_faults(course, clue, anomaly.from - course.notice, anomaly.from)
        }
        Guarantee::Stability => vec![disruption(course, anomaly)?],
        _ => {
            let second = latest(anomaly.to, None)?;
            let is_same_epoch = |reign: &&Reign| reign.claim.epoch == second.claim.epoch;
            let first = course.reigns.iter().find(is_same_epoch)?;
            let is_beside = |other: &Reign| other.from() < second.from() && second.from() + SLACK < other.until();
            let clue = about(Harm::RepeatedEpoch, second);
            let clue = clue.note(Sign::Leads, course.reigns.iter().any(is_beside));
            // A voter can restart before the first winner has counted its vote.
            let mut clues = with_faults(course, clue, first.from() - course.notice, second.from());
            let has_restarted = |hit: Hit| {
                let is_back = |host: &Name| course.start_of(*host, second.from()) > hit.from;
                course
                    .candidates
                    .iter()
                    .any(|host| stops(&hit.fault.action, *host) && is_back(host))
            };
            clues.retain(|clue| clue.hit.is_some_and(has_restarted));
            clues
        }
    })
}

/// A cut makes a running member start elections that it cannot win.
fn disruption<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Clue<'a>> {
    let hit = course
        .faults
        .iter()
        .rfind(|hit| hit.from <= anomaly.from && hit.fault.is_noticeable(course.run.header))?;
    let leader = course.reigns.iter().rfind(|reign| reign.from() <= hit.from)?;
    let mut clue = Clue::new(Harm::Disruption, leader.host, anomaly.from, anomaly.to);
    let mut others = course.candidates.iter().copied();
    clue.rival = others.find(|host| *host != leader.host && course.lacks_majority(hit, *host));
    let has_terms = course.plan.deploy.quorum == Some(true);
    (has_terms && anomaly.from <= hit.fault.acts_until() + course.notice)
        .then(|| course.with_fault(clue, *hit, anomaly.to))
}
