//! Promises of a system. A *promise* states what a system guarantees, under which assumptions, and where this is
//! documented.
//!
//! A broken guarantee is a *violation* if the system promised the guarantee, and otherwise a *hazard*. For example,
//! Raft promises that each epoch has at most one leader. However, Raft allows two hosts in different epochs to believe
//! at the same time that they lead. A lease promises a single leader only if pauses and clock drift stay below fixed
//! bounds. The Bully algorithm promises nothing during a partition.
use crate::fault::FaultKind;
use crate::named::named_enum;
use crate::time::Nanos;
use serde::{Deserialize, Serialize};

named_enum! {
    /// Guarantee that a system can promise.
    #[serde(try_from = "String")]
    pub enum Guarantee: "guarantee" {
        /// No two hosts lead in the same epoch.
        LeaderPerEpoch = "leader-per-epoch",
        /// While a process runs, the epochs that it reports never decrease.
        EpochsPerObserver = "epochs-per-observer",
        /// A leadership that begins later has a higher epoch. Leaderships whose order is unknown are not compared. Raft
        /// does not promise this guarantee, because a candidate may learn late that it was elected.
        EpochsInRealTime = "epochs-in-real-time",
        /// Each fencing token belongs to only one process. This process may reuse the token when it leads again.
        TokenPerReign = "token-per-reign",
        /// The fencing token of a new leader is higher than all fencing tokens of earlier leaders.
        TokensInRealTime = "tokens-in-real-time",
        /// The fencing tokens of accepted writes never decrease.
        StorageOrder = "storage-order",
        /// Two hosts never believe at the same time that they lead. A violation is reported only if the history proves
        /// that two leaderships overlapped.
        Exclusion = "exclusion",
        /// If two members have applied the log up to the same index, they have applied the same entries (State Machine
        /// Safety).
        AppliedAgreement = "applied-agreement",
        /// After a write of a new leader, the storage accepts no write of an old leader. No leader overwrites a value
        /// that it has not read.
        NoDamage = "no-damage",
        /// No id is issued twice.
        UniqueIds = "unique-ids",
        /// If one operation ends before another operation starts, the second operation returns a higher id.
        RisingIds = "rising-ids",
        /// No job runs twice, and each acknowledged job has run.
        ExactlyOnce = "exactly-once",
        /// The system's replicated register is linearizable.
        Linearizable = "linearizable",
        /// After all faults are healed, a leader is elected within the promised time.
        Recovery = "recovery",
        /// After recovery, all hosts agree on the leader and its epoch.
        FinalAgreement = "final-agreement",
        /// After all faults are healed, a crashed or killed process can be restarted.
        Restart = "restart",
        /// A restarted host never leads again in an epoch in which it has already led.
        ReignPerEpoch = "reign-per-epoch",
        /// The epoch of a host does not decrease across a restart.
        DurableEpochs = "durable-epochs",
        /// An old leader steps down within the promised time after the election of its successor.
        StepDown = "step-down",
        /// While a majority of the servers is healthy and connected, a leader is elected within the promised time.
        Progress = "progress",
        /// While no fault is active, the leader and the epoch rarely change.
        Stability = "stability",
        /// After an acknowledged renewal, a lease or session lasts for its full time to live.
        LeaseDuration = "lease-duration",
        /// When a candidate is elected, its election key (in ZooKeeper, its znode) exists.
        ElectionKey = "election-key",
        /// At the end of the run, all servers have the same state at the same revision.
        ReplicaAgreement = "replica-agreement",
        /// At the end of the run, the leader has every row whose insert was acknowledged.
        DurableWrites = "durable-writes",
        /// After recovery, the running host with the highest id leads.
        HighestLeads = "highest-leads",
        /// The acknowledged writes to the system's register are linearizable. Reads may be stale.
        LinearizableWrites = "linearizable-writes",
        /// A server that is cut off from all other servers accepts no insert after the promised time.
        IsolatedWrites = "isolated-writes",
        /// Two replicas never do the work of a leader at the same time.
        ExclusiveWork = "exclusive-work",
        /// In the program's own resource, the writes of two reigns do not interleave, tokens do not decrease, and two
        /// writers never use one token.
        OrderedEffects = "ordered-effects",
        /// At the end of a run, each candidate takes over when the other candidates are killed.
        Standbys = "standbys",
        /// No process logs a panic, a failed assertion, a sanitizer report or a fatal line.
        FatalLines = "fatal-lines",
        /// No time without an acknowledged write is longer than `max-outage`.
        Outage = "outage",
        /// Each value that a read returns stems from a write that was not rejected.
        WrittenValues = "written-values",
        /// No replica works while the lock server names another holder.
        LockedWork = "locked-work",
        /// Only the holder renews or releases a lock.
        LockOwner = "lock-owner",
        /// A time or a session ends each lock.
        LockExpiry = "lock-expiry",
        /// The time to live of a lock does not grow with each renewal.
        BoundedExpiry = "bounded-expiry",
        /// A leader that has lost its lock steps down before it takes the lock again.
        LockContinuity = "lock-continuity",
        /// The invariants of the plan hold in the data.
        Invariants = "invariants",
        /// No turn comes much earlier than its period.
        Period = "period",
        /// Two members that reach each other do not both stay leaders.
        Convergence = "convergence",
        /// A member leads only with a majority of the members.
        Quorum = "quorum",
        /// A member votes once in an epoch and never in an earlier one, and a leader has the votes of a majority.
        Votes = "votes",
    }
}

impl Guarantee {
    /// Returns the guarantee whose promise and excuses apply to this one, unless the plan has a promise for it.
    pub const fn family(self) -> Guarantee {
        use Guarantee::*;
        match self {
            Outage => Recovery,
            WrittenValues => DurableWrites,
            LockedWork => ExclusiveWork,
            LockOwner | LockExpiry | BoundedExpiry | LockContinuity => LeaseDuration,
            Invariants => NoDamage,
            Period => ExactlyOnce,
            own => own,
        }
    }

    /// Returns the guarantees that are their own [family](Guarantee::family). Only these have a [`Promise`].
    pub fn families() -> impl Iterator<Item = Guarantee> + Clone {
        Guarantee::ALL.into_iter().filter(|own| own.family() == *own)
    }
}

/// Conditions under which a promise holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Holds {
    /// The guarantee holds under all faults.
    Always,
    /// The guarantee holds, except for anomalies that a fault of one of these kinds explains.
    Unless(Vec<FaultKind>),
    /// The guarantee is not promised.
    Never,
}

impl Holds {
    /// Returns `true` if a fault of this kind can excuse an anomaly. A corruption can do so for each promise, because
    /// the sources assume that a disk returns what was written to it.
    pub fn excludes(&self, kind: FaultKind) -> bool {
        kind == FaultKind::Corrupt || matches!(self, Holds::Unless(kinds) if kinds.iter().any(|k| kind.counts_as(*k)))
    }
}

/// Severity of an anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// A guarantee did not hold, but the system had not promised it.
    Hazard,
    /// A guarantee did not hold, although the system had promised it.
    Violation,
}

/// Specifies under which conditions a system promises a guarantee.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// Guarantee to which the promise applies.
    pub guarantee: Guarantee,
    /// Conditions under which the promise holds.
    pub holds: Holds,
    /// Promised maximum time of [`Guarantee::Recovery`], [`Guarantee::StepDown`] or [`Guarantee::Progress`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "within")]
    pub time_bound: Option<Nanos>,
    /// Lease time to live or election timeout of the system. This field is set only for [`Guarantee::Progress`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_timeout: Option<Nanos>,
    /// Whether `time_bound` is an estimate of this project, because the system's sources give no such bound.
    #[serde(default, rename = "estimated", skip_serializing_if = "std::ops::Not::not")]
    pub is_estimate: bool,
    /// Whether the bound of [`Guarantee::StepDown`] also counts from the time at which no server can reach the leader.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub from_lost_contact: bool,
    /// Reason for the promise in one sentence, with a reference to the system's documentation.
    pub source: String,
}

impl Promise {
    /// Creates a promise without a time limit.
    pub fn new(guarantee: Guarantee, holds: Holds, source: &str) -> Promise {
        Promise {
            guarantee,
            holds,
            time_bound: None,
            failure_timeout: None,
            is_estimate: false,
            from_lost_contact: false,
            source: source.to_string(),
        }
    }

    /// Marks the time bound as an estimate of this project.
    pub fn estimated(self) -> Promise {
        Promise {
            is_estimate: true,
            ..self
        }
    }

    /// Returns the conditions under which breaking the guarantee is a violation. A system that exceeds our estimate of
    /// its failover time has broken no promise. The other estimates only say how long we wait for something that the
    /// system does promise, such as its recovery.
    pub fn binding_conditions(&self) -> &Holds {
        match self.guarantee {
            Guarantee::Progress if self.is_estimate => &Holds::Never,
            _ => &self.holds,
        }
    }

    /// Creates the promise that an old leader steps down. `within` is the maximum time from the election of the new
    /// leader to the step-down.
    pub fn for_step_down(within: Nanos, source: &str) -> Promise {
        Promise {
            time_bound: Some(within),
            ..Promise::new(Guarantee::StepDown, Holds::Always, source)
        }
    }

    /// Creates the promise that a connected majority elects a leader. `within` is the maximum time until the election.
    /// `failure_timeout` is the system's lease time to live or election timeout.
    pub fn for_progress(holds: Holds, within: Nanos, failure_timeout: Nanos, source: &str) -> Promise {
        Promise {
            time_bound: Some(within),
            failure_timeout: Some(failure_timeout),
            ..Promise::new(Guarantee::Progress, holds, source)
        }
    }

    /// Declares that the system does not promise a stable leader. Use this for systems that detect failures with
    /// timeouts. Such systems can mistake a slow leader for a dead one.
    pub fn for_stability() -> Promise {
        let source = "a timeout cannot distinguish a slow leader from a dead leader (Chandra and Toueg, 1996)";
        Promise::new(Guarantee::Stability, Holds::Never, source)
    }

    /// Creates the promise that a leader is elected after all faults are healed. `within` is the maximum time until
    /// the election.
    pub fn for_recovery(within: Nanos, source: &str) -> Promise {
        Promise {
            time_bound: Some(within),
            ..Promise::new(Guarantee::Recovery, Holds::Always, source)
        }
    }
}

/// Returns the severity of breaking `guarantee`. The severity is [`Severity::Violation`] if the system promises the
/// guarantee under all faults that count. `occurred` must return whether a fault of a kind counts.
pub fn severity(promises: &[Promise], guarantee: Guarantee, occurred: impl Fn(FaultKind) -> bool) -> Severity {
    let promise = promises.iter().find(|promise| promise.guarantee == guarantee);
    let promised = promise.is_some_and(|promise| match promise.binding_conditions() {
        Holds::Never => false,
        holds => !FaultKind::families().any(|kind| holds.excludes(kind) && occurred(kind)),
    });
    if promised {
        Severity::Violation
    } else {
        Severity::Hazard
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_guarantee_is_a_hazard_unless_it_is_promised() {
        let lease = Promise {
            guarantee: Guarantee::Exclusion,
            holds: Holds::Unless(vec![FaultKind::Pause]),
            time_bound: None,
            failure_timeout: None,
            is_estimate: false,
            from_lost_contact: false,
            source: "a lease".into(),
        };
        let promises = [lease];
        let check = |guarantee, fault, expected| {
            assert_eq!(severity(&promises, guarantee, |kind| kind == fault), expected);
        };
        check(Guarantee::Exclusion, FaultKind::Kill, Severity::Violation);
        check(Guarantee::Exclusion, FaultKind::Pause, Severity::Hazard);
        check(Guarantee::NoDamage, FaultKind::Kill, Severity::Hazard);
    }
}
