//! Gives the runs of a series their speed.
use super::FinishedRun;
use crate::harness::Harness;
use crate::harness::progress::Progress;
use splitbrain_core::Plan;
use splitbrain_core::speed::Speed;
use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Default)]
pub struct SeriesSpeed {
    /// Whether a plan without the key `speed` skips idle time.
    pub is_auto: bool,
    has_obstacle: AtomicBool,
}

impl SeriesSpeed {
    /// Returns the speed of the next run of `plan`.
    pub fn of(&self, plan: &Plan) -> Speed {
        match plan
            .speed
            .unwrap_or(if self.is_auto { Speed::Auto } else { Speed::REAL })
        {
            _ if self.has_obstacle.load(Ordering::Relaxed) => Speed::REAL,
            Speed::Auto if !plan.placement().allows_speed() => Speed::REAL,
            speed => speed,
        }
    }

    /// Returns `plan` with this speed.
    pub fn apply<'a>(&self, plan: &'a Plan) -> Cow<'a, Plan> {
        match self.of(plan) {
            speed if speed == plan.speed.unwrap_or(Speed::REAL) => Cow::Borrowed(plan),
            speed => Cow::Owned(plan.at_speed(speed)),
        }
    }

    /// Gives the further runs real speed if `run` has met an obstacle. Returns `true` in this case, because the
    /// tracer may have broken the run or slowed it down, or a clock may have stayed behind.
    pub fn spoils(&self, run: &FinishedRun, harness: &Harness) -> bool {
        let Some(why) = &run.speed.obstacle else { return false };
        if !self.has_obstacle.swap(true, Ordering::Relaxed) {
            harness.report(Progress::Narrowed { dropped: "speed", why });
        }
        true
    }
}
