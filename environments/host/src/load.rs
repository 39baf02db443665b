//! Measures the load of this machine: scheduling delay, idle processor time and free memory.
//!
//! The *scheduling delay* measures how late a sleeping thread wakes up. The timers of a tested system on the same
//! machine are late by a similar amount.
//!
//! Caveats: Linux schedules the measuring thread ahead of busy threads, because it mostly sleeps. A busy process can
//! therefore wait longer than the measured delay. [`MachineUsage`] ignores cgroup limits, but CPU throttling by a
//! cgroup shows up as scheduling delay.
use crate::linux::threads::{SpawnedThreads, spawn_named};
use splitbrain_core::Nanos;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Shortest and longest sleep of the meter. A stall can appear shorter by one sleep.
const SLEEP: [Nanos; 2] = [Nanos::millis(20), Nanos::millis(200)];

/// Thread that measures the scheduling delay. The thread ends when this value is dropped.
#[derive(Debug)]
pub struct SchedulingDelayMeter(Arc<Meter>);

/// Both values are nanoseconds.
#[derive(Debug, Default)]
struct Meter {
    worst: AtomicU64,
    period: AtomicU64,
}

impl SchedulingDelayMeter {
    /// Starts the thread. Fails if the process may not create more threads.
    pub fn start() -> std::io::Result<SchedulingDelayMeter> {
        let meter = SchedulingDelayMeter(Arc::default());
        let shared = Arc::downgrade(&meter.0);
        spawn_named("delay meter", move || {
            SpawnedThreads::leave();
            let mut before = Instant::now();
            while let Some(meter) = shared.upgrade() {
                let sleep = Nanos(meter.period.load(Ordering::Relaxed)).clamp(SLEEP[0], SLEEP[1]);
                std::thread::sleep(sleep.into());
                let last = std::mem::replace(&mut before, Instant::now());
                meter
                    .worst
                    .fetch_max((Nanos::from(before - last) - sleep).0, Ordering::Relaxed);
            }
        })?;
        Ok(meter)
    }

    /// Sets the time between two measurements, within the limits of the meter.
    pub fn set_period(&self, period: Nanos) {
        self.0.period.store(period.0, Ordering::Relaxed);
    }

    /// Returns the longest delay since the previous call.
    pub fn take_longest_delay(&self) -> Nanos {
        Nanos(self.0.worst.swap(0, Ordering::Relaxed))
    }
}

/// Returns `true` if so many processes have waited for a processor in the last minute that each one is several times
/// slower than usual.
pub fn is_crowded() -> bool {
    const PROCESSES_PER_PROCESSOR: usize = 4;
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = text.split(' ').next().and_then(|load| load.parse::<f64>().ok());
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    load.is_some_and(|load| load >= (processors * PROCESSES_PER_PROCESSOR) as f64)
}

/// Returns how many threads run or wait for a processor at this moment, for each processor, without the caller.
pub fn run_queue() -> f64 {
    parse_run_queue(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
}

/// In a container, the file describes the whole machine, and so does its number of processors.
fn parse_run_queue(stat: &str) -> f64 {
    let processors = stat
        .lines()
        .filter(|line| line.starts_with("cpu") && !line.starts_with("cpu "));
    let running = stat
        .lines()
        .find_map(|line| line.strip_prefix("procs_running ")?.parse::<u32>().ok());
    f64::from(running.unwrap_or(0).saturating_sub(1)) / processors.count().max(1) as f64
}

/// Processor and memory usage of the machine, read from `/proc` (see proc(5)). A value that cannot be read is 0.
#[derive(Clone, Copy, Debug)]
pub struct MachineUsage {
    idle_ticks: u64,
    total_ticks: u64,
    /// Memory that new processes can use, in MB.
    pub free_megabytes: u64,
}

impl MachineUsage {
    /// Reads the current values.
    pub fn read() -> MachineUsage {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        MachineUsage::parse(&read("/proc/stat"), &read("/proc/meminfo"))
    }

    fn parse(stat: &str, meminfo: &str) -> MachineUsage {
        let numbers = |text: &str, name| {
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            line.unwrap_or_default()
                .split(' ')
                .flat_map(str::parse::<u64>)
                .collect::<Vec<_>>()
        };
        // The first eight columns add up to the total. The fourth column is the idle time without waits for disks.
        // The second column also counts as idle, because it is the time of processes with a low priority.
        let ticks = numbers(stat, "cpu ");
        MachineUsage {
            idle_ticks: [1, 3].iter().filter_map(|column| ticks.get(*column)).sum(),
            total_ticks: ticks.iter().take(8).sum(),
            free_megabytes: numbers(meminfo, "MemAvailable:").first().map_or(0, |size| size / 1000),
        }
    }

    /// Returns the idle share of the processor time, from 0 to 1, between an earlier measurement and this measurement.
    pub fn idle_share_since(&self, earlier: &MachineUsage) -> f64 {
        let total = self.total_ticks.saturating_sub(earlier.total_ticks).max(1);
        self.idle_ticks.saturating_sub(earlier.idle_ticks) as f64 / total as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_run_queue_is_shared_by_the_processors() {
        assert_eq!(parse_run_queue("cpu  1\ncpu0 1\ncpu1 1\nprocs_running 6\n"), 2.5);
        assert_eq!(parse_run_queue(""), 0.0);
    }

    #[test]
    fn only_idle_time_and_low_priorities_count_as_idle() {
        let earlier = MachineUsage::parse("cpu  5 0 5 10 0 0 0 0 0 0\ncpu0 1 1 1 1", "");
        let later = MachineUsage::parse(
            "cpu  45 5 15 30 15 0 0 10 7 0",
            "MemFree: 1 kB\nMemAvailable:   2000 kB",
        );
        assert_eq!((later.idle_share_since(&earlier), later.free_megabytes), (0.25, 2));
    }
}
