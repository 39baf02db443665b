//! Groups the anomalies of a run into *findings*, so that one cause is shown once.
//!
//! One bug breaks several guarantees. After a double vote, two hosts lead in one epoch, use the same token, and apply
//! different entries. A finding starts with the first broken promise, and folds the anomalies that follow from it.
//!
//! Lost rows, effects and work are stronger evidence than beliefs. An anomaly is never folded under weaker evidence, so
//! a finding starts with the strongest one. With this exception, an anomaly is folded into a finding in three cases:
//!
//! - A violation of the finding can cause it according to `direct_effects`, and the times fit.
//! - It can cause a violation of the finding, on one of the same hosts, and the times fit. It must be a hazard, or rest
//!   on weaker evidence.
//! - It repeats the guarantee and the severity of the first anomaly, or of a violation of the finding.
//!
//! Caveat: the history does not prove that one anomaly caused another. Two bugs can share a finding.
use serde::{Serialize, Serializer, ser::SerializeStruct};
use splitbrain_core::{Anomaly, Guarantee, Nanos, Promise, Severity, Verdict};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Value of [`lookback`] if the system declares no election timeout or lease time.
const DEFAULT_LOOKBACK: Nanos = Nanos::secs(5);

/// Anomaly with the sequence number under which the report lists it.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct NumberedAnomaly<'a> {
    /// Number of the anomaly, counted from 1 through all findings.
    #[serde(skip)]
    pub anomaly_number: usize,
    /// Name of the checker that found the anomaly.
    pub checker: &'a str,
    /// Index of the anomaly in the verdict of the checker.
    pub index: usize,
    /// Anomaly that the checker found.
    #[serde(skip)]
    pub anomaly: &'a Anomaly,
}

impl NumberedAnomaly<'_> {
    pub(crate) fn guarantee(&self) -> Guarantee {
        self.anomaly.guarantee
    }
}

/// An anomaly, and the anomalies that follow from it or repeat it.
#[derive(Clone, Debug)]
pub struct Finding<'a> {
    /// The first broken promise, or the most important hazard.
    pub first: NumberedAnomaly<'a>,
    /// The other anomalies. Violations come first.
    pub folded: Vec<NumberedAnomaly<'a>>,
}

impl<'a> Finding<'a> {
    /// Returns all anomalies of the finding, in the order of their numbers.
    pub fn anomalies(&self) -> impl Iterator<Item = &NumberedAnomaly<'a>> + Clone {
        std::iter::once(&self.first).chain(&self.folded)
    }

    /// Counts the folded anomalies, for example `2 violations of token-per-reign, 1 hazard of exclusion`.
    pub fn describe_folded(&self) -> String {
        let mut counts = BTreeMap::<_, u64>::new();
        for folded @ NumberedAnomaly { anomaly, .. } in &self.folded {
            let key = (
                Reverse(anomaly.severity),
                depth(anomaly.guarantee.family()),
                folded.guarantee(),
            );
            *counts.entry(key).or_default() += 1;
        }
        let parts = counts.into_iter().map(|((Reverse(severity), _, guarantee), count)| {
            let count = match severity {
                Severity::Violation => crate::text::plural(count, "violation", "violations"),
                Severity::Hazard => crate::text::plural(count, "hazard", "hazards"),
            };
            format!("{count} of {}", guarantee.name())
        });
        parts.collect::<Vec<_>>().join(", ")
    }

    /// Returns the anomaly at whose time the harm was done. Some checkers read the data only at the end of the run. If
    /// overlaps of leaders or of work before this can be the cause, the result is the most important overlap.
    pub(crate) fn subject(&self) -> &'a Anomaly {
        let first = self.first.anomaly;
        let is_cause = |other: &&Anomaly| other.to < first.from && may_cause(other, first, Nanos::ZERO);
        let overlaps = self
            .folded
            .iter()
            .map(|n| n.anomaly)
            .filter(|other| other.overlap.is_some() || other.guarantee.family() == Guarantee::ExclusiveWork);
        overlaps
            .filter(is_cause)
            .min_by_key(|other| other.rank())
            .unwrap_or(first)
    }

    fn explains(&self, other: &Anomaly, lookback: Nanos) -> bool {
        let violations = self.anomalies().map(|n| n.anomaly);
        let mut violations = violations.filter(|a| a.severity == Severity::Violation);
        strength(other.guarantee.family()) <= strength(self.first.anomaly.guarantee.family())
            && violations.any(|own| {
                let shares_host = own.hosts.iter().any(|host| other.hosts.contains(host));
                let is_cause = shares_host && may_cause(other, own, lookback);
                match other.severity {
                    Severity::Violation => {
                        may_cause(own, other, lookback)
                            || (is_cause && strength(other.guarantee.family()) < strength(own.guarantee.family()))
                    }
                    Severity::Hazard => is_cause || (shares_host && may_cause(own, other, lookback)),
                }
            })
    }

    fn is_repeated_by(&self, other: &Anomaly) -> bool {
        let is_equal = |n: &NumberedAnomaly| {
            (n.anomaly.guarantee.family(), n.anomaly.severity) == (other.guarantee.family(), other.severity)
        };
        is_equal(&self.first) || (other.severity == Severity::Violation && self.folded.iter().any(is_equal))
    }
}

/// The JSON form refers to each anomaly by its checker and its index in the verdict.
impl Serialize for Finding<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_struct("Finding", 5)?;
        object.serialize_field("severity", &self.first.anomaly.severity)?;
        object.serialize_field("guarantee", &self.first.guarantee())?;
        object.serialize_field("title", &self.first.anomaly.title)?;
        object.serialize_field("first", &self.first)?;
        object.serialize_field("folded", &self.folded)?;
        object.end()
    }
}

/// Groups all anomalies that the verdicts list. Violations come first, and among them the strongest evidence. Then the
/// times decide.
pub fn group_anomalies<'a>(promises: &[Promise], verdicts: &'a [Verdict]) -> Vec<Finding<'a>> {
    let mut all = ranked_anomalies(verdicts);
    let lookback = lookback(promises);
    // For equal evidence, each cause must be grouped before its effects.
    all.sort_by_key(|n| (importance(n.anomaly), depth(n.anomaly.guarantee.family())));
    let mut findings: Vec<Finding> = Vec::new();
    for next in all {
        let cause = findings.iter().position(|f| f.explains(next.anomaly, lookback));
        match cause.or_else(|| findings.iter().position(|f| f.is_repeated_by(next.anomaly))) {
            Some(at) => findings[at].folded.push(next),
            None => findings.push(Finding {
                first: next,
                folded: Vec::new(),
            }),
        }
    }
    findings.sort_by_key(|finding| finding.first.anomaly_number);
    let numbered = findings
        .iter_mut()
        .flat_map(|f| std::iter::once(&mut f.first).chain(&mut f.folded));
    numbered.zip(1..).for_each(|(n, number)| n.anomaly_number = number);
    findings
}

/// Returns how long a cause can precede its effect: three times the election timeout or the lease time.
pub(crate) fn lookback(promises: &[Promise]) -> Nanos {
    let timeout = promises.iter().find_map(|promise| promise.failure_timeout);
    timeout.map_or(DEFAULT_LOOKBACK, |timeout| timeout * 3)
}

/// Numbers the anomalies by importance. Anomalies of the same severity and evidence are ordered by time,
/// so that overlaps of reigns do not hide the damage that they caused. The overlaps take their places in the order of
/// [`Anomaly::rank`], and brief overlaps come last.
fn ranked_anomalies(verdicts: &[Verdict]) -> Vec<NumberedAnomaly<'_>> {
    let mut all: Vec<_> = verdicts
        .iter()
        .flat_map(|verdict| {
            verdict
                .anomalies
                .iter()
                .enumerate()
                .map(|(index, anomaly)| NumberedAnomaly {
                    anomaly_number: 0,
                    checker: &verdict.checker,
                    index,
                    anomaly,
                })
        })
        .collect();
    all.sort_by_key(|n| (importance(n.anomaly), n.anomaly.is_brief_overlap(), n.anomaly.from));
    let mut overlaps: Vec<_> = all.iter().copied().filter(|n| n.anomaly.overlap.is_some()).collect();
    overlaps.sort_by_key(|n| n.anomaly.rank());
    for (place, overlap) in all.iter_mut().filter(|n| n.anomaly.overlap.is_some()).zip(overlaps) {
        *place = overlap;
    }
    all.iter_mut()
        .zip(1..)
        .for_each(|(n, number)| n.anomaly_number = number);
    all
}

/// Returns a number that is higher if the evidence for an anomaly of `guarantee` is stronger.
fn strength(guarantee: Guarantee) -> u8 {
    match guarantee {
        Guarantee::DurableWrites => 3,
        Guarantee::OrderedEffects => 2,
        Guarantee::ExclusiveWork | Guarantee::Convergence => 1,
        _ => 0,
    }
}

fn importance(anomaly: &Anomaly) -> Reverse<(Severity, u8)> {
    Reverse((anomaly.severity, strength(anomaly.guarantee.family())))
}

/// Returns the guarantees that can break directly because `guarantee` is broken. The relation has no cycle.
fn direct_effects(guarantee: Guarantee) -> &'static [Guarantee] {
    use Guarantee::*;
    match guarantee {
        DurableEpochs => &[ReignPerEpoch, LeaderPerEpoch, EpochsPerObserver],
        Votes => &[LeaderPerEpoch],
        ReignPerEpoch | LeaderPerEpoch => &[TokenPerReign, EpochsInRealTime, StepDown, AppliedAgreement],
        LeaseDuration | ElectionKey | Quorum => &[StepDown],
        Convergence => &[StepDown, Recovery],
        EpochsPerObserver => &[EpochsInRealTime],
        EpochsInRealTime | TokenPerReign => &[TokensInRealTime],
        TokensInRealTime => &[StorageOrder],
        StepDown => &[Exclusion, IsolatedWrites],
        Exclusion => &[
            ExclusiveWork,
            StorageOrder,
            FinalAgreement,
            LinearizableWrites,
            DurableWrites,
        ],
        ExclusiveWork => &[OrderedEffects],
        StorageOrder => &[NoDamage],
        NoDamage => &[UniqueIds, RisingIds, ExactlyOnce],
        AppliedAgreement => &[ReplicaAgreement, LinearizableWrites, DurableWrites, FatalLines],
        FatalLines => &[Restart],
        LinearizableWrites => &[Linearizable],
        Restart => &[Progress, ReplicaAgreement],
        Progress => &[Recovery],
        Recovery => &[FinalAgreement],
        FinalAgreement => &[HighestLeads],
        _ => &[],
    }
}

/// Returns the guarantees whose breach can break `effect`, directly or through other guarantees.
fn causes(effect: Guarantee) -> &'static [Guarantee] {
    fn leads_to(cause: Guarantee, effect: Guarantee) -> bool {
        direct_effects(cause)
            .iter()
            .any(|next| *next == effect || leads_to(*next, effect))
    }
    static CAUSES: LazyLock<BTreeMap<Guarantee, Vec<Guarantee>>> = LazyLock::new(|| {
        let of = |effect| {
            Guarantee::families()
                .filter(|cause| leads_to(*cause, effect))
                .collect::<Vec<_>>()
        };
        Guarantee::families().map(|effect| (effect, of(effect))).collect()
    });
    &CAUSES[&effect]
}

/// Returns a number that is higher for an effect than for each of its causes.
fn depth(guarantee: Guarantee) -> usize {
    causes(guarantee).len()
}

/// Returns `true` if `guarantee` concerns stored data or the end of the run. Its breach can show long after its cause.
fn shows_late(guarantee: Guarantee) -> bool {
    use Guarantee::*;
    let of_data = [
        AppliedAgreement,
        ReplicaAgreement,
        DurableWrites,
        OrderedEffects,
        ExactlyOnce,
    ];
    of_data.contains(&guarantee) || [Recovery, FinalAgreement, HighestLeads].contains(&guarantee)
}

/// Returns the earliest time at which an anomaly can have effects. Most anomalies happen at their last event, and their
/// first event can be much older. The last event can be an answer that was requested a little later than the effect.
fn onset(anomaly: &Anomaly) -> Nanos {
    use Guarantee::*;
    match anomaly.guarantee.family() {
        Exclusion | ExclusiveWork | StepDown | Restart | Progress | Recovery | Convergence | Quorum => anomaly.from,
        _ => anomaly.from.max(anomaly.to - Nanos::secs(1)),
    }
}

fn may_cause(cause: &Anomaly, effect: &Anomaly, lookback: Nanos) -> bool {
    causes(effect.guarantee.family()).contains(&cause.guarantee.family())
        && onset(cause) <= effect.to
        && (effect.from <= cause.to + lookback || shows_late(effect.guarantee.family()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Guarantee::*;
    use Severity::{Hazard, Violation};

    /// Severity, guarantee, start in seconds and host of an anomaly that lasts one second.
    type Sketch = (Severity, Guarantee, u64, &'static str);

    fn anomaly((severity, guarantee, second, host): Sketch) -> Anomaly {
        Anomaly {
            severity,
            guarantee,
            title: String::new(),
            explanation: vec![],
            evidence: vec![],
            hosts: vec![host.parse().unwrap()],
            from: Nanos::secs(second),
            to: Nanos::secs(second + 1),
            overlap: None,
        }
    }

    /// Returns the positions of the anomalies of each finding.
    fn grouped(anomalies: &[Sketch]) -> Vec<Vec<usize>> {
        let verdict =
            |(n, sketch): (usize, &Sketch)| Verdict::new(&n.to_string(), String::new(), vec![anomaly(*sketch)]);
        let verdicts: Vec<_> = anomalies.iter().enumerate().map(verdict).collect();
        let findings = group_anomalies(&[], &verdicts);
        let numbers = findings.iter().flat_map(Finding::anomalies).map(|n| n.anomaly_number);
        assert!(numbers.eq(1..=anomalies.len()));
        let positions = |finding: &Finding| finding.anomalies().map(|n| n.checker.parse().unwrap()).collect();
        findings.iter().map(positions).collect()
    }

    #[test]
    fn effects_and_repetitions_are_folded_into_the_first_broken_promise() {
        let double_vote = [
            (Violation, TokenPerReign, 10, "n1"),
            (Violation, LeaderPerEpoch, 10, "n1"),
            (Violation, AppliedAgreement, 40, "n2"),
            (Hazard, Exclusion, 10, "n1"),
            (Violation, LeaderPerEpoch, 50, "n3"),
        ];
        assert_eq!(grouped(&double_vote), [[1, 4, 0, 2, 3]]);
    }

    #[test]
    fn a_guarantee_is_as_strong_as_its_family() {
        let with_overlap = |work| grouped(&[(Violation, Exclusion, 10, "n1"), (Violation, work, 10, "n1")]);
        assert_eq!(with_overlap(LockedWork), with_overlap(ExclusiveWork));
    }

    #[test]
    fn an_anomaly_stays_apart_unless_guarantee_time_and_host_fit() {
        for other in [
            (Violation, AppliedAgreement, 2, "n1"),
            (Violation, TokenPerReign, 30, "n1"),
            (Violation, Stability, 10, "n1"),
            (Hazard, Exclusion, 10, "n2"),
        ] {
            let findings = grouped(&[(Violation, LeaderPerEpoch, 10, "n1"), other]);
            assert_eq!(findings.len(), 2, "{other:?}");
        }
    }

    #[test]
    fn an_anomaly_begins_at_its_proof_unless_it_is_a_state() {
        let anomaly = |guarantee, from, to| Anomaly {
            to: Nanos::secs(to),
            ..anomaly((Violation, guarantee, from, "n1"))
        };
        let overlap = anomaly(Exclusion, 5, 6);
        assert!(!may_cause(&anomaly(LeaderPerEpoch, 1, 20), &overlap, DEFAULT_LOOKBACK));
        assert!(may_cause(&anomaly(StepDown, 1, 20), &overlap, DEFAULT_LOOKBACK));
    }

    #[test]
    fn stronger_evidence_comes_first_and_is_never_folded_under_weaker_evidence() {
        let belief = (Violation, StepDown, 10, "n1");
        let work = (Violation, ExclusiveWork, 11, "n1");
        assert_eq!(
            grouped(&[belief, work, (Violation, OrderedEffects, 40, "n1")]),
            [[2, 1, 0]]
        );
        assert_eq!(grouped(&[belief, (Violation, DurableWrites, 12, "n1")]), [[1, 0]]);
        assert_eq!(grouped(&[belief, (Violation, DurableWrites, 12, "n2")]), [[1], [0]]);
        assert_eq!(grouped(&[belief, (Hazard, DurableWrites, 12, "n1")]), [[0], [1]]);
    }

    #[test]
    fn the_subject_of_interleaved_effects_is_the_double_work() {
        let sketches = [
            (Violation, OrderedEffects, 40, "n1"),
            (Violation, ExclusiveWork, 10, "n1"),
        ];
        let verdicts = sketches.map(|sketch| Verdict::new("", String::new(), vec![anomaly(sketch)]));
        assert_eq!(
            group_anomalies(&[], &verdicts)[0].subject().guarantee.family(),
            ExclusiveWork
        );
    }

    #[test]
    fn a_hazard_hides_neither_a_violation_nor_the_damage_that_it_caused() {
        let overlap = (Hazard, Exclusion, 10, "n1");
        assert_eq!(grouped(&[overlap, (Violation, OrderedEffects, 40, "n1")]), [[1, 0]]);
        assert_eq!(grouped(&[overlap, (Hazard, NoDamage, 11, "n1")]), [[0], [1]]);
    }
}
