//! Links between hosts, and sets of links.
//!
//! Sets of links can be large: partitioning 1,000 hosts blocks up to 500,000 links. Each such set appears in several
//! events. To save space in memory and in the history, the links between many hosts are stored as a matrix with one bit
//! per link.
use crate::host::LARGE_CLUSTER_THRESHOLD;
use crate::name::Name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Link from one host to another, in one direction. The text form of a link is `n1>n2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Link {
    /// Name of the sending host.
    pub src: Name,
    /// Name of the receiving host.
    pub dst: Name,
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        [self.src.as_str(), ">", self.dst.as_str()]
            .into_iter()
            .try_for_each(|part| f.write_str(part))
    }
}

impl Serialize for Link {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Link {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Link, D::Error> {
        use serde::de::Error;
        let s = String::deserialize(d)?;
        let (src, dst) = s
            .split_once('>')
            .ok_or_else(|| D::Error::custom(format!("invalid link '{s}': expected SRC>DST")))?;
        Ok(Link {
            src: src.parse().map_err(D::Error::custom)?,
            dst: dst.parse().map_err(D::Error::custom)?,
        })
    }
}

/// Set of links. The JSON form is a list such as `["n1>n2"]`. With more than [`LARGE_CLUSTER_THRESHOLD`] hosts, the
/// form is `{"hosts":[...],"bits":[...]}`. In that form, `hosts` is sorted, and `bits` is an adjacency matrix, packed
/// row by row into 32-bit words.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Links")]
pub struct LinkSet(Links);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "invalid links: expected a list of SRC>DST")]
enum Links {
    List(Vec<Link>),
    Matrix(Box<Matrix>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Matrix {
    hosts: Vec<Name>,
    bits: Vec<u32>,
}

impl Matrix {
    fn position(&self, link: &Link) -> Option<usize> {
        let index = |host| self.hosts.binary_search(host).ok();
        Some(index(&link.src)? * self.hosts.len() + index(&link.dst)?)
    }

    fn is_set(&self, position: usize) -> bool {
        self.bits[position / 32] & (1 << (position % 32)) != 0
    }
}

impl LinkSet {
    /// Returns `true` if the set contains `link`.
    #[inline]
    pub fn contains(&self, link: &Link) -> bool {
        match &self.0 {
            Links::List(list) => list.contains(link),
            Links::Matrix(matrix) => matrix.position(link).is_some_and(|position| matrix.is_set(position)),
        }
    }

    /// Returns all links.
    pub fn to_vec(&self) -> Vec<Link> {
        match &self.0 {
            Links::List(list) => list.clone(),
            Links::Matrix(matrix) => {
                let hosts = &matrix.hosts;
                let n = matrix.hosts.len();
                let positions = (0..n * n).filter(|position| matrix.is_set(*position));
                positions
                    .map(|position| Link {
                        src: hosts[position / n],
                        dst: hosts[position % n],
                    })
                    .collect()
            }
        }
    }
}

impl From<Vec<Link>> for LinkSet {
    fn from(list: Vec<Link>) -> LinkSet {
        if list.len() * 2 <= LARGE_CLUSTER_THRESHOLD {
            return LinkSet(Links::List(list));
        }
        let mut hosts = BTreeSet::new();
        hosts.extend(list.iter().flat_map(|link| [link.src, link.dst]));
        if hosts.len() <= LARGE_CLUSTER_THRESHOLD {
            return LinkSet(Links::List(list));
        }
        let mut matrix = Matrix {
            bits: vec![0; hosts.len().pow(2).div_ceil(32)],
            hosts: hosts.into_iter().collect(),
        };
        for link in &list {
            let position = matrix
                .position(link)
                .expect("the matrix contains all hosts of the list");
            matrix.bits[position / 32] |= 1 << (position % 32);
        }
        LinkSet(Links::Matrix(Box::new(matrix)))
    }
}

impl FromIterator<Link> for LinkSet {
    fn from_iter<I: IntoIterator<Item = Link>>(links: I) -> LinkSet {
        links.into_iter().collect::<Vec<_>>().into()
    }
}

impl TryFrom<Links> for LinkSet {
    type Error = &'static str;

    fn try_from(links: Links) -> Result<LinkSet, Self::Error> {
        match &links {
            Links::Matrix(matrix)
                if !matrix.hosts.is_sorted() || matrix.bits.len() != matrix.hosts.len().pow(2).div_ceil(32) =>
            {
                Err("invalid links: expected sorted hosts, and one bit for each pair of hosts")
            }
            _ => Ok(LinkSet(links)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(src: usize, dst: usize) -> Link {
        let [src, dst] = [src, dst].map(|n| Name::from_prefix_and_number("n", n));
        Link { src, dst }
    }

    #[test]
    fn both_forms_contain_the_same_links() {
        for (hosts, start) in [(5, r#"["n1>n2","#), (200, r#"{"hosts":["n1","#)] {
            let links: BTreeSet<_> = (1..hosts).map(|n| link(n, n + 1)).collect();
            let json = serde_json::to_string(&links.clone().into_iter().collect::<LinkSet>()).unwrap();
            assert!(json.starts_with(start), "{json}");
            let set: LinkSet = serde_json::from_str(&json).unwrap();
            assert_eq!(set.to_vec(), links.into_iter().collect::<Vec<_>>());
            assert_eq!(
                [link(2, 3), link(3, 2), link(2, 999)].map(|link| set.contains(&link)),
                [true, false, false]
            );
        }
    }

    #[test]
    fn an_invalid_matrix_is_refused() {
        for json in [r#"{"hosts":["a","b"],"bits":[]}"#, r#"{"hosts":["b","a"],"bits":[1]}"#] {
            assert!(serde_json::from_str::<LinkSet>(json).is_err(), "{json}");
        }
    }
}
