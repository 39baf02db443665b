//! Says at which speed the time of a run has passed.
use splitbrain_core::calendar::Skip;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Body, Event, Nanos, Process};

/// The speed of one run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SpeedLog {
    /// Time from the start of the faults phase until the speed first exceeded 1. `None` if it never did.
    pub real_until: Option<Nanos>,
    /// Why the run could not be faster.
    pub obstacle: Option<String>,
    /// Real time before the faults phase.
    pub real_setup: Nanos,
    /// Each change of the speed, with its time in the faults phase.
    changes: Vec<(Nanos, u32)>,
    faults_start: Option<Nanos>,
    /// Time of the last event, and the speed since then.
    last: (Nanos, u32),
    /// Real time from the start of the faults phase to the last event.
    real: Nanos,
}

impl SpeedLog {
    /// Reads a history.
    pub fn of(events: &[Event]) -> SpeedLog {
        let mut log = SpeedLog::default();
        for event in events.iter().filter(|event| event.process == Process::Control) {
            let (before, speed) = log.last;
            let real = Nanos((event.time - before).0 / u64::from(speed.max(1)));
            match log.faults_start {
                Some(_) => log.real += real,
                None => log.real_setup += real,
            }
            log.last.0 = event.time.max(before);
            if let Body::Phase {
                phase: RunPhase::Faults,
            } = event.body
            {
                log.faults_start = Some(event.time);
            } else if let Body::Skipped(
                _,
                Skip {
                    duration,
                    counted: true,
                },
            ) = &event.body
            {
                log.last.0 += *duration;
            } else if let Body::Speed(_, report) = &event.body {
                log.last.1 = report.factor;
                log.obstacle = log.obstacle.or(report.obstacle.clone());
                let since_start = event.time - log.faults_start.unwrap_or(event.time);
                log.changes.push((since_start, report.factor));
                log.real_until = log.real_until.or((report.factor > 1).then_some(since_start));
            }
        }
        log
    }

    /// Returns the mean speed since the start of the faults phase.
    pub fn mean(&self) -> f64 {
        match self.faults_start.filter(|_| self.real > Nanos::ZERO) {
            Some(start) => (self.last.0 - start).as_secs_f64() / self.real.as_secs_f64(),
            None => 1.0,
        }
    }

    /// Returns `true` if this part of the faults phase had real speed.
    pub fn was_real_between(&self, from: Nanos, to: Nanos) -> bool {
        let first = self.changes.iter().rposition(|(at, _)| *at < from).unwrap_or(0);
        self.changes[first..]
            .iter()
            .all(|(at, factor)| *at > to || *factor == 1)
    }

    /// Returns `true` if everything until this time of the faults phase had real speed.
    pub fn was_real_until(&self, time: Nanos) -> bool {
        self.real_until.is_none_or(|until| time < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::speed::SpeedReport;
    use splitbrain_core::{Event, Kind};

    #[test]
    fn the_mean_is_the_ratio_of_both_times() {
        let speed = |factor| {
            splitbrain_core::UnsolicitedEvent::Speed(Box::new(SpeedReport {
                factor,
                proof: None,
                obstacle: None,
            }))
            .into_body("n1".parse().unwrap())
        };
        let phase = |phase| Body::Phase { phase };
        let bodies = [
            (5, phase(RunPhase::Faults)),
            (15, speed(10)),
            (115, speed(1)),
            (125, phase(RunPhase::End)),
        ];
        let events = bodies.map(|(seconds, body)| Event {
            index: 0,
            time: Nanos::secs(seconds),
            process: Process::Control,
            kind: Kind::Info,
            body,
            error: None,
        });
        let events = &events;
        let log = SpeedLog::of(events);
        assert_eq!((log.mean(), log.real_until), (4.0, Some(Nanos::secs(10))));
        assert!(log.was_real_until(Nanos::secs(9)) && !log.was_real_until(Nanos::secs(11)));
        let was_real = |(from, to)| log.was_real_between(Nanos::secs(from), Nanos::secs(to));
        assert_eq!(
            [(1, 9), (1, 115), (109, 115), (111, 115)].map(was_real),
            [true, false, false, true]
        );
        assert_eq!(log.real_setup, Nanos::secs(5));
        assert!(SpeedLog::of(&events[..1]).was_real_until(Nanos::MAX));
    }
}
