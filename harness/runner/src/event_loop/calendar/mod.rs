//! Leads a run with a schedule from tick to tick.
//!
//! The first tick lies in the setup phase, and shows that the plan fits the program. Each episode then gets a tick of
//! its own (`placement`). A last one in the recovery phase shows that the jobs go on.
//!
//! A fast-forward moves the hosts to the next tick, in steps that the clock of the history leaves out (`skip_size`).
//! The *date* is the time of the history plus these steps. A pool of workers also skips the waits within an episode.
//!
//! No lease survives a long step, so replicas that hold one are killed before it, and start again afterwards. This
//! would repair what the checkers of leaders must see. A plan with leaders therefore has no tick after that of its
//! first episode.
mod placement;
mod skip_size;

use super::Loop;
use skip_size::{MAX_WALK, SkipSize};
use splitbrain_analysis::ticks::TickLog;
use splitbrain_core::calendar::{Skip, Tick, TickStep};
use splitbrain_core::event::RunPhase;
use splitbrain_core::plan::Placement;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{Action, Event, Kind, Name, Nanos, Plan, Process, UnsolicitedEvent, UnsyncedWrites, WorldEvent};
use std::collections::{BTreeMap, BTreeSet};

/// Time between two attempts to skip.
pub(super) const INTERVAL: Nanos = Nanos::millis(15);
/// Time that replicas get for a start, and by which a job may follow its tick, besides the failure timeout.
const SLACK: Nanos = Nanos::secs(180);
/// Longest time in which a fast-forward makes no step.
const MAX_STANDSTILL: Nanos = Nanos::secs(600);

/// Where a fast-forward leads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FastForward {
    /// Past the first tick.
    FirstTick,
    /// To the start of this episode.
    Episode(u32),
    /// To the second tick of an episode.
    SecondTick,
    /// Past the last tick. If it has no job, one more can follow.
    LastTick { may_retry: bool },
}

/// The restart of the replicas around a long step.
#[derive(Clone, Copy)]
enum Restart {
    Wanted(Nanos),
    Killed(Nanos),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DatedStep {
    date: Nanos,
    /// Index of the tick.
    tick: usize,
    step: TickStep,
}

pub(super) struct Calendar {
    plan: Plan,
    skips_waits: bool,
    sources: Sources,
    timeout: Nanos,
    workers: Vec<Name>,
    ticks: Vec<Tick>,
    /// The steps that are not recorded yet.
    steps: BTreeSet<DatedStep>,
    log: TickLog,
    skip_size: SkipSize,
    uncounted: Nanos,
    /// Index of the tick that the run tests or approaches.
    goal: usize,
    fast_forward: Option<FastForward>,
    /// Time of the last step, or of the start of the fast-forward. `None` until all hosts are ready.
    moved: Option<Nanos>,
    restart: Option<Restart>,
    episode: u32,
    wants_second_tick: bool,
    has_ended: bool,
    /// The key that the last job of each host has got from its tick.
    keys: BTreeMap<Name, String>,
}

impl Calendar {
    /// Returns `None` for a run without a schedule.
    pub fn new(plan: &Plan, ticks: &[Tick], workers: impl Iterator<Item = Name>) -> Option<Box<Calendar>> {
        ticks.first()?;
        let mut steps = BTreeSet::new();
        for (n, tick) in ticks.iter().enumerate() {
            let dated = |date, step| DatedStep { date, tick: n, step };
            steps.extend([dated(tick.opens, TickStep::Opens), dated(tick.due, TickStep::Due)]);
            steps.extend(tick.alternatives.iter().map(|date| dated(*date, TickStep::Alternative)));
        }
        let sources = Sources::of(plan);
        Some(Box::new(Calendar {
            plan: plan.clone(),
            sources,
            skips_waits: plan.skips_waits(),
            timeout: plan.deploy.failure_timeout?,
            workers: workers.collect(),
            ticks: ticks.to_vec(),
            steps,
            log: TickLog::default(),
            skip_size: SkipSize::new(plan, ticks),
            uncounted: Nanos::ZERO,
            goal: 0,
            fast_forward: Some(FastForward::FirstTick),
            moved: None,
            // Compose has started the programs with the date of the machine.
            restart: (plan.placement() == Placement::ComposeProject && sources.cadence == Cadence::Ticks)
                .then_some(Restart::Wanted(Nanos::ZERO)),
            episode: 0,
            wants_second_tick: false,
            has_ended: false,
            keys: BTreeMap::new(),
        }))
    }

    pub fn apply_event(&mut self, event: &Event) {
        self.log.apply_event(event, self.sources);
        self.skip_size.apply_event(event, event.time + self.uncounted);
    }

    /// Gives a job without a key the name of its tick.
    fn name_job(&mut self, host: Name, event: &mut UnsolicitedEvent) {
        match event {
            UnsolicitedEvent::Job { key, .. } if key.is_empty() => {
                *key = self.log.key_for(host);
                self.keys.insert(host, key.clone());
            }
            UnsolicitedEvent::JobFinished { key } if key.is_empty() => {
                *key = self.keys.get(&host).cloned().unwrap_or_default();
            }
            _ => {}
        }
    }

    /// Returns `true` while the current phase must not end.
    pub fn is_under_way(&self) -> bool {
        self.fast_forward.is_some() && self.moved.is_some()
    }

    /// Returns `true` if the run may skip time now.
    pub fn may_skip(&self) -> bool {
        self.fast_forward.is_some() || self.skips_waits
    }

    /// Begins the last fast-forward. Returns `false` if it is over.
    pub fn prolongs_recovery(&mut self, now: Nanos) -> bool {
        if !std::mem::replace(&mut self.has_ended, true) {
            let may_retry = self.skips_waits;
            self.fast_forward = Some(FastForward::LastTick { may_retry });
            self.moved = Some(now);
            if may_retry {
                self.depart(FastForward::LastTick { may_retry }, now);
            }
        }
        self.fast_forward.is_some()
    }

    fn has_job(&self) -> bool {
        self.log.ticks.get(self.goal).is_some_and(|tick| !tick.jobs.is_empty())
    }

    /// Returns the date at which a fast-forward ends, or `None` if the schedule has no further tick.
    fn destination(&self, fast_forward: FastForward) -> Option<Nanos> {
        let tick = self.ticks.get(self.goal)?;
        Some(match fast_forward {
            // A discovery run goes on until its reader has seen enough.
            _ if self.sources.cadence != Cadence::Ticks => Nanos::MAX,
            FastForward::Episode(number) => tick.due - placement::lead(&self.plan, number),
            FastForward::SecondTick => tick.due,
            FastForward::FirstTick if self.has_job() => tick.due,
            _ if self.has_job() => tick.dates().max()? + self.timeout,
            _ => tick.dates().max()? + self.timeout + SLACK,
        })
    }

    /// Begins a fast-forward to the next tick that leaves enough time.
    fn depart(&mut self, fast_forward: FastForward, now: Nanos) {
        let lead = match fast_forward {
            FastForward::Episode(number) => placement::lead(&self.plan, number),
            _ => Nanos::ZERO,
        };
        let next = self
            .ticks
            .partition_point(|tick| tick.due <= now + self.uncounted + lead);
        self.goal = next.max(self.goal + 1);
        self.fast_forward = Some(fast_forward);
        self.moved = Some(now);
    }

    /// Ends the fast-forward if it has reached its destination, and returns it.
    fn arrive(&mut self, now: Nanos) -> Result<Option<FastForward>, String> {
        let (Some(fast_forward), Some(moved)) = (self.fast_forward, self.moved) else {
            return Ok(None);
        };
        let end = self
            .destination(fast_forward)
            .ok_or("the schedule has too few ticks for this run: use fewer faults")?;
        if now > moved + MAX_STANDSTILL {
            return Err(
                "jobs or restarts never paused, so the clocks could not skip to the next tick: let job match \
                        only the job of the schedule"
                    .into(),
            );
        } else if now + self.uncounted < end || self.restart.is_some() {
            return Ok(None);
        }
        self.fast_forward = None;
        match fast_forward {
            FastForward::FirstTick if self.log.ticks.iter().all(|tick| tick.jobs.is_empty()) => {
                return Err(format!(
                    "no job ran within {} after the tick {} in {}: schedule and time-zone must be those of the \
                     program, which may need the variable TZ",
                    self.timeout + SLACK,
                    self.ticks[0].name,
                    match self
                        .plan
                        .deploy
                        .schedule
                        .as_ref()
                        .is_some_and(|schedule| schedule.contains("TZ="))
                    {
                        true => "the zone of the schedule",
                        false => self.plan.deploy.time_zone.as_deref().unwrap_or("UTC"),
                    }
                ));
            }
            FastForward::FirstTick => {
                let first = self.plan.script.iter().map(placement::episode_of).min();
                self.depart(FastForward::Episode(first.unwrap_or(0)), now);
            }
            FastForward::Episode(number) => {
                self.wants_second_tick = placement::has_two_ticks(&self.plan, number) && !self.skip_size.has_lease;
                self.episode = number;
            }
            FastForward::LastTick { may_retry: true } if !self.has_job() => {
                self.depart(FastForward::LastTick { may_retry: false }, now);
            }
            FastForward::LastTick { .. } if self.goal + 1 == self.log.ticks.len() => {
                self.steps.insert(DatedStep {
                    date: Nanos::ZERO,
                    tick: self.goal,
                    step: TickStep::Closes,
                });
            }
            FastForward::SecondTick | FastForward::LastTick { .. } => {}
        }
        Ok(Some(fast_forward))
    }

    /// Begins the fast-forwards of the faults phase. `waiting` is an episode that only lacks its tick.
    fn follow_episodes(&mut self, waiting: Option<u32>, now: Nanos) {
        if let Some(number) = waiting {
            self.depart(FastForward::Episode(number), now);
        } else if self.wants_second_tick && now + self.uncounted > self.ticks[self.goal].due + self.timeout {
            self.wants_second_tick = false;
            self.depart(FastForward::SecondTick, now);
        }
    }

    /// Returns the next step. Outside of a fast-forward, the run has nothing to do for the time `idle`.
    fn next_skip(&mut self, now: Nanos, idle: Nanos) -> Option<Skip> {
        let date = now + self.uncounted;
        let counted = self.fast_forward.is_none();
        let duration = match (self.restart, self.fast_forward) {
            (Some(Restart::Wanted(_)), _) => return None,
            (Some(Restart::Killed(duration)), _) => return Some(Skip { duration, counted }),
            (None, Some(fast_forward)) => self.destination(fast_forward)? - date,
            (None, None) => idle,
        };
        let skip = self.skip_size.next(date, Skip { duration, counted }, &self.workers)?;
        let long_step = duration.min(self.skip_size.room(date)) - self.timeout * 2 - SLACK;
        if self.skip_size.has_lease
            && !counted
            && long_step > MAX_WALK
            && self.skip_size.quiet_time(date) > self.timeout
        {
            self.restart = Some(Restart::Wanted(long_step));
            return None;
        }
        Some(skip)
    }
}

impl Loop<'_> {
    /// Returns the calendar of a run that still needs it.
    fn active_calendar(&mut self) -> Option<&mut Calendar> {
        let is_active = self.failure.is_none() && !self.interrupted && self.phase() < RunPhase::Final;
        if !is_active {
            return None;
        }
        self.calendar.as_deref_mut()
    }

    /// Begins and ends the fast-forwards.
    pub(super) fn advance_calendar(&mut self, now: Nanos) {
        let phase = self.phase();
        let is_ready = self.state.hosts_not_ready().is_empty();
        let Some(calendar) = self.active_calendar() else { return };
        calendar.moved = calendar.moved.or(is_ready.then_some(now));
        match calendar.arrive(now) {
            Err(why) => return self.fail(why),
            Ok(Some(FastForward::Episode(_))) if phase == RunPhase::Setup => self.enter(RunPhase::Faults),
            // The time limit counts for each episode.
            Ok(Some(FastForward::Episode(_))) => self.phase_extension = now - self.state.view.phase_start,
            Ok(_) => {}
        }
        self.record_ticks(now);
        if let Some(calendar) = self.calendar.as_mut().filter(|calendar| calendar.skips_waits) {
            let waiting = self.input.nemesis.admit_episodes(calendar.episode);
            if phase == RunPhase::Faults && calendar.fast_forward.is_none() {
                calendar.follow_episodes(waiting, now);
            }
        }
    }

    /// Records the steps that precede an event, and names its job.
    pub(super) fn date_event(&mut self, time: Nanos, event: &mut WorldEvent) {
        self.record_ticks(time);
        if let (Some(calendar), WorldEvent::EventReported { host, what }) = (&mut self.calendar, event) {
            calendar.name_job(*host, what);
        }
    }

    /// Records the steps of the ticks up to `time`.
    fn record_ticks(&mut self, time: Nanos) {
        while let Some(calendar) = self.active_calendar()
            && let Some(&DatedStep { date, tick, step }) = calendar.steps.first()
            && date <= time + calendar.uncounted
        {
            calendar.steps.pop_first();
            let at = date - calendar.uncounted;
            let event = calendar.ticks[tick].event(step);
            self.record_for_all(at, UnsolicitedEvent::Tick(event));
        }
    }

    fn record_for_all(&mut self, time: Nanos, event: UnsolicitedEvent) {
        let body = event.into_body(self.input.hosts[0].name);
        self.record(time, Process::Control, Kind::Info, body, None);
    }

    /// Moves the clocks one step forward, if nothing speaks against it. No event may be waiting.
    pub(super) fn skip_time(&mut self) {
        let now = self.input.world.now();
        let idle_until = match self.phase() {
            _ if !self.state.actions.is_empty() || !self.restarts.pending.is_empty() => return,
            RunPhase::Faults => self.input.nemesis.rests_until().min(self.phase_end()),
            RunPhase::Recovery if self.is_prolonged => Nanos::MAX,
            RunPhase::Recovery => self.phase_end(),
            _ => now,
        };
        let Some(calendar) = self
            .active_calendar()
            .filter(|calendar| calendar.may_skip() && calendar.moved.is_some())
        else {
            return;
        };
        if let Some(Restart::Wanted(step)) = calendar.restart {
            calendar.restart = Some(Restart::Killed(step));
            let hosts = calendar.workers.clone();
            return self.restart_workers(&Action::Kill {
                hosts,
                unsynced: UnsyncedWrites::Kept,
            });
        }
        let Some(skip) = calendar.next_skip(now, idle_until - now) else {
            return;
        };
        match self.input.world.skip(skip) {
            Ok(true) => self.note_skip(skip, now),
            Ok(false) => {}
            Err(why) => self.fail(format!("failed to set the clocks for the schedule: {why}")),
        }
    }

    fn note_skip(&mut self, skip: Skip, began: Nanos) {
        let calendar = self.calendar.as_mut().expect("only a calendar skips");
        calendar.moved = Some(began);
        if skip.counted {
            // The time limits of the harness itself are real times.
            self.last_tick += skip.duration;
            self.state
                .operations
                .values_mut()
                .for_each(|open| open.invoked_at += skip.duration);
            self.active_faults
                .values_mut()
                .for_each(|(_, due)| *due += skip.duration);
        } else {
            calendar.uncounted += skip.duration;
        }
        if calendar.restart.take().is_some() {
            let hosts = calendar.workers.clone();
            self.restart_workers(&Action::Start { hosts });
        }
        self.record_for_all(began, UnsolicitedEvent::Skipped(skip));
    }

    /// Starts one half of a restart. It is no fault, so the history shows only the new processes.
    fn restart_workers(&mut self, action: &Action) {
        let id = self.state.allocate_request_id();
        self.restarts.pending.insert(id, action.hosts()[0]);
        self.input.world.start_action(id, action);
    }
}
