//! Determines whether all hosts agree on one leader, based on each host's newest answer to the operation `observe`.
//!
//! During the recovery phase, the runner waits until all hosts agree on a leader. After the run, a checker verifies
//! that the hosts agreed in the final phase. The hosts agree if all of these conditions hold:
//!
//! - Exactly one host reports that it leads.
//! - No follower reports a different leader.
//! - No follower reports a different epoch for the leader.
//! - No follower reports an epoch that is higher than the epoch of the leader.
//!
//! A follower does not have to report a leader, because followers in many systems do not know the leader.
use crate::belief::{Belief, Claim};
use crate::name::{self, Name};
use crate::op::Role;
use crate::small_map::SmallMap;

/// Stores the newest answer of each host to the operation `observe`.
#[derive(Clone, Debug, Default)]
pub struct LatestStatuses(SmallMap<Name, Belief>);

/// Specifies whether the newest answers of all hosts agree on one leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// All hosts answered and agree on this leader.
    Agreed(Belief, Claim),
    /// These hosts did not answer. All received answers are consistent.
    Incomplete(Vec<Name>),
    /// The answers contradict each other. The text describes the first contradiction.
    Disagreed(String),
}

impl LatestStatuses {
    /// Stores a host's answer to `observe`. The answer is ignored if the host has already answered a newer request.
    pub fn insert(&mut self, belief: &Belief) {
        let newest = self.0.get_or_insert(belief.host, || *belief);
        if newest.invoked_at < belief.invoked_at {
            *newest = *belief;
        }
    }

    /// Removes the stored answer of a host that no longer runs.
    pub fn remove(&mut self, host: Name) {
        self.0.remove(&host);
    }

    /// Returns the newest answers, ordered by host name.
    pub fn iter(&self) -> impl Iterator<Item = &Belief> {
        self.0.values()
    }

    /// Returns whether `hosts` agree on one leader, according to their newest answers.
    pub fn agreement(&self, hosts: impl IntoIterator<Item = Name>) -> Agreement {
        self.agreement_of_holders(hosts, 1)
    }

    /// Like [`LatestStatuses::agreement`], if up to `holders` hosts may lead. The result names the first of them.
    pub fn agreement_of_holders(&self, hosts: impl IntoIterator<Item = Name>, holders: usize) -> Agreement {
        let missing: Vec<Name> = hosts.into_iter().filter(|host| self.0.get(host).is_none()).collect();
        let leaders: Vec<(&Belief, Claim)> = self
            .iter()
            .filter_map(|belief| Some((belief, belief.leadership_claim()?)))
            .collect();
        match leaders[..] {
            [(leader, claim), ..] if holders > 1 && leaders.len() <= holders => match missing.is_empty() {
                true => Agreement::Agreed(*leader, claim),
                false => Agreement::Incomplete(missing),
            },
            [(leader, claim)] => match self.contradiction(leader.host, &claim) {
                Some(why) => Agreement::Disagreed(why),
                None if missing.is_empty() => Agreement::Agreed(*leader, claim),
                None => Agreement::Incomplete(missing),
            },
            [] if missing.is_empty() => Agreement::Disagreed("no host leads".to_string()),
            [] => Agreement::Incomplete(missing),
            _ => {
                let both = if leaders.len() == 2 { "both" } else { "all" };
                let hosts = name::format_list(leaders.iter().map(|(leader, _)| leader.host));
                Agreement::Disagreed(format!("{hosts} {both} lead"))
            }
        }
    }

    fn contradiction(&self, leader: Name, claim: &Claim) -> Option<String> {
        let epoch = claim.epoch;
        self.iter()
            .filter(|belief| belief.status.role != Role::Leader)
            .find_map(|belief| {
                let host = belief.host;
                match (belief.status.leader, belief.status.epoch) {
                    (Some(own), _) if own == host => Some(format!("{leader} leads, but {host} is in an election")),
                    (Some(other), _) if other != leader => Some(format!("{leader} leads, but {host} follows {other}")),
                    (Some(_), Some(e)) if e != epoch => Some(format!(
                        "{leader} leads in epoch {epoch}, but {host} follows it in epoch {e}"
                    )),
                    (_, Some(e)) if e > epoch => {
                        Some(format!("{leader} leads in epoch {epoch}, but {host} knows epoch {e}"))
                    }
                    _ => None,
                }
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Position;
    use crate::{Epoch, Nanos, Reign, Status};

    fn host(n: usize) -> Name {
        Name::from_prefix_and_number("n", n)
    }

    fn answer(n: usize, role: Role, leader: Option<usize>, epoch: Option<u64>) -> Belief {
        let at = Position {
            index: 1,
            time: Nanos(1),
        };
        let status = Status {
            role,
            epoch: epoch.map(Epoch),
            token: None,
            reign: (role == Role::Leader).then_some(Reign(1)),
            leader: leader.map(host),
        };
        Belief {
            host: host(n),
            incarnation: 1,
            invoked_at: Some(at),
            recorded_at: at,
            status,
        }
    }

    /// Tests whether three hosts agree on the leader. Host n1 reports that it leads in epoch 5. `followers` contains
    /// the leader and the epoch that n2 and n3 report.
    fn check(followers: [(Option<usize>, Option<u64>); 2], agreed: bool) {
        let mut answers = LatestStatuses::default();
        answers.insert(&answer(1, Role::Leader, Some(1), Some(5)));
        let hosts = || (1..=3).map(host);
        assert_eq!(
            answers.agreement(hosts()),
            Agreement::Incomplete(vec![host(2), host(3)])
        );
        for (n, (leader, epoch)) in (2..).zip(followers) {
            answers.insert(&answer(n, Role::Follower, leader, epoch));
        }
        let found = answers.agreement(hosts());
        assert_eq!(
            matches!(found, Agreement::Agreed(..)),
            agreed,
            "{followers:?}: {found:?}"
        );
    }

    #[test]
    fn a_host_with_another_leader_or_epoch_disagrees() {
        check([(Some(1), Some(5)), (None, Some(4))], true);
        // Followers in many systems report the leader without its epoch, or report no leader.
        check([(Some(1), None), (None, None)], true);
        check([(Some(2), None), (None, None)], false);
        check([(Some(1), Some(4)), (None, None)], false);
        check([(None, Some(6)), (None, None)], false);
    }
}
