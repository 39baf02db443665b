//! Estimates the time that a scorecard still needs.
//!
//! The *work* of a run is the time that passes for the system. The finished runs tell how much real time a unit of it
//! takes, and how many runs the machine carries. Repetitions run beside them, and count only if they end later.
use splitbrain_core::Nanos;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Share of its time so far that an overdue run is expected to need on top.
const OVERDUE: f64 = 0.2;

pub struct Forecast {
    began: Instant,
    /// The estimate before the first run.
    first: Nanos,
    /// Start and work of the active runs, by their seeds.
    active: BTreeMap<Option<u64>, (Instant, Nanos)>,
    /// Real time and work of the finished runs.
    finished: (Duration, Nanos),
    /// Start and expected duration of the runs that are repeated because they are doubtful.
    retries: BTreeMap<Option<u64>, (Instant, Nanos)>,
}

fn remainder(expected: f64, age: Duration) -> f64 {
    (expected - age.as_secs_f64()).max(age.as_secs_f64() * OVERDUE)
}

impl Forecast {
    pub fn new(first: Nanos, began: Instant) -> Forecast {
        Forecast {
            began,
            first,
            active: BTreeMap::new(),
            retries: BTreeMap::new(),
            finished: Default::default(),
        }
    }

    pub fn start(&mut self, seed: Option<u64>, work: Nanos, now: Instant) {
        self.active.insert(seed, (now, work));
    }

    pub fn start_retry(&mut self, seed: Option<u64>, time: Nanos, now: Instant) {
        self.retries.insert(seed, (now, time));
    }

    /// Notes the end of a run, or of a retry.
    pub fn end(&mut self, seed: Option<u64>, now: Instant) {
        self.retries.remove(&seed);
        if let Some((start, work)) = self.active.remove(&seed) {
            self.finished = (self.finished.0 + (now - start), self.finished.1 + work);
        }
    }

    /// Returns the number of active runs.
    pub fn width(&self) -> usize {
        self.active.len()
    }

    /// `waiting` has the work of each run that has not started.
    pub fn left(&self, waiting: &[Nanos], now: Instant) -> Duration {
        let (time, work) = self.finished;
        let elapsed = now - self.began;
        if work == Nanos::ZERO {
            // Each further set of runs takes longer than the first one has so far.
            let sets = waiting.len().div_ceil(self.width().max(1)).max(1) as u32;
            return Duration::from_secs_f64(remainder(self.first.as_secs_f64(), elapsed)).max(elapsed * sets);
        }
        let cost = |own: &Nanos| own.as_secs_f64() * time.as_secs_f64() / work.as_secs_f64();
        let active = self
            .active
            .values()
            .map(|(start, work)| remainder(cost(work), now - *start));
        let times = active.chain(waiting.iter().map(cost));
        let busy = self.active.values().fold(time, |sum, (start, _)| sum + (now - *start));
        let width = f64::midpoint(busy.div_duration_f64(elapsed), self.width() as f64).max(1.0);
        // The last run goes on while the other clusters are idle.
        let rows = times.clone().sum::<f64>() / width + waiting.last().map_or(0.0, cost) * (1.0 - 1.0 / width) / 2.0;
        let retries = self
            .retries
            .values()
            .map(|(start, time)| remainder(time.as_secs_f64(), now - *start));
        Duration::from_secs_f64(times.chain(retries).fold(rows, f64::max).max(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_finished_runs_and_the_repetitions() {
        let began = Instant::now();
        let work = Nanos::secs(100);
        let mut forecast = Forecast::new(Nanos::secs(50), began);
        let at = |time| began + Duration::from_secs(time);
        (0..2).for_each(|seed| forecast.start(Some(seed), work, at(0)));
        assert_eq!(forecast.left(&[work; 10], at(5)).as_secs(), 45);
        assert_eq!(forecast.left(&[work; 10], at(30)).as_secs(), 150);
        for seed in 0..2 {
            forecast.end(Some(seed), at(40));
            forecast.start(Some(seed + 2), work, at(40));
        }
        // Ten runs of 40 s remain for two clusters.
        assert_eq!(forecast.left(&[work; 8], at(40)).as_secs(), 210);
        forecast.start_retry(Some(0), Nanos::secs(300), at(30));
        assert_eq!(forecast.left(&[work; 8], at(40)).as_secs(), 290);
    }
}
