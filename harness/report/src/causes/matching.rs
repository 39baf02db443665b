//! Matches the clues of all runs with the catalogue.
//!
//! The causes are tried in the order of the catalogue. A cause takes the clues that it explains, so a later one cannot
//! use them. A limit gets only the runs in which limits explain all harm.
//!
//! A cause needs a run that shows the fact of a rule. A mistake that is shown in this way also gets the runs whose
//! facts all follow from it. Such a fact then identifies no further cause, so one mistake counts once.
use super::catalogue::{CATALOGUE, Cause, CauseKind, Rule};
use super::clue::{Clue, Fact, Found};
use super::{Reading, Sequence};
use serde::{Deserialize, Serialize};

/// A cause that the runs have shown.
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

/// Returns the causes of the named runs.
pub fn diagnose(runs: &[(&str, &Reading)]) -> Vec<Diagnosis> {
    let of_run = |run: usize| runs[run].1.clues.iter().map(move |clue| (run, clue));
    let all: Vec<_> = (0..runs.len()).flat_map(of_run).collect();
    let has = |fact: &Fact| all.iter().any(|(_, clue)| clue.fact == *fact);
    let is_scenario = |run: usize| !runs[run].0.is_empty() && !runs[run].0.starts_with("steps/");
    let in_scenario = |fact: &Fact| all.iter().any(|(run, clue)| clue.fact == *fact && is_scenario(*run));
    let holds = |rule: &&Rule| {
        rule.needs.iter().all(has) && !rule.unless.iter().any(has) && !rule.only_in_trials.iter().any(in_scenario)
    };
    let has_only_limits = |run| of_run(run).all(|(_, clue)| !clue.is_harm || goes_with_limit(clue.fact));
    let mut free = all.clone();
    let mut shown = Vec::<(&Cause, Diagnosis)>::new();
    for cause in &CATALOGUE.causes {
        let is_decisive = |(run, clue): &Found| {
            (cause.kind != CauseKind::Limit || has_only_limits(*run))
                && !shown.iter().any(|(cause, _)| cause.produces(clue))
        };
        let proofs: Vec<_> = cause
            .rules
            .iter()
            .filter(holds)
            .flat_map(|rule| {
                let own = free.iter().copied().filter(|(_, clue)| clue.fact == rule.shows);
                own.filter(is_decisive).map(move |found| (rule, found))
            })
            .collect();
        let Some(&(rule, (run, clue))) = proofs.first() else {
            continue;
        };
        let has_proof = |other: &usize| *other != run && proofs.iter().any(|(_, found)| found.0 == *other);
        let own: Vec<_> = [run].into_iter().chain((0..runs.len()).filter(has_proof)).collect();
        let mut is_idle = CATALOGUE.idle.causes.contains(&cause.name);
        for (_, taken) in free.extract_if(.., |(run, clue)| own.contains(run) && cause.covers(clue.fact)) {
            is_idle &= taken.is_idle;
        }
        let remedy = if is_idle { &CATALOGUE.idle.remedy } else { &cause.remedy };
        let rows: Vec<_> = own.iter().map(|run| runs[*run].0.to_string()).collect();
        shown.push((cause, cause.describe(rule, remedy, clue, runs[run].1, rows)));
    }
    free.retain(|(_, clue)| clue.is_harm);
    for own in free.chunk_by(|a, b| a.0 == b.0) {
        let row = runs[own[0].0].0.to_string();
        let explains = |cause: &Cause| own.iter().all(|(_, clue)| cause.produces(clue));
        let mistake = shown.iter_mut().find(|(cause, _)| explains(cause));
        if let Some((_, mistake)) = mistake.filter(|(_, mistake)| !mistake.rows.contains(&row)) {
            mistake.rows.push(row);
        }
    }
    shown.into_iter().map(|(_, diagnosis)| diagnosis).collect()
}

fn goes_with_limit(fact: Fact) -> bool {
    CATALOGUE
        .causes
        .iter()
        .any(|cause| cause.kind == CauseKind::Limit && cause.covers(fact))
}

impl Cause {
    fn covers(&self, fact: Fact) -> bool {
        self.explains.contains(&fact) || self.rules.iter().any(|rule| rule.shows == fact)
    }

    /// Returns `true` if the cause is a mistake, and can lead to a clue that does not identify it.
    fn produces(&self, clue: &Clue) -> bool {
        self.kind == CauseKind::Mistake
            && self.explains.contains(&clue.fact)
            && !(self.never_steps_down && clue.has_ended)
    }

    fn describe(&self, rule: &Rule, remedy: &str, clue: &Clue, reading: &Reading, rows: Vec<String>) -> Diagnosis {
        let fill = |template: &str| reading.terms.fill(template, Some(clue));
        let settings = self.settings.iter();
        let settings = settings.filter(|(library, _)| CATALOGUE.libraries[*library].fits(&reading.terms.stack));
        let settings = settings.map(|(library, advice)| format!("{library}: {}", fill(advice)));
        let write = clue.protocol.and_then(|protocol| self.writes().get(&protocol));
        let neutral = self.without_lock.as_ref().filter(|_| !reading.has_seen_lock);
        let title = neutral
            .and_then(|neutral| neutral.title.as_ref())
            .unwrap_or(&self.title);
        Diagnosis {
            name: self.name.clone(),
            kind: self.kind,
            title: title.clone(),
            evidence: fill(&rule.evidence),
            remedy: fill(neutral.map_or(remedy, |neutral| &neutral.remedy)),
            settings: settings.chain(write.cloned()).collect(),
            sequence: reading.sequence.clone().filter(|_| clue.is_harm),
            rows,
        }
    }
}
