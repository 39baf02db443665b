//! Reports crashes of the tested system, and checks that a crashed process can be restarted.
//!
//! It is a violation if a process keeps crashing on restart after all faults have been healed. Any other crash is
//! reported as a hazard, which is less severe than a violation. All crashes of one host are reported as one anomaly.
//!
//! A process may exit while its disk is full or its syncs fail. Such an exit is not an anomaly. Neither is the exit of
//! an observed candidate that has lost its leadership, which is how Kubernetes controllers step down, or
//! that of a program with the shape `once` after a fault. The checker `recovery` asks for its next start.
//!
//! The healing of a clock fault can restart a server. This restart is no part of the fault, so the crashes that it
//! causes on other hosts count only if the host then fails to restart.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses;
use crate::facts::fact;
use crate::findings::count;
use crate::state::State;
use crate::table::Kind;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Subject;
use splitbrain_core::sources::Cadence;
use splitbrain_core::{Action, Anomaly, Body, Event, FaultKind, Guarantee, Name, Nanos, Verdict};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Restart.name(),
    about: "no process crashes, and a crashed process runs again after a restart",
    applies: |_| true,
    new: || Box::<Restart>::default(),
};

#[derive(Default)]
struct Restart {
    crashes: BTreeMap<Name, Vec<Crash>>,
    /// Hosts that the healing of a clock fault has restarted, and the time until which others can crash because of it.
    healing: Option<(Vec<Name>, Nanos)>,
}

struct Crash {
    at: Position,
    /// The exit status and the last log lines.
    how: String,
    /// The line that names the error.
    error: Option<Box<str>>,
    /// Whether the status was 0.
    is_success: bool,
    /// Whether the restart that healed a clock fault can have caused it.
    follows_healing: bool,
}

impl Checker for Restart {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        match &event.body {
            Body::Heal(step) if step.kind == FaultKind::Clock && !matches!(step.action, Action::Clock { .. }) => {
                self.healing = Some((step.targets.clone(), event.time + excuses::notice_time(state)));
            }
            Body::Fault(_) => self.healing = None,
            _ => {}
        }
        if let Body::Exited {
            host,
            ref how,
            crash: true,
            success,
            ref error,
        } = event.body
            && !state.expected_exits.contains(host)
            && !state.step_downs.is_exit_a_step_down
            && (state.sources.cadence != Cadence::Once
                || state.fault_log.faults().iter().all(|fault| fault.id.is_none()))
        {
            let mut healing = self.healing.iter();
            self.crashes.entry(host).or_default().push(Crash {
                at: event.position(),
                how: how.clone(),
                error: error.clone(),
                is_success: success,
                follows_healing: healing.any(|(hosts, until)| !hosts.contains(&host) && event.time <= *until),
            });
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut uncounted = 0;
        self.crashes.retain(|host, crashes| {
            if !state.abandoned.contains_key(host) {
                uncounted += crashes.extract_if(.., |crash| crash.follows_healing).count() as u64;
            }
            !crashes.is_empty()
        });
        let mut summary = match self.crashes.values().map(Vec::len).sum::<usize>() {
            0 => "no process crashed".to_string(),
            n => format!(
                "{} on {}",
                count(n as u64, "crash", "crashes"),
                count(self.crashes.len() as u64, "host", "hosts")
            ),
        };
        if uncounted > 0 {
            let crashes = count(uncounted, "crash", "crashes");
            summary += &format!(", apart from {crashes} after the restart that healed a clock fault");
        }
        let anomalies = self
            .crashes
            .iter()
            .map(|(host, crashes)| describe(*host, crashes, state));
        Verdict::new(CHECKER.name, summary, anomalies.collect())
    }
}

fn describe(host: Name, crashes: &[Crash], state: &State) -> Anomaly {
    let first = &crashes[0];
    let last = &crashes[crashes.len() - 1];
    let mut story = vec![format!(
        "A process on {host} crashed (#{}): {}",
        first.at.index, first.how
    )];
    let mut evidence = vec![first.at, last.at];
    let mut title = format!("{host} crashed {}", count(crashes.len() as u64, "time", "times"));
    let mut kind = Kind::Crash;
    if let (Some(abandoned), Some(healed)) = (state.abandoned.get(&host), state.phases.get(&RunPhase::Recovery))
        && abandoned > healed
    {
        story.push(format!(
            "After all faults were healed, each restart failed (#{}).",
            abandoned.index
        ));
        evidence.push(*abandoned);
        title = format!("{host} crashed and failed to restart");
        kind = Kind::FailedRestart;
    }
    let is_fault_free = state
        .fault_log
        .faults()
        .iter()
        .all(|fault| fault.id.is_none() || fault.from > first.at.time);
    let is_program = state.header.plan.subject() == Subject::ObservedProgram;
    match is_program && is_fault_free && first.is_success {
        true => title = format!("{host} exited with 0: if the program is meant to end, set shape = \"once\""),
        false => title += &format!(": {:.160}", last.error.as_deref().unwrap_or(&last.how)),
    }
    if last.how != first.how {
        story.push(format!(
            "The last crash was different (#{}): {}",
            last.at.index, last.how
        ));
    }
    fact(Guarantee::Restart, title, story, &evidence, &[host])
        .of_kind(kind)
        .judge(state)
}
