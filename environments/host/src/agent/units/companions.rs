//! Starts the other units again that a fault has taken down with its own.
//!
//! systemd stops a unit that has `Requires=`, `PartOf=` or `BindsTo=` together with the unit that it names, but does
//! not start it with that unit. A socket fails if a client connects while its service must stay down.
//!
//! The list is a file, because the follower and the cleanup also start units.
use super::systemd::{Unit, systemctl};
use crate::agent::state::StateDir;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

fn list_file(state: &StateDir, unit: &Unit) -> PathBuf {
    state.hosts_dir().join(format!("{}.companions", unit.id))
}

fn listed(state: &StateDir, unit: &Unit) -> BTreeSet<String> {
    let text = fs::read_to_string(list_file(state, unit)).unwrap_or_default();
    text.split_whitespace().map(String::from).collect()
}

/// Notes the active units that the end of `units` can take down. A list only grows, because a termination can
/// precede a kill.
pub(super) fn remember(state: &StateDir, units: &[Unit]) -> Result<(), String> {
    for unit in units {
        let mut found = listed(state, unit);
        let mut next = unit.companions.clone();
        while !next.is_empty() {
            let active = Unit::read(&next)?
                .into_iter()
                .filter(|companion| companion.state == "active");
            let new = active.filter(|companion| companion.id != unit.id && found.insert(companion.id.clone()));
            next = new.flat_map(|companion| companion.companions).collect();
        }
        let written = fs::write(list_file(state, unit), found.into_iter().collect::<Vec<_>>().join("\n"));
        written.map_err(|error| format!("failed to note the units that depend on {}: {error}", unit.id))?;
    }
    Ok(())
}

/// Starts the companions of `units` around `start_units`, and forgets them.
pub(super) fn start_with(
    state: &StateDir,
    units: &[Unit],
    start_units: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let names: Vec<_> = units.iter().flat_map(|unit| listed(state, unit)).collect();
    let mut companions = if names.is_empty() {
        Vec::new()
    } else {
        Unit::read(&names)?
    };
    // A unit with a fault of its own stays down until its healing.
    companions.retain(|companion| !list_file(state, companion).exists());
    // A socket does not start while its service runs.
    let (sockets, others): (Vec<_>, Vec<_>) = companions
        .iter()
        .partition(|companion| companion.id.ends_with(".socket"));
    start(&sockets);
    start_units()?;
    start(&others);
    units
        .iter()
        .for_each(|unit| drop(fs::remove_file(list_file(state, unit))));
    Ok(())
}

/// Starts nothing that these units want in turn, because the user or a fault may have stopped it. A unit that has
/// vanished or refuses a manual start causes an error, which does not concern the others.
fn start(units: &[&Unit]) {
    let _ = systemctl(&["reset-failed"], units.iter().copied());
    let _ = systemctl(
        &["start", "--no-block", "--job-mode=ignore-requirements"],
        units.iter().copied(),
    );
}
