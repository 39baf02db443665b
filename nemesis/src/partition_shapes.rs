//! Computes which links to block for each type (*shape*) of network partition. Jepsen calls a set of blocked links a
//! partition shape.
//!
//! A link connects two hosts in one direction. All partition shapes except `one-way` and `single-link` block both
//! directions between two hosts. A one-way partition can reveal bugs in a failure detector that checks only incoming
//! heartbeats.
use rand::RngExt;
use rand::seq::SliceRandom;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Link, Name};
use std::collections::BTreeSet;

/// The links that a partition blocks, with a description of the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    pub(crate) links: BTreeSet<Link>,
    /// Hosts that the partition separates from the other hosts.
    pub(crate) targets: Vec<Name>,
    /// Description of the partition for the history, for example `n3 | n1 n2 n4 n5`.
    pub(crate) words: String,
}

/// Formats the names in alphabetical order, separated by spaces.
pub(crate) fn list(names: &[Name]) -> String {
    let mut names = names.to_vec();
    names.sort_unstable();
    names.iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
}

/// Returns all links from a host in `from` to a host in `to`.
fn from_to(from: &[Name], to: &[Name]) -> BTreeSet<Link> {
    let links = from
        .iter()
        .flat_map(|&src| to.iter().map(move |&dst| Link { src, dst }));
    links.filter(|link| link.src != link.dst).collect()
}

/// Returns all links between the hosts in `side` and the hosts in `other`, in both directions.
pub(crate) fn between(side: &[Name], other: &[Name]) -> BTreeSet<Link> {
    from_to(side, other).into_iter().chain(from_to(other, side)).collect()
}

/// Blocks all links between the hosts in `side` and the hosts in `rest`.
pub(crate) fn sides(side: &[Name], rest: &[Name]) -> Cut {
    Cut {
        links: between(side, rest),
        targets: side.to_vec(),
        words: format!("{} | {}", list(side), list(rest)),
    }
}

pub(crate) fn split(order: &[Name], size: usize) -> Cut {
    let (side, rest) = order.split_at(size);
    sides(side, rest)
}

/// Splits the list of hosts into two halves that cannot reach each other. `bridge` is the one host that can reach both
/// halves.
pub(crate) fn bridge(order: &[Name], bridge: Name) -> Cut {
    let ends: Vec<Name> = order.iter().copied().filter(|&name| name != bridge).collect();
    let (side, rest) = ends.split_at(ends.len() / 2);
    Cut {
        words: format!("{} | {}, {bridge} between", list(side), list(rest)),
        ..sides(side, rest)
    }
}

/// Blocks links so that each host reaches a majority, but no two hosts reach the same majority. The hosts form a ring,
/// and each host reaches only its nearest neighbours. The shape needs at least four hosts, because in a ring of three
/// hosts each host reaches all others.
pub(crate) fn majorities_ring(ring: &[Name]) -> Cut {
    let n = ring.len();
    let majority = n / 2 + 1;
    // Number of neighbours in each direction that a host must reach to form a majority.
    let reach = (majority - 1).div_ceil(2);
    let mut links = BTreeSet::new();
    for (i, &src) in ring.iter().enumerate() {
        for (j, &dst) in ring.iter().enumerate() {
            let distance = i.abs_diff(j).min(n - i.abs_diff(j));
            if distance > reach {
                links.insert(Link { src, dst });
            }
        }
    }
    let ring_words: Vec<&str> = ring.iter().map(Name::as_str).collect();
    Cut {
        links,
        targets: ring.to_vec(),
        words: format!("ring {}, each reaches {reach} to either side", ring_words.join(" ")),
    }
}

/// Blocks the packets from `rest` to `side` if `incoming` is `true`, and otherwise the packets from `side` to `rest`.
pub(crate) fn one_way(side: &[Name], rest: &[Name], incoming: bool) -> Cut {
    let (links, verb) = if incoming {
        (from_to(rest, side), "does not hear")
    } else {
        (from_to(side, rest), "is not heard by")
    };
    Cut {
        links,
        targets: side.to_vec(),
        words: format!("{} {verb} {}", list(side), list(rest)),
    }
}

/// Blocks one direction between two hosts. The blocked direction is `other -> one` if `incoming` is `true`, and
/// `one -> other` otherwise.
pub(crate) fn single_link(one: Name, other: Name, incoming: bool) -> Cut {
    let (src, dst) = if incoming { (other, one) } else { (one, other) };
    let link = Link { src, dst };
    Cut {
        links: BTreeSet::from([link]),
        targets: vec![one],
        words: link.to_string(),
    }
}

/// Blocks exactly `links`.
pub(crate) fn named(links: &BTreeSet<Link>) -> Cut {
    let ends: BTreeSet<_> = links.iter().flat_map(|link| [link.src, link.dst]).collect();
    Cut {
        links: links.clone(),
        targets: ends.into_iter().collect(),
        words: splitbrain_core::script::Cut(links.clone()).to_string(),
    }
}

/// Returns `hosts` in random order, except that the hosts listed in `first` come before all others.
pub(crate) fn order(hosts: &[Name], first: &[Name], rng: &mut Rng) -> Vec<Name> {
    let (mut front, mut back): (Vec<Name>, Vec<Name>) = hosts.iter().partition(|name| first.contains(name));
    front.shuffle(rng);
    back.shuffle(rng);
    front.append(&mut back);
    front
}

/// Picks a random size for a minority in a cluster of `n` hosts. `n` must be at least three.
pub(crate) fn minority(n: usize, rng: &mut Rng) -> usize {
    rng.random_range(1..=(n - 1) / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn hosts(n: usize) -> Vec<Name> {
        (1..=n).map(|i| Name::from_prefix_and_number("n", i)).collect()
    }

    fn reaches(cut: &Cut, src: Name, dst: Name) -> bool {
        !cut.links.contains(&Link { src, dst })
    }

    /// Returns all hosts that can exchange packets with `host` in both directions. The result includes `host` itself.
    fn sees(cut: &Cut, host: Name, all: &[Name]) -> BTreeSet<Name> {
        let both = |&other: &Name| reaches(cut, host, other) && reaches(cut, other, host);
        all.iter().copied().filter(both).collect()
    }

    #[test]
    fn a_split_cuts_every_link_between_its_sides_and_no_other() {
        for n in 2..=7 {
            for size in 1..n {
                let all = hosts(n);
                let cut = split(&all, size);
                assert_eq!(cut.links.len(), 2 * size * (n - size));
                for (i, &a) in all.iter().enumerate() {
                    for (j, &b) in all.iter().enumerate() {
                        assert_eq!(reaches(&cut, a, b), (i < size) == (j < size), "{n} {size} {a} {b}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_bridge_reaches_both_ends_and_the_ends_do_not_reach_each_other() {
        for n in 3..=7 {
            let all = hosts(n);
            for &middle in &all {
                let cut = bridge(&all, middle);
                assert_eq!(sees(&cut, middle, &all).len(), n);
                let ends: Vec<Name> = all.iter().copied().filter(|&h| h != middle).collect();
                let half = ends.len() / 2;
                for (i, &a) in ends.iter().enumerate() {
                    for (j, &b) in ends.iter().enumerate() {
                        assert_eq!(reaches(&cut, a, b), (i < half) == (j < half));
                    }
                }
            }
        }
    }

    fn check_ring(ring: &[Name]) {
        let n = ring.len();
        let cut = majorities_ring(ring);
        let views: Vec<BTreeSet<Name>> = ring.iter().map(|&host| sees(&cut, host, ring)).collect();
        for view in &views {
            assert!(view.len() > n / 2 && view.len() < n, "{n}: {view:?}");
        }
        let distinct: BTreeSet<_> = views.iter().collect();
        assert_eq!(distinct.len(), n, "no two see the same majority");
    }

    #[test]
    fn in_a_ring_everyone_sees_a_majority_and_no_two_the_same() {
        for n in 4..=15 {
            check_ring(&hosts(n));
        }
    }

    #[test]
    fn one_way_cuts_one_direction() {
        let all = hosts(5);
        let (side, rest) = all.split_at(2);
        let mute = one_way(side, rest, false);
        let deaf = one_way(side, rest, true);
        assert_eq!(mute.links, from_to(side, rest));
        assert_eq!(deaf.links, from_to(rest, side));
        assert!(mute.links.is_disjoint(&deaf.links));
        assert_eq!(mute.words, "n1 n2 is not heard by n3 n4 n5");
        assert_eq!(deaf.words, "n1 n2 does not hear n3 n4 n5");
        let link = single_link(all[0], all[1], true);
        assert_eq!((link.words.as_str(), link.links.len()), ("n2>n1", 1));
    }

    #[test]
    fn words_tell_the_sides() {
        let all = hosts(5);
        assert_eq!(split(&all[2..], 1).words, "n3 | n4 n5");
        assert_eq!(bridge(&all, all[4]).words, "n1 n2 | n3 n4, n5 between");
        assert_eq!(
            majorities_ring(&all).words,
            "ring n1 n2 n3 n4 n5, each reaches 1 to either side"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_shape_cuts_a_host_from_itself_or_a_stranger(
            order in Just(hosts(9)).prop_shuffle(), n in 4usize..=9, size in 1usize..=3,
        ) {
            let order = &order[..n];
            let cuts = [
                split(order, size),
                bridge(order, order[size]),
                majorities_ring(order),
                one_way(&order[..size], &order[size..], size % 2 == 0),
                single_link(order[0], order[size], true),
            ];
            for cut in cuts {
                prop_assert!(!cut.links.is_empty());
                prop_assert!(!cut.targets.is_empty());
                for link in &cut.links {
                    prop_assert!(link.src != link.dst && order.contains(&link.src) && order.contains(&link.dst));
                }
            }
            check_ring(order);
        }

        #[test]
        fn between_is_symmetric(n in 2usize..=9, at in 1usize..=8) {
            let all = hosts(n);
            let (a, b) = all.split_at(at.min(n - 1));
            prop_assert_eq!(between(a, b), between(b, a));
            prop_assert_eq!(list(a).split(' ').count(), a.len());
        }
    }
}
