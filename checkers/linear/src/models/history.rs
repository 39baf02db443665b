//! Operation history that is split by key.
use super::decide;
use super::encoder::{Encoder, OpOf};
use super::options::Observation;
use super::verdict::{PartitionVerdict, Validity, Verdict};
use crate::engine::{find_conflicting_calls, verify_linearization};
use crate::formats::{Process, Value};
use crate::{Call, Limits, Outcome, find_counterexample, find_valid_order};

/// Recorded history, split into one partition per object. In each partition, the calls are numbered from 0.
pub struct History {
    partitions: Box<dyn Erased>,
    /// Clients that the history file identifies by name instead of by number. These clients get synthetic IDs:
    /// `names[i]` has the ID `i64::MIN + i`.
    pub(super) names: Vec<Box<str>>,
    /// Number of events that were ignored because their process is not a client, for example nemesis events.
    pub ignored_events: u64,
}

/// Describes where a call was recorded: its process and its lines in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallLocation {
    /// Numeric ID of the process that invoked the operation. If the file has names instead of numbers,
    /// [`History::invoking_process`] returns the name.
    pub process: i64,
    /// Line number of the invocation. If the events have no line numbers, the field contains the position of the event
    /// in the history, counted from 1.
    pub invocation_line: u32,
    /// Line number of the completion. The number is 0 if the outcome of the operation is unknown.
    pub completion_line: u32,
}

/// Explains why the history of one object is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation {
    /// Index of the call whose completion violates linearizability. The history before this completion is linearizable.
    pub violating_call: u32,
    /// A linearization of the history up to the moment just before `violating_call` completes.
    pub valid_order: Vec<u32>,
    /// Description of the object's state after the calls in `valid_order`. `None` if the model cannot describe the
    /// state.
    pub state: Option<String>,
    /// Calls that were in progress when the violation occurred and that are missing from `valid_order`. The first entry
    /// is `violating_call`.
    pub unplaced_calls: Vec<crate::UnplacedCall>,
    /// A small subset of the calls that is enough to prove the violation.
    pub conflicting_calls: Vec<u32>,
}

/// History of one object.
pub(super) struct Partition<E: Encoder> {
    pub key: Option<Value>,
    pub encoder: E,
    /// Calls, ordered by invocation.
    pub calls: Vec<Call<OpOf<E>>>,
    /// For each call, the process that invoked it and its line numbers in the history file.
    pub sources: Vec<CallLocation>,
}

/// Type-erased list of per-object histories, so that `History` need not be generic over the model.
trait Erased: Send + Sync {
    fn partition_count(&self) -> usize;
    fn check_partition(&self, partition: usize, limits: &Limits) -> PartitionVerdict;
    fn describe_call(&self, partition: usize, call: usize) -> (CallLocation, String);
    fn call_count(&self, partition: usize) -> usize;
    fn find_valid_order(&self, partition: usize, limits: &Limits) -> Option<Vec<u32>>;
    fn explain_violation(&self, partition: usize, limits: &Limits) -> Option<Explanation>;
    fn describe_conflict(&self, partition: usize, suspect: usize, unit: &str) -> Option<String>;
    fn check_without(&self, partition: usize, ignored: &[Observation], limits: &Limits) -> Option<Validity>;
    #[cfg(test)]
    fn check_with(&self, partition: usize, engine: Option<crate::engine::Engine>, limits: &Limits) -> PartitionVerdict;
    #[cfg(test)]
    fn may_be_valid(&self, partition: usize, calls: &[u32]) -> bool;
}

impl<E: Encoder> Partition<E> {
    fn verdict(&self, decision: decide::Decision) -> PartitionVerdict {
        let completed = self.calls.iter().filter(|call| call.is_completed_call()).count();
        PartitionVerdict {
            key: self.key.clone(),
            validity: decision.validity,
            algorithm: decision.algorithm,
            reason: decision.reason,
            conflicting_calls: decision.conflicting_calls,
            completed_call_count: completed as u64,
            pending_call_count: (self.calls.len() - completed) as u64,
        }
    }
}

impl<E: Encoder> Erased for Vec<Partition<E>> {
    fn partition_count(&self) -> usize {
        self.len()
    }

    fn check_partition(&self, partition: usize, limits: &Limits) -> PartitionVerdict {
        let partition = &self[partition];
        partition.verdict(decide::decide(&partition.encoder, &partition.calls, limits))
    }

    fn describe_call(&self, partition: usize, call: usize) -> (CallLocation, String) {
        let partition = &self[partition];
        let op = &partition.calls[call].op;
        (partition.sources[call], partition.encoder.describe_op(op))
    }

    fn call_count(&self, partition: usize) -> usize {
        self[partition].calls.len()
    }

    fn find_valid_order(&self, partition: usize, limits: &Limits) -> Option<Vec<u32>> {
        let Partition { encoder, calls, .. } = &self[partition];
        let Outcome::Linearizable(Some(order)) = find_valid_order(&encoder.model(), calls, limits).outcome else {
            return None;
        };
        verify_linearization(&encoder.model(), calls, &order).expect("the engines return valid orders");
        Some(order)
    }

    fn explain_violation(&self, partition: usize, limits: &Limits) -> Option<Explanation> {
        let Partition { encoder, calls, .. } = &self[partition];
        let model = encoder.model();
        let found = find_counterexample(&model, calls, limits)?;
        Some(Explanation {
            state: encoder.describe_state(&model, found.state),
            conflicting_calls: find_conflicting_calls(&model, calls, found.violating_call, limits),
            violating_call: found.violating_call,
            valid_order: found.valid_order,
            unplaced_calls: found.unplaced_calls,
        })
    }

    fn describe_conflict(&self, partition: usize, suspect: usize, unit: &str) -> Option<String> {
        let partition = &self[partition];
        let place = |call: usize| format!("{unit} {}", partition.sources[call].completion_line);
        let is_completed = partition.calls[suspect].is_completed_call();
        is_completed.then(|| partition.encoder.describe_conflict(&partition.calls, suspect, &place))?
    }

    fn check_without(&self, partition: usize, ignored: &[Observation], limits: &Limits) -> Option<Validity> {
        let Partition { encoder, calls, .. } = &self[partition];
        let is_kept = |call: &&Call<OpOf<E>>| !ignored.iter().any(|kind| E::is_observation(&call.op, *kind));
        let kept: Vec<_> = calls.iter().filter(is_kept).cloned().collect();
        (kept.len() < calls.len()).then(|| decide::decide(encoder, &kept, limits).validity)
    }

    #[cfg(test)]
    fn check_with(&self, partition: usize, engine: Option<crate::engine::Engine>, limits: &Limits) -> PartitionVerdict {
        let partition = &self[partition];
        let Partition { encoder, calls, .. } = partition;
        let decision = match engine {
            Some(engine) => decide::search(encoder, calls, limits, &|model, calls| {
                crate::engine::check_with(engine, model, calls, limits)
            }),
            None => match encoder.check_in_linear_time(calls) {
                Some(result) => result.into(),
                None => decide::Decision {
                    validity: Validity::Unknown,
                    algorithm: "linear algorithm",
                    conflicting_calls: Vec::new(),
                    reason: String::new(),
                },
            },
        };
        partition.verdict(decision)
    }

    #[cfg(test)]
    fn may_be_valid(&self, partition: usize, calls: &[u32]) -> bool {
        let partition = &self[partition];
        let calls: Vec<_> = calls.iter().map(|n| partition.calls[*n as usize].clone()).collect();
        decide::decide(&partition.encoder, &calls, &Limits::DEFAULT).validity != Validity::Invalid
    }
}

impl History {
    pub(super) fn new<E: Encoder + 'static>(partitions: Vec<Partition<E>>) -> History {
        History {
            partitions: Box::new(partitions),
            names: Vec::new(),
            ignored_events: 0,
        }
    }

    /// Checks the history of each object in turn, and combines the verdicts.
    pub fn check_linearizability(&self, limits: &Limits) -> Verdict {
        let verdicts: Vec<_> = (0..self.partition_count())
            .map(|n| self.check_partition(n, limits))
            .collect();
        Verdict::combine(&verdicts)
    }

    /// Returns the process that invoked a call.
    pub fn invoking_process(&self, source: CallLocation) -> Process {
        let name = usize::try_from(source.process.abs_diff(i64::MIN))
            .ok()
            .and_then(|n| self.names.get(n));
        name.map_or(Process::Client(source.process), |name| Process::Other(name.clone()))
    }

    /// Returns the number of partitions (one per object in the history).
    pub fn partition_count(&self) -> usize {
        self.partitions.partition_count()
    }

    /// Checks one partition. [`Verdict::combine`] combines the results of several partitions.
    pub fn check_partition(&self, partition: usize, limits: &Limits) -> PartitionVerdict {
        self.partitions.check_partition(partition, limits)
    }

    /// Returns the number of calls in a partition.
    pub fn call_count(&self, partition: usize) -> usize {
        self.partitions.call_count(partition)
    }

    /// Returns where a call was recorded, and a description of the call, such as `read 3`.
    pub fn describe_call(&self, partition: usize, call: u32) -> (CallLocation, String) {
        self.partitions.describe_call(partition, call as usize)
    }

    /// Finds a valid order of the calls in a partition. Returns `None` if no valid order exists or a limit is reached.
    pub fn find_valid_order(&self, partition: usize, limits: &Limits) -> Option<Vec<u32>> {
        self.partitions.find_valid_order(partition, limits)
    }

    /// Explains why a partition (the history of one object) is not linearizable. Returns `None` if the partition is
    /// linearizable or a limit is reached.
    pub fn explain_violation(&self, partition: usize, limits: &Limits) -> Option<Explanation> {
        self.partitions.explain_violation(partition, limits)
    }

    /// Says in one sentence why a call is impossible, for example `id 7 was returned twice: in line 2 and in line 4`.
    /// Returns `None` if there is no such simple reason.
    ///
    /// Good suspects are [`Explanation::violating_call`] and the calls in [`PartitionVerdict::conflicting_calls`]. The
    /// sentence refers to each call by `unit` and [`CallLocation::completion_line`].
    pub fn describe_conflict(&self, partition: usize, suspect: u32, unit: &str) -> Option<String> {
        self.partitions.describe_conflict(partition, suspect as usize, unit)
    }

    /// Checks one partition without the observations of the given kinds. Returns `None` if the partition has no such
    /// observation.
    pub fn check_without(&self, partition: usize, ignored: &[Observation], limits: &Limits) -> Option<Validity> {
        self.partitions.check_without(partition, ignored, limits)
    }

    /// Checks one object's history using only the search algorithm `engine`. If `engine` is `None`, only the
    /// linear-time algorithm is used.
    #[cfg(test)]
    pub(super) fn check_with(&self, partition: usize, engine: Option<crate::engine::Engine>) -> PartitionVerdict {
        // One engine alone may take far longer than both engines together, so this check has lower limits than a check
        // with both engines.
        let limits = Limits {
            memory: 32 << 20,
            steps: 300_000,
            ..Limits::DEFAULT
        };
        self.partitions.check_with(partition, engine, &limits)
    }

    /// Returns `true` unless the given subset of calls is proven to violate linearizability.
    #[cfg(test)]
    pub(super) fn may_be_valid(&self, partition: usize, calls: &[u32]) -> bool {
        self.partitions.may_be_valid(partition, calls)
    }
}
