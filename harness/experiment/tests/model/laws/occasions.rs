//! A run has the same findings and causes while it is recorded, later with `check`, and in a scorecard.
//!
//! Tolerance: a scorecard names causes only for rows with a finding and a verdict, and it also gives advice.
use super::Law;
use super::judged::Judged;
use super::tally::{Pair, Tally};
use crate::run::report_of;
use splitbrain_core::{History, Severity, Validity};
use splitbrain_elections::Judge;
use splitbrain_report::causes::Reading;
use splitbrain_report::scorecard::{Row, RowResult, Scorecard};
use std::ops::Range;

const LAW: Law = Law::EachOccasionAgrees;

/// Compares the judge of a run, which reports violations at once, with `check` of the file.
pub fn check(original: &Judged, tally: &mut Tally) {
    let history = &original.history;
    let mut judge = Judge::new(history.header.clone());
    let mut reported = Vec::new();
    for event in &history.events {
        judge.process_event(event);
        reported.extend(judge.take_new_violations());
    }
    let before = &Judged::with_verdicts(history.clone(), judge.finish());
    let after = &Judged::new(History::read(original.text().as_bytes()).unwrap());
    let is_kept = |checker: &str| {
        after
            .verdicts
            .iter()
            .any(|verdict| verdict.checker == checker && verdict.validity == Validity::Invalid)
    };
    let withdrawn = reported.iter().find(|(checker, _)| !is_kept(checker));
    let mut pairs = before.verdicts.iter().zip(&after.verdicts);
    let difference = withdrawn
        .map(|(checker, _)| format!("{checker} withdraws a violation"))
        .or_else(|| before.difference(after))
        .or_else(|| {
            pairs
                .find(|(old, new)| old != new)
                .map(|(old, _)| format!("{} says something else", old.checker))
        });
    tally.compare(
        Pair {
            law: LAW,
            change: "later with check",
            before,
            after,
        },
        difference,
    );
}

/// Makes a scorecard of named runs, and compares the causes of the `selected` ones with those of their own reports.
pub fn check_scorecard(runs: &[(&str, Judged)], selected: Range<usize>, tally: &mut Tally) {
    let mut scorecard = Scorecard::default();
    let mut readings = Vec::new();
    for (name, run) in runs {
        scorecard.rows.push(row_of(name, run));
        readings.push(report_of(
            &run.history.header,
            &run.history.events,
            &run.verdicts,
            Reading::of,
        ));
    }
    scorecard.diagnose(readings);
    for position in selected {
        let row = &scorecard.rows[position];
        let before = &runs[position].1;
        if row.result > RowResult::Survived {
            let after = &before.with_causes(scorecard.causes_of(row).map(|cause| cause.name.clone()).collect());
            tally.compare(
                Pair {
                    law: LAW,
                    change: "in a scorecard",
                    before,
                    after,
                },
                before.difference(after),
            );
        }
    }
}

fn row_of(name: &str, run: &Judged) -> Row {
    let mut row = Row::default();
    row.scenario = name.into();
    row.result = match run.severity() {
        _ if run.validity() == Validity::Unknown => RowResult::Unknown,
        Some(Severity::Violation) => RowResult::Violation,
        Some(Severity::Hazard) => RowResult::Hazard,
        None => RowResult::Survived,
    };
    row.fails = row.result == RowResult::Violation;
    row
}
