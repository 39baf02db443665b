//! Tests which link faults this host supports.
//!
//! To test for support, this module creates harmless firewall rules, a netfilter queue and a temporary netem interface.
//! If the test crashes, `splitbrain heal` removes the test rules and the test interface.
use super::commands::{Command, FirewallRuleKind, IpFamily, add_capability_check_rule, remove_capability_check_rule};
use super::netem;
use super::queue::NetfilterQueue;
use super::run::run;
use std::collections::BTreeMap;

/// Returns the capabilities (`iptables`, `netem`, `nfqueue`) that this host lacks, each with advice on how to add it.
pub fn missing_capabilities() -> BTreeMap<String, String> {
    let tried = [
        ("iptables", rule(FirewallRuleKind::Drop)),
        ("netem", netem()),
        ("nfqueue", queue()),
    ];
    let failed = tried
        .into_iter()
        .filter_map(|(name, result)| Some((name, result.err()?)));
    failed.map(|(name, why)| (name.to_string(), why)).collect()
}

fn rule(kind: FirewallRuleKind) -> Result<(), String> {
    run(&Command::new(&["iptables", "--version"]))?;
    check(
        &[add_capability_check_rule(IpFamily::V4, kind)],
        &remove_capability_check_rule(IpFamily::V4, kind),
    )
}

fn queue() -> Result<(), String> {
    let module = |why: String| format!("{why}; load the modules: modprobe -a nfnetlink_queue xt_NFQUEUE");
    rule(FirewallRuleKind::Queue).map_err(module)?;
    NetfilterQueue::open()
        .map(drop)
        .map_err(|e| module(format!("failed to open a netfilter queue: {e}")))
}

fn netem() -> Result<(), String> {
    let made = check(
        &netem::add_capability_check_veth()?,
        &netem::remove_capability_check_veth(),
    );
    made.map_err(|why| format!("{why}; load the modules: modprobe sch_netem; modprobe sch_prio; modprobe cls_u32"))
}

/// Runs `commands`. Then runs the undo command (`back`), even after an error. Returns the first error.
fn check(commands: &[Command], back: &Command) -> Result<(), String> {
    let done = commands.iter().try_for_each(|command| run(command).map(drop));
    let undone = run(back).map(drop);
    done.and(undone)
}
