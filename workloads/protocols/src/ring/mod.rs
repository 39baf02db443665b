//! Elections in a unidirectional ring: [`chang_roberts`] and [`collect`].
//!
//! The member with the highest id must lead. Each member sends election messages only to its successor. The two
//! algorithms differ in their first round, which finds the highest id. In the second round, a COORDINATOR message
//! announces the leader.
//!
//! The textbooks do not specify failure detection. In this implementation, the leader periodically resends the
//! COORDINATOR message as a heartbeat. A member that receives no COORDINATOR in time starts an election. This rule also
//! restarts an election that is stuck because of a lost message or a crash. A message travels around the ring until it
//! returns to its *origin*, the member that created it. If the ring bypasses an unresponsive origin, the message is
//! dropped, because it would otherwise circulate forever.
//!
//! Caveats: if one member or link is down, a ring with fixed successors (`ring=naive`) loses its leader and cannot
//! elect a new leader. With `ring=repaired`, members skip unresponsive successors, so each side of a partition elects
//! its own leader. The algorithms have no epochs to use as fencing tokens, so the storage cannot reject the writes of
//! an old leader.
pub mod chang_roberts;
pub mod collect;
mod definition;
mod successor;

use crate::codec::Encoded;
use crate::election::{self, Algorithm, Context, NodeId, Timers};
use crate::mutants::mutants;
use crate::{NodeSpec, Protocol, options};
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use splitbrain_core::seed::Rng;
use std::collections::BTreeMap;
use successor::Successors;

mutants! {
    LowestWins = "lowest-wins", "highest-leads", "", "members compare ids in the wrong direction";
    EarlyVictory = "early-victory", "exclusion", "", "an initiator leads before its message has returned";
    NoRetry = "no-retry", "recovery", "", "a participant never repeats an election after a lost message";
    NoForwarding = "no-forwarding", "final-agreement", "", "followers do not forward COORDINATOR";
    NoReelection = "no-reelection", "progress", "-o ring=repaired", "a follower never suspects its leader";
    NoTakeover = "no-takeover", "highest-leads", "-o ring=repaired", "a member accepts COORDINATOR for a lower id";
    NoStepDown = "no-step-down", "final-agreement", "-o ring=repaired", "a leader never steps down";
    NoRejoin = "no-rejoin", "final-agreement", "-o ring=repaired", "a skipped member never returns to the ring";
}

/// Time added to the election timeout for each member, because a message must travel through all members.
const TIMEOUT_PER_MEMBER: Nanos = Nanos::millis(2);

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// First round of [`chang_roberts`].
    Election {
        id: NodeId,
    },
    /// First round of [`collect`].
    Collect {
        origin: NodeId,
        ids: collect::IdSet,
    },
    Coordinator {
        origin: NodeId,
        leader: NodeId,
    },
    Ping,
    Pong,
}

impl Encoded for Message {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"rin1");
}

struct Member {
    /// Creates the first message of an election that the given member starts.
    first_message: fn(NodeId) -> Message,
    timers: Timers,
    is_repaired: bool,
    mutant: Option<Mutant>,
    successors: Successors,
    /// Leader that was announced most recently. During an election, the field holds this member's own id.
    leader: NodeId,
    is_participant: bool,
    election_deadline: Nanos,
    next_heartbeat: Nanos,
}

fn is_repaired(options: &BTreeMap<String, String>) -> Result<bool, String> {
    options::parse_two_way_choice(options, "ring", ["naive", "repaired"])
}

fn ring_timers(options: &BTreeMap<String, String>, members: usize) -> Result<Timers, String> {
    let mut timers = Timers::parse(options)?;
    timers.timeout += TIMEOUT_PER_MEMBER * members as u64;
    Ok(timers)
}

fn build(spec: &NodeSpec, rng: Rng, first_message: fn(NodeId) -> Message) -> Result<Box<dyn Protocol>, String> {
    let cx = Context::new(spec, rng);
    let member = Member {
        first_message,
        timers: ring_timers(&spec.options, cx.node_count())?,
        is_repaired: is_repaired(&spec.options)?,
        mutant: spec.mutant.as_deref().and_then(Mutant::from_name),
        successors: Successors::new(cx.id, cx.node_count(), spec.options.get("order").map(String::as_str))?,
        leader: cx.id,
        is_participant: false,
        election_deadline: Nanos::MAX,
        next_heartbeat: Nanos::MAX,
    };
    Ok(election::into_protocol(member, cx))
}

impl Member {
    /// Returns the id that wins an election: the higher id, unless a planted bug reverses the order.
    fn winner(&self, a: NodeId, b: NodeId) -> NodeId {
        match self.mutant {
            Some(Mutant::LowestWins) => a.min(b),
            _ => a.max(b),
        }
    }

    /// Sends a message to the successor. `origin` is the member that created the message. If the ring bypasses
    /// `origin`, the message is dropped, because it would otherwise circulate forever.
    fn forward(&mut self, cx: &mut Context, origin: NodeId, message: Message) {
        match self.successors.current() {
            _ if self.successors.is_skipped(origin) => {}
            successor if successor == cx.id => self.receive(cx, successor, message),
            successor => cx.send([successor], &message),
        }
    }

    fn step_down(&self, cx: &mut Context, why: &str) {
        if self.mutant != Some(Mutant::NoStepDown) {
            cx.step_down(why);
        }
    }

    fn participate(&mut self, cx: &mut Context) {
        self.step_down(cx, "a new election has started");
        self.leader = cx.id;
        self.is_participant = true;
        self.election_deadline = match self.mutant {
            Some(Mutant::NoRetry) => Nanos::MAX,
            _ => cx.random_deadline(self.timers.timeout),
        };
    }

    /// Records `leader` as the current leader, and sends COORDINATOR to the successor.
    fn announce(&mut self, cx: &mut Context, origin: NodeId, leader: NodeId) {
        self.leader = leader;
        self.is_participant = false;
        self.election_deadline = cx.random_deadline(self.timers.timeout);
        if leader == cx.id {
            cx.become_leader(0);
        } else {
            self.step_down(cx, "a member with a higher id leads");
            match self.mutant {
                Some(Mutant::NoReelection) => self.election_deadline = Nanos::MAX,
                Some(Mutant::NoForwarding) => return,
                _ => {}
            }
        }
        self.forward(cx, origin, Message::Coordinator { origin, leader });
    }

    fn receive_coordinator(&mut self, cx: &mut Context, origin: NodeId, leader: NodeId) {
        if origin == cx.id {
            if cx.is_leader() {
                self.election_deadline = cx.random_deadline(self.timers.timeout);
            }
        } else if self.winner(leader, cx.id) == leader || self.mutant == Some(Mutant::NoTakeover) {
            self.announce(cx, origin, leader);
        } else if !self.is_participant {
            self.campaign(cx);
        }
    }
}

impl Algorithm for Member {
    type Message = Message;

    fn start(&mut self, cx: &mut Context) {
        self.election_deadline = cx.random_deadline(self.timers.timeout);
        self.next_heartbeat = cx.now + self.timers.heartbeat;
    }

    fn campaign(&mut self, cx: &mut Context) {
        self.participate(cx);
        if self.mutant == Some(Mutant::EarlyVictory) {
            cx.become_leader(0);
        }
        self.forward(cx, cx.id, (self.first_message)(cx.id));
    }

    fn receive(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        match message {
            Message::Election { id } => self.receive_election(cx, id),
            Message::Collect { origin, ids } => self.receive_collect(cx, origin, ids),
            Message::Coordinator { origin, leader } => self.receive_coordinator(cx, origin, leader),
            Message::Ping => cx.send([from], &Message::Pong),
            Message::Pong if self.mutant == Some(Mutant::NoRejoin) && self.successors.is_skipped(from) => {}
            Message::Pong => self.successors.record_answer(from),
        }
    }

    fn tick(&mut self, cx: &mut Context) {
        if cx.now >= self.election_deadline {
            self.campaign(cx);
        }
        if cx.now >= self.next_heartbeat {
            self.next_heartbeat = cx.now + self.timers.heartbeat;
            if self.is_repaired {
                cx.send(self.successors.next_ping_targets(), &Message::Ping);
            }
            if cx.is_leader() {
                let origin = cx.id;
                let leader = cx.id;
                self.forward(cx, origin, Message::Coordinator { origin, leader });
            }
        }
    }

    fn deadline(&self) -> Nanos {
        self.election_deadline.min(self.next_heartbeat)
    }

    fn epoch_and_leader(&self) -> (u64, Option<NodeId>) {
        (0, Some(self.leader))
    }
}
