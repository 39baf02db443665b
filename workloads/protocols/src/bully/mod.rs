//! The Bully algorithm (Garcia-Molina, "Elections in a Distributed Computing System", 1982).
//!
//! The running member with the highest id must lead. A member that suspects a failure of the leader sends ELECTION to
//! all members with higher ids. Each receiver answers OK and starts its own election. A member that receives no OK
//! sends COORDINATOR to all members. The leader repeats COORDINATOR as its heartbeat. A recovered member takes over
//! from a leader with a lower id.
//!
//! The same paper also describes the Invitation algorithm. The variant `invitation` borrows that algorithm's group
//! numbers and uses them as epochs. Each leader has a unique epoch, which is stored on disk. A COORDINATOR message
//! invites the members to join the sender's group. A member with a higher epoch rejects the invitation. The leader then
//! forms a new group with a higher epoch, so that the groups merge after a partition.
//!
//! Caveats: each side of a partition elects its own leader. The variant `invitation` differs from the paper in two
//! ways. It elects leaders with Bully's ELECTION and OK messages, and a leader invites all members directly. A member
//! starts at most one election per timeout in response to ELECTION. Without this limit, late messages would start
//! elections again and again.
mod definition;

pub use definition::DEFINITION;

use crate::codec::{self, Encoded};
use crate::election::{Algorithm, Context, NodeId, Timers};
use crate::mutants::mutants;
use crate::{NodeSpec, options};
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use std::collections::BTreeMap;

mutants! {
    LowestWins = "lowest-wins", "highest-leads", "", "members compare ids in the wrong direction";
    NoTakeover = "no-takeover", "highest-leads", "", "a member accepts COORDINATOR from a lower id";
    NoStepDown = "no-step-down", "final-agreement", "", "a leader ignores COORDINATOR from a higher id";
    NoReelection = "no-reelection", "progress", "", "a follower never suspects its leader";
    WaitForever = "wait-forever", "progress", "",
        "after an OK, a member waits for COORDINATOR without a timeout";
    StaleCoordinator = "stale-coordinator", "epochs-per-observer", "-o variant=invitation",
        "a member accepts COORDINATOR with an old epoch";
    VolatileEpoch = "volatile-epoch", "durable-epochs", "-o variant=invitation", "the epoch is not written to disk";
    SharedEpochs = "shared-epochs", "leader-per-epoch", "-o variant=invitation",
        "a new epoch does not depend on the id of the leader";
}

/// Message between members. In the variant `textbook`, all epochs are 0.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Election,
    Ok,
    Coordinator { epoch: u64 },
    Reject { epoch: u64 },
}

impl Encoded for Message {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"bul1");
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    epoch: u64,
}

impl Encoded for Record {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"bur1");
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The member knows no leader and has not started an election.
    Idle,
    Following(NodeId),
    AwaitingOk,
    AwaitingCoordinator,
    Leading,
}

struct Member {
    id: NodeId,
    timers: Timers,
    has_epochs: bool,
    mutant: Option<Mutant>,
    state: State,
    /// Highest epoch that this member has seen.
    epoch: u64,
    deadline: Nanos,
    /// Earliest time at which an ELECTION message starts another election.
    next_election: Nanos,
}

fn has_epochs(options: &BTreeMap<String, String>) -> Result<bool, String> {
    options::parse_two_way_choice(options, "variant", ["textbook", "invitation"])
}

impl Member {
    fn new(spec: &NodeSpec, records: &[Vec<u8>], cx: &Context) -> Result<Member, String> {
        Ok(Member {
            id: cx.id,
            timers: Timers::parse(&spec.options)?,
            has_epochs: has_epochs(&spec.options)?,
            mutant: spec.mutant.as_deref().and_then(Mutant::from_name),
            state: State::Idle,
            epoch: codec::decode_records::<Record>(records)?
                .last()
                .map_or(0, |record| record.epoch),
            deadline: Nanos::MAX,
            next_election: Nanos::ZERO,
        })
    }

    fn is_higher(&self, other: NodeId) -> bool {
        match self.mutant {
            Some(Mutant::LowestWins) => other < self.id,
            _ => other > self.id,
        }
    }

    fn set_epoch(&mut self, cx: &mut Context, epoch: u64) {
        if std::mem::replace(&mut self.epoch, epoch) != epoch && self.mutant != Some(Mutant::VolatileEpoch) {
            cx.persist(&Record { epoch });
        }
    }

    /// Adopts a received epoch if it is higher than this member's epoch. The member then stops leading or following.
    fn observe_epoch(&mut self, cx: &mut Context, epoch: u64) {
        if epoch > self.epoch {
            cx.step_down("another group has a higher epoch");
            self.set_epoch(cx, epoch);
            if matches!(self.state, State::Leading | State::Following(_)) {
                self.state = State::Idle;
            }
        }
    }

    fn win(&mut self, cx: &mut Context) {
        if self.has_epochs {
            let epoch = match self.mutant {
                Some(Mutant::SharedEpochs) => self.epoch + 1,
                _ => cx.next_unique_epoch(self.epoch),
            };
            self.set_epoch(cx, epoch);
        }
        self.state = State::Leading;
        cx.become_leader(self.epoch);
        self.send_coordinator(cx);
    }

    fn send_coordinator(&mut self, cx: &mut Context) {
        self.deadline = cx.now + self.timers.heartbeat;
        cx.broadcast(&Message::Coordinator { epoch: self.epoch });
    }

    fn receive_coordinator(&mut self, cx: &mut Context, from: NodeId, epoch: u64) {
        if !self.is_higher(from) && self.mutant != Some(Mutant::NoTakeover) {
            self.observe_epoch(cx, epoch);
            if self.state == State::Idle {
                self.campaign(cx);
            }
        } else if epoch < self.epoch && self.mutant != Some(Mutant::StaleCoordinator) {
            cx.send([from], &Message::Reject { epoch: self.epoch });
        } else if !(cx.is_leader() && self.mutant == Some(Mutant::NoStepDown)) {
            cx.step_down("a member with a higher id leads");
            self.set_epoch(cx, epoch);
            self.state = State::Following(from);
            self.deadline = cx.random_deadline(self.timers.timeout);
        }
    }
}

impl Algorithm for Member {
    type Message = Message;

    fn start(&mut self, cx: &mut Context) {
        self.deadline = cx.random_deadline(self.timers.timeout);
    }

    fn campaign(&mut self, cx: &mut Context) {
        self.next_election = cx.now + self.timers.timeout;
        let higher: Vec<NodeId> = (1..=cx.node_count()).filter(|id| self.is_higher(*id)).collect();
        if higher.is_empty() {
            return self.win(cx);
        }
        cx.send(higher, &Message::Election);
        self.state = State::AwaitingOk;
        self.deadline = cx.now + self.timers.timeout;
    }

    fn receive(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        match message {
            Message::Election => {
                cx.send([from], &Message::Ok);
                if matches!(self.state, State::Idle | State::Following(_)) && cx.now >= self.next_election {
                    self.campaign(cx);
                }
            }
            Message::Ok if self.state == State::AwaitingOk => {
                self.state = State::AwaitingCoordinator;
                self.deadline = cx.now + self.timers.timeout * 2;
            }
            Message::Ok => {}
            Message::Coordinator { epoch } => self.receive_coordinator(cx, from, epoch),
            Message::Reject { epoch } => self.observe_epoch(cx, epoch),
        }
    }

    fn tick(&mut self, cx: &mut Context) {
        match self.state {
            State::Leading => self.send_coordinator(cx),
            State::AwaitingOk => self.win(cx),
            State::Idle | State::Following(_) | State::AwaitingCoordinator => self.campaign(cx),
        }
    }

    fn deadline(&self) -> Nanos {
        match (self.mutant, self.state) {
            (Some(Mutant::NoReelection), State::Following(_))
            | (Some(Mutant::WaitForever), State::AwaitingCoordinator) => Nanos::MAX,
            _ => self.deadline,
        }
    }

    fn epoch_and_leader(&self) -> (u64, Option<NodeId>) {
        match self.state {
            State::Following(leader) => (self.epoch, Some(leader)),
            _ => (self.epoch, Some(self.id)),
        }
    }
}
