//! Content of the events in a history. A new kind of event is a new entry of this list.
use super::clients::{ClientsStarted, ContentsPart, OperationBatch};
use super::declare::declare_events;
use super::{FaultStep, RunPhase, StonithStep, TargetMatch};
use crate::action::Proof;
use crate::calendar::{Skip, TickEvent};
use crate::deploy::{Observation, SignalKey, WriterRun};
use crate::fault::Target;
use crate::name::Name;
use crate::op::Status;
use crate::redis_scripts::ScriptReport;
use crate::revisions::{KeyChange, MemberRevision, WatchBatch};
use crate::speed::SpeedReport;
use crate::steps::StepEvent;
use crate::time::Nanos;
use crate::turns::{InvariantCheck, TurnBegin};
use crate::witness::{LockDemand, LockEvent, WitnessReport};
use crate::writes::{SampledRequest, UnreadTraffic, WriteEvent};
use crate::{Epoch, Reign, Token};
use serde::{Deserialize, Serialize};

declare_events! {
    // What a host reports. The history adds the field `host`.
    reported {
        /// The candidate started to believe that it is the leader.
        Elected {
            /// Epoch of the leadership, or [`Epoch::NONE`] if the system has no epochs.
            #[serde(default, skip_serializing_if = "Epoch::is_none")]
            epoch: Epoch,
            /// Fencing token that the leader sends with its writes, or `None` if the system has no fencing tokens.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            token: Option<Token>,
            /// Sequence number of this period of leadership. Each candidate counts its own periods, starting at 1.
            reign: Reign,
        },
        /// The candidate stopped believing that it is the leader.
        Deposed {
            /// Sequence number of the leadership that ended.
            reign: Reign,
            /// Short reason why the leadership ended.
            why: String,
        },
        /// A member granted its vote.
        Voted {
            /// Host that received the vote.
            candidate: Name,
            /// Epoch of the election.
            epoch: Epoch,
        },
        /// A member applied a committed log entry.
        Applied {
            /// Index of the entry in the log, counted from 1.
            index: u64,
            /// Raft term of the log entry.
            term: u64,
            /// Digest of all log entries up to `index`.
            digest: u64,
        },
        /// A server acknowledged that the lease or session of the candidate was renewed.
        Renewed {
            /// Time to live of the lease in milliseconds.
            ttl_ms: u64,
        },
        /// A server reported that the lease or session of the candidate no longer exists.
        Expired {
            /// Milliseconds since the candidate sent its last successful renewal request. The candidate measures this
            /// time with its own clock.
            age_ms: u64,
        },
        /// The candidate believed that it had won an election, although its etcd key or ZooKeeper znode no longer
        /// existed.
        KeyMissing {
            /// Epoch of the leadership.
            epoch: Epoch,
        },
        /// State of one server, reported during a `digest` operation.
        Replica {
            /// Host of the server.
            server: Name,
            /// Log index, revision or zxid of the state.
            revision: u64,
            /// Hash of the state.
            digest: u64,
        },
        /// A batch of rows that a `scan` operation has read from the database on this host.
        Rows {
            /// The value stored in each row.
            values: Vec<u64>,
        },
        /// An observed program logged a line that only a leader may write.
        Worked {
            /// First characters of the line.
            line: String,
        },
        /// An observed program matched a key of the table `observe` for the first time, or wrote a similar line.
        Pattern {
            /// Key of the table `observe`.
            key: SignalKey,
            /// First characters of the line, or a description of the status page.
            line: String,
            /// Similarity to the pattern, from 1 to 100. `None` if the line matches.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            similarity: Option<u8>,
        },
        /// A program whose table `observe` has the key `survey` has shown a log line or a field of a status page.
        Surveyed {
            /// The line or the field.
            #[serde(rename = "sighting")]
            observation: Box<Observation>,
        },
        /// A batch of the effects that a `scan` operation has read from the program's own resource.
        Effects {
            /// Consecutive rows, grouped by their writer.
            runs: Vec<WriterRun>,
        },
        /// The cluster manager of the tested system asks the runner to stop a host (STONITH).
        FenceRequest {
            /// Host that must be stopped.
            target: Name,
        },
        /// The host has started a job.
        Job {
            /// Name of the job.
            key: String,
            /// First characters of the log line.
            #[serde(default, skip_serializing_if = "String::is_empty")]
            line: String,
        },
        /// The host has finished a job.
        JobFinished {
            /// Name of the job.
            key: String,
        },
        /// The host started to believe that it leads a key.
        KeyElected {
            /// What the host leads.
            key: String,
            /// Epoch of the leadership of this key, or [`Epoch::NONE`].
            #[serde(default, skip_serializing_if = "Epoch::is_none")]
            epoch: Epoch,
            /// Fencing token for this key.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            token: Option<Token>,
            /// Number of the reign. It is higher than the earlier ones of this process and this key.
            reign: Reign,
        },
        /// The host stopped believing that it leads a key.
        KeyDeposed {
            /// What the host led.
            key: String,
            /// Reign that ended.
            reign: Reign,
            /// Short reason why the leadership ended.
            why: String,
        },
        /// An observed program logged a line that only the leader of a key may write.
        KeyWorked {
            /// Key of the work.
            key: String,
            /// First characters of the line.
            line: String,
        },
        /// A batch of the effects of one key or one job, reported during a `scan` operation.
        KeyEffects {
            /// Key or job of the rows.
            key: String,
            /// The rows, which are numbered among those of the key.
            runs: Vec<WriterRun>,
        },
        /// An observed program logged a line that contradicts the guessed patterns of the plan.
        Contradicted {
            /// First characters of the line.
            line: String,
        },
        /// Another host than before answers the requests that this host sends to the virtual address.
        Reached {
            /// `None` if nobody has answered for [`SILENCE`](super::SILENCE).
            #[serde(default, skip_serializing_if = "Option::is_none")]
            by: Option<Name>,
        },
        /// This host has asked for the address of an outside name for the first time.
        Resolved {
            /// The name, which leads to the stand-in.
            name: String,
        },
        /// A container has tried for the first time to reach something outside its compose project. If it belongs to no
        /// host, the first host reports this.
        Refused {
            /// The host, or a service that is no host.
            from: String,
            /// A name, or an address with its port.
            #[serde(rename = "peer")]
            to: String,
        },
        /// This host has sent its first request of a kind, whether or not it matches `writes`.
        Requested {
            /// The request without its values.
            kind: String,
        },
        /// The program of this host has got through its start.
        StartCompleted {
            /// First characters of the line that shows it.
            line: String,
        },
        /// The command `load` has run once against this host.
        Load {
            /// Why it has failed.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            error: Option<String>,
        },
        /// The member on this host has acknowledged changes of watched keys.
        Changed {
            /// The changes.
            changes: Vec<KeyChange>,
        },
        /// The server on this host has acknowledged writes of the option `writers`.
        BackgroundWrites {
            /// Their number since the last such event.
            count: u64,
        },
    }

    // The same, with the fields in a type of their own.
    reported_records {
        /// The host has started the clients of a database.
        Clients(ClientsStarted),
        /// The clients have completed operations.
        Operations(OperationBatch),
        /// A client has read the set at the end of the run.
        Contents(Box<ContentsPart>),
        /// A lock has changed on the server of this host.
        Lock(Box<LockEvent>),
        /// The witness of the lock server on this host has contact, or has none.
        Witness(Box<WitnessReport>),
        /// The run has skipped this much time so far, or can no longer skip any.
        Speed(Box<SpeedReport>),
        /// The clocks of all hosts have reached a step of a tick.
        Tick(TickEvent),
        /// The clocks of all hosts have moved forward.
        Skipped(Skip),
        /// A request of this host that matches `writes` has its outcome.
        Wrote(Box<WriteEvent>),
        /// A fault keeps a write of this host in the network. It has no outcome and no times yet.
        WriteHeld(Box<WriteEvent>),
        /// In a discovery run, a request of this host has its outcome.
        Sampled(Box<SampledRequest>),
        /// The tap could not read traffic of this host.
        Unread(Box<UnreadTraffic>),
        /// A client wants a lock that is held on the server of this host.
        LockWanted(LockDemand),
        /// The witness on this host follows the scripts of Redis. A history has only the outcomes that this gives.
        Scripts(ScriptReport),
        /// A request of this host has its outcome.
        Step(Box<StepEvent>),
        /// A fault has caught a request of this host. It has no outcome yet.
        StepCaught(Box<StepEvent>),
        /// This host has begun a turn.
        TurnBegan(Box<TurnBegin>),
        /// This host has checked an invariant.
        Invariant(Box<InvariantCheck>),
        /// The member on this host has another revision or log position than before.
        Revision(MemberRevision),
        /// A watch on the member of this host has delivered events.
        Watched(WatchBatch),
    }

    // What the storage reports.
    of_storage {
        /// The storage accepted a write.
        Stored {
            /// Sequence number that the storage assigned, counted from 1.
            seq: u64,
            /// Fencing token of the write.
            token: Token,
            /// Value that was written.
            value: u64,
            /// Sequence number (`seq`) of the latest write that the writer knew about when it sent this write. If
            /// `base` is lower than `seq - 1`, the writer has overwritten a value that it had not read.
            base: u64,
            /// Host that sent the write.
            by: Name,
        },
        /// The storage rejected a write because the fencing token of the write was too low.
        Rejected {
            /// Fencing token of the write.
            token: Token,
            /// Highest fencing token that the storage had received.
            highest: Token,
            /// Value of the rejected write.
            value: u64,
            /// Host that sent the rejected write.
            by: Name,
        },
    }

    // What the runner records by itself.
    of_runner {
        /// Invocation or completion of [`crate::Op::Observe`].
        Observe {
            /// Host that received the operation.
            host: Name,
            /// Status that the host reported. Only `ok` events contain a status.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            answer: Option<Status>,
        },
        /// Invocation or completion of [`crate::Op::Write`].
        Write {
            /// Host that received the operation.
            host: Name,
            /// Value that the operation writes. Each value is unique in a run.
            value: u64,
            /// Fencing token of the write. Only `ok` events contain the fencing token.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            token: Option<Token>,
            /// Sequence number that the storage assigned to the write. Only `ok` events contain the sequence number.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            seq: Option<u64>,
        },
        /// Invocation or completion of [`crate::Op::Read`].
        Read {
            /// Host that received the operation.
            host: Name,
            /// Value that was read. In an `ok` event, `None` means that no value was written yet.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            value: Option<u64>,
        },
        /// Invocation or completion of [`crate::Op::Campaign`].
        Campaign {
            /// Host that received the operation.
            host: Name,
        },
        /// Invocation or completion of [`crate::Op::Resign`].
        Resign {
            /// Host that received the operation.
            host: Name,
        },
        /// Invocation or completion of [`crate::Op::Get`].
        Get {
            /// Host that received the operation.
            host: Name,
            /// Value that was read. In an `ok` event, `None` means that no value was written yet.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            value: Option<u64>,
        },
        /// Invocation or completion of [`crate::Op::Set`].
        Set {
            /// Host that received the operation.
            host: Name,
            /// Value that the operation writes. Each value is unique in a run.
            value: u64,
        },
        /// Invocation or completion of [`crate::Op::Cas`]. The operation fails with the error `mismatch` if the
        /// register does not contain the expected value.
        Cas {
            /// Host that received the operation.
            host: Name,
            /// Expected value of the register. `None` means that the register was never written.
            from: Option<u64>,
            /// New value of the register.
            to: u64,
        },
        /// Invocation or completion of [`crate::Op::Next`].
        Next {
            /// Host that received the operation.
            host: Name,
            /// Id that the leader generated in response to this request. Only `ok` events contain the id.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            id: Option<u64>,
        },
        /// Invocation or completion of [`crate::Op::Run`]. The operation fails with the error `already-ran` if the job
        /// has already run.
        Run {
            /// Host that received the operation.
            host: Name,
            /// Id of the job, counted from 1.
            job: u64,
            /// Fencing token of the write. Only `ok` events contain the fencing token.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            token: Option<Token>,
            /// Sequence number that the storage assigned to the write. Only `ok` events contain the sequence number.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            seq: Option<u64>,
        },
        /// Invocation or completion of [`crate::Op::Acquire`].
        Acquire {
            /// Host that received the operation.
            host: Name,
            /// Identifies the period of leadership that began when the candidate acquired the lock. Only `ok` events
            /// contain this number.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            reign: Option<Reign>,
            /// Fencing token of the lock, if the system has fencing tokens. Only `ok` events contain the fencing token.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            token: Option<Token>,
        },
        /// Invocation or completion of [`crate::Op::Release`].
        Release {
            /// Host that received the operation.
            host: Name,
        },
        /// Invocation or completion of [`crate::Op::Digest`].
        Digest {
            /// Host that received the operation.
            host: Name,
        },
        /// Invocation or completion of [`crate::Op::Insert`].
        Insert {
            /// Host that received the operation.
            host: Name,
            /// Value of the inserted database row.
            value: u64,
        },
        /// Invocation or completion of [`crate::Op::Scan`].
        Scan {
            /// Host that received the operation.
            host: Name,
        },
        /// Invocation or completion of [`crate::Op::Fenced`].
        Fenced {
            /// Host that received the operation.
            host: Name,
            /// Host that was stopped.
            target: Name,
        },
        /// Invocation or completion of [`crate::Op::Reconfigure`].
        Reconfigure {
            /// Host that received the request.
            host: Name,
            /// Server that is added or removed.
            server: Name,
            /// Whether the new configuration contains the server.
            is_member: bool,
        },
        /// A process logged a line that the nemesis is watching for. Such a line triggers a fault or identifies the
        /// target of a fault.
        Logged {
            /// Host of the process.
            host: Name,
            /// Condition that the line satisfies.
            when: crate::trigger::Condition,
            /// First characters of the log line.
            line: String,
        },
        /// A process logged a panic, a failed assertion, a sanitizer report or a fatal line.
        Fatal {
            /// Host of the process.
            host: Name,
            /// First characters of the line.
            line: String,
        },
        /// Result for one candidate of the check that each candidate can take over.
        Standby {
            /// Host of the candidate.
            host: Name,
            /// Whether the candidate was elected.
            elected: bool,
            /// Time from the kill of the previous leader to the election, or to the end of the wait.
            duration: Nanos,
        },
        /// The environment started the processes of a host.
        Started {
            /// Host of the processes.
            host: Name,
            /// Incarnation of the host's processes: 1 after the first start, 2 after the first restart.
            incarnation: u32,
        },
        /// A process ended although no fault killed it.
        Exited {
            /// Host of the process.
            host: Name,
            /// Name of the process and its exit status.
            how: String,
            /// `true` if a process of the tested system crashed. `false` if a helper process ended or the host was
            /// lost.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            crash: bool,
            /// `true` if the process exited with the status 0.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            success: bool,
            /// The one of the last lines of its log that most probably names the error.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            error: Option<Box<str>>,
        },
        /// The runner stopped restarting a host, because its process crashed after each restart.
        Abandoned {
            /// Host of the process.
            host: Name,
            /// Number of failed restarts.
            restarts: u32,
        },
        /// A host sent a line that is not valid in the candidate protocol.
        Garbage {
            /// Host that sent the line.
            host: Name,
            /// Error message with the first characters of the line.
            what: String,
        },
        /// An action that injects a fault.
        Fault(FaultStep),
        /// An action that heals a fault.
        Heal(FaultStep),
        /// Result of a check that an injected fault is still active. The event has the type `ok` or `fail`.
        Verify(FaultStep),
        /// Reports the progress of STONITH, which stops an old leader before the new leader may write.
        Stonith {
            /// Host that is being stopped. If `step` is `released`, this is the new leader instead.
            host: Name,
            /// Stage that STONITH has reached, such as `requested` or `stopped`.
            step: StonithStep,
            /// Evidence that the host has stopped, if `step` is `stopped`.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            proofs: Vec<Proof>,
        },
        /// Longest scheduling delay on the control machine since the setup phase. This event is recorded at the end of
        /// a run on real hosts.
        SchedulingDelay {
            /// How much later than requested a sleeping thread woke up.
            duration: Nanos,
        },
        /// The control process did not run for some time, for example because it was stopped by a signal.
        Stalled {
            /// Time for which the process did not run. This period ended at the time of the event.
            duration: Nanos,
        },
        /// Reports whether the target of a fault had the intended role (`leader` or `non-leader`).
        Aim {
            /// Id of the fault.
            fault: u32,
            /// Selected target of the fault.
            target: Target,
            /// Whether the target had the intended role when the fault took effect.
            hit: TargetMatch,
            /// Explanation of the field `hit`, including what the candidates reported about their roles.
            why: String,
        },
        /// The nemesis begins an episode of the script, because the system has recovered from the previous one.
        Episode {
            /// Value of the key `episode` in the script.
            number: u32,
        },
        /// The runner starts a new phase of the run.
        Phase {
            /// Phase that the runner starts.
            phase: RunPhase,
        },
        /// The run was interrupted or failed. After this event, the runner may still heal faults.
        Aborted {
            /// Reason for the abort.
            why: String,
            /// The names and ports that a run without a leader has found to be unreachable.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            unreachable: Option<Box<str>>,
        },
    }
}

impl Body {
    /// Returns the host that received the operation or reported the event, or `None` for events without a host.
    pub fn host(&self) -> Option<Name> {
        match *self {
            Body::Observe { host, .. }
            | Body::Write { host, .. }
            | Body::Read { host, .. }
            | Body::Campaign { host, .. }
            | Body::Resign { host, .. }
            | Body::Get { host, .. }
            | Body::Set { host, .. }
            | Body::Cas { host, .. }
            | Body::Next { host, .. }
            | Body::Run { host, .. }
            | Body::Acquire { host, .. }
            | Body::Release { host, .. }
            | Body::Digest { host, .. }
            | Body::Insert { host, .. }
            | Body::Scan { host, .. }
            | Body::Fenced { host, .. }
            | Body::Reconfigure { host, .. }
            | Body::Logged { host, .. }
            | Body::Fatal { host, .. }
            | Body::Standby { host, .. }
            | Body::Started { host, .. }
            | Body::Exited { host, .. }
            | Body::Abandoned { host, .. }
            | Body::Garbage { host, .. }
            | Body::Stonith { host, .. } => Some(host),
            _ => self.reporter(),
        }
    }

    /// Returns `true` if the event belongs to a client operation.
    #[inline]
    pub fn is_operation(&self) -> bool {
        matches!(
            self,
            Body::Observe { .. }
                | Body::Write { .. }
                | Body::Read { .. }
                | Body::Campaign { .. }
                | Body::Resign { .. }
                | Body::Get { .. }
                | Body::Set { .. }
                | Body::Cas { .. }
                | Body::Next { .. }
                | Body::Run { .. }
                | Body::Acquire { .. }
                | Body::Release { .. }
                | Body::Digest { .. }
                | Body::Insert { .. }
                | Body::Scan { .. }
                | Body::Fenced { .. }
                | Body::Reconfigure { .. }
        )
    }
}
