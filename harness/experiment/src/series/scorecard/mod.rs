//! Runs each scenario, and fills its row of the scorecard.
//!
//! The finding of a row comes from a fresh cluster, so no scenario can spoil another one. `repeats` decides which
//! runs a row gets.
//!
//! Each scorecard has a scenario without faults. What it finds is not charged to the other rows. Its row also gets
//! what the other runs show before their first faults.
//!
//! If an old leader never logs its step-down, a run cannot tell a split brain from a wrong pattern. Such a scenario is
//! repeated after a *prologue*: another scenario in which the pattern has matched.
pub mod conclusion;
mod files;
mod options;
mod permission;
mod protocols;
mod rows;
pub mod scoring;
mod sharing;
mod steps;
#[cfg(test)]
mod tests;

pub use files::read_search;
pub use options::ScorecardOptions;
pub use permission::Permission;

use crate::error::Error;
use crate::harness::registry::Registry;
use crate::harness::shard::Shard;
use crate::plan_file::shell_quote;
use crate::series::common::repeats::{AttemptResult, RowAction, RowFact, RowState};
use crate::series::common::scenarios::Setting;
use crate::series::common::summary::Unconfirmed;
use crate::series::executor::{FinishedRun, headlines};
use rows::{Attempt, Attribution};
use sharing::{Costs, Sharing};
use splitbrain_core::secrets::PlanSecrets;
use splitbrain_core::{Guarantee, Nanos, Plan, Severity, seed};
use splitbrain_report::scorecard::{Change, Row, RowResult, Scorecard};
use splitbrain_search::scenario::trials::{STEPS, Trial};
use splitbrain_search::scenario::{Case, Scenario};
use splitbrain_search::{Finding, FindingKind};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use steps::{LEARNING_SCENARIOS, Steps};

/// Number of rows at the start whose findings are reported before their runs end. This costs processor time.
const FIRST_ROWS: usize = 4;

struct Entry {
    /// The row with its figures, but without its result.
    row: Row,
    case: Option<Case>,
    attempts: Vec<Attempt>,
    state: RowState,
    sharing: Sharing,
    trial: Option<Trial>,
}

impl Entry {
    /// `why` is the summary for as long as the row has no run.
    fn new(name: &str, scenario: &Scenario, case: Option<Case>, why: String) -> Entry {
        let mut row = Row::default();
        row.is_fault_free = scenario.is_fault_free();
        row.is_pending = case.is_some();
        row.scenario = name.into();
        row.incident = scenario.incident.clone();
        row.summary = why;
        Entry {
            row,
            case,
            attempts: Vec::new(),
            state: RowState::default(),
            sharing: Sharing::Never,
            trial: None,
        }
    }
}

/// The scorecard while its runs are active.
pub struct Card<'a> {
    options: &'a ScorecardOptions,
    name: String,
    /// The name of this plan in the baseline.
    baseline_name: String,
    seed: u64,
    fails_from: Severity,
    entries: Vec<Entry>,
    /// The next run of each of these entries.
    waiting: VecDeque<(usize, Plan)>,
    prologue: Option<Case>,
    /// `None` unless the scorecard learns the steps.
    steps: Option<Steps>,
    /// Kinds of finding that need no fault.
    fault_free: Vec<FindingKind>,
    /// Entries whose newest result is not reported yet.
    unreported: BTreeSet<usize>,
    /// Value of `--scenario` for each run, by its seed.
    names: BTreeMap<u64, String>,
    /// Whether the runs skip idle time. Their times are compared only with those of such runs.
    is_fast: bool,
    /// The time that the programs have seen in all runs so far.
    seen_time: Nanos,
    /// What has first kept the time of a run from jumping.
    busy: Option<String>,
    /// Whether a time limit can end the scorecard.
    pub has_deadline: bool,
    /// Whether the scorecard ends if the run without faults would hide the results of the other rows.
    pub ends_if_void: bool,
    costs: Costs,
    /// Why the scorecard has ended before its last row, unless its time was over.
    ended_early: Option<&'static str>,
    began: Instant,
    seconds: f64,
}

impl<'a> Card<'a> {
    /// Creates the rows of one shard. Fails if a selected name is unknown.
    pub fn new(
        registry: &Registry,
        setting: &Setting,
        permission: &Permission,
        options: &'a ScorecardOptions,
        shard: Shard,
        fails_from: Severity,
        is_fast: bool,
    ) -> Result<Card<'a>, Error> {
        let selected = options.selected.as_deref();
        let names = selected.filter(|names| names.iter().all(|name| name != "all"));
        let mut entries = Vec::new();
        let mut steps = None;
        let is_named = |scenario: &str| {
            names
                .into_iter()
                .flatten()
                .any(|name| name.split('/').next() == Some(scenario))
        };
        let is_wanted = |scenario: &&Scenario| !scenario.is_foreign(&setting.stage) || is_named(&scenario.name);
        for scenario in options.scenarios.0.iter().filter(is_wanted) {
            let entry = |name: &str, case: Option<Case>, why: String| Entry::new(name, scenario, case, why);
            let inapplicable = |name: &str, why: String| {
                let mut entry = entry(name, None, why);
                entry.row.is_inapplicable = true;
                entry
            };
            let permission = permission.for_selection(selected, &scenario.name);
            let check = |case: Case| {
                let is_chosen = names.is_some_and(|names| names.contains(&case.name));
                if let Some(host) = case.mistaken_receiver(&setting.stage)
                    && !is_chosen
                {
                    return inapplicable(
                        &case.name,
                        format!("needs a lock server, and {host} only has the effects"),
                    );
                } else if case.lacks_http(&setting.stage) && !is_chosen {
                    return inapplicable(&case.name, "needs a lock server with HTTP".into());
                }
                let plan = match setting.plan_of(&[&case], 0).and_then(|plan| registry.resolve(plan)) {
                    Ok(resolved) => resolved.plan,
                    Err(error) => return inapplicable(&case.name, error.message().to_string()),
                };
                match plan.script.iter().find_map(|fault| permission.objection(fault)) {
                    Some(why) => entry(&case.name, None, why),
                    None => Entry {
                        sharing: Sharing::of(Some(&case), &plan),
                        ..entry(&case.name.clone(), Some(case), "the search has ended before it".into())
                    },
                }
            };
            match scenario.cases(&setting.stage) {
                Ok(_) if scenario.trials.is_some() => {
                    let named = names.into_iter().flatten().filter_map(|name| Trial::parse(name));
                    let named = named.map(|trial| Entry::of_trial(trial, setting, &permission));
                    entries.extend(named.collect::<Result<Vec<_>, _>>().map_err(Error::usage_error)?);
                    let is_selected = names.is_some_and(|names| names.iter().any(|name| name == STEPS));
                    let budget = if is_selected { None } else { scenario.trials };
                    let is_wanted = (is_selected || names.is_none()) && shard.contains(0);
                    steps = is_wanted.then(|| Steps::new(&scenario.incident, budget, permission.clone()));
                }
                Ok(cases) => entries.extend(cases.into_iter().map(check)),
                Err(why) => entries.push(inapplicable(&scenario.name, why.to_string())),
            }
        }
        let selects = |name: &String, row: &str| row == name || row.split('/').next() == Some(name);
        for name in selected.into_iter().flatten().filter(|name| *name != "all") {
            let scenario = options.scenarios.find(name)?;
            if name != STEPS && entries.iter().all(|entry| !selects(name, &entry.row.scenario)) {
                let remedy = format!("--scenario {} runs all that exist", scenario.name);
                return Err(Error::usage_error(format!(
                    "unknown choice in the scenario '{name}': {remedy}"
                )));
            }
        }
        let is_selected = |row: &str| names.is_none_or(|names| names.iter().any(|name| selects(name, row)));
        let (fault_free, mut others): (Vec<Entry>, Vec<Entry>) =
            entries.into_iter().partition(|entry| entry.row.is_fault_free);
        let is_learning_scenario = |entry: &Entry| LEARNING_SCENARIOS.contains(&entry.row.scenario.as_str());
        others.retain(|entry| is_selected(&entry.row.scenario) || (steps.is_some() && is_learning_scenario(entry)));
        // The first shard has the steps, so it needs their learning scenarios.
        let has_steps = setting.header.plan.obstacle_to_steps().is_none();
        let own = others.into_iter().enumerate().filter(|(index, entry)| {
            shard.contains(if has_steps && is_learning_scenario(entry) {
                0
            } else {
                *index
            })
        });
        let mut card = Card {
            options,
            name: setting.header.plan.name.clone(),
            baseline_name: options.baseline.name_of(&setting.header.plan).into(),
            seed: setting.header.seed,
            fails_from,
            entries: fault_free.into_iter().chain(own.map(|(_, entry)| entry)).collect(),
            waiting: VecDeque::new(),
            prologue: None,
            steps,
            fault_free: Vec::new(),
            unreported: BTreeSet::new(),
            names: BTreeMap::new(),
            is_fast,
            seen_time: Nanos::ZERO,
            busy: None,
            has_deadline: false,
            ends_if_void: false,
            costs: Costs::default(),
            ended_early: None,
            began: Instant::now(),
            seconds: 0.0,
        };
        let mut order: Vec<_> = (0..card.entries.len()).collect();
        order.sort_by_key(|index| {
            let scenario = card.entries[*index].case.as_ref().map(|case| &case.scenario);
            scenario.map(|scenario| {
                (
                    !scenario.is_fault_free(),
                    scenario.rank.unwrap_or(u32::MAX),
                    scenario.deep,
                )
            })
        });
        let rounds: Vec<_> = (0..card.entries.len()).map(|index| card.rounds(index)).collect();
        for round in 0..rounds.iter().copied().max().unwrap_or(0) {
            for &index in order.iter().filter(|index| round < rounds[**index]) {
                card.queue_after(index, RowFact::Round, setting);
            }
        }
        Ok(card)
    }

    /// Returns the number of runs that a row gets if none has a finding.
    fn rounds(&self, index: usize) -> u32 {
        let clean = self.options.clean_runs.get(self.scenario(index));
        clean.copied().unwrap_or(0).max(self.options.rounds)
    }

    /// Reports a fact about a row, and queues the new run that follows from it, if any.
    fn queue_after(&mut self, index: usize, fact: RowFact, setting: &Setting) {
        let (number, after_prologue, position) = match self.entries[index].state.next(fact) {
            Some(RowAction::Run(number)) => (number, false, self.waiting.len()),
            Some(RowAction::Repeat { number, after_prologue }) => (number, after_prologue, 0),
            Some(RowAction::GiveUp) | None => return,
        };
        if let Some(plan) = self.plan_of_run(index, number, after_prologue, setting) {
            self.waiting.insert(position, (index, plan));
        }
    }

    fn plan_of_run(&mut self, index: usize, number: u32, after_prologue: bool, setting: &Setting) -> Option<Plan> {
        let entry = &self.entries[index];
        let seed = seed::derive_seed(self.seed, &format!("{} {number}", entry.row.scenario));
        let mut cases: Vec<&Case> = Vec::new();
        if after_prologue {
            cases.extend(&self.prologue);
        }
        cases.push(entry.case.as_ref()?);
        self.names.insert(
            seed,
            cases
                .iter()
                .map(|case| case.name.as_str())
                .collect::<Vec<_>>()
                .join(","),
        );
        setting.plan_of(&cases, seed).ok()
    }

    /// Returns the name of a row.
    pub fn scenario(&self, index: usize) -> &str {
        &self.entries[index].row.scenario
    }

    /// Returns the rows that run first.
    pub fn first_rows(&self) -> Vec<usize> {
        self.waiting.iter().take(FIRST_ROWS).map(|(index, _)| *index).collect()
    }

    /// Returns the number of rows that have a result, and of those that can get one.
    pub fn count_rows(&self) -> (usize, usize) {
        let open = self
            .entries
            .iter()
            .filter(|entry| entry.row.is_pending && entry.row.runs == 0);
        let all = self.cases().count();
        (all - open.count(), all)
    }

    /// Returns the rows whose first run has started, and has no result yet.
    pub fn active_rows(&self) -> Vec<&str> {
        let is_active = |(index, entry): &(usize, &Entry)| {
            entry.row.is_pending && entry.row.runs == 0 && self.waiting.iter().all(|(other, _)| other != index)
        };
        let active = self.entries.iter().enumerate().filter(is_active);
        active.map(|(_, entry)| entry.row.scenario.as_str()).collect()
    }

    /// Notes why the remaining rows do not run. The first reason counts.
    pub fn end_early(&mut self, why: &'static str) {
        self.ended_early.get_or_insert(why);
        self.seconds = self.began.elapsed().as_secs_f64();
    }

    /// Ends the scorecard if the system fails without a fault, because the other rows would then be unknown. Returns
    /// whether it has ended.
    pub fn end_if_void(&mut self) -> bool {
        let fault_free = self
            .entries
            .iter()
            .position(|entry| entry.row.is_fault_free && entry.row.runs > 0);
        let fault_free = if self.ends_if_void && self.options.baseline.is_empty() {
            fault_free
        } else {
            None
        };
        match fault_free.and_then(|index| rows::decisive(&self.entries[index].attempts, self.attribution(index))) {
            Some((_, AttemptResult::Violation)) => self.end_early("fix no-fault first, or use `test --keep-going`"),
            Some((_, AttemptResult::Leaderless)) => {
                self.end_early("no-fault has no verdict; `test --keep-going` runs them")
            }
            _ => return false,
        }
        true
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the scenarios that apply.
    pub fn cases(&self) -> impl Iterator<Item = &Case> {
        self.entries.iter().filter_map(|entry| entry.case.as_ref())
    }

    /// Returns the plans of the runs that have not started.
    pub fn waiting_plans(&self) -> Vec<&Plan> {
        self.waiting.iter().map(|(_, plan)| plan).collect()
    }

    /// Returns the first waiting run that `fits`, with the index of its row.
    pub fn take(&mut self, fits: impl Fn(&Plan) -> bool) -> Option<(usize, Plan)> {
        self.waiting
            .remove(self.waiting.iter().position(|(_, plan)| fits(plan))?)
    }

    /// Notes that the runs of a row cannot start or have no effect, and drops the waiting ones.
    pub fn give_up(&mut self, index: usize, why: &str, setting: &Setting) {
        let Entry { row, state, .. } = &mut self.entries[index];
        if state.next(RowFact::Futile) == Some(RowAction::GiveUp) {
            row.summary = why.to_string();
            row.is_pending = false;
            self.waiting.retain(|(other, _)| *other != index);
            self.queue_trials(setting);
        }
        self.unreported.insert(index);
    }

    fn attribution(&self, index: usize) -> Attribution<'_> {
        Attribution {
            fault_free: if self.entries[index].row.is_fault_free {
                &[]
            } else {
                &self.fault_free
            },
            fails_from: self.fails_from,
        }
    }

    /// Adds a run to its row. Returns whether the row needs the folder of the run.
    pub fn record(&mut self, index: usize, plan: &Plan, run: &FinishedRun, setting: &Setting) -> bool {
        self.seconds = self.began.elapsed().as_secs_f64();
        let seed = plan.seed.unwrap_or(0);
        let command = crate::plan_file::masked_command(&self.options.command, &PlanSecrets::of(plan));
        let names = shell_quote(&self.names[&seed]);
        let mut attempt = match Attempt::of(
            plan,
            run,
            self.fails_from,
            format!("{command} --scenario {names} --seed {seed}"),
        ) {
            Ok(attempt) => attempt,
            Err(why) => {
                self.give_up(index, &why, setting);
                return false;
            }
        };
        self.costs.add(run);
        if self.entries[index].row.is_fault_free {
            self.drop_unused_protocols(&run.steps);
        }
        if self.teaches(index) {
            self.steps.iter_mut().for_each(|steps| steps.learned.merge(&run.steps));
        }
        let has_early_findings = self.attribute_early_findings(index, &mut attempt, run);
        let is_survived = attempt.judge(self.attribution(index)).0 == AttemptResult::Survived;
        if self.prologue.is_none() && run.has_step_down_line && is_survived && self.entries[index].trial.is_none() {
            let case = self.entries[index].case.clone();
            self.prologue = case.filter(|case| case.scenario.excuse.is_none() && case.scenario.has_faults());
            if self.prologue.is_some() {
                for other in 0..self.entries.len() {
                    self.queue_after(other, RowFact::PrologueFound, setting);
                }
            }
        }
        let entry = &mut self.entries[index];
        attempt.measure(run, &mut entry.row);
        self.seen_time += run.speed.time;
        self.busy = self.busy.take().or(run.speed.busy.clone());
        self.is_fast &= run.speed.obstacle.is_none();
        entry.row.speed = self.is_fast.then(|| run.speed.mean().round() as u32);
        if entry.row.is_fault_free {
            let is_known = |finding: &Finding| attempt.findings.iter().any(|own| own.kind == finding.kind);
            entry
                .attempts
                .retain(|attempt| !(attempt.is_foreign && attempt.findings.iter().all(is_known)));
            self.fault_free
                .extend(attempt.findings.iter().map(|found| found.kind.clone()));
            // The checkers accuse nobody of a leader that is lost without a fault, and neither may the other rows.
            if run.lacks_leader && run.has_left_setup && !run.was_overloaded {
                self.fault_free.push(FindingKind {
                    severity: Severity::Violation,
                    checker: Guarantee::Recovery.name().into(),
                    brief: false,
                });
            }
        }
        entry.attempts.push(attempt);
        let entry = &self.entries[index];
        let (decisive, attempt_result) =
            rows::decisive(&entry.attempts, self.attribution(index)).expect("the row has a run");
        let limit = self.options.baseline.time_limit(&self.baseline_name, &entry.row);
        let times = entry.row.times();
        let is_slow = limit.is_some_and(|limit| times.iter().all(|time| *time > limit));
        let fact = RowFact::Recorded {
            attempt_result,
            doubts_pattern: run.doubts_signals && !run.has_step_down_line,
            slow_times: if is_slow { times.len() } else { 0 },
        };
        let needs_folder = decisive + 1 == entry.attempts.len() && !is_survived;
        if attempt_result >= AttemptResult::UnconfirmedHazard && entry.row.runs >= self.options.rounds {
            // The runs that would show that the finding is gone are needless.
            self.waiting.retain(|(other, _)| *other != index);
        }
        let waiting = self.waiting.len();
        self.queue_after(index, fact, setting);
        // A row that is repeated has not finished.
        self.unreported.extend((self.waiting.len() == waiting).then_some(index));
        self.queue_trials(setting);
        needs_folder || has_early_findings
    }

    /// Moves what `run` has shown before its first fault to the row without faults. Returns `true` if it is new there.
    fn attribute_early_findings(&mut self, index: usize, attempt: &mut Attempt, run: &FinishedRun) -> bool {
        let fault_free = self
            .entries
            .iter()
            .position(|entry| entry.row.is_fault_free && entry.case.is_some());
        let Some(fault_free) = fault_free.filter(|fault_free| *fault_free != index) else {
            return false;
        };
        let is_new = |early: &Attempt| {
            early
                .findings
                .iter()
                .any(|finding| self.attribution(index).includes(&finding.kind))
        };
        let Some(early) = attempt.split_off_early(run).filter(is_new) else {
            return false;
        };
        self.fault_free
            .extend(early.findings.iter().map(|finding| finding.kind.clone()));
        self.unreported
            .extend((self.entries[fault_free].row.runs > 0).then_some(fault_free));
        self.entries[fault_free].attempts.push(early);
        true
    }

    /// Sets the folder of the newest run of a row.
    pub fn set_folder(&mut self, index: usize, folder: Option<PathBuf>) {
        let Some(command) = self.entries[index]
            .attempts
            .last()
            .map(|attempt| attempt.command.clone())
        else {
            return;
        };
        // The command has the seed, so only the two parts of one run share it.
        let attempts = self.entries.iter_mut().flat_map(|entry| &mut entry.attempts);
        attempts
            .filter(|attempt| attempt.command == command)
            .for_each(|attempt| attempt.folder.clone_from(&folder));
    }

    fn row(&self, index: usize) -> Row {
        let Entry { row, attempts, .. } = &self.entries[index];
        rows::with_result(row, attempts, self.attribution(index))
    }

    /// Returns the headlines of the causes of the finding of a row.
    pub fn causes_of(&self, row: &Row) -> Vec<String> {
        let index = self.entries.iter().position(|entry| entry.row.scenario == row.scenario);
        let decisive = index.and_then(|index| {
            let attempts = &self.entries[index].attempts;
            Some(&attempts[rows::decisive(attempts, self.attribution(index))?.0])
        });
        match (row.result, decisive) {
            (RowResult::Hazard | RowResult::Violation, Some(attempt)) => headlines(&attempt.reading),
            _ => Vec::new(),
        }
    }

    /// Returns the rows that have got a result since the last call. A finding waits for the run without faults.
    pub fn take_unreported(&mut self) -> Vec<Row> {
        let awaits_fault_free = self
            .entries
            .iter()
            .any(|entry| entry.row.is_fault_free && entry.row.is_pending && entry.row.runs == 0);
        let has_findings = |index: &usize| {
            self.entries[*index]
                .attempts
                .iter()
                .any(|attempt| !attempt.findings.is_empty())
        };
        let (later, now): (BTreeSet<usize>, _) = self
            .unreported
            .iter()
            .partition(|index| awaits_fault_free && has_findings(index));
        self.unreported = later;
        let rows = now.into_iter().map(|index| (index, self.row(index)));
        let selected = self.options.selected.as_deref();
        let own = rows.filter(|(index, row)| self.entries[*index].has_own_row(row, selected));
        own.map(|(_, row)| row).collect()
    }

    fn diagnose(&self, card: &mut Scorecard) {
        let reading = |(index, Entry { attempts, .. }): (usize, &Entry)| {
            let decisive = rows::decisive(attempts, self.attribution(index));
            decisive
                .map(|(run, _)| attempts[run].reading.clone())
                .unwrap_or_default()
        };
        card.diagnose(self.entries.iter().enumerate().map(reading).collect());
    }

    fn is_new(&self, plan: &Plan, row: &Row, kind: &FindingKind) -> bool {
        match row.is_fault_free {
            true => !self.options.baseline.knows_without_faults(plan, &row.scenario, kind),
            false => !self.options.baseline.knows_in_scenario(plan, &row.scenario, kind),
        }
    }

    /// Returns `true` if the result of a row is this finding, or another one with its title.
    pub fn has_row_for(&self, doubt: &Unconfirmed) -> bool {
        self.entries.iter().enumerate().any(|(index, entry)| {
            let attribution = self.attribution(index);
            let decisive = rows::decisive(&entry.attempts, attribution);
            let finding = decisive.and_then(|(run, _)| entry.attempts[run].worst_unconfirmed(attribution));
            finding.is_some_and(|finding| finding.title == doubt.title)
        })
    }

    /// Returns `true` if a row, or a run of several rows, would fail if its finding were confirmed.
    pub fn has_open_failure(&self, plan: &Plan, unconfirmed: &[Unconfirmed]) -> bool {
        let fails = |doubt: &Unconfirmed| {
            doubt.is_of_group
                && doubt.kind.severity >= self.fails_from
                && !self.options.baseline.knows_in_search(plan, &doubt.kind)
        };
        unconfirmed.iter().any(fails)
            || self.entries.iter().enumerate().any(|(index, entry)| {
                let mut open = entry
                    .attempts
                    .iter()
                    .flat_map(|attempt| attempt.open_failures(self.attribution(index)));
                open.any(|kind| self.is_new(plan, &entry.row, kind))
            })
    }

    /// Compares the rows with the baseline, and finds their causes.
    pub fn finish(self, plan: &Plan) -> Scorecard {
        let baseline = &self.options.baseline;
        let mut card = Scorecard::default();
        for (index, entry) in self.entries.iter().enumerate() {
            let mut row = self.row(index);
            let attribution = self.attribution(index);
            let failing: Vec<_> = entry
                .attempts
                .iter()
                .flat_map(|attempt| attempt.failing(attribution))
                .collect();
            let is_new = |kind: &&FindingKind| self.is_new(plan, &row, kind);
            let limit = baseline.time_limit(&self.baseline_name, &row);
            let fastest = if row.times().len() > 1 {
                row.times().iter().copied().reduce(f64::min)
            } else {
                None
            };
            let findings = entry.attempts.iter().flat_map(|attempt| &attempt.findings);
            let mut kinds = findings
                .map(|found| &found.kind)
                .filter(|kind| attribution.includes(kind));
            let is_known_hazard = row.result == RowResult::Hazard && !kinds.any(|kind| is_new(&kind));
            if failing.iter().any(is_new) {
                row.fails = true;
                row.change = (!baseline.is_empty()).then_some(Change::New);
            } else if let Some((fastest, limit)) = fastest.zip(limit).filter(|(fastest, limit)| fastest > limit) {
                row.fails = true;
                row.change = Some(Change::Slower);
                row.summary = format!("each run took {fastest:.1} s or more, and the baseline allows {limit:.1} s");
            } else if !failing.is_empty() || is_known_hazard {
                row.change = Some(Change::Known);
            }
            let needed = self.options.clean_runs.get(&row.scenario);
            row.is_pending |= row.result == RowResult::Survived && needed.is_some_and(|runs| row.runs < *runs);
            card.rows.push(row);
        }
        card.ended_early = self.ended_early.map(String::from);
        card.unchecked = splitbrain_report::unchecked_work(plan);
        self.diagnose(&mut card);
        let mut entries = self.entries.iter();
        let selected = self.options.selected.as_deref();
        card.rows
            .retain(|row| entries.next().is_some_and(|entry| entry.has_own_row(row, selected)));
        self.add_steps(&mut card);
        card.name = self.name;
        card.title = plan.title();
        card.started = (jiff::Timestamp::now() - self.began.elapsed())
            .strftime("%F %R UTC")
            .to_string();
        card.version = env!("CARGO_PKG_VERSION").into();
        let mut commands = plan.deploy.programs().map(|program| &program.command);
        let command = commands.find(|command| !command.is_empty());
        card.program = PlanSecrets::of(plan).mask(command.unwrap_or(&card.title));
        card.seconds = self.seconds;
        card.program_seconds = self.is_fast.then(|| self.seen_time.as_secs_f64());
        card.busy = self.busy;
        card
    }
}
