//! Finds the clues of hosts that hold no lock: members that elect among themselves, primaries and routers.
use super::clue::{Clue, Figure, Harm, Hit, Incident, Sign};
use super::course::{Course, SLACK, Times};
use splitbrain_analysis::clients::ClientLog;
use splitbrain_analysis::timeline::{Effect, Votes};
use splitbrain_core::belief::ReignInterval as Reign;
use splitbrain_core::clients::OperationKind;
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

fn share_epoch(old: &Reign, new: &Reign) -> bool {
    old.claim.epoch == new.claim.epoch && new.claim.epoch != Epoch::NONE
}

/// Completes the clue of an old leader beside a new one.
pub(super) fn split<'a>(course: &Course<'a>, clue: Clue<'a>, old: &Reign, new: &Reign) -> Incident<'a> {
    let clue = clue.note(Sign::SameEpoch, share_epoch(old, new));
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
            let clue = clue.note(Sign::SameEpoch, share_epoch(old, new));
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
            let clue = about(Harm::RepeatedEpoch, second).beside(first.host);
            let clue = clue.note(Sign::Leads, course.reigns.iter().any(is_beside));
            // A voter can die before the first winner has counted its vote. An earlier death precedes the vote.
            let voted = first.from() - course.share(50) - SLACK;
            let mut clues = with_faults(course, clue, voted, second.from());
            let has_restarted = |hit: Hit| {
                let is_back = |host: &Name| course.start_of(*host, second.from()) > hit.from;
                course
                    .candidates
                    .iter()
                    .any(|host| stops(&hit.fault.action, *host) && is_back(host))
            };
            clues.retain(|clue| clue.hit.is_some_and(|hit| hit.from >= voted && has_restarted(hit)));
            clues
        }
    })
}

/// Returns the clue of an epoch that has fallen in a restart.
pub(super) fn fallen_epoch<'a>(anomaly: &Anomaly) -> Option<Clue<'a>> {
    let host = *anomaly.hosts.first()?;
    Some(Clue::new(Harm::FallenEpoch, host, anomaly.from, anomaly.to))
}

/// Returns the clue of an anomaly of the votes.
pub(super) fn of_votes<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Clue<'a>> {
    let mut votes = Votes::default();
    course.run.events.iter().for_each(|event| votes.apply_event(event));
    let is_evidence = |index| anomaly.evidence.contains(&index);
    let clue = |harm, host| Clue::new(harm, host, anomaly.from, anomaly.to);
    let leaders = course
        .reigns
        .iter()
        .filter(|reign| is_evidence(reign.first_evidence.index));
    let support = |reign: &&Reign| {
        let own = votes.of_epoch(reign.claim.epoch);
        own.filter(|vote| vote.candidate == reign.host && vote.voter != reign.host)
            .count()
    };
    let Some(reign) = leaders.min_by_key(support) else {
        let mut own = votes.all().iter().filter(|vote| is_evidence(vote.at.index));
        let (first, second) = own.next().zip(own.next())?;
        let object = format!(
            "{} in term {}, and then for {} in term {}",
            first.candidate, first.epoch, second.candidate, second.epoch
        );
        let has_restarted = first.death.is_some_and(|death| death < second.at);
        let clue = clue(Harm::SecondVote, first.voter).about(object);
        let clue = clue.note(Sign::SameEpoch, first.epoch == second.epoch);
        return Some(clue.note(Sign::Restarted, has_restarted));
    };
    let last_epoch = course
        .reign_before(reign.host, reign.from())
        .map(|last| last.claim.epoch);
    let old = votes.all().iter().rfind(|vote| {
        (vote.candidate == reign.host && vote.voter != reign.host)
            && (Some(vote.epoch) > last_epoch && vote.epoch < reign.claim.epoch)
            && (reign.from() - course.notice..reign.from()).contains(&vote.at.time)
    });
    let clue = clue(Harm::MissingVotes, reign.host).about(reign.claim.epoch.to_string());
    Some(match old {
        Some(vote) => clue.beside(vote.voter).note(Sign::OldVote, true),
        None => clue,
    })
}

/// Returns the clues of the members that have missed two elections, and have just returned when a vacancy begins.
pub(super) fn laggards<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Incident<'a> {
    let clue = |hit: &Hit<'a>, host: Name| {
        let is_away = course.lacks_majority(hit, host) || stops(&hit.fault.action, host);
        let missed = course
            .reigns
            .iter()
            .filter(|reign| (hit.from..hit.to).contains(&reign.from()));
        let has_taken_part = course
            .reigns
            .iter()
            .any(|reign| (hit.to..anomaly.from).contains(&reign.from()));
        let is_fresh = anomaly.from <= hit.to + course.notice && hit.to + course.notice <= anomaly.to;
        let runs = !course.has_restarted(host, hit.to + SLACK, anomaly.to);
        let clue = Clue::new(Harm::Vacancy, host, anomaly.from, anomaly.to).note(Sign::FellBehind, true);
        (is_away && missed.count() >= 2 && !has_taken_part && is_fresh && runs)
            .then(|| course.with_fault(clue, *hit, anomaly.to))
    };
    let of_fault = |hit| course.candidates.iter().filter_map(move |host| clue(hit, *host));
    course.faults.iter().flat_map(of_fault).collect()
}

/// Returns the clues of the hosts of `anomaly` that answered reads which began while they reached no majority.
pub(super) fn reads<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Incident<'a> {
    let log = ClientLog::from_events(course.run.events);
    let has_answered = |clue: &Clue| {
        let mut own = log
            .successes(OperationKind::Get)
            .filter(|read| log.source(read).server == Some(clue.host));
        let is_in_cut = |hit: Hit| own.any(|read| hit.from + SLACK < read.begin && read.end < hit.to);
        clue.hit.filter(|hit| hit.effect.is_of_network()).is_some_and(is_in_cut)
    };
    let of_host = |host: &Name| {
        let clue = Clue::new(Harm::WrongRead, *host, anomaly.from, anomaly.to);
        with_faults(course, clue, anomaly.from, anomaly.to)
    };
    anomaly.hosts.iter().flat_map(of_host).filter(has_answered).collect()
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
