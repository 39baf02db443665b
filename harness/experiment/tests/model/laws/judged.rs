//! A history with its result, and the parts of a result that the laws compare.
use crate::run::{as_text, report_of};
use splitbrain_core::{Anomaly, Guarantee, History, Severity, Validity, Verdict, verdict};
use splitbrain_report::causes;
use std::cell::OnceCell;
use std::collections::BTreeSet;

/// The checker that says whether a run has tested anything. A further fault can satisfy it.
const COVERAGE: &str = "coverage";
/// Number of the checkers that an outline quotes.
const QUOTED: usize = 3;

/// What went wrong, whichever source has shown it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    DoubleWork,
    TwoLeaders,
    Gap,
    Repetition,
    Other,
}

impl Harm {
    pub const ALL: [Harm; 5] = [
        Harm::DoubleWork,
        Harm::TwoLeaders,
        Harm::Gap,
        Harm::Repetition,
        Harm::Other,
    ];

    pub fn of(anomaly: &Anomaly) -> Harm {
        use Guarantee::*;
        match anomaly.guarantee.family() {
            ExclusiveWork => Harm::DoubleWork,
            Exclusion | StepDown | Convergence => Harm::TwoLeaders,
            Recovery | Progress => Harm::Gap,
            ExactlyOnce => Harm::Repetition,
            _ => Harm::Other,
        }
    }
}

pub struct Judged {
    pub history: History,
    pub verdicts: Vec<Verdict>,
    causes: OnceCell<BTreeSet<String>>,
}

impl Judged {
    pub fn new(history: History) -> Judged {
        let verdicts = splitbrain_elections::judge(&history.header, &history.events);
        Judged::with_verdicts(history, verdicts)
    }

    pub fn with_verdicts(history: History, verdicts: Vec<Verdict>) -> Judged {
        let causes = OnceCell::new();
        Judged {
            history,
            verdicts,
            causes,
        }
    }

    /// Returns the same run with the causes that something else has named.
    pub fn with_causes(&self, causes: BTreeSet<String>) -> Judged {
        Judged {
            history: self.history.clone(),
            verdicts: self.verdicts.clone(),
            causes: causes.into(),
        }
    }

    pub fn causes(&self) -> &BTreeSet<String> {
        self.causes.get_or_init(|| {
            let found = report_of(
                &self.history.header,
                &self.history.events,
                &self.verdicts,
                causes::of_run,
            );
            found.causes.into_iter().map(|cause| cause.name).collect()
        })
    }

    pub fn validity(&self) -> Validity {
        verdict::worst_validity(&self.verdicts)
    }

    /// Returns the anomalies, without the brief overlaps that a correct leader also has.
    pub fn findings(&self) -> impl Iterator<Item = &Anomaly> {
        let all = self.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
        all.filter(|anomaly| anomaly.severity == Severity::Violation || !anomaly.is_brief_overlap())
    }

    pub fn findings_of(&self, harm: Harm) -> impl Iterator<Item = &Anomaly> {
        self.findings().filter(move |anomaly| Harm::of(anomaly) == harm)
    }

    pub fn gravest(&self) -> Option<&Anomaly> {
        self.findings().min_by_key(|anomaly| anomaly.rank())
    }

    /// Returns the severity of what the run has proven. An unknown verdict proves nothing.
    pub fn severity(&self) -> Option<Severity> {
        self.gravest().map(|anomaly| anomaly.severity)
    }

    pub fn severity_of(&self, harm: Harm) -> Option<Severity> {
        self.findings_of(harm).map(|anomaly| anomaly.severity).max()
    }

    fn notable(&self) -> impl Iterator<Item = &Verdict> {
        self.verdicts
            .iter()
            .filter(|verdict| verdict.validity != Validity::Valid)
    }

    /// Names the first checker whose verdict is another one in `after`, or else the first such cause. Beside a
    /// violation, it makes no difference whether a checker without a finding is valid or unknown.
    pub fn difference(&self, after: &Judged) -> Option<String> {
        let checkers = self.notable().chain(after.notable()).map(|verdict| &verdict.checker);
        for checker in checkers.filter(|checker| *checker != COVERAGE) {
            let [old, new] = [self, after].map(|judged| {
                let own = judged.notable().find(|verdict| verdict.checker == *checker);
                own.map_or(Validity::Valid, |verdict| verdict.validity)
            });
            let is_minor = self.validity() == Validity::Invalid
                && old.min(new) == Validity::Valid
                && old.max(new) == Validity::Unknown;
            if old != new && !is_minor {
                return Some(format!("{checker} goes from {old:?} to {new:?}"));
            }
        }
        let cause = self.causes().symmetric_difference(after.causes()).next()?;
        let verb = if self.causes().contains(cause) { "goes" } else { "comes" };
        Some(format!("the cause {cause} {verb}"))
    }

    /// Describes the result in one line.
    pub fn outline(&self) -> String {
        let mut notable: Vec<_> = self.notable().collect();
        notable.sort_by_key(|verdict| std::cmp::Reverse(verdict.validity));
        let quote = |verdict: &&Verdict| {
            let text = verdict.anomalies.first().map_or(&verdict.summary, |first| &first.title);
            format!("{} {:?} ({text:.150})", verdict.checker, verdict.validity)
        };
        let quoted: Vec<_> = notable.iter().take(QUOTED).map(quote).collect();
        format!("{:?} {:?} {}", self.validity(), self.causes(), quoted.join(", "))
    }

    pub fn text(&self) -> String {
        as_text(&self.history.header, &self.history.events)
    }
}
