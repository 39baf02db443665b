//! Without one of its sources, a run never proves anything graver. So a further source never loses a proven harm.
//!
//! Tolerances:
//!
//! - The result may become unknown, and a brief overlap of reigns is no harm.
//! - The answers of an observer bound the time of each line, and without a claim it answers at other times. Only one of
//!   the runs may therefore prove a moment of double work after a pause, which excuses it.
//! - A claim stands for the work that a run cannot see. If work or effects show that an old leader did nothing, its
//!   claim stays a finding, but only as a hazard. Without them, the same finding is a violation.
//!
//! A history without its signal needs other answers of the observers, so [`super::other_sources`] makes that one.
use super::Law;
use super::edit::{self, signal_of};
use super::judged::{Harm, Judged};
use super::tally::{Pair, Tally};
use splitbrain_core::deploy::{Observe, SignalKey};
use splitbrain_core::sources::Sources;
use splitbrain_core::witness::Witness;
use splitbrain_core::{Action, Anomaly, Body, Guarantee, Header, History, Nanos, Severity};

/// Returns `None` if the history lacks the source, or if no run could do without it.
type Removal = fn(&History) -> Option<History>;

const MOMENT: Nanos = Nanos::millis(500);

const REMOVALS: [(&str, Removal); 5] = [
    ("without the witness", without_witness),
    ("without work", without_work),
    ("without writes", without_writes),
    ("without effects", without_effects),
    ("without invariants", without_invariants),
];

pub fn check(original: &Judged, tally: &mut Tally) {
    for (change, remove) in REMOVALS {
        if let Some(history) = remove(&original.history) {
            compare(change, original, &Judged::new(history), tally);
        }
    }
}

/// `after` has fewer sources than `before`.
pub fn compare(change: &str, before: &Judged, after: &Judged, tally: &mut Tally) {
    let is_graver = |new: &&Anomaly| {
        Some(new.severity) > before.severity() && !is_idle_claim(new, before) && !is_moment_after_pause(new, after)
    };
    let graver = after.findings().filter(is_graver).min_by_key(|new| new.rank());
    let difference = graver.map(|new| {
        format!(
            "{:?} becomes a {:?} of {}",
            before.severity(),
            new.severity,
            new.guarantee.name()
        )
    });
    let law = Law::FewerSourcesAreNeverGraver;
    tally.compare(
        Pair {
            law,
            change,
            before,
            after,
        },
        difference,
    );
}

fn is_moment_after_pause(new: &Anomaly, after: &Judged) -> bool {
    let mut faults = edit::faults(&after.history).into_iter();
    (new.severity, new.guarantee) == (Severity::Hazard, Guarantee::ExclusiveWork)
        && faults.any(|fault| {
            matches!(fault.step.action, Action::Pause { .. }) && fault.from < new.from && new.to < fault.to + MOMENT
        })
}

/// Returns `true` if the run with more sources has the same finding about claims, and has seen no harm in the work.
fn is_idle_claim(new: &Anomaly, before: &Judged) -> bool {
    let deploy = &before.history.header.plan.deploy;
    let is_in_work = |old: &Anomaly| Harm::of(old) == Harm::DoubleWork || old.guarantee == Guarantee::OrderedEffects;
    matches!(new.guarantee, Guarantee::StepDown | Guarantee::FinalAgreement)
        && (Sources::of_deploy(deploy).work.is_some() || deploy.effects.is_some())
        && before.findings().any(|old| old.guarantee == new.guarantee)
        && !before.findings().any(is_in_work)
}

/// Returns `None` if no event is of the source.
fn remove(history: &History, mut header: Header, is_of_source: impl Fn(&Body) -> bool) -> Option<History> {
    history.events.iter().find(|event| is_of_source(&event.body))?;
    let kept = history.events.iter().filter(|event| !is_of_source(&event.body));
    edit::derive_promises(&mut header);
    Some(edit::history_of(header, kept.cloned().collect()))
}

fn has_fault(history: &History, is_such: impl Fn(&Action) -> bool) -> bool {
    edit::faults(history).iter().any(|fault| is_such(&fault.step.action))
}

fn has_claims(signal: &Observe) -> bool {
    signal.elected.is_some() || signal.is_sampled()
}

fn without_witness(history: &History) -> Option<History> {
    if has_fault(history, Action::is_revocation) {
        return None;
    }
    let mut header = history.header.clone();
    header.plan.deploy.witness = Some(Witness {
        enabled: Some(false),
        ..Witness::default()
    });
    remove(history, header, |body| {
        matches!(body, Body::Lock(..) | Body::Witness(..) | Body::LockWanted(..))
    })
}

fn without_work(history: &History) -> Option<History> {
    let mut header = history.header.clone();
    signal_of(&mut header)
        .filter(|signal| has_claims(signal) && signal.job.is_none())?
        .work
        .take()?;
    remove(history, header, |body| match body {
        Body::Pattern { key, .. } => *key == SignalKey::Work,
        _ => matches!(
            body,
            Body::Worked { .. } | Body::KeyWorked { .. } | Body::Contradicted { .. }
        ),
    })
}

fn without_writes(history: &History) -> Option<History> {
    if has_fault(history, |action| {
        action.write_fault().is_some() || action.step_fault().is_some()
    }) {
        return None;
    }
    let mut header = history.header.clone();
    let has_lines = |signal: &Observe| has_claims(signal) || signal.work.is_some() || signal.job.is_some();
    signal_of(&mut header)
        .filter(|signal| has_lines(signal) && signal.begins.is_none())?
        .writes
        .take()?;
    let mut history = remove(history, header, |body| {
        matches!(body, Body::Wrote(..) | Body::Requested { .. })
    })?;
    for event in &mut history.events {
        if let Body::Step(_, step) = &mut event.body {
            step.is_work = false;
        }
    }
    Some(history)
}

fn without_effects(history: &History) -> Option<History> {
    let mut header = history.header.clone();
    signal_of(&mut header).filter(|signal| has_claims(signal) || signal.job.is_some())?;
    header.plan.deploy.effects.take()?;
    if header.plan.deploy.workload.is_some() {
        return None;
    }
    remove(history, header, |body| {
        matches!(body, Body::Effects { .. } | Body::KeyEffects { .. } | Body::Scan { .. })
    })
}

fn without_invariants(history: &History) -> Option<History> {
    let mut header = history.header.clone();
    header.plan.deploy.invariants.clear();
    remove(history, header, |body| matches!(body, Body::Invariant(..)))
}

/// The successor of this run leads without a lock while the only server is paused.
#[test]
fn a_pause_of_the_only_server_needs_no_witness_to_be_no_excuse() {
    let history = super::Laboratory::new().run(&super::Case::of(96_832)).into_history();
    let blind = Judged::new(without_witness(&history).unwrap());
    assert!(blind.severity().is_some());
    assert_eq!(blind.severity(), Judged::new(history).severity());
}
