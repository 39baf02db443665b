//! Holds the episodes in `await-verdict` back until the phase extender admits them.
use super::Loop;
use splitbrain_core::event::RunPhase;
use splitbrain_core::generator::Admission;
use splitbrain_core::{Nanos, Plan};
use std::collections::BTreeSet;

pub(super) struct EpisodeGate {
    /// The episodes that still need their admission.
    held: BTreeSet<u32>,
    /// Time since which the first of them waits for nothing else.
    recovered: Option<Nanos>,
}

impl EpisodeGate {
    pub fn of(plan: &Plan) -> EpisodeGate {
        EpisodeGate {
            held: plan.await_verdict.iter().copied().collect(),
            recovered: None,
        }
    }

    fn last_admitted(&self) -> u32 {
        self.held.first().map_or(u32::MAX, |first| first.saturating_sub(1))
    }
}

impl Loop<'_> {
    /// Admits the next episode when it is due, or ends the faults phase. With a schedule, the ticks admit the episodes.
    #[inline]
    pub(super) fn advance_episodes(&mut self, now: Nanos) {
        if self.episode_gate.held.is_empty() || self.phase() != RunPhase::Faults || self.calendar.is_some() {
            return;
        }
        let gate = &mut self.episode_gate;
        let Some(extender) = &mut self.phase_extender else {
            return;
        };
        let Some(next) = self.input.nemesis.admit_episodes(gate.last_admitted()) else {
            return;
        };
        match extender.admit_episode(*gate.recovered.get_or_insert(now), now) {
            Admission::Later => {}
            Admission::Now => {
                gate.held.retain(|number| *number > next);
                gate.recovered = None;
                self.input.nemesis.admit_episodes(gate.last_admitted());
            }
            Admission::Never => self.enter(RunPhase::Heal),
        }
    }
}
