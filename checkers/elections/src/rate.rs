//! Measures whether the clients invoke as many operations per second as the plan specifies.
//!
//! A client invokes one operation at a time, so the latency of the system limits the rate. This module measures the
//! time between two invocations of the same client. A measurement is discarded if an error, an election or a new fault
//! occurs between the two invocations.
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Kind, Nanos, Plan, Process};
use std::collections::BTreeMap;

/// Number of intervals between invocations that must be measured before a rate is reported. The intervals are random,
/// so the mean of fewer intervals is not reliable.
const MIN_INTERVALS: u32 = 100;
/// The planned rate counts as reached if the measured rate is at least this fraction of the planned rate.
const REACHED: f64 = 0.8;

#[derive(Default)]
pub(crate) struct RateMeter {
    last_invocation: BTreeMap<u32, Nanos>,
    intervals: u32,
    total: Nanos,
}

impl RateMeter {
    pub fn apply_event(&mut self, event: &Event, plan: &Plan) {
        let follows_rate = match event.body {
            Body::Write { .. } | Body::Read { .. } | Body::Next { .. } | Body::Run { .. } => true,
            Body::Get { .. } | Body::Set { .. } | Body::Cas { .. } => plan.workload == Workload::Register,
            Body::Elected { .. }
            | Body::Deposed { .. }
            | Body::Acquire { .. }
            | Body::Fault(_)
            | Body::Heal(_)
            | Body::Ready { .. }
            | Body::Stalled { .. } => return self.last_invocation.clear(),
            _ => false,
        };
        let (Process::Client(client), true) = (event.process, follows_rate) else {
            return;
        };
        match event.kind {
            Kind::Invoke => {
                if let Some(last) = self.last_invocation.insert(client, event.time) {
                    self.intervals += 1;
                    self.total += event.time - last;
                }
            }
            Kind::Ok => {}
            Kind::Fail | Kind::Info => drop(self.last_invocation.remove(&client)),
        }
    }

    /// Returns the measured rate of one client in operations per second, but only if it is clearly below the planned
    /// rate.
    pub fn rate_if_below_plan(&self, plan: &Plan) -> Option<f64> {
        let rate = f64::from(self.intervals) / self.total.as_secs_f64();
        (self.intervals >= MIN_INTERVALS && rate < REACHED * plan.rate).then_some(rate)
    }
}
