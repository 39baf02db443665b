//! Counts the messages of one election.
//!
//! Textbook formulas for the message count assume that no timeout expires, and that all initiators start at the same
//! time. The internal option [`COUNT_MESSAGES_OPTION`] makes a node meet these assumptions, in the simulator and on
//! real hosts:
//!
//! - The node's clock is frozen, so the node never sends periodic heartbeats or retransmits a message.
//! - A node that is chosen to start the election does so before it handles any message or request.
//!
//! The node answers the operations [`SENT_MESSAGE_COUNT_OP`] and [`RECEIVED_MESSAGE_COUNT_OP`] with its message counts.
use crate::{Input, NodeSpec, Output, Protocol};
use splitbrain_core::wire::{CandidateLine, Request};
use splitbrain_core::{Answer, HostRole, Name, Nanos, Op, Outcome};

/// Option that makes a node count messages. Its value is the name of a [`StartCondition`].
pub const COUNT_MESSAGES_OPTION: &str = "count-messages";
/// Operation that returns how many election messages a node has sent. The node needs the option `count-messages`.
pub const SENT_MESSAGE_COUNT_OP: Op = Op::Read;
/// Operation that returns how many election messages a node has received. The node needs the option `count-messages`.
pub const RECEIVED_MESSAGE_COUNT_OP: Op = Op::Get;

/// Nodes that start an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionInitiators {
    /// The node with the highest id.
    Highest,
    /// The node with the lowest id.
    Lowest,
    /// All nodes.
    All,
}

/// Conditions at the start of an election, and the expected number of messages.
#[derive(Clone, Copy, Debug)]
pub struct StartCondition {
    /// Short description, unique within the protocol.
    pub name: &'static str,
    /// Nodes that start the election.
    pub initiators: ElectionInitiators,
    /// Keys and values of the protocol's options. The value [`StartCondition::SEED_PLACEHOLDER`] stands for the seed.
    pub options: &'static [(&'static str, &'static str)],
    /// Expected number of messages for `n` nodes, as text and as a function.
    pub closed_form: (&'static str, fn(f64) -> f64),
}

impl StartCondition {
    /// Placeholder for the seed in [`StartCondition::options`].
    pub const SEED_PLACEHOLDER: &str = "SEED";

    /// Returns `true` if the expected number of messages is an average over many seeds.
    pub fn is_averaged_over_seeds(&self) -> bool {
        self.options
            .iter()
            .any(|(_, value)| *value == StartCondition::SEED_PLACEHOLDER)
    }
}

/// Message complexity of a protocol.
#[derive(Clone, Copy, Debug)]
pub struct MessageComplexity {
    /// Election scenarios for which `splitbrain study complexity` counts the messages.
    pub start_conditions: &'static [StartCondition],
    /// Returns `true` if an encoded message is part of the election and should be counted.
    pub is_election_message: fn(&[u8]) -> bool,
}

impl MessageComplexity {
    /// Wraps a protocol so that its election messages are counted. `condition` must be the name of an entry in
    /// `start_conditions`.
    pub(crate) fn count(
        &self,
        inner: Box<dyn Protocol>,
        spec: &NodeSpec,
        condition: &str,
    ) -> Result<Box<dyn Protocol>, String> {
        let found = self.start_conditions.iter().find(|known| known.name == condition);
        let candidates = spec
            .peers
            .iter()
            .filter(|(_, role)| **role != HostRole::Server)
            .map(|(name, _)| *name);
        let must_start = match found
            .ok_or_else(|| format!("unknown start condition '{condition}'"))?
            .initiators
        {
            ElectionInitiators::Highest => candidates.max_by_key(Name::numeric_sort_key) == Some(spec.name),
            ElectionInitiators::Lowest => candidates.min_by_key(Name::numeric_sort_key) == Some(spec.name),
            ElectionInitiators::All => spec.role != HostRole::Server,
        };
        Ok(Box::new(MessageCounter {
            inner,
            is_counted: self.is_election_message,
            must_start,
            sent: 0,
            received: 0,
        }))
    }
}

struct MessageCounter {
    inner: Box<dyn Protocol>,
    is_counted: fn(&[u8]) -> bool,
    must_start: bool,
    sent: u64,
    received: u64,
}

impl MessageCounter {
    fn step_inner(&mut self, input: Input) -> Vec<Output> {
        if matches!(&input, Input::Message { bytes, .. } if (self.is_counted)(bytes)) {
            self.received += 1;
        }
        let mut outputs = Vec::new();
        self.inner.step(Nanos::ZERO, input, &mut outputs);
        let is_counted = |output: &&Output| matches!(output, Output::Send { bytes, .. } if (self.is_counted)(bytes));
        self.sent += outputs.iter().filter(is_counted).count() as u64;
        outputs
    }
}

impl Protocol for MessageCounter {
    fn step(&mut self, _: Nanos, input: Input, outputs: &mut Vec<Output>) {
        if input != Input::Start && std::mem::take(&mut self.must_start) {
            *outputs = self.step_inner(Input::Request(Request {
                id: 0,
                op: Op::Campaign,
            }));
            outputs.retain(|output| !matches!(output, Output::WriteToStdout(CandidateLine::Answer { .. })));
        }
        let answer = |id, count| Output::from_outcome(id, Outcome::Ok(Answer::Value(Some(count))));
        match input {
            Input::Request(Request {
                id,
                op: SENT_MESSAGE_COUNT_OP,
            }) => outputs.push(answer(id, self.sent)),
            Input::Request(Request {
                id,
                op: RECEIVED_MESSAGE_COUNT_OP,
            }) => outputs.push(answer(id, self.received)),
            _ => outputs.extend(self.step_inner(input)),
        }
    }

    fn deadline(&self) -> Nanos {
        Nanos::MAX
    }
}
