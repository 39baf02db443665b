//! Decides when a run may skip idle time, and records how much it has skipped.
use super::Loop;
use splitbrain_core::event::RunPhase;
use splitbrain_core::speed::{Pacing, Speed};
use splitbrain_core::{Kind, Nanos, Plan, Process, UnsolicitedEvent};

pub(super) struct Pace {
    pacing: Pacing,
    /// Time of the faults phase before which the run has real speed.
    after: Option<Nanos>,
    /// Time of the faults phase at which this real speed begins.
    before: Option<Nanos>,
    faults_start: Option<Nanos>,
    /// The skipped time that the loop has accounted for.
    skipped: Nanos,
}

impl Pace {
    pub fn new(pacing: Pacing, plan: &Plan) -> Pace {
        Pace {
            pacing,
            after: plan.speed_after,
            before: plan.speed_before,
            faults_start: None,
            skipped: Nanos::ZERO,
        }
    }

    /// Returns `true` if time may jump up to `until`.
    fn allows_jumps(&self, now: Nanos, until: Nanos) -> bool {
        self.after.is_none_or(|after| {
            self.faults_start
                .is_some_and(|start| now >= start + after || self.before.is_some_and(|before| until <= start + before))
        })
    }
}

impl Loop<'_> {
    /// Tells the world whether it may skip the wait from `now` to `until`.
    pub(super) fn prepare_wait(&mut self, now: Nanos, until: Nanos) {
        if let Some(pace) = &self.pace {
            self.input.world.allow_jumps(pace.allows_jumps(now, until));
        }
    }

    /// Keeps the time that a wait has skipped out of the limits that count real time.
    pub(super) fn end_wait(&mut self) {
        let Some(pace) = &mut self.pace else { return };
        let skipped = self.input.world.skipped();
        let jumped = skipped - std::mem::replace(&mut pace.skipped, skipped);
        self.last_tick += jumped;
        for (step, due) in self.active_faults.values_mut() {
            // The verification of a termination tells when the program has exited.
            if !matches!(step.action, splitbrain_core::Action::Terminate { .. }) {
                *due += jumped;
            }
        }
    }

    /// Records the skipped time before a phase begins.
    pub(super) fn record_speed(&mut self, next: RunPhase, now: Nanos) {
        let Some(pace) = &mut self.pace else { return };
        pace.faults_start = pace.faults_start.or((next == RunPhase::Faults).then_some(now));
        if let (RunPhase::Faults | RunPhase::End, Some(report)) = (next, self.input.world.speed_report()) {
            let body = UnsolicitedEvent::Speed(Box::new(report)).into_body(self.input.hosts[0].name);
            self.record(now, Process::Control, Kind::Info, body, None);
        }
    }

    /// Returns the longest wait for an event. It is far from a stall, or a wait that is mostly skipped.
    pub(super) fn max_wait(&self) -> Nanos {
        if self.calendar.as_ref().is_some_and(|calendar| calendar.may_skip()) {
            return super::calendar::INTERVAL;
        }
        let usual = Nanos(self.heartbeat.0 / 3).clamp(super::MAX_WAIT, super::MAX_WAIT * 3);
        let skipping = self.pace.as_ref().filter(|pace| pace.pacing.speed != Speed::REAL);
        skipping.map_or(usual, |pace| usual.max(pace.pacing.slack()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::Environment;

    #[test]
    fn the_keys_of_the_plan_mark_a_time_with_real_speed() {
        let at = Nanos::secs;
        let mut plan = Plan::new("raft", Environment::Local);
        plan.speed_before = Some(at(300));
        plan.speed_after = Some(at(400));
        let pacing = Pacing {
            speed: Speed::Auto,
            timeout: at(30),
            start: None,
        };
        let mut pace = Pace::new(pacing, &plan);
        assert!(!pace.allows_jumps(at(1), at(2)));
        pace.faults_start = Some(at(10));
        let allowed = [11, 310, 409, 410].map(|now| pace.allows_jumps(at(now), at(now + 1)));
        assert_eq!(allowed, [true, false, false, true]);
    }
}
