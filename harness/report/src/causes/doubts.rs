//! Describes the clues that fit several causes: what was seen, what is possible, and what would decide.
use super::Reading;
use super::catalogue::{CATALOGUE, Cause};
use super::clue::{Clue, Found};
use serde::{Deserialize, Serialize};

/// Evidence that decides no cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Doubt {
    /// The causes that fit, as topics for `splitbrain man`.
    pub names: Vec<String>,
    /// What a run has shown, with its figures.
    pub evidence: String,
    /// What would tell the causes apart.
    pub decide: String,
    /// Scenarios with such evidence. The sentence is from the first one. A single run has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<String>,
}

/// Returns at most one doubt for each run with `free` clues. `shown` are the mistakes that other runs have shown.
pub(super) fn of(runs: &[(&str, &Reading)], free: &[Found], shown: &[&Cause]) -> Vec<Doubt> {
    let mut doubts = Vec::<Doubt>::new();
    for own in free.chunk_by(|a, b| a.0 == b.0) {
        let (row, reading) = runs[own[0].0];
        let all = own.iter().filter_map(|(_, clue)| describe(clue, reading, shown));
        let Some(doubt) = all.min_by_key(|doubt| doubt.names.len()) else {
            continue;
        };
        match doubts.iter_mut().find(|known| known.names == doubt.names) {
            Some(known) => known.rows.push(row.into()),
            None => doubts.push(Doubt {
                rows: vec![row.into()],
                ..doubt
            }),
        }
    }
    doubts
}

fn describe(clue: &Clue, reading: &Reading, shown: &[&Cause]) -> Option<Doubt> {
    let ambiguity = CATALOGUE.ambiguity(clue.fact);
    let open = ambiguity.filter(|ambiguity| !(ambiguity.without_witness && reading.has_grants));
    let alone = CATALOGUE.identified_by(clue.fact);
    let suspects = shown.iter().filter(|cause| cause.produces(clue));
    let mut names: Vec<_> = suspects.map(|cause| cause.name.clone()).collect();
    let decide = match names.is_empty() {
        true => reading.terms.fill(open?.decide.as_ref()?, None),
        false => format!(
            "Other rows show {}. Correct that, and run these rows again.",
            names.join(" and ")
        ),
    };
    for name in open
        .iter()
        .flat_map(|ambiguity| &ambiguity.possible)
        .chain(alone.map(|(cause, _)| &cause.name))
    {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    let seen = ambiguity
        .map(|ambiguity| &ambiguity.evidence)
        .or(alone.map(|(_, rule)| &rule.evidence))?;
    Some(Doubt {
        names,
        evidence: reading.terms.fill(seen, Some(clue)),
        decide,
        rows: Vec::new(),
    })
}
