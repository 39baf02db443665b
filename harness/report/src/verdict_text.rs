//! Converts verdicts to names and symbols, and summarizes the result of a run in one sentence.
use crate::findings::group_anomalies;
use crate::text::{plural, show_hidden_chars};
use splitbrain_analysis::speed::SpeedLog;
use splitbrain_core::Nanos;
use splitbrain_core::verdict::{OverlapActivity, worst_validity};
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{Anomaly, Epoch, Guarantee, Header, Plan, Severity, Validity, Verdict, deploy};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the name of a checker's result, for example `valid`.
pub fn validity_name(v: Validity) -> &'static str {
    match v {
        Validity::Valid => "valid",
        Validity::ValidWithHazards => "valid with hazards",
        Validity::Unknown => "unknown",
        Validity::Invalid => "invalid",
    }
}

/// Returns the CSS class of a checker's result.
pub fn validity_css_class(v: Validity) -> &'static str {
    match v {
        Validity::ValidWithHazards => "hazard",
        other => validity_name(other),
    }
}

/// Returns the symbol of a checker's result. The symbols make reports readable without colours.
pub fn validity_symbol(v: Validity) -> &'static str {
    match v {
        Validity::Valid => "✓",
        Validity::ValidWithHazards => "◆",
        Validity::Unknown => "?",
        Validity::Invalid => "✗",
    }
}

/// Returns the name of a severity, for example `hazard`.
pub fn severity_name(s: Severity) -> &'static str {
    match s {
        Severity::Hazard => "hazard",
        Severity::Violation => "violation",
    }
}

/// Returns a name for the leader of an epoch, for example `epoch 3`. For systems without epochs, the name is
/// `a leader`.
pub fn epoch_label(epoch: Epoch) -> String {
    epoch
        .to_option()
        .map_or("a leader".into(), |epoch| format!("epoch {epoch}"))
}

/// Returns the symbol of a severity, for tables and drawings.
pub fn severity_symbol(s: Severity) -> &'static str {
    match s {
        Severity::Hazard => "◆",
        Severity::Violation => "▲",
    }
}

/// Returns the severity, the guarantee and the title of an anomaly in one line.
pub fn headline(anomaly: &Anomaly) -> String {
    let severity = severity_name(anomaly.severity);
    let title = show_hidden_chars(&anomaly.title);
    format!("{severity} of {}: {title}", anomaly.guarantee.name())
}

/// Returns the number of anomalies with this severity.
///
/// A verdict contains the number of all anomalies, but lists only the most severe anomalies. This function assumes that
/// the unlisted anomalies have the same severity as the last listed anomaly.
pub fn anomaly_count(verdict: &Verdict, severity: Severity) -> u64 {
    let kept = |s| verdict.anomalies.iter().filter(|a| a.severity == s).count() as u64;
    let not_stored = verdict.total_anomalies.saturating_sub(verdict.anomalies.len() as u64);
    let last = verdict.anomalies.last().map_or(Severity::Violation, |a| a.severity);
    kept(severity) + if last == severity { not_stored } else { 0 }
}

fn affected_guarantees(verdicts: &[Verdict], severity: Severity) -> (u64, String) {
    let mut names = BTreeMap::new();
    let mut count = 0;
    for verdict in verdicts {
        count += anomaly_count(verdict, severity);
        for anomaly in verdict.anomalies.iter().filter(|a| a.severity == severity) {
            let guarantee = anomaly.guarantee;
            names.insert(guarantee, guarantee.name());
        }
    }
    (count, names.into_values().collect::<Vec<_>>().join(", "))
}

/// Summarizes the result of a run in one sentence, which contains the seed. Further sentences state what the run has
/// not tested.
pub fn run_summary(header: &Header, verdicts: &[Verdict]) -> String {
    let mut summary = result_sentence(header, verdicts);
    if header.plan.fault_kinds().is_empty() {
        summary += " No fault was injected.";
    }
    for verdict in verdicts.iter().filter(|verdict| verdict.validity == Validity::Valid) {
        if verdict.checker.parse::<WriteFault>().is_ok() {
            summary += &format!(" After the fault, {}.", show_hidden_chars(&verdict.summary));
        }
    }
    let mut anomalies = verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    let is_undecided = |anomaly: &Anomaly| {
        let is_long = |overlap: OverlapActivity| overlap.running >= OverlapActivity::BRIEF;
        anomaly.severity == Severity::Hazard && anomaly.overlap.is_some_and(is_long)
    };
    if header.guarantee_time_bound(Guarantee::StepDown).is_none() && anomalies.any(is_undecided) {
        summary += match header.plan.system == deploy::SYSTEM_NAME {
            true => {
                " Two leaders ran at once. For a closer bound of step-down, set failure-timeout in [deploy] to the \
                 lease or session time of the program, or set step-down in [options]."
            }
            false => " Two leaders ran at once, and step-down was not checked, because the system gives no bound.",
        };
    }
    if let Some(sentence) = unchecked_work(&header.plan)
        && worst_validity(verdicts) != Validity::Unknown
    {
        summary += &format!(" {sentence}");
    }
    summary
}

/// Says how much time a run has skipped, or why it could not. Returns `None` for a run at real speed.
pub fn speed_note(speed: &SpeedLog) -> Option<String> {
    let [seen, real] = [speed.time, speed.real].map(Nanos::as_secs_f64);
    let times = format!("the programs saw {seen:.1} s in {real:.1} s of real time");
    match (&speed.obstacle, &speed.busy) {
        (Some(why), _) => Some(format!("the run has real speed, because {}", show_hidden_chars(why))),
        (None, Some(why)) => Some(format!("{times}: {} kept time from jumping", show_hidden_chars(why))),
        (None, None) => speed.is_fast().then_some(times),
    }
}

/// Returns a sentence for a plan that cannot see a replica which works after its step-down.
pub fn unchecked_work(plan: &Plan) -> Option<String> {
    let remedy = match plan.system == deploy::SYSTEM_NAME {
        true => ": add writes or work to observe",
        false => "",
    };
    plan.sees_only_claims()
        .then(|| format!("The work was not observed, so only the claims of the replicas were checked{remedy}."))
}

/// Summarizes a run without a verdict for a reader who gets its error too.
pub(crate) fn failure_summary(header: &Header) -> String {
    let system = header.plan.title();
    let seed = header.seed;
    format!("No verdict for {system} (seed {seed}): the run was aborted.")
}

/// Names the promises that broke first, and counts their violations and the violations that follow from them.
fn broken_promises(header: &Header, verdicts: &[Verdict]) -> String {
    let firsts = group_anomalies(&header.promises, verdicts)
        .into_iter()
        .map(|finding| finding.first);
    let firsts: BTreeSet<_> = firsts
        .filter(|first| first.anomaly.severity == Severity::Violation)
        .map(|first| first.guarantee())
        .collect();
    let mut own = 0;
    let mut following = 0;
    for verdict in verdicts {
        let follows = verdict
            .anomalies
            .first()
            .is_some_and(|a| !firsts.contains(&a.guarantee));
        *(if follows { &mut following } else { &mut own }) += anomaly_count(verdict, Severity::Violation);
    }
    let names = firsts.into_iter().map(Guarantee::name).collect::<Vec<_>>().join(", ");
    let names = if names.is_empty() { "a promise" } else { &names };
    let own = plural(own.max(1), "violation", "violations");
    match following {
        0 => format!("{names}, {own}"),
        n => format!("{names}, {own} and {}", plural(n, "that follows", "that follow")),
    }
}

fn result_sentence(header: &Header, verdicts: &[Verdict]) -> String {
    let system = show_hidden_chars(&header.plan.title()).into_owned();
    let system = match &header.plan.mutant {
        Some(mutant) => format!("{system} with the mutant {mutant}", mutant = show_hidden_chars(mutant)),
        None => system,
    };
    let seed = header.seed;
    let (hazards, of) = affected_guarantees(verdicts, Severity::Hazard);
    let harm = match hazards {
        0 => String::new(),
        n => format!(
            "; {hazards} without a broken promise ({of})",
            hazards = plural(n, "hazard", "hazards")
        ),
    };
    match worst_validity(verdicts) {
        Validity::Valid | Validity::ValidWithHazards => {
            format!("{system} kept all promises that were checked (seed {seed}){harm}.")
        }
        Validity::Invalid => {
            format!(
                "{system} violated its promises: {} (seed {seed}){harm}.",
                broken_promises(header, verdicts)
            )
        }
        Validity::Unknown => {
            let why: Vec<String> = verdicts
                .iter()
                .filter(|v| v.validity == Validity::Unknown)
                .map(|v| {
                    format!(
                        "{}: {}",
                        show_hidden_chars(&v.checker),
                        show_hidden_chars(v.summary.trim_end_matches('.'))
                    )
                })
                .collect();
            let why = match why.as_slice() {
                [] => "no checker ran".to_string(),
                [one] => one.clone(),
                [first, rest @ ..] => format!("{first}; and {n} more", n = rest.len()),
            };
            format!("No verdict for {system} (seed {seed}): {why}{harm}.")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run_summary;
    use splitbrain_core::Environment;
    use splitbrain_core::history::SCHEMA_VERSION;
    use splitbrain_core::{FaultKind, Header, Nanos, Plan, Promise};

    fn header() -> Header {
        let mut plan = Plan::new("raft", Environment::Sim);
        plan.faults.kinds = vec![FaultKind::Kill];
        Header {
            schema_version: SCHEMA_VERSION,
            harness: None,
            seed: 7,
            plan,
            hosts: vec![],
            promises: vec![],
            belief_source: String::new(),
            versions: Default::default(),
        }
    }

    fn anomaly(severity: Severity, guarantee: Guarantee) -> Anomaly {
        Anomaly {
            severity,
            guarantee,
            title: "t".into(),
            explanation: vec![],
            evidence: vec![],
            hosts: vec![],
            from: Nanos::ZERO,
            to: Nanos::ZERO,
            overlap: None,
        }
    }

    #[test]
    fn sentence_depends_on_the_verdict() {
        let valid = Verdict::new("a", "fine".into(), vec![]);
        let hazard = Verdict::new("b", "".into(), vec![anomaly(Severity::Hazard, Guarantee::Exclusion)]);
        let broken = Verdict::new(
            "c",
            "".into(),
            vec![anomaly(Severity::Violation, Guarantee::LeaderPerEpoch); 3],
        );
        let unknown = Verdict::unknown("coverage", "no election happened".into());
        let check = |verdicts: &[&Verdict], expected: &str| {
            let verdicts: Vec<Verdict> = verdicts.iter().map(|v| (*v).clone()).collect();
            assert_eq!(run_summary(&header(), &verdicts), expected);
        };
        check(&[&valid], "raft kept all promises that were checked (seed 7).");
        check(
            &[&valid, &hazard],
            "raft kept all promises that were checked (seed 7); 1 hazard without a broken promise (exclusion).",
        );
        check(
            &[&valid, &broken, &unknown],
            "raft violated its promises: leader-per-epoch, 3 violations (seed 7).",
        );
        check(
            &[&valid, &unknown],
            "No verdict for raft (seed 7): coverage: no election happened.",
        );
        let token = anomaly(Severity::Violation, Guarantee::TokenPerReign);
        check(
            &[&Verdict::new("d", "".into(), vec![token; 2]), &broken],
            "raft violated its promises: leader-per-epoch, 3 violations and 2 that follow (seed 7).",
        );
        check(&[], "No verdict for raft (seed 7): no checker ran.");
    }

    #[test]
    fn summary_states_what_was_not_tested() {
        let overlap = |millis| {
            let mut found = anomaly(Severity::Hazard, Guarantee::Exclusion);
            found.overlap = Some(OverlapActivity {
                running: Nanos::millis(millis),
                ..OverlapActivity::default()
            });
            [Verdict::new("exclusion", String::new(), vec![found])]
        };
        let mut header = header();
        assert!(run_summary(&header, &overlap(900)).ends_with("because the system gives no bound."));
        header.plan.system = deploy::SYSTEM_NAME.into();
        assert!(run_summary(&header, &overlap(900)).contains("set failure-timeout"));
        assert!(run_summary(&header, &overlap(70)).ends_with("(exclusion)."));
        header.promises.push(Promise::for_step_down(Nanos::secs(1), "a lease"));
        assert!(run_summary(&header, &overlap(900)).ends_with("(exclusion)."));
        header.plan.faults.kinds.clear();
        assert!(run_summary(&header, &overlap(900)).ends_with("(exclusion). No fault was injected."));
    }

    #[test]
    fn total_includes_anomalies_that_are_not_stored() {
        let mut many = vec![anomaly(Severity::Violation, Guarantee::Exclusion)];
        many.extend(vec![anomaly(Severity::Hazard, Guarantee::Exclusion); 30]);
        let verdict = Verdict::new("x", "".into(), many);
        assert_eq!(anomaly_count(&verdict, Severity::Violation), 1);
        assert_eq!(anomaly_count(&verdict, Severity::Hazard), 30);
    }
}
