//! Finds the lost writes in the scans of observers.
//!
//! The workload inserts unique rows on every host. In the final phase, each host scans all its rows. The final leader's
//! scan must contain every row that was acknowledged before the scan began. A missing row is *lost*. A lost row has
//! *diverged* if another host still has it. If several hosts lead at the end, each of them must have all rows.
//!
//! The verdict is unknown if no host led at the end, or if a leader did not report its rows.

use super::evidence::{Evidence, Loss, Write};
use crate::figures::counts;
use crate::state::State;
use crate::story::sentence;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Kind, Name, SmallMap, name};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Scans {
    acknowledged: Vec<Write>,
    pending: SmallMap<Name, Scan>,
    completed: SmallMap<Name, Scan>,
}

struct Scan {
    invoked: Position,
    values: BTreeSet<u64>,
}

/// Returns the hosts that lead at the end. A single leader counts only if all hosts agree on it.
fn final_leaders(state: &State) -> Vec<Name> {
    let claims = state
        .final_answers
        .iter()
        .filter(|belief| belief.leadership_claim().is_some());
    let leaders: Vec<_> = claims.map(|belief| belief.host).collect();
    let is_agreed = matches!(state.final_agreement(), Agreement::Agreed(..));
    if is_agreed || leaders.len() > 1 {
        leaders
    } else {
        Vec::new()
    }
}

impl Scans {
    pub fn apply_event(&mut self, event: &Event) {
        let at = event.position();
        match (&event.body, event.kind) {
            (&Body::Insert { host, value }, Kind::Ok) => self.acknowledged.push(Write {
                value,
                server: Some(host),
                time: at.time,
                event: at,
            }),
            (Body::Scan { host }, Kind::Invoke) => {
                let values = BTreeSet::new();
                self.pending.insert(*host, Scan { invoked: at, values });
            }
            (Body::Rows { host, values }, _) => {
                if let Some(scan) = self.pending.get_mut(host) {
                    scan.values.extend(values);
                }
            }
            (Body::Scan { host }, Kind::Ok) => {
                if let Some(scan) = self.pending.remove(host) {
                    self.completed.insert(*host, scan);
                }
            }
            _ => {}
        }
    }

    /// Returns the rows that were acknowledged before the scans of `leaders`, and that all of these scans lack.
    fn lost_by(&self, leaders: &[Name]) -> Vec<Write> {
        let lacks = |row: &Write, leader| {
            let scan = self.completed.get(leader);
            scan.is_some_and(|scan| row.event < scan.invoked && !scan.values.contains(&row.value))
        };
        let rows = self.acknowledged.iter().copied();
        rows.filter(|row| leaders.iter().all(|leader| lacks(row, leader)))
            .collect()
    }

    /// The error says why the run cannot tell which rows are lost.
    pub fn evidence(&self, state: &State) -> Result<Evidence, String> {
        let leaders = final_leaders(state);
        // With keys, each leader may have only the rows of its own keys, so their scans count together.
        let groups = leaders.chunk_by(|_, _| state.sources.has_keys);
        let group_count = groups.clone().count();
        let mut losses = Vec::new();
        let mut figures = Vec::new();
        let mut losers = 0;
        for group in groups {
            let names = name::format_list(group.iter().copied());
            let mut rows = self.lost_by(group);
            losers += usize::from(!rows.is_empty());
            if group_count > 1 && self.completed.contains_key(&group[0]) {
                figures.extend(counts(&[(&format!("lost rows ({names})"), rows.len() as u64)]));
            }
            let proof = |leader: &Name| {
                let text = format!("The scan of the final leader {leader} did not return these rows");
                sentence(self.completed[leader].invoked, *leader, text)
            };
            rows.sort_by_key(|row| row.server);
            losses.extend(rows.chunk_by(|a, b| a.server == b.server).map(|own| Loss {
                writes: own.to_vec(),
                place: format!("on the final leader {names}"),
                proof: group.iter().map(proof).collect(),
                allowance: None,
            }));
        }
        // With a wrong pattern, a replica that lags behind can look like a leader.
        if leaders.is_empty() || (state.step_downs.is_missing && group_count > 1 && losers < group_count) {
            return Err("the hosts did not agree on a final leader".into());
        }
        if let (0, Some(silent)) = (
            losers,
            leaders.iter().find(|leader| !self.completed.contains_key(leader)),
        ) {
            return Err(format!("the final leader {silent} did not report its rows"));
        }
        let lost = losses.iter().flat_map(|loss| &loss.writes).map(|row| row.value);
        let diverged = lost.filter(|value| self.completed.values().any(|scan| scan.values.contains(value)));
        figures.splice(
            ..0,
            counts(&[("diverged rows", diverged.collect::<BTreeSet<_>>().len() as u64)]),
        );
        let last_scan = leaders
            .iter()
            .filter_map(|leader| self.completed.get(leader))
            .map(|scan| scan.invoked)
            .max();
        let names = name::format_list(leaders.iter().copied());
        Ok(Evidence {
            acknowledged: self
                .acknowledged
                .iter()
                .copied()
                .filter(|row| Some(row.event) < last_scan)
                .collect(),
            losses,
            holders: match leaders.len() {
                1 => format!("the final leader {names} has"),
                _ => format!("the final leaders {names} have"),
            },
            figures,
        })
    }
}
