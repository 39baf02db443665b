//! Kinds of fault, guarantees and workloads, including those that the released enums have no variant for.
//!
//! An added variant has its own name in files and reports. A released value shows it as its *nearest* released variant.
use crate::added::{Disturbance, StepFault, Trap, WriteFault};
use crate::impairment::{ConnectionFault, FailingRequests};
use crate::plan::Workload;
use crate::{Anomaly, FaultKind, Guarantee};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Defines an enum with all variants of a released enum, and further ones.
macro_rules! extended_enum {
    (
        $(#[$meta:meta])*
        pub enum $Enum:ident extends $Released:ident: $what:literal {
            $($(#[$attribute:meta])* $Variant:ident = $name:literal as $Nearest:ident,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $Enum {
            /// A variant of the released enum.
            Released($Released),
            $($(#[$attribute])* $Variant,)*
        }

        impl $Enum {
            /// Returns all variants. The released ones are first.
            pub fn all() -> impl Iterator<Item = $Enum> + Clone {
                $Released::ALL.map($Enum::Released).into_iter().chain([$($Enum::$Variant),*])
            }

            /// Name of the variant in plans, in histories and on the command line.
            pub const fn name(self) -> &'static str {
                match self {
                    $Enum::Released(released) => released.name(),
                    $($Enum::$Variant => $name,)*
                }
            }

            /// Returns the variant that stands for this one in a released value.
            pub const fn nearest(self) -> $Released {
                match self {
                    $Enum::Released(released) => released,
                    $($Enum::$Variant => $Released::$Nearest,)*
                }
            }
        }

        impl From<$Released> for $Enum {
            fn from(released: $Released) -> $Enum {
                $Enum::Released(released)
            }
        }

        impl std::str::FromStr for $Enum {
            type Err = String;
            fn from_str(s: &str) -> Result<$Enum, String> {
                $Enum::all().find(|each| each.name().eq_ignore_ascii_case(s.trim())).ok_or_else(|| {
                    let names = Vec::from_iter($Enum::all().map($Enum::name)).join(", ");
                    format!(concat!("unknown ", $what, " '{}': expected one of {}"), s, names)
                })
            }
        }

        impl Serialize for $Enum {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.name())
            }
        }

        impl<'de> Deserialize<'de> for $Enum {
            fn deserialize<D: Deserializer<'de>>(name: D) -> Result<$Enum, D::Error> {
                String::deserialize(name)?.parse().map_err(de::Error::custom)
            }
        }

        #[cfg(feature = "schema")]
        impl schemars::JsonSchema for $Enum {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($Released).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({"enum": Vec::from_iter($Enum::all().map($Enum::name))})
            }
        }
    };
}

extended_enum! {
    /// A kind of fault.
    pub enum OwnKind extends FaultKind: "fault" {
        /// Chosen requests of a host get an error.
        Requests = "requests" as Connection,
        /// The lock server ends the lock of a healthy leader.
        Revoke = "revoke" as Connection,
        /// A write arrives after those of a successor.
        LateWrite = "late-write" as Connection,
        /// The answer to an accepted write is lost.
        LostAnswer = "lost-answer" as Connection,
        /// A replica dies just before a request.
        CrashAtStep = "crash-at-step" as Connection,
        /// One request waits while the others go on.
        RequestIsLate = "request-is-late" as Connection,
        /// A request takes effect, and its answer waits.
        AnswerIsLate = "answer-is-late" as Connection,
        /// A request takes effect, and its connection breaks.
        StepIsUnanswered = "step-is-unanswered" as Connection,
    }
}

impl OwnKind {
    /// Returns the name for messages, and the description for `list faults`.
    const fn texts(self) -> (&'static str, &'static str) {
        match self {
            OwnKind::Released(kind) => (kind.display_name(), kind.describe()),
            OwnKind::Requests => (
                "request fault",
                "chosen requests get an HTTP error, or writes are refused as read-only; only in a script",
            ),
            OwnKind::Revoke => (
                "revocation",
                "the lock server ends the lock of a healthy leader; only in a script",
            ),
            OwnKind::LateWrite => (
                "late write",
                "a write waits in the network until a successor has written; only in a script",
            ),
            OwnKind::LostAnswer => (
                "lost answer",
                "a write is accepted, but its sender gets no answer; only in a script",
            ),
            OwnKind::CrashAtStep => (
                "crash at a step",
                "a replica dies just before the request of a step; only in a script",
            ),
            OwnKind::RequestIsLate => (
                "late request",
                "the request of a step waits while the other replicas go on; only in a script",
            ),
            OwnKind::AnswerIsLate => (
                "late answer",
                "the request of a step takes effect, and its answer waits; only in a script",
            ),
            OwnKind::StepIsUnanswered => (
                "unanswered step",
                "the request of a step takes effect, and its connection breaks; only in a script",
            ),
        }
    }

    /// Returns what a fault of this kind does to a step.
    pub fn disturbance(self) -> Option<Disturbance> {
        Disturbance::ALL.into_iter().find(|it| it.name() == self.name())
    }

    /// Name of the kind of fault for messages, for example `kill` or `packet fault`.
    pub const fn display_name(self) -> &'static str {
        self.texts().0
    }

    /// Description of the kind of fault for the output of `list faults`.
    pub const fn describe(self) -> &'static str {
        self.texts().1
    }

    /// Returns the kind for the list of the random faults.
    ///
    /// # Errors
    /// Returns an error for an added kind. Only a script can have one.
    pub fn at_random(self) -> Result<FaultKind, String> {
        match self {
            OwnKind::Released(kind) => Ok(kind),
            added => Err(format!(
                "a {} cannot be random: add a script entry with fault = \"{}\"",
                added.display_name(),
                added.name()
            )),
        }
    }
}

/// The parameters of a fault of an added kind. A host injects it as an [`Impairment`](crate::impairment::Impairment).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddedFault {
    /// The requests that fail.
    Requests(FailingRequests),
    /// A revocation has no parameters.
    Revoke,
    /// What happens to the next write.
    Write(WriteFault),
    /// What happens to the next request of a step.
    Step(StepFault),
}

impl AddedFault {
    /// Returns the kind of the fault.
    pub fn kind(&self) -> OwnKind {
        match self {
            AddedFault::Requests(_) => OwnKind::Requests,
            AddedFault::Revoke => OwnKind::Revoke,
            AddedFault::Write(WriteFault::Late) => OwnKind::LateWrite,
            AddedFault::Write(WriteFault::LostAnswer) => OwnKind::LostAnswer,
            AddedFault::Step(fault) => match fault.disturbance {
                Disturbance::Crash => OwnKind::CrashAtStep,
                Disturbance::LateRequest => OwnKind::RequestIsLate,
                Disturbance::LateAnswer => OwnKind::AnswerIsLate,
                Disturbance::NoAnswer => OwnKind::StepIsUnanswered,
            },
        }
    }

    /// Returns the parameters of the fault of a step.
    pub fn of_step(&self) -> Option<&StepFault> {
        match self {
            AddedFault::Step(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns what a host does for a fault that catches one request.
    pub fn trap(&self) -> Option<Trap> {
        self.of_write().map(Trap::from).or(self.of_step().map(Trap::from))
    }

    /// Returns what the fault does to a write.
    pub fn of_write(&self) -> Option<WriteFault> {
        match self {
            AddedFault::Write(fault) => Some(*fault),
            _ => None,
        }
    }

    /// Returns the parameters of a fault of `kind`, which files have under the key `connection`. Returns `None` for a
    /// released kind.
    pub(crate) fn of(kind: OwnKind, table: Option<ConnectionFault>) -> Result<Option<AddedFault>, &'static str> {
        Ok(Some(match kind {
            OwnKind::Released(_) => return Ok(None),
            OwnKind::LateWrite | OwnKind::LostAnswer if table.is_some_and(|table| table.added().is_none()) => {
                return Err("observe.writes selects the write of this fault: remove the key connection");
            }
            OwnKind::LateWrite => AddedFault::Write(WriteFault::Late),
            OwnKind::LostAnswer => AddedFault::Write(WriteFault::LostAnswer),
            OwnKind::CrashAtStep | OwnKind::RequestIsLate | OwnKind::AnswerIsLate | OwnKind::StepIsUnanswered => {
                let own = table.and_then(|it| it.added()).filter(|it| it.kind() == kind);
                own.ok_or("the fault needs the name of a step, as in step = \"DEL lease\"")?
                    .clone()
            }
            OwnKind::Revoke if table.is_some_and(|table| table != ConnectionFault::default()) => {
                return Err("a revocation has no parameters: remove the key connection");
            }
            OwnKind::Revoke => AddedFault::Revoke,
            OwnKind::Requests => {
                let missing = "a request fault needs the error, as in requests = { answer = \"503\" }";
                AddedFault::Requests(table.and_then(|it| it.failing_requests()).ok_or(missing)?.clone())
            }
        }))
    }
}

extended_enum! {
    /// Guarantee that a system can promise. An added one is judged only by the checker with its name.
    pub enum OwnGuarantee extends Guarantee: "guarantee" {
        /// No time without an acknowledged write is longer than `max-outage`.
        Outage = "outage" as Recovery,
        /// Each value that a read returns stems from a write that was not rejected.
        WrittenValues = "written-values" as DurableWrites,
        /// No replica works while the lock server names another holder.
        LockedWork = "locked-work" as ExclusiveWork,
        /// Only the holder renews or releases a lock.
        LockOwner = "lock-owner" as LeaseDuration,
        /// A time or a session ends each lock.
        LockExpiry = "lock-expiry" as LeaseDuration,
        /// The time to live of a lock does not grow with each renewal.
        BoundedExpiry = "bounded-expiry" as LeaseDuration,
        /// A leader that has lost its lock steps down before it takes the lock again.
        LockContinuity = "lock-continuity" as LeaseDuration,
        /// The invariants of the plan hold in the data.
        Invariants = "invariants" as NoDamage,
        /// No turn comes much earlier than its period.
        Period = "period" as ExactlyOnce,
    }
}

impl OwnGuarantee {
    /// Reads the name of any guarantee into a field of a released type.
    pub(crate) fn deserialize_nearest<'de, D: Deserializer<'de>>(name: D) -> Result<Guarantee, D::Error> {
        OwnGuarantee::deserialize(name).map(OwnGuarantee::nearest)
    }

    /// Returns the guarantee that an anomaly of this checker breaks.
    pub fn of(checker: &str, anomaly: &Anomaly) -> OwnGuarantee {
        let is_own = |own: &OwnGuarantee| own.nearest() == anomaly.guarantee && own.name() == checker;
        OwnGuarantee::all().find(is_own).unwrap_or(anomaly.guarantee.into())
    }
}

extended_enum! {
    /// Type of operations that a run invokes.
    pub enum OwnWorkload extends Workload: "workload" {}
}
