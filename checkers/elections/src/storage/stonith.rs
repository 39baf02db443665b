//! Checks that an old leader does not write after its successor. Also measures how long new leaders wait until STONITH
//! *releases* them, that is, allows them to write.
//!
//! A host must stop writing once the fencing device reports it as stopped. If this host still writes after the new
//! leader has written, the checker reports an anomaly. The checker `no-damage` reports the damaged data. The `stonith`
//! checker reports the cause of the damage. It also works for systems without fencing tokens.
//!
//! The verdict is unknown if the final leader was never allowed to write. The verdict is also unknown if the run was
//! meant to test a faulty fencing device, but never used the device during the `faults` phase.
use super::log::{Log, Write};
use crate::checker::{Checker, CheckerInfo};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use crate::story::{sentence, tell};
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::{Position, StonithStep};
use splitbrain_core::plan::FencingDevice;
use splitbrain_core::{Body, Event, Guarantee, Name, Nanos, SmallMap, Verdict};
use std::collections::BTreeMap;

pub(crate) const STONITH: CheckerInfo = CheckerInfo {
    name: "stonith",
    about: "a leader that the fencing device reports as stopped does not write after its successor",
    applies: |header| header.plan.stonith.is_some(),
    new: || Box::<Stonith>::default(),
};

#[derive(Default)]
struct Stonith {
    log: Log,
    /// Hosts that the fencing device has reported as stopped. A host is removed when it is allowed to write again.
    fenced: SmallMap<Name, Confirmation>,
    /// Latest leader to receive permission to write, and the position of that event in the history.
    released: Option<(Name, Position)>,
    is_device_used: bool,
    stopped: u64,
    failed: u64,
    falsely_confirmed: u64,
    /// Time at which each leader was allowed to write. The key is an index into `Beliefs::reigns`, the list of
    /// leadership periods.
    releases: BTreeMap<usize, Nanos>,
    findings: Findings,
}

struct Confirmation {
    at: Position,
    is_false: bool,
    /// First write of a later leader.
    successor: Option<Write>,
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
                let reign = state.beliefs.reigns().iter().rposition(|reign| reign.host == host);
                self.releases.extend(reign.map(|index| (index, at.time)));
            }
        }
    }

    /// Returns the longest time that a new leader waited for the permission to write.
    fn longest_wait(&self, state: &State) -> Nanos {
        let waits = state.beliefs.reigns().iter().enumerate().map(|(index, reign)| {
            let end = self.releases.get(&index).copied();
            end.unwrap_or(reign.definitely_led_until().time) - reign.first_evidence.time
        });
        waits.max().unwrap_or_default()
    }

    fn unknown_reason(&self, state: &State) -> Option<String> {
        if state.header.plan.stonith != Some(FencingDevice::Reliable) && !self.is_device_used {
            return Some(
                "the faulty fencing device received no request, because no other host replaced a running leader".into(),
            );
        }
        match state.final_agreement() {
            Agreement::Agreed(leader, _) if self.released.is_none_or(|(host, _)| host != leader.host) => {
                Some(format!("the final leader {} was not released", leader.host))
            }
            _ => None,
        }
    }

    fn apply_write(&mut self, write: Write) {
        let host = write.by;
        if let Some((leader, released)) = self.released
            && leader == host
        {
            for confirmation in self
                .fenced
                .values_mut()
                .filter(|confirmation| confirmation.at < released)
            {
                confirmation.successor.get_or_insert(write);
            }
        }
        // A host that was not stopped can win a later election. Its writes are then not stale.
        if let Some(&Confirmation {
            at,
            is_false,
            successor: Some(successor),
        }) = self.fenced.get(&host)
            && write.token <= successor.token
        {
            self.fenced.remove(&host);
            let title = match is_false {
                true => format!("stale write of {host} after a false confirmation of the fencing device"),
                false => format!("a delayed write of {host} arrived after STONITH had stopped this host"),
            };
            let stopped = sentence(
                at,
                host,
                format!("The fencing device confirmed that {host} was stopped"),
            );
            let story = [stopped, successor.accepted(), write.accepted()];
            self.findings.add(tell(Guarantee::NoDamage, title, story));
        }
    }
}

impl Checker for Stonith {
    fn process_event(&mut self, event: &Event, state: &State) {
        if let Some(write) = self.log.read(event, state) {
            self.apply_write(write);
        } else if let Body::Stonith { host, step, .. } = event.body {
            self.apply_step(host, step, event.position(), state);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.findings.is_empty()
            && let Some(why) = self.unknown_reason(state)
        {
            return Verdict::unknown(STONITH.name, why);
        }
        let longest_wait = self.longest_wait(state);
        let summary = format!(
            "{} stopped, {}, {}; new leaders waited for up to {longest_wait}",
            count(self.stopped, "old leader", "old leaders"),
            count(self.failed, "failed request", "failed requests"),
            count(self.falsely_confirmed, "false confirmation", "false confirmations"),
        );
        let mut verdict = self.findings.verdict(STONITH.name, state, summary);
        verdict.measurements = vec![
            figure("hosts stopped", self.stopped as f64, ""),
            figure("longest wait", longest_wait.as_secs_f64(), "s"),
        ];
        verdict
    }
}
