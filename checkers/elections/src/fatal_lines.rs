//! Reports panics, failed assertions, sanitizer reports and fatal lines in the logs, one anomaly for each signature.
//!
//! The line of a process that may exit, for example because its disk is full, is not an anomaly. Neither is a line
//! of the level fatal with which a program steps down. The result is a hazard, unless the plan promises `fatal-lines`.
//! Without this promise, a signature that occurs before the first fault is only a note in the summary, because the
//! program writes it anyway. In a run without faults, this holds for the lines of the setup phase.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::count;
use crate::state::State;
use splitbrain_core::disk::ExpectedExits;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::fatal_lines::{has_fatal_level, signature};
use splitbrain_core::{Body, Environment, Event, Guarantee, Name, Nanos, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::FatalLines.name(),
    about: "no log has a panic, a failed assertion, a sanitizer report or a fatal line",
    // Release 0.2.0 recorded neither its build nor such lines.
    applies: |header| header.harness.is_some() && header.plan.environment != Environment::Sim,
    new: || Box::<FatalLines>::default(),
};

/// Longest time between the last line of a process and the event of its exit.
const LAST_WORDS: Nanos = Nanos::secs(3);

#[derive(Default)]
struct FatalLines {
    expected_exits: ExpectedExits,
    lines: Vec<(Position, Name, String)>,
}

struct Group {
    first: (Position, Name, String),
    hosts: BTreeSet<Name>,
    lines: u64,
}

/// Returns `true` for the line with which a program exits on purpose after the loss of its leadership.
fn announces_step_down((at, host, line): &(Position, Name, String), state: &State) -> bool {
    let is_near = |(exited, time): &(Name, Nanos)| exited == host && time.0.abs_diff(at.time.0) <= LAST_WORDS.0;
    has_fatal_level(line) && state.step_downs.exits.iter().any(is_near)
}

impl Checker for FatalLines {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        self.expected_exits.apply_event(event);
        if let Body::Fatal { host, line } = &event.body
            && !self.expected_exits.contains(*host)
        {
            self.lines.push((event.position(), *host, line.clone()));
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut all = BTreeMap::new();
        for first in self.lines.iter().filter(|line| !announces_step_down(line, state)) {
            let group = all.entry(signature(&first.2)).or_insert_with(|| Group {
                first: first.clone(),
                hosts: BTreeSet::new(),
                lines: 0,
            });
            group.hosts.insert(first.1);
            group.lines += 1;
        }
        let describe = |group: &Group| {
            let (at, host, line) = &group.first;
            let hosts: Vec<_> = group.hosts.iter().copied().collect();
            let mut story = vec![format!("{host} logged (#{}): {line}", at.index)];
            if group.lines > 1 {
                let hosts = count(hosts.len() as u64, "host", "hosts");
                story.push(format!("{} lines of {hosts} have the same signature.", group.lines));
            }
            let title = format!("{host} logged a fatal line: {line:.120}");
            fact(Guarantee::FatalLines, title, story, &[*at], &hosts).judge(state)
        };
        let first_fault = state.fault_log.faults().iter().find(|fault| fault.id.is_some());
        let setup_end = state.phases.get(&RunPhase::Faults).map(|at| at.time);
        let fault_free_until = first_fault
            .map(|fault| fault.from)
            .or(setup_end)
            .filter(|_| state.promise_for(Guarantee::FatalLines).is_none());
        let (notes, groups): (Vec<&Group>, Vec<&Group>) = all
            .values()
            .partition(|group| Some(group.first.0.time) < fault_free_until);
        let mut summary = match (groups.len(), notes.len()) {
            (0, 0) => "no log has a fatal line".to_string(),
            (0, _) => "no fault caused a new fatal line".to_string(),
            (n, _) => format!("fatal lines with {}", count(n as u64, "signature", "signatures")),
        };
        if let Some((_, host, line)) = notes.iter().map(|group| &group.first).min() {
            let signatures = count(notes.len() as u64, "signature", "signatures");
            summary +=
                &format!("; note: {signatures} occurred before the first fault, such as '{line:.120}' on {host}");
        }
        Verdict::new(CHECKER.name, summary, groups.into_iter().map(describe).collect())
    }
}
