//! Plans the runs that follow the scorecard: episodes from the product of faults, and varied and combined scenarios.
use crate::harness::registry::Registry;
use crate::runs::resolved_plan::header_and_nemesis;
use crate::series::common::pool::Selections;
use crate::series::common::scenarios::Setting;
use crate::series::common::timetable::Timetable;
use crate::series::executor::FinishedRun;
use crate::series::scorecard::Permission;
use rand::RngExt;
use rand::seq::SliceRandom;
use splitbrain_adapter::System;
use splitbrain_core::plan::Subject;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::{Rng, rng_for_label};
use splitbrain_core::{Nanos, Plan};
use splitbrain_report::scorecard::{Covered, Scorecard};
use splitbrain_search::product::{Mechanisms, Product, Selection};
use splitbrain_search::scenario::Case;
use splitbrain_search::series::append;

/// Factor of the rate from one level of load to the next. The third level saturates the clients of a database.
const HIGH_LOAD: f64 = 10.0;
const MAX_RATE: f64 = 10_000.0;
/// Number of draws after which a run takes the episodes that it has.
const MAX_DRAWS: usize = 200;

/// The cluster and the time of the next run.
pub struct Slot<'a> {
    /// Plan with its seed, and without a script.
    pub plan: Plan,
    pub system: &'a dyn System,
    pub duration: Nanos,
    pub timetable: &'a Timetable,
}

pub struct Exploration {
    product: Product,
    mechanisms: Mechanisms,
    cases: Vec<Case>,
    /// Cases that have not had their turn yet. A case has a turn for each of its rounds.
    unused: Vec<Case>,
    /// Rate for each level of load.
    rates: Vec<f64>,
    rng: Rng,
}

impl Exploration {
    /// `cases` are the scenarios that apply. `varies_rate` says whether the search can choose the load.
    pub fn new(
        registry: &Registry,
        setting: &Setting,
        permission: &Permission,
        mut cases: Vec<Case>,
        varies_rate: bool,
    ) -> Exploration {
        let plan = &setting.header.plan;
        let seed = setting.header.seed;
        let is_permitted = |plan: &Plan| plan.script.iter().all(|fault| permission.objection(fault).is_none());
        cases.retain(|case| case.scenario.has_faults());
        // An excuse would also count for the other episodes of a run.
        cases.retain(|case| setting.excused_promises(case.scenario.excuse).is_empty());
        cases.retain(|case| setting.plan_of(&[case], 0).is_ok_and(|plan| is_permitted(&plan)));
        let is_possible = |fault: &ScheduledFault| {
            let plan = setting.with_script(vec![fault.clone()]);
            is_permitted(&plan) && registry.resolve(plan.clone()).is_ok()
        };
        let subject = &plan.subject();
        let deploy = &plan.deploy;
        let has_load =
            varies_rate && (*subject == Subject::Candidates || deploy.has_clients() || deploy.workload.is_some());
        let levels = 1 + i32::from(has_load) + i32::from(has_load && deploy.has_clients());
        let rates: Vec<_> = (0..levels)
            .map(|level| (plan.rate * HIGH_LOAD.powi(level)).min(MAX_RATE))
            .collect();
        Exploration {
            product: Product::new(&setting.stage, rates.len(), seed, is_possible),
            mechanisms: Mechanisms::default(),
            cases,
            unused: Vec::new(),
            rates,
            rng: rng_for_label(seed, "exploration"),
        }
    }

    /// Returns a run with episodes from the product, or `None` if it has none for this cluster.
    pub fn product_run(&mut self, mut slot: Slot) -> Option<(Plan, Selections)> {
        let load = self.product.next_load();
        if self.rates.len() > 1 {
            slot.plan.rate = self.rates[load];
        }
        self.fill(&slot, |this, setting| {
            let (selection, parts) = this.product.next(load, &setting.stage, &this.mechanisms)?;
            Some((Some(selection), parts))
        })
    }

    /// Returns a run whose episodes are scenarios with drawn times. Each second one is combined with another scenario.
    pub fn scenario_run(&mut self, slot: Slot) -> Option<(Plan, Selections)> {
        self.fill(&slot, |this, setting| {
            let count = this.rng.random_range(1..=2);
            let parts = (0..count).filter_map(|_| {
                if this.unused.is_empty() {
                    let turns = |case: &Case| case.scenario.rounds.map_or(1, |rounds| rounds.get().into());
                    let copies = |case| std::iter::repeat_n(case, turns(case));
                    this.unused = this.cases.iter().flat_map(copies).cloned().collect();
                    this.unused.shuffle(&mut this.rng);
                }
                let script = this.unused.pop()?.varied_script(&setting.stage, &mut this.rng).ok()?;
                script
                    .iter()
                    .all(|fault| !this.mechanisms.is_idle(fault))
                    .then_some(script)
            });
            Some((None, parts.collect()))
        })
    }

    fn fill(
        &mut self,
        slot: &Slot,
        mut draw: impl FnMut(&mut Exploration, &Setting) -> Option<(Option<Selection>, Vec<Vec<ScheduledFault>>)>,
    ) -> Option<(Plan, Selections)> {
        let setting = Setting::new(&slot.plan, slot.system);
        let mut plan = setting.with_script(Vec::new());
        let mut selections = Vec::new();
        for _ in 0..MAX_DRAWS {
            let Some((selection, parts)) = draw(self, &setting) else {
                break;
            };
            let mut script = plan.script.clone();
            let number = append(&mut script, parts, &mut self.rng);
            let longer = setting.with_script(script);
            // A smaller cluster may lack the hosts of a fault.
            if longer.script.len() == plan.script.len() || header_and_nemesis(&longer, slot.system).is_err() {
                selection
                    .into_iter()
                    .for_each(|selection| self.product.note(selection, Some(0)));
                continue;
            }
            plan = longer;
            selections.extend(selection.map(|selection| (number, selection)));
            if slot.timetable.faults_phase(&plan) >= slot.duration {
                break;
            }
        }
        (!plan.script.is_empty()).then_some((plan, selections))
    }

    /// Notes which faults of a run had an effect. `run` is `None` if the run did not take place.
    pub fn note(&mut self, selections: &Selections, run: Option<&FinishedRun>) {
        let counts = run.map(|run| run.observation.count_by_episode(&run.effective_faults));
        for (number, selection) in selections {
            self.product.note(
                *selection,
                counts.as_ref().map_or(Some(0), |counts| counts.get(number).copied()),
            );
        }
        let Some(run) = run else { return };
        for fault in &run.observation.script {
            let had_effect = fault
                .injected
                .as_ref()
                .map(|injection| run.effective_faults.contains(&injection.id));
            had_effect
                .into_iter()
                .for_each(|had_effect| self.mechanisms.note(fault, had_effect));
        }
    }

    /// Leaves out faults like this one, unless they have an effect elsewhere.
    pub fn rule_out(&mut self, fault: &ScheduledFault) {
        self.mechanisms.rule_out(fault);
    }

    pub fn add_coverage(&self, card: &mut Scorecard) {
        [card.combinations, card.pairs] = self.product.shares(&self.mechanisms).map(|share| {
            let mut covered = Covered::default();
            covered.covered = share.covered;
            covered.all = share.all;
            Some(covered)
        });
    }
}
