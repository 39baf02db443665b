//! Tells a start that the plan has spoiled from one during which the control process did not run.
//!
//! Hosts and timeouts give up on a control process that is suspended or starved. Their errors then look like a wrong
//! address or a missing program.
use crate::error::Error;
use splitbrain_core::{Environment, Nanos};
use splitbrain_host::load::SchedulingDelayMeter;
use std::time::Duration;

/// Shortest stall that can explain a failed start. It is the lowest value of `dead-man`.
const MIN_STALL: Nanos = Nanos::secs(2);
/// Time in which the thread of the meter notices a stall that has just ended.
const METER_DELAY: Duration = Duration::from_millis(50);

/// Executes the start of a run. Its error is a refusal, unless it is temporary or follows a stall.
pub(crate) fn watch_start<T>(environment: Environment, start: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    let meter = (environment != Environment::Sim).then(SchedulingDelayMeter::start);
    start().map_err(|error| {
        let stall = meter.and_then(Result::ok).map(|meter| {
            std::thread::sleep(METER_DELAY);
            meter.take_longest_delay()
        });
        after_stall(error, stall.unwrap_or_default())
    })
}

fn after_stall(error: Error, stall: Nanos) -> Error {
    match stall >= MIN_STALL {
        true => Error::transient_error(format!(
            "the control process did not run for {stall} during the start: try again when the machine has less load\n  \
             the start then failed: {}",
            error.message()
        )),
        false => error.at_startup(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_that_fails_after_a_stall_is_no_refusal() {
        let code = |millis| after_stall(Error::usage_error("no answer"), Nanos::millis(millis)).exit_code();
        assert_eq!([code(100), code(12_000)], [2, 4]);
    }
}
