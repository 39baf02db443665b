//! Checks the turns of a lock without a leader: one at a time, and none much earlier than its period.
//!
//! **Overlap.** Two turns overlap if each certainly began before the other one took effect. A write without a known
//! begin counts as a whole turn. A refused write harms nobody, so optimistic locking passes.
//!
//! No lease protects a turn that a fault has delayed for most of this lease. Such an overlap is a limit.
//!
//! A write in a transaction takes effect with its commit. Until then, it can block the writes of other replicas, so
//! any fault can delay any turn. After a fault, an overlap that only a commit proves is therefore a limit too.
//!
//! **Period.** A turn is early if less than half of the period has certainly passed since the previous one. If a fault
//! has delayed a replica or broken off the previous turn, the early one may be late work, or a retry. After a late
//! turn, it may catch up with a fixed rate.

use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::{is_of_network, notice_time, touches};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::activity::{Mark, Turn};
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::model::OwnGuarantee;
use splitbrain_core::{FaultKind, Guarantee, Name, Nanos, Verdict};

pub(crate) const ALONE: CheckerInfo = CheckerInfo {
    name: Guarantee::ExclusiveWork.name(),
    about: "no two turns overlap",
    applies: |header| header.plan.shape.is_turns(),
    new: || Box::new(AtEnd(alone)),
};

pub(crate) const PERIOD: CheckerInfo = CheckerInfo {
    name: OwnGuarantee::Period.name(),
    about: "no turn comes after less than half of the period",
    applies: |header| header.plan.deploy.period.is_some(),
    new: || Box::new(AtEnd(period)),
};

/// Returns the turns of each key that had an effect, and whether their overlaps can be judged.
fn turns_of(state: &State) -> impl Iterator<Item = (&str, Vec<Turn>, bool)> {
    let logs = state.activity.turns.iter();
    (logs.flat_map(|log| log.turns(&state.caught_steps, &state.grants))).map(|(key, mut turns, is_judged)| {
        turns.retain(|turn| turn.has_effect);
        (key, turns, is_judged)
    })
}

fn of_key(key: &str, title: String) -> String {
    if key.is_empty() {
        title
    } else {
        format!("key {key}: {title}")
    }
}

fn tell_begin(host: Name, begin: &Mark, state: &State) -> String {
    let (text, index) = (&begin.text, begin.at.index);
    match state.header.plan.deploy.begin_pattern() {
        None => format!("{host} got the lock '{text}' (#{index})."),
        Some(_) if begin.is_line => format!("{host} began its turn with the line '{text}' (#{index})."),
        Some(_) => format!(
            "{host} began its turn with {text}, which was answered by {:#} (#{index}).",
            begin.latest
        ),
    }
}

fn tell_end(Turn { host, end, .. }: &Turn) -> String {
    match end.is_line {
        true => format!("{host} logged '{}' (#{}).", end.text, end.at.index),
        false => format!("{host} ran {}, and it was accepted (#{}).", end.text, end.at.index),
    }
}

/// Returns the faults that can have held up `host` at some time from `from` to `to`.
fn delays(host: Name, from: Nanos, to: Nanos, state: &State) -> impl Iterator<Item = &LoggedFault> {
    state.fault_log.faults().iter().filter(move |fault| {
        let hits_other = !fault.action.hosts().contains(&host);
        let stops = matches!(fault.kind, FaultKind::Kill | FaultKind::Terminate);
        let slows = is_of_network(&fault.action) || matches!(fault.kind, FaultKind::Pause | FaultKind::Cpu);
        (slows || (stops && hits_other)) && fault.is_active_in(from, to) && touches(state, fault, &[host])
    })
}

/// Returns `true` if a fault can have made `turn` outlast its lease. The lock was taken after the previous turn of the
/// host. The holds of steps and the pauses of a replica have their own rules.
fn is_long(turn: &Turn, all: &[Turn], state: &State) -> bool {
    let earlier = all[..all.partition_point(|it| it.end.earliest < turn.end.earliest)].iter();
    let mut earlier = earlier.rev().filter(|it| it.host == turn.host);
    if turn.begin.is_none() && state.header.plan.deploy.begin_pattern().is_some() {
        // This is a further write of an earlier turn.
        earlier.find(|it| it.begin.is_some());
    }
    let since = earlier.next();
    let (from, to) = (since.map_or(Nanos::ZERO, |it| it.end.earliest), turn.end.latest);
    let is_cause = |fault: &LoggedFault| {
        let is_own_pause = fault.kind == FaultKind::Pause && fault.action.hosts().contains(&turn.host);
        fault.action.step_fault().is_none()
            && !is_own_pause
            && to <= fault.to + (fault.to - fault.from) + notice_time(state)
    };
    (to - from) * 5 > state.header.failure_timeout() * 3 && delays(turn.host, from, to, state).any(is_cause)
}

/// Returns the overlap of `turn` with one whose end is not later.
fn overlap(key: &str, turn: &Turn, all: &[Turn], state: &State) -> Option<Fact> {
    let (begin, end) = (turn.begin.as_ref()?, &turn.end);
    let later = all[all.partition_point(|it| it.end.earliest <= begin.latest)..].iter();
    let other = later.take_while(|it| it.end.earliest <= end.earliest).find(|it| {
        let began = it.begin.as_ref().map_or(Nanos::MAX, |begin| begin.latest);
        it.host != turn.host && began.min(it.end.latest) < end.earliest
    })?;
    let (host, rival) = (turn.host, other.host);
    let title = match end.is_line {
        true => format!("{rival} worked during a turn of {host}"),
        false => format!(
            "{rival} ran {} during a turn of {host}, and both writes were accepted",
            other.end.text
        ),
    };
    let mut story = vec![tell_begin(host, begin, state)];
    story.extend(other.begin.iter().map(|begin| tell_begin(rival, begin, state)));
    story.extend([tell_end(other), tell_end(turn)]);
    let marks = [begin, &other.end, end].into_iter().chain(&other.begin);
    let evidence = Vec::from_iter(marks.map(|mark| mark.at));
    let kind = match [turn, other].iter().any(|it| is_long(it, all, state)) {
        true => Kind::LongTurn,
        false => Kind::BrokenTurn,
    };
    let found = fact(
        Guarantee::ExclusiveWork,
        of_key(key, title),
        story,
        &evidence,
        &[host, rival],
    );
    Some(
        found
            .of_kind(kind)
            .lasting(begin.latest, end.latest.max(other.end.latest)),
    )
}

/// Returns the overlaps of turns that last until their commits.
fn overlaps_until_commit(key: &str, mut turns: Vec<Turn>, state: &State) -> Vec<Fact> {
    for turn in &mut turns {
        turn.end.earliest = turn.end.earliest.max(turn.commit.unwrap_or_default());
    }
    turns.sort_by_key(|turn| turn.end.earliest);
    let overlaps = turns.iter().filter_map(|turn| {
        let found = overlap(key, turn, &turns, state)?;
        let is_calm = state.fault_log.faults().iter().all(|it| it.from > turn.end.latest);
        Some(if is_calm { found } else { found.of_kind(Kind::LongTurn) })
    });
    overlaps.collect()
}

fn alone(state: &State) -> Verdict {
    let (mut findings, mut judged, deploy) = (Findings::default(), 0, &state.header.plan.deploy);
    for (key, turns, _) in turns_of(state).filter(|(.., is_judged)| *is_judged) {
        judged += turns.len() as u64;
        let mut overlaps = Vec::from_iter(turns.iter().filter_map(|turn| overlap(key, turn, &turns, state)));
        if overlaps.is_empty() {
            overlaps = overlaps_until_commit(key, turns, state);
        }
        overlaps.into_iter().for_each(|found| findings.add(found));
    }
    let has_other_checks = deploy.period.is_some() || !deploy.invariants.is_empty() || state.shape.has_jobs();
    let why = match deploy.begin_pattern() {
        _ if judged > 0 => {
            let broken = findings.anomaly_count();
            let summary = format!(
                "{broken} of {} overlapped with another one",
                count(judged, "turn", "turns")
            );
            let mut verdict = findings.verdict(ALONE.name, state, summary);
            verdict.measurements = vec![
                figure("turns", judged as f64, ""),
                figure("broken turns", broken as f64, ""),
            ];
            return verdict;
        }
        Some(pattern) => {
            format!("no request and no line before a write matched begins = '{pattern}': correct the pattern")
        }
        None if has_other_checks => return Verdict::not_applicable(ALONE.name, "nothing shows where a turn begins"),
        None => "nothing shows where a turn begins, so the run could not fail: add begins to the table observe".into(),
    };
    state.no_evidence_verdict(ALONE.name, Guarantee::ExclusiveWork, &why)
}

/// Returns `true` if a fault explains that `next` follows `first` soon.
fn is_disturbed(first: &Turn, next: &Turn, period: Nanos, state: &State) -> bool {
    let (from, to) = (first.end.earliest, next.end.latest);
    let breaks_off = |fault: &LoggedFault| match fault.kind {
        FaultKind::Clock => fault.is_active_in(from - period, to),
        _ => fault.is_active_in(from, to) && touches(state, fault, &[first.host]),
    };
    let mut replicas = state.header.hosts.iter().filter(|it| it.accepts_operations);
    replicas.any(|it| delays(it.name, from - period, to, state).next().is_some())
        || state.fault_log.faults().iter().any(breaks_off)
}

fn period(state: &State) -> Verdict {
    let period = state.header.plan.deploy.period.unwrap_or_default();
    let (mut findings, mut gaps, mut of_one_host) = (Findings::default(), 0, 0);
    for (key, mut turns, _) in turns_of(state) {
        turns.retain(|turn| turn.is_beat);
        let mut lateness = Nanos::ZERO;
        for (first, next) in turns.iter().zip(turns.iter().skip(1)) {
            gaps += 1;
            let gap = next.end.latest.max(first.end.latest) - first.end.earliest;
            let catches_up = (gap + lateness) * 2 >= period;
            // The usual jitter must not add up.
            let carried = if gap < period { lateness } else { Nanos::ZERO };
            lateness = (gap + carried).max(period) - period;
            if gap * 2 >= period {
                continue;
            }
            let (host, other) = (next.host, first.host);
            let title = format!("{host} took its turn at most {gap} after that of {other}, but the period is {period}");
            let (story, evidence) = (vec![tell_end(first), tell_end(next)], [first.end.at, next.end.at]);
            let found = fact(
                OwnGuarantee::Period,
                of_key(key, title),
                story,
                &evidence,
                &[host, other],
            );
            of_one_host += u64::from(host == other);
            findings.add(match catches_up || is_disturbed(first, next, period, state) {
                true => found.of_kind(Kind::DisturbedTurn),
                false => found,
            });
        }
    }
    if gaps == 0 {
        return Verdict::unknown(
            PERIOD.name,
            "fewer than two turns took place: increase --time-limit".into(),
        );
    } else if of_one_host * 3 > gaps {
        let why = format!(
            "one replica often follows its own turn after less than half of {period}: correct period, or let the \
             pattern match once in each turn"
        );
        return Verdict::unknown(PERIOD.name, why);
    }
    let summary = format!(
        "{} of {} came too early",
        findings.anomaly_count(),
        count(gaps + 1, "turn", "turns")
    );
    findings.verdict(PERIOD.name, state, summary)
}
