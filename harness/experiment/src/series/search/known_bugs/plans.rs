//! Assembles the plans of an entry from its tables.
use crate::error::Error;
use crate::plan_file;
use crate::plans::named_plans::NAMED_PLANS;
use splitbrain_core::Plan;
use splitbrain_search::known_bugs::{Entry, Version};
use toml::{Table, Value};

/// Returns the minimal plan of an entry for one of its versions, as the text of a plan file.
///
/// # Errors
/// Returns an error if the entry names an unknown plan.
pub fn entry_plan_text(entry: &Entry, version: &Version) -> Result<String, Error> {
    let mut own = entry.plan.clone();
    let mut plan = own.remove("named").map_or(Ok(Table::new()), |name| named_plan(&name))?;
    merge(&mut plan, own);
    merge(&mut plan, deployment(entry, version));
    Ok(plan.to_string())
}

/// Returns the minimal plan of an entry for one of its versions.
///
/// # Errors
/// Returns an error if the plan is invalid.
pub fn entry_plan(entry: &Entry, version: &Version) -> Result<Plan, Error> {
    plan_file::plan_from_text(&entry_plan_text(entry, version)?)
}

/// Returns the plan of a search that knows only the affected version and the settings of an entry.
///
/// # Errors
/// Returns an error if the plan is invalid.
pub fn blind_plan(entry: &Entry) -> Result<Plan, Error> {
    plan_file::plan_from_text(&deployment(entry, &entry.affected).to_string())
}

fn deployment(entry: &Entry, version: &Version) -> Table {
    let mut plan = entry.settings.clone();
    plan.insert("name".into(), entry.name.as_str().into());
    plan.insert("system".into(), version.system.as_str().into());
    if let Some(servers) = &version.servers {
        let deploy: Table = [("servers".into(), servers.as_str().into())].into_iter().collect();
        plan.insert("deploy".into(), deploy.into());
    }
    plan
}

fn named_plan(name: &Value) -> Result<Table, Error> {
    let plan = NAMED_PLANS.iter().find(|plan| Some(plan.name) == name.as_str());
    let unknown = || Error::usage_error(format!("unknown plan {name}: see `splitbrain list plans`"));
    Ok(plan.ok_or_else(unknown)?.text.parse().expect("named plans are TOML"))
}

/// Adds `changes` to `plan`. Tables are merged, and all other values are replaced.
fn merge(plan: &mut Table, changes: Table) {
    for (key, value) in changes {
        match (plan.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            (_, value) => drop(plan.insert(key, value)),
        }
    }
}
