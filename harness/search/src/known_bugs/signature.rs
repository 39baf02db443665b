//! Decides whether a run shows a known problem.
//!
//! One checker reports many causes. For example, nearly each isolated leader causes a hazard of `exclusion`. A
//! signature therefore names the checker and the severity, and can add conditions that exclude other causes.
//!
//! Caveat: a match is evidence, and no proof. An unknown bug with the same symptoms matches too.
use regex::Regex;
use serde::{Deserialize, Serialize, Serializer};
use splitbrain_core::effects::FaultEffects;
use splitbrain_core::{Anomaly, Event, FaultKind, Nanos, Severity, Verdict, time};

/// Conditions for an anomaly. All of them must hold.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signature {
    /// Name of the checker.
    pub checker: String,
    /// Severity of the anomaly.
    pub severity: Severity,
    /// Pattern for the title of the anomaly, or for a sentence of its explanation.
    pub text: Option<Pattern>,
    /// Pattern for a line in any log of the run.
    pub log: Option<Pattern>,
    /// Kinds of fault, of which one must have taken effect before the anomaly ended.
    #[serde(default)]
    pub faults: Vec<FaultKind>,
    /// Shortest duration of the anomaly.
    #[serde(default, with = "time::optional_text")]
    pub lasting: Option<Nanos>,
    /// Whether a hazard also matches if it is a brief and harmless overlap of reigns.
    #[serde(default)]
    pub brief: bool,
}

/// A regular expression.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Pattern(pub Regex);

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Pattern, String> {
        Regex::new(&text)
            .map(Pattern)
            .map_err(|error| format!("invalid regular expression: {error}"))
    }
}

impl Serialize for Pattern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.as_str())
    }
}

impl Signature {
    /// Returns the first matching anomaly of a run. `is_logged` tells whether a log of the run has a matching line.
    pub fn find<'a>(
        &self,
        verdicts: &'a [Verdict],
        events: &[Event],
        is_logged: impl FnOnce(&Pattern) -> bool,
    ) -> Option<&'a Anomaly> {
        let verdict = verdicts.iter().find(|verdict| verdict.checker == self.checker)?;
        let found = verdict
            .anomalies
            .iter()
            .find(|anomaly| self.describes(anomaly) && self.follows_fault(anomaly, events))?;
        self.log.as_ref().is_none_or(is_logged).then_some(found)
    }

    fn describes(&self, anomaly: &Anomaly) -> bool {
        let mut texts = std::iter::once(&anomaly.title).chain(&anomaly.explanation);
        anomaly.severity == self.severity
            && (self.brief || anomaly.severity == Severity::Violation || !anomaly.is_brief_overlap())
            && self.lasting.is_none_or(|least| anomaly.to.since(anomaly.from) >= least)
            && self
                .text
                .as_ref()
                .is_none_or(|pattern| texts.any(|text| pattern.0.is_match(text)))
    }

    fn follows_fault(&self, anomaly: &Anomaly, events: &[Event]) -> bool {
        let mut effects = FaultEffects::default();
        let earlier = events.iter().filter(|event| event.time <= anomaly.to);
        earlier.for_each(|event| effects.apply_event(event));
        self.faults.is_empty() || effects.effective_faults().any(|(_, kind)| self.faults.contains(&kind))
    }
}
