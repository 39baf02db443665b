//! Finds the quiet periods of the faults phase in which no leader was elected within the promised recovery time.
//!
//! A later fault can free an election that was stuck, so the end of a run does not show whether the system recovers.
//!
//! A period is *quiet* if every fault is confirmed as healed, no membership change is pending, and all processes run.
//! The time counts from the latest of these events: a change of the faults, an exit or a restart of a process, the
//! first answer of a restarted host, a stall of the control process, and the last sign of any leader. As proof, every
//! host must answer "not leader" to a request that was sent after the deadline.
//!
//! The module does not apply to the workload `lock`, in which no host leads while the lock is free. It also does not
//! apply to a run with a faulty fencing device, which is a fault that lasts for the whole faults phase.
use crate::facts::fact;
use crate::state::State;
use crate::table::Kind;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::{FencingDevice, Workload};
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Name, Nanos, Role, SmallMap, name};

#[derive(Default)]
pub(crate) struct QuietPeriods {
    /// Whether a host led after the previous status report.
    had_leader: bool,
    /// Last event at which a host led or stopped leading.
    last_led: Option<Position>,
    /// Event from which the time without a leader is counted.
    since: Option<Position>,
    /// First "not leader" answer of each host to a request that was sent after the deadline.
    late_answers: SmallMap<Name, Position>,
    /// Start and proof of each period in which no leader was elected in time.
    found: Vec<(Position, Vec<Position>)>,
}

impl QuietPeriods {
    pub fn apply_event(&mut self, event: &Event, state: &State) {
        if state.belief_from_event.is_none() && !matches!(event.body, Body::Deposed { .. }) {
            return;
        }
        let has_leader = state.beliefs.leaders().iter().next().is_some();
        if std::mem::replace(&mut self.had_leader, has_leader) || has_leader {
            self.last_led = Some(event.position());
            return;
        }
        let Some(belief) = state
            .belief_from_event
            .filter(|belief| belief.status.role != Role::Leader)
        else {
            return;
        };
        let Some((since, bound)) = self.quiet_since(state).zip(state.max_recovery_time()) else {
            return;
        };
        if self.since.replace(since) != Some(since) {
            self.late_answers.clear();
        }
        if belief
            .invoked_at
            .is_some_and(|invoked| invoked.time > since.time + bound)
            && self.found.last().is_none_or(|(known, _)| *known != since)
        {
            self.late_answers.get_or_insert(belief.host, || belief.recorded_at);
            if state.observed_hosts().all(|host| self.late_answers.contains_key(&host)) {
                self.found.push((since, self.late_answers.values().copied().collect()));
            }
        }
    }

    /// Returns the event since which the system could have elected a leader, or `None` if the run is not quiet.
    fn quiet_since(&self, state: &State) -> Option<Position> {
        let plan = &state.header.plan;
        let applies = plan.workload != Workload::Lock && matches!(plan.stonith, None | Some(FencingDevice::Reliable));
        if !applies || !state.is_faults_phase() || !state.faults.is_empty() {
            return None;
        }
        let restart = state.last_finished_restart(state.observed_hosts()).map(|(at, _)| at);
        let began = state.phases.get(&RunPhase::Faults).copied();
        began.max(state.faults.last_change).max(restart).max(self.last_led)
    }

    /// Returns one anomaly for each quiet period without a leader.
    pub fn anomalies(&self, state: &State) -> Vec<Anomaly> {
        let bound = state.max_recovery_time().unwrap_or(Nanos::MAX);
        let hosts: Vec<_> = state.observed_hosts().collect();
        let describe = |(since, answers): &(Position, Vec<Position>)| {
            let last = *answers.iter().max().unwrap_or(since);
            let mut evidence = [&answers[..], &[*since]].concat();
            let mut story = vec![
                format!(
                    "From {:#} on, no fault was active and no host led (#{}).",
                    since.time, since.index
                ),
                format!(
                    "{} later, {} answered that they do not lead (#{}).",
                    last.time - since.time,
                    name::format_list(hosts.iter().copied()),
                    last.index
                ),
            ];
            let reigns = state.beliefs.reigns();
            if let Some(next) = reigns.get(reigns.partition_point(|reign| reign.first_evidence < last)) {
                let at = next.first_evidence;
                story.push(format!(
                    "The next leader was {}, at {:#} (#{}).",
                    next.host, at.time, at.index
                ));
                evidence.push(at);
            }
            let title = format!("no leader was elected within {bound}, although no fault was active");
            let found = fact(Guarantee::Recovery, title, story, &evidence, &hosts).of_kind(Kind::QuietVacancy);
            found.lasting(since.time, last.time).judge(state)
        };
        self.found.iter().map(describe).collect()
    }
}
