//! The severity of each kind of fact, and the faults that can excuse it. The module `judgement` applies these rules.
//!
//! The manual prints them. The comment of a row is its text there.
use splitbrain_core::Guarantee;

/// Defines [`Kind`] from rows of the form `Name: weight, reach, [guarantees];`.
macro_rules! table {
    ($(#[doc = $text:literal] $Kind:ident: $weight:ident, $reach:ident, [$($guarantee:ident),+];)+) => {
        /// The kind of a fact. By default, it is the first one with the guarantee of the fact.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $(#[doc = $text] $Kind,)+
        }

        pub(crate) const TABLE: &[(Kind, Weight, Reach, &str)] =
            &[$((Kind::$Kind, Weight::$weight, Reach::$reach, $text),)+];

        impl Kind {
            pub fn can_break(self, guarantee: Guarantee) -> bool {
                use Guarantee::*;
                match self {
                    $(Kind::$Kind => [$($guarantee),+].contains(&guarantee),)+
                }
            }
        }
    };
}

table! {
    /// too many hosts lead or work at once
    Overlap: Promised, Overlap, [Exclusion, StepDown, ExclusiveWork];
    /// two members stay leaders although no fault is active
    LastingRivals: Promised, Earlier, [Convergence];
    /// a member begins to lead without a majority
    MinorityElection: Promised, Nearby, [Quorum];
    /// a leader goes on without a majority for longer than it may need to step down
    MinorityReign: Hazard, None, [Quorum];
    /// a member votes twice in an epoch or in an earlier one, or a leader lacks the votes of a majority
    WrongVote: Promised, Nearby, [Votes];
    /// a job runs on two hosts at once
    JobOverlap: Promised, Nearby, [ExclusiveWork];
    /// two turns overlap
    BrokenTurn: Promised, Shown, [ExclusiveWork];
    /// a turn comes after less than half of its period
    EarlyTurn: Violation, Shown, [Period];
    /// the previous turn was late, so this one may catch up
    CatchUp: Hazard, None, [Period];
    /// an invariant is broken
    BrokenInvariant: Violation, Shown, [Invariants];
    /// two servers acknowledge writes that exclude each other
    RivalWrites: Promised, Nearby, [Exclusion];
    /// a replica works while another one holds the lock; the promise of `exclusive-work` applies
    Trespass: Promised, Overlap, [LockedWork];
    /// this work is one late write, or ends before the replica had to notice a lost lock
    BriefTrespass: Hazard, None, [LockedWork];
    /// a leader goes on for three failure timeouts while all servers of its lock are down
    Unconfirmed: Hazard, None, [StepDown];
    /// a program uses its lock in an unsafe way
    Misuse: Hazard, None, [LockOwner, LockExpiry, BoundedExpiry, LockContinuity];

    /// a job runs twice
    Repetition: Promised, Nearby, [ExactlyOnce];
    /// a job starts twice, but its writes or rows show one run
    SecondStart: Hazard, Nearby, [ExactlyOnce];
    /// after a fault, a write of a job is repeated that may be idempotent, and the plan does not state `exactly-once`
    Retry: Hazard, Nearby, [ExactlyOnce];
    /// after the fault `lost-answer`, a write of a job is repeated that may be idempotent
    UnansweredRetry: Hazard, None, [ExactlyOnce];

    /// an epoch, a token or an id is shared, or decreases
    WrongNumber: Promised, Nearby, [LeaderPerEpoch, EpochsPerObserver, EpochsInRealTime, ReignPerEpoch, DurableEpochs,
        TokenPerReign, TokensInRealTime, StorageOrder, OrderedEffects, UniqueIds, RisingIds];
    /// the rows of the effects are out of order
    Disorder: Promised, Rows, [OrderedEffects];
    /// the resource accepts a lower token that the fault `late-write` has held
    HeldToken: Promised, None, [OrderedEffects];
    /// the resource accepts a write without a token that this fault has held
    HeldWrite: Hazard, None, [OrderedEffects];
    /// the resource accepts one late write that has no token
    LateWrite: Hazard, Nearby, [OrderedEffects];
    /// an old leader or an isolated server changes the data
    Damage: Promised, Nearby, [NoDamage, IsolatedWrites];
    /// a lease or the key of a candidate ends too early
    EarlyEnd: Promised, Nearby, [LeaseDuration, ElectionKey];
    /// the answers of a candidate contradict its reigns or the storage
    Contradiction: Violation, None, [Exclusion, StorageOrder, ExactlyOnce];

    /// an acknowledged write is lost
    Loss: Promised, Data, [DurableWrites];
    /// the loss is within `max-loss`
    AllowedLoss: Hazard, Data, [DurableWrites];
    /// copies of the data differ, or no order explains the operations
    Divergence: Promised, Earlier, [AppliedAgreement, ReplicaAgreement, Linearizable, LinearizableWrites];
    /// a read returns a value that no accepted write has
    Invention: Violation, None, [WrittenValues];
    /// no write is acknowledged for longer than `max-outage`
    Outage: Violation, None, [Outage];

    /// no leader, work, job or acknowledged write comes in time, or replicas starve
    Vacancy: Promised, Vacancy, [Progress, Recovery];
    /// no leader comes in time between two faults
    QuietVacancy: Promised, Vacancy, [Recovery];
    /// a majority has no leader, but a host with a fault can disturb its elections
    DisturbedVacancy: Hazard, None, [Progress];
    /// nobody takes over, but the removed leader may still have its lock, or the system has no majority
    NoTakeover: Hazard, None, [Recovery];
    /// a replica does not get through its start
    StuckStart: Promised, Earlier, [Recovery];
    /// no replica does, and no run without faults has tested the pattern `started`
    UnseenStart: Hazard, None, [Recovery];
    /// the job of a tick does not start, or does not end
    MissedTick: Hazard, None, [Recovery];
    /// the leader changes without need, or is the wrong one at the end
    Unrest: Promised, AnyHost, [Stability, FinalAgreement, HighestLeads];
    /// a standby does not take over at the end
    StuckStandby: Promised, Earlier, [Standbys];

    /// a process still crashes after all faults are healed
    FailedRestart: Promised, OwnHost, [Restart];
    /// a process crashes, and runs again
    Crash: Hazard, None, [Restart];
    /// a log has a fatal line
    FatalLine: Promised, Nearby, [FatalLines];
}

/// The severity of a fact that nothing excuses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weight {
    /// A violation for every system.
    Violation,
    /// A violation if the system promises the guarantee, and otherwise a hazard.
    Promised,
    Hazard,
}

/// Which faults can explain a kind of fact.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    None,
    Overlap,
    Nearby,
    Earlier,
    OwnHost,
    AnyHost,
    Vacancy,
    Data,
    Rows,
    Shown,
}

impl Reach {
    /// The name and the rule of each reach in the manual. N is the notice time.
    pub const TEXTS: [(Reach, &str, &str); 9] = [
        (Reach::Overlap, "overlap", "able to explain each part of the overlap"),
        (
            Reach::Nearby,
            "nearby",
            "on a host of the fact or on servers that matter, during the fact or shortly before it; damaged files \
             count at any earlier time",
        ),
        (
            Reach::Earlier,
            "earlier",
            "on a host of the fact or on a server, at any earlier time; for a start or a standby, as for any host",
        ),
        (
            Reach::OwnHost,
            "own host",
            "on the host itself, at any earlier time; slow syncs do not count",
        ),
        (
            Reach::AnyHost,
            "any host",
            "during the fact or shortly before it, and the fact must end; lost state also explains later facts",
        ),
        (
            Reach::Vacancy,
            "vacancy",
            "as for any host, from the last sign of a leader or the last job on",
        ),
        (
            Reach::Data,
            "data",
            "on any host, within N of the acknowledgement of each lost row, or a later kill, or any damage of a disk",
        ),
        (
            Reach::Rows,
            "rows",
            "around an election, and long enough for leaders to write the wrong rows; otherwise the verdict can be \
             unknown",
        ),
        (
            Reach::Shown,
            "shown",
            "the cause of the end of a turn's lock, or as large as a turn is early; for an invariant, named in the \
             plan and after the last check that held",
        ),
    ];
}

impl Kind {
    /// Returns the default kind of a fact that breaks `guarantee`.
    pub fn of(guarantee: Guarantee) -> Kind {
        let mut kinds = TABLE.iter().map(|(kind, ..)| *kind);
        kinds
            .find(|kind| kind.can_break(guarantee))
            .expect("each guarantee has a row")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_guarantee_has_a_row() {
        for guarantee in Guarantee::ALL {
            assert!(Kind::of(guarantee).can_break(guarantee));
        }
    }
}
