//! Decides where the tick lies among the faults of an episode.
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{FaultKind, Nanos, Plan};

/// Time in which a fault takes effect.
const INJECTION: Nanos = Nanos::secs(2);

/// The number 0 stands for a script without episodes.
pub(super) fn episode_of(fault: &ScheduledFault) -> u32 {
    fault.episode.map_or(0, u32::from)
}

fn faults(plan: &Plan, episode: u32) -> impl Iterator<Item = &ScheduledFault> {
    plan.script.iter().filter(move |fault| episode_of(fault) == episode)
}

/// Returns `true` if an episode needs a second tick. A scheduler that sleeps until its tick reads a wrong clock only
/// when it plans the next one.
pub(super) fn has_two_ticks(plan: &Plan, episode: u32) -> bool {
    episode > 0 && plan.skips_waits() && faults(plan, episode).all(|fault| fault.fault == FaultKind::Clock)
}

/// Returns the time from the start of an episode to its tick.
pub(super) fn lead(plan: &Plan, episode: u32) -> Nanos {
    let needs_job =
        |fault: &&ScheduledFault| fault.when.is_some() || fault.write_fault().is_some() || fault.step.is_some();
    let last = faults(plan, episode).max_by_key(|fault| fault.at);
    plan.deploy
        .tick_at
        .unwrap_or(match (faults(plan, episode).find(needs_job), last) {
            (Some(fault), _) => fault.at + INJECTION,
            (_, Some(fault)) if has_two_ticks(plan, episode) => fault.at + INJECTION,
            // A successor has had its time, and the victim returns while the tick is recent.
            (_, Some(fault)) => fault.at + Nanos(fault.lasting.0 / 5 * 4),
            _ if plan.faults.kinds.is_empty() => INJECTION,
            _ => Nanos(plan.time_limit.0 / 2),
        })
}
