//! Example protocol: the live node with the highest name leads. This protocol is a template for new protocols.
//!
//! Each node sends heartbeats to all peers. A node leads if no node with a higher name has sent a heartbeat within the
//! last [`TIMEOUT`]. The protocol is a simplified bully algorithm (Garcia-Molina, 1982).
//!
//! Two nodes never lead in the same epoch, because each node uses different epoch numbers. For example, the first of
//! three nodes uses the epochs 3, 6, 9 and so on. A new leader chooses its next epoch number above all epochs that it
//! has seen.
//!
//! Caveats: during a partition, each side has its own leader. The epoch is not stored on disk, so a node that restarts
//! during a partition may lead twice in the same epoch.
use crate::codec::{self, Encoded};
use crate::leadership::Leadership;
use crate::{Input, NodeSpec, Output, Protocol, ProtocolDefinition};
use serde::{Deserialize, Serialize};
use splitbrain_core::seed::Rng;
use splitbrain_core::wire::Request;
use splitbrain_core::{
    Answer, Epoch, Guarantee, Holds, HostRole, Name, Nanos, Op, Outcome, Promise, Role, UnsolicitedEvent,
};
use std::collections::BTreeMap;

/// Time between two heartbeats.
const HEARTBEAT: Nanos = Nanos::millis(50);
/// If a node sends no heartbeat for this time, the other nodes consider it dead.
const TIMEOUT: Nanos = Nanos::millis(500);

/// Description of the protocol for the registry.
pub static DEFINITION: ProtocolDefinition = ProtocolDefinition {
    summary: "the live node with the highest name leads; an example protocol without a quorum",
    nodes: &[(HostRole::Member, 3)],
    token_source: "the epoch",
    status_source: "the member's own state, read in one step",
    operations: &["observe", "write", "read", "next", "run"],
    options: &[],
    mutants: &[],
    writes_to_disk: false,
    is_listed: false,
    promises: |_| {
        let unique = "each node uses only epochs that belong to it";
        let concurrent = "each side of a partition has a leader";
        vec![
            Promise::new(Guarantee::LeaderPerEpoch, Holds::Always, unique),
            Promise::new(Guarantee::Exclusion, Holds::Never, concurrent),
            Promise::for_recovery(Nanos::secs(5), "a dead leader is replaced after one timeout"),
        ]
    },
    build: |spec, _records, rng| Ok(Box::new(Node::new(spec, rng))),
};

#[derive(Debug, Serialize, Deserialize)]
struct Heartbeat {
    /// Highest epoch that the sender has seen.
    epoch: u64,
}

impl Encoded for Heartbeat {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"hid1");
}

struct Node {
    name: Name,
    /// All nodes, including this one, sorted by name.
    nodes: Vec<Name>,
    /// Highest epoch that this node has seen.
    epoch: u64,
    last_heartbeat: BTreeMap<Name, Nanos>,
    started: Nanos,
    next_heartbeat: Nanos,
    leadership: Leadership,
}

impl Node {
    fn new(spec: &NodeSpec, mut rng: Rng) -> Node {
        Node {
            name: spec.name,
            nodes: spec.peers.keys().copied().collect(),
            epoch: 0,
            last_heartbeat: BTreeMap::new(),
            started: Nanos::ZERO,
            next_heartbeat: Nanos::MAX,
            leadership: Leadership::new(&mut rng, Nanos::secs(1)),
        }
    }

    /// Returns the live node with the highest name.
    fn highest(&self, now: Nanos) -> Name {
        let live = self.last_heartbeat.iter().filter(|(_, at)| now < **at + TIMEOUT);
        live.map(|(peer, _)| *peer)
            .max()
            .map_or(self.name, |peer| peer.max(self.name))
    }

    /// Begins or ends the leadership of this node.
    fn update(&mut self, now: Nanos, out: &mut Vec<Output>) {
        let leads = self.highest(now) == self.name && now >= self.started + TIMEOUT;
        if self.leadership.is_leader() && !leads {
            self.leadership.end_reign("a node with a higher name is alive", out);
        } else if leads && !self.leadership.is_leader() {
            let count = self.nodes.len() as u64;
            let index = self.nodes.iter().position(|node| *node == self.name).unwrap_or(0) as u64;
            self.epoch = (self.epoch / count + 1) * count + index;
            self.leadership.begin_reign(now, Epoch(self.epoch), out);
        }
    }

    fn receive(&mut self, now: Nanos, from: Name, epoch: u64, out: &mut Vec<Output>) {
        self.last_heartbeat.insert(from, now);
        if epoch > self.epoch {
            self.epoch = epoch;
            if self.leadership.is_leader() {
                self.leadership.end_reign("saw a higher epoch", out);
            }
        }
    }

    fn request(&mut self, now: Nanos, request: Request, out: &mut Vec<Output>) {
        if request.op != Op::Observe {
            return self.leadership.handle_request(now, request, out);
        }
        let role = match self.leadership.is_leader() {
            true => Role::Leader,
            false => Role::Follower,
        };
        let status = self.leadership.status(role, Epoch(self.epoch), Some(self.highest(now)));
        out.push(Output::from_outcome(request.id, Outcome::Ok(Answer::Status(status))));
    }
}

impl Protocol for Node {
    fn step(&mut self, now: Nanos, input: Input) -> Vec<Output> {
        let mut out = Vec::new();
        match input {
            Input::Start => {
                (self.started, self.next_heartbeat) = (now, now);
                out.push(Output::from_event(UnsolicitedEvent::Ready));
            }
            Input::Tick => self.leadership.expire_requests(now, &mut out),
            Input::Message { from, bytes } => {
                // The node ignores corrupt messages.
                if let Ok(Heartbeat { epoch }) = codec::decode(&bytes) {
                    self.receive(now, from, epoch, &mut out);
                }
            }
            Input::Request(request) => self.request(now, request, &mut out),
            Input::StoreReply(reply) => self.leadership.handle_reply(now, reply, &mut out),
        }
        self.update(now, &mut out);
        if self.next_heartbeat <= now {
            self.next_heartbeat = now + HEARTBEAT;
            let bytes = codec::encode(&Heartbeat { epoch: self.epoch });
            for &to in self.nodes.iter().filter(|node| **node != self.name) {
                let bytes = bytes.clone();
                out.push(Output::Send { to, bytes });
            }
        }
        out
    }

    fn deadline(&self) -> Nanos {
        self.next_heartbeat.min(self.leadership.deadline())
    }
}
