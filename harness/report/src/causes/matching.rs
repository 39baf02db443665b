//! Matches the clues of a run with the catalogue.
//!
//! Each incident gets the first cause that one of its clues fits. A cause that follows from another one of the run is
//! left out, so one mistake counts once. A limit is named only if limits explain all violations.
use super::Sequence;
use super::catalogue::{CATALOGUE, Cause, CauseKind, Rule};
use super::clue::{Clue, Figure, Sign};
use super::terms::Terms;
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;

/// A cause that a run has shown.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnosis {
    /// Topic for `splitbrain man`.
    pub name: String,
    /// Whether the program can do better.
    pub kind: CauseKind,
    /// What is wrong.
    pub title: String,
    /// What a run has shown, with its figures.
    pub evidence: String,
    /// What to change.
    pub remedy: String,
    /// The same for the libraries and the servers that the program uses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<String>,
    /// The requests that matter in the run with the evidence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<Sequence>,
    /// Scenarios that the cause explains. The evidence is from the first one. A single run has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<String>,
}

/// What one run tells about the reasons for its anomalies.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Explanation {
    /// The causes that the run has shown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Diagnosis>,
    /// The requests before the worst anomaly, unless a cause has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<Sequence>,
}

/// A clue, and the rule that it fits.
pub(super) struct Match<'a> {
    pub cause: &'static Cause,
    /// Position among the rules of the cause. The first one has the best evidence.
    rule: usize,
    pub clue: Clue<'a>,
}

impl Rule {
    fn fits(&self, clue: &Clue, lease: Nanos) -> bool {
        let has = |sign: &Sign| clue.signs.contains(sign);
        let leases = |figure: &Figure| Some(clue.figures.get(figure)?.as_secs_f64() / lease.as_secs_f64());
        let reaches = |(figure, bound): (&Figure, &f64)| leases(figure).is_some_and(|own| own >= *bound);
        let is_below = |(figure, bound): (&Figure, &f64)| leases(figure).is_some_and(|own| own < *bound);
        self.harm.contains(&clue.harm)
            && (self.effect.is_empty() || clue.hit.is_some_and(|hit| self.effect.contains(&hit.effect)))
            && (self.disturbance.is_none() || self.disturbance == clue.disturbance)
            && (self.timing.is_empty() || clue.timing.is_some_and(|timing| self.timing.contains(&timing)))
            && self.shows.iter().all(has)
            && !self.unless.iter().any(has)
            && self.at_least.iter().all(reaches)
            && self.below.iter().all(is_below)
    }
}

/// Returns the first cause that one of `clues` fits, and does not refute.
pub(super) fn first_match<'a>(clues: &[Clue<'a>], lease: Nanos) -> Option<Match<'a>> {
    CATALOGUE.causes.iter().find_map(|cause| {
        let is_refuted = |clue: &Clue| cause.refuted_by.iter().any(|sign| clue.signs.contains(sign));
        cause.rules.iter().enumerate().find_map(|(position, rule)| {
            let clue = clues.iter().find(|clue| rule.fits(clue, lease) && !is_refuted(clue))?;
            Some(Match {
                cause,
                rule: position,
                clue: clue.clone(),
            })
        })
    })
}

/// Returns each cause of `matches` once, in the order of the catalogue.
pub(super) fn conclude(matches: &[Match], has_unexplained_violation: bool, terms: &Terms) -> Vec<Diagnosis> {
    let causes = || matches.iter().map(|found| found.cause);
    let has_more_than_limits = has_unexplained_violation || causes().any(|cause| cause.kind == CauseKind::Mistake);
    let is_hidden = |cause: &Cause| {
        (cause.kind == CauseKind::Limit && has_more_than_limits)
            || causes().any(|other| other.covers.contains(&cause.name))
    };
    let shown = CATALOGUE.causes.iter().filter(|cause| !is_hidden(cause));
    let best = shown.filter_map(|cause| {
        let own = matches.iter().filter(|found| found.cause.name == cause.name);
        own.min_by_key(|found| found.rule)
    });
    best.map(|found| found.describe(terms)).collect()
}

impl Match<'_> {
    fn describe(&self, terms: &Terms) -> Diagnosis {
        let Match { cause, rule, clue } = self;
        let fill = |template: &str| terms.fill(template, Some(clue));
        let settings = cause.settings.iter();
        let settings = settings.filter(|(library, _)| CATALOGUE.libraries[*library].fits(&terms.stack));
        let settings = settings.map(|(library, advice)| format!("{library}: {}", fill(advice)));
        let write = clue.protocol.and_then(|protocol| cause.writes().get(&protocol));
        let variant = cause
            .variant
            .as_ref()
            .filter(|variant| clue.signs.contains(&variant.sign));
        let title = variant.and_then(|variant| variant.title.as_ref());
        Diagnosis {
            name: cause.name.clone(),
            kind: cause.kind,
            title: title.unwrap_or(&cause.title).clone(),
            evidence: fill(&cause.rules[*rule].evidence),
            remedy: fill(variant.map_or(&cause.remedy, |variant| &variant.remedy)),
            settings: settings.chain(write.cloned()).collect(),
            ..Diagnosis::default()
        }
    }
}
