//! Decides how far the clocks may skip without misleading a correct program.
//!
//! To a program, a skip is a moment in which the whole cluster stood still. Each tick, job, start and fault therefore
//! gets some real time. The steps then begin small and double, so that what follows keeps its order. They are a small
//! part of the failure timeout while a lease or a fault can matter, and before each tick.
use splitbrain_core::calendar::{Skip, Tick, TickStep};
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Body, Event, FaultKind, Kind, Name, Nanos, Plan};
use std::collections::{BTreeMap, BTreeSet};

/// Real time before and after a tick, and after other activity.
const REAL_TIME: Nanos = Nanos::millis(1500);
/// Real time for a job whose end no line shows.
const JOB_TIME: Nanos = Nanos::secs(3);
/// Longest real time for a start, a shutdown, or a job whose end a line shows.
const TASK_TIME: Nanos = Nanos::secs(60);
/// Time after which TCP gives up a connection, with the default of `tcp_retries2`.
const MAX_TCP_WAIT: Nanos = Nanos::secs(15 * 60);
/// Longest time that passes in small steps for the sake of a lease. It covers a change of the time.
pub(super) const MAX_WALK: Nanos = Nanos::secs(90 * 60);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Start,
    Job,
    Shutdown,
}

pub(super) struct SkipSize {
    sources: Sources,
    timeout: Nanos,
    /// The dates at which the clock of some host shows a tick.
    stops: BTreeSet<Nanos>,
    /// Date of the last activity, and the end of its real time.
    last_activity: (Nanos, Nanos),
    /// What the hosts are busy with, and the date at which it no longer counts.
    tasks: BTreeMap<(Name, Task), Nanos>,
    last_renewal: Option<Nanos>,
    has_ticked: bool,
    /// Whether the program holds a lease between its jobs.
    pub has_lease: bool,
}

impl SkipSize {
    pub fn new(plan: &Plan, ticks: &[Tick]) -> SkipSize {
        let offsets = plan.script.iter().filter_map(|fault| Some(fault.clock?.offset.0));
        let offsets: BTreeSet<_> = offsets.chain([0]).collect();
        let on_each_clock = |date: Nanos| {
            offsets
                .iter()
                .map(move |offset| Nanos(date.0.saturating_add_signed(-offset)))
        };
        let sources = Sources::of(plan);
        SkipSize {
            sources,
            timeout: plan.deploy.failure_timeout.unwrap_or_default(),
            stops: ticks.iter().flat_map(Tick::dates).flat_map(on_each_clock).collect(),
            last_activity: Default::default(),
            tasks: BTreeMap::new(),
            last_renewal: None,
            has_ticked: false,
            // A discovery run does not know its sources.
            has_lease: sources.cadence == Cadence::Ticks && sources.leader.is_some(),
        }
    }

    pub fn apply_event(&mut self, event: &Event, date: Nanos) {
        let mut real_time = REAL_TIME;
        match &event.body {
            Body::Lock(_, lock) if lock.change == LockChange::Renewed || lock.session => {
                self.has_lease |= !self.has_ticked;
                return self.last_renewal = Some(date);
            }
            Body::Tick(_, tick) if tick.step == TickStep::Due => self.has_ticked = true,
            Body::JobFinished { host, .. } => _ = self.tasks.remove(&(*host, Task::Job)),
            body if self.sources.started_job(body).is_some() => match self.sources.has_job_ends {
                true => self
                    .tasks
                    .extend(body.host().map(|host| ((host, Task::Job), date + TASK_TIME))),
                false => real_time = JOB_TIME,
            },
            Body::Started { host, .. } => _ = self.tasks.insert((*host, Task::Start), date + TASK_TIME),
            Body::Ready { host } => _ = self.tasks.remove(&(*host, Task::Start)),
            Body::Exited { host, .. } => self.tasks.retain(|(own, _), _| own != host),
            Body::Fault(step) if step.kind == FaultKind::Terminate && event.kind == Kind::Invoke => {
                self.tasks.extend(
                    step.targets
                        .iter()
                        .map(|host| ((*host, Task::Shutdown), date + TASK_TIME)),
                );
            }
            Body::Fault(step) if !matches!(step.kind, FaultKind::Kill | FaultKind::Pause) => {}
            Body::Heal(step) if step.kind == FaultKind::Partition => self.resume_jobs(date),
            Body::Heal(step) if step.kind != FaultKind::Terminate || event.kind != Kind::Invoke => {}
            Body::Fault(step) | Body::Heal(step) => self.tasks.retain(|(host, _), _| !step.targets.contains(host)),
            _ => return,
        }
        self.last_activity = (date, self.last_activity.1.max(date + real_time));
    }

    /// Gives the open jobs real time again, because TCP sends their requests again in real time.
    fn resume_jobs(&mut self, date: Nanos) {
        for ((_, task), end) in &mut self.tasks {
            if *task == Task::Job && date < *end + MAX_TCP_WAIT {
                *end = date + TASK_TIME;
            }
        }
    }

    /// Returns the time from `date` to the real time around the next tick.
    pub fn room(&self, date: Nanos) -> Nanos {
        let next = self.stops.range(date - REAL_TIME..).next();
        next.map_or(Nanos::ZERO, |stop| *stop - REAL_TIME - date)
    }

    /// Returns the time since the last activity or tick.
    pub fn quiet_time(&self, date: Nanos) -> Nanos {
        date - self
            .stops
            .range(..=date)
            .next_back()
            .map_or(self.last_activity.0, |stop| self.last_activity.0.max(*stop))
    }

    /// Returns the part of `wanted` that may pass at `date`. Only the tasks of the `workers` count.
    pub fn next(&self, date: Nanos, wanted: Skip, workers: &[Name]) -> Option<Skip> {
        let is_busy = self
            .tasks
            .iter()
            .any(|((host, _), end)| date < *end && workers.contains(host));
        let room = self.room(date).min(wanted.duration);
        let quiet = self.quiet_time(date);
        let is_renewing = quiet < MAX_WALK && self.last_renewal.is_some_and(|last| date < last + self.timeout);
        let part = |divisor| Nanos(self.timeout.0 / divisor);
        let longest = match (self.has_lease, wanted.counted) {
            (true, true) => part(30),
            (true, false) => part(8),
            _ if wanted.counted || is_renewing || quiet < self.timeout => part(5),
            // A lease that no witness has seen gets the time for a new election.
            _ => part(5).max(room - self.timeout * 2),
        };
        let duration = room.min(quiet).min(longest);
        (!is_busy && date >= self.last_activity.1 && duration > Nanos::ZERO).then_some(Skip { duration, ..wanted })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::Environment;

    const DAY: Nanos = Nanos::secs(86_400);

    fn steps_to_the_tick(has_lease: bool, counted: bool) -> Vec<Nanos> {
        let mut plan = Plan::new("candidate", Environment::Local);
        plan.deploy.failure_timeout = Some(Nanos::secs(600));
        let mut skip_size = SkipSize::new(
            &plan,
            &[Tick {
                due: DAY,
                ..Tick::default()
            }],
        );
        skip_size.has_lease = has_lease;
        let mut date = Nanos::secs(2);
        let mut steps = Vec::new();
        let duration = Nanos::MAX;
        while let Some(skip) = skip_size.next(date, Skip { duration, counted }, &[]) {
            date += skip.duration;
            steps.push(skip.duration);
        }
        assert_eq!(date, DAY - REAL_TIME);
        steps
    }

    #[test]
    fn a_day_passes_in_few_steps_that_are_small_at_both_ends() {
        let steps = steps_to_the_tick(false, false);
        assert!(steps.len() < 40 && steps[0] == Nanos::secs(2), "{steps:?}");
        assert_eq!(steps[steps.len() - 10..], [Nanos::secs(120); 10]);
    }

    #[test]
    fn an_open_job_gets_real_time_after_a_partition_that_tcp_survives() {
        let mut plan = Plan::new("candidate", Environment::Local);
        plan.deploy.failure_timeout = Some(Nanos::secs(40));
        let skips = |healed| {
            let mut skip_size = SkipSize::new(&plan, &[]);
            let host = "c1".parse().unwrap();
            skip_size.stops.insert(DAY);
            skip_size.tasks.insert((host, Task::Job), TASK_TIME);
            skip_size.resume_jobs(healed);
            skip_size
                .next(
                    healed + Nanos::secs(30),
                    Skip {
                        duration: Nanos::MAX,
                        counted: true,
                    },
                    &[host],
                )
                .is_some()
        };
        assert_eq!([120, 1800].map(Nanos::secs).map(skips), [false, true]);
    }

    #[test]
    fn no_step_ends_a_lease_or_a_fault() {
        let longest = |(has_lease, counted)| steps_to_the_tick(has_lease, counted).into_iter().max().unwrap();
        assert_eq!(
            [(false, true), (true, false), (true, true)].map(longest),
            [120, 75, 20].map(Nanos::secs)
        );
    }
}
