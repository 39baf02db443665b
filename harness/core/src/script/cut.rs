//! The key `cut` of a script entry: a partition of exactly the named links.
use crate::{Link, Name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The links that a partition blocks, such as `["n2<>n4", "n1>n5"]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Links>", into = "Vec<String>")]
pub struct Cut(pub BTreeSet<Link>);

/// The two directions between two hosts become one entry.
impl From<Cut> for Vec<String> {
    fn from(Cut(links): Cut) -> Vec<String> {
        let entry = |&Link { src, dst }: &Link| match links.contains(&Link { src: dst, dst: src }) {
            true => (src < dst).then(|| format!("{src}<>{dst}")),
            false => Some(format!("{src}>{dst}")),
        };
        links.iter().filter_map(entry).collect()
    }
}

impl std::fmt::Display for Cut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&Vec::from(self.clone()).join(" "))
    }
}

impl From<Vec<Links>> for Cut {
    fn from(entries: Vec<Links>) -> Cut {
        Cut(entries.into_iter().flat_map(|entry| entry.0).collect())
    }
}

/// The links of one entry of `cut`.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Links(Vec<Link>);

impl TryFrom<String> for Links {
    type Error = String;

    fn try_from(text: String) -> Result<Links, String> {
        let invalid = |why: &str| format!("invalid link '{text}' in cut: {why}");
        let expected = || invalid("expected A>B for the packets from A to B, or A<>B for both directions");
        let mut arrows = ["<>", ">", "<"].into_iter();
        let found = arrows.find_map(|arrow| Some((arrow, text.split_once(arrow)?)));
        let (arrow, (left, right)) = found.ok_or_else(expected)?;
        // In `a->b`, the dash would become a part of the name.
        let name = |name: &str| match name.trim() {
            name if name.ends_with('-') || name.starts_with('-') => Err(expected()),
            name => name.parse::<Name>().map_err(|_| expected()),
        };
        let src = name(left)?;
        let dst = name(right)?;
        if src == dst {
            return Err(invalid("a link needs two hosts"));
        }
        let forward = arrow.contains('>').then_some(Link { src, dst });
        let backward = arrow.contains('<').then_some(Link { src: dst, dst: src });
        Ok(Links(forward.into_iter().chain(backward).collect()))
    }
}
