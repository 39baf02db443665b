//! Repeats a stored run whose seed no longer draws its faults.
use crate::error::Error;
use splitbrain_core::Plan;
use splitbrain_nemesis::faults_that_seed_lost;
use splitbrain_runner::run_store;
use std::path::Path;

/// Replaces the random faults of `plan` by the recorded faults of a stored run, if the plan repeats this run but its
/// seed draws other faults today. `plan_file` is the file from which `plan` was read. Returns whether `plan` changed.
///
/// # Errors
/// Returns an error if the history beside the plan file is damaged.
pub fn restore_recorded_faults(plan: &mut Plan, plan_file: &Path) -> Result<bool, Error> {
    let run = match plan_file.is_dir() {
        true => plan_file.to_path_buf(),
        false if plan_file.ends_with("plan.toml") => Path::new(".").join(plan_file).with_file_name(""),
        false => return Ok(false),
    };
    let Some((Some(header), _)) = run_store::read_header(&run) else {
        return Ok(false);
    };
    let schedule = |plan: &Plan| {
        (
            plan.faults.clone(),
            plan.time_limit,
            plan.nodes,
            plan.candidates,
            plan.script.len(),
        )
    };
    if header.harness.is_some() || plan.seed != Some(header.seed) || schedule(plan) != schedule(&header.plan) {
        return Ok(false);
    }
    let history = &run_store::read_history(&run)?;
    let Some(script) = faults_that_seed_lost(history) else {
        return Ok(false);
    };
    plan.script = script;
    plan.faults = Default::default();
    Ok(true)
}
