//! What a series keeps of each run.
use super::consequences::Consequences;
use super::scratch::TempStore;
use crate::error::Error;
use crate::harness::Harness;
use crate::plan_file;
use crate::runs::judge::Run;
use crate::runs::run::SCHEDULE_FILE;
use splitbrain_analysis::speed::SpeedLog;
use splitbrain_analysis::steps::Learned;
use splitbrain_core::deploy::SignalKey;
use splitbrain_core::effects::FaultEffects;
use splitbrain_core::event::RunPhase;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::verdict::worst_validity;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{Body, FaultKind, Guarantee, Plan, Validity, Verdict};
use splitbrain_elections::{IDLE_CLOCK_JUMPS, STEPS};
use splitbrain_report::causes::{CauseKind, Reading};
use splitbrain_search::{Finding, FindingKind, Observation};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

/// Name of the checker that says whether a run has tested anything.
pub const COVERAGE: &str = "coverage";

/// Result of one run.
pub struct FinishedRun {
    pub observation: Observation,
    pub consequences: Consequences,
    /// For each kind of fault that was injected on real hosts, whether it had an effect.
    pub effects: BTreeMap<FaultKind, bool>,
    /// Description of the first crash of each real host, with the last lines of its log.
    pub crashes: Vec<String>,
    /// Temporary store that contains the run. A simulated run has no files.
    pub folder: Option<TempStore>,
    pub ended: Instant,
    /// Whether a run on real hosts has reached its faults phase.
    pub has_left_setup: bool,
    /// Time from the start of a run on real hosts to its end.
    pub duration: Duration,
    /// Ids of the faults that had an effect on real hosts.
    pub effective_faults: BTreeSet<u32>,
    /// Measurements of all checkers, for a run on real hosts.
    pub figures: BTreeMap<String, f64>,
    /// Summary of the first checker without a verdict.
    pub why_unknown: String,
    /// The same, unless it only says that a fault had no effect.
    pub lead: Option<String>,
    /// Whether the only reason for an unknown verdict is that the fault has tested nothing.
    pub is_untested: bool,
    /// Whether a line has matched the pattern `deposed`.
    pub has_step_down_line: bool,
    /// Whether the checker `signals` has no verdict.
    pub doubts_signals: bool,
    /// Whether the run has no verdict because the system had no leader: at its start, or after the faults.
    pub lacks_leader: bool,
    /// Whether the machine had no processor time to spare, or the control process was stopped.
    pub was_overloaded: bool,
    /// Verdict of an unknown run if its plan had lacked the kinds of fault that had no effect.
    pub validity_without_idle_kinds: Option<Validity>,
    /// What a run on real hosts shows about causes.
    pub reading: Reading,
    pub speed: SpeedLog,
    /// Findings that need a repetition, which has not ended. They were removed from `observation`.
    pub unconfirmed: Vec<Finding>,
    /// Whether a run on real hosts was aborted.
    pub was_cut_short: bool,
    pub remarks: Vec<String>,
    /// Kinds of finding whose anomalies had all ended before the first fault.
    pub before_faults: Vec<FindingKind>,
    /// The steps that the replicas have taken.
    pub steps: Learned,
}

impl FinishedRun {
    pub fn failed(why: String) -> FinishedRun {
        FinishedRun::new(Observation::for_failed_run(why), Consequences::default())
    }

    /// Returns `true` if the run would have shown a finding that it lacks.
    pub fn can_refute(&self) -> bool {
        let validity = if self.effective_faults.is_empty() {
            None
        } else {
            self.validity_without_idle_kinds
        };
        let has_verdict = validity.unwrap_or(self.observation.validity) != Validity::Unknown;
        has_verdict && self.observation.failure.is_none() && !self.was_cut_short
    }

    /// Returns the first fault of the script, if its kind was injected but never had an effect.
    pub fn idle_fault<'a>(&self, plan: &'a Plan) -> Option<&'a ScheduledFault> {
        plan.script
            .first()
            .filter(|fault| self.effects.get(&fault.fault.family()) == Some(&false))
    }

    /// Creates a run that ends now, without the data of real hosts.
    pub fn new(observation: Observation, consequences: Consequences) -> FinishedRun {
        FinishedRun {
            observation,
            consequences,
            duration: Duration::ZERO,
            effective_faults: BTreeSet::new(),
            figures: BTreeMap::new(),
            why_unknown: String::new(),
            lead: None,
            is_untested: false,
            has_step_down_line: false,
            doubts_signals: false,
            lacks_leader: false,
            was_overloaded: false,
            validity_without_idle_kinds: None,
            reading: Reading::default(),
            speed: SpeedLog::default(),
            unconfirmed: Vec::new(),
            was_cut_short: false,
            remarks: Vec::new(),
            before_faults: Vec::new(),
            steps: Learned::default(),
            effects: BTreeMap::new(),
            crashes: Vec::new(),
            folder: None,
            ended: Instant::now(),
            has_left_setup: false,
        }
    }
}

/// Returns the headlines of the causes of the findings of a run.
pub fn headlines(reading: &Reading) -> Vec<String> {
    let causes = reading.causes.iter().filter(|cause| cause.kind != CauseKind::Advice);
    causes.map(|cause| cause.headline()).collect()
}

/// Returns `true` if `verdict` says whether a fault has reached what it was to test.
pub fn is_of_reach(verdict: &Verdict) -> bool {
    let mut figures = verdict.measurements.iter();
    verdict.checker.parse::<WriteFault>().is_ok()
        || verdict.checker == STEPS
        || figures.any(|figure| figure.name == IDLE_CLOCK_JUMPS)
}

/// Runs the checkers on a stored run. Returns an error if the run's history or schedule cannot be read.
pub fn analyze_stored_run(harness: &Harness, run: &Path, was_overloaded: bool) -> Result<FinishedRun, Error> {
    let judged = harness.check(run)?;
    let reading = judged.render(Reading::of);
    let Run { history, verdicts, .. } = &judged;
    let mut observer = judged.observer();
    if was_overloaded {
        observer.set_overloaded();
    }
    let text = std::fs::read_to_string(run.join(SCHEDULE_FILE)).map_err(|e| e.to_string());
    let schedule = text.and_then(|text| plan_file::parse(&text));
    let failed = |e| Error::usage_error(format!("failed to read {}/{}: {e}", run.display(), SCHEDULE_FILE));
    let script = schedule.map_err(failed)?.script;
    let mut effects = FaultEffects::default();
    history.events.iter().for_each(|event| effects.apply_event(event));
    let effective = effects.effective_kinds();
    let injected = script.iter().filter(|fault| fault.injected.is_some());
    let restarts = verdicts
        .iter()
        .filter(|verdict| verdict.checker == Guarantee::Restart.name());
    let crashes = restarts.flat_map(|verdict| &verdict.anomalies);
    let mut unknown = verdicts
        .iter()
        .find(|verdict| verdict.validity == Validity::Unknown)
        .cloned();
    let mut header = history.header.clone();
    header
        .plan
        .script
        .retain(|fault| effective.contains(&fault.fault.family()));
    header.plan.faults.kinds.retain(|kind| effective.contains(kind));
    let has_idle_kinds = header.plan.fault_kinds() != history.header.plan.fault_kinds();
    let validity_without_idle_kinds = (unknown.is_some() && has_idle_kinds).then(|| {
        let verdicts = harness.registry.judge(&header, &history.events);
        unknown = verdicts
            .iter()
            .find(|verdict| verdict.validity == Validity::Unknown)
            .cloned();
        worst_validity(&verdicts)
    });
    let figures = verdicts.iter().flat_map(|verdict| &verdict.measurements);
    let has_begun = |phase| history.events.iter().any(|event| event.body == Body::Phase { phase });
    let doubts_leader = |verdict: &Verdict| {
        let is_liveness = matches!(
            verdict.checker.parse(),
            Ok(Guarantee::Recovery | Guarantee::FinalAgreement)
        );
        is_liveness && verdict.validity == Validity::Unknown
    };
    let has_stalled = history
        .events
        .iter()
        .any(|event| matches!(event.body, Body::Stalled { .. }));
    let observation = observer.finish(verdicts, script.clone(), None);
    let first_fault = history.events.iter().find(|event| matches!(event.body, Body::Fault(_)));
    let is_early = |kind: &FindingKind| {
        let verdict = verdicts.iter().find(|verdict| verdict.checker == kind.checker);
        verdict.zip(first_fault).is_some_and(|(verdict, fault)| {
            let mut own = verdict
                .anomalies
                .iter()
                .filter(|anomaly| anomaly.severity == kind.severity);
            verdict.total_anomalies == verdict.anomalies.len() as u64 && own.all(|anomaly| anomaly.to < fault.time)
        })
    };
    let is_lead = |verdict: &&Verdict| {
        verdict.validity == Validity::Unknown && verdict.checker != COVERAGE && !is_of_reach(verdict)
    };
    let lead = if has_begun(RunPhase::End) {
        verdicts.iter().find(is_lead)
    } else {
        None
    };
    Ok(FinishedRun {
        lead: lead.map(|verdict| format!("{}: {}", verdict.checker, verdict.summary)),
        before_faults: observation
            .findings
            .iter()
            .map(|finding| finding.kind.clone())
            .filter(is_early)
            .collect(),
        lacks_leader: !has_begun(RunPhase::Faults)
            || (has_begun(RunPhase::Final) && verdicts.iter().any(doubts_leader)),
        was_overloaded: was_overloaded || has_stalled,
        duration: Duration::ZERO,
        effective_faults: effects.effective_faults().map(|(id, _)| id).collect(),
        figures: figures.map(|figure| (figure.name.clone(), figure.value)).collect(),
        is_untested: unknown.is_some()
            && verdicts
                .iter()
                .all(|verdict| verdict.validity != Validity::Unknown || is_of_reach(verdict)),
        why_unknown: unknown.map(|verdict| verdict.summary).unwrap_or_default(),
        has_step_down_line: history.events.iter().any(|event| {
            matches!(
                event.body,
                Body::Pattern {
                    key: SignalKey::Deposed,
                    similarity: None,
                    ..
                }
            )
        }),
        doubts_signals: verdicts
            .iter()
            .any(|verdict| verdict.checker == "signals" && verdict.validity == Validity::Unknown),
        validity_without_idle_kinds,
        reading,
        steps: Learned::of(&judged.history.header, &judged.history.events),
        speed: SpeedLog::of(&judged.history.events),
        unconfirmed: Vec::new(),
        was_cut_short: history
            .events
            .iter()
            .any(|event| matches!(event.body, Body::Aborted { .. })),
        remarks: super::remarks(history, verdicts),
        crashes: crashes.filter_map(|crash| crash.explanation.first().cloned()).collect(),
        effects: injected
            .map(|fault| (fault.fault.family(), effective.contains(&fault.fault.family())))
            .collect(),
        observation,
        consequences: Consequences::of_run(&history.header, verdicts),
        folder: None,
        ended: Instant::now(),
        has_left_setup: has_begun(RunPhase::Faults),
    })
}
