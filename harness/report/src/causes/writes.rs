//! Finds the clues in the rows of a resource, and in the writes that a database has lost.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault, SLACK};
use splitbrain_core::deploy::WriterRun;
use splitbrain_core::{Action, Anomaly, Body, Name, Nanos, Severity};

/// Turns beyond its reigns that show a writer which goes on. A pause explains one.
const MANY_TURNS: usize = 5;

/// Returns the clues of an anomaly of the order of the effects.
pub(super) fn of_effects(course: &Course, severity: Severity) -> Vec<Clue> {
    let host_of = |rows: &WriterRun| course.candidates().find(|host| host.as_str() == rows.writer);
    let surplus = |host: Name| {
        let turns = course.rows.chunk_by(|a, b| a.writer == b.writer);
        let turns = turns.filter(|turn| turn[0].writer == host.as_str()).count();
        turns.saturating_sub(course.reigns.iter().filter(|reign| reign.host == host).count())
    };
    let has_rivals = course
        .reigns
        .windows(2)
        .any(|pair| pair[0].until > pair[1].from + course.notice());
    let goes_on = course
        .reigns
        .iter()
        .find(|reign| reign.gave_up.is_some() && surplus(reign.host) >= MANY_TURNS);
    let goes_on = goes_on.filter(|_| !has_rivals && course.has_lock() && course.work.is_empty());
    let mut clues: Vec<_> = goes_on
        .and_then(|reign| {
            let next = course
                .reigns
                .iter()
                .find(|other| other.host != reign.host && other.from > reign.from)?;
            let is_in_time = reign.until <= next.from + SLACK;
            let clue = Clue::new(Fact::WroteAfterStepDown, reign.host).beside(next.host, Nanos::ZERO);
            is_in_time.then(|| clue.about(surplus(reign.host).to_string()))
        })
        .into_iter()
        .collect();
    let of_pair = |pair: &[WriterRun]| {
        let before = pair[0].tokens?.1;
        let after = pair[1].tokens?.0;
        let earlier = host_of(&pair[0])?;
        let host = host_of(&pair[1])?;
        let fact = match () {
            () if earlier == host || after > before => return None,
            () if after == before => Fact::TokenRepeated,
            () if surplus(host) == 0 => Fact::TokenFell,
            () if severity == Severity::Violation => Fact::StaleTokenAccepted,
            () => return None,
        };
        let clue = Clue::new(fact, host).beside(earlier, Nanos::ZERO);
        Some(clue.about(format!("the token {} after the token {}", after.0, before.0)))
    };
    clues.extend(course.rows.windows(2).filter_map(of_pair));
    clues
}

/// Returns the server that has acknowledged the first lost write.
fn loser(course: &Course, anomaly: &Anomaly) -> Option<Name> {
    let first = anomaly
        .evidence
        .first()
        .and_then(|index| course.run.events.get(*index as usize));
    if let Some(Body::Insert { host, .. }) = first.map(|event| &event.body) {
        return Some(*host);
    }
    let mut leaders = course
        .reigns
        .iter()
        .filter(|reign| reign.from <= anomaly.from && anomaly.from <= reign.ended);
    let leader = leaders.next().filter(|_| leaders.next().is_none())?;
    Some(leader.host).filter(|host| anomaly.hosts.contains(host))
}

/// Returns the clue of lost writes.
pub(super) fn of_loss(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let host = loser(course, anomaly)?;
    let from = anomaly.from;
    let to = anomaly.to;
    let loses_files = |fault: &Fault| match &fault.action {
        Action::Kill { unsynced, .. } => !unsynced.survive_kill(),
        action => {
            matches!(action, Action::Disk { .. })
                || action
                    .impairment()
                    .is_some_and(|impairment| !impairment.is_of_network())
        }
    };
    if anomaly.hosts.len() < 2 || course.faults.iter().any(loses_files) {
        return None;
    }
    let clue = |fact, fault: &Fault| Clue::new(fact, host).lasting(to - from).about(&fault.description);
    let is_isolation = |fault: &&Fault| {
        fault.from + SLACK < to && from < fault.to && Course::cuts_off(fault, host, course.candidates())
    };
    let hits = course.hits(host, from, to + SLACK);
    let isolation = course.faults.iter().find(is_isolation);
    let own = |wanted| {
        hits.iter()
            .find(|(effect, _)| *effect == wanted)
            .map(|(_, fault)| *fault)
    };
    let successor = course
        .reigns
        .iter()
        .find(|reign| reign.host != host && from.max(reign.from) + SLACK < to.min(reign.until));
    match (successor, isolation.or(own(Effect::LosesProcess))) {
        (Some(new), Some(fault)) => {
            Some(clue(Fact::WroteBesideSuccessor, fault).beside(new.host, to - from.max(new.from)))
        }
        // A system that promises these writes may lose them in many other ways.
        (None, _) => isolation
            .or(own(Effect::Killed).filter(|_| anomaly.severity == Severity::Hazard))
            .map(|fault| clue(Fact::LostUnreplicated, fault)),
        _ => None,
    }
}
