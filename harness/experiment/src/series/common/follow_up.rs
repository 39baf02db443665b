//! Carries out the steps that `repeats` decides for a run that has ended, and reports what they show.
use super::acceleration::{Accelerator, Fresh};
use super::confirmation::{Confirmed, Confirmer};
use super::repeats::{Fate, Health, Role, RunFact, Step};
use crate::error::Error;
use crate::series::executor::FinishedRun;
use splitbrain_core::{Nanos, Plan, Validity};
use splitbrain_search::{Finding, plan_of_episode};

pub struct FollowUp<'a> {
    pub accelerator: &'a Accelerator<'a>,
    pub confirmer: &'a Confirmer,
    /// The plan of the run, without the speed of the search.
    pub plan: &'a Plan,
    pub fresh: Fresh<'a>,
}

struct Repetition {
    plan: Plan,
    run: FinishedRun,
    /// The claimed findings that are still unproven after it.
    missing: Vec<Finding>,
}

fn health(run: &FinishedRun) -> Health {
    Health {
        was_fast: run.speed.real_until.is_some(),
        has_obstacle: run.speed.obstacle.is_some(),
        is_broken: run.observation.failure.is_some() || run.lacks_leader,
        is_invalid: run.observation.validity == Validity::Invalid,
    }
}

impl FollowUp<'_> {
    /// Returns what counts of a run that was started with [`Accelerator::fast`].
    pub fn settle(&self, role: Role, run: FinishedRun) -> Result<Confirmed, Error> {
        let accelerator = self.accelerator;
        let plan = self.plan;
        let repeat = |plan: &Plan| accelerator.repeat(plan, self.fresh);
        let mut step = Step::first(role);
        let mut confirmed = Confirmed::from(run);
        let mut claimed = Vec::new();
        loop {
            let (fact, repetition) = match step {
                Step::Inspect => {
                    accelerator.note_obstacle(&confirmed.run);
                    (RunFact::Ran(health(&confirmed.run)), None)
                }
                Step::RetryFast => self.retry(accelerator.fast(plan)),
                Step::RetryReal => self.retry(plan.clone()),
                Step::Claim { .. } => {
                    claimed = accelerator.claim(&confirmed.run);
                    let can_end_fast = accelerator.can_end_fast(&claimed);
                    match claimed.is_empty() {
                        true => (RunFact::Clear, None),
                        false => (RunFact::Unproven { can_end_fast }, None),
                    }
                }
                Step::Prove {
                    ends_fast,
                    only_episode,
                    ..
                } => self.prove(&confirmed.run, &claimed, ends_fast, only_episode),
                Step::DropUnproven => {
                    accelerator.drop_unproven(&mut confirmed);
                    accelerator.trust_repeated(&mut confirmed.run);
                    match confirmed.run.observation.doubtful.is_empty() {
                        true => (RunFact::Clear, None),
                        false => (RunFact::Doubtful, None),
                    }
                }
                Step::RepeatDoubtful => {
                    confirmed = confirmed.settle_doubts(plan, repeat)?;
                    accelerator.note_repeated(&confirmed.run);
                    (RunFact::Clear, None)
                }
                Step::RepeatEpisodes => {
                    confirmed = self.confirmer.confirm(plan, confirmed, repeat)?;
                    (RunFact::Clear, None)
                }
                Step::SetAside => {
                    accelerator.set_aside(&mut confirmed);
                    confirmed.set_doubts_aside(false, |_| false);
                    (RunFact::Clear, None)
                }
                Step::End => return Ok(confirmed),
            };
            let (fate, next) = step.next(role, fact);
            if let Some(repetition) = repetition {
                self.apply(fate, repetition, &mut confirmed);
            }
            step = next;
        }
    }

    fn retry(&self, plan: Plan) -> (RunFact, Option<Repetition>) {
        let Some(run) = (self.fresh)(&plan, None) else {
            return (RunFact::NoRun, None);
        };
        let missing = Vec::new();
        (RunFact::Ran(health(&run)), Some(Repetition { plan, run, missing }))
    }

    fn prove(
        &self,
        fast: &FinishedRun,
        claimed: &[Finding],
        ends_fast: bool,
        only_episode: bool,
    ) -> (RunFact, Option<Repetition>) {
        let accelerator = self.accelerator;
        let seen = &fast.observation;
        let (plan, start) = match seen.episode_of(&claimed[0]) {
            Some(number) if only_episode && self.plan.has_episodes() => {
                (plan_of_episode(self.plan, number), seen.episode_start(number))
            }
            _ => (self.plan.clone(), Nanos::ZERO),
        };
        let paced = ends_fast.then(|| accelerator.real_around(&plan, fast, claimed, start));
        let Some(mut run) = accelerator.prove(paced.as_ref().unwrap_or(&plan), fast, claimed, self.fresh) else {
            return (RunFact::NoRun, None);
        };
        if run.was_cut_short {
            // The rest of the run could have explained its other findings.
            run.observation
                .findings
                .retain(|finding| claimed.iter().any(|own| own.kind == finding.kind));
        }
        let missing = accelerator.open(fast);
        let is_lost = |finding: &Finding| {
            !finding.kind.brief
                && accelerator.is_proven(fast, finding)
                && run.observation.finding_of_kind(&finding.kind).is_none()
        };
        let fact = RunFact::Tried {
            missing: missing.iter().map(|finding| finding.kind.severity).max(),
            can_refute: run.can_refute(),
            loses_finding: run.was_cut_short || seen.findings.iter().any(is_lost),
        };
        (fact, Some(Repetition { plan, run, missing }))
    }

    fn apply(&self, fate: Fate, Repetition { plan, mut run, missing }: Repetition, confirmed: &mut Confirmed) {
        if matches!(fate, Fate::Decides | Fate::DecidesAndReplaces) {
            confirmed.doubts.extend(missing);
        }
        match fate {
            Fate::Unused => {}
            Fate::Replaces => confirmed.run = run,
            Fate::Accompanies | Fate::Decides => {
                self.accelerator.take_unproven(&mut run);
                confirmed.repetitions.push((plan, run));
            }
            Fate::DecidesAndReplaces => {
                run.duration += confirmed.run.duration;
                let fast = std::mem::replace(&mut confirmed.run, run);
                if !confirmed.doubts.is_empty() {
                    confirmed.doubted.get_or_insert(fast);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Harness;
    use crate::series::executor::{Interest, Viewer};
    use splitbrain_core::script::{Injection, ScheduledFault};
    use splitbrain_core::{Environment, Plan, Severity};
    use splitbrain_search::{FindingKind, Observation};
    use std::cell::RefCell;

    /// Returns a run of `plan` that has a violation at 50 s of its faults phase, if `shows` is set.
    fn run(plan: &Plan, shows: bool) -> FinishedRun {
        let mut run = FinishedRun::new(Observation::default(), Default::default());
        let plan = plan.clone();
        run.speed.real_until = plan.speed.map(|_| plan.speed_after.unwrap_or_default());
        if shows {
            let at = Nanos::secs(50);
            let kind = FindingKind {
                severity: Severity::Violation,
                checker: "exclusion".into(),
                brief: false,
            };
            run.observation.findings.push(Finding {
                kind,
                title: "two leaders".into(),
                hosts: Vec::new(),
                from: at,
                to: at,
            });
            run.observation.validity = Validity::Invalid;
        }
        run
    }

    /// Settles a row that has the violation at speed.
    fn settle(accelerator: &Accelerator, plan: &Plan, fresh: Fresh) -> Confirmed {
        let follow_up = FollowUp {
            accelerator,
            confirmer: &Confirmer::default(),
            plan,
            fresh,
        };
        follow_up.settle(Role::Row, run(&accelerator.fast(plan), true)).unwrap()
    }

    /// Settles two rows that have the violation at speed. `repetitions` says whether each further run shows it. Returns
    /// the verdicts, the number of doubts, and the keys `speed-after` of the further runs.
    fn two_rows(repetitions: &[bool]) -> ([Validity; 2], usize, Vec<Option<Nanos>>) {
        let harness = Harness::new("unused");
        let plan = Plan::new("raft", Environment::Local);
        let accelerator = Accelerator::new(&harness, &plan, &plan, Nanos::secs(40), Severity::Violation);
        let started = RefCell::new(Vec::new());
        let fresh = |again: &Plan, _: Option<Viewer>| {
            let shows = *repetitions.get(started.borrow().len())?;
            started.borrow_mut().push(again.speed_after);
            Some(run(again, shows))
        };
        let rows = [(); 2].map(|()| settle(&accelerator, &plan, &fresh));
        let doubts = rows.iter().map(|row| row.doubts.len()).sum();
        (
            rows.map(|row| row.run.observation.validity),
            doubts,
            started.into_inner(),
        )
    }

    #[test]
    fn a_repetition_without_a_verdict_refutes_nothing() {
        let harness = Harness::new("unused");
        let plan = Plan::new("raft", Environment::Local);
        let spoilers: [fn(&mut FinishedRun); 3] = [
            |run| run.was_cut_short = true,
            |run| run.observation.validity = Validity::Unknown,
            |run| run.observation.failure = Some("a host was lost".into()),
        ];
        for spoil in spoilers {
            let accelerator = Accelerator::new(&harness, &plan, &plan, Nanos::secs(40), Severity::Violation);
            let fresh = |again: &Plan, _: Option<Viewer>| {
                let mut again = run(again, false);
                spoil(&mut again);
                Some(again)
            };
            let row = settle(&accelerator, &plan, &fresh).run;
            assert_eq!(
                (row.observation.validity, row.unconfirmed.len()),
                (Validity::Unknown, 1)
            );
        }
    }

    #[test]
    fn a_finding_at_speed_counts_only_after_a_repetition_at_real_speed() {
        use Validity::{Invalid, Unknown, Valid};
        let partly = Some(Nanos::secs(60));
        assert_eq!(two_rows(&[true]), ([Invalid; 2], 0, vec![partly]));
        assert_eq!(two_rows(&[false, true]), ([Invalid; 2], 0, vec![partly, None]));
        let by_second_row = ([Valid, Invalid], 1, vec![partly, None, partly]);
        assert_eq!(two_rows(&[false, false, true]), by_second_row);
        assert_eq!(two_rows(&[]), ([Unknown; 2], 2, Vec::new()));
    }

    #[test]
    fn a_proof_of_one_row_does_not_fail_a_row_that_was_only_slow() {
        let harness = Harness::new("unused");
        let plan = Plan::new("raft", Environment::Local);
        let accelerator = Accelerator::new(&harness, &plan, &plan, Nanos::secs(40), Severity::Violation);
        let row = |scenario: &str, repeats: bool| {
            let labelled = |run: FinishedRun| FinishedRun {
                scenario: scenario.into(),
                ..run
            };
            let follow_up = FollowUp {
                accelerator: &accelerator,
                confirmer: &Confirmer::default(),
                plan: &plan,
                fresh: &|again, _| Some(labelled(run(again, repeats))),
            };
            let settled = follow_up.settle(Role::Row, labelled(run(&accelerator.fast(&plan), true)));
            settled.unwrap().run.observation.validity
        };
        assert_eq!(row("leader-crashes", true), Validity::Invalid);
        assert_eq!(row("standby-is-cut-off", false), Validity::Valid);
        assert_eq!(row("leader-freezes", true), Validity::Invalid);
    }

    #[test]
    fn a_repetition_ends_at_the_proof_that_its_row_needs() {
        let harness = Harness::new("unused");
        let plan = Plan::new("raft", Environment::Local);
        for (proves_each_kind, expected) in [(false, Interest::Satisfied), (true, Interest::Continues)] {
            let mut accelerator = Accelerator::new(&harness, &plan, &plan, Nanos::secs(40), Severity::Violation);
            accelerator.proves_each_kind = proves_each_kind;
            let mut fast = run(&accelerator.fast(&plan), true);
            fast.observation.findings.extend_from_within(..);
            fast.observation.findings[1].kind.severity = Severity::Hazard;
            let fresh = |again: &Plan, viewer: Option<Viewer>| {
                let previews = [run(again, false), run(&accelerator.fast(&plan), true), run(again, true)];
                assert_eq!(
                    previews.each_ref().map(viewer.unwrap()),
                    [Interest::Continues, Interest::Continues, expected]
                );
                assert!(!accelerator.is_proven(&fast, &previews[2].observation.findings[0]));
                Some(run(again, true))
            };
            let paced = accelerator.real_around(&plan, &fast, &fast.observation.findings, Nanos::ZERO);
            accelerator.prove(&paced, &fast, &accelerator.claim(&fast), &fresh);
            assert_eq!(accelerator.claim(&fast).len(), usize::from(proves_each_kind));
            let removed = accelerator.take_unproven(&mut fast);
            assert_eq!(
                removed[0].kind.severity,
                Severity::Hazard,
                "a kind without a proof never counts"
            );
        }
    }

    #[test]
    fn only_the_wait_for_a_late_fault_is_fast_until_a_repetition_has_failed() {
        let harness = Harness::new("unused");
        let plan = Plan::new("raft", Environment::Local);
        let accelerator = Accelerator::new(&harness, &plan, &plan, Nanos::secs(10), Severity::Violation);
        let real_from = |seconds| {
            let mut fast = run(&accelerator.fast(&plan), true);
            let at = Nanos::secs(seconds);
            let mut fault = ScheduledFault::new(splitbrain_core::FaultKind::Kill, at, at);
            fault.injected = Some(Injection {
                id: 1,
                at,
                hosts: Vec::new(),
                description: String::new(),
            });
            fast.observation.script.push(fault);
            accelerator
                .real_around(&plan, &fast, &fast.observation.findings, Nanos::ZERO)
                .speed_before
        };
        assert_eq!([5, 40, 60].map(real_from), [None, Some(Nanos::secs(30)), None]);
        settle(&accelerator, &plan, &|again, _| Some(run(again, false)));
        assert_eq!(real_from(40), None);
    }
}
