//! Plots each scenario over the searches of a store, which are usually nights.
use crate::serve::pages::{encode, table};
use crate::serve::searches::Search;
use maud::{Markup, html};
use splitbrain_report::scorecard::{Row, RowResult};
use splitbrain_report::text::{format_measurement, truncate_text};
use std::collections::BTreeMap;

const MAX_NIGHTS: usize = 30;
/// Width of one night and height of a plot, in pixels.
const STEP: usize = 18;
const HEIGHT: f64 = 40.0;
/// Height of a night that has a result, but no time.
const MARK: f64 = 5.0;

/// Shows the scorecards of `searches`, of which the newest one is first.
pub(crate) fn over_the_nights(searches: &[Search]) -> Markup {
    let mut groups = BTreeMap::<_, Vec<&Search>>::new();
    for search in searches.iter().filter(|search| search.scorecard.is_some()) {
        groups.entry(search.subject()).or_default().push(search);
    }
    html! {
        @for (subject, mut nights) in groups {
            ({
                nights.truncate(MAX_NIGHTS);
                nights.reverse();
                section(&subject, &nights)
            })
        }
    }
}

fn rows(search: &Search) -> impl Iterator<Item = &Row> {
    let rows = search.scorecard.iter().flat_map(|card| &card.rows);
    rows.filter(|row| row.result != RowResult::NotRun)
}

fn longest(row: &Row) -> Option<f64> {
    row.times().iter().copied().reduce(f64::max)
}

fn section(subject: &str, nights: &[&Search]) -> Markup {
    let mut newest = Vec::<&Row>::new();
    for row in nights.iter().rev().flat_map(|night| rows(night)) {
        if newest.iter().all(|known| known.scenario != row.scenario) {
            newest.push(row);
        }
    }
    html! {
        h2 { "Scorecards of " (subject) }
        p.quiet {
            "One bar for each search, from " (nights[0].started) " to " (nights[nights.len() - 1].started)
            " UTC. Its height is the longest outage or failover, and its colour is the result."
        }
        (table(&["scenario", "latest result", "latest time", "searches"], html! {
            @for row in newest { tr {
                td { (truncate_text(&row.scenario, 200)) }
                td { span class={ "badge " (row.class()) } { (row.verdict()) } }
                td.n { @if let Some(time) = longest(row) { (format_measurement(time, "s")) } }
                td.own-line { (plot(&row.scenario, nights)) }
            } }
        }))
    }
}

fn plot(scenario: &str, nights: &[&Search]) -> Markup {
    let found = nights
        .iter()
        .map(|night| rows(night).find(|row| row.scenario == scenario));
    let found: Vec<_> = found.collect();
    let top = found
        .iter()
        .flatten()
        .filter_map(|row| longest(row))
        .fold(1e-9, f64::max);
    html! {
        svg.nights width=(STEP * nights.len()) height=(HEIGHT) {
            @for (index, (night, row)) in nights.iter().zip(found).enumerate() {
                @if let Some(row) = row {
                    @let height = longest(row).map_or(MARK, |time| (HEIGHT * time / top).max(MARK));
                    a href=(format!("/search?id={}", encode(&night.id))) {
                        title {
                            (night.started) ": " (row.verdict())
                            @if let Some(time) = longest(row) { ", " (format_measurement(time, "s")) }
                        }
                        rect class=(row.class()) x=(STEP * index) y=(format!("{:.1}", HEIGHT - height))
                            width=(STEP - 3) height=(format!("{height:.1}")) {}
                    }
                }
            }
        }
    }
}
