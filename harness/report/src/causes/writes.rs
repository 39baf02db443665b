//! Finds the clues in writes and rows that are out of order, and in the writes that a database has lost.
use super::clue::{Clue, Figure, Harm, Incident, Sign};
use super::course::{Course, SLACK, Times};
use crate::findings::NumberedAnomaly;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::belief::ReignInterval as Reign;
use splitbrain_core::deploy::WriterRun;
use splitbrain_core::sources::Source;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{Action, Anomaly, Body, Event, Name, Token};
use std::collections::BTreeMap;

/// Turns beyond its reigns that show a writer which goes on. A pause explains one.
const MANY_TURNS: usize = 5;

/// Adds how the token of a write relates to that of the write before it.
fn with_tokens(clue: Clue, tokens: Option<(Token, Token)>) -> Clue {
    let Some((before, own)) = tokens.filter(|(before, own)| own <= before) else {
        return clue;
    };
    clue.about(format!("the token {} after the token {}", own.0, before.0))
        .note(Sign::SameToken, own == before)
        .note(Sign::LowerToken, own < before)
}

/// Returns the clues of an anomaly whose evidence has two writes. The second one did the harm.
pub(super) fn of_order<'a>(course: &Course<'a>, found: &NumberedAnomaly) -> Option<Incident<'a>> {
    let fault = found.checker.parse::<WriteFault>().ok();
    let evidence = course.evidence(found.anomaly).into_iter();
    let mut writes: Vec<_> = evidence.filter_map(Event::write).collect();
    if fault.is_none() {
        writes.sort_by_key(|(_, write)| write.ended);
    }
    let [(rival, before), (host, write), ..] = writes[..] else {
        return None;
    };
    let process = course.start_of(host, write.sent)..before.sent;
    let mut all = course.run.events.iter().filter_map(Event::write);
    let has_old_token = all.any(|(own, other)| {
        (own, other.token, &other.key) == (host, write.token, &write.key) && process.contains(&other.sent)
    });
    // Where only writes show the reigns, the late write itself begins one.
    let reign = course.reign_before(host, write.sent + SLACK);
    let is_new = reign.is_some_and(|reign| reign.from() >= before.sent)
        && !(has_old_token && course.sources.reign == Some(Source::Write));
    let mut clue = Clue::new(Harm::LateWrite, host, write.sent, write.ended)
        .beside(rival)
        .about(&write.kind)
        .measure(Figure::Since, found.anomaly.to - found.anomaly.from)
        .note(Sign::NewReign, is_new && fault.is_none())
        .note(Sign::Held, fault == Some(WriteFault::Late))
        .note(Sign::Retry, fault == Some(WriteFault::LostAnswer));
    clue.protocol = Some(write.protocol);
    if host != rival && fault != Some(WriteFault::LostAnswer) {
        clue = with_tokens(clue, before.token.zip(write.token));
    }
    Some(course.with_faults(clue, (write.sent - course.notice, write.ended), write.ended))
}

/// Returns the incidents in the order of the rows. These have no times.
pub(super) fn of_rows<'a>(course: &Course, anomaly: &Anomaly) -> Vec<Incident<'a>> {
    let mut rows = Vec::<&WriterRun>::new();
    for event in course.run.events {
        if let Body::Effects { runs, .. } = &event.body {
            rows.extend(runs);
        }
    }
    let host_of = |rows: &WriterRun| {
        course
            .candidates
            .iter()
            .copied()
            .find(|host| host.as_str() == rows.writer)
    };
    let surplus = |host: &Name| {
        let turns = rows.chunk_by(|a, b| a.writer == b.writer);
        let turns = turns.filter(|turn| turn[0].writer == host.as_str()).count();
        turns.saturating_sub(course.reigns.iter().filter(|reign| reign.host == *host).count())
    };
    let surplus: BTreeMap<_, _> = course.candidates.iter().map(|host| (*host, surplus(host))).collect();
    let about = |host, rival| Clue::new(Harm::LateWrite, host, anomaly.from, anomaly.to).beside(rival);
    let of_tokens = |pair: &[&WriterRun]| {
        let (rival, host) = host_of(pair[0])
            .zip(host_of(pair[1]))
            .filter(|(rival, host)| rival != host)?;
        let clue = about(host, rival).note(Sign::NewReign, surplus[&host] == 0);
        Some(with_tokens(clue, Some((pair[0].tokens?.1, pair[1].tokens?.0))))
    };
    let overlaps = |pair: &[Reign]| pair[0].until() > pair[1].from() + course.notice;
    let are_apart = course.has_lock() && !course.reigns.windows(2).any(overlaps);
    let of_handover = |pair: &[Reign]| {
        let old = &pair[0];
        let new = &pair[1];
        let turns = *surplus.get(&old.host)?;
        let is_in_time = course.step_down(old).is_some() && old.until() <= new.from() + SLACK;
        let clue = about(old.host, new.host).about(turns.to_string());
        (are_apart && is_in_time && old.host != new.host && turns >= MANY_TURNS)
            .then(|| clue.note(Sign::Alternating, true))
    };
    vec![
        course.reigns.windows(2).filter_map(of_handover).collect(),
        rows.windows(2).filter_map(of_tokens).collect(),
    ]
}

/// Returns the server that has acknowledged the first lost write.
fn loser(course: &Course, anomaly: &Anomaly) -> Option<Name> {
    if let Body::Insert { host, .. } = course.evidence(anomaly).first()?.body {
        return Some(host);
    }
    let leads = |reign: &&Reign| (reign.from()..=reign.ended()).contains(&anomaly.from);
    let leaders: Vec<_> = course.reigns.iter().filter(leads).collect();
    let [leader] = leaders[..] else { return None };
    anomaly.hosts.contains(&leader.host).then_some(leader.host)
}

pub(super) fn of_loss<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Incident<'a>> {
    let host = loser(course, anomaly)?;
    let Anomaly { from, to, .. } = *anomaly;
    let loses_files = |fault: &LoggedFault| match &fault.action {
        Action::Kill { unsynced, .. } => !unsynced.survive_kill(),
        action => fault.damages_files() || (action.impairment().is_some() && !fault.effect().is_of_network()),
    };
    if anomaly.hosts.len() < 2 || course.faults.iter().any(|hit| loses_files(hit.fault)) {
        return None;
    }
    let is_successor = |reign: &&Reign| reign.host != host && from.max(reign.from()) + SLACK < to.min(reign.until());
    let successor = course.reigns.iter().find(is_successor);
    let overlap = successor.map(|new| to - from.max(new.from()));
    let mut clue = Clue::new(Harm::LostWrites, host, from, to).measure(Figure::Overlap, overlap);
    clue.rival = successor.map(|new| new.host);
    Some(course.with_faults(clue, (from, to + SLACK), to))
}
