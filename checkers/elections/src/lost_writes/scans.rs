//! Finds the lost writes in the scans of observers.
//!
//! The workload inserts unique rows on every host. In the final phase, each host scans all its rows. The final leader's
//! scan must contain every row that was acknowledged before the scan began. A missing row is *lost*. A lost row has
//! *diverged* if another host still has it. If several hosts lead at the end, each of them must have all rows. The rows
//! that one host acknowledged and one leader lacks are reported as one anomaly.
//!
//! The verdict is unknown if no host led at the end, or if a leader did not report its rows.
use super::evidence::{Evidence, Lost};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, SmallMap, name};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Scans {
    acknowledged: Vec<Row>,
    pending_scans: SmallMap<Name, Scan>,
    scans: SmallMap<Name, Scan>,
}

#[derive(Clone, Copy)]
struct Row {
    host: Name,
    value: u64,
    acknowledged: Position,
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
    match state.final_agreement() {
        Agreement::Agreed(..) => leaders,
        _ if leaders.len() > 1 => leaders,
        _ => Vec::new(),
    }
}

impl Scans {
    /// Returns the rows that were acknowledged before the scan of `leader`, and that this scan lacks.
    fn lost_by(&self, leader: Name) -> Option<Vec<Row>> {
        let scan = self.scans.get(&leader)?;
        let is_lost = |row: &Row| row.acknowledged < scan.invoked && !scan.values.contains(&row.value);
        Some(self.acknowledged.iter().copied().filter(is_lost).collect())
    }

    pub fn apply_event(&mut self, event: &Event) {
        match (&event.body, event.kind) {
            (&Body::Insert { host, value }, Kind::Ok) => self.acknowledged.push(Row {
                host,
                value,
                acknowledged: event.position(),
            }),
            (Body::Scan { host }, Kind::Invoke) => {
                self.pending_scans.insert(
                    *host,
                    Scan {
                        invoked: event.position(),
                        values: BTreeSet::new(),
                    },
                );
            }
            (Body::Rows { host, values }, _) => {
                if let Some(scan) = self.pending_scans.get_mut(host) {
                    scan.values.extend(values);
                }
            }
            (Body::Scan { host }, Kind::Ok) => {
                if let Some(scan) = self.pending_scans.remove(host) {
                    self.scans.insert(*host, scan);
                }
            }
            _ => {}
        }
    }

    /// The error says why the run cannot tell which rows are lost.
    pub fn evidence(&mut self, state: &State) -> Result<Evidence, String> {
        let mut leaders = final_leaders(state);
        // With keys, each leader may have only the rows of its own keys.
        if state.shape.is_keyed() && leaders.iter().all(|leader| self.scans.contains_key(leader)) {
            for other in leaders.split_off(leaders.len().min(1)) {
                let values = self.scans[&other].values.clone();
                if let Some(scan) = self.scans.get_mut(&leaders[0]) {
                    scan.values.extend(values);
                }
            }
        } else if state.shape.is_keyed() {
            return Err("a final leader did not report its rows".into());
        }
        let losses: Vec<_> = leaders
            .iter()
            .filter_map(|leader| Some((*leader, self.lost_by(*leader)?)))
            .collect();
        let lost: BTreeSet<_> = losses.iter().flat_map(|(_, rows)| rows).map(|row| row.value).collect();
        // With a wrong pattern, a replica that lags behind can look like a leader.
        let may_be_one_leader = state.step_downs.is_missing && leaders.len() > 1;
        let losers = losses.iter().filter(|(_, rows)| !rows.is_empty()).count();
        if leaders.is_empty() || (may_be_one_leader && losers < leaders.len()) {
            return Err("the hosts did not agree on a final leader".into());
        }
        if let Some(silent) = leaders
            .iter()
            .find(|leader| lost.is_empty() && !self.scans.contains_key(leader))
        {
            return Err(format!("the final leader {silent} did not report its rows"));
        }
        let last_scan = losses.iter().map(|(leader, _)| self.scans[leader].invoked).max();
        self.acknowledged.retain(|row| Some(row.acknowledged) < last_scan);
        let is_elsewhere = |value: &&u64| self.scans.values().any(|scan| scan.values.contains(value));
        let total = self.acknowledged.len();
        let diverged = lost.iter().filter(is_elsewhere).count();
        let rows = count(total as u64, "acknowledged row", "acknowledged rows");
        let names = name::format_list(leaders.iter().copied());
        let summary = match (lost.len(), leaders.len()) {
            (0, 1) => format!("the final leader {names} has all of the {rows}"),
            (0, _) => format!("the final leaders {names} have all of the {rows}"),
            (n, 1) => format!("{n} of {rows} were lost, and {diverged} of them remained on another host"),
            _ => {
                let each = losses
                    .iter()
                    .map(|(leader, rows)| format!("{leader} lacks {}", rows.len()));
                format!(
                    "{names} lead at the end: of {rows}, {}",
                    each.collect::<Vec<_>>().join(", and ")
                )
            }
        };
        let mut groups = Vec::new();
        for (leader, rows) in &losses {
            for writer in rows.iter().map(|row| row.host).collect::<BTreeSet<_>>() {
                let own: Vec<_> = rows.iter().copied().filter(|row| row.host == writer).collect();
                groups.push(Lost {
                    fact: describe(&own, *leader, leaders.len() > 1, self.scans[leader].invoked),
                    server: Some(writer),
                    suspects: vec![writer],
                    acknowledged: own.iter().map(|row| row.acknowledged.time).collect(),
                });
            }
        }
        let mut figures = vec![figure("diverged rows", diverged as f64, "")];
        if leaders.len() > 1 {
            let own =
                |(leader, rows): &(Name, Vec<Row>)| figure(&format!("lost rows ({leader})"), rows.len() as f64, "");
            figures.extend(losses.iter().map(own));
        }
        Ok(Evidence {
            acknowledged: self.acknowledged.iter().map(|row| row.acknowledged.time).collect(),
            lost_count: lost.len(),
            groups,
            summary,
            figures,
        })
    }
}

fn describe(rows: &[Row], leader: Name, has_rivals: bool, scan: Position) -> Fact {
    let first = rows[0];
    let last = rows[rows.len() - 1];
    let title = format!(
        "{} acknowledged {} that the final leader {}does not have",
        first.host,
        count(rows.len() as u64, "row", "rows"),
        if has_rivals {
            format!("{leader} ")
        } else {
            String::new()
        }
    );
    let story = vec![
        format!(
            "The first lost row is {} (#{}), and the last is {} (#{}).",
            first.value, first.acknowledged.index, last.value, last.acknowledged.index
        ),
        format!(
            "The scan of the final leader {leader} did not return these rows (#{}).",
            scan.index
        ),
    ];
    let evidence = [first.acknowledged, last.acknowledged, scan];
    Fact {
        to: last.acknowledged.time,
        ..fact(Guarantee::DurableWrites, title, story, &evidence, &[first.host, leader])
    }
}
