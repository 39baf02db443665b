//! The fields of a clue. The rules of the catalogue match them.
use serde::Deserialize;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::steps::Disturbance;
use splitbrain_core::writes::WriteProtocol;
use splitbrain_core::{Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// The part that the host of a clue had in an anomaly. Its *rival* is the other host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Harm {
    /// It still led after the election of its rival.
    Overstay,
    /// It began to lead beside its rival.
    Intrusion,
    /// It worked beside its rival, whatever it believed.
    DoubleWork,
    /// It kept a role that no lock protects: that of a member, of a primary, or an address.
    Split,
    /// Two members stayed leaders after all faults.
    LastingSplit,
    /// A member led without a majority.
    Minority,
    /// A member led in an epoch that had a leader.
    RepeatedEpoch,
    /// After a restart, a member was in an epoch below one in which it had led.
    FallenEpoch,
    /// A member voted against an earlier vote of its own.
    SecondVote,
    /// A member led although too many had voted for others.
    MissingVotes,
    /// It answered reads during a cut, and no order explains the operations of that time.
    WrongRead,
    /// A healthy leader was deposed.
    Disruption,
    /// It did not lead while nobody did.
    Vacancy,
    /// It had the lock that the others waited for.
    Blockade,
    /// It was to do the work, and nobody worked.
    Idleness,
    /// It ran a job, which its rival then repeated.
    FirstRun,
    /// It repeated a job.
    SecondRun,
    /// Its turn overlapped another one.
    BrokenTurn,
    /// A turn came before the end of the period.
    EarlyTurn,
    /// No job ran at a tick.
    MissedTick,
    /// A job ran twice at one local time.
    RepeatedTick,
    /// It began the job of a tick, and nobody finished it.
    UnfinishedJob,
    /// The resource accepted its write after that of its successor.
    LateWrite,
    /// Writes that it had acknowledged are lost.
    LostWrites,
    /// It changed the lock of its rival.
    ForeignRequest,
    /// Its lock had no expiry.
    MissingExpiry,
    /// The time to live of its lock grew.
    GrowingExpiry,
    /// Two hosts led or worked directly after a trial had disturbed a request of this one.
    OverlapAfterStep,
    /// Nobody went on after such a trial.
    VacancyAfterStep,
    /// No anomaly: its successor came after its SIGTERM.
    Handover,
}

/// When the part of the host ended, or for an intrusion or a second run when it began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Timing {
    /// While the fault lasted.
    InFault,
    /// Within the time that a running host may need to notice its loss.
    Prompt,
    /// Later, but a request from a silence can still have waited for its retransmission.
    Retransmission,
    /// Later than any fault explains.
    Late,
}

/// One observation. It says what the history shows, and not why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Sign {
    // About the run.
    /// The anomaly is a violation.
    Violation,
    /// The run had no fault before the anomaly.
    NoFault,
    /// Two hosts had led or worked before the first fault, so no fault is needed for this anomaly.
    FailsWithoutFault,
    /// The log shows the end of each job.
    JobEnds,
    /// The keys of the jobs are serial numbers.
    SerialNumbers,
    /// The replicas show their elections, and not only their work.
    Claims,
    /// No witness has seen any lock.
    NoLockSeen,
    /// A time or a session ends each lock, or a leader that could not release its lock had a successor.
    LocksExpire,
    /// The hosts elect among themselves.
    Members,
    /// The plan accepts a leader on each side of a partition.
    NoQuorum,
    /// A leader has stepped down while it reached no majority.
    ChecksQuorum,
    /// The hosts are routers of VRRP.
    Vrrp,
    /// The replicas work only at their starts.
    WorkAtStart,
    /// The keys of the jobs may come from a timer. Serial numbers and random ids do not.
    Ticks,
    /// Outside of faults, most jobs ran on several hosts.
    MostRepeat,
    /// Just before and after this anomaly, the lock kept the replicas apart.
    Exception,

    // About the faults on the host.
    /// There is one, or more.
    Disturbed,
    /// Neither it nor its rival has had one whose aftermath can still last.
    Calm,
    /// The harm, or the first run of the job, began during the fault.
    BeganInFault,
    /// There is more than one.
    SeveralFaults,
    /// One is a pause.
    Paused,
    /// One has set its wall clock back.
    ClockBack,
    /// One has set its wall clock ahead.
    ClockAhead,
    /// The host stepped down when its clock was right again, and before it reached a server.
    FollowedClock,
    /// One has hit all replicas.
    Outage,
    /// The fault has stopped a minority of replicated servers.
    SpareServer,
    /// The fault has separated it from its rival, or from all other hosts.
    Apart,
    /// It reached no majority of the members.
    InMinority,
    /// Its rival reached none.
    RivalInMinority,
    /// A standby had just got SIGTERM.
    StandbyStopped,

    // About its role.
    /// It had a rival.
    Rival,
    /// The run has tested whether this standby takes over.
    Checked,
    /// It stepped down by itself.
    SteppedDown,
    /// It has led before.
    HasLed,
    /// It still claimed to lead.
    Leads,
    /// Its reign began during a fault, beside a leader, or with its restart. It may never have had a grant.
    DoubtfulStart,
    /// It led directly after a restart, and had led before.
    Resumed,
    /// A sampled status showed its old reign again after a fault.
    Returned,
    /// It claimed an epoch that it or its rival had claimed before.
    SameEpoch,
    /// It has just returned, after it had missed two elections.
    FellBehind,
    /// Its rival has voted for it in an earlier epoch, in which it did not lead.
    OldVote,
    /// Its process began shortly before the anomaly, or during it.
    Restarted,
    /// Its rival led first, and no fault has hit it since.
    RivalHealthy,
    /// Its process was new, or a fault still acted on it.
    Unready,
    /// A host that was ready took over later, so it was only slow.
    TakenLater,
    /// Its work had ended for good when its rival began.
    WorkStopped,
    /// It has worked since it got the lock.
    Worked,
    /// It worked at the end of the anomaly too.
    KeptWorking,

    // About its lock.
    /// No server has granted its process any lock, while its rival had one.
    NeverGranted,
    /// It released the lock.
    Released,
    /// The lock expired.
    Expired,
    /// No holder has ever renewed the lock.
    NeverRenewed,
    /// It renewed the lock.
    Renewed,
    /// The server then gave the same lock to its rival.
    PassedOn,
    /// The lock was then granted to it at once.
    TookOver,
    /// The lock lasts as long as a connection to a database.
    Session,
    /// Nothing ends the lock.
    Permanent,
    /// The servers showed the lock as free.
    LockFree,
    /// The servers still showed the lock of an earlier reign.
    LeftOver,

    // About its requests.
    /// It sent one in the last lease before the fault.
    Asked,
    /// It stepped down with the answer to its last one, for which it had waited for more than a lease.
    Waited,
    /// It sent one after the fault.
    AskedAgain,
    /// The servers have accepted none since the start of the fault.
    Unconfirmed,
    /// It and another host had read one object before either changed it.
    Raced,
    /// That object holds the results of the work.
    RacedForWork,
    /// A third host, which had run the job before, changed its claim between the two runs.
    FormerWorkerWrote,
    /// The disturbed request is a read.
    Reads,
    /// The server refused it.
    Refused,
    /// It rests on a read.
    AfterRead,
    /// It follows a change.
    AfterChange,
    /// At other times, a second change of the same object has followed it.
    BeforeChange,
    /// It is a part of the work, and was held for most of a lease.
    HeldWork,
    /// It is about an object that decides nothing, such as a heartbeat.
    BesideLock,
    /// The host is one of the anomaly.
    Involved,
    /// The trial stopped the host after the request, while it had a lock.
    StoppedInLock,
    /// The others kept asking for an object that it had changed.
    KeptClaim,

    // About the job or the write.
    /// The first run went on after the second one had begun.
    StillRunning,
    /// The first run never logged its end.
    BrokenOff,
    /// The first run logged its end before the fault.
    Complete,
    /// The second worker was behind the first one, by its clock or by a pause.
    CameLate,
    /// The serial numbers began again.
    CounterRestarted,
    /// The local time went forward.
    TimeSkipped,
    /// The token is that of the previous writer.
    SameToken,
    /// The token is lower.
    LowerToken,
    /// The write is from a reign that began after that of the previous writer.
    NewReign,
    /// The network held the write.
    Held,
    /// The write repeats one whose answer was lost.
    Retry,
    /// The rows of two hosts alternate many times, although their reigns did not overlap.
    Alternating,
}

/// A duration that a rule can bound, and that its sentence can show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Figure {
    /// Of the fault.
    Outage,
    /// From the start of the fault to that of the harm.
    Delay,
    /// From the start of the fault to the end of the host's part.
    Stay,
    /// From the end of all faults to the end of the host's part.
    Contact,
    /// Of the harm.
    Span,
    /// In which both hosts led or worked.
    Overlap,
    /// From the start of the reign, the job or the turn to that of the rival.
    Age,
    /// From the host's step-down, release or last request to the end of its part.
    Since,
    /// For which the lock lasted, or was free.
    Lock,
}

/// A fault as one host has felt it, for the time in which it certainly acted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hit<'a> {
    pub fault: &'a LoggedFault,
    pub effect: Effect,
    pub from: Nanos,
    pub to: Nanos,
}

/// What the history shows about one host and one fault of an anomaly.
#[derive(Clone, Debug)]
pub(super) struct Clue<'a> {
    pub harm: Harm,
    pub host: Name,
    pub rival: Option<Name>,
    /// The period of the harm.
    pub from: Nanos,
    pub to: Nanos,
    pub hit: Option<Hit<'a>>,
    pub disturbance: Option<Disturbance>,
    pub timing: Option<Timing>,
    pub signs: BTreeSet<Sign>,
    pub figures: BTreeMap<Figure, Nanos>,
    /// The lock, the job, the tick, the tokens or the request.
    pub object: String,
    /// The request before the disturbed one, and the one that would have followed it.
    pub earlier: String,
    pub later: String,
    pub protocol: Option<WriteProtocol>,
}

/// The clues of one incident. It gets at most one cause.
pub(super) type Incident<'a> = Vec<Clue<'a>>;

impl Clue<'_> {
    pub fn new(harm: Harm, host: Name, from: Nanos, to: Nanos) -> Self {
        Clue {
            harm,
            host,
            rival: None,
            from,
            to,
            hit: None,
            disturbance: None,
            timing: None,
            signs: BTreeSet::new(),
            figures: [(Figure::Span, to - from)].into(),
            object: String::new(),
            earlier: String::new(),
            later: String::new(),
            protocol: None,
        }
    }

    pub fn beside(mut self, rival: Name) -> Self {
        self.rival = Some(rival);
        self
    }

    pub fn about(mut self, object: impl Into<String>) -> Self {
        self.object = object.into();
        self
    }

    /// Adds `sign` if it `holds`.
    pub fn note(mut self, sign: Sign, holds: bool) -> Self {
        self.signs.extend(holds.then_some(sign));
        self
    }

    pub fn measure(mut self, figure: Figure, time: impl Into<Option<Nanos>>) -> Self {
        self.figures.extend(time.into().map(|time| (figure, time)));
        self
    }
}
