//! Chooses the speed of a run, and keeps all hosts and the history on one time line.
//!
//! **Changes.** Each pacer first changes its speed on its own, so that no clock goes back. All then take the line that
//! is furthest ahead.
//!
//! **Real speed.** Work does not get faster, so a start has real speed until its host is idle. Each injection and each
//! healing has real speed too, and so has a fault whose times the host counts itself. Packet faults get shorter
//! delays, and the speed stays as it is while one is active.
//!
//! **Load.** The *demand* is the share of real time for which the busiest thread runs or waits for a processor. It
//! grows with the speed, and with the load of the machine. An automatic speed keeps it below [`DEMAND`].
//! Many short threads can fill the machine without a high demand. The pacers then answer late, which counts as a delay.
//!
//! **Skips.** With a schedule, all hosts also move forward in steps. A program that is in the middle of a request, or
//! has computed a timeout and not yet begun its wait, would be misled. A step therefore waits until all threads sleep.
use crate::clock::Clock;
use crate::start::Start;
use splitbrain_core::calendar::Skip;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::speed::{Pacing, SpeedReport};
use splitbrain_core::{Action, Link, Name, Nanos, TrafficShape};
use splitbrain_host::backend::HostBackend;
use splitbrain_host::clock::pace::{PaceOrder, PaceReport, TimeLine, real_now};
use splitbrain_host::load::SchedulingDelayMeter;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, UNIX_EPOCH};

/// Real time between two measurements of the load.
pub(crate) const INTERVAL: Duration = Duration::from_millis(250);
/// A fixed speed that is reached needs the reports only for their obstacles.
const STEADY_INTERVAL: Duration = Duration::from_secs(1);
/// Real time for which even an idle machine can delay a program.
const USUAL_STALL: Nanos = Nanos::millis(200);
/// Time of the run between two measurements of the delay, for a system with long timers.
const MAX_UNSEEN_DELAY: Nanos = Nanos::millis(500);
const DEMAND: f64 = 0.7;
/// Factor by which an automatic speed can rise in one step.
const MAX_RISE: f64 = 4.0;
/// Share of the failure timeout that a delay of the scheduler may take at an automatic speed.
const DELAY_SHARE: f64 = 0.1;
/// Share of a late answer that still counts after one interval. Without it, the speed would return at once.
const MEMORY: f64 = 0.8;
/// Real time that the programs get between two skips.
const SKIP_INTERVAL: Duration = Duration::from_millis(15);
/// Real time after which the skips no longer wait for programs that are always busy.
const SKIP_PATIENCE: Duration = Duration::from_secs(120);

/// What the runner and the governor tell each other.
pub(crate) struct Dial {
    /// Highest speed that the runner allows now.
    pub most: u32,
    pub reports: Vec<(Name, SpeedReport)>,
    /// Longest scheduling delay, in the time of the run.
    pub delay: Nanos,
}

pub(crate) struct Governor {
    backend: Arc<dyn HostBackend>,
    clock: Clock,
    pacing: Pacing,
    dial: Arc<Mutex<Dial>>,
    meter: SchedulingDelayMeter,
    /// The speed between actions.
    cruise: u32,
    measured: Instant,
    /// Real time that the pacers have recently needed for an answer.
    lag: Duration,
    /// The last start of a program, until its host is idle.
    started: Option<Start>,
    is_proven: bool,
    obstacle: Option<String>,
    /// Nanoseconds by which the hosts are ahead of the clock of the history.
    uncounted: i64,
    /// Real time for which skips have waited since the hosts last slept.
    restless: Duration,
    shaped_links: BTreeSet<Link>,
    /// The hosts whose processors or disks are slow, with the id of the fault that slows the processors.
    slowed: BTreeSet<(Name, Option<u32>)>,
}

pub(crate) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("the mutex is not poisoned")
}

/// Returns the next automatic speed. `demand` and the real scheduling `delay` were measured at the speed `now`.
fn affordable(now: u32, most: u32, demand: f64, delay: Nanos, timeout: Nanos) -> u32 {
    let by_demand = f64::from(now) * (DEMAND / demand).clamp(1.0 / MAX_RISE, MAX_RISE);
    let by_delay = DELAY_SHARE * timeout.as_secs_f64() / delay.as_secs_f64();
    let next = (by_demand.min(by_delay) as u32).clamp(1, most);
    // Each change interrupts the waits of all programs.
    let is_small = next.abs_diff(now) * 4 < now && next != most && now <= most;
    if is_small { now } else { next }
}

/// Returns the highest speed at which twice the real `delay` stays within the `tolerance` of a program.
fn tolerable(tolerance: Nanos, delay: Nanos) -> u32 {
    (tolerance.0 / USUAL_STALL.max(delay * 2).0).clamp(1, u32::MAX.into()) as u32
}

fn faster(shape: TrafficShape, speed: u32) -> TrafficShape {
    let shorter = |time: Nanos| Nanos(time.0.div_ceil(speed.into()));
    TrafficShape {
        delay: shorter(shape.delay),
        jitter: shorter(shape.jitter),
        max_bytes_per_second: shape.max_bytes_per_second.saturating_mul(speed.into()),
        ..shape
    }
}

impl Governor {
    /// Starts the pacers. No process of the hosts may run yet.
    pub fn start(backend: Arc<dyn HostBackend>, clock: Clock, pacing: Pacing) -> std::io::Result<Governor> {
        let most = 1;
        let reports = Vec::new();
        let delay = Nanos::ZERO;
        let today = Nanos::from(UNIX_EPOCH.elapsed().unwrap_or_default()) - clock.now();
        let uncounted = pacing.start.map_or(0, |start| (start - today).0.cast_signed());
        let mut governor = Governor {
            backend,
            clock,
            pacing,
            dial: Arc::new(Mutex::new(Dial { most, reports, delay })),
            meter: SchedulingDelayMeter::start()?,
            cruise: 1,
            measured: Instant::now(),
            lag: Duration::ZERO,
            started: Some(Start::now()),
            is_proven: false,
            obstacle: None,
            uncounted,
            restless: Duration::ZERO,
            shaped_links: BTreeSet::new(),
            slowed: BTreeSet::new(),
        };
        let unseen = Nanos(pacing.timeout.0 / 60).min(MAX_UNSEEN_DELAY);
        governor.meter.set_period(Nanos(unseen.0 / u64::from(pacing.top)));
        if let Err(why) = governor.follow(TimeLine::default()) {
            governor.give_up(why);
        }
        Ok(governor)
    }

    pub fn dial(&self) -> Arc<Mutex<Dial>> {
        self.dial.clone()
    }

    fn speed(&self) -> u32 {
        self.clock.line().speed()
    }

    fn report(&self, host: Option<Name>, proof: Option<String>, obstacle: Option<String>) {
        let first = self.backend.cluster_layout().host_locations.keys().next().copied();
        let factor = self.speed();
        let report = SpeedReport {
            factor,
            proof,
            obstacle,
        };
        lock(&self.dial)
            .reports
            .extend(host.or(first).map(|host| (host, report)));
    }

    fn give_up(&mut self, why: String) {
        let why = self.backend.logs().secrets_to_mask().mask(&why);
        self.obstacle = Some(why.clone());
        self.cruise = 1;
        // The hosts that still answer must not stay fast.
        let _ = self.set_speed(1);
        self.report(None, None, Some(why));
    }

    /// Adds the scheduling delay at the current speed to the dial. Returns the real one.
    fn take_delay(&self) -> Nanos {
        let delay = self.meter.take_longest_delay();
        let speed = self.speed();
        let mut dial = lock(&self.dial);
        dial.delay = dial.delay.max(delay * u64::from(speed));
        delay
    }

    fn set_speed(&self, speed: u32) -> Result<(), String> {
        if speed == self.speed() {
            return Ok(());
        }
        self.take_delay();
        let own = self.clock.change_line(|line| line.with_speed(speed, real_now()));
        self.report(None, None, None);
        let lines = self
            .backend
            .pace(PaceOrder::Change(speed))?
            .into_iter()
            .map(|(_, report)| report.line.ahead_by(-self.uncounted));
        let common = lines.fold(own, |one, other| {
            std::cmp::max_by_key(one, other, |line| line.lead_at(0))
        });
        self.clock.change_line(|_| common);
        self.follow(common)
    }

    /// Sends a line of the history's clock to all hosts.
    fn follow(&self, line: TimeLine) -> Result<(), String> {
        self.backend
            .pace(PaceOrder::Follow(line.ahead_by(self.uncounted)))
            .map(drop)
    }

    /// Returns the answers of all pacers. Fails if one has met an obstacle.
    fn ask(&self, order: PaceOrder) -> Result<Vec<(Name, PaceReport)>, String> {
        let reports = self.backend.pace(order)?;
        let obstacle = reports
            .iter()
            .find_map(|(host, report)| Some(format!("{host}: {}", report.obstacle.as_ref()?)));
        obstacle.map_or(Ok(reports), Err)
    }

    /// Returns the real time since the last measurement, and the demand in this time.
    fn measure(&mut self, reports: &[(Name, PaceReport)]) -> (Duration, f64) {
        let elapsed = std::mem::replace(&mut self.measured, Instant::now()).elapsed();
        let busy = reports.iter().map(|(_, report)| report.busy).max().unwrap_or(0);
        (elapsed, busy as f64 / elapsed.as_nanos() as f64)
    }

    /// Implements [`splitbrain_core::World::skip`].
    pub fn skip(&mut self, skip: Skip) -> Result<bool, String> {
        self.obstacle.clone().map_or(Ok(()), Err)?;
        if self.speed() > 1 || self.measured.elapsed() < SKIP_INTERVAL {
            return Ok(false);
        }
        let (elapsed, demand) = self.measure(&self.ask(PaceOrder::Report)?);
        let is_busy = demand > DEMAND
            || self
                .ask(PaceOrder::FindRunning)?
                .iter()
                .any(|(_, report)| report.is_running);
        self.restless = if is_busy {
            self.restless + elapsed
        } else {
            Duration::ZERO
        };
        if is_busy && self.restless < SKIP_PATIENCE {
            return Ok(false);
        }
        let time = skip.duration.0.cast_signed();
        match skip.counted {
            true => _ = self.clock.change_line(|line| line.ahead_by(time)),
            false => self.uncounted += time,
        }
        self.follow(self.clock.line()).map(|()| true)
    }

    fn apply(&mut self, speed: u32) {
        if let Err(why) = self.set_speed(speed).and_then(|()| self.prove()) {
            self.give_up(why);
        }
    }

    /// Proves the first speed above 1.
    fn prove(&mut self) -> Result<(), String> {
        if self.speed() > 1 && !std::mem::replace(&mut self.is_proven, true) {
            for (host, PaceReport { proof, .. }) in self.backend.pace(PaceOrder::Prove)? {
                self.report(Some(host), proof, None);
            }
            // The probes are no load of the system.
            self.backend.pace(PaceOrder::Report)?;
            self.measured = Instant::now();
        }
        Ok(())
    }

    /// Measures the load, and adjusts the speed.
    pub fn adjust(&mut self) {
        let is_steady = !self.pacing.is_auto && self.cruise > 1 && self.cruise == lock(&self.dial).most;
        let is_real = self.obstacle.is_some() || self.pacing.top == 1;
        if is_real || self.measured.elapsed() < if is_steady { STEADY_INTERVAL } else { INTERVAL } {
            return;
        }
        let asked = Instant::now();
        let reports = match self.ask(PaceOrder::Report) {
            Ok(reports) => reports,
            Err(why) => return self.give_up(why),
        };
        let (_, demand) = self.measure(&reports);
        self.lag = asked.elapsed().max(self.lag.mul_f64(MEMORY));
        let delay = self.take_delay().max(self.lag.into());
        let most = lock(&self.dial).most;
        // Hosts are also idle while the candidates wait for their servers. The runner allows no speed then.
        self.started
            .take_if(|start| start.has_ended(Instant::now(), demand > DEMAND, self.pacing.is_auto) && most > 1);
        self.cruise = match self.started.is_some() || !self.slowed.is_empty() {
            _ if !self.shaped_links.is_empty() => self.cruise,
            true => 1,
            false if self.pacing.is_auto => {
                let tolerances = reports.iter().filter_map(|(_, report)| report.tolerance);
                let most = tolerances
                    .map(|tolerance| tolerable(tolerance, delay))
                    .fold(most, u32::min);
                affordable(self.cruise, most, demand, delay, self.pacing.timeout)
            }
            false => most,
        };
        self.apply(self.cruise);
    }

    /// Calls `execute` with the action that has the effect of `action` at the current speed.
    pub fn execute<T>(&mut self, action: &Action, execute: impl FnOnce(&Action) -> T) -> T {
        let at_speed = |action: &Action| match action {
            Action::Shape { links, shape } => Action::Shape {
                links: links.clone(),
                shape: faster(*shape, self.speed()),
            },
            other => other.clone(),
        };
        let changed = match action {
            Action::Verify { injection } => {
                return execute(&Action::Verify {
                    injection: at_speed(injection).into(),
                });
            }
            other => at_speed(other),
        };
        let was_shaped = !self.shaped_links.is_empty();
        self.note(action);
        let keeps_speed = was_shaped || matches!(action, Action::Shape { .. });
        if !keeps_speed {
            self.apply(1);
        }
        let result = execute(&changed);
        if let Action::Start { .. } = action {
            self.started = Some(Start::now());
        }
        if self.shaped_links.is_empty() && (self.started.is_some() || !self.slowed.is_empty()) {
            self.cruise = 1;
        }
        self.apply(self.cruise);
        result
    }

    /// Notes which faults limit the speed after `action`.
    fn note(&mut self, action: &Action) {
        let (id, is_slow) = match action {
            Action::Shape { links, shape } => {
                for link in links.to_vec() {
                    match *shape == TrafficShape::default() {
                        true => self.shaped_links.remove(&link),
                        false => self.shaped_links.insert(link),
                    };
                }
                return;
            }
            Action::Disk { disk, .. } => (None, disk.sync_delay > Nanos::ZERO),
            Action::Impair { fault, impairment, .. } => (Some(*fault), matches!(**impairment, Impairment::Cpu(_))),
            Action::Repair { fault, .. } => (Some(*fault), false),
            _ => return,
        };
        for host in action.hosts() {
            match is_slow {
                true => self.slowed.insert((*host, id)),
                false => self.slowed.remove(&(*host, id)),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_notices_stalls_limits_the_speed() {
        let most = |delay| tolerable(Nanos::secs(2), Nanos::millis(delay));
        assert_eq!([0, 250, 5000].map(most), [10, 4, 1]);
    }

    #[test]
    fn the_speed_follows_the_demand_and_the_delay() {
        let next = |now, demand, delay| affordable(now, 20, demand, Nanos::millis(delay), Nanos::secs(30));
        assert_eq!([next(1, 0.0, 0), next(4, 0.05, 1), next(16, 0.3, 1)], [4, 16, 20]);
        assert_eq!([next(20, 1.4, 1), next(20, 0.1, 600), next(1, 3.0, 1)], [10, 5, 1]);
        assert_eq!(next(16, 0.75, 1), 16, "a small change is not worth its cost");
    }
}
