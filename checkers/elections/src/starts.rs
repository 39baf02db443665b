//! Checks that each replica gets through its start, in a run with the shape `once`.
//!
//! A replica is *stuck* if its last process has not shown the end of its start by the end of the recovery phase. That
//! phase waits for it, until the bound or until the runner has given up its restarts.
//!
//! If no replica ever gets through its start, the pattern `started` may be wrong. Without a fault, the verdict is then
//! unknown.

use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::State;
use crate::table::Kind;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{Body, Event, Guarantee, Name, Verdict, name};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "each replica gets through its start",
    applies: |_| true,
    new: || Box::<Starts>::default(),
};

#[derive(Default)]
struct Starts {
    /// The last start of each replica that has not got through it.
    open: BTreeMap<Name, Position>,
    completed: u64,
}

impl Checker for Starts {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        let is_replica = |name: Name| {
            state
                .header
                .hosts
                .iter()
                .any(|host| host.name == name && host.accepts_operations)
        };
        match &event.body {
            &Body::Started { host, .. } if is_replica(host) => _ = self.open.insert(host, event.position()),
            Body::StartCompleted { host, .. } => {
                self.completed += u64::from(self.open.remove(host).is_some());
            }
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::Recovery, why);
        let [Some(healed), Some(end)] = [RunPhase::Recovery, RunPhase::Final].map(|phase| state.phases.get(&phase))
        else {
            return unknown("the run ended before the end of the recovery phase");
        };
        if self.open.is_empty() {
            let summary = format!(
                "each replica got through its start ({})",
                count(self.completed, "start", "starts")
            );
            return Verdict::new(CHECKER.name, summary, Vec::new());
        }
        let hosts: Vec<_> = self.open.keys().copied().collect();
        let bound = state.max_recovery_time().unwrap_or_default();
        let names = name::format_list(hosts.clone());
        let pattern = state.header.plan.deploy.judged_signal();
        let sign = match pattern.and_then(|signal| signal.started.as_ref()) {
            Some(pattern) => format!("logged no line that matches started = '{pattern}'"),
            None => "did not exit with 0".into(),
        };
        if self.completed == 0 && state.fault_log.faults().iter().all(|fault| fault.id.is_none()) {
            return unknown(&format!(
                "without a fault, {names} {sign} within {bound}: set started in the table observe to the line after \
                 the start, or increase the option recovery"
            ));
        } else if let Some(why) = state.abort_reason.as_ref() {
            return unknown(&format!(
                "{names} did not get through the start, but the run was aborted: {why}"
            ));
        }
        let title = match hosts.iter().all(|host| state.abandoned.contains_key(host)) {
            true => format!("{names} failed at each start after all faults were healed"),
            false => format!("{names} did not get through the start within {bound} after all faults were healed"),
        };
        let starts = self
            .open
            .iter()
            .map(|(host, at)| format!("{host} started (#{}), and {sign}.", at.index));
        let evidence: Vec<_> = self.open.values().copied().chain([*healed, *end]).collect();
        let found =
            fact(Guarantee::Recovery, title, starts.collect(), &evidence, &hosts).lasting(healed.time, end.time);
        // A scorecard has a run without faults, which shows a wrong pattern.
        let is_proven = self.completed > 0 || state.header.plan.awaits_takeover();
        let mut findings = Findings::default();
        findings.add(found.of_kind(if is_proven { Kind::StuckStart } else { Kind::UnseenStart }));
        findings.verdict(CHECKER.name, state, format!("{names} did not get through the start"))
    }
}
