//! The baseline of known anomalies, for nightly runs.
//!
//! Adding an anomaly to the baseline affects only the exit code. Verdicts, reports and JUnit files still contain the
//! known anomalies.
//!
//! Caveat: a violation that is listed in the baseline can hide other findings of the same checker. A checker that finds
//! a violation does not report whether the rest of its check was inconclusive. A new, less severe anomaly can also go
//! unnoticed, because each checker lists at most 20 anomalies.
mod scenarios;

pub(crate) use scenarios::KnownScenario;

use crate::error::Error;
use crate::harness::registry::Registry;
use crate::plans::text_file;
use crate::runs::judge::Run;
use serde::{Deserialize, Serialize};
use splitbrain_core::{Plan, Severity, Validity, Verdict};
use std::collections::BTreeSet;
use std::path::Path;

/// A file of this size has about 30,000 entries.
pub(crate) const MAX_MEGABYTES: u64 = 4;

/// Anomalies that do not count as failures.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Baseline {
    #[serde(default)]
    pub(crate) anomaly: Vec<KnownAnomaly>,
    #[serde(default)]
    pub(crate) scenario: Vec<KnownScenario>,
}

/// One entry of a baseline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownAnomaly {
    /// Name of the system.
    pub system: String,
    /// Name of the planted bug.
    pub mutant: Option<String>,
    /// Name of the checker.
    pub checker: String,
    /// Severity of the anomaly.
    pub severity: Severity,
}

/// Result of [`crate::Harness::add_to_baseline`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BaselineAddition {
    /// Number of new entries.
    pub added: usize,
    /// Number of all entries.
    pub total: usize,
}

impl KnownAnomaly {
    pub(crate) fn new(plan: &Plan, verdict: &Verdict, severity: Severity) -> KnownAnomaly {
        KnownAnomaly::of_kind(&plan.system, &plan.mutant, &verdict.checker, severity)
    }
}

impl Baseline {
    /// Reads a baseline file.
    pub fn read(path: &Path) -> Result<Baseline, Error> {
        let baseline = text_file::read(path, MAX_MEGABYTES).and_then(|text| Baseline::parse(&text));
        baseline.map_err(|why| Error::usage_error(format!("failed to read the baseline {}: {why}", path.display())))
    }

    pub(crate) fn parse(text: &str) -> Result<Baseline, String> {
        // Keys and values are built-in names, so their letter case does not matter.
        toml::from_str(&text.to_ascii_lowercase()).map_err(|e| e.to_string().trim_end().to_string())
    }

    /// Describes each system, mutant and checker of the baseline that `registry` does not know. An entry with such a
    /// name matches no anomaly of a run with this registry.
    pub fn unknown_names(&self, registry: &Registry) -> BTreeSet<String> {
        let mut problems = BTreeSet::new();
        let checkers: BTreeSet<_> = self.anomaly.iter().map(|known| &known.checker).collect();
        let errors = checkers.into_iter().map(|name| registry.validate_checker_name(name));
        problems.extend(errors.filter_map(|result| Some(result.err()?.message().to_string())));
        for (name, mutant) in self
            .anomaly
            .iter()
            .map(|known| (&known.system, &known.mutant))
            .collect::<BTreeSet<_>>()
        {
            problems.extend(match (registry.system(name), mutant) {
                (Err(_), _) => Some(format!("unknown system '{name}': see `splitbrain list systems`")),
                (Ok(system), Some(mutant)) if system.manifest().mutants.iter().all(|known| known.name != mutant) => {
                    Some(format!(
                        "unknown mutant '{mutant}': see `splitbrain list system {name}`"
                    ))
                }
                _ => None,
            });
        }
        problems
    }

    /// Returns whether the baseline has no entries.
    pub fn is_empty(&self) -> bool {
        self.anomaly.is_empty() && self.scenario.is_empty()
    }

    /// Returns the result of each checker, ignoring the anomalies that are listed in the baseline. Adds the ignored
    /// anomalies to `ignored`.
    pub fn results(&self, run: &Run, ignored: &mut Vec<KnownAnomaly>) -> Vec<Validity> {
        let plan = &run.history.header.plan;
        let result = |verdict: &Verdict| {
            let mut severities: Vec<_> = verdict.anomalies.iter().map(|anomaly| anomaly.severity).collect();
            severities.dedup();
            let is_known = |severity: &Severity| self.anomaly.contains(&KnownAnomaly::new(plan, verdict, *severity));
            let (known, new): (Vec<_>, Vec<_>) = severities.into_iter().partition(is_known);
            ignored.extend(known.iter().map(|severity| KnownAnomaly::new(plan, verdict, *severity)));
            match new.first() {
                _ if known.is_empty() || verdict.validity == Validity::Unknown => verdict.validity,
                Some(Severity::Violation) => Validity::Invalid,
                Some(Severity::Hazard) => Validity::ValidWithHazards,
                None => Validity::Valid,
            }
        };
        run.verdicts.iter().map(result).collect()
    }
}
