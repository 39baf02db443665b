//! Checks the votes that members log (Ongaro's thesis, sections 3.4 and 3.8).
//!
//! A member may log a vote before it stores and sends it, and may die between sending and logging. A vote therefore
//! binds a later process only if it has *left* its member. A missing line proves nothing: a leader lacks its majority
//! only if enough members have voted for others.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::Fact;
use crate::findings::count;
use crate::state::State;
use crate::story::{Sentence, sentence, tell};
use splitbrain_analysis::timeline::{Vote, Votes};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::{Event, FaultKind, Guarantee, Name, Nanos, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Votes.name(),
    about: "a member votes once in an epoch, and a leader has the votes of a majority",
    applies: |header| crate::is_declared(header, Guarantee::Votes),
    new: || Box::<Ballots>::default(),
};

/// Time in which a member without a fault stores a vote that it has logged.
const STORING: Nanos = Nanos::secs(2);

#[derive(Default)]
struct Ballots(Votes);

struct Count<'a> {
    votes: &'a Votes,
    state: &'a State,
    members: BTreeSet<Name>,
}

fn told(vote: &Vote) -> Sentence {
    let Vote {
        voter,
        candidate,
        epoch,
        ..
    } = *vote;
    sentence(
        vote.at,
        voter,
        format!("{voter} voted for {candidate} in epoch {epoch}"),
    )
}

fn led(reign: &ReignInterval) -> Sentence {
    let text = format!("{} led in epoch {}", reign.host, reign.claim.epoch);
    sentence(reign.first_evidence, reign.host, text)
}

impl Count<'_> {
    fn is_majority(&self, hosts: usize) -> bool {
        hosts * 2 > self.members.len()
    }

    /// Returns the candidate of `vote` and the other members that have voted for it in its epoch.
    fn allies(&self, vote: &Vote) -> BTreeSet<Name> {
        let same = self
            .votes
            .of_epoch(vote.epoch)
            .filter(|other| other.candidate == vote.candidate);
        let hosts = same.map(|other| other.voter).chain([vote.candidate]);
        hosts.filter(|host| *host != vote.voter).collect()
    }

    /// Returns `true` if the candidate has led by this vote, or if its member has had the time to store it.
    fn has_left(&self, vote: &Vote) -> bool {
        let mut reigns = self.state.beliefs.reigns().iter();
        let has_won = reigns.any(|reign| (reign.host, reign.claim.epoch) == (vote.candidate, vote.epoch));
        let stored = vote.at.time + STORING;
        let mut faults = self.state.fault_log.faults().iter();
        let is_hindered = vote.death.is_some_and(|death| death.time < stored)
            || faults
                .any(|fault| fault.action.hosts().contains(&vote.voter) && fault.is_active_in(vote.at.time, stored));
        !is_hindered || (has_won && !self.is_majority(self.allies(vote).len()))
    }

    /// Returns `true` if the member had to know `earlier` when it cast `later`. A damaged disk can lose any vote.
    fn binds(&self, earlier: &Vote, later: &Vote) -> bool {
        let mut faults = self.state.fault_log.faults().iter();
        let is_wiped = faults.any(|fault| {
            fault.kind.family() == FaultKind::Corrupt
                && fault.action.hosts().contains(&later.voter)
                && fault.is_active_in(earlier.at.time, later.at.time)
        });
        earlier.death.is_none_or(|death| later.at < death) || (!is_wiped && self.has_left(earlier))
    }

    /// States that `later` contradicts the latest vote of its member. An id may stand for the host of the other vote.
    fn contradiction(&self, earlier: &Vote, later: &Vote) -> Option<Fact> {
        let Vote { voter, epoch, .. } = *later;
        let are_comparable = self.members.contains(&earlier.candidate) == self.members.contains(&later.candidate);
        let title = match earlier.epoch {
            high if high > epoch => format!("{voter} voted in epoch {epoch} after epoch {high}"),
            same if same == epoch && are_comparable => format!("{voter} voted twice in epoch {epoch}"),
            _ => return None,
        };
        let restart = earlier.death.filter(|death| *death < later.at);
        let restart = restart.map(|death| sentence(death, voter, format!("The process of {voter} ended")));
        let story = [told(earlier), told(later)].into_iter().chain(restart);
        self.binds(earlier, later).then(|| tell(Guarantee::Votes, title, story))
    }

    /// States that so many members have voted only for others that `reign` cannot have had a majority.
    fn without_majority(&self, reign: &ReignInterval) -> Option<Fact> {
        let host = reign.host;
        let epoch = reign.claim.epoch;
        let votes = self.votes.of_epoch(epoch);
        let may_support = |voter: Name| {
            let mut own = votes.clone().filter(|vote| vote.voter == voter);
            voter == host || own.any(|vote| vote.candidate == host || !self.members.contains(&vote.candidate))
        };
        // A process can die after it has sent a further vote, and before it has logged it.
        let is_last_word = |vote: &Vote| {
            vote.death
                .is_none_or(|death| death.time > reign.first_evidence.time + STORING)
        };
        let against = votes.clone().filter(|vote| is_last_word(vote));
        let against = against.map(|vote| (vote.voter, told(vote)));
        // A leader has voted for itself.
        let rivals = self
            .state
            .beliefs
            .reigns()
            .iter()
            .filter(|other| other.claim.epoch == epoch);
        let against = against.chain(rivals.map(|rival| (rival.host, led(rival))));
        let against: BTreeMap<_, _> = against.filter(|(voter, _)| !may_support(*voter)).collect();
        let title = format!("{host} led in epoch {epoch} without the votes of a majority");
        (!epoch.is_none() && !self.is_majority(self.members.len() - against.len()))
            .then(|| tell(Guarantee::Votes, title, against.into_values().chain([led(reign)])))
    }
}

impl Checker for Ballots {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        self.0.apply_event(event);
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let votes = self.0.all();
        if votes.is_empty() {
            return state.no_evidence_verdict(CHECKER.name, Guarantee::Votes, "no line matched voted: correct it");
        }
        let tally = Count {
            votes: &self.0,
            state,
            members: state.observed_hosts().collect(),
        };
        let mut latest = BTreeMap::new();
        let contradictions = votes
            .iter()
            .filter_map(|vote| tally.contradiction(latest.insert(vote.voter, vote)?, vote));
        let reigns = state.beliefs.reigns().iter();
        let facts = contradictions.chain(reigns.filter_map(|reign| tally.without_majority(reign)));
        let anomalies: Vec<_> = facts.map(|fact| fact.judge(state)).collect();
        let summary = format!(
            "{} among {}",
            count(anomalies.len() as u64, "contradiction", "contradictions"),
            count(votes.len() as u64, "vote", "votes")
        );
        Verdict::new(CHECKER.name, summary, anomalies)
    }
}
