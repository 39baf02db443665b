//! Compares the time of a run with the real time that it took.
use splitbrain_core::calendar::Skip;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Body, Event, Nanos, Process};

/// The two times of one run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SpeedLog {
    /// The time that the programs have seen.
    pub time: Nanos,
    /// The real time in which it has passed.
    pub real: Nanos,
    /// Both times before the faults phase.
    pub setup: Nanos,
    /// See [`SpeedLog::setup`].
    pub real_setup: Nanos,
    /// Why the run could not skip time.
    pub obstacle: Option<String>,
    /// What has kept time from jumping for most of the run.
    pub busy: Option<String>,
}

impl SpeedLog {
    /// Returns one of this number of equal parts of the run.
    pub fn share(&self, parts: u64) -> SpeedLog {
        let part = |time: Nanos| Nanos(time.0 / parts);
        SpeedLog {
            time: part(self.time),
            real: part(self.real),
            setup: part(self.setup),
            real_setup: part(self.real_setup),
            ..self.clone()
        }
    }

    /// Reads a history.
    pub fn of(events: &[Event]) -> SpeedLog {
        let mut log = SpeedLog::default();
        let mut factor = 1;
        let mut passed = Nanos::ZERO;
        let mut jumped = Nanos::ZERO;
        for event in events.iter().filter(|event| event.process == Process::Control) {
            passed += Nanos((event.time - log.time).0 / factor);
            log.time = log.time.max(event.time);
            log.real = passed - jumped;
            match &event.body {
                Body::Phase {
                    phase: RunPhase::Faults,
                } => {
                    log.setup = log.time;
                    log.real_setup = log.real;
                }
                Body::Skipped(_, Skip { duration, counted }) if *counted => log.time += *duration,
                Body::Speed(_, report) => {
                    factor = report.factor.max(1).into();
                    jumped = report.skipped.unwrap_or_default();
                    log.obstacle = log.obstacle.or(report.obstacle.clone());
                    log.busy.clone_from(&report.busy);
                }
                _ => {}
            }
        }
        log
    }

    /// Returns `true` if the programs have seen more than the real time.
    pub fn is_fast(&self) -> bool {
        self.real < self.time
    }

    /// Returns the mean speed since the start of the faults phase.
    pub fn mean(&self) -> f64 {
        match self.real - self.real_setup {
            Nanos::ZERO => 1.0,
            real => (self.time - self.setup).as_secs_f64() / real.as_secs_f64(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::speed::SpeedReport;
    use splitbrain_core::{Event, Kind};

    /// Each report has its time, its factor and the skipped time. The faults last from 5 s to 125 s.
    fn log(reports: [(u64, u32, u64); 2]) -> SpeedLog {
        let speed = |(seconds, factor, skipped)| {
            let report = SpeedReport {
                factor,
                skipped: Some(Nanos::secs(skipped)),
                ..SpeedReport::default()
            };
            (seconds, Body::Speed("n1".parse().unwrap(), Box::new(report)))
        };
        let phases = [(5, RunPhase::Faults), (125, RunPhase::End)].map(|(at, phase)| (at, Body::Phase { phase }));
        let mut bodies = [reports.map(speed), phases].concat();
        bodies.sort_by_key(|(seconds, _)| *seconds);
        let events = bodies.into_iter().map(|(seconds, body)| Event {
            index: 0,
            time: Nanos::secs(seconds),
            process: Process::Control,
            kind: Kind::Info,
            body,
            error: None,
        });
        SpeedLog::of(&events.collect::<Vec<_>>())
    }

    #[test]
    fn the_mean_is_the_ratio_of_both_times() {
        let jumps = log([(5, 1, 3), (125, 1, 121)]);
        assert_eq!((jumps.mean(), jumps.real_setup), (60.0, Nanos::secs(2)));
        let older_release = log([(15, 10, 0), (115, 1, 0)]);
        assert_eq!((older_release.mean(), older_release.real_setup), (4.0, Nanos::secs(5)));
        assert!(older_release.is_fast() && !log([(5, 1, 0), (125, 1, 0)]).is_fast());
    }
}
