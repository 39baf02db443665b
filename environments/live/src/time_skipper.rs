//! Lets the clock of the run jump when nothing can happen before the next deadline.
//!
//! ```text
//! look: do all threads sleep, and is nothing in flight? --> jump to the next deadline --> look ...
//! ```
//!
//! The runner's thread does this while it waits for an event, so no action and no request begins meanwhile. The threads
//! of the control process that read the hosts must sleep too, or an event would get the time after the jump.
//!
//! **Several pacers.** A message can pass from a host that is not read yet to one that was. Two looks in a row must
//! therefore show the same processor times. All hosts then set their clocks before any of them ends a wait. If the
//! jumps do not pay for these looks, the run keeps real time for a while.
use crate::clock::Clock;
use crate::conditions::ActiveFaults;
use crate::mailbox::Mailbox;
use splitbrain_core::calendar::Skip;
use splitbrain_core::speed::{Pacing, Speed, SpeedReport};
use splitbrain_core::{Action, Name, Nanos, UnsolicitedEvent, WorldEvent};
use splitbrain_host::backend::HostBackend;
use splitbrain_host::clock::pace::{Conditions, PaceOrder, PaceReport, TimeLine, Window};
use splitbrain_host::linux::threads::SpawnedThreads;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// A shorter jump would cost more real time than it saves.
const MIN_JUMP: Nanos = Nanos(200_000);
/// Longest time by which the runner is late.
const MAX_LATE: Nanos = Nanos::millis(50);
/// Real time for which a look stays valid if the runner has sent nothing.
const FRESH: Duration = Duration::from_millis(20);
/// Shortest and longest real time until the next look at hosts that are busy.
const PAUSE: [Duration; 2] = [Duration::from_micros(20), Duration::from_millis(20)];
/// Real time after which the steps of a schedule no longer wait for programs that are always busy.
const MAX_SKIP_WAIT: Duration = Duration::from_secs(120);
/// Real time for which the first jump waits until all hosts are ready. A program that starts after a jump stops at each
/// look at a file, which doubles the cost of its start.
const START_PATIENCE: Duration = Duration::from_secs(2);
/// With several pacers, a look is costly. Looks may take this much more real time than their jumps have saved.
const ALLOWANCE: Duration = Duration::from_millis(100);
/// Longest real time for which the looks rest after they have used up their allowance.
const MAX_REST: Duration = Duration::from_secs(4);
/// Real time from which a run says what has kept it from jumping.
const NOTABLE: Duration = Duration::from_secs(3);

/// What the last look has shown, if all hosts slept.
struct IdleState {
    seen: Instant,
    next: Window,
}

pub(crate) struct TimeSkipper {
    backend: Arc<dyn HostBackend>,
    clock: Clock,
    mailbox: Arc<Mailbox>,
    spawned_threads: SpawnedThreads,
    pub pacing: Pacing,
    pub is_allowed: bool,
    /// The hosts that have never been ready.
    pub starting: BTreeSet<Name>,
    faults: ActiveFaults,
    /// What the hosts were told last. `None` after an action, which may have started a pacer.
    told: Option<Conditions>,
    open_actions: usize,
    idle_state: Option<IdleState>,
    /// The processor times of the last look. `None` if it has shown work.
    activity: Option<Vec<i64>>,
    has_several_pacers: bool,
    /// What is left of the allowance for looks.
    allowance: Duration,
    rests_until: Instant,
    /// Real time at which the jumps had last paid for the looks.
    paid: Instant,
    /// Whether the runner has sent a request since the last look.
    has_sent: bool,
    began: Instant,
    /// Real time at which the hosts last slept, and of the last look.
    slept: Instant,
    looked: Instant,
    /// Real time at which the whole run was last idle.
    idle: Instant,
    /// Real time for which each cause has kept time from jumping.
    busy: BTreeMap<String, Duration>,
    pub skipped: Nanos,
    /// Nanoseconds by which the hosts are ahead of the clock of the history.
    uncounted: i64,
    obstacle: Option<String>,
}

impl TimeSkipper {
    /// Starts the pacers. No process of the hosts may run yet.
    pub fn start(
        backend: Arc<dyn HostBackend>,
        (clock, mailbox): (Clock, Arc<Mailbox>),
        pacing: Pacing,
        servers: Vec<Name>,
    ) -> TimeSkipper {
        let today = Nanos::from(UNIX_EPOCH.elapsed().unwrap_or_default()) - clock.now();
        let now = Instant::now();
        let mut skipper = TimeSkipper {
            faults: ActiveFaults::new(
                backend.cluster_layout(),
                pacing.slack(),
                servers,
                backend.delays_in_run_time(),
            ),
            backend,
            clock,
            mailbox,
            spawned_threads: SpawnedThreads::own(),
            pacing,
            is_allowed: false,
            starting: BTreeSet::new(),
            told: None,
            open_actions: 0,
            idle_state: None,
            activity: None,
            has_several_pacers: false,
            allowance: ALLOWANCE,
            rests_until: now,
            paid: now,
            has_sent: false,
            began: now,
            slept: now,
            looked: now,
            idle: now,
            busy: BTreeMap::new(),
            skipped: Nanos::ZERO,
            uncounted: pacing.start.map_or(0, |start| (start - today).0.cast_signed()),
            obstacle: None,
        };
        let reports = skipper.ask(PaceOrder::Follow(skipper.line()));
        skipper.has_several_pacers = reports.is_some_and(|reports| reports.len() > 1);
        skipper
    }

    fn line(&self) -> TimeLine {
        self.clock.line().ahead_by(self.uncounted)
    }

    /// Returns the answers of all pacers, or `None` if one of them has met an obstacle.
    fn ask(&mut self, order: PaceOrder) -> Option<Vec<PaceReport>> {
        let began = Instant::now();
        let answers = self.backend.pace(order).and_then(|reports| {
            match reports.iter().find_map(|report| report.obstacle.clone()) {
                Some(why) => Err(why),
                None => Ok(reports),
            }
        });
        self.allowance = self.allowance.saturating_sub(began.elapsed());
        let masked = |why: &String| self.backend.logs().secrets_to_mask().mask(why);
        self.obstacle = self.obstacle.take().or(answers.as_ref().err().map(masked));
        answers.ok()
    }

    /// Notes that the runner has sent a request to a host.
    pub fn note_request(&mut self) {
        self.has_sent = true;
        self.idle_state = None;
        self.activity = None;
    }

    /// Notes that an action begins. Time does not jump until it has ended.
    pub fn begin_action(&mut self, action: &Action) {
        self.note_request();
        self.open_actions += 1;
        self.faults.apply(action);
        self.told = None;
    }

    /// Notes the end of an action, or of the start of a host.
    pub fn note_event(&mut self, event: &WorldEvent) {
        match event {
            WorldEvent::ActionCompleted { .. } => self.open_actions -= 1,
            WorldEvent::EventReported {
                host,
                what: UnsolicitedEvent::Ready,
            } => _ = self.starting.remove(host),
            _ => return,
        }
        self.looked = Instant::now();
    }

    /// Gives the hosts the line, lets them end the waits that are due, and finds out whether they sleep again.
    fn look(&mut self) -> Option<()> {
        self.idle_state = None;
        if self.told.is_none() {
            self.told = Some(self.faults.conditions());
            self.ask(PaceOrder::Assume(self.told.clone()?))?;
        }
        if self.has_sent && self.spawned_threads.is_busy() {
            return None;
        }
        self.has_sent = false;
        let reports = self.ask(PaceOrder::Look(self.line()))?;
        let seen = Instant::now();
        let elapsed = seen - std::mem::replace(&mut self.looked, seen);
        if let Some(why) = reports.iter().find_map(|report| report.busy.clone()) {
            *self.busy.entry(why).or_default() += elapsed;
            self.activity = None;
            return None;
        }
        let activity = Some(reports.iter().map(|report| report.activity).collect());
        let is_repeated = std::mem::replace(&mut self.activity, activity) == self.activity;
        self.slept = seen;
        let next = Window::of_next_jump(reports.iter().map(|report| report.next));
        self.idle_state = (is_repeated || !self.has_several_pacers).then_some(IdleState { seen, next });
        Some(())
    }

    /// Returns when the next wait of the hosts must end, if the whole run is idle.
    fn find_lull(&mut self) -> Option<Window> {
        if self
            .idle_state
            .as_ref()
            .is_none_or(|idle_state| idle_state.seen.elapsed() > FRESH)
        {
            self.look()?;
        }
        let next = self.idle_state.as_ref()?.next;
        (self.mailbox.is_empty() && !self.spawned_threads.is_busy() && self.mailbox.is_empty()).then_some(next)
    }

    /// Gives all hosts the line that has just changed.
    fn release(&mut self) {
        if self.has_several_pacers {
            self.ask(PaceOrder::Follow(self.line()));
        }
        self.activity = None;
        self.has_sent = false;
        self.look();
    }

    /// Returns the real time that must pass before the speed of the run allows this jump.
    fn time_to_afford(&self, jump: Nanos) -> Duration {
        match self.pacing.speed {
            Speed::Auto => Duration::ZERO,
            Speed::Fixed(factor) => {
                let needed = Duration::from(self.skipped + jump).checked_div(factor - 1);
                needed.map_or(Duration::MAX, |needed| needed.saturating_sub(self.began.elapsed()))
            }
        }
    }

    /// Jumps once toward `until`, if the run is idle. Returns the real time for which the caller should wait for an
    /// event before it calls again.
    pub fn advance(&mut self, until: Nanos) -> Duration {
        if !self.is_allowed || self.pacing.speed == Speed::REAL || self.open_actions > 0 || self.obstacle.is_some() {
            return Duration::MAX;
        }
        if !self.starting.is_empty()
            && let Some(rest) = START_PATIENCE.checked_sub(self.began.elapsed())
        {
            return rest;
        }
        if let Some(why) = self.faults.needs_real_time() {
            let elapsed = std::mem::replace(&mut self.looked, Instant::now()).elapsed();
            *self.busy.entry(why.into()).or_default() += elapsed;
            return Duration::MAX;
        }
        if self.has_several_pacers && self.allowance.is_zero() {
            self.allowance = ALLOWANCE;
            let rest = (self.paid.elapsed() / 2).min(MAX_REST);
            self.rests_until = Instant::now() + rest;
            self.looked = self.rests_until;
            *self
                .busy
                .entry("timers that are too close for a look at all containers".into())
                .or_default() += rest;
        }
        if let Some(rest) = self.rests_until.checked_duration_since(Instant::now()) {
            return rest;
        }
        let Some(next) = self.find_lull() else {
            return (self.idle.elapsed() / 8).clamp(PAUSE[0], PAUSE[1]);
        };
        self.idle = Instant::now();
        let of_hosts = |time: i64| Nanos(time.saturating_sub(self.line().now()).max(0).cast_unsigned());
        let own = until - self.clock.now();
        let tolerance = self.pacing.slack().min(MAX_LATE);
        // The runner shares the jump of the hosts if this is close.
        let jump = match of_hosts(next.due) {
            due if own > of_hosts(next.latest) => due,
            due if due <= own + tolerance => due.max(own),
            _ => own,
        };
        let wait = self.time_to_afford(jump).min(jump.into());
        if jump < MIN_JUMP || !wait.is_zero() {
            self.idle_state = None;
            return if jump < MIN_JUMP { jump.into() } else { wait };
        }
        self.clock.jump(jump);
        self.skipped += jump;
        self.allowance = (self.allowance + Duration::from(jump)).min(ALLOWANCE * 10);
        if self.allowance > ALLOWANCE {
            self.paid = Instant::now();
        }
        self.release();
        Duration::ZERO
    }

    /// Implements [`splitbrain_core::World::skip`].
    pub fn skip(&mut self, skip: Skip) -> Result<bool, String> {
        let may_skip = self.obstacle.is_none() && self.open_actions == 0;
        let is_skipped = may_skip && (self.find_lull().is_some() || self.slept.elapsed() > MAX_SKIP_WAIT);
        if is_skipped {
            match skip.counted {
                true => self.clock.jump(skip.duration),
                false => self.uncounted += skip.duration.0.cast_signed(),
            }
            self.release();
        }
        self.obstacle.clone().map_or(Ok(is_skipped), Err)
    }

    /// Implements [`splitbrain_core::World::speed_report`].
    pub fn report(&self) -> SpeedReport {
        let longest = self.busy.iter().max_by_key(|(_, time)| **time);
        let notable = longest.filter(|(_, time)| **time > NOTABLE.max(self.began.elapsed() / 2));
        SpeedReport {
            factor: 1,
            proof: None,
            obstacle: self.obstacle.clone(),
            skipped: Some(self.skipped),
            slack: Some(self.pacing.slack()),
            busy: notable.map(|(why, _)| self.backend.logs().secrets_to_mask().mask(why)),
        }
    }
}
