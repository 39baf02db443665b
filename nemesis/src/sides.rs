//! Lets the faults of an episode name its hosts by their places in the election.
//!
//! The `incumbent` leads when the first of these faults is due. The other hosts that can lead are dealt to the sides
//! `left` and `right`. The places last for the whole episode, so a script works whichever host leads.
use crate::topology::Topology;
use rand::seq::SliceRandom;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Link, Name};

const WORDS: [&str; 3] = ["incumbent", "left", "right"];

/// The hosts of each of the [`WORDS`].
pub(crate) struct Sides([Vec<Name>; 3]);

fn place_of(name: Name, topology: &Topology) -> Option<usize> {
    if topology.role(name).is_some() {
        return None;
    }
    WORDS.iter().position(|word| *word == name.as_str())
}

impl Sides {
    /// Returns `true` if `entry` names a place. A host with such a name has priority.
    pub(crate) fn are_in(entry: &ScheduledFault, topology: &Topology) -> bool {
        let mut names = entry.named_hosts().into_iter();
        names.any(|name| place_of(name, topology).is_some())
    }

    /// Deals the hosts. Without a leader, the incumbent is any of them.
    pub(crate) fn deal(topology: &Topology, leader: Option<Name>, rng: &mut Rng) -> Result<Sides, String> {
        let mut hosts = topology.observable(&topology.peers());
        if hosts.len() < 3 {
            return Err("incumbent, left and right need three hosts that can lead".into());
        }
        hosts.shuffle(rng);
        hosts.sort_by_key(|host| Some(*host) != leader);
        let right = hosts.split_off(hosts.len() / 2 + 1);
        let left = hosts.split_off(1);
        Ok(Sides([hosts, left, right]))
    }

    /// Returns `entry` with the hosts of its places.
    pub(crate) fn bind(&self, entry: &ScheduledFault, topology: &Topology) -> ScheduledFault {
        let hosts = |name: Name| place_of(name, topology).map_or(vec![name], |place| self.0[place].clone());
        let mut bound = entry.clone();
        bound.hosts = entry.hosts.iter().copied().flat_map(hosts).collect();
        let Some(links) = entry.cut() else { return bound };
        let from = |link: &Link| {
            let receivers = hosts(link.dst);
            let pairs = move |src| receivers.clone().into_iter().map(move |dst| Link { src, dst });
            hosts(link.src).into_iter().flat_map(pairs)
        };
        bound.with_cut(links.iter().flat_map(from).filter(|link| link.src != link.dst))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::seed::rng_for_label;
    use splitbrain_core::{FaultKind, HostRole, HostSpec, Nanos};

    fn members(names: &str) -> Topology {
        let member = |name: &str| HostSpec {
            name: name.parse().unwrap(),
            role: HostRole::Member,
            accepts_operations: true,
        };
        Topology::new(&names.split(' ').map(member).collect::<Vec<_>>())
    }

    #[test]
    fn each_side_has_a_majority_with_the_incumbent() {
        let topology = members("n1 n2 n3 n4 n5");
        let leader = "n4".parse().unwrap();
        let sides = Sides::deal(&topology, Some(leader), &mut rng_for_label(1, "")).unwrap();
        assert_eq!(sides.0.each_ref().map(Vec::len), [1, 2, 2]);
        let [src, dst] = ["left", "incumbent"].map(|word| word.parse().unwrap());
        let cut = ScheduledFault::new(FaultKind::Partition, Nanos::ZERO, Nanos::secs(1)).with_cut([Link { src, dst }]);
        let expected = sides.0[1].iter().map(|&src| Link { src, dst: leader }).collect();
        assert_eq!(sides.bind(&cut, &topology).cut(), Some(&expected));
        assert!(Sides::are_in(&cut, &topology) && !Sides::are_in(&cut, &members("left incumbent n3")));
        assert!(Sides::deal(&members("n1 n2"), None, &mut rng_for_label(1, "")).is_err());
    }
}
