//! List of all protocols in this crate.
//!
//! To add a protocol, add one line to this list.
use crate::complexity::COUNT_MESSAGES_OPTION;
use crate::votes::{REPORT_VOTES_OPTION, VoteReporter};
use crate::{NodeSpec, Protocol, ProtocolDefinition};
use serde::{Deserialize, Serialize};
use splitbrain_core::mistyped;
use splitbrain_core::seed::Rng;

/// Defines [`ProtocolKind`]. Each line has the form `Variant = "name" in module`. The module must define `DEFINITION`.
macro_rules! protocols {
    ($($kind:ident = $name:literal in $($module:ident)::+,)+) => {
        /// A protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum ProtocolKind {
            $(#[doc = concat!("The protocol `", $name, "`.")] #[serde(rename = $name)] $kind,)+
            /// A protocol of another crate. Other processes do not know it, so it cannot be serialized.
            #[serde(skip)]
            External(&'static ExternalProtocol),
        }

        impl ProtocolKind {
            /// All protocols of this crate, in the order in which `list systems` prints them.
            pub const ALL: &[ProtocolKind] = &[$(ProtocolKind::$kind,)+];

            /// Returns the name of the protocol, as used in plans and on the command line.
            pub fn name(self) -> &'static str {
                match self { $(ProtocolKind::$kind => $name,)+ ProtocolKind::External(own) => own.name }
            }

            /// Returns the description of the protocol.
            pub fn definition(self) -> &'static ProtocolDefinition {
                match self {
                    $(ProtocolKind::$kind => &crate::$($module)::+::DEFINITION,)+
                    ProtocolKind::External(own) => &own.definition,
                }
            }
        }
    };
}

protocols! {
    Raft = "raft" in raft,
    Bully = "bully" in bully,
    RingChangRoberts = "ring-chang-roberts" in ring::chang_roberts,
    RingCollect = "ring-collect" in ring::collect,
    MultiPaxos = "multi-paxos" in multi_paxos,
    HeartbeatQuorum = "heartbeat-quorum" in heartbeat_quorum,
    LeaseServer = "lease-server" in lease_server,
}

/// A protocol that another crate defines.
pub struct ExternalProtocol {
    /// Name of the protocol in plans.
    pub name: &'static str,
    /// Description of the protocol.
    pub definition: ProtocolDefinition,
}

impl std::fmt::Debug for ExternalProtocol {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for ExternalProtocol {
    fn eq(&self, other: &ExternalProtocol) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for ExternalProtocol {}

/// Protocol that a run uses if its plan does not name a system.
pub const DEFAULT_PROTOCOL: ProtocolKind = ProtocolKind::Raft;

/// Returns the protocol with this name, or `None` if the name is unknown.
pub fn find_protocol(name: &str) -> Option<ProtocolKind> {
    ProtocolKind::ALL.iter().copied().find(|kind| kind.name() == name)
}

/// Creates a node. [`crate::ProtocolFactory`] describes the arguments.
///
/// # Errors
/// Returns an error if `spec` contains an invalid option or mutant. Also fails if a log record is corrupt.
pub fn build_node(spec: &NodeSpec, records: &[Vec<u8>], rng: Rng) -> Result<Box<dyn Protocol>, String> {
    let definition = spec.protocol.definition();
    let name = spec.protocol.name();
    for option in spec
        .options
        .keys()
        .filter(|key| *key != COUNT_MESSAGES_OPTION && *key != REPORT_VOTES_OPTION)
    {
        find_by_name(name, "option", option, definition.options, |option| option.0)?;
    }
    if let Some(mutant) = &spec.mutant {
        let info = find_by_name(name, "mutant", mutant, definition.mutants, |info| info.name)?;
        for (key, value) in info.required_options() {
            if spec.options.get(key).is_none_or(|given| given != value) {
                return Err(format!("the mutant {mutant} needs an option: add -o {key}={value}"));
            }
        }
    }
    let mut node = (definition.build)(spec, records, rng)?;
    if let Some((decode, _)) = definition.granted_vote.zip(spec.options.get(REPORT_VOTES_OPTION)) {
        node = Box::new(VoteReporter { inner: node, decode });
    }
    match definition.complexity.zip(spec.options.get(COUNT_MESSAGES_OPTION)) {
        Some((complexity, condition)) => complexity.count(node, spec, condition),
        None => Ok(node),
    }
}

fn find_by_name<'a, T>(
    protocol: &str,
    kind: &str,
    wanted: &str,
    known: &'a [T],
    name: fn(&T) -> &str,
) -> Result<&'a T, String> {
    if let Some(found) = known.iter().find(|item| name(item) == wanted) {
        return Ok(found);
    }
    let names: Vec<_> = known.iter().map(name).collect();
    Err(match names.is_empty() {
        true => format!("unknown {kind} '{wanted}': {protocol} has none"),
        false => format!(
            "unknown {kind} '{wanted}' of {protocol}: {}",
            mistyped::expected(wanted, names)
        ),
    })
}
