//! The added events.
use super::calendar::{Skip, TickEvent};
use super::client_events::{ClientsStarted, ContentsPart, OperationBatch};
use super::revisions::{KeyChange, MemberRevision, WatchBatch};
use super::steps::StepEvent;
use super::turns::{InvariantCheck, TurnBegin};
use super::witness::{LockDemand, LockEvent, WitnessReport};
use super::writes::{SampledRequest, UnreadTraffic, WriteEvent};
use crate::deploy::WriterRun;
use crate::secrets::Secrets;
use crate::{Body, Epoch, Name, Nanos, Reign, Token};
use serde::{Deserialize, Serialize};

/// An event of a host that is no variant of [`Body`] and [`UnsolicitedEvent`](crate::UnsolicitedEvent).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AddedEvent {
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
    /// The host has started the clients of a database.
    Clients(ClientsStarted),
    /// The clients have completed operations.
    Operations(OperationBatch),
    /// A client has read the set at the end of the run.
    Contents(ContentsPart),
    /// An observed program logged a line that contradicts the guessed patterns of the plan.
    Contradicted {
        /// First characters of the line.
        line: String,
    },
    /// A lock has changed on the server of this host.
    #[doc(hidden)]
    Lock(LockEvent),
    /// The witness of the lock server on this host has contact, or has none.
    #[doc(hidden)]
    Witness(WitnessReport),
    /// Another host than before answers the requests that this host sends to the virtual address.
    #[doc(hidden)]
    Reached {
        /// `None` if nobody has answered for [`AddedEvent::SILENCE`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by: Option<Name>,
    },
    /// The speed of the run has changed, or was proven on this host.
    #[doc(hidden)]
    Speed(SpeedReport),
    /// The clocks of all hosts have reached a step of a tick.
    #[doc(hidden)]
    Tick(TickEvent),
    /// The clocks of all hosts have moved forward.
    #[doc(hidden)]
    Skipped(Skip),
    /// A request of this host that matches `writes` has its outcome.
    #[doc(hidden)]
    Wrote(WriteEvent),
    /// A fault keeps a write of this host in the network. It has no outcome and no times yet.
    #[doc(hidden)]
    WriteHeld(WriteEvent),
    /// In a survey, a request of this host has its outcome.
    #[doc(hidden)]
    Sampled(SampledRequest),
    /// This host has asked for the address of an outside name for the first time.
    #[doc(hidden)]
    Resolved {
        /// The name, which leads to the stand-in.
        name: String,
    },
    /// The tap could not read traffic of this host.
    #[doc(hidden)]
    Unread(UnreadTraffic),
    /// This host has sent its first request of a kind, whether or not it matches `writes`.
    #[doc(hidden)]
    Requested {
        /// The request without its values.
        kind: String,
    },
    /// A client wants a lock that is held on the server of this host.
    #[doc(hidden)]
    LockWanted(LockDemand),
    /// A request of this host has its outcome.
    #[doc(hidden)]
    Step(StepEvent),
    /// A fault has caught a request of this host. It has no outcome yet.
    #[doc(hidden)]
    StepCaught(StepEvent),
    /// This host has begun a turn.
    #[doc(hidden)]
    TurnBegan(TurnBegin),
    /// The program of this host has got through its start.
    #[doc(hidden)]
    StartCompleted {
        /// First characters of the line that shows it.
        line: String,
    },
    /// This host has checked an invariant.
    #[doc(hidden)]
    Invariant(InvariantCheck),
    /// The command `load` has run once against this host.
    #[doc(hidden)]
    Load {
        /// Why it has failed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    },
    /// The member on this host has another revision or log position than before.
    #[doc(hidden)]
    Revision(MemberRevision),
    /// The member on this host has acknowledged changes of watched keys.
    #[doc(hidden)]
    Changed {
        /// The changes.
        changes: Vec<KeyChange>,
    },
    /// A watch on the member of this host has delivered events.
    #[doc(hidden)]
    Watched(WatchBatch),
    /// The server on this host has acknowledged writes of the option `writers`.
    #[doc(hidden)]
    BackgroundWrites {
        /// Their number since the last such event.
        count: u64,
    },
}

/// Content of the event `speed`.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpeedReport {
    /// Speed of all hosts from this event on.
    pub factor: u32,
    /// What a probe has seen on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
    /// Why the rest of the run has real speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

impl AddedEvent {
    /// Time without an answer at the virtual address after which a host reports that nobody answers.
    #[doc(hidden)]
    pub const SILENCE: Nanos = Nanos::millis(500);

    /// Names of the variants in JSON.
    pub(crate) const NAMES: &[&str] = &[
        "job",
        "job-finished",
        "key-elected",
        "key-deposed",
        "key-worked",
        "key-effects",
        "clients",
        "operations",
        "contents",
        "contradicted",
        "lock",
        "witness",
        "reached",
        "speed",
        "tick",
        "skipped",
        "wrote",
        "write-held",
        "sampled",
        "resolved",
        "unread",
        "requested",
        "lock-wanted",
        "step",
        "step-caught",
        "turn-began",
        "start-completed",
        "invariant",
        "load",
        "revision",
        "changed",
        "watched",
        "background-writes",
    ];

    /// Returns the key of an event about leadership, and the event as a run without keys has it.
    pub fn without_key(self, host: Name) -> Option<(String, Body)> {
        self.of_key(host).map(|(key, body)| (key.to_string(), body))
    }

    pub(crate) fn of_key(&self, host: Name) -> Option<(&str, Body)> {
        Some(match *self {
            AddedEvent::KeyElected {
                ref key,
                epoch,
                token,
                reign,
            } => (
                key,
                Body::Elected {
                    host,
                    epoch,
                    token,
                    reign,
                },
            ),
            AddedEvent::KeyDeposed {
                ref key,
                reign,
                ref why,
            } => (
                key,
                Body::Deposed {
                    host,
                    reign,
                    why: why.clone(),
                },
            ),
            AddedEvent::KeyWorked { ref key, ref line } => (
                key,
                Body::Worked {
                    host,
                    line: line.clone(),
                },
            ),
            AddedEvent::KeyEffects { ref key, ref runs } => (
                key,
                Body::Effects {
                    host,
                    runs: runs.clone(),
                },
            ),
            _ => return None,
        })
    }

    /// Masks the secrets in all texts. `shorten` also limits their length, which would merge different keys.
    pub(crate) fn mask(&mut self, secrets: &Secrets, shorten: impl Fn(&str) -> String) {
        let (key, texts) = match self {
            AddedEvent::JobFinished { key } | AddedEvent::KeyElected { key, .. } => (Some(key), Vec::new()),
            AddedEvent::Job { key, line: text }
            | AddedEvent::KeyDeposed { key, why: text, .. }
            | AddedEvent::KeyWorked { key, line: text } => (Some(key), vec![text]),
            AddedEvent::KeyEffects { key, runs } => (Some(key), runs.iter_mut().map(|run| &mut run.writer).collect()),
            AddedEvent::Contradicted { line } | AddedEvent::StartCompleted { line } => (None, vec![line]),
            AddedEvent::TurnBegan(begin) => (begin.key.as_mut(), vec![&mut begin.text]),
            AddedEvent::Invariant(check) => (None, check.rows.iter_mut().chain(&mut check.error).collect()),
            AddedEvent::Load { error } => (None, error.iter_mut().collect()),
            AddedEvent::Lock(event) => (Some(&mut event.key), Vec::new()),
            AddedEvent::LockWanted(demand) => (Some(&mut demand.key), Vec::new()),
            AddedEvent::Witness(report) => (None, vec![&mut report.note]),
            AddedEvent::Tick(_)
            | AddedEvent::Skipped(_)
            | AddedEvent::Revision(_)
            | AddedEvent::Changed { .. }
            | AddedEvent::Watched(_)
            | AddedEvent::BackgroundWrites { .. } => (None, Vec::new()),
            AddedEvent::Speed(report) => (None, report.obstacle.iter_mut().collect()),
            AddedEvent::Sampled(request) => (Some(&mut request.line), vec![&mut request.kind]),
            AddedEvent::Wrote(write) | AddedEvent::WriteHeld(write) => {
                write.job.iter_mut().for_each(|job| *job = secrets.mask(job));
                (write.key.as_mut(), vec![&mut write.kind])
            }
            AddedEvent::Step(it) | AddedEvent::StepCaught(it) => (Some(&mut it.step), Vec::new()),
            AddedEvent::Resolved { name } => (Some(name), Vec::new()),
            AddedEvent::Unread(traffic) => (None, vec![&mut traffic.peer, &mut traffic.why]),
            AddedEvent::Requested { kind } => (None, vec![kind]),
            AddedEvent::Clients(_) | AddedEvent::Reached { .. } => (None, Vec::new()),
            AddedEvent::Operations(batch) => (
                None,
                batch.groups.iter_mut().flat_map(|group| &mut group.error).collect(),
            ),
            AddedEvent::Contents(part) => (None, part.error.iter_mut().collect()),
        };
        key.into_iter().for_each(|key| *key = secrets.mask(key));
        texts.into_iter().for_each(|text| *text = shorten(text));
    }
}
