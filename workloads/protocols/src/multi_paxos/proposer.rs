//! Proposer of one ballot (Paxos Made Simple, sections 2.2 and 3).
use super::Mutant;
use super::acceptor::Acceptor;
use super::message::{Message, Proposal};
use crate::election::{Context, NodeId};
use crate::register::Command;
use splitbrain_core::{Answer, Outcome};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) struct Proposer {
    pub ballot: u64,
    quorum: usize,
    mutant: Option<Mutant>,
    /// Acceptors that have promised. After the election: acceptors that have answered since the last quorum check.
    supporters: BTreeSet<NodeId>,
    /// For each slot, the highest-ballot proposal that an acceptor has reported in phase 1.
    recovered: BTreeMap<u64, Proposal>,
    /// Proposals for the consecutive slots after the last applied slot.
    pending: VecDeque<Pending>,
}

struct Pending {
    proposal: Proposal,
    acceptors: BTreeSet<NodeId>,
    /// Id of the runner's request that caused this proposal, if any. A read request is proposed as a no-op.
    request: Option<u64>,
}

impl Proposer {
    pub fn new(cx: &Context, ballot: u64, mutant: Option<Mutant>) -> Proposer {
        Proposer {
            ballot,
            quorum: cx.majority() - usize::from(mutant == Some(Mutant::SmallQuorum)),
            mutant,
            supporters: BTreeSet::new(),
            recovered: BTreeMap::new(),
            pending: VecDeque::new(),
        }
    }

    /// Records a promise. Returns `true` if a quorum has promised.
    pub fn record_promise(&mut self, from: NodeId, accepted: Vec<Proposal>) -> bool {
        for proposal in accepted {
            let known = self.recovered.entry(proposal.slot).or_insert(proposal);
            if (proposal.ballot > known.ballot) != (self.mutant == Some(Mutant::LowestProposal)) {
                *known = proposal;
            }
        }
        self.supporters.insert(from);
        self.supporters.len() >= self.quorum
    }

    /// Proposes again the commands that the acceptors reported in phase 1, and fills the gaps with no-ops. If the
    /// acceptors reported no commands, proposes one no-op.
    pub fn repropose_and_fill_gaps(&mut self, cx: &mut Context, own: &mut Acceptor) {
        let mut recovered = std::mem::take(&mut self.recovered);
        if self.mutant == Some(Mutant::IgnoreAccepted) {
            recovered.clear();
        }
        let first = own.applied.index + 1;
        for slot in first..=recovered.keys().copied().fold(first, u64::max) {
            let command = recovered.get(&slot).map_or(Command::Noop, |proposal| proposal.command);
            self.propose(cx, own, command, None);
        }
    }

    pub fn propose(&mut self, cx: &mut Context, own: &mut Acceptor, command: Command, request: Option<u64>) {
        let slot = own.applied.index + 1 + self.pending.len() as u64;
        let proposal = Proposal {
            ballot: self.ballot,
            slot,
            command,
        };
        own.accept(cx, proposal);
        cx.broadcast(&Message::Accept(proposal));
        self.pending.push_back(Pending {
            proposal,
            acceptors: BTreeSet::new(),
            request,
        });
        self.record_accepted(cx, own, cx.id, slot);
    }

    /// Records that `from` has accepted the proposal for `slot`, and applies the chosen slots in order.
    pub fn record_accepted(&mut self, cx: &mut Context, own: &mut Acceptor, from: NodeId, slot: u64) {
        self.mark_acceptor_responsive(from);
        if let Some(pending) = self.pending.iter_mut().find(|pending| pending.proposal.slot == slot) {
            pending.acceptors.insert(from);
        }
        let chosen = self
            .pending
            .iter()
            .take_while(|pending| pending.acceptors.len() >= self.quorum)
            .count();
        for Pending { proposal, request, .. } in self.pending.drain(..chosen) {
            let outcome = match (proposal.command, own.apply(cx, proposal.command)) {
                (Command::Noop, _) => Outcome::Ok(Answer::Value(own.applied.value)),
                (_, true) => Outcome::Ok(Answer::Done),
                (_, false) => Outcome::Fail("mismatch".into()),
            };
            if let Some(id) = request {
                cx.answer_request(id, outcome);
            }
        }
    }

    pub fn mark_acceptor_responsive(&mut self, from: NodeId) {
        self.supporters.insert(from);
    }

    /// Returns `true` if a quorum has answered since the last call.
    pub fn check_quorum(&mut self, cx: &Context) -> bool {
        std::mem::replace(&mut self.supporters, BTreeSet::from([cx.id])).len() >= self.quorum
    }

    /// Sends each pending proposal again to the acceptors that have not accepted it.
    pub fn resend_pending_proposals(&self, cx: &mut Context) {
        for pending in &self.pending {
            let missing = (1..=cx.node_count()).filter(|id| !pending.acceptors.contains(id));
            cx.send(missing, &Message::Accept(pending.proposal));
        }
    }

    /// Answers all pending requests with an error. The outcome of a write is unknown, because a later leader may still
    /// commit the write.
    pub fn abandon_pending_requests(self, cx: &mut Context) {
        for pending in self.pending {
            match (pending.request, pending.proposal.command) {
                (None, _) => {}
                (Some(id), Command::Noop) => cx.answer_request(id, Outcome::Fail("not-leader".into())),
                (Some(id), _) => cx.answer_request(id, Outcome::Info("the leader stepped down".into())),
            }
        }
    }
}
