//! Executes the runs of a search at speed, and knows which findings are proven at real speed.
//!
//! To the system, speed is a slow machine, on which a correct program can miss its own timers. A kind of finding
//! that slowness can explain therefore counts only after a fresh cluster has shown it at real speed. The other
//! runs for which this proof counts wait for it (see `proven`). The repetition ends as soon as its history has the
//! proof.
//!
//! One repetition serves all kinds of its run, and runs with different causes are repeated at the same time.
use super::confirmation::Confirmed;
use super::proven::{Claim, Proven, Reason};
use crate::harness::Harness;
use crate::harness::progress::Progress;
use crate::series::executor::{FinishedRun, Interest, Viewer};
use splitbrain_core::plan::Written;
use splitbrain_core::speed::{Pacing, Speed};
use splitbrain_core::{Guarantee, Nanos, Plan, Severity, Validity};
use splitbrain_search::{Finding, FindingKind};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Instant;

/// Number of repetitions that try to show a kind at the same time, after one has failed to.
const RIVAL_PROOFS: usize = 3;

/// Executes a plan on a fresh cluster. Returns `None` if the search has no time left.
pub type Fresh<'a> = &'a dyn Fn(&Plan, Option<Viewer>) -> Option<FinishedRun>;

struct Kinds {
    proven: Proven,
    /// The kinds that a repetition has shown again, each with the reason of the repeated run.
    repeated: BTreeSet<Claim>,
    /// The same for the kinds that the repetitions are trying to show, once for each repetition.
    pending: Vec<Claim>,
    /// The kinds that a repetition has failed to show.
    missed: BTreeSet<FindingKind>,
    proofs: Proofs,
}

/// The runs that have ended, but lack a proof.
#[derive(Clone, Default)]
pub struct Proofs {
    /// The start and the expected duration of each active repetition.
    pub active: Vec<(Instant, Nanos)>,
    /// Number of runs that wait for the repetition of another one.
    pub waiting: usize,
}

pub struct Accelerator<'a> {
    harness: &'a Harness,
    speed: Speed,
    /// `None` if the search has real speed.
    pub pacing: Option<Pacing>,
    /// Whether brief overlaps fail the search.
    counts_brief: bool,
    /// Whether each kind needs a proof, even a hazard in a search with a proven violation.
    pub proves_each_kind: bool,
    has_announced: AtomicBool,
    has_obstacle: AtomicBool,
    kinds: Mutex<Kinds>,
    settled: Condvar,
}

/// The check of the standbys has no times.
fn has_times(finding: &Finding) -> bool {
    finding.kind.checker != Guarantee::Standbys.name()
}

/// Returns `true` if a run had real speed until the end of a finding, or if its speed does not matter.
fn is_real(run: &FinishedRun, finding: &Finding) -> bool {
    let end = if has_times(finding) { finding.to } else { Nanos::MAX };
    run.speed.was_real_until(end) || run.at_any_speed.contains(&finding.kind)
}

fn real_kinds(run: &FinishedRun) -> Vec<FindingKind> {
    let real = run.observation.findings.iter().filter(|finding| is_real(run, finding));
    real.map(|finding| finding.kind.clone()).collect()
}

impl<'a> Accelerator<'a> {
    /// `written` is the plan of the user, whose key `speed` the runs of the search lack.
    pub fn new(harness: &'a Harness, written: &Plan, plan: &Plan, timeout: Nanos, fails_from: Severity) -> Self {
        let speed = written.speed.unwrap_or(Speed::Auto);
        Accelerator {
            harness,
            speed,
            pacing: speed
                .pacing(timeout)
                .filter(|pacing| (plan.placement().allows_speed() || !pacing.is_auto) && plan.shape().gains_by_speed()),
            counts_brief: fails_from == Severity::Hazard,
            proves_each_kind: true,
            has_announced: AtomicBool::new(false),
            has_obstacle: AtomicBool::new(false),
            kinds: Mutex::new(Kinds {
                proven: Proven::new(fails_from),
                repeated: BTreeSet::new(),
                pending: Vec::new(),
                missed: BTreeSet::new(),
                proofs: Proofs::default(),
            }),
            settled: Condvar::new(),
        }
    }

    fn kinds(&self) -> MutexGuard<'_, Kinds> {
        self.kinds.lock().expect("no thread panics while it holds the lock")
    }

    /// Returns `true` while the runs of the search are fast.
    pub fn is_fast(&self) -> bool {
        self.pacing.is_some() && !self.has_obstacle.load(Ordering::Relaxed)
    }

    /// Returns `plan` with the speed of the search.
    pub fn fast(&self, plan: &Plan) -> Plan {
        if self.is_fast() {
            plan.at_speed(self.speed, None)
        } else {
            plan.clone()
        }
    }

    /// Repeats a plan at speed, for a series that asks how often a finding occurs. The run has no unproven finding.
    pub fn repeat(&self, plan: &Plan, fresh: Fresh) -> Option<FinishedRun> {
        let mut run = fresh(&self.fast(plan), None)?;
        self.take_unproven(&mut run);
        Some(run)
    }

    /// Reports the first finding of a run that does not count yet.
    pub fn announce(&self, run: &FinishedRun) {
        let is_unproven = |finding: &Finding| !is_real(run, finding) && !self.is_proven(run, finding);
        let mut own = run
            .observation
            .findings
            .iter()
            .filter(|finding| self.counts(run, finding));
        if let Some(finding) =
            own.find(|finding| is_unproven(finding) || run.observation.doubtful.contains(&finding.kind))
        {
            self.harness.report(Progress::Unconfirmed {
                scenario: &run.scenario,
                finding,
                causes: &run.causes(),
            });
        }
    }

    /// Reports the first finding of a scorecard while its run is active. A cause needs the whole run.
    pub fn announce_first(&self, scenario: &str, preview: &FinishedRun) -> Interest {
        let first = preview
            .observation
            .findings
            .iter()
            .find(|finding| self.counts(preview, finding));
        if self.has_announced.fetch_or(first.is_some(), Ordering::Relaxed) {
            return Interest::Ended;
        }
        let Some(finding) = first else {
            return Interest::Continues;
        };
        self.harness.report(Progress::Unconfirmed {
            scenario,
            finding,
            causes: &[],
        });
        Interest::Ended
    }

    pub fn proofs(&self) -> Proofs {
        self.kinds().proofs.clone()
    }

    /// Returns `true` while a repetition tries to prove a violation.
    pub fn awaits_violation(&self) -> bool {
        self.kinds()
            .pending
            .iter()
            .any(|(kind, _)| kind.severity == Severity::Violation)
    }

    fn counts(&self, run: &FinishedRun, finding: &Finding) -> bool {
        (!finding.kind.brief || self.counts_brief) && run.consequences.cause_of(&finding.kind).is_none()
    }

    /// Returns `true` if a proof at real speed counts for this finding of `run`.
    pub fn is_proven(&self, run: &FinishedRun, finding: &Finding) -> bool {
        let reason = Reason::of(run);
        self.kinds().proven.includes(&finding.kind, &reason)
    }

    /// Sets the unproven findings of a run aside, without a repetition.
    pub fn set_aside(&self, confirmed: &mut Confirmed) {
        confirmed.doubts = self.take_unproven(&mut confirmed.run);
        confirmed.run.unconfirmed.clone_from(&confirmed.doubts);
    }

    /// Gives the rest of the search real speed if `run` has met an obstacle.
    pub fn note_obstacle(&self, run: &FinishedRun) {
        let Some(why) = &run.speed.obstacle else { return };
        if !self.has_obstacle.swap(true, Ordering::Relaxed) {
            self.harness.report(Progress::Narrowed { dropped: "speed", why });
        }
    }

    /// Returns `true` if a run can show `findings` at real speed, and be fast afterwards.
    pub fn can_end_fast(&self, findings: &[Finding]) -> bool {
        self.is_fast() && findings.iter().all(has_times)
    }

    /// Returns the plan that has real speed until the `findings` of `fast` would have ended. Their times count from
    /// `start`.
    ///
    /// The wait for a late fault is fast, except for its last failure timeout. Effects have no times, so they could be
    /// from this wait. Speed can also leave traces, such as missed timers, which may be why a kind was missed before.
    pub fn real_around(&self, plan: &Plan, fast: &FinishedRun, findings: &[Finding], start: Nanos) -> Plan {
        let timeout = self.timeout();
        let from = findings.iter().map(|finding| finding.from).min().unwrap_or_default();
        let to = findings.iter().map(|finding| finding.to).max().unwrap_or_default();
        let injections = fast.observation.script.iter().flat_map(|fault| &fault.injected);
        let fault = injections
            .map(|injection| injection.at)
            .filter(|at| (start..=from).contains(at))
            .min();
        let can_skip = plan.deploy.effects.is_none()
            && findings
                .iter()
                .all(|finding| !self.kinds().missed.contains(&finding.kind));
        let in_plan = |time: Nanos| Nanos::millis((time - start).0 / 1_000_000);
        let keys = Written {
            speed: Some(self.speed),
            speed_before: fault
                .filter(|at| can_skip && *at > start + timeout * 2)
                .map(|at| in_plan(at - timeout)),
            speed_after: Some(in_plan(to + Nanos(timeout.0 / 4))),
            ..Written::default()
        };
        keys.over(plan.clone())
    }

    fn timeout(&self) -> Nanos {
        self.pacing.map_or(Nanos::ZERO, |pacing| pacing.timeout)
    }

    /// Returns the findings of `run` that need a proof. Violations are first.
    pub fn open(&self, run: &FinishedRun) -> Vec<Finding> {
        let reason = Reason::of(run);
        self.open_among(&self.kinds().proven, run, &reason)
    }

    fn open_among(&self, known: &Proven, run: &FinishedRun, reason: &Reason) -> Vec<Finding> {
        let own = run
            .observation
            .findings
            .iter()
            .filter(|finding| self.counts(run, finding))
            .cloned();
        let mut open: Vec<_> = own.filter(|finding| !known.includes(&finding.kind, reason)).collect();
        if !self.proves_each_kind && known.has_violation() {
            open.retain(|finding| finding.kind.severity == Severity::Violation);
        }
        open
    }

    /// Returns the findings of `run` that need a proof of their own, after other runs have tried theirs. Runs that
    /// it would serve then wait until the caller has called [`Accelerator::prove`], unless they have a new cause.
    pub fn claim(&self, run: &FinishedRun) -> Vec<Finding> {
        let reason = Reason::of(run);
        let mut kinds = self.kinds();
        kinds.proven.add(real_kinds(run), &reason);
        self.settled.notify_all();
        let is_awaited = |kinds: &mut Kinds| {
            let is_known = |cause: &String| {
                kinds
                    .pending
                    .iter()
                    .chain(&kinds.repeated)
                    .any(|(_, known)| known.causes.contains(cause))
            };
            let is_taken = |finding: &Finding| {
                let most = if kinds.missed.contains(&finding.kind) {
                    RIVAL_PROOFS
                } else {
                    1
                };
                let serves = |claim: &&Claim| kinds.proven.serves(claim, &finding.kind, &reason);
                kinds.pending.iter().filter(serves).count() >= most
            };
            let open = self.open_among(&kinds.proven, run, &reason);
            let mut worst = open
                .iter()
                .filter(|finding| finding.kind.severity == open[0].kind.severity);
            reason.causes.iter().all(is_known) && worst.any(is_taken)
        };
        kinds.proofs.waiting += 1;
        let mut kinds = self
            .settled
            .wait_while(kinds, is_awaited)
            .expect("no thread panics while it holds the lock");
        kinds.proofs.waiting -= 1;
        let wanted = self.open_among(&kinds.proven, run, &reason);
        kinds
            .pending
            .extend(wanted.iter().map(|finding| (finding.kind.clone(), reason.clone())));
        wanted
    }

    /// Executes `plan` until `fast` needs no more proof, and releases the claim, which must not be empty.
    pub fn prove(&self, plan: &Plan, fast: &FinishedRun, claimed: &[Finding], fresh: Fresh) -> Option<FinishedRun> {
        self.harness.report(Progress::Confirming { kind: &claimed[0].kind });
        let reason = Reason::of(fast);
        let Plan {
            speed_before: real_from,
            speed_after,
            ..
        } = plan.clone();
        let shown = |run: &FinishedRun| {
            let follows_wait = |finding: &Finding, start: Nanos| {
                let start = start + Nanos(self.timeout().0 / 2);
                has_times(finding) && finding.from > start && run.speed.was_real_between(start, finding.to)
            };
            let is_shown = |finding: &&Finding| {
                is_real(run, finding) || real_from.is_some_and(|start| follows_wait(finding, start))
            };
            run.observation
                .findings
                .iter()
                .filter(is_shown)
                .map(|finding| finding.kind.clone())
                .collect::<Vec<_>>()
        };
        // A preview proves nothing, because only the end of a run records the delays that can excuse a finding. The
        // last attempt, which has no fast end, therefore ends early only for the proof of another run.
        let view = |preview: &FinishedRun| {
            let mut proven = self.kinds().proven.clone();
            proven.add(speed_after.iter().flat_map(|_| shown(preview)), &reason);
            match self.open_among(&proven, fast, &reason).is_empty() {
                true => Interest::Satisfied,
                false => Interest::Continues,
            }
        };
        let proof = (claimed[0].from + self.timeout()).min(fast.observation.faults_phase());
        let active = (
            Instant::now(),
            fast.speed.real_setup + proof - real_from.unwrap_or_default(),
        );
        self.kinds().proofs.active.push(active);
        let again = fresh(plan, Some(&view));
        let mut kinds = self.kinds();
        if let Some(run) = &again {
            for kind in shown(run) {
                if fast.observation.finding_of_kind(&kind).is_some() && !run.observation.doubtful.contains(&kind) {
                    kinds.repeated.insert((kind.clone(), reason.clone()));
                }
                kinds.proven.add([kind], &reason);
            }
        }
        kinds.proofs.active.retain(|proof| *proof != active);
        let missed = self.open_among(&kinds.proven, fast, &reason);
        kinds.missed.extend(missed.into_iter().map(|finding| finding.kind));
        for finding in claimed {
            let index = kinds
                .pending
                .iter()
                .position(|pending| pending.0 == finding.kind && pending.1 == reason);
            kinds.pending.swap_remove(index.expect("the kind was claimed"));
        }
        self.settled.notify_all();
        again
    }

    /// Notes that a fresh cluster has shown the remaining doubtful violations of `run` again.
    pub fn note_repeated(&self, run: &FinishedRun) {
        let seen = &run.observation;
        let shown = seen.doubtful.iter().filter(|kind| seen.finding_of_kind(kind).is_some());
        self.kinds()
            .repeated
            .extend(shown.map(|kind| (kind.clone(), Reason::of(run))));
    }

    /// Ends the doubt about the violations that a repetition has shown. At real speed, it must be for the same cause.
    pub fn trust_repeated(&self, run: &mut FinishedRun) {
        let kinds = self.kinds();
        let own = run.causes();
        let fits = |causes: &[String]| run.speed.real_until.is_some() || (!own.is_empty() && own == causes);
        run.observation.doubtful.retain(|kind| {
            let root = run.consequences.cause_of(kind).unwrap_or(kind);
            !kinds
                .repeated
                .iter()
                .any(|(kind, why)| kind == root && fits(&why.causes))
        });
    }

    /// Removes the findings that no run has shown at real speed, and their consequences. Returns the former.
    pub fn take_unproven(&self, run: &mut FinishedRun) -> Vec<Finding> {
        let real = real_kinds(run);
        let reason = Reason::of(run);
        let kinds = self.kinds();
        let FinishedRun {
            observation,
            consequences,
            ..
        } = run;
        let is_proven = |kind: &FindingKind| kinds.proven.includes(kind, &reason) || real.contains(kind);
        let stays = |finding: &Finding| {
            real.contains(&finding.kind) || is_proven(consequences.cause_of(&finding.kind).unwrap_or(&finding.kind))
        };
        let mut removed: Vec<_> = observation.findings.extract_if(.., |finding| !stays(finding)).collect();
        if !removed.is_empty() && observation.validity != Validity::Unknown {
            observation.validity = match observation.findings.first().map(|finding| finding.kind.severity) {
                Some(Severity::Violation) => Validity::Invalid,
                Some(Severity::Hazard) => Validity::ValidWithHazards,
                None => Validity::Valid,
            };
        }
        observation
            .doubtful
            .retain(|kind| removed.iter().all(|finding| finding.kind != *kind));
        removed.retain(|finding| {
            (!finding.kind.brief || self.counts_brief) && consequences.cause_of(&finding.kind).is_none()
        });
        removed
    }

    /// A run with a finding that was neither proven nor refuted has no verdict.
    pub fn drop_unproven(&self, confirmed: &mut Confirmed) {
        let mut open = self.take_unproven(&mut confirmed.run);
        open.retain(|finding| confirmed.doubts.iter().all(|doubt| doubt.kind != finding.kind));
        let run = &mut confirmed.run;
        if let Some(first) = open.first().filter(|_| run.observation.validity != Validity::Invalid) {
            run.observation.validity = Validity::Unknown;
            run.why_unknown = format!("unconfirmed at real speed: {}", first.title);
        }
        run.unconfirmed.clone_from(&open);
        confirmed.doubts.extend(open);
    }
}
