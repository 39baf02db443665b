//! Adds the trials of the steps to the scorecard.
//!
//! Three ordinary rows teach the steps. Each trial then becomes an entry like any other. Only one with a finding or
//! without a verdict keeps a row; the row `steps` and the grid tell of the rest.
//!
//! The row `steps` is unknown if the tap cannot read the connection of the lock, or if the user has asked for trials
//! and none has run.
use super::sharing::Sharing;
use super::{Card, Entry, Permission};
use crate::series::common::repeats::RowFact;
use crate::series::common::scenarios::Setting;
use splitbrain_analysis::steps::Learned;
use splitbrain_core::FaultKind;
use splitbrain_core::sources::Sources;
use splitbrain_report::scorecard::{Row, RowResult, Scorecard, StepGrid, StepTrial};
use splitbrain_search::scenario::trials::{STEPS, Trial, trials};
use std::collections::BTreeSet;

/// The rows whose runs show the start, a fault-free time, a crash and a deployment.
pub(super) const LEARNING_SCENARIOS: [&str; 3] = ["no-fault", "leader-crashes", "leader-is-redeployed"];
/// The scenarios of this rank are one of each kind of incident.
const FIRST_RANK: u32 = 1;
const OVER_BUDGET: &str = "beyond the key trials of steps.toml";
const NO_TIME: &str = "left for lack of time";

/// The trials of a scorecard.
pub(super) struct Steps {
    incident: String,
    /// Most trials that run.
    budget: usize,
    permission: Permission,
    pub learned: Learned,
    /// The trials that do not run, each with the reason.
    skipped: Vec<(Trial, String)>,
}

impl Steps {
    /// `budget` is `None` if the user has asked for all trials.
    pub fn new(incident: &str, budget: Option<usize>, permission: Permission) -> Steps {
        Steps {
            incident: incident.into(),
            budget: budget.unwrap_or(usize::MAX),
            permission,
            learned: Learned::default(),
            skipped: Vec::new(),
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
        entry.sharing = Sharing::of(entry.case.as_ref(), &plan);
        entry.trial = Some(trial);
        Ok(entry)
    }

    /// Returns `false` for a trial that the row `steps` stands for. One that is `selected` by its name also shows that
    /// it was survived, which ends an earlier failure.
    pub(super) fn has_own_row(&self, row: &Row, selected: Option<&[String]>) -> bool {
        match row.seen() {
            _ if self.trial.is_none() => true,
            RowResult::Survived => selected.is_some_and(|names| names.contains(&row.scenario)),
            result => result != RowResult::NotRun && !row.is_masked,
        }
    }
}

impl Card<'_> {
    pub(super) fn teaches(&self, index: usize) -> bool {
        self.steps.is_some() && LEARNING_SCENARIOS.contains(&self.entries[index].row.scenario.as_str())
    }

    /// Queues the trials that the learning scenarios have shown so far.
    ///
    /// A leader shows its routine in each run, so its trials do not wait for the run without faults, which is the
    /// longest learning scenario. The trials follow the rows of the first rank, unless a time limit could then cost
    /// another row.
    pub(super) fn queue_trials(&mut self, setting: &Setting) {
        let has_leaders = Sources::of(&setting.header.plan).leader.is_some();
        let is_awaited =
            |Entry { row, .. }: &Entry| row.is_pending && row.runs == 0 && !(row.is_fault_free && has_leaders);
        let awaits_learning_scenario =
            (0..self.entries.len()).any(|index| self.teaches(index) && is_awaited(&self.entries[index]));
        if awaits_learning_scenario {
            return;
        }
        let Some(steps) = self.steps.as_ref() else {
            return;
        };
        let mut entries = Vec::new();
        let mut skipped = Vec::new();
        let all = trials(&steps.learned);
        let queued: Vec<_> = self.entries.iter().filter_map(|entry| entry.trial.as_ref()).collect();
        // These trials stand for the rows that crash, freeze and redeploy a worker.
        let budget = steps
            .budget
            .saturating_add(all.iter().filter(|trial| trial.fault.then.is_some()).count());
        for trial in all.into_iter().filter(|trial| !queued.contains(&trial)) {
            let control = self
                .entries
                .iter()
                .position(|entry| entry.row.scenario == trial.control());
            let entry = match control.map(|index| self.row(index)) {
                // Harm that needs no disturbance would be charged to each step.
                Some(row) if row.seen() == RowResult::Violation => Err(format!("{} fails already", row.scenario)),
                _ if queued.len() + entries.len() >= budget => Err(OVER_BUDGET.to_string()),
                _ => Entry::of_trial(trial.clone(), setting, &steps.permission),
            };
            match entry {
                Ok(entry) => entries.push(entry),
                Err(why) => skipped.push((trial, why)),
            }
        }
        self.steps
            .iter_mut()
            .for_each(|steps| steps.skipped.clone_from(&skipped));
        // One trial of each kind is first. Then come the long holds, which would otherwise end long after all others.
        let mut kinds: BTreeSet<_> = queued.iter().map(|trial| trial.action()).collect();
        entries.sort_by_cached_key(|entry| {
            let trial = entry.trial.as_ref();
            trial.map(|trial| match kinds.insert(trial.action()) {
                true => 0,
                false => 2 - u8::from(trial.fault.long),
            })
        });
        for entry in entries {
            self.entries.push(entry);
            self.queue_after(self.entries.len() - 1, RowFact::Round, setting);
        }
        if !self.has_deadline {
            let is_later = |entry: &Entry| {
                let rank = entry.case.as_ref().and_then(|case| case.scenario.rank);
                entry.trial.is_none() && rank.is_none_or(|rank| rank > FIRST_RANK)
            };
            let waiting = self.waiting.make_contiguous();
            waiting.sort_by_key(|(index, _)| is_later(&self.entries[*index]));
        }
    }

    /// Describes an unread connection whose steps the scorecard would have tried.
    fn hidden_steps(&self) -> Option<String> {
        let steps = self.steps.as_ref()?;
        let is_wanted = steps.budget > 0 && steps.permission.allows(FaultKind::Connection);
        if !is_wanted {
            return None;
        }
        let connection = steps.learned.hidden.as_ref()?;
        Some(format!("{connection}, so its steps were not tried"))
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
        let mut grid = StepGrid::default();
        let mut total = Row::default();
        for (index, entry) in self.entries.iter().enumerate() {
            if let Some((trial, row)) = entry.trial.as_ref().map(|trial| (trial, self.row(index))) {
                grid.trials.push(cell(trial, row.seen(), &row.summary));
                total.is_pending |= row.is_pending;
                total.runs += row.runs;
                total.seconds += row.seconds;
            }
        }
        let skipped = self.steps.iter().flat_map(|steps| &steps.skipped);
        grid.trials
            .extend(skipped.map(|(trial, why)| cell(trial, RowResult::NotRun, why)));
        grid.unread = self
            .steps
            .iter()
            .flat_map(|steps| steps.learned.unread.iter().cloned())
            .collect();
        let has_findings = grid.trials.iter().any(|trial| trial.result > RowResult::Survived);
        let has_survived = grid.trials.iter().any(|trial| trial.result == RowResult::Survived);
        total.scenario = STEPS.into();
        total.summary = grid.summary();
        total.incident = self.steps.iter().map(|steps| steps.incident.as_str()).collect();
        let mut names = self.options.selected.iter().flatten();
        let is_named = names.any(|name| name.split('/').next() == Some(STEPS));
        let hidden = self.hidden_steps();
        total.result = match &hidden {
            Some(_) => RowResult::Unknown,
            None if has_survived => RowResult::Survived,
            None if is_named && total.runs == 0 => RowResult::Unknown,
            None => RowResult::NotRun,
        };
        if let Some(why) = &hidden {
            total.summary.clone_from(why);
            let sentence = format!("The {why}.");
            card.unchecked = Some(
                card.unchecked
                    .take()
                    .map_or(sentence.clone(), |more| format!("{sentence} {more}")),
            );
        } else if self.steps.is_none() && total.result == RowResult::Unknown {
            total.summary += "; --scenario steps learns the steps again";
        }
        if self.steps.is_some() || !grid.trials.is_empty() {
            // Beside the row of a finding, "survived" would mislead.
            card.rows.extend((!has_findings || hidden.is_some()).then_some(total));
            card.steps = Some(grid);
        }
    }
}
