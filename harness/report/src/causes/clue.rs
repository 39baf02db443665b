//! The facts that one run can show about a cause. The rules of the catalogue name them.
use serde::Deserialize;
use splitbrain_core::writes::WriteProtocol;
use splitbrain_core::{Name, Nanos};

/// A kind of fact. A *rival* is a host that was elected during the reign of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Fact {
    /// A host worked beside the leader after its own step-down.
    WorkedAfterStepDown,
    /// The same, but the checkers have not proven that both worked at once.
    WorkedLate,
    /// The rows of two hosts alternate many times, although their reigns did not overlap.
    WroteAfterStepDown,
    /// Two hosts went on writing or running jobs after a fault, and the plan does not show what they believed.
    KeptWriting,
    /// The same, while the server showed that the lock of one of them had passed to the other.
    WorkedBeyondLock,
    /// An old leader wrote shortly after its pause, and then stopped.
    WroteAfterPause,
    /// The same after the servers had lost its lock.
    WroteAfterLostLock,
    /// A leader kept its role beside a rival long after it had reached the servers again.
    IgnoredRival,
    /// A leader kept its role for as long as the servers were silent.
    LedThroughSilence,
    /// It then stepped down, but more than a lease after the network had returned.
    AwaitedRetransmission,
    /// A leader kept its role for as long as its requests failed.
    LedThroughErrors,
    /// A leader stepped down while the servers were silent, but after the election of a rival.
    LateInSilence,
    /// The same while its requests failed.
    LateInErrors,
    /// A leader that reached the servers stepped down, but later than the lease explains.
    LateInContact,
    /// A leader whose wall clock was set back had a rival.
    LateWithClockBack,
    /// A leader had a rival, and the run does not tell why.
    Overstayed,
    /// A leader had a rival after a pause, and stepped down soon.
    BrieflyAfterPause,
    /// A leader had a rival after the servers had lost its lock, and stepped down soon.
    BrieflyAfterLostLock,
    /// A leader had a rival sooner after SIGTERM than its lease can end.
    RivalEarlyInShutdown,
    /// A leader had a rival later in its shutdown, or one that only its writes show.
    RivalLateInShutdown,
    /// A host began to lead while it reached no server.
    ClaimedWithoutServer,
    /// An old leader led again directly after its restart, beside its successor.
    ClaimedAfterRestart,
    /// A host that had waited for the lock through a silence of more than a lease began to lead without a new claim.
    ClaimedAfterLongWait,
    /// A standby whose wall clock was ahead became the rival of a healthy leader.
    ClaimedWithClockAhead,
    /// A healthy leader had a rival directly after a standby had got SIGTERM.
    RivalAfterOtherShutdown,
    /// Without a fault, a second host began one lease after the first one.
    OutlivedLease,
    /// Two hosts were elected at the same moment, although the lock had kept them apart before.
    ElectedAtOnce,
    /// Two hosts led without a fault, at another time.
    TwoWithoutFault,
    /// A leader kept its role after one of its processes was killed or stopped.
    LedWithoutProcess,
    /// A router of VRRP had a rival during a partition.
    TwoRouters,
    /// Members without a quorum had a leader on each side of a partition.
    LedOnBothSides,
    /// Two members stayed leaders after the fault between them had ended.
    StayedApart,
    /// Two members were elected at about the same time, and both stayed.
    StayedTied,
    /// A member that had restarted began to lead beside the leader, and both stayed.
    StartedApart,
    /// A leader went on while it reached no majority.
    LedInMinority,
    /// A member began to lead while it reached no majority.
    ElectedInMinority,
    /// A leader that had restarted led again without a majority.
    ResumedAsMember,
    /// The leader changed again and again while links were cut, and each member reached a majority.
    FlappedInCut,
    /// A standby that returned from a partition deposed the leader.
    DeposedByReturn,
    /// An old leader that returned from a partition deposed its successor.
    DeposedByOldLeader,
    /// A member that had restarted deposed the leader.
    DeposedByRestart,
    /// An epoch had a second reign after a restart.
    EpochRepeated,
    /// Nobody led after a crash, not even a process that started after the lease.
    LockOutlivedHolder,
    /// Nobody succeeded a leader that was paused or cut off.
    LockOutlivedContact,
    /// A database kept the session and the lock of a leader that was paused or cut off.
    SessionOutlivedContact,
    /// Nobody succeeded a leader for as long as a fault had removed it, and the run shows nothing more.
    NotSucceeded,
    /// A host that had stepped down did not take the free lock.
    StayedOutAfterLoss,
    /// A host whose requests had failed did not take the free lock.
    StayedOutAfterErrors,
    /// Nobody led after an outage of all servers.
    VacantAfterOutage,
    /// Nobody led or worked while a minority of replicated servers had failed.
    StalledByOneServer,
    /// Nobody led, and the run shows nothing more.
    Vacant,
    /// The work or the jobs ended with a fault, and the processes lived.
    WorkEnded,
    /// Two undisturbed hosts started one job at the same moment, and most other jobs ran once.
    JobTakenAtOnce,
    /// Several hosts ran most jobs, and had read one object before either changed it.
    JobsRacedFor,
    /// A host read the work before another one had stored a job, and then stored this job too.
    JobReadAsOpen,
    /// Two hosts took turns or ran one job, although the lock server had answered neither since its fault.
    WorkedWithoutServer,
    /// A replica that was late repeated a job.
    JobRepeatedLate,
    /// Without a fault, several hosts ran most jobs.
    JobsRanEverywhere,
    /// Undisturbed workers completed one job of a queue twice, at least a lease apart.
    JobHandedOutAgain,
    /// A job ran again after a fault had hit its worker.
    JobInterrupted,
    /// A worker that was paused or cut off finished a job after another run of it had begun.
    JobOutlivedLock,
    /// After such a job, further ones ran twice while no fault was active.
    JobRepeatedAfterLateEnd,
    /// A job ran again because its worker had lost the servers before its end.
    JobNotRecorded,
    /// A job began again while its worker finished it after SIGTERM, and before its lock could expire.
    JobRivalEarlyInShutdown,
    /// The same at a time at which the lock may have expired.
    JobRivalLateInShutdown,
    /// A running job began again on a host whose wall clock was ahead of that of its worker.
    JobTakenByClock,
    /// A job ran again after the servers had lost their locks.
    JobLockLost,
    /// Two hosts issued one serial number at nearly the same time, and the wall clock of one was ahead.
    NumberTakenByClock,
    /// The serial numbers began again after the kill of a server.
    NumbersRestarted,
    /// A job ran again after a fault, which may have come after its end.
    JobRepeatedAfterFault,
    /// A replica wrote for the job of another one, after it had waited for its server for more than a lease.
    JobWrittenAfterStall,
    /// Without a fault, several replicas ran a job of their start.
    JobRanAtEachStart,
    /// A turn came too early, directly after the first request of a replica that had just started.
    TurnFollowedStart,
    /// A turn came too early, after one that was late by more than half of the period.
    TurnFollowedLateOne,
    /// Two turns overlapped while the network or a server was slow.
    TurnSlowedDown,
    /// Two short turns overlapped without a fault.
    TurnsOverlappedWithoutFault,
    /// Without a fault, a turn that another one overlapped took about a lease, or more.
    TurnLongerThanLease,
    /// A fault held up a turn for most of a lease, and another one overlapped it.
    TurnOutlivedLock,
    /// Two turns overlapped after the servers had lost their locks.
    TurnLockLost,
    /// A job ran again when its local time occurred for the second time.
    JobInRepeatedHour,
    /// No job ran when the local time went forward.
    TickInSkippedHour,
    /// A tick fell into a fault, and no replica ran its job afterwards.
    TickNotCaughtUp,
    /// The job of a tick started, and no replica finished it.
    JobNotFinished,
    /// Two reigns wrote with one token.
    TokenRepeated,
    /// A new reign wrote with a lower token.
    TokenFell,
    /// The resource accepted a late row with a lower token.
    StaleTokenAccepted,
    /// The resource accepted a write that the network had held until a successor wrote.
    HeldWriteAccepted,
    /// The same, although its token was lower than that of the successor.
    HeldTokenAccepted,
    /// The resource accepted a job again after the answer to its write was lost.
    RetryAccepted,
    /// A write that rests on a read was held until a rival had passed, and then did harm.
    ActedOnOldCheck,
    /// The answer to a read was held until a rival had passed, and its receiver then led or worked too.
    ActedOnOldRead,
    /// A request that follows another change was held until a rival had passed, and then did harm.
    CameAfterRival,
    /// The answer to a change was held until a rival had passed, and its receiver then led or worked too.
    ActedOnLateAnswer,
    /// A host died between a change and its next request, and nobody went on.
    CrashedBetweenSteps,
    /// A host died after a change of an object for which the others then kept asking, and nobody went on.
    CrashedInLock,
    /// A change lost its answer, and harm followed.
    HarmedByLostAnswer,
    /// A read lost its answer, and its sender then led or worked too.
    WentOnWithoutAnswer,
    /// A primary acknowledged writes beside its successor, and they are lost.
    WroteBesideSuccessor,
    /// A primary acknowledged writes that no other host had, and they are lost.
    LostUnreplicated,
    /// A host renewed or overwrote the lock of its successor.
    RenewedForeignLock,
    /// A host deleted the lock of another one.
    ReleasedForeignLock,
    /// A server showed a lock that nothing ends.
    GrantedWithoutExpiry,
    /// A lock got its expiry from a second request.
    ExpirySetLater,
    /// Each renewal raised the time to live.
    ExpiryGrew,
    /// A host led beside the holder of the lock, and its process never had a grant.
    LedWithoutGrant,
    /// The same for one unit of work.
    WorkedOnceWithoutGrant,
    /// A leader released its lock, and went on.
    LedAfterOwnRelease,
    /// The lock of a healthy leader expired, and no leader ever renewed it.
    NeverRenewed,
    /// A leader that reached the servers again sent no further renewal, and went on.
    RenewalsEnded,
    /// A leader that had renewed its lock sent no request at all after the end of its servers, and went on.
    RequestsEnded,
    /// A running host did not take a lock that the servers showed as free.
    LeftLockFree,
    /// A host kept renewing the lock while nobody worked.
    HeldWithoutWork,
    /// A host got the lock and kept renewing it, but never began to work.
    NeverStartedWork,
    /// Two hosts got the same lock, one after the other, for the same job.
    JobLockEnded,
    /// An anomaly shows none of the other facts.
    Unexplained,
    /// A leader stepped down in time while the servers were silent.
    InTimeInSilence,
    /// A leader stepped down in time while its requests failed.
    InTimeInErrors,
    /// Another host succeeded a leader that could not release its lock, and the expiry of this lock does not grow.
    LockExpired,
    /// Another host succeeded a leader that was killed, sooner than a lease can end.
    CrashFreedLock,
    /// This took about one lease.
    CrashCostLease,
    /// The successor of a leader with SIGTERM came about one lease after its step-down.
    ShutdownCostLease,
    /// It came sooner.
    ShutdownWasQuick,
}

/// A fact, with the names and the figures for its sentence.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Clue {
    pub fact: Fact,
    pub host: Name,
    /// The rival, or the successor.
    pub other: Option<Name>,
    /// The duration that the fact is about.
    pub time: Nanos,
    /// Time by which `host` was late.
    pub late: Nanos,
    /// Description of the fault, name of the job, or the tokens.
    pub detail: String,
    /// The step before the one in `detail`.
    pub earlier: String,
    /// Whether the fact belongs to an anomaly. Other facts show what the program does right, or what it could save.
    pub is_harm: bool,
    /// Whether the work of `host` had ended before the election of `other`.
    pub is_idle: bool,
    /// Whether `host` stepped down by itself in the end.
    pub has_ended: bool,
    /// Protocol of the write that the fact is about.
    pub protocol: Option<WriteProtocol>,
}

/// A clue, and the index of its run.
pub(super) type Found<'a> = (usize, &'a Clue);

impl Clue {
    pub fn new(fact: Fact, host: Name) -> Clue {
        Clue {
            fact,
            host,
            other: None,
            time: Nanos::ZERO,
            late: Nanos::ZERO,
            detail: String::new(),
            earlier: String::new(),
            is_harm: false,
            is_idle: false,
            has_ended: false,
            protocol: None,
        }
    }

    pub fn beside(self, other: Name, late: Nanos) -> Clue {
        let other = Some(other);
        Clue { other, late, ..self }
    }

    pub fn lasting(self, time: Nanos) -> Clue {
        Clue { time, ..self }
    }

    pub fn about(self, detail: impl Into<String>) -> Clue {
        let detail = detail.into();
        Clue { detail, ..self }
    }
}
