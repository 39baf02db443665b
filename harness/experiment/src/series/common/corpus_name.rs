//! The name of a stored corpus, which has a hash of its plan as TOML.
//!
//! The hashed text must never change, or a search would not find its corpus. It has the keys in the order of their
//! declaration, but a table with a key that is not listed here is sorted, with all its inner tables.
use crate::plan_file::to_toml;
use serde::Serialize;
use serde_json::Value;
use splitbrain_core::{Plan, seed};
use std::collections::BTreeMap;

const SORTING_KEYS: [&str; 5] = ["await-takeover", "end-early", "speed", "speed-after", "speed-before"];

/// The keys that keep their table unsorted, by the name of the table.
fn unsorted_keys(table: &str) -> Option<&'static str> {
    Some(match table {
        "deploy" => "servers tokens failure-timeout candidate server effects workload promises",
        "candidate" | "server" => "command files ports logs env lists setup ready observe",
        "observe" => "elected deposed work log url post command lease leader epoch interval delay idle survey",
        "effects" => "on command",
        "workload" => "write read rejected leader-only",
        "compose" => "file attach candidates env containers",
        "ssh" => "hosts identity known-hosts host-keys jump network remote-dir reset-command",
        _ => return None,
    })
}

fn is_sorted(name: &str, table: &Value) -> bool {
    let (Some(unsorted), Some(table)) = (unsorted_keys(name), table.as_object()) else {
        return false;
    };
    table
        .iter()
        .any(|(key, value)| !unsorted.split(' ').any(|known| known == key) || is_sorted(key, value))
}

fn section(name: &str, table: impl Serialize) -> String {
    toml::to_string(&BTreeMap::from([(name, table)])).expect("a plan can be serialized")
}

fn hashed_text(plan: &Plan) -> String {
    let sorted = plan.to_json();
    if SORTING_KEYS.iter().any(|key| sorted.get(key).is_some()) {
        return toml::to_string(&sorted).expect("a plan can be serialized");
    }
    let has_own_promise = plan.deploy.promises.keys().any(|own| own.family() != *own);
    let mut text = to_toml(plan);
    for (name, declared) in [
        ("deploy", section("deploy", &plan.deploy)),
        ("compose", section("compose", &plan.compose)),
        ("ssh", section("ssh", &plan.ssh)),
    ] {
        if is_sorted(name, &sorted[name]) || (name == "deploy" && has_own_promise) {
            text = text.replace(&declared, &section(name, &sorted[name]));
        }
    }
    text
}

/// Returns the name of the corpus of a plan whose secrets are masked.
pub(super) fn of(plan: &Plan) -> String {
    format!("{}-{:08x}", plan.name, seed::derive_seed(0, &hashed_text(plan)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A release has written each of these plans, with the text that it also hashed.
    #[test]
    fn a_stored_plan_is_hashed_as_its_release_wrote_it() {
        let plans = include_str!("../../../tests/corpus_names.txt")
            .split("# plan\n")
            .skip(1);
        assert!(plans.clone().count() >= 8);
        for text in plans {
            assert_eq!(hashed_text(&toml::from_str(text).unwrap()), text);
        }
    }

    #[test]
    fn the_hash_stays() {
        assert_eq!(
            of(&Plan::new("raft", splitbrain_core::Environment::Sim)),
            "raft-aec4a7f8"
        );
    }
}
