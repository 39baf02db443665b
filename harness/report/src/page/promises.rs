//! Creates the table of promises and verdicts. It has one row for each guarantee that the system has declared or that a
//! checker has judged, and one row for each other checker.
use crate::text::{format_count, format_duration, format_measurement, show_hidden_chars};
use crate::{Run, verdict_text};
use maud::{Markup, html};
use splitbrain_core::deploy::SYSTEM_NAME;
use splitbrain_core::sources::Source;
use splitbrain_core::{Guarantee, Holds, Promise, Severity, Validity, Verdict};

#[derive(Clone, Debug, PartialEq, Eq)]
enum Found {
    Kept,
    /// A checker without a guarantee of its own has found nothing.
    Passed,
    NoViolationSeen,
    Unpromised,
    DoesNotApply,
    Broken(u64),
    Hazard(u64),
    NotJudged(String),
}

/// Returns whether the system kept or broke one guarantee in this run. Every checker can report that the guarantee was
/// broken. Only the checker with the same name as the guarantee can report that the guarantee was kept.
fn found(verdicts: &[Verdict], guarantee: Guarantee, promised: bool) -> Found {
    let seen = |severity| {
        let breaches = |v: &Verdict| {
            let own = v.anomalies.iter().filter(|a| a.guarantee == guarantee);
            own.filter(|a| a.severity == severity).count() as u64
        };
        let n = verdicts.iter().map(breaches).sum();
        let own = verdicts
            .iter()
            .find(|v| v.checker == guarantee.name() && breaches(v) > 0);
        own.map_or(n, |v| verdict_text::anomaly_count(v, severity).max(n))
    };
    match (seen(Severity::Violation), seen(Severity::Hazard)) {
        (0, 0) => {}
        (0, hazards) => return Found::Hazard(hazards),
        (violations, _) => return Found::Broken(violations),
    }
    match verdicts.iter().find(|v| v.checker == guarantee.name()) {
        Some(v) if v.does_not_apply => Found::DoesNotApply,
        Some(v) if v.validity == Validity::Valid && promised => Found::Kept,
        Some(v) if v.validity == Validity::Valid => Found::NoViolationSeen,
        _ if !promised => Found::Unpromised,
        Some(v) => Found::NotJudged(v.summary.clone()),
        None => Found::NotJudged("no checker for this guarantee ran".into()),
    }
}

/// Describes when the system promises a guarantee, for example `always` or `unless pause explains it`.
fn holds(promise: &Promise) -> String {
    match promise.binding_conditions() {
        Holds::Always => "always".into(),
        Holds::Never => "never".into(),
        Holds::Unless(kinds) => {
            let names = kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(" or ");
            format!("unless {names} explains it")
        }
    }
}

struct Row<'a> {
    name: &'a str,
    promise: Option<&'a Promise>,
    verdict: Option<&'a Verdict>,
    found: Found,
}

/// Returns the rows of the table. Violations come first, then hazards, then what was not checked.
fn rows<'a>(run: &Run<'a>) -> Vec<Row<'a>> {
    let promises = &run.header.promises;
    let verdicts = run.verdicts;
    let mut rows = Vec::new();
    for guarantee in Guarantee::families() {
        let promise = promises.iter().find(|promise| promise.guarantee == guarantee);
        let verdict = verdicts.iter().find(|verdict| verdict.checker == guarantee.name());
        let is_promised = promise.is_some_and(|promise| *promise.binding_conditions() != Holds::Never);
        let name = guarantee.name();
        let found = found(verdicts, guarantee, is_promised);
        if promise.is_some() || verdict.is_some() || found != Found::Unpromised {
            rows.push(Row {
                name,
                promise,
                verdict,
                found,
            });
        }
    }
    for verdict in verdicts
        .iter()
        .filter(|v| Guarantee::families().all(|g| g.name() != v.checker))
    {
        let found = match verdict.validity {
            _ if verdict.does_not_apply => Found::DoesNotApply,
            Validity::Valid => Found::Passed,
            Validity::ValidWithHazards => Found::Hazard(verdict_text::anomaly_count(verdict, Severity::Hazard)),
            Validity::Invalid => Found::Broken(verdict_text::anomaly_count(verdict, Severity::Violation)),
            Validity::Unknown => Found::NotJudged(verdict.summary.clone()),
        };
        let name = verdict.checker.as_str();
        rows.push(Row {
            name,
            promise: None,
            verdict: Some(verdict),
            found,
        });
    }
    rows.sort_by_key(|row| match row.found {
        Found::Broken(_) => 0,
        Found::Hazard(_) => 1,
        Found::NotJudged(_) => 2,
        Found::Kept | Found::Passed | Found::NoViolationSeen => 3,
        Found::Unpromised | Found::DoesNotApply => 4,
    });
    rows
}

/// Creates the section with the table of promises and verdicts.
pub fn promises_section(run: &Run) -> Markup {
    html! {
        section #promises aria-labelledby="promises-h" {
            h2 #promises-h { "Promises and verdicts" }
            @if run.header.plan.system == SYSTEM_NAME && run.sources().claim == Some(Source::Protocol) {
                p.quiet { "The candidates wrote to the storage host of this run, and not to a resource of their own." }
            }
            @if !run.header.belief_source.is_empty() {
                p.quiet { "Source of information about leaders: " (show_hidden_chars(&run.header.belief_source)) "." }
            }
            @if run.header.promises.is_empty() { p.quiet { "The system has no promises." } }
            div #checkers.scroll tabindex="0" role="group" aria-label="Promises and verdicts" {
                table.stack {
                    thead { tr {
                        @for name in ["check", "result", "promised", "what was seen"] { th scope="col" { (name) } }
                    } }
                    tbody { @for row in rows(run) { (row_html(&row)) } }
                }
            }
        }
    }
}

fn row_html(row: &Row) -> Markup {
    let seen = match (&row.found, row.verdict) {
        (_, Some(verdict)) => verdict.summary.as_str(),
        (Found::NotJudged(why), None) => why,
        (Found::Unpromised, None) => "no checker for this guarantee ran",
        (_, None) => "found by another checker",
    };
    let figures = row.verdict.map_or(&[][..], |verdict| &verdict.measurements);
    html! {
        tr {
            td { code { (show_hidden_chars(row.name)) } }
            td.figure { (found_cell(&row.found)) }
            td.own-line data-label=[row.promise.map(|_| "promised: ")] {
                @if let Some(promise) = row.promise {
                    (holds(promise))
                    @if let Some(bound) = promise.time_bound {
                        " " span.quiet {
                            "within " (format_duration(bound))
                            @if promise.from_lost_contact { " of lost contact" }
                            @if promise.is_estimate { " (our estimate)" }
                        }
                    }
                }
            }
            td.wide.own-line {
                @if row.promise.is_none() && figures.is_empty() { (show_hidden_chars(seen)) } @else {
                    details {
                        summary { (show_hidden_chars(seen)) }
                        @if let Some(promise) = row.promise { p { "Source: " (show_hidden_chars(&promise.source)) } }
                        @for f in figures {
                            div.figure {
                                span.quiet { (show_hidden_chars(&f.name)) } " "
                                b { (show_hidden_chars(&format_measurement(f.value, &f.unit))) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn found_cell(found: &Found) -> Markup {
    html! {
        @match found {
            Found::NoViolationSeen => { span.quiet { "– no violation found" } }
            Found::Unpromised => { span.quiet { "– not promised, not checked" } }
            Found::DoesNotApply => { span.quiet { "– does not apply" } }
            Found::Kept => span.badge.valid { "✓ held" },
            Found::Broken(n) => { span.badge.violation { "▲ violated" } " " span.quiet { (format_count(*n)) "×" } },
            Found::Hazard(n) => { span.badge.hazard { "◆ hazard" } " " span.quiet { (format_count(*n)) "×" } },
            Found::Passed => span.badge.valid { "✓ valid" },
            Found::NotJudged(_) => span.badge.unknown { "? not checked" },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::{Anomaly, Nanos};

    fn verdict(checker: &str, severity: Option<Severity>, guarantee: Guarantee) -> Verdict {
        let anomaly = |severity| Anomaly {
            severity,
            guarantee,
            title: String::new(),
            explanation: vec![],
            evidence: vec![],
            hosts: vec![],
            from: Nanos::ZERO,
            to: Nanos::ZERO,
            overlap: None,
        };
        Verdict::new(checker, "why".into(), severity.map(anomaly).into_iter().collect())
    }

    #[test]
    fn only_the_guarantees_own_checker_can_show_that_it_held() {
        let g = Guarantee::Exclusion;
        assert_eq!(found(&[verdict("exclusion", None, g)], g, true), Found::Kept);
        assert_eq!(
            found(&[verdict("exclusion", None, g)], g, false),
            Found::NoViolationSeen
        );
        assert!(matches!(
            found(&[verdict("other", None, g)], g, true),
            Found::NotJudged(_)
        ));
        assert_eq!(
            found(&[verdict("other", Some(Severity::Hazard), g)], g, true),
            Found::Hazard(1)
        );
        assert_eq!(
            found(&[verdict("exclusion", Some(Severity::Violation), g)], g, true),
            Found::Broken(1)
        );
        assert_eq!(
            found(&[Verdict::unknown("exclusion", "no leader".into())], g, true),
            Found::NotJudged("no leader".into())
        );
        assert_eq!(
            found(&[Verdict::unknown("exclusion", "no leader".into())], g, false),
            Found::Unpromised
        );
        assert_eq!(found(&[], g, false), Found::Unpromised);
    }
}
