//! The same harm has the same severity through each source and each shape.
//!
//! [`Conduct`] takes from a history what the replicas did, and records it again for other plans. It also does so for
//! replicas whose work stops for good. These histories serve the laws of fewer sources and of longer harm too.
//!
//! Tolerances:
//!
//! - Sources differ in how soon they prove double work. It is compared if it goes on for ten units and a second after
//!   the last fault that can excuse it, and after the time to notice that fault.
//! - Jobs with different names show no double work.
//! - A gap is compared if the work never resumes. If the work is back within half of the bound, no source may see a
//!   violation that another one does not see. Hazards depend on who claims to lead, and are not compared.
use super::edit::{self, REACTION};
use super::judged::{Harm, Judged};
use super::replay::{Conduct, Source, View};
use super::tally::{Pair, Tally};
use super::{Law, fewer_sources, longer_harm};
use splitbrain_core::{Guarantee, Nanos, Severity};

const fn view(name: &'static str, source: Source, has_claims: bool) -> View {
    View {
        name,
        source: Some(source),
        has_claims,
    }
}

/// The first view of each list is the one with which the others are compared.
const OF_LEADERS: &[View] = &[
    view("work", Source::Lines, false),
    view("writes", Source::Writes, false),
    view("writes with a key", Source::KeyedWrites, false),
    view("turns", Source::Turns, false),
    view("job", Source::JobLines, false),
    view("work and elected", Source::Lines, true),
    view("writes and elected", Source::Writes, true),
];
const OF_JOBS: &[View] = &[
    view("job", Source::JobLines, false),
    view("writes of jobs", Source::JobWrites, false),
];
const CLAIMS: View = View {
    name: "elected",
    source: None,
    has_claims: true,
};

pub fn check(original: &Judged, tally: &mut Tally) {
    let Some(conduct) = Conduct::of(&original.history) else {
        return;
    };
    let seen = compare_views(&conduct, tally);
    if let Some(stopped) = conduct.stopped_for_good() {
        for ((view, before), (_, after)) in seen.iter().zip(compare_views(&stopped, tally)) {
            let change = format!("the work stops for good, with {}", view.name);
            if before.severity_of(Harm::Gap) == Some(Severity::Violation) {
                longer_harm::compare(&change, Harm::Gap, before, &after, tally);
            }
        }
    }
    for (view, both) in seen.iter().filter(|(view, _)| view.has_claims) {
        let is_part = |other: &View| other.source == view.source && !other.has_claims;
        for (part, judged) in seen.iter().filter(|(other, _)| is_part(other)) {
            fewer_sources::compare(&format!("only {} of {}", part.name, view.name), both, judged, tally);
        }
        if view.source == Some(Source::Lines) {
            let claims = Judged::new(conduct.seen_as(CLAIMS));
            fewer_sources::compare(&format!("only elected of {}", view.name), both, &claims, tally);
        }
    }
}

fn compare_views(conduct: &Conduct, tally: &mut Tally) -> Vec<(View, Judged)> {
    let views = if conduct.has_jobs() { OF_JOBS } else { OF_LEADERS };
    let possible = views.iter().filter(|view| conduct.has_claims || !view.has_claims);
    let seen: Vec<_> = possible
        .map(|view| (*view, Judged::new(conduct.seen_as(*view))))
        .collect();
    let has_double_work = seen
        .iter()
        .any(|(_, judged)| has_clear_double_work(judged, conduct.pace));
    let (first, before) = &seen[0];
    for (view, after) in &seen[1..] {
        let differs = |harm: Harm, is_compared: bool| {
            let [old, new] = [before, after].map(|judged| judged.severity_of(harm));
            (is_compared && old != new).then(|| format!("{harm:?} goes from {old:?} to {new:?}"))
        };
        let has_violated_gap = [before, after]
            .iter()
            .any(|judged| judged.severity_of(Harm::Gap) == Some(Severity::Violation));
        let difference = differs(
            Harm::DoubleWork,
            has_double_work && view.source != Some(Source::JobLines),
        )
        .or(differs(Harm::Repetition, conduct.has_jobs()))
        .or(differs(
            Harm::Gap,
            conduct.never_resumes() || (conduct.resumes_soon() && has_violated_gap),
        ));
        let change = &format!("{} in place of {}", view.name, first.name);
        let law = Law::OtherSourcesAgree;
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
    seen
}

fn has_clear_double_work(judged: &Judged, pace: Nanos) -> bool {
    let header = &judged.history.header;
    let promise = header
        .promises
        .iter()
        .find(|promise| promise.guarantee == Guarantee::ExclusiveWork);
    let mut excuses = edit::faults(&judged.history);
    excuses.retain(|fault| promise.is_some_and(|promise| promise.holds.excludes(fault.step.kind)));
    let noticed = |fault: &edit::Fault| fault.to + fault.clock_error() + header.failure_timeout() + REACTION;
    let excused_until = excuses.iter().map(noticed).max().unwrap_or_default();
    let mut found = judged.findings_of(Harm::DoubleWork);
    found.any(|anomaly| anomaly.to - anomaly.from.max(excused_until) > pace * 10 + REACTION)
}
