//! Checks that a failover loses no acknowledged write, like the `set` test of Jepsen.
//!
//! The workload inserts unique rows on every host. In the final phase, each host scans all its rows. The final leader's
//! scan must contain every row that was acknowledged before the scan began. A missing row is *lost*. A lost row has
//! *diverged* if another host still has it. All lost rows that one host acknowledged are reported as one anomaly.
//!
//! The verdict is unknown if no insert was acknowledged, if the hosts did not agree on a final leader, or if this
//! leader did not report its rows.
use crate::checker::{Checker, CheckerInfo};
use crate::figures::figure;
use crate::findings::{Findings, anomaly, count};
use crate::state::State;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Kind, Name, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::DurableWrites.name(),
    about: "the final leader has every row whose insert was acknowledged",
    applies: |header| {
        let inserts = header.plan.workload == Workload::Leadership && header.plan.rate > 0.0;
        inserts && crate::is_declared(header, Guarantee::DurableWrites)
    },
    new: || Box::<Rows>::default(),
};

#[derive(Default)]
struct Rows {
    /// Acknowledged inserts, as (host, inserted value, position of the acknowledgement).
    acknowledged: Vec<(Name, u64, Position)>,
    pending_scans: BTreeMap<Name, Scan>,
    scans: BTreeMap<Name, Scan>,
}

struct Scan {
    invoked: Position,
    values: BTreeSet<u64>,
}

impl Checker for Rows {
    fn process_event(&mut self, event: &Event, _: &State) {
        match (&event.body, event.kind) {
            (Body::Insert { host, value }, Kind::Ok) => self.acknowledged.push((*host, *value, event.position())),
            (Body::Scan { host }, Kind::Invoke) => {
                let (invoked, values) = (event.position(), BTreeSet::new());
                self.pending_scans.insert(*host, Scan { invoked, values });
            }
            (Body::Rows { host, values }, _) => {
                if let Some(scan) = self.pending_scans.get_mut(host) {
                    scan.values.extend(values);
                }
            }
            (Body::Scan { host }, Kind::Ok) => self.scans.extend(self.pending_scans.remove_entry(host)),
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let unknown = |why: String| state.no_evidence_verdict(CHECKER.name, Guarantee::DurableWrites, &why);
        let Agreement::Agreed(leader, _) = state.final_agreement() else {
            return unknown("the hosts did not agree on a final leader".into());
        };
        let Some(scan) = self.scans.get(&leader.host) else {
            return unknown(format!("the final leader {} did not report its rows", leader.host));
        };
        self.acknowledged.retain(|(_, _, at)| *at < scan.invoked);
        if self.acknowledged.is_empty() {
            return unknown("no insert was acknowledged".into());
        }
        let mut lost: BTreeMap<Name, Vec<(u64, Position)>> = BTreeMap::new();
        for &(host, value, at) in self.acknowledged.iter().filter(|row| !scan.values.contains(&row.1)) {
            lost.entry(host).or_default().push((value, at));
        }
        let all_lost = || lost.values().flatten();
        let is_elsewhere = |value| self.scans.values().any(|other| other.values.contains(value));
        let (total, missing) = (self.acknowledged.len(), all_lost().count());
        let diverged = all_lost().filter(|(value, _)| is_elsewhere(value)).count();
        let rows = count(total as u64, "acknowledged row", "acknowledged rows");
        let summary = match missing {
            0 => format!("the final leader {} has all of the {rows}", leader.host),
            _ => format!("{missing} of {rows} were lost, and {diverged} of them remained on another host"),
        };
        let mut findings = Findings::default();
        for (host, rows) in &lost {
            findings.add_anomaly(describe(*host, rows, leader.host, scan.invoked));
        }
        let mut verdict = findings.verdict(CHECKER.name, state, summary);
        let figures = [
            ("acknowledged rows", total),
            ("lost rows", missing),
            ("diverged rows", diverged),
        ];
        verdict.measurements = figures.map(|(name, n)| figure(name, n as f64, "")).into();
        verdict
    }
}

fn describe(host: Name, rows: &[(u64, Position)], leader: Name, scan: Position) -> Anomaly {
    let ((first, first_at), (last, last_at)) = (rows[0], rows[rows.len() - 1]);
    let title = format!(
        "{host} acknowledged {} that the final leader does not have",
        count(rows.len() as u64, "row", "rows")
    );
    let story = vec![
        format!(
            "The first lost row is {first} (#{}), and the last is {last} (#{}).",
            first_at.index, last_at.index
        ),
        format!(
            "The scan of the final leader {leader} did not return these rows (#{}).",
            scan.index
        ),
    ];
    Anomaly {
        to: last_at.time,
        ..anomaly(
            Guarantee::DurableWrites,
            title,
            story,
            &[first_at, last_at, scan],
            &[host, leader],
        )
    }
}
