//! Checks that the table `observe` fits the program, so that the other verdicts rest on real signals.
//!
//! A pattern that never matches looks like a program that never leads, never works or never steps down. The verdict is
//! therefore unknown if:
//!
//! - no replica has shown the signal of a leader;
//! - the plan has the key `work`, and no line has matched it;
//! - the plan has the key `writes`, and they are missing or incomplete ([`crate::write_log`]);
//! - journald has dropped lines;
//! - a line has contradicted patterns that `init` has guessed;
//! - two replicas seemed to lead at once, but no replica has ever shown that it does not lead. In this case, the
//!   anomalies that depend on a missing step-down are only hazards. This doubt ends if work or effects prove that
//!   both replicas acted as leaders.
//!
//! The summary quotes the most similar lines that the program has written. The checker never reports a violation.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::state::State;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::deploy::{Observe, SignalKey};
use splitbrain_core::event::RunPhase;
use splitbrain_core::machines::LINES_DROPPED_LINE;
use splitbrain_core::{Body, Event, Name, Verdict};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "signals",
    about: "the patterns and conditions of the plan match what an unmodified program shows",
    applies: |_| true,
    new: || Box::<Signals>::default(),
};

const QUOTED_LINES: usize = 3;

#[derive(Default)]
struct Signals {
    /// Whether the load has succeeded.
    is_served: bool,
    matched: BTreeSet<SignalKey>,
    /// A host whose log is incomplete.
    with_dropped_lines: Option<Name>,
    /// Whether a process ended in the setup phase. The checker `coverage` then names the cause.
    has_failed_to_start: bool,
    /// For each key, the most similar line of each shape. Lines have the same shape if their letters are equal.
    nearest: BTreeMap<SignalKey, BTreeMap<String, (Reverse<u8>, String)>>,
}

impl Signals {
    fn quote(&self, key: SignalKey) -> Option<String> {
        let mut lines: Vec<_> = self.nearest.get(&key)?.values().collect();
        lines.sort();
        let quoted = lines.iter().take(QUOTED_LINES).map(|(_, line)| format!("'{line}'"));
        Some(quoted.collect::<Vec<_>>().join(", "))
    }

    fn unmatched_line(&self, key: SignalKey, name: &str, pattern: &str, observe: &Observe) -> String {
        let found = match (self.quote(key), &observe.log) {
            (Some(lines), _) => format!("the nearest lines are {lines}"),
            (None, _) if !self.matched.is_empty() => "the program wrote no other line".to_string(),
            (None, Some(file)) => format!("the program wrote no other line to {file}"),
            (None, None) => "the program wrote no other line: if it logs to a file, set the key log".to_string(),
        };
        format!("no line matched {name} = '{pattern}'; {found}")
    }

    fn problem(&self, observe: &Observe, state: &State) -> Option<String> {
        let unmatched = |key, pattern: &Option<String>| {
            let pattern = pattern.as_ref()?;
            (!self.matched.contains(&key)).then(|| self.unmatched_line(key, key.name(), pattern, observe))
        };
        if state.activity.jobs.as_ref().is_some_and(|jobs| jobs.starts.is_empty())
            && let Some(job) = &observe.job
        {
            // Without the key `work`, the observer reports the lines that resemble `job` in its place.
            return Some(self.unmatched_line(SignalKey::Work, "job", job, observe));
        }
        if let Some((host, line)) = &state.step_downs.contradiction {
            return Some(format!(
                "the line '{line}' of {host} contradicts the guessed patterns elected and deposed"
            ));
        }
        if observe.is_sampled() && !self.matched.contains(&SignalKey::Leader) {
            let found = self.quote(SignalKey::Leader);
            let found = found.unwrap_or_else(|| "nothing, because no status was read".into());
            return Some(format!("no status showed a leader; the observers found {found}"));
        }
        let missing_line = unmatched(SignalKey::Elected, &observe.elected);
        let missing_line = missing_line.or_else(|| unmatched(SignalKey::Work, &observe.work));
        if missing_line.is_some() || !state.step_downs.is_missing || !has_overlap(state) || is_overlap_proven(state) {
            return missing_line;
        }
        let cause = match unmatched(SignalKey::Deposed, &observe.deposed) {
            Some(cause) => cause,
            None if observe.is_sampled() => "the condition leader held in every status".to_string(),
            None => {
                let lines = self.quote(SignalKey::Deposed);
                let lines = lines.map_or(String::new(), |lines| format!("; the nearest lines are {lines}"));
                format!("the plan has no pattern deposed{lines}")
            }
        };
        let proof = match state.sources.work {
            None => "; a pattern for work could prove it",
            Some(_) => "",
        };
        Some(format!("two replicas seemed to lead at once, but {cause}{proof}"))
    }
}

/// Returns `true` if a host answered as the leader after another host was elected, and no work confirms this.
fn has_overlap(state: &State) -> bool {
    if state.sources.holders > 1 {
        let reigns = state.beliefs.reigns();
        return (0..reigns.len()).any(|new| {
            let still_leads = |old: &&ReignInterval| old.definitely_led_until() > reigns[new].first_evidence;
            reigns[..new].iter().filter(still_leads).count() >= state.sources.holders
        });
    }
    state.beliefs.reigns().windows(2).any(|pair| {
        let elections = [pair[0].first_evidence, pair[1].first_evidence];
        pair[0].host != pair[1].host
            && pair[0].definitely_led_until() > elections[1]
            && !state.strong_evidence.confirmed_overlaps.contains(&elections)
    })
}

fn is_overlap_proven(state: &State) -> bool {
    !state.strong_evidence.active_rivals.is_empty()
}

impl Checker for Signals {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        let is_setup = state.phases.keys().eq([&RunPhase::Setup]);
        self.has_failed_to_start |= is_setup && matches!(event.body, Body::Exited { .. });
        self.is_served |= matches!(&event.body, Body::Load { error: None, .. });
        if let Body::Unread(host, traffic) = &event.body
            && traffic.why == LINES_DROPPED_LINE
        {
            self.with_dropped_lines = Some(*host);
        }
        let Body::Pattern {
            key, line, similarity, ..
        } = &event.body
        else {
            return;
        };
        match similarity {
            None => drop(self.matched.insert(*key)),
            Some(similarity) => {
                let shape = line.chars().filter(|c| c.is_alphabetic()).collect();
                let lines = self.nearest.entry(*key).or_default();
                lines.entry(shape).or_insert((Reverse(*similarity), line.clone()));
            }
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let observe = state.header.plan.deploy.judged_signal().expect("the checker applies");
        if self.has_failed_to_start {
            return Verdict::not_applicable(CHECKER.name, "a process failed to start");
        } else if state.header.plan.deploy.load.is_some() && !self.is_served && state.abort_reason.is_some() {
            return Verdict::not_applicable(CHECKER.name, "the load never succeeded");
        }
        if let Some(host) = self.with_dropped_lines {
            let why = format!("journald has dropped lines of {host}: set LogRateLimitIntervalSec=0 in its unit");
            return Verdict::unknown(CHECKER.name, why);
        }
        if let Some(problem) = self.problem(observe, state) {
            if let Some(causes) = &state.unreachable {
                return Verdict::unknown(CHECKER.name, format!("{causes}, and {problem}"));
            }
            let remedy = "correct the table observe; the folder logs of the run has the whole output";
            return Verdict::unknown(CHECKER.name, format!("{problem}: {remedy}"));
        }
        if let Some(problem) = state.writes.problem(&state.header, &state.fault_log) {
            return Verdict::unknown(CHECKER.name, problem);
        }
        let summary = match (&observe.deposed, self.matched.contains(&SignalKey::Deposed)) {
            _ if state.step_downs.is_missing && is_overlap_proven(state) => {
                "no leader showed a step-down, and two replicas acted as leaders at once"
            }
            (Some(_), false) => "the program showed its leader; no leader logged a step-down",
            _ if state.sources.turn.is_some() => "the program showed its turns",
            _ if state.sources.leader.is_none() => "the program showed its jobs",
            _ => "the program showed every signal of the plan",
        };
        let caveat = state.writes.caveats();
        Verdict::new(CHECKER.name, format!("{summary}{caveat}"), Vec::new())
    }
}
