//! Finds and removes Splitbrain's network rules. The rules are marked with fixed names, so that another process can
//! find them after Splitbrain has crashed.
//!
//! Firewall chains are named `SPLITBRAIN-...`, and the root qdisc has the handle `5b1d:`. The temporary test interface
//! also has a fixed name. Rules that do not belong to Splitbrain are never changed.
use super::commands::{Command, IpFamily, find_own_rules, list_rules};
use super::netem;
use super::run::{run, run_if_installed};

/// Descriptions of the Splitbrain rules that were found, and the command that removes these rules.
type Finding = (Vec<String>, Option<Command>);

fn findings() -> Result<Vec<Finding>, String> {
    let mut all = Vec::new();
    if lacks_net_admin() {
        return Ok(all);
    }
    for family in IpFamily::ALL {
        // Without the `iptables` programs, Splitbrain cannot have created firewall rules.
        if let Some(listing) = run_if_installed(&list_rules(family))? {
            all.push(find_own_rules(family, &listing));
        }
    }
    if let Some(listing) = run_if_installed(&netem::list_qdiscs())? {
        all.push(netem::find_own_qdiscs(&listing));
    }
    if let Some(listing) = run_if_installed(&netem::list_interfaces())? {
        all.push(netem::find_temporary_interfaces(&listing));
    }
    Ok(all)
}

/// Returns `true` if CAP_NET_ADMIN is unavailable. Splitbrain needs this capability to create or list network rules.
fn lacks_net_admin() -> bool {
    const CAP_NET_ADMIN: libc::c_ulong = 12;
    // SAFETY: the system call has no pointer arguments.
    unsafe { libc::prctl(libc::PR_CAPBSET_READ, CAP_NET_ADMIN) == 0 }
}

/// Lists the firewall rules, qdiscs and test interfaces that Splitbrain has created on this host.
pub fn list_leftovers() -> Result<Vec<String>, String> {
    Ok(findings()?.into_iter().flat_map(|(found, _)| found).collect())
}

/// Removes Splitbrain's firewall rules, qdiscs and test interfaces, and returns their descriptions. If one removal
/// fails, the other removals are still attempted.
pub fn remove_leftovers() -> Result<Vec<String>, String> {
    let mut removed = Vec::new();
    let mut failures = Vec::new();
    for (found, command) in findings()? {
        match command.map_or(Ok(String::new()), |command| run(&command)) {
            Ok(_) => removed.extend(found),
            Err(why) => failures.push(why),
        }
    }
    if failures.is_empty() {
        Ok(removed)
    } else {
        Err(failures.join("; "))
    }
}
