//! Membership changes, one server at a time (thesis 4.1).
//!
//! A member uses the newest configuration in its log, even if this entry is not committed. A leader accepts a change
//! only after it has committed the previous change and an entry of its own term. A leader that removes itself does not
//! count itself in a quorum, and steps down when the change is committed (4.2.2).
//!
//! **Replacement.** A new server reuses the name of a removed server, but starts with no recorded vote and an empty
//! log. Members with an outdated configuration cannot tell the new server from the removed one. These members must not
//! count the new server towards a quorum. The new server therefore starts in the state *joining*. It leaves this state
//! when it receives a snapshot that records its addition to the cluster. A joining member does not vote and stores no
//! entries.
//!
//! Caveats: the set of hosts is fixed, and at most one of them is outside the configuration. A new server counts in the
//! quorum before it has caught up (4.2.1).
use crate::raft::core::{Progress, Raft, Role};
use crate::raft::log::Log;
use crate::raft::message::{AppendResult, Body, Message};
use crate::raft::{Mutant, RequestOutcome};
use crate::register::Membership;
use splitbrain_core::{Name, Nanos};

impl Raft {
    pub(super) fn is_voter(&self, member: Name) -> bool {
        self.membership.removed != Some(member)
    }

    /// Returns the other members of the configuration.
    pub(super) fn voting_peers(&self) -> Vec<Name> {
        let mut peers = self.peers.clone();
        peers.retain(|peer| self.is_voter(*peer));
        peers
    }

    pub(super) fn for_each_voting_peer(&mut self, act: impl Fn(&mut Raft, Name)) {
        for index in 0..self.peers.len() {
            if self.is_voter(self.peers[index]) {
                act(self, self.peers[index]);
            }
        }
    }

    pub(super) fn is_joining(&self) -> bool {
        self.log.snapshot().membership.change < self.generation
    }

    /// Checks a proposed membership change. Returns `Some` if the change is already applied or must be refused. Returns
    /// `None` if the leader must append the change to its log.
    pub(super) fn check_change(&self, proposed: Membership) -> Option<RequestOutcome> {
        let applied = self.state.membership;
        let is_ready = applied == self.membership && self.log.term_at(self.commit) == Some(self.term);
        match applied.change >= proposed.change {
            true => Some(RequestOutcome::Applied),
            false => (!is_ready).then_some(RequestOutcome::Refused("an earlier entry is not committed")),
        }
    }

    /// Updates the leader's list of followers after a membership change.
    pub(super) fn update_followers(&mut self, now: Nanos) {
        let peers = self.voting_peers();
        let last = self.log.last_index();
        let Role::Leader(leader) = &mut self.role else { return };
        leader.followers.extract_if(|peer, _| !peers.contains(peer));
        // The replies of the removed server may still be in the network.
        let progress = Progress::new(now, last, leader.heartbeat_round + 1);
        for peer in peers {
            leader.followers.get_or_insert(peer, || progress);
        }
        self.update_quorum_response();
    }

    /// Handles a message while this member is new in the cluster and waits for its first snapshot.
    pub(super) fn receive_while_joining(&mut self, now: Nanos, from: Name, message: Message) {
        let (round, result) = match message.body {
            Body::InstallSnapshot { state, round } if state.membership.change >= self.generation => {
                // The old server may have voted in this term, so the new server votes only for the leader.
                self.term = message.term;
                self.vote = Some(from);
                self.log = Log::from_snapshot(state);
                self.state = state;
                self.commit = state.index;
                if self.is(Mutant::JoinWithoutState) {
                    self.state.value = None;
                    self.state.digest = 0;
                }
                // This write also removes the records of the old server.
                self.save_all();
                self.follow_leader(now, from);
                (round, AppendResult::Matched(state.index))
            }
            // A reply to an old snapshot would request the same snapshot again.
            Body::AppendEntries { round, .. } => (round, AppendResult::Joining),
            _ => return,
        };
        self.send_in(from, message.term, Body::AppendReply { round, result });
    }
}
