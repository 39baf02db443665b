//! Tracks whether an observed program has shown how it steps down: with a log line, a status, or an exit.
use crate::active_faults::ActiveFaults;
use splitbrain_core::belief::{Beliefs, ReignEndReason};
use splitbrain_core::deploy::SignalKey;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::{Body, Event, Guarantee, Header, Name, Nanos};
use std::collections::BTreeSet;

/// Longest time between a fault or a step-down, and an exit that it explains.
const EXIT_WINDOW: Nanos = Nanos::secs(30);

/// What the history has shown so far about the way in which an observed program steps down.
#[derive(Default)]
pub(crate) struct StepDownEvidence {
    /// Whether the plan observes a program that has not shown any step-down yet.
    pub is_missing: bool,
    /// First line that has contradicted the guessed patterns of the plan, with its host.
    pub contradiction: Option<(Name, String)>,
    are_candidates_observed: bool,
    /// Whether the newest `exited` event belongs to a candidate that has ended itself because it lost the leadership.
    pub is_exit_a_step_down: bool,
    /// Host and time of each such exit.
    pub exits: Vec<(Name, Nanos)>,
    /// Hosts that have ended in this way, and have since started only while a fault was active. A program that exits
    /// without its lock exits again for as long as it cannot reach its server.
    outcasts: BTreeSet<Name>,
}

impl StepDownEvidence {
    pub fn new(header: &Header, sources: Sources) -> StepDownEvidence {
        let deploy = &header.plan.deploy;
        StepDownEvidence {
            is_missing: matches!(sources.claim, Some(Source::Elected | Source::Status)),
            contradiction: None,
            are_candidates_observed: deploy.candidate.observe.is_some(),
            ..StepDownEvidence::default()
        }
    }

    /// Call this method before `event` is applied to `beliefs` and `faults`.
    pub fn apply_event(&mut self, event: &Event, beliefs: &Beliefs, faults: &ActiveFaults) {
        match event.body {
            Body::Pattern {
                key: SignalKey::Deposed,
                similarity: None,
                ..
            } => self.is_missing = false,
            Body::Exited { host, crash, .. } if self.are_candidates_observed => {
                let is_recent = |time: Nanos| event.time <= time + EXIT_WINDOW;
                let is_disturbed =
                    !faults.now().is_empty() || faults.log.last_change.is_some_and(|at| is_recent(at.time));
                let reign = beliefs.reigns().iter().rev().find(|reign| reign.host == host);
                let reign = reign.filter(|reign| crash && reign.incarnation == beliefs.incarnation(host));
                self.is_exit_a_step_down = reign.is_some_and(|reign| match &reign.end {
                    None => is_disturbed,
                    Some((at, reason)) => *reason != ReignEndReason::Died && is_recent(at.time),
                });
                self.is_missing &= !self.is_exit_a_step_down;
                self.is_exit_a_step_down |= crash && self.outcasts.contains(&host);
                if self.is_exit_a_step_down {
                    self.exits.push((host, event.time));
                    self.outcasts.insert(host);
                }
            }
            Body::Started { host, .. } if !faults.now().has_injections() => drop(self.outcasts.remove(&host)),
            Body::Elected { host, .. } => drop(self.outcasts.remove(&host)),
            Body::Fault(_) if !faults.now().has_injections() => self.outcasts.clear(),
            _ => {
                if let Body::Contradicted { host, line } = &event.body {
                    self.contradiction.get_or_insert((*host, line.clone()));
                }
            }
        }
    }

    /// Returns `true` if a wrong pattern could explain an anomaly of `guarantee`.
    pub fn is_in_doubt(&self, guarantee: Guarantee) -> bool {
        use Guarantee::{Exclusion, FinalAgreement, Progress, Recovery, StepDown};
        match guarantee {
            Exclusion | FinalAgreement | StepDown => self.is_missing || self.contradiction.is_some(),
            Progress | Recovery => self.contradiction.is_some(),
            _ => false,
        }
    }
}
