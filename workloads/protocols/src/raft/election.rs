//! Raft elections, with pre-vote and leader stickiness. See sections 3.4, 3.6.1, 4.2.3 and 9.6 of the Raft thesis.
//!
//! A candidate repeats each vote request until it receives an answer. Without retries, one lost request could delay the
//! election by an election timeout. Repeated requests are safe, because a member always gives the same answer to the
//! same candidate.
use crate::raft::Mutant;
use crate::raft::core::{Raft, Role, Votes};
use crate::raft::message::Body;
use splitbrain_core::{Name, Nanos, SmallSet};

impl Raft {
    /// Starts an election. With the option `pre-vote`, the election begins with a pre-vote.
    pub(super) fn campaign(&mut self, now: Nanos) {
        self.leader = None;
        if !self.is_voter(self.name) || self.is_joining() {
            self.reset_election_timer(now);
        } else if self.tuning.pre_vote {
            self.role = Role::PreCandidate(self.votes(now, false));
            self.reset_election_timer(now);
            self.request_votes(now);
            self.count_votes(now);
        } else {
            self.start_election(now, false);
        }
    }

    /// Increments the term and requests votes for the new term.
    fn start_election(&mut self, now: Nanos, transfer: bool) {
        self.leader = None;
        self.vote_for_self();
        self.role = Role::Candidate(self.votes(now, transfer));
        self.reset_election_timer(now);
        self.request_votes(now);
        self.count_votes(now);
    }

    fn votes(&self, now: Nanos, transfer: bool) -> Votes {
        Votes {
            granted: [self.name].into_iter().collect::<SmallSet<_>>(),
            refused: SmallSet::default(),
            is_transfer: transfer,
            vote_resend_time: now,
        }
    }

    /// Sends vote requests to all members that have not answered yet.
    pub(super) fn request_votes(&mut self, now: Nanos) {
        let last_index = self.log.last_index();
        let last_term = self.log.last_term();
        let (term, votes, body) = match &mut self.role {
            Role::PreCandidate(votes) => (self.term + 1, votes, Body::PreVote { last_index, last_term }),
            Role::Candidate(votes) => {
                let transfer = votes.is_transfer;
                let body = Body::RequestVote {
                    last_index,
                    last_term,
                    transfer,
                };
                (self.term, votes, body)
            }
            Role::Follower | Role::Leader(_) => return,
        };
        votes.vote_resend_time = now + self.tuning.heartbeat_interval.max(Nanos(1));
        self.for_each_voting_peer(|raft, peer| {
            if let Role::PreCandidate(votes) | Role::Candidate(votes) = &raft.role
                && !votes.granted.contains(&peer)
                && !votes.refused.contains(&peer)
            {
                raft.send_in(peer, term, body.clone());
            }
        });
    }

    /// Counts the granted votes. After a successful pre-vote, starts the election. After a successful election, becomes
    /// the leader.
    fn count_votes(&mut self, now: Nanos) {
        let quorum = self.quorum() - usize::from(self.is(Mutant::SmallQuorum));
        let has_won = |votes: &Votes| votes.granted.iter().filter(|voter| self.is_voter(**voter)).count() >= quorum;
        match &self.role {
            Role::PreCandidate(votes) if has_won(votes) => self.start_election(now, false),
            Role::Candidate(votes) if has_won(votes) => self.become_leader(now),
            _ => {}
        }
    }

    /// Returns whether the candidate's log is at least as up-to-date as the log of this member (thesis 3.6.1). `last`
    /// is the term and the index of the last entry in the candidate's log. This check ensures that an elected leader
    /// has all committed entries.
    fn up_to_date(&self, last: (u64, u64)) -> bool {
        let own = (self.log.last_term(), self.log.last_index());
        match self.mutant {
            Some(Mutant::IgnoreLog) => true,
            Some(Mutant::CompareIndex) => last.1 >= own.1,
            Some(Mutant::CompareTerm) => last.0 >= own.0,
            Some(Mutant::LogOffByOne) => (last.0, last.1 + 1) >= own,
            _ => last >= own,
        }
    }

    fn can_vote_for(&self, candidate: Name) -> bool {
        self.vote.is_none_or(|vote| vote == candidate) || self.is(Mutant::DoubleVote)
    }

    pub(super) fn on_pre_vote(&mut self, now: Nanos, from: Name, term: u64, last: (u64, u64)) {
        let open = term > self.term || self.can_vote_for(from);
        let granted = open && !self.has_live_leader(now) && self.up_to_date(last);
        // A reply that grants a pre-vote contains the term of the request. A reply that rejects a pre-vote contains the
        // current term, which the candidate adopts.
        let reply_term = if granted { term } else { self.term };
        self.send_in(from, reply_term, Body::PreVoteReply { granted });
    }

    pub(super) fn on_pre_vote_reply(&mut self, now: Nanos, from: Name, term: u64, granted: bool) {
        let asked = self.term + 1;
        if let Role::PreCandidate(votes) = &mut self.role {
            match granted {
                true if term == asked => votes.granted.insert(from),
                true => return,
                false => votes.refused.insert(from),
            };
            self.count_votes(now);
        }
    }

    pub(super) fn on_vote(&mut self, now: Nanos, from: Name, last: (u64, u64)) {
        let granted = self.can_vote_for(from) && self.up_to_date(last);
        if granted {
            self.set_vote(from);
            self.reset_election_timer(now);
        }
        self.send(from, Body::VoteReply { granted });
    }

    pub(super) fn on_vote_reply(&mut self, now: Nanos, from: Name, granted: bool) {
        if let Role::Candidate(votes) = &mut self.role {
            if granted {
                votes.granted.insert(from);
            } else {
                votes.refused.insert(from);
            }
            self.count_votes(now);
        }
    }

    /// Starts an election for a leadership transfer. A transfer needs no pre-vote, because the leader has requested the
    /// election.
    pub(super) fn on_timeout_now(&mut self, now: Nanos, from: Name) {
        if matches!(self.role, Role::Follower) && self.leader == Some(from) {
            self.start_election(now, true);
        }
    }
}
