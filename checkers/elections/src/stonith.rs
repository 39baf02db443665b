//! Checks that an old leader does not write after STONITH has released its successor, and measures the waiting times.
//!
//! Anomaly: the fencing device confirmed that a host was stopped, but this host wrote after a write of a new leader.
//! The checker `no-damage` reports the damaged data. This checker names the cause, and needs no fencing tokens.
//!
//! The verdict is unknown if the plan has a faulty device that received no request in the faults phase.
use crate::checker::{Checker, CheckerInfo};
use crate::figures::figure;
use crate::findings::{Findings, anomaly, count};
use crate::state::State;
use splitbrain_core::event::{Position, StonithStep};
use splitbrain_core::plan::FencingDevice;
use splitbrain_core::{Body, Event, Guarantee, Name, Nanos, Verdict};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "stonith",
    about: "a leader that the fencing device reports as stopped does not write after its successor",
    applies: |header| header.plan.stonith.is_some(),
    new: || Box::<Stonith>::default(),
};

#[derive(Default)]
struct Stonith {
    /// Hosts that the device has reported as stopped, until they are released again.
    fenced: BTreeMap<Name, Confirmation>,
    /// Newest released leader, and the event of its release.
    released: Option<(Name, Position)>,
    is_device_used: bool,
    stopped: u64,
    failed: u64,
    falsely_confirmed: u64,
    longest_wait: Nanos,
    findings: Findings,
}

struct Confirmation {
    at: Position,
    is_false: bool,
    /// Host and event of the first write of a later leader.
    successor: Option<(Name, Position)>,
}

impl Stonith {
    fn apply_step(&mut self, host: Name, step: StonithStep, at: Position, state: &State) {
        match step {
            StonithStep::Requested => self.is_device_used |= state.is_faults_phase(),
            StonithStep::Failed => self.failed += 1,
            StonithStep::Stopped | StonithStep::FalselyConfirmed => {
                let is_false = step == StonithStep::FalselyConfirmed;
                self.falsely_confirmed += u64::from(is_false);
                self.stopped += u64::from(!is_false);
                self.fenced.insert(
                    host,
                    Confirmation {
                        at,
                        is_false,
                        successor: None,
                    },
                );
            }
            StonithStep::Released => {
                self.fenced.remove(&host);
                self.released = Some((host, at));
                if let Some(reign) = state.beliefs.reigns().iter().rfind(|reign| reign.host == host) {
                    self.longest_wait = self.longest_wait.max(at.time - reign.first_evidence.time);
                }
            }
        }
    }

    fn apply_write(&mut self, host: Name, write: Position) {
        if let Some((_, released)) = self.released.filter(|(leader, _)| *leader == host) {
            for confirmation in self
                .fenced
                .values_mut()
                .filter(|confirmation| confirmation.at < released)
            {
                confirmation.successor.get_or_insert((host, write));
            }
        }
        let Some(&Confirmation {
            at,
            is_false,
            successor: Some((new, first)),
        }) = self.fenced.get(&host)
        else {
            return;
        };
        self.fenced.remove(&host);
        let story = vec![
            format!("The fencing device confirmed that {host} was stopped (#{}).", at.index),
            format!(
                "The storage accepted a write of the new leader {new} (#{}).",
                first.index
            ),
            format!(
                "Later, the storage accepted a stale write of {host} (#{}).",
                write.index
            ),
        ];
        let title = match is_false {
            true => format!("stale write of {host} after a false confirmation of the fencing device"),
            false => format!("a delayed write of {host} arrived after STONITH had stopped this host"),
        };
        self.findings.add_anomaly(anomaly(
            Guarantee::NoDamage,
            title,
            story,
            &[at, first, write],
            &[host, new],
        ));
    }
}

impl Checker for Stonith {
    fn process_event(&mut self, event: &Event, state: &State) {
        match event.body {
            Body::Stonith { host, step, .. } => self.apply_step(host, step, event.position(), state),
            Body::Stored { by, .. } => self.apply_write(by, event.position()),
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if state.header.plan.stonith != Some(FencingDevice::Reliable)
            && !self.is_device_used
            && self.findings.is_empty()
        {
            let why = "the faulty fencing device received no request: add pauses or partitions of the leader";
            return Verdict::unknown(CHECKER.name, why.to_string());
        }
        let summary = format!(
            "{} stopped, {}, {}; released leaders waited for up to {}",
            count(self.stopped, "old leader", "old leaders"),
            count(self.failed, "failed request", "failed requests"),
            count(self.falsely_confirmed, "false confirmation", "false confirmations"),
            self.longest_wait
        );
        let mut verdict = self.findings.verdict(CHECKER.name, state, summary);
        verdict.measurements = vec![
            figure("hosts stopped", self.stopped as f64, ""),
            figure("longest wait", self.longest_wait.as_secs_f64(), "s"),
        ];
        verdict
    }
}
