//! Election by majority votes, with a leader that counts the answers to its heartbeats.
//!
//! The protocol is the election of Raft without a log (Raft thesis, sections 3.4 and 6.2). A candidate increments the
//! epoch and needs the votes of a majority. Each member votes once per epoch, and writes its vote to disk before it
//! replies. Two majorities have a common member, so each epoch has at most one leader.
//!
//! The leader groups its heartbeats into *rounds*. Each round lasts one election timeout. If less than a majority has
//! answered in a round, the leader steps down.
//!
//! Caveats: a leader that has lost its majority keeps leading for up to two election timeouts. The protocol has no
//! pre-vote, so a member that returns from a partition causes an election.
mod definition;

pub use definition::DEFINITION;

use crate::NodeSpec;
use crate::codec::{self, Encoded};
use crate::election::{Algorithm, Context, NodeId, Timers};
use crate::mutants::mutants;
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use std::collections::BTreeSet;

mutants! {
    VolatileVotes = "volatile-votes", "leader-per-epoch", "", "votes and epochs are not written to disk";
    DoubleVote = "double-vote", "leader-per-epoch", "", "a member votes for several candidates in one epoch";
    SmallQuorum = "small-quorum", "leader-per-epoch", "", "the quorum is one member too small";
    LargeQuorum = "large-quorum", "progress", "--nodes 3", "the quorum is one member too large";
    KeepOldVotes = "keep-old-votes", "leader-per-epoch", "", "a candidate also counts its votes from earlier epochs";
    KeepOldAnswers = "keep-old-answers", "step-down", "", "a leader also counts the answers from earlier rounds";
    StaleHeartbeat = "stale-heartbeat", "epochs-per-observer", "", "a member follows a leader with an old epoch";
}

/// Each message contains the epoch of its sender.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Message {
    RequestVote { epoch: u64 },
    Vote { epoch: u64, granted: bool },
    Heartbeat { epoch: u64, round: u64 },
    Ack { epoch: u64, round: u64 },
}

impl Encoded for Message {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"hbq1");
}

/// Durable state of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    epoch: u64,
    vote: Option<NodeId>,
}

impl Encoded for Record {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"hbr1");
}

#[derive(Default)]
struct Member {
    timers: Timers,
    mutant: Option<Mutant>,
    durable: Record,
    /// Leader of the current epoch. A candidate stores its own id.
    leader: Option<NodeId>,
    /// During an election, the members that have voted for this node. While this node leads, the members that have
    /// answered a heartbeat in the current round.
    supporters: BTreeSet<NodeId>,
    /// Sequence number of the leader's current heartbeat round, counted from 1. A round lasts one election timeout.
    round: u64,
    round_end: Nanos,
    deadline: Nanos,
}

impl Member {
    fn new(spec: &NodeSpec, records: &[Vec<u8>]) -> Result<Member, String> {
        Ok(Member {
            timers: Timers::parse(&spec.options)?,
            mutant: spec.mutant.as_deref().and_then(Mutant::from_name),
            durable: codec::decode_records(records)?.pop().unwrap_or_default(),
            ..Member::default()
        })
    }

    fn has_quorum(&self, cx: &Context) -> bool {
        let quorum = match self.mutant {
            Some(Mutant::SmallQuorum) => cx.majority() - 1,
            Some(Mutant::LargeQuorum) => cx.majority() + 1,
            _ => cx.majority(),
        };
        self.supporters.len() >= quorum
    }

    fn save(&mut self, cx: &mut Context, epoch: u64, vote: Option<NodeId>) {
        let record = Record { epoch, vote };
        if std::mem::replace(&mut self.durable, record) != record && self.mutant != Some(Mutant::VolatileVotes) {
            cx.persist(&record);
        }
    }

    fn follow(&mut self, cx: &mut Context, leader: Option<NodeId>, why: &str) {
        cx.step_down(why);
        self.leader = leader;
        self.deadline = cx.random_deadline(self.timers.timeout);
    }

    fn count_vote(&mut self, cx: &mut Context, from: NodeId) {
        self.supporters.insert(from);
        if self.has_quorum(cx) {
            cx.become_leader(self.durable.epoch);
            self.round_end = cx.now;
            self.send_heartbeats(cx);
        }
    }

    fn send_heartbeats(&mut self, cx: &mut Context) {
        if cx.now >= self.round_end {
            if !self.has_quorum(cx) {
                return self.follow(cx, None, "less than a quorum answered the heartbeats");
            }
            if self.mutant != Some(Mutant::KeepOldAnswers) {
                self.supporters = BTreeSet::from([cx.id]);
            }
            self.round += 1;
            self.round_end = cx.now + self.timers.timeout;
        }
        self.deadline = self.round_end.min(cx.now + self.timers.heartbeat);
        cx.broadcast(&Message::Heartbeat {
            epoch: self.durable.epoch,
            round: self.round,
        });
    }
}

impl Algorithm for Member {
    type Message = Message;

    fn start(&mut self, cx: &mut Context) {
        self.deadline = cx.random_deadline(self.timers.timeout);
    }

    fn campaign(&mut self, cx: &mut Context) {
        let epoch = self.durable.epoch + 1;
        self.save(cx, epoch, Some(cx.id));
        self.leader = Some(cx.id);
        self.deadline = cx.random_deadline(self.timers.timeout);
        if self.mutant != Some(Mutant::KeepOldVotes) {
            self.supporters.clear();
        }
        cx.broadcast(&Message::RequestVote { epoch });
        self.count_vote(cx, cx.id);
    }

    fn receive(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        use Message::{Ack, Heartbeat, RequestVote, Vote};
        let (RequestVote { epoch } | Vote { epoch, .. } | Heartbeat { epoch, .. } | Ack { epoch, .. }) = message;
        let accepts_old = self.mutant == Some(Mutant::StaleHeartbeat) && matches!(message, Heartbeat { .. });
        if epoch > self.durable.epoch || (epoch < self.durable.epoch && accepts_old) {
            self.follow(cx, None, "saw a higher epoch");
            self.save(cx, epoch, matches!(message, RequestVote { .. }).then_some(from));
        }
        let is_current = epoch == self.durable.epoch;
        let epoch = self.durable.epoch;
        match message {
            RequestVote { .. } => {
                let is_free = self.durable.vote.is_none_or(|vote| vote == from);
                let granted = is_current && (is_free || self.mutant == Some(Mutant::DoubleVote));
                if granted {
                    self.save(cx, epoch, Some(from));
                }
                cx.send([from], &Vote { epoch, granted });
            }
            Vote { granted: true, .. } if is_current && self.leader == Some(cx.id) && !cx.is_leader() => {
                self.count_vote(cx, from)
            }
            Heartbeat { round, .. } if is_current => {
                self.follow(cx, Some(from), "another member leads in the same epoch");
                cx.send([from], &Ack { epoch, round });
            }
            // This answer only informs an old leader about the new epoch. No leader counts the round 0.
            Heartbeat { .. } => cx.send([from], &Ack { epoch, round: 0 }),
            Ack { round, .. } if is_current && cx.is_leader() && round == self.round => {
                self.supporters.insert(from);
            }
            Vote { .. } | Ack { .. } => {}
        }
    }

    fn tick(&mut self, cx: &mut Context) {
        match cx.is_leader() {
            true => self.send_heartbeats(cx),
            false => self.campaign(cx),
        }
    }

    fn deadline(&self) -> Nanos {
        self.deadline
    }

    fn epoch_and_leader(&self) -> (u64, Option<NodeId>) {
        (self.durable.epoch, self.leader)
    }
}
