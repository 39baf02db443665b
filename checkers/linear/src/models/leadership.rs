//! Leader election with at most one leader per epoch.
//!
//! The only operation is `elected` (aliases: `leader` and `claim`). Its result `[epoch node]` is a claim that `node`
//! was the leader in `epoch`. If an `elected` operation has no result, `[epoch node]` is read from its argument. Epochs
//! and nodes may be any values. The model considers only successful operations. It ignores an operation whose epoch or
//! node is nil.
//!
//! In a valid history, all claims for an epoch name the same node. A claim can arrive at any time, even after the
//! leader has been deposed. The times of the claims therefore do not matter.
use super::encoder::{Completion, Encoder, FastResult, Place};
use super::interner::Interner;
use crate::formats::Value;
use crate::{Call, Model};
use std::collections::BTreeMap;

/// Claim that a node led in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    epoch: u32,
    node: u32,
    /// Whether the first claim for this epoch named another node.
    is_conflicting: bool,
}

/// Model of elections. The model is stateless: it only reads the flag `is_conflicting`, which the encoder sets in
/// advance.
pub(super) struct Leaders;

impl Model for Leaders {
    type Op = Claim;

    fn initial_state(&self) -> u32 {
        0
    }

    fn step(&self, state: u32, op: &Claim) -> Option<u32> {
        (!op.is_conflicting).then_some(state)
    }

    fn is_read_only(&self, _op: &Claim) -> bool {
        true
    }
}

pub(super) struct LeaderEncoder {
    epochs: Interner<Value>,
    nodes: Interner<Value>,
    /// Maps each epoch to the first node that was reported as its leader.
    leaders: BTreeMap<u32, u32>,
}

impl LeaderEncoder {
    pub fn new() -> LeaderEncoder {
        LeaderEncoder {
            epochs: Interner::new(),
            nodes: Interner::new(),
            leaders: BTreeMap::new(),
        }
    }
}

impl Encoder for LeaderEncoder {
    type Model = Leaders;

    const OPERATIONS: &'static [&'static str] = &["elected", "leader", "claim"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<Claim>, String> {
        let Completion::Ok(result) = completion else {
            return Ok(None);
        };
        let (epoch, node) = match if *result == Value::Nil { argument } else { result } {
            Value::Nil => return Ok(None),
            Value::List(pair) if pair.len() == 2 => (&pair[0], &pair[1]),
            other => return Err(format!("{f} must return a pair [epoch node], found {other}")),
        };
        if *epoch == Value::Nil || *node == Value::Nil {
            return Ok(None);
        }
        let epoch = self.epochs.intern(epoch);
        let node = self.nodes.intern(node);
        let is_conflicting = *self.leaders.entry(epoch).or_insert(node) != node;
        Ok(Some(Claim {
            epoch,
            node,
            is_conflicting,
        }))
    }

    fn model(&self) -> Leaders {
        Leaders
    }

    fn check_in_linear_time(&self, calls: &[Call<Claim>]) -> Option<FastResult> {
        let second = calls.iter().position(|call| call.op.is_conflicting);
        let conflict = second.map_or(Vec::new(), |second| {
            let Claim { epoch, node, .. } = calls[second].op;
            let is_other = |n: &usize| calls[*n].op.epoch == epoch && calls[*n].op.node != node;
            let other = (0..calls.len()).find(is_other);
            let mut both: Vec<u32> = other.into_iter().chain([second]).map(|n| n as u32).collect();
            both.sort_unstable();
            both
        });
        let algorithm = "duplicates";
        Some(FastResult {
            algorithm,
            conflicting_calls: conflict,
        })
    }

    fn describe_conflict(&self, calls: &[Call<Claim>], suspect: usize, place: Place) -> Option<String> {
        let Claim { epoch, node, .. } = calls[suspect].op;
        let other = calls
            .iter()
            .position(|call| call.op.epoch == epoch && call.op.node != node)?;
        let claim = |n: usize| format!("{} in {}", self.nodes.describe(calls[n].op.node), place(n));
        let [first, second] = [other.min(suspect), other.max(suspect)].map(claim);
        Some(format!(
            "epoch {} has two leaders: {first} and {second}",
            self.epochs.describe(epoch)
        ))
    }

    fn describe_op(&self, op: &Claim) -> String {
        format!(
            "{} led in epoch {}",
            self.nodes.describe(op.node),
            self.epochs.describe(op.epoch)
        )
    }
}
