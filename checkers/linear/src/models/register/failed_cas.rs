//! Adds the failed `cas` operations to a linearization of all other operations.
//!
//! A failed `cas` can take effect only while the register does not hold the value that the `cas` expected. A *cluster*
//! is a group of calls that are adjacent in every valid order (see `zones`).
use super::model::RegisterOp::{Cas, FailedCas, Read, Write};
use super::zones::{CallCluster, Zones, sorted};

impl Zones<'_> {
    /// Returns whether all failed `cas` operations can be inserted into a valid order of the other operations. The
    /// function tries only two valid orders, so the result `false` does not prove a violation.
    pub(super) fn can_place_failed_cas(&self) -> bool {
        let is_possible = |value: u32| value == 0 || self.values[value as usize].position_with_cas_flag != 0;
        if !self.failed_cas.iter().any(|n| is_possible(self.expected(*n))) {
            return true;
        }
        self.clusters().is_ok_and(|clusters| {
            let by_later = sorted(&clusters, self.last_position, CallCluster::zone_end);
            self.can_place_in(&clusters, &by_later) || {
                let by_earlier = sorted(&clusters, self.last_position, CallCluster::zone_start);
                self.can_place_in(&clusters, &by_earlier)
            }
        })
    }

    fn expected(&self, n: u32) -> u32 {
        match self.calls[n as usize].op {
            FailedCas(value) => value,
            _ => unreachable!("the list contains only failed cas operations"),
        }
    }

    /// Returns whether all failed `cas` operations fit into the linearization that `order` describes. Each failed `cas`
    /// is placed as early as possible, to leave the most room for later operations.
    fn can_place_in(&self, clusters: &[CallCluster], order: &[u32]) -> bool {
        let (ranks, values) = self.rank(clusters, order);
        let Bounds {
            mut earliest,
            latest: limit,
        } = self.bounds(&ranks, values.len() as u32);
        let mut position = 0;
        let mut rank = 0;
        self.failed_cas.iter().all(|n| {
            let call = &self.calls[*n as usize];
            while position <= call.begin as usize {
                rank = rank.max(earliest[position]);
                position += 1;
            }
            let placed = rank + u32::from(values[rank as usize] == self.expected(*n));
            earliest[call.end as usize + 1] = placed;
            placed <= limit[call.end as usize + 1]
        })
    }

    /// Assigns a *rank* to each value: 1 for the first written value, 2 for the second, and so on. Returns the rank of
    /// each value, and the values ordered by rank. The initial value nil has rank 0.
    fn rank(&self, clusters: &[CallCluster], order: &[u32]) -> (Vec<u32>, Vec<u32>) {
        let mut ranks = vec![0; self.values.len()];
        let mut values = vec![0];
        for n in order {
            let mut value = clusters[*n as usize].first_value;
            loop {
                if value != 0 {
                    ranks[value as usize] = values.len() as u32;
                    values.push(value);
                }
                value = self.values[value as usize].replacement_value;
                if value == 0 {
                    break;
                }
            }
        }
        (ranks, values)
    }

    fn bounds(&self, ranks: &[u32], values: u32) -> Bounds {
        let mut earliest = vec![0; self.last_position as usize + 2];
        let mut latest = vec![values - 1; self.last_position as usize + 2];
        for call in self.calls {
            let (value, is_update) = match call.op {
                Read(value) => (value, 0),
                Write(value) | Cas { to: value, .. } => (value, 1),
                FailedCas(_) => continue,
            };
            let rank = ranks[value as usize];
            if call.is_completed_call() {
                earliest[call.end as usize + 1] = rank;
            }
            // A call that did not take effect has rank 0, and does not limit the value of the register.
            latest[call.begin as usize + 1] = if rank < is_update { values - 1 } else { rank - is_update };
        }
        let mut minimum = values - 1;
        for rank in latest.iter_mut().rev() {
            minimum = minimum.min(*rank);
            *rank = minimum;
        }
        Bounds { earliest, latest }
    }
}

/// Oldest and newest value that the register can hold at each position in the history. The values are stored as ranks
/// (see [`Zones::rank`]).
struct Bounds {
    earliest: Vec<u32>,
    latest: Vec<u32>,
}
