//! Judges each key of a run on its own, and merges the verdicts of each checker.
//!
//! The checkers know nothing about keys. They read the history of one key ([`KeyedHistory`]). A merged verdict has the
//! anomalies of all keys, and the summary of the worst one. Its counts are sums, and its other figures are those of
//! the worst key.
//!
//! A key needs a leader after the faults if the plan lists it, or if the keys of the run are lasting
//! (`Holders::required_keys`). An unlisted key that was given up far from any fault may have
//! been deleted, so the lack of its leader is unknown.
use crate::excuses::notice_time;
use crate::figures::RATES;
use crate::findings::count;
use crate::lock_promises;
use crate::state::State;
use splitbrain_analysis::keys::KeyedHistory;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::sources::too_many_keys;
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Severity, Validity, Verdict};
use std::collections::BTreeSet;

/// Number of further keys that an anomaly names.
const NAMED_KEYS: usize = 5;
/// Fewest rows in which two writers can interleave.
pub(crate) const MIN_ROWS: u64 = 3;

/// How the verdicts of the keys make the verdict of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The checker is unknown only if a key shows too little, such as no work. Other keys can make up for this.
    AnyKey,
    EveryKey,
    /// Every key that needs a leader counts.
    RequiredKeys,
}

/// Replaces `verdicts`, which have judged whether hosts lead any key. `judge` must return the verdicts of the same
/// checkers for one key, in the same order.
pub(crate) fn merge<'a>(
    history: &KeyedHistory,
    state: &State,
    verdicts: impl Iterator<Item = (Scope, &'a mut Verdict)>,
    judge: impl Fn(&str) -> Vec<Verdict>,
) {
    let mut tallies: Vec<_> = verdicts
        .map(|(scope, of_run)| (scope, of_run, Tally::default()))
        .collect();
    if history.has_too_many_keys() {
        for (_, of_run, _) in tallies {
            *of_run = Verdict::unknown(&of_run.checker, too_many_keys());
        }
        return;
    }
    let required: BTreeSet<_> = history.holders().required_keys().collect();
    for key in history.keys() {
        let events = &history.changes_of(key);
        let may_be_deleted = !history.holders().is_declared(key) && was_given_up_without_fault(events, state);
        let mut of_key = judge(key);
        if of_key.iter().any(|verdict| !verdict.anomalies.is_empty()) {
            add_key_to_evidence(&mut of_key, &history.positions_of(key));
        }
        for ((scope, _, tally), verdict) in tallies.iter_mut().zip(of_key) {
            let is_unknown = verdict.validity == Validity::Unknown;
            match scope {
                Scope::RequiredKeys if !required.contains(key) => {}
                Scope::RequiredKeys if may_be_deleted && verdict.validity == Validity::Invalid => {
                    let why = "its last leader gave it up without a fault: if it must have a leader, list it in keys \
                               of [deploy], and otherwise list the other keys";
                    tally.add(key, Verdict::unknown(&verdict.checker, why.to_string()));
                }
                Scope::AnyKey if is_unknown => tally.skip(key, verdict),
                _ if is_unknown && has_few_effects(&verdict, events) => tally.skip(key, verdict),
                _ => tally.add(key, verdict),
            }
        }
    }
    for (_, of_run, tally) in tallies {
        *of_run = tally
            .finish()
            .unwrap_or_else(|| without_required_keys(of_run, history, state));
    }
}

fn was_given_up_without_fault(events: &[&Event], state: &State) -> bool {
    let is_change = |event: &&&Event| matches!(event.body, Body::Elected { .. } | Body::Deposed { .. });
    events.iter().rfind(is_change).is_some_and(|last| {
        let mut faults = state.fault_log.faults().iter();
        let is_fault_free = !faults.any(|fault| fault.is_active_in(last.time - notice_time(state) * 2, last.time));
        matches!(last.body, Body::Deposed { .. }) && is_fault_free
    })
}

fn has_few_effects(verdict: &Verdict, events: &[&Event]) -> bool {
    let rows = events.iter().map(|event| match &event.body {
        Body::Effects { runs, .. } => runs.iter().map(|run| run.rows).sum(),
        _ => 0,
    });
    verdict.checker == Guarantee::OrderedEffects.name() && rows.sum::<u64>() < MIN_ROWS
}

/// Returns the verdict of a checker of liveness if no key needs a leader. Then some key must be taken again.
fn without_required_keys(of_run: &Verdict, history: &KeyedHistory, state: &State) -> Verdict {
    let healed = state.phases.get(&RunPhase::Recovery).map(|at| at.time);
    match history.holders().last_election() {
        _ if of_run.checker != Guarantee::Recovery.name() => Verdict::not_applicable(
            &of_run.checker,
            "the keys are taken and released, and need no lasting leader",
        ),
        last if last < healed && of_run.validity < Validity::Unknown => {
            let why = "a host kept a key, but no key was taken after all faults were healed";
            state.no_evidence_verdict(&of_run.checker, Guarantee::Recovery, why)
        }
        _ => of_run.clone(),
    }
}

/// The verdicts of one checker for the keys so far.
#[derive(Default)]
struct Tally {
    /// The first of the worst verdicts, and the number of keys with this result.
    worst: Option<(Verdict, u64)>,
    judged: u64,
    /// The first verdict that lacked evidence, and the number of such keys.
    skipped: Option<(Verdict, u64)>,
    anomalies: Vec<(String, Anomaly)>,
    total: u64,
    affected: Vec<(Severity, String)>,
    figures: Vec<Measurement>,
}

fn with_key(key: &str, text: &str) -> String {
    format!("key {key}: {text}")
}

impl Tally {
    fn skip(&mut self, key: &str, mut verdict: Verdict) {
        verdict.summary = with_key(key, &verdict.summary);
        self.skipped.get_or_insert((verdict, 0)).1 += 1;
    }

    fn add(&mut self, key: &str, mut verdict: Verdict) {
        self.judged += 1;
        self.total += verdict.total_anomalies;
        self.affected
            .extend(verdict.anomalies.first().map(|first| (first.severity, key.to_string())));
        self.anomalies
            .extend(verdict.anomalies.drain(..).map(|anomaly| (key.to_string(), anomaly)));
        if self.anomalies.len() > 10 * Verdict::MAX_ANOMALIES {
            self.keep_most_important();
        }
        for figure in verdict.measurements.drain(..) {
            match self.figures.iter_mut().find(|known| known.name == figure.name) {
                Some(known) if figure.unit.is_empty() && !RATES.as_flattened().contains(&&*figure.name) => {
                    known.value += figure.value
                }
                Some(known) if figure.name == lock_promises::MARGIN => known.value = known.value.min(figure.value),
                Some(known) => known.value = known.value.max(figure.value),
                None => self.figures.push(figure),
            }
        }
        let gravity = |verdict: &Verdict| (verdict.validity, !verdict.does_not_apply);
        match &mut self.worst {
            Some((worst, keys)) if gravity(worst) >= gravity(&verdict) => {
                *keys += u64::from(gravity(worst) == gravity(&verdict));
            }
            worst => {
                if !verdict.does_not_apply {
                    verdict.summary = with_key(key, &verdict.summary);
                }
                *worst = Some((verdict, 1));
            }
        }
    }

    fn keep_most_important(&mut self) {
        self.anomalies.sort_by_key(|(_, anomaly)| anomaly.rank());
        self.anomalies.truncate(Verdict::MAX_ANOMALIES);
    }

    /// Returns `None` if no key was judged.
    fn finish(mut self) -> Option<Verdict> {
        let skipped = self.skipped.as_ref().map_or(0, |(_, keys)| *keys);
        let decided = self
            .worst
            .take()
            .filter(|(worst, _)| !worst.does_not_apply || skipped == 0);
        let (mut verdict, keys) = decided.or(self.skipped.take())?;
        verdict.summary += &format!(" ({keys} of {})", count(self.judged + skipped, "key", "keys"));
        self.keep_most_important();
        if let Some((key, first)) = self.anomalies.first_mut() {
            let others = self
                .affected
                .iter()
                .filter(|(severity, other)| *severity == first.severity && other != key);
            let note = name_others(others.map(|(_, other)| other.as_str()), "key", "keys");
            first
                .explanation
                .splice(..0, note.map(|others| format!("The same happened to {others}.")));
        }
        let titled = self.anomalies.into_iter().map(|(key, anomaly)| Anomaly {
            title: with_key(&key, &anomaly.title),
            ..anomaly
        });
        Some(Verdict {
            anomalies: titled.collect(),
            total_anomalies: self.total,
            measurements: self.figures,
            ..verdict
        })
    }
}

/// Counts `others`, and names the first of them: `2 more keys: 1, 5`.
pub(crate) fn name_others<'a>(others: impl Iterator<Item = &'a str> + Clone, one: &str, many: &str) -> Option<String> {
    let number = others.clone().count();
    let named = others.take(NAMED_KEYS).collect::<Vec<_>>().join(", ");
    let rest = if number > NAMED_KEYS { " and others" } else { "" };
    let noun = if number == 1 { one } else { many };
    (number > 0).then(|| format!("{number} more {noun}: {named}{rest}"))
}

/// Makes the evidence of each anomaly contain an event of its key, from which the report learns the key.
fn add_key_to_evidence(verdicts: &mut [Verdict], events: &[Position]) {
    for anomaly in verdicts.iter_mut().flat_map(|verdict| &mut verdict.anomalies) {
        let is_own = |index: &u64| events.binary_search_by_key(index, |event| event.index).is_ok();
        let earlier = events.partition_point(|event| event.time <= anomaly.to);
        if let Some(event) = events.get(earlier.saturating_sub(1))
            && !anomaly.evidence.iter().any(is_own)
        {
            anomaly.evidence.push(event.index);
            anomaly.evidence.sort_unstable();
        }
    }
}
