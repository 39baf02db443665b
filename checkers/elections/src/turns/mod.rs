//! Checks the turns of a lock without a leader: one at a time, and none much earlier than its period.
//!
//! [`overlaps`] finds the turns that overlap, and [`lost_locks`] their only excuse.
//!
//! **Period.** A turn is early if less than half of the period has certainly passed since the previous one. If a fault
//! has delayed a replica by as much, or broken off the previous turn, the early one may be late work, or a retry. After
//! a late turn, it may catch up with a fixed rate.

mod lost_locks;
mod overlaps;

use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::admits;
use crate::facts::fact;
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use crate::table::Kind;
use lost_locks::LostLocks;
use splitbrain_analysis::activity::{KeyTurns, Turn};
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::timeline::Impact;
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Guarantee, Nanos, Validity, Verdict};

pub(crate) const ALONE: CheckerInfo = CheckerInfo {
    name: Guarantee::ExclusiveWork.name(),
    about: "no two turns overlap",
    applies: |_| true,
    new: || Box::new(AtEnd(alone)),
};

pub(crate) const PERIOD: CheckerInfo = CheckerInfo {
    name: Guarantee::Period.name(),
    about: "no turn comes after less than half of the period",
    applies: |header| header.plan.deploy.period.is_some(),
    new: || Box::new(AtEnd(period)),
};

fn turns_of(state: &State) -> impl Iterator<Item = KeyTurns<'_>> {
    let logs = state.activity.turns.iter();
    logs.flat_map(|log| log.turns(&state.caught_steps, &state.grants))
}

fn of_key(key: &str, title: String) -> String {
    if key.is_empty() {
        title
    } else {
        format!("key {key}: {title}")
    }
}

fn tell_end(turn @ Turn { host, end, .. }: &Turn) -> String {
    match end.is_line {
        _ if turn.outcome() == WriteOutcome::Info => {
            format!(
                "{host} ran {}, and no answer shows its outcome (#{}).",
                end.text, end.at.index
            )
        }
        true => format!("{host} logged '{}' (#{}).", end.text, end.at.index),
        false => format!("{host} ran {}, and it was accepted (#{}).", end.text, end.at.index),
    }
}

fn alone(state: &State) -> Verdict {
    let deploy = &state.header.plan.deploy;
    let locks = LostLocks::of(state);
    let mut found = overlaps::Found::default();
    let mut judged = 0;
    for KeyTurns { key, turns, .. } in turns_of(state).filter(|own| own.has_begins) {
        judged += turns.iter().filter(|turn| turn.outcome() == WriteOutcome::Ok).count() as u64;
        found.search(key, &turns, &locks, state);
    }
    // An invariant judges the turns that the run causes with its load, but none of those that it only observes.
    let is_judged_by_data = !deploy.invariants.is_empty() && (deploy.load.is_some() || state.sources.start().is_none());
    let has_other_checks = deploy.period.is_some() || state.sources.job.is_some() || is_judged_by_data;
    let why = match deploy.begin_pattern() {
        _ if judged > 0 => {
            let broken = found.proven;
            let summary = format!(
                "{broken} of {} overlapped with another one",
                count(judged, "turn", "turns")
            );
            let mut verdict = Verdict::new(ALONE.name, summary, found.anomalies);
            if verdict.validity != Validity::Invalid
                && let Some(doubt) = found.doubt
            {
                verdict.validity = Validity::Unknown;
                verdict.summary = doubt;
            }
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

/// Returns a fault that is large enough to explain that `next` follows `first` too soon by `earliness`.
fn disturbance<'a>(first: &Turn, next: &Turn, earliness: Nanos, state: &'a State) -> Option<&'a LoggedFault> {
    let from = first.end.earliest;
    let period = state.header.plan.deploy.period.unwrap_or_default();
    let explains = |Impact { fault, .. }: &Impact| {
        // A replica that starts again must wait for its turn, unless the kill has broken off its previous one.
        let is_restart = fault.kills() && !fault.action.hosts().iter().any(|host| state.impacts().is_server(*host));
        let breaks_off = from <= fault.to && fault.action.hosts().contains(&first.host);
        fault.size() >= earliness && admits(state, Guarantee::Period, fault) && (!is_restart || breaks_off)
    };
    // Each replica takes its turns alone, so a link between two of them is on no path.
    let impacts = |replica| state.impacts().on(&[replica], from - period, next.end.latest);
    Some(state.observed_hosts().flat_map(impacts).find(explains)?.fault)
}

fn period(state: &State) -> Verdict {
    let period = state.header.plan.deploy.period.unwrap_or_default();
    let mut early = Vec::new();
    let mut gaps = 0;
    let mut of_one_host = 0;
    for KeyTurns { key, mut turns, .. } in turns_of(state) {
        turns.retain(|turn| turn.is_beat && turn.outcome() == WriteOutcome::Ok);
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
            let host = next.host;
            let other = first.host;
            let title = format!("{host} took its turn at most {gap} after that of {other}, but the period is {period}");
            let story = vec![tell_end(first), tell_end(next)];
            let evidence = [first.end.at, next.end.at];
            let found = fact(Guarantee::Period, of_key(key, title), story, &evidence, &[host, other]);
            of_one_host += u64::from(host == other);
            let found = if catches_up {
                found.of_kind(Kind::CatchUp)
            } else {
                found
            };
            early.push(found.judge_caused_by(disturbance(first, next, Nanos(period.0 / 2) - gap, state), state));
        }
    }
    if gaps == 0 {
        return Verdict::unknown(
            PERIOD.name,
            "fewer than two turns took place: increase the plan's time-limit".into(),
        );
    } else if of_one_host * 3 > gaps {
        let why = format!(
            "one replica often follows its own turn after less than half of {period}: correct period, or let the \
             pattern match once in each turn"
        );
        return Verdict::unknown(PERIOD.name, why);
    }
    let summary = format!("{} of {} came too early", early.len(), count(gaps + 1, "turn", "turns"));
    Verdict::new(PERIOD.name, summary, early)
}
