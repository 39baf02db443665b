//! Joins the scripts of scenarios to the episodes of one run.
use crate::timers::scale;
use rand::RngExt;
use splitbrain_core::Nanos;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Returns the time at which each episode of a script has healed its faults. A rolling termination has `turns` turns.
/// Most programs exit long before the end of a grace period, so the key `grace` does not count.
pub fn episode_ends(script: &[ScheduledFault], turns: usize) -> Vec<Nanos> {
    let mut ends = BTreeMap::<_, Nanos>::new();
    for fault in script {
        let lasting = match fault.rolling {
            Some(gap) => {
                let usual = ScheduledFault::new(fault.fault, fault.at, fault.lasting);
                (splitbrain_nemesis::downtime(&usual) + gap) * turns as u64
            }
            None => fault.lasting,
        };
        let end = ends.entry(fault.episode).or_default();
        *end = (*end).max(fault.at + fault.delay + lasting);
    }
    ends.into_values().collect()
}

/// Appends `parts` to `script` as new episodes. Each part begins during the previous part, or shortly after it.
/// Returns the number of the first new episode.
pub fn append(script: &mut Vec<ScheduledFault>, parts: Vec<Vec<ScheduledFault>>, rng: &mut Rng) -> u32 {
    let before = script.last().and_then(|fault| fault.episode).map_or(0, NonZeroU32::get);
    let mut added = Vec::new();
    let mut shift = Nanos::ZERO;
    for mut part in parts {
        let Some(start) = part.iter().map(|fault| fault.at).min() else {
            continue;
        };
        let length = episode_ends(&part, 1)[0] - start;
        if added.is_empty() {
            shift = start;
        }
        for fault in &mut part {
            fault.at = fault.at - start + shift;
            fault.episode = fault.episode.map(|number| number.saturating_add(before));
        }
        added.extend(part);
        shift += scale(length, rng.random_range(0.1..1.3));
    }
    added.sort_by_key(|fault| (fault.episode, fault.at));
    script.extend(added);
    before + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::FaultKind;

    #[test]
    fn the_second_part_joins_the_episode_of_the_first_one() {
        let fault = |kind, at| ScheduledFault {
            episode: NonZeroU32::new(1),
            ..ScheduledFault::new(kind, Nanos::secs(at), Nanos::secs(10))
        };
        let mut script = Vec::new();
        let mut rng = splitbrain_core::seed::rng_for_label(1, "");
        for number in 1..50 {
            let parts = vec![vec![fault(FaultKind::Pause, 1)], vec![fault(FaultKind::Kill, 30)]];
            assert_eq!(append(&mut script, parts, &mut rng), number);
            let [pause, kill] = script.last_chunk().unwrap();
            assert_eq!((pause.at, kill.episode), (Nanos::secs(1), NonZeroU32::new(number)));
            assert!((Nanos::secs(2)..=Nanos::secs(14)).contains(&kill.at));
        }
    }
}
