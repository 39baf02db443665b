//! Computes the throughput and the latency of operations, and the number of possible leaders at each time. A possible
//! leader is a host that may believe that it is the leader.
//!
//! [`possible_leaders`] counts a paused leader as a leader. The module [`splitbrain_core::availability`] does not.
use super::{Completion, OperationSpan, Timeline, WRITE_OPERATION_NAME_INDEX};
use splitbrain_core::Nanos;

/// Number of possible leaders in a time interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderCountSpan {
    /// Start of the interval.
    pub from: Nanos,
    /// End of the interval.
    pub to: Nanos,
    /// Number of possible leaders in this interval.
    pub count: usize,
}

/// Number and latency of the operations in each time interval. All intervals have the same length, which is a multiple
/// of one second.
#[derive(Clone, Debug, Default)]
pub struct OperationBins {
    /// Length of each time interval.
    pub length: Nanos,
    /// Number of operations in each time interval. The three lists count operations with the outcomes `ok`, `fail` and
    /// unknown.
    pub counts: [Vec<u32>; 3],
    /// Median and 99th percentile of the latency of successful operations, for each time interval. `None` if the
    /// interval has no successful operations.
    pub latency: Vec<Option<(Nanos, Nanos)>>,
}

/// Maximum number of bars in a chart. With this maximum, each bar is at least three pixels wide.
const MAX_BINS: u64 = 240;

/// Returns the operations to plot, and a label for the chart (`operations` or `writes`). If the run has writes, the
/// charts show only writes. Otherwise, they show all operations except control requests such as `observe` and `resign`.
pub fn operations_to_chart(timeline: &Timeline) -> (Vec<&OperationSpan>, &'static str) {
    let writes: Vec<&OperationSpan> = timeline
        .ops
        .iter()
        .filter(|op| op.name_index == WRITE_OPERATION_NAME_INDEX)
        .collect();
    if writes.is_empty() {
        let others = ["observe", "campaign", "resign", "reconfigure", "digest", "fenced"];
        let is_shown = |op: &&OperationSpan| !others.contains(&super::OPERATION_NAMES[usize::from(op.name_index)]);
        return (timeline.ops.iter().filter(is_shown).collect(), "operations");
    }
    (writes, "writes")
}

impl OperationBins {
    /// Counts operations per time interval. An operation is counted in the interval in which it completed.
    pub fn from_operations(timeline: &Timeline, ops: &[&OperationSpan]) -> OperationBins {
        let seconds = timeline.end.0.div_ceil(1_000_000_000).max(1);
        let length = Nanos::secs(seconds.div_ceil(MAX_BINS));
        let n = (timeline.end.0 / length.0 + 1) as usize;
        let mut counts = [vec![0; n], vec![0; n], vec![0; n]];
        let mut taken: Vec<Vec<u64>> = vec![Vec::new(); n];
        for op in ops {
            let bin = (op.end.0 / length.0) as usize;
            match op.outcome {
                Completion::Ok => {
                    counts[0][bin] += 1;
                    taken[bin].push(op.end.since(op.start).0);
                }
                Completion::Fail => counts[1][bin] += 1,
                Completion::Info | Completion::Pending => counts[2][bin] += 1,
            }
        }
        let percentiles = |mut all: Vec<u64>| {
            all.sort_unstable();
            Some((Nanos(percentile(&all, 50)?), Nanos(percentile(&all, 99)?)))
        };
        OperationBins {
            length,
            counts,
            latency: taken.into_iter().map(percentiles).collect(),
        }
    }
}

/// Returns a percentile of sorted values by the nearest-rank method. Returns `None` if there are no values.
pub fn percentile(sorted: &[u64], percent: usize) -> Option<u64> {
    let rank = (sorted.len() * percent).div_ceil(100).max(1);
    sorted.get(rank - 1).copied()
}

/// Returns the number of possible leaders at each time between `from` and `to`. When the number of possible leaders
/// changes, a new interval starts.
pub fn possible_leaders(timeline: &Timeline, from: Nanos, to: Nanos) -> Vec<LeaderCountSpan> {
    let mut edges: Vec<(Nanos, i64)> = Vec::new();
    for bar in timeline.host_timelines.iter().flat_map(|l| &l.reigns) {
        let start = bar.from.max(from);
        let end = bar.to.min(to);
        if start < end {
            edges.push((start, 1));
            edges.push((end, -1));
        }
    }
    // If one reign starts when another reign ends, the end is sorted first, so that the reigns do not overlap.
    edges.sort_unstable();
    let mut out: Vec<LeaderCountSpan> = Vec::new();
    let mut at = from;
    let mut count = 0i64;
    for (time, step) in edges.into_iter().chain([(to, 0)]) {
        if time > at {
            let count = usize::try_from(count).expect("each end follows its start");
            match out.last_mut().filter(|last| last.count == count) {
                Some(last) => last.to = time,
                None => out.push(LeaderCountSpan {
                    from: at,
                    to: time,
                    count,
                }),
            }
            at = time;
        }
        count += step;
    }
    out
}
