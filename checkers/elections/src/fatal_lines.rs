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
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::fatal_lines::{has_fatal_level, signature};
use splitbrain_core::{Anomaly, Body, Environment, Event, Guarantee, Name, Nanos, Verdict};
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
struct FatalLines(Vec<Line>);

struct Line {
    at: Position,
    host: Name,
    text: String,
}

impl Line {
    /// Returns `true` for the line with which a program exits on purpose after the loss of its leadership.
    fn announces_step_down(&self, state: &State) -> bool {
        let is_near =
            |(host, time): &(Name, Nanos)| *host == self.host && time.0.abs_diff(self.at.time.0) <= LAST_WORDS.0;
        has_fatal_level(&self.text) && state.step_downs.exits.iter().any(is_near)
    }
}

/// Describes the lines of one signature.
fn describe(lines: &[&Line], state: &State) -> Anomaly {
    let Line { at, host, text } = lines[0];
    let hosts: BTreeSet<_> = lines.iter().map(|line| line.host).collect();
    let hosts: Vec<_> = hosts.into_iter().collect();
    let mut story = vec![format!("{host} logged (#{}): {text}", at.index)];
    if lines.len() > 1 {
        let hosts = count(hosts.len() as u64, "host", "hosts");
        story.push(format!("{} lines of {hosts} have the same signature.", lines.len()));
    }
    let title = format!("{host} logged a fatal line: {text:.120}");
    fact(Guarantee::FatalLines, title, story, &[*at], &hosts).judge(state)
}

impl Checker for FatalLines {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if let Body::Fatal { host, ref line } = event.body
            && !state.expected_exits.contains(host)
        {
            self.0.push(Line {
                at: event.position(),
                host,
                text: line.clone(),
            });
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut by_signature = BTreeMap::<_, Vec<_>>::new();
        for line in self.0.iter().filter(|line| !line.announces_step_down(state)) {
            by_signature.entry(signature(&line.text)).or_default().push(line);
        }
        let first_fault = state.fault_log.faults().iter().find(|fault| fault.id.is_some());
        let setup_end = state.phases.get(&RunPhase::Faults).map(|at| at.time);
        let fault_free_until = first_fault.map(|fault| fault.from).or(setup_end);
        let is_promised = state.promise_for(Guarantee::FatalLines).is_some();
        let is_note = |lines: &&Vec<&Line>| !is_promised && Some(lines[0].at.time) < fault_free_until;
        let (notes, groups): (Vec<_>, Vec<_>) = by_signature.values().partition(is_note);
        let mut summary = match (groups.len(), notes.len()) {
            (0, 0) => "no log has a fatal line".to_string(),
            (0, _) => "no fault caused a new fatal line".to_string(),
            (n, _) => format!("fatal lines with {}", count(n as u64, "signature", "signatures")),
        };
        if let Some(Line { host, text, .. }) = notes.iter().map(|lines| lines[0]).min_by_key(|line| line.at) {
            let signatures = count(notes.len() as u64, "signature", "signatures");
            summary +=
                &format!("; note: {signatures} occurred before the first fault, such as '{text:.120}' on {host}");
        }
        let anomalies = groups.into_iter().map(|lines| describe(lines, state));
        Verdict::new(CHECKER.name, summary, anomalies.collect())
    }
}
