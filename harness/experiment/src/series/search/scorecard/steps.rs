//! Adds the trials of the steps to the scorecard.
//!
//! Three ordinary rows teach the steps. When they have ended, each trial becomes an entry like any other. Only one with
//! a finding or without a verdict keeps a row; the row `steps` and the grid tell of the rest.
use super::sharing::Family;
use super::{Card, Entry, Permission};
use crate::series::search::repeats::RowFact;
use crate::series::search::scenarios::Setting;
use splitbrain_analysis::steps::Learned;
use splitbrain_report::scorecard::{Row, RowResult, Scorecard, StepGrid, StepTrial};
use splitbrain_search::scenario::trials::{STEPS, Trial, trials};

/// The rows whose runs show the start, a calm time, a crash and a deployment.
pub(super) const TEACHERS: [&str; 3] = ["no-fault", "leader-crashes", "leader-is-redeployed"];
/// Most trials of a search, and of `--scenario steps`.
const MAX_TRIALS: usize = 60;
const NO_TIME: &str = "left for lack of time";

/// The trials of a scorecard.
pub(super) struct Steps {
    incident: String,
    /// Most trials that run.
    budget: usize,
    permission: Permission,
    pub learned: Learned,
    /// The trials that do not run, each with the reason. `None` until the steps are learned.
    skipped: Option<Vec<(Trial, String)>>,
}

impl Steps {
    /// `budget` is `None` if the scorecard has the time for all trials.
    pub fn new(incident: &str, budget: Option<usize>, permission: Permission) -> Steps {
        Steps {
            incident: incident.into(),
            budget: budget.unwrap_or(MAX_TRIALS),
            permission,
            learned: Learned::default(),
            skipped: None,
        }
    }
}

impl Entry {
    pub(super) fn of_trial(trial: Trial, setting: &Setting, permission: &Permission) -> Result<Entry, String> {
        let case = setting.case_of(&trial).map_err(|why| why.to_string())?;
        let plan = setting.plan_of(&[&case], 0).map_err(|why| why.message().to_string())?;
        if let Some(why) = plan.script.iter().find_map(|fault| permission.objection(fault)) {
            return Err(why);
        }
        let mut entry = Entry::new(&case.name.clone(), &case.scenario.clone(), Some(case), NO_TIME.into());
        (entry.family, entry.trial) = (Family::of(&plan, &setting.stage), Some(trial));
        Ok(entry)
    }

    /// Returns `false` for a trial that the row `steps` stands for.
    pub(super) fn has_own_row(&self, row: &Row) -> bool {
        self.trial.is_none() || !(row.is_masked || matches!(row.seen(), RowResult::Survived | RowResult::NotRun))
    }
}

impl Card<'_> {
    pub(super) fn teaches(&self, index: usize) -> bool {
        self.steps.is_some() && TEACHERS.contains(&self.entries[index].row.scenario.as_str())
    }

    /// Queues the trials as soon as each teacher has ended.
    pub(super) fn queue_trials(&mut self, setting: &Setting) {
        let is_open = |index: usize| self.entries[index].row.is_pending && self.entries[index].row.runs == 0;
        if (0..self.entries.len()).any(|index| self.teaches(index) && is_open(index)) {
            return;
        }
        let Some(steps) = self.steps.as_ref().filter(|it| it.skipped.is_none()) else {
            return;
        };
        let (mut entries, mut skipped) = (Vec::new(), Vec::new());
        let all = trials(&steps.learned);
        // These trials stand for the rows that crash, freeze and redeploy a worker.
        let budget = steps.budget + all.iter().filter(|it| it.fault.then.is_some()).count();
        for trial in all {
            let control = self.entries.iter().position(|it| it.row.scenario == trial.control());
            let entry = match control.map(|index| self.row(index)) {
                // Harm that needs no disturbance would be charged to each step.
                Some(row) if row.seen() == RowResult::Violation => Err(format!("{} fails already", row.scenario)),
                _ if entries.len() >= budget => Err(NO_TIME.to_string()),
                _ => Entry::of_trial(trial.clone(), setting, &steps.permission),
            };
            match entry {
                Ok(entry) => entries.push(entry),
                Err(why) => skipped.push((trial, why)),
            }
        }
        self.steps
            .iter_mut()
            .for_each(|steps| steps.skipped = Some(skipped.clone()));
        for entry in entries {
            self.entries.push(entry);
            self.queue_after(self.entries.len() - 1, RowFact::Round, setting);
        }
    }

    /// Adds the grid and the row `steps` to `card`.
    pub(super) fn add_steps(&self, card: &mut Scorecard) {
        let cell = |trial: &Trial, result, why: &str| StepTrial {
            situation: trial.situation.name().into(),
            step: trial.fault.step.clone(),
            disturbance: trial.action(),
            result,
            summary: why.into(),
        };
        let (mut grid, mut total) = (StepGrid::default(), Row::default());
        for (index, entry) in self.entries.iter().enumerate() {
            if let Some((trial, row)) = entry.trial.as_ref().map(|trial| (trial, self.row(index))) {
                grid.trials.push(cell(trial, row.seen(), &row.summary));
                (total.runs, total.seconds) = (total.runs + row.runs, total.seconds + row.seconds);
            }
        }
        let skipped = self.steps.iter().flat_map(|steps| steps.skipped.iter().flatten());
        (grid.trials).extend(skipped.map(|(trial, why)| cell(trial, RowResult::NotRun, why)));
        grid.unread = Vec::from_iter(self.steps.iter().flat_map(|it| it.learned.unread.iter().cloned()));
        let has_findings = grid.trials.iter().any(|it| it.result > RowResult::Survived);
        let has_survived = grid.trials.iter().any(|it| it.result == RowResult::Survived);
        (total.scenario, total.summary) = (STEPS.into(), grid.summary());
        total.incident = self.steps.iter().map(|it| it.incident.as_str()).collect();
        total.result = if has_survived {
            RowResult::Survived
        } else {
            RowResult::NotRun
        };
        // Beside the row of a finding, "survived" would mislead.
        card.rows
            .extend((!has_findings && (self.steps.is_some() || total.runs > 0)).then_some(total));
        card.steps = (self.steps.is_some() || !grid.trials.is_empty()).then_some(grid);
    }
}
