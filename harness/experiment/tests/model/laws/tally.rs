//! Counts the comparisons of each law, and reports those that fail.
use super::judged::Judged;
use super::{Law, NAMES_VARIABLE};
use crate::properties::Property;
use crate::{KNOWN_FAULTS, SEEDS_VARIABLE};
use std::collections::{BTreeMap, BTreeSet};

const LAWS: usize = 6;
/// Number of the breaches of one kind that are printed in full, and whose histories are stored.
const EXAMPLES: usize = 2;
/// Number of the further ones that are named.
const NAMED: usize = 12;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    Seed(u64),
    Stored(String),
}

/// Two results that a law compares.
pub struct Pair<'a> {
    pub law: Law,
    /// The transformation.
    pub change: &'a str,
    pub before: &'a Judged,
    pub after: &'a Judged,
}

struct Breach {
    origin: Origin,
    /// Both results. Only the first breaches of a kind have them.
    detail: Option<String>,
}

#[derive(Default)]
pub struct Tally {
    histories: Vec<Origin>,
    comparisons: BTreeMap<Law, usize>,
    breaches: BTreeMap<(Law, String), Vec<Breach>>,
}

impl Origin {
    fn name(&self) -> String {
        match self {
            Origin::Seed(seed) => seed.to_string(),
            Origin::Stored(name) => name.clone(),
        }
    }

    fn command(&self) -> String {
        match self {
            Origin::Seed(seed) => format!("{SEEDS_VARIABLE}={seed} cargo t --test model hold_for_the_model"),
            Origin::Stored(name) => format!("{NAMES_VARIABLE}={name} cargo t --test model hold_for_the_stored"),
        }
    }
}

impl Tally {
    /// The next comparisons belong to this history.
    pub fn begin(&mut self, origin: Origin) {
        self.histories.push(origin);
    }

    /// `difference` says briefly how the results break the law. Breaches with the same words are counted together.
    pub fn compare(&mut self, pair: Pair, difference: Option<String>) {
        *self.comparisons.entry(pair.law).or_default() += 1;
        let Some(difference) = difference else { return };
        let origin = self.histories.last().expect("a history has begun").clone();
        let kind = format!("{}: {difference}", pair.change);
        let all = self.breaches.entry((pair.law, kind)).or_default();
        let detail = (all.len() < EXAMPLES).then(|| describe(&pair, &origin));
        all.push(Breach { origin, detail });
    }

    pub fn sum(tallies: Vec<Tally>) -> Tally {
        let mut sum = Tally::default();
        for tally in tallies {
            sum.histories.extend(tally.histories);
            for (law, count) in tally.comparisons {
                *sum.comparisons.entry(law).or_default() += count;
            }
            for (kind, all) in tally.breaches {
                sum.breaches.entry(kind).or_default().extend(all);
            }
        }
        sum
    }

    /// Prints the counts and the breaches, and fails if one is new. `is_whole` is `false` for a selection of histories.
    pub fn conclude(self, is_whole: bool) {
        let mut report = format!("\n{} histories\n", self.histories.len());
        for (law, comparisons) in &self.comparisons {
            let own = self.breaches.iter().filter(|(kind, _)| kind.0 == *law);
            let origins: BTreeSet<_> = own.flat_map(|(_, all)| all).map(|breach| &breach.origin).collect();
            report += &format!("{:6} break {law:?}, in {comparisons} comparisons\n", origins.len());
        }
        let mut new = 0;
        for ((law, kind), all) in &self.breaches {
            let is_listed =
                |(property, start): &(Property, &str)| *property == Property::Law(*law) && kind.starts_with(start);
            let is_known = KNOWN_FAULTS.iter().any(is_listed);
            new += usize::from(!is_known);
            let names: Vec<_> = all.iter().take(NAMED).map(|breach| breach.origin.name()).collect();
            let note = if is_known { " (known)" } else { "" };
            report += &format!("\n{} x {law:?}, {kind}{note}: {}\n", all.len(), names.join(" "));
            report.extend(all.iter().filter_map(|breach| breach.detail.as_deref()).take(EXAMPLES));
        }
        println!("{report}");
        assert!(new == 0, "the laws have {new} new kinds of breach");
        // A law that applies to no history would always hold.
        assert!(
            !is_whole || self.comparisons.len() == LAWS,
            "a law has compared nothing"
        );
    }
}

/// Stores both histories, and returns a few lines with both results.
fn describe(pair: &Pair, origin: &Origin) -> String {
    let change = pair.change.replace(|c: char| !c.is_alphanumeric(), "-");
    let stem = format!("{}/law-{}-{change}", env!("CARGO_TARGET_TMPDIR"), origin.name());
    let mut text = format!("  {}\n", origin.command());
    for (side, judged) in [("before", pair.before), ("after", pair.after)] {
        std::fs::write(format!("{stem}.{side}.jsonl"), judged.text()).unwrap();
        text += &format!("    {side:6} {}\n", judged.outline());
    }
    text + &format!("    splitbrain check {stem}.after.jsonl\n")
}
