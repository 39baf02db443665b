//! Injects clock faults. During a clock fault, a process or a whole host reads a wrong time.
//!
//! **Per process.** The module `process` skews the clocks of single processes. Programs read clocks through the vDSO,
//! a library that the kernel maps into each process. This module overwrites the clock functions of the vDSO with jumps
//! to a small code block (`stub`). The code block makes the real system call and changes the result. The patch works
//! for programs in any language, also in containers. The time of day and the monotonic clock can have an offset or a
//! wrong rate. With a *strobe*, the offset is periodically applied and removed.
//!
//! **Per host.** The module `host` skews the clock of a whole host, for example of a virtual machine.
//!
//! **Skipped time.** The module `pace` uses the same patch to let the clocks jump.
//!
//! To verify a skew, the harness makes a thread of the skewed process read its clocks. The fault fails if a clock does
//! not show the expected time.
//!
//! [`ClockFaults::update_skew`] also applies the skew to processes that start during a clock fault.
//!
//! Per-process clock faults have these limitations:
//! - Kernel timers (sleeps, timeouts of `epoll` and `futex`), file times and raw system calls use the true time. For
//!   example, a sleep in a Java program can be too long or too short, because the JVM passes a skewed time to the
//!   kernel.
//! - Clocks for CPU time and for alarms (such as `CLOCK_REALTIME_ALARM`) are never skewed.
//! - A newly started program may read the true time for up to 20 ms, until [`ClockFaults::update_skew`] patches it.
//! - In a process with its own time namespace, changing the clock rate also makes the monotonic clock jump.

mod capability_probe;
mod host;
pub mod pace;
mod process;
mod regs;
mod skew_params;
mod stub;
mod trace;
mod vdso;

pub use host::HostClockUndo;

use nix::unistd::Pid;
use process::{ExecIdentity, Restored, Seen, TargetProcess};
use skew_params::{SkewParams, UnskewedTimes};
use splitbrain_core::environment::ClockFaultScope;
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_core::{Proof, Skew};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use trace::TraceError;

/// Smallest clock drift that the verification can measure reliably, in nanoseconds.
const SHOWS: f64 = 1e6;
const READINGS: usize = 10;
/// Maximum wait between the first and the second reading of a clock.
const WAIT: Duration = Duration::from_millis(50);
/// Maximum time to keep trying to patch the clock functions of a process that calls `exec` repeatedly. Each `exec`
/// removes the patch.
const EXECS: Duration = Duration::from_secs(2);

/// State of one host's clock faults: the current skew, and the processes whose clock functions are patched.
///
/// All methods must be called from the same thread. While a method runs, no other thread may wait for child processes
/// (`waitpid`).
pub struct ClockFaults {
    sabotage: bool,
    params: SkewParams,
    skew: Skew,
    known: BTreeMap<i32, Known>,
    host: Option<host::Fault>,
    /// Whether some processes may still have an old skew that must be removed.
    sweeping: bool,
}

struct Known {
    identity: ExecIdentity,
    /// The process whose clock functions were patched, or `None` if patching failed.
    target: Option<TargetProcess>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Processes,
    Host,
}

/// Decides whether to skew the host's own clock or the clocks of its processes. The host's clock supports only jumps in
/// the time of day and small rate changes.
fn choose_method(skew: &Skew, of: ClockFaultScope, missing: Option<String>) -> Result<Method, String> {
    match of {
        ClockFaultScope::Process => Ok(Method::Processes),
        ClockFaultScope::Host => {
            host::check_skew(skew)?;
            if skew.strobe.0 > 0 && skew.strobe < host::MIN_STROBE {
                let finest = splitbrain_core::time::format_exact(host::MIN_STROBE);
                return Err(format!(
                    "the strobe of a host's clock must be at least {finest}: use clock = \"process\""
                ));
            }
            missing.map_or(Ok(Method::Host), Err)
        }
        ClockFaultScope::Auto => Ok(choose_method(skew, ClockFaultScope::Host, missing).unwrap_or(Method::Processes)),
    }
}

impl ClockFaults {
    /// Creates the state for a host whose clocks are not skewed.
    pub fn new(sabotage: Option<FaultBypass>) -> ClockFaults {
        ClockFaults {
            sabotage: sabotage == Some(FaultBypass(FaultKind::Clock)),
            params: SkewParams::default(),
            skew: Skew::default(),
            known: BTreeMap::new(),
            host: None,
            sweeping: false,
        }
    }

    /// Returns the methods of skewing clocks that do not work on this machine, each with the reason. The key `vdso`
    /// stands for the clocks of single processes, and `host-clock` for the machine's own clock.
    pub fn missing_capabilities() -> BTreeMap<String, String> {
        let found = [("vdso", capability_probe::missing()), ("host-clock", host::missing())];
        let found = found
            .into_iter()
            .filter_map(|(what, why)| Some((what.to_string(), why?)));
        found.collect()
    }

    /// Returns the data that is needed to restore the host's own clock. The caller must write this data to a file
    /// before it calls [`ClockFaults::set_skew`]. Returns `None` if the skew does not change the host's own clock.
    pub fn host_clock_restore_data(&self, skew: Skew, of: ClockFaultScope) -> Result<Option<HostClockUndo>, String> {
        if let Some(fault) = &self.host {
            return Ok(Some(fault.undo.clone()));
        }
        match choose_method(&skew, of, host::missing())? {
            Method::Host if !skew.is_none() => HostClockUndo::now().map(Some),
            _ => Ok(None),
        }
    }

    /// Whether [`ClockFaults::update_skew`] must be called at least every 20 ms.
    pub fn needs_update(&self) -> bool {
        self.sweeping || !self.skew.is_none()
    }

    /// Sets a new clock skew, and verifies that it took effect. The skew applies either to the given processes or to
    /// the whole host. The value `Skew::default()` restores the true time.
    ///
    /// `processes` contains the name and the pid of every process on the host, including child processes. The returned
    /// proofs describe the observed clock readings. The caller must write the host's name into the field `host_or_link`
    /// of each proof.
    ///
    /// This method takes about 1 ms per process, and another 50 ms if the skew changes the rate of a clock.
    pub fn set_skew(
        &mut self,
        skew: Skew,
        of: ClockFaultScope,
        processes: &[(String, Pid)],
    ) -> Result<Vec<Proof>, String> {
        skew.check_ranges()?;
        let means = choose_method(&skew, of, host::missing())?;
        let mut proofs = Vec::new();
        if means == Method::Host && !skew.is_none() {
            self.sweeping = true;
            proofs.extend(self.restore_processes(processes)?);
            let undo = match self.host.take() {
                Some(fault) => fault.undo,
                None => HostClockUndo::now()?,
            };
            let began = host::Fault::begin_skew(undo.clone(), skew, self.sabotage);
            let (fault, saw) = began.map_err(|why| format!("{why}{}", restore_error(&undo)))?;
            self.host = Some(fault);
            self.skew = skew;
            proofs.push(proof("host", saw));
            return Ok(proofs);
        }
        if let Some(fault) = self.host.take() {
            proofs.push(proof("host", fault.undo.restore()?));
        }
        if skew.is_none() {
            self.skew = skew;
            self.sweeping = true;
            proofs.extend(self.restore_processes(processes)?);
            if proofs.is_empty() {
                proofs.push(proof("host", "clocks correct".to_string()));
            }
        } else {
            self.params = self.params.with_skew(&skew, &UnskewedTimes::now());
            self.skew = skew;
            proofs.extend(self.skew_processes(processes)?);
        }
        Ok(proofs)
    }

    /// Applies the skew to new processes and to processes that have called `exec`. If the fault makes the host's clock
    /// jump back and forth, this method also performs the jumps. The caller must call this method right after each
    /// start of a process, and every 20 ms while [`ClockFaults::needs_update`] returns true.
    ///
    /// A process whose clocks cannot be skewed is reported as an error only once.
    pub fn update_skew(&mut self, processes: &[(String, Pid)]) -> Result<(), String> {
        trace::release_late_threads();
        if let Some(fault) = &mut self.host {
            fault.toggle_offset_if_due()?;
        }
        self.known
            .retain(|known, _| processes.iter().any(|(_, pid)| pid.as_raw() == *known));
        if self.host.is_some() || self.skew.is_none() {
            if self.sweeping {
                // If a process forked while its clocks were restored, the child may still have the old skew.
                let restored = self.restore_processes(processes)?;
                self.sweeping = !restored.is_empty();
            }
            return Ok(());
        }
        let mut errors = Vec::new();
        for (name, pid) in processes {
            let identity = ExecIdentity::from_pid(*pid);
            let known = self.known.get(&pid.as_raw());
            if identity.is_none() || known.map(|known| &known.identity) == identity.as_ref() {
                continue;
            }
            if let Err(why) = self.skew_process(name, *pid) {
                errors.push(why);
            }
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors.join("; "))
        }
    }

    /// Checks that the host's clock or the clocks of the patched processes are still skewed.
    pub fn verify_skew(&self) -> Result<String, String> {
        if let Some(fault) = &self.host {
            return fault.verify();
        }
        let mut observed = Proof::PROCESS_ALREADY_DEAD;
        for (pid, known) in &self.known {
            match known.target.as_ref().map(|target| target.verify_skew(&self.params)) {
                Some(Ok(())) => observed = "the processes still read the skewed time",
                Some(Err(TraceError::Gone)) => {}
                Some(Err(TraceError::Other(why))) => {
                    return Err(format!("{why}: another program may have changed or traced the process"));
                }
                Some(Err(TraceError::Busy)) | None => return Err(format!("failed to read the clocks of pid {pid}")),
            }
        }
        Ok(observed.to_string())
    }

    fn skew_processes(&mut self, processes: &[(String, Pid)]) -> Result<Vec<Proof>, String> {
        let mut seen = Vec::new();
        for (name, pid) in processes {
            if let Some(first) = self.skew_process(name, *pid)? {
                seen.push((name, *pid, first, None));
            }
        }
        let gain = self
            .params
            .0
            .iter()
            .map(|entry| (entry.rate() - 1.0).abs())
            .fold(0.0, f64::max);
        if gain > 0.0 {
            // The clocks must drift for some time before the drift can be measured.
            std::thread::sleep(WAIT.min(Duration::from_nanos((SHOWS / gain) as u64)));
            for (name, pid, first, second) in &mut seen {
                // A slow reading is too inexact to show the drift, so the clocks are read again.
                for _ in 0..READINGS {
                    *second = self.skew_process(name, *pid)?;
                    if second.is_none_or(|second| self.drifts_show(first, &second)) {
                        break;
                    }
                }
            }
        }
        let words = |(name, pid, first, second): (&String, Pid, Seen, Option<Seen>)| {
            let saw = format!(
                "{name} (pid {pid}): {clocks}",
                clocks = self.in_words(&first, second.as_ref())
            );
            proof(name, saw)
        };
        let proofs: Vec<Proof> = seen.into_iter().map(words).collect();
        if proofs.is_empty() {
            return Ok(vec![proof(
                "host",
                format!(
                    "no process is running; new processes will have the clock skew {skew}",
                    skew = self.skew
                ),
            )]);
        }
        Ok(proofs)
    }

    /// Applies the current skew to a process, and returns its clock readings. Returns `None` if the process has ended.
    fn skew_process(&mut self, name: &str, pid: Pid) -> Result<Option<Seen>, String> {
        let begin = Instant::now();
        while let Some(identity) = ExecIdentity::from_pid(pid) {
            match self.give(pid, &identity) {
                Ok(seen) => return Ok(Some(seen)),
                // The process has called `exec` and must be patched again.
                Err(TraceError::Gone) if begin.elapsed() < EXECS => {}
                Err(TraceError::Gone) if ExecIdentity::from_pid(pid).is_none() => break,
                Err(trouble) => {
                    self.known.insert(pid.as_raw(), Known { identity, target: None });
                    let why = match trouble {
                        TraceError::Other(why) => why,
                        _ => format!("pid {pid} calls exec repeatedly"),
                    };
                    return Err(format!("{name}: {why}"));
                }
            }
        }
        self.known.remove(&pid.as_raw());
        Ok(None)
    }

    fn give(&mut self, pid: Pid, identity: &ExecIdentity) -> Result<Seen, TraceError> {
        let known = self
            .known
            .get(&pid.as_raw())
            .filter(|known| known.identity == *identity);
        if let Some(target) = known.and_then(|known| known.target.as_ref()) {
            return target.apply_skew(&self.params, self.sabotage);
        }
        let target = TargetProcess::from_pid(pid)?;
        let seen = target.apply_skew(&self.params, self.sabotage)?;
        let known = Known {
            identity: target.identity.clone(),
            target: Some(target),
        };
        self.known.insert(pid.as_raw(), known);
        Ok(seen)
    }

    fn drifts_show(&self, first: &Seen, second: &Seen) -> bool {
        let readings = [skew_params::REALTIME, skew_params::MONOTONIC]
            .into_iter()
            .zip(first.readings.iter().zip(&second.readings));
        let mut drifting = readings.filter(|(clock, _)| self.params.0[*clock].has_drift());
        drifting.all(|(_, (first, second))| first.proves_drift(second))
    }

    /// Describes the observed clock readings, for example `realtime reads +1h, monotonic true, stopped 0.9ms`.
    fn in_words(&self, first: &Seen, second: Option<&Seen>) -> String {
        let mut words = Vec::new();
        for (n, clock) in [skew_params::REALTIME, skew_params::MONOTONIC].into_iter().enumerate() {
            let entry = &self.params.0[clock];
            let name = skew_params::ALL[clock].name;
            if entry.is_unskewed() {
                words.push(format!("{name} correct"));
                continue;
            }
            let last = second.unwrap_or(first).readings[n];
            let mut word = format!("{name} reads {difference}", difference = last.format_offset());
            if entry.has_strobe() {
                word += " (alternates with the correct time)";
            }
            if let (Some(second), true) = (second, entry.has_drift()) {
                let rate = f64::from(self.skew.rate_ppm) / 1e6;
                let shows = first.readings[n].proves_drift(&second.readings[n]);
                word += &format!(" at rate x{rate}");
                word += if shows {
                    ""
                } else {
                    " (the drift is still too small to measure)"
                };
            }
            words.push(word);
        }
        let held = first
            .stopped_for
            .max(second.map_or(Duration::ZERO, |seen| seen.stopped_for));
        words.push(stopped(held));
        words.join(", ")
    }

    fn restore_processes(&mut self, processes: &[(String, Pid)]) -> Result<Vec<Proof>, String> {
        let known = std::mem::take(&mut self.known);
        self.params = SkewParams::default();
        let mut proofs = Vec::new();
        let mut errors = Vec::new();
        for (name, pid) in processes {
            let known = known.get(&pid.as_raw());
            let known = known.filter(|known| Some(&known.identity) == ExecIdentity::from_pid(*pid).as_ref());
            match restore(*pid, known.and_then(|known| known.target.as_ref())) {
                Ok(None) | Err(TraceError::Gone) => {}
                Ok(Some(Restored {
                    stopped_for: held,
                    patch_removed: whole,
                })) => {
                    let bytes = if whole {
                        "its vDSO is restored"
                    } else {
                        "the unused patch stays in memory, because a signal handler may return to it"
                    };
                    let saw = format!(
                        "{name} (pid {pid}): clocks correct, {bytes}, {stopped}",
                        stopped = stopped(held)
                    );
                    proofs.push(proof(name, saw));
                }
                Err(TraceError::Other(why)) => errors.push(format!("{name}: {why}")),
                Err(TraceError::Busy) => errors.push(format!("{name}: pid {pid} could not be patched in time")),
            }
        }
        if errors.is_empty() {
            Ok(proofs)
        } else {
            Err(errors.join("; "))
        }
    }
}

/// Restores the clocks of a process. Returns `None` if its clock functions were not patched.
fn restore(pid: Pid, known: Option<&TargetProcess>) -> Result<Option<Restored>, TraceError> {
    if let Some(target) = known {
        return target.restore_clocks().map(Some);
    }
    // If this program cannot access the process's memory, it cannot have patched the process.
    match TargetProcess::from_pid(pid) {
        Ok(target) if target.is_vdso_patched()? => target.restore_clocks().map(Some),
        _ => Ok(None),
    }
}

/// Restores the host's clock after a failed injection. If the clock cannot be restored, returns the error as text.
fn restore_error(undo: &HostClockUndo) -> String {
    undo.restore()
        .map_or_else(|why| format!("; and {why}"), |_| String::new())
}

fn proof(at: &str, saw: String) -> Proof {
    Proof {
        host_or_link: at.to_string(),
        observed: saw,
    }
}

fn stopped(held: Duration) -> String {
    format!("stopped for {ms:.2}ms", ms = held.as_secs_f64() * 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::{ClockOffset, Nanos, SkewedClocks as Which};

    #[test]
    fn the_means_fit_what_is_asked() {
        let hour = Skew {
            clocks: Which::Realtime,
            offset: ClockOffset(3_600_000_000_000),
            ..Skew::default()
        };
        let both = Skew {
            clocks: Which::Both,
            ..hour
        };
        let little = Skew {
            rate_ppm: 1_050_000,
            ..Skew::default()
        };
        let much = Skew {
            rate_ppm: 2_000_000,
            ..Skew::default()
        };
        let quick = Skew {
            strobe: Nanos::millis(5),
            ..hour
        };
        let host = Some(Method::Host);
        let processes = Some(Method::Processes);
        let none = None;
        for (skew, [auto, process, only_host]) in [
            (hour, [host, processes, host]),
            (both, [processes, processes, none]),
            (little, [host, processes, host]),
            (much, [processes, processes, none]),
            (quick, [processes, processes, none]),
        ] {
            for (of, want) in [
                (ClockFaultScope::Auto, auto),
                (ClockFaultScope::Process, process),
                (ClockFaultScope::Host, only_host),
            ] {
                assert_eq!(choose_method(&skew, of, None).ok(), want, "{skew} of {of:?}");
                let missing = Some("no right".to_string());
                let want = if of == ClockFaultScope::Host { none } else { processes };
                assert_eq!(
                    choose_method(&skew, of, missing).ok(),
                    want,
                    "{skew} of {of:?} without the right"
                );
            }
        }
    }
}
