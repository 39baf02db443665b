//! Decides when each phase of a run ends.
use super::Loop;
use splitbrain_core::Nanos;
use splitbrain_core::event::RunPhase;
use splitbrain_core::replicas::REVISION_CONVERGENCE_TIMEOUT;
use splitbrain_core::sources::{Cadence, Source};
use splitbrain_core::world::START_WAIT_FACTOR;

/// Real time for an action that the environment has begun. The environment has its own limits, and notices a lost host.
const MAX_ACTION_WAIT: Nanos = Nanos::secs(90);
/// Time between two rounds of questions in the final phase.
const FINAL_ROUND_GAP: Nanos = Nanos::millis(200);

impl Loop<'_> {
    #[inline]
    pub(super) fn phase_end(&self) -> Nanos {
        let began = self.state.view.phase_start + self.phase_extension;
        match self.phase() {
            RunPhase::Setup => began + self.input.limits.setup_timeout + self.setup_extension,
            RunPhase::Faults => began + self.input.limits.time_limit,
            // The reset of a machine can take longer than these phases.
            RunPhase::Heal | RunPhase::Recovery if self.stonith.is_stopping_host() => Nanos::MAX,
            RunPhase::Heal => began + self.heal_timeout(),
            RunPhase::Recovery => began + self.input.limits.recovery_timeout,
            RunPhase::Final if self.is_finished() => began + self.input.limits.operation_timeout * 2,
            RunPhase::Final => began + REVISION_CONVERGENCE_TIMEOUT + self.input.workload.extra_final_time(),
            RunPhase::End => Nanos::MAX,
        }
    }

    fn heal_timeout(&self) -> Nanos {
        let is_acting = !self.state.actions.is_empty();
        self.input
            .limits
            .heal_timeout
            .max(MAX_ACTION_WAIT * u64::from(is_acting))
    }

    fn is_finished(&self) -> bool {
        self.generators_done && self.restarts.are_finished(self.last_tick)
    }

    pub(super) fn has_first_leader(&self) -> bool {
        let sources = self.state.holders.sources();
        // A candidate of the protocol can report only the reigns of its keys.
        let has_leader = self.state.view.has_leader() || (sources.has_keys && self.state.holders.elections() > 0);
        (has_leader || sources.cadence == Cadence::Once) && self.requests.load_failure().is_none()
    }

    /// Explains why the setup phase has timed out.
    fn setup_failure(&self) -> String {
        let unready = self.state.hosts_not_ready();
        let limit = match (self.input.limits.setup_timeout, self.setup_extension) {
            (limit, Nanos::ZERO) => limit.to_string(),
            (limit, more) => format!("{limit} and a further {more}"),
        };
        if !unready.is_empty() {
            let mut obstacles = self.input.world.start_obstacles();
            // The hosts that can lead wait for the servers, so the obstacle of a server is the cause of theirs.
            obstacles.sort_by_key(|(host, _)| unready.contains(host));
            let cause = obstacles.first().map(|(host, why)| format!("; on {host}, {why}"));
            return format!(
                "not ready within {limit} of the start: {unready:?}{}",
                cause.unwrap_or_default()
            );
        }
        if let Some(why) = self.requests.load_failure() {
            return format!(
                "the command load never succeeded within {limit} ({why}): correct it, and check that the program \
                 listens on the address of its host"
            );
        }
        let sources = self.state.holders.sources();
        match self.state.hosts_without_status().join(", ").as_str() {
            "" if sources.reign == Some(Source::Write) => {
                format!("no request that matches writes was accepted within {limit}")
            }
            "" if sources.turn.is_some() => {
                format!("no turn took place within {limit}: for rare turns, set period in [deploy]")
            }
            "" if sources.leader.is_none() => {
                format!(
                    "no job ran within {limit}: for rare jobs, set schedule in [deploy], or increase the option \
                     recovery"
                )
            }
            "" => format!("no leader was elected within {limit}, although there was no fault"),
            silent => format!(
                "no status was read from {silent} within {limit}; the source of the status is {}",
                self.input.belief_source
            ),
        }
    }

    /// Gives a start that advances more time. Returns `false` if it gets none.
    fn extend_setup(&mut self) -> bool {
        let limit = self.input.limits.setup_timeout;
        let step = Nanos(limit.0 / 3);
        let most = limit * u64::from(START_WAIT_FACTOR - 1);
        let is_granted = self.setup_extension + step <= most && self.input.world.is_start_advancing(step);
        if is_granted {
            self.setup_extension += step;
        }
        is_granted
    }

    /// Enters `next`, unless the phase extender prolongs the current phase. Returns `true` if the phase has changed.
    fn enter_unless_prolonged(&mut self, next: RunPhase, now: Nanos) -> bool {
        self.is_prolonged = self
            .phase_extender
            .as_mut()
            .is_some_and(|phase_extender| phase_extender.prolongs_phase(now));
        self.is_prolonged |= self
            .revocations
            .as_mut()
            .is_some_and(|revocations| revocations.prolongs_setup(now, &self.state.view));
        self.is_prolonged = self.is_prolonged
            || self
                .calendar
                .as_mut()
                .is_some_and(|calendar| calendar.prolongs_recovery(now));
        self.is_prolonged = self.is_prolonged || self.awaits_invariants(next, now);
        if !self.is_prolonged {
            self.enter(next);
        }
        self.phase() == next
    }

    /// Ends the run, or asks the hosts again. Answers from the middle of an election would leave it without a verdict.
    fn end_unless_in_election(&mut self, now: Nanos) {
        if now < self.recovery_deadline && self.state.is_in_election() {
            self.phase_extension = now - self.state.view.phase_start;
            self.input.workload.observe_again(now + FINAL_ROUND_GAP);
        } else {
            self.enter(RunPhase::End);
        }
    }

    /// Starts the next phase if the current phase has ended.
    pub(super) fn advance(&mut self, now: Nanos) -> bool {
        let is_ending = self.failure.is_some() || self.interrupted;
        if (RunPhase::Heal..RunPhase::End).contains(&self.phase()) && !is_ending && self.input.world.is_start_delayed()
        {
            // The time limit of the phase counts from the end of the delay.
            self.phase_extension = now - self.state.view.phase_start;
            return false;
        }
        if self.state.holders.has_too_many_keys() && !is_ending {
            self.fail(splitbrain_core::sources::too_many_keys());
            return true;
        }
        if !is_ending && self.calendar.as_ref().is_some_and(|calendar| calendar.is_under_way()) {
            self.is_prolonged = true;
            return false;
        }
        let over = now >= self.phase_end();
        let is_idle = || self.is_finished() && self.state.actions.is_empty();
        let is_served = || {
            let since = self.state.view.phase_start;
            self.input.workload.is_served_without_leader(since) || self.input.nemesis.is_served_without_leader(since)
        };
        match self.phase() {
            RunPhase::Setup if (self.has_first_leader() || is_served()) && self.state.hosts_not_ready().is_empty() => {
                return self.enter_unless_prolonged(RunPhase::Faults, now);
            }
            RunPhase::Setup if self.requests.is_checking(now) => return false,
            RunPhase::Setup if over => {
                if self.extend_setup() {
                    return false;
                }
                let failure = self.setup_failure();
                let causes = self.input.world.unreachable_endpoints();
                // The check is no stall of the control process.
                self.last_tick = self.input.world.now();
                self.fail_with(failure, (!causes.is_empty()).then(|| causes.join(", ").into()))
            }
            RunPhase::Faults if over || (self.nemesis_done && self.input.nemesis.ends_faults_phase()) => {
                self.enter(RunPhase::Heal)
            }
            _ if self.stonith.is_stopping_host() => return false,
            RunPhase::Heal if self.nemesis_done && self.state.actions.is_empty() => {
                let cut_short = self.failure.is_some() || self.interrupted;
                self.enter(if cut_short { RunPhase::End } else { RunPhase::Recovery });
            }
            RunPhase::Heal if over => {
                let step = self.reconfiguration.as_ref();
                self.fail(format!(
                    "faults still open {timeout} after the last step of the healing{reason}",
                    reason = step.map_or(String::new(), |step| format!(": {}", step.describe())),
                    timeout = self.heal_timeout()
                ));
                self.enter(RunPhase::End);
            }
            RunPhase::Recovery | RunPhase::Final if self.failure.is_some() || self.interrupted => {
                self.enter(RunPhase::End)
            }
            RunPhase::Recovery if over => match self.checks.find_unresponsive(&self.state.view) {
                Some(why) => self.fail(why),
                None => return self.enter_unless_prolonged(RunPhase::Final, now),
            },
            RunPhase::Recovery if self.stonith.is_blocking_new_leader() => return false,
            RunPhase::Recovery if is_served() => return self.enter_unless_prolonged(RunPhase::Final, now),
            RunPhase::Recovery
                if self
                    .state
                    .has_recovered(now, |host| self.restarts.has_given_up_on(host)) =>
            {
                self.recovery_deadline = self.phase_end();
                return self.enter_unless_prolonged(RunPhase::Final, now);
            }
            RunPhase::Final if over => self.enter(RunPhase::End),
            RunPhase::Final if is_idle() && self.state.are_operations_finished() => self.end_unless_in_election(now),
            _ => return false,
        }
        true
    }
}
