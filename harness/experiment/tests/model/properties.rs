//! Compares what the checkers say with the truth.
use crate::oracle::{Oracle, longest};
use crate::run::Judgement;
use crate::truth::Span;
use splitbrain_core::{Anomaly, Guarantee, Nanos, Severity, Validity};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// A correct program has no violation, and what any violation says has happened.
    NoFalseViolation,
    LastingHarmIsNotGreen,
    /// Each harm that breaks a default promise is a violation.
    HarmIsNotExcused,
    FiguresAreTrue,
    CausesAreTrue,
    SourcesAgree,
    Law(Law),
}

/// What the module `laws` demands of two histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Law {
    FewerSourcesAreNeverGraver,
    OtherSourcesAgree,
    HarmlessFaultChangesNothing,
    TimesAndNamesChangeNothing,
    LongerHarmIsNeverMilder,
    EachOccasionAgrees,
}

pub struct Breach {
    pub property: Property,
    /// The checker, harm, figure or cause. Breaches with one subject are counted together.
    pub subject: String,
    pub detail: String,
}

fn breach(property: Property, subject: impl ToString, detail: impl ToString) -> Breach {
    Breach {
        property,
        subject: subject.to_string(),
        detail: detail.to_string(),
    }
}

/// Checks the properties of one run.
pub fn of_run(oracle: Oracle, said: &Judgement) -> Vec<Breach> {
    let mut found = Vec::new();
    for verdict in &said.verdicts {
        let is_false = |anomaly: &&Anomaly| anomaly.severity == Severity::Violation && !has_happened(oracle, anomaly);
        let first = verdict.anomalies.iter().find(is_false);
        found.extend(first.map(|anomaly| breach(Property::NoFalseViolation, &verdict.checker, &anomaly.title)));
        for figure in &verdict.measurements {
            if let Some(ranges) = oracle.ranges_of(&figure.name)
                && !ranges.iter().any(|range| range.contains(&figure.value))
            {
                let detail = format!("{:.2} is not in {ranges:.2?}", figure.value);
                found.push(breach(Property::FiguresAreTrue, &figure.name, detail));
            }
        }
    }
    for harm in oracle.harms() {
        let property = match said.validity() {
            _ if said.is_green() => Property::LastingHarmIsNotGreen,
            validity if harm.is_violation() && validity != Validity::Invalid => Property::HarmIsNotExcused,
            _ => continue,
        };
        found.push(breach(property, format!("{harm:?}"), format!("{:?}", said.validity())));
    }
    for cause in said.causes.iter().filter(|cause| !is_true(oracle, &cause.name)) {
        found.push(breach(Property::CausesAreTrue, &cause.name, &cause.evidence));
    }
    found
}

fn has_happened(oracle: Oracle, violation: &Anomaly) -> bool {
    use Guarantee::*;
    let Oracle { case, truth } = oracle;
    if case.is_leaderless() {
        return case.mistake.is_some() && oracle.has_happened_without_leader(violation);
    }
    let has_repetition = oracle.repeated_jobs(|_| true) > 0;
    let meets = |spans: Vec<Span>| {
        spans
            .iter()
            .any(|span| span.from <= violation.to && violation.from <= span.to + case.lease)
    };
    let is_vacant = |set| longest(oracle.vacancies(set)) >= Nanos::secs(10);
    // One of several permits can be without a successor too.
    let has_idle_permit = || {
        let idle = truth.spans(|state| (state.working[0] & state.running).count_ones() < case.holders());
        case.holders() > 1 && longest(idle) >= Nanos::secs(10)
    };
    let has_rivals = || meets(oracle.crowds(|state| state.leading));
    let trespasses = |key: usize| {
        let is_foreign = |holding: u8, working: u8| holding != 0 && working & !holding != 0;
        meets(truth.spans(|state| is_foreign(state.holding[key], state.working[key] & state.running)))
    };
    case.mistake.is_some()
        && match violation.guarantee.family() {
            ExclusiveWork => {
                has_repetition || meets(oracle.crowds(|state| state.working)) || (0..case.keys()).any(trespasses)
            }
            // Without a signal, a replica that works is taken for a leader.
            Exclusion | StepDown | FinalAgreement if case.evidence.signal.is_none() => {
                meets(oracle.crowds(|state| state.working)) || is_vacant(|state| state.working)
            }
            Exclusion | StepDown => has_rivals(),
            FinalAgreement => has_rivals() || is_vacant(|state| state.leading),
            Recovery | Progress => {
                is_vacant(|state| state.leading) || is_vacant(|state| state.working) || has_idle_permit()
            }
            ExactlyOnce => has_repetition,
            OrderedEffects => truth
                .work
                .windows(2)
                .any(|pair| pair[0].host != pair[1].host && pair[1].token <= pair[0].token),
            _ => false,
        }
}

/// A limit is true of each program, if the run had its occasion.
fn is_true(Oracle { case, truth }: Oracle, cause: &str) -> bool {
    match cause {
        "paused-leader" => truth.states.iter().any(|(_, state)| state.paused != 0),
        "turn-outlives-lock" => !truth.faults.is_empty(),
        "server-forgets" => truth.forgotten > 0,
        _ => case.causes().contains(&cause),
    }
}

/// Compares two runs of one program that differ in their evidence, if both can show the same harms.
pub fn of_twins(runs: [(Oracle, &Judgement); 2]) -> Option<Breach> {
    let [harms, others] = runs.map(|(oracle, _)| oracle.harms());
    let [first, second] = runs.map(|(_, said)| said.validity());
    let sources = runs.map(|(oracle, _)| oracle.case.evidence);
    let shared = harms.intersection(&others).find(|harm| harm.is_violation())?;
    let detail = format!("{first:?} and {second:?} with {sources:?}");
    (first != second).then(|| breach(Property::SourcesAgree, format!("{shared:?}"), detail))
}
