//! Implements clock faults. A clock can jump once, jump back and forth (strobe), or run at a wrong rate (drift).
//!
//! While a process runs, its monotonic clock must not be set back. If a fault has moved the clock ahead, the nemesis
//! therefore corrects the clock and restarts the processes.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use rand::seq::IndexedRandom;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Action, ClockOffset, HostRole, Nanos, Skew, SkewedClocks, UnsyncedWrites};

#[derive(Default)]
pub(super) struct Clock(Skew);

impl Fault for Clock {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        use Target::{All, Leader, Majority, Minority, NonLeader, One, Role};
        vec![FaultScope {
            excluded: &[(
                HostRole::Storage,
                "the storage uses no clock; use a host that writes to it",
            )],
            targets: &[
                Leader,
                One,
                Minority,
                Majority,
                All,
                NonLeader,
                Role(HostRole::Candidate),
                Role(HostRole::Server),
            ],
            ..FaultScope::of_hosts(FaultKind::Clock)
        }]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        self.0 = draw_skew(streams.get(Streams::DETAILS));
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.clock.map(|_| "clock")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        let Some(skew) = script.clock else { return Ok(()) };
        skew.check_ranges()?;
        if skew.is_none() {
            return Err("clock has no effect: set offset or rate-ppm".to_string());
        }
        self.0 = skew;
        Ok(())
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.clock = Some(self.0);
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let skew = self.0;
        let what = format!("clock of {}: {skew}", arguments.names());
        let hosts = arguments.targets;
        let mut healing = vec![Action::Clock {
            hosts: hosts.clone(),
            skew: Skew::default(),
        }];
        if leaves_ahead(&skew) {
            let kill = Action::Kill {
                hosts: hosts.clone(),
                unsynced: UnsyncedWrites::Kept,
            };
            healing.extend([kill, Action::Start { hosts: hosts.clone() }]);
        }
        Some(OpenEffect {
            kind: FaultKind::Clock,
            what,
            targets: hosts.clone(),
            injection: Action::Clock { hosts, skew },
            healing,
            silences: false,
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            in_attached_containers: false,
            ..HostSupport::DEFAULT
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems(match platform {
            Platform::Simulator => "simulated",
            Platform::Sandbox | Platform::Container => "vDSO, per process",
            Platform::Machine => "host clock, or vDSO per process",
        })
    }
}

/// Returns `true` if this skew can move a monotonic clock ahead of the true time.
fn leaves_ahead(skew: &Skew) -> bool {
    skew.clocks != SkewedClocks::Realtime && (skew.offset > ClockOffset(0) || skew.rate_ppm > Skew::NORMAL_RATE_PPM)
}

/// Returns a random clock fault: a jump of 100 ms to 1 h, a repeated jump (strobe), or a wrong rate (drift).
fn draw_skew(rng: &mut Rng) -> Skew {
    let all = [SkewedClocks::Both, SkewedClocks::Realtime, SkewedClocks::Monotonic];
    let mut skew = Skew {
        clocks: *all.choose(rng).expect("the array is not empty"),
        ..Skew::default()
    };
    match rng.random_range(0..5) {
        0 | 1 => skew.offset = draw_offset(rng, 100, 3_600_000),
        2 => {
            skew.offset = draw_offset(rng, 100, 10_000);
            skew.strobe = Nanos::millis(rng.random_range(50..=1000));
        }
        3 => skew.rate_ppm = rng.random_range(500_000..=2_000_000),
        _ => skew.rate_ppm = rng.random_range(950_000..=1_050_000),
    }
    if skew.is_none() {
        skew.rate_ppm += 1_000;
    }
    skew
}

/// Returns a random positive or negative offset whose size is in `least..=most`, in milliseconds. Each order of
/// magnitude is about equally likely, because some systems have timeouts of milliseconds and others of minutes.
fn draw_offset(rng: &mut Rng, least: u64, most: u64) -> ClockOffset {
    let doublings = rng.random_range(0..=(most / least).ilog2());
    let from = least << doublings;
    let ms = i64::try_from(rng.random_range(from..=(2 * from).min(most))).expect("an hour fits");
    let sign = if rng.random_bool(0.5) { 1 } else { -1 };
    ClockOffset(sign * ms * 1_000_000)
}
