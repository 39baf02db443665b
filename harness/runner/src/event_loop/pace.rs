//! Decides when a run may be faster than real time, and records its speed.
//!
//! The world selects the speed below the limit that this module sets. An automatic speed must first pass a *fault-free
//! period*: one failure timeout at speed in which no leader steps down. Otherwise, the limit is halved.
use super::Loop;
use splitbrain_core::event::RunPhase;
use splitbrain_core::speed::Pacing;
use splitbrain_core::{Body, Event, Kind, Nanos, Plan, Process, UnsolicitedEvent};

/// Time after which the wait for the first leader may be faster.
const REAL_START: Nanos = Nanos::secs(10);
/// Real time that the world may need to follow a new limit.
const REACTION: Nanos = Nanos::millis(500);
/// Real time that the control process gets for each second of its own time limits.
const REAL_SHARE: u32 = 4;

pub(super) struct Pace {
    pacing: Pacing,
    /// Time of the faults phase before which the run has real speed.
    after: Option<Nanos>,
    /// Time of the faults phase at which this real speed begins.
    before: Option<Nanos>,
    faults_start: Option<Nanos>,
    most: u32,
    /// The speed that the world has last reported.
    speed: u32,
    /// Whether the faults still wait for the fault-free period.
    awaits_fault_free: bool,
    fault_free_since: Option<Nanos>,
}

impl Pace {
    pub fn new(pacing: Pacing, plan: &Plan) -> Pace {
        // Keys and jobs change their hosts without any fault.
        let has_one_leader = plan.shape().is_cluster();
        Pace {
            pacing,
            after: plan.speed_after,
            before: plan.speed_before,
            faults_start: None,
            most: pacing.top,
            speed: 1,
            awaits_fault_free: pacing.is_auto && has_one_leader && plan.speed_after.is_none(),
            fault_free_since: None,
        }
    }

    /// Returns the factor for the time limits of the harness, whose own work does not get faster.
    pub fn patience(&self) -> u64 {
        self.pacing.top.div_ceil(REAL_SHARE).into()
    }

    pub fn speed(&self) -> u64 {
        self.speed.into()
    }

    pub fn apply_event(&mut self, event: &Event) {
        match event.body {
            Body::Phase {
                phase: RunPhase::Faults,
            } => {
                self.faults_start = Some(event.time);
                self.awaits_fault_free = false;
            }
            Body::Deposed { .. } if self.awaits_fault_free && self.speed > 1 => {
                self.most = self.most.min(self.speed / 2).max(1);
                self.fault_free_since = None;
            }
            _ => {}
        }
    }

    /// Returns `true` while the faults must wait for the fault-free period.
    pub fn prolongs_setup(&mut self, now: Nanos) -> bool {
        self.awaits_fault_free && self.most > 1 && now < *self.fault_free_since.get_or_insert(now) + self.pacing.timeout
    }

    fn limit(&self, now: Nanos, has_started: bool) -> u32 {
        let is_allowed = match self.after {
            Some(after) => self.faults_start.is_some_and(|start| {
                let soon = now + REACTION * u64::from(self.most);
                now >= start + after || self.before.is_some_and(|before| soon < start + before)
            }),
            None => has_started || self.faults_start.is_some(),
        };
        if is_allowed { self.most } else { 1 }
    }
}

impl Loop<'_> {
    /// Passes the limit to the world. The changes of the speed are recorded at `time`, or not at all.
    pub(super) fn advance_pace(&mut self, now: Nanos, time: Option<Nanos>) {
        let Some(pace) = &self.pace else { return };
        let has_started = self.phase() > RunPhase::Setup
            || ((self.has_first_leader() || now > REAL_START) && self.state.hosts_not_ready().is_empty());
        // At speed, a short job would be over before the fault that waits for its start.
        let awaits_job = self
            .input
            .nemesis
            .awaits_job_at(now + REACTION * u64::from(pace.pacing.top));
        let awaits_command = time.is_some() && (self.input.workload.awaits_command() || self.requests.is_checking(now));
        let soon = REACTION * u64::from(pace.pacing.top);
        let awaits_tick = self
            .calendar
            .as_ref()
            .is_some_and(|calendar| calendar.needs_real_speed(now, soon));
        let most = if awaits_job || awaits_tick || awaits_command {
            1
        } else {
            pace.limit(now, has_started)
        };
        for (host, report) in self.input.world.limit_speed(most) {
            let pace = self.pace.as_mut().expect("the run has a pace");
            pace.speed = report.factor;
            pace.awaits_fault_free &= report.obstacle.is_none();
            if let Some(time) = time {
                self.record(
                    time,
                    Process::Control,
                    Kind::Info,
                    UnsolicitedEvent::Speed(Box::new(report)).into_body(host),
                    None,
                );
            }
        }
    }

    /// Returns the longest wait for an event. It is at most 300 ms of real time, and far from a stall.
    pub(super) fn max_wait(&self) -> Nanos {
        if self.calendar.as_ref().is_some_and(|calendar| calendar.may_skip()) {
            return super::calendar::INTERVAL;
        }
        let factor = self
            .pace
            .as_ref()
            .map_or(1, |pace| pace.speed().min(pace.patience()).min(3));
        Nanos(self.heartbeat.0 / 3).clamp(super::MAX_WAIT, super::MAX_WAIT * 3 * factor)
    }

    /// Returns the shortest gap between two iterations of the loop that counts as a stall.
    pub(super) fn min_stall(&self) -> Nanos {
        super::MIN_STALL * self.pace.as_ref().map_or(1, Pace::patience)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::speed::Speed;
    use splitbrain_core::{Environment, Plan, Reign};

    fn event(seconds: u64, body: Body) -> Event {
        Event {
            index: 0,
            time: Nanos::secs(seconds),
            process: Process::Control,
            kind: Kind::Info,
            body,
            error: None,
        }
    }

    fn pace(after: Option<Nanos>) -> Pace {
        let mut plan = Plan::new("raft", Environment::Local);
        plan.speed_after = after;
        Pace::new(Speed::Auto.pacing(Nanos::secs(30)).unwrap(), &plan)
    }

    #[test]
    fn a_step_down_in_the_fault_free_period_halves_the_speed() {
        let mut pace = pace(None);
        let at = Nanos::secs;
        assert_eq!([pace.limit(at(1), false), pace.limit(at(1), true)], [1, 20]);
        assert!(pace.prolongs_setup(at(1)));
        pace.speed = 16;
        let host = "n1".parse().unwrap();
        pace.apply_event(&event(
            20,
            Body::Deposed {
                host,
                reign: Reign(1),
                why: String::new(),
            },
        ));
        assert_eq!(pace.limit(at(20), true), 8);
        assert_eq!(
            [21, 50, 51].map(|now| pace.prolongs_setup(at(now))),
            [true, true, false]
        );
    }

    #[test]
    fn a_confirmation_has_real_speed_until_its_time() {
        let mut pace = pace(Some(Nanos::secs(40)));
        let at = Nanos::secs;
        assert!(pace.limit(at(100), true) == 1 && !pace.prolongs_setup(at(100)));
        pace.apply_event(&event(
            100,
            Body::Phase {
                phase: RunPhase::Faults,
            },
        ));
        assert_eq!([139, 140].map(|now| pace.limit(at(now), true)), [1, 20]);
    }

    #[test]
    fn a_confirmation_can_be_fast_before_its_fault() {
        let mut pace = pace(Some(Nanos::secs(400)));
        let at = Nanos::secs;
        pace.before = Some(at(300));
        pace.faults_start = Some(Nanos::ZERO);
        assert_eq!(
            [1, 299, 399, 400].map(|now| pace.limit(at(now), true) > 1),
            [true, false, false, true]
        );
    }
}
