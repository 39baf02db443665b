//! Actions with which an environment injects and heals faults, for example "block a link".
//!
//! The nemesis translates a fault ("isolate the leader") into actions ("block n1>n2, n2>n1, ..."). Each environment
//! implements the actions in this module. After executing an action, the environment checks that the action took
//! effect. A successful action returns observations that prove its effect ([`Proof`]), for example a dropped test
//! packet.
//!
//! If several partitions block the same link, a single `Unblock` action opens the link. Before the nemesis unblocks a
//! link, it must therefore check that no other partition blocks the link.
use crate::impairment::Impairment;
use crate::link::LinkSet;
use crate::name::Name;
use crate::time::{self, ClockOffset, Nanos};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Delay, loss and other disturbances of the packets on a link. By default, the packets are not disturbed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Packets"))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct TrafficShape {
    /// Additional delay of each packet; `delay` plus `jitter` is at most 60 s.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub delay: Nanos,
    /// Maximum random deviation from `delay`, at most `delay`.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub jitter: Nanos,
    /// Share of lost packets.
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000000)))]
    pub loss_ppm: u32,
    /// Share of duplicated packets.
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000000)))]
    pub duplicate_ppm: u32,
    /// Share of packets that are sent without the delay; needs `delay`.
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000000)))]
    pub reorder_ppm: u32,
    /// Share of packets in which one bit is flipped.
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000000)))]
    pub corrupt_ppm: u32,
    /// Bandwidth in bytes per second, at least 1,000; 0 means no limit.
    #[serde(rename = "rate")]
    pub max_bytes_per_second: u64,
}

/// Specifies which clocks of a host are skewed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum SkewedClocks {
    /// The realtime clock and the monotonic clock.
    #[default]
    Both,
    /// The realtime clock (time of day).
    Realtime,
    /// The monotonic clock (time since boot). Timers use this clock.
    Monotonic,
}

/// Clock skew of a host: the deviation of its clocks from the true time. By default, the clocks are correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Skew {
    /// Clocks that change: `realtime`, `monotonic` or `both`.
    pub clocks: SkewedClocks,
    /// Jump of the clocks, for example `"+1h"` or `"-200ms"`; at most ten years.
    pub offset: ClockOffset,
    /// Speed of the clocks, from 100,000 to 10,000,000.
    #[cfg_attr(feature = "schema", schemars(extend("minimum" = 100000, "maximum" = 10000000)))]
    pub rate_ppm: u32,
    /// Interval at which `offset` is switched off and on; `"0s"` leaves it on.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub strobe: Nanos,
}

impl Skew {
    /// Value of `rate_ppm` for a clock that runs at the correct speed.
    pub const NORMAL_RATE_PPM: u32 = 1_000_000;
    /// Range of the supported values of `rate_ppm`.
    pub const SUPPORTED_RATES_PPM: std::ops::RangeInclusive<u32> = 100_000..=10_000_000;
    /// The largest supported offset in either direction: ten years.
    pub const MAX_OFFSET: ClockOffset = ClockOffset(10 * 365 * 24 * 3600 * 1_000_000_000);

    /// Returns `true` if the skew does not change any clock.
    pub fn is_none(&self) -> bool {
        self.offset == ClockOffset(0) && self.rate_ppm == Skew::NORMAL_RATE_PPM
    }

    /// Returns an error if a field of the skew is outside its supported range.
    pub fn check_ranges(&self) -> Result<(), String> {
        if !Skew::SUPPORTED_RATES_PPM.contains(&self.rate_ppm) {
            return Err(format!(
                "invalid rate-ppm {}: expected {} to {} (1000000 is the true rate)",
                self.rate_ppm,
                Skew::SUPPORTED_RATES_PPM.start(),
                Skew::SUPPORTED_RATES_PPM.end()
            ));
        }
        if self.offset.0.unsigned_abs() > Skew::MAX_OFFSET.0.unsigned_abs() {
            return Err(format!("invalid offset {}: the maximum is ten years", self.offset));
        }
        if self.strobe > Nanos::ZERO && self.offset == ClockOffset(0) {
            return Err("strobe needs an offset".to_string());
        }
        Ok(())
    }
}

impl Default for Skew {
    fn default() -> Skew {
        Skew {
            clocks: SkewedClocks::Both,
            offset: ClockOffset(0),
            rate_ppm: Skew::NORMAL_RATE_PPM,
            strobe: Nanos::ZERO,
        }
    }
}

/// Formats a skew for histories, for example `realtime +1h`, `rate x0.5` or `-200ms every 300ms`.
impl fmt::Display for Skew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = Vec::new();
        match self.clocks {
            SkewedClocks::Both => {}
            SkewedClocks::Realtime => words.push("realtime".to_string()),
            SkewedClocks::Monotonic => words.push("monotonic".to_string()),
        }
        if self.offset != ClockOffset(0) {
            words.push(self.offset.to_string());
        }
        if self.strobe > Nanos::ZERO {
            words.push(format!("every {}", time::format_exact(self.strobe)));
        }
        if self.rate_ppm != Skew::NORMAL_RATE_PPM {
            words.push(format!("rate x{}", f64::from(self.rate_ppm) / 1e6));
        }
        if self.is_none() {
            words = vec!["true".to_string()];
        }
        f.write_str(&words.join(" "))
    }
}

/// Behaviour of a host's disk, including disk faults. By default, the disk is healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Disk {
    /// Writes fail because no space is left.
    #[serde(rename = "full")]
    pub disk_full: bool,
    /// Additional duration of each sync, at most 10 s.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub sync_delay: Nanos,
    /// Share of syncs that fail with an input/output error.
    #[cfg_attr(feature = "schema", schemars(extend("maximum" = 1000000)))]
    pub sync_fail_ppm: u32,
}

impl Disk {
    /// The longest supported delay of a sync.
    pub const MAX_SYNC_DELAY: Nanos = Nanos::secs(10);

    /// Returns `true` if the disk has no fault.
    pub fn is_healthy(&self) -> bool {
        *self == Disk::default()
    }

    /// Returns `true` if the disk fault may cause processes to exit.
    pub fn may_crash_processes(&self) -> bool {
        self.disk_full || self.sync_fail_ppm > 0
    }

    /// Returns an error if a field of the disk behaviour is outside its supported range.
    pub fn check_ranges(&self) -> Result<(), String> {
        if self.sync_fail_ppm > 1_000_000 {
            return Err(format!(
                "invalid sync-fail-ppm {}: the maximum is 1000000, every sync",
                self.sync_fail_ppm
            ));
        }
        if self.sync_delay > Disk::MAX_SYNC_DELAY {
            return Err(format!(
                "a disk's sync-delay is at most {}, not {}",
                Disk::MAX_SYNC_DELAY,
                self.sync_delay
            ));
        }
        Ok(())
    }
}

/// Formats the disk behaviour for histories, for example `syncs take 200ms longer` or `3% of syncs fail`.
impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = Vec::new();
        if self.disk_full {
            words.push("full".to_string());
        }
        if self.sync_delay > Nanos::ZERO {
            words.push(format!("syncs take {} longer", time::format_exact(self.sync_delay)));
        }
        if self.sync_fail_ppm > 0 {
            words.push(format!("{}% of syncs fail", f64::from(self.sync_fail_ppm) / 1e4));
        }
        if words.is_empty() {
            words.push("healthy".to_string());
        }
        f.write_str(&words.join(", "))
    }
}

/// Defines whether a kill deletes writes that were not synced to disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum UnsyncedWrites {
    /// Unsynced writes are kept, as after SIGKILL.
    #[default]
    Kept,
    /// Unsynced writes are lost, as after a power failure.
    Lost,
    /// Unsynced writes are lost, except for a part of the last write (torn write).
    Torn,
}

impl UnsyncedWrites {
    /// Returns `true` if unsynced writes are kept after a kill.
    pub fn survive_kill(&self) -> bool {
        *self == UnsyncedWrites::Kept
    }
}

/// Signal for a single process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessSignal {
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Stop,
    /// SIGCONT.
    Continue,
    /// SIGTERM.
    Terminate,
}

/// Environment variable that is set when a server is replaced by a server with an empty disk. The value is the id of
/// the membership change, from [`Reconfiguration::Replace`].
pub const SERVER_GENERATION_ENV_VAR: &str = "SPLITBRAIN_GENERATION";

/// One step in changing the cluster's membership, upgrading a server, or making a leader resign. Membership changes
/// have ids, which increase during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reconfiguration {
    /// The runner asks the system to remove the server. The field is the id of the membership change.
    Remove(u32),
    /// The runner asks the system to add the server. The field is the id of the membership change.
    Add(u32),
    /// The server discards its data at its next start. The field is the id of the membership change that added the
    /// server.
    Replace(u32),
    /// At its next start, the server switches to the program given by the `upgrade-to` setting.
    Upgrade,
    /// The runner waits until the server reports a leader.
    Await,
    /// The runner asks the host to give up its leadership.
    Resign,
    /// The runner asks the host to take part in the election again.
    Campaign,
}

/// Primitive action that injects or heals a fault on hosts or links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "act", rename_all = "kebab-case")]
pub enum Action {
    /// Ends all processes of the run on these hosts immediately, as SIGKILL does.
    Kill {
        /// Hosts whose processes are killed.
        hosts: Vec<Name>,
        /// Effect of the kill on unsynced writes.
        #[serde(default, skip_serializing_if = "UnsyncedWrites::survive_kill")]
        unsynced: UnsyncedWrites,
    },
    /// Sends SIGTERM to the tested processes of these hosts. The action does not wait for their exit.
    Terminate {
        /// Hosts whose processes get the signal.
        hosts: Vec<Name>,
        /// Time after which the nemesis kills the remaining processes.
        #[serde(with = "time::text")]
        grace: Nanos,
    },
    /// Injects a fault that each of these hosts keeps until [`Action::Repair`].
    Impair {
        /// Hosts that inject the fault.
        hosts: Vec<Name>,
        /// Id of the fault. A host can have several impairments at the same time.
        fault: u32,
        /// Change to the hosts.
        impairment: Box<Impairment>,
    },
    /// Ends the [`Action::Impair`] with the same fields.
    Repair {
        /// Hosts that have injected the fault.
        hosts: Vec<Name>,
        /// Id of the fault.
        fault: u32,
        /// Change that the hosts undo.
        impairment: Box<Impairment>,
    },
    /// Stops an old leader (STONITH). The action resets the machine if the plan has a reset command. Otherwise, the
    /// action has the same effect as [`Action::Kill`].
    Fence {
        /// Host of the old leader.
        host: Name,
    },
    /// Starts the processes of these hosts again. The data on the disks is kept. Processes that are already running are
    /// not affected.
    Start {
        /// Hosts whose processes are started.
        hosts: Vec<Name>,
    },
    /// Stops the processes on these hosts, as SIGSTOP does. The network connections of the processes stay open.
    Pause {
        /// Hosts whose processes are paused.
        hosts: Vec<Name>,
    },
    /// Continues the processes on these hosts, as SIGCONT does.
    Resume {
        /// Hosts whose processes continue.
        hosts: Vec<Name>,
    },
    /// Sends a signal to the named process and its process group. Other processes on the same host are not affected.
    Signal {
        /// Hosts on which the named process receives the signal.
        hosts: Vec<Name>,
        /// Name of the process, for example `patroni`.
        process: Name,
        /// Signal to send.
        signal: ProcessSignal,
    },
    /// Drops all packets on these links.
    Block {
        /// Links that are blocked.
        links: LinkSet,
    },
    /// Stops dropping packets on these links.
    Unblock {
        /// Links on which packets are no longer dropped.
        links: LinkSet,
    },
    /// Sets the delay, the packet loss and the other disturbances of these links.
    Shape {
        /// Links whose packets are disturbed.
        links: LinkSet,
        /// New delay, packet loss and other disturbances of the links. The default value removes all disturbances.
        shape: TrafficShape,
    },
    /// Sets the clock skew of these hosts. The skew also applies to processes that start later.
    Clock {
        /// Hosts whose clocks are changed.
        hosts: Vec<Name>,
        /// New clock skew. The default skew makes the clocks correct again.
        skew: Skew,
    },
    /// Sets the behaviour of the disks of these hosts.
    Disk {
        /// Hosts whose disks are changed.
        hosts: Vec<Name>,
        /// New behaviour of the disks. The default disk is healthy.
        disk: Disk,
    },
    /// Executes one step of a membership change, an upgrade or a resignation.
    Reconfigure {
        /// Host of the server.
        host: Name,
        /// Step to execute.
        step: Reconfiguration,
    },
    /// Checks that an earlier action is still in effect. This action changes nothing.
    Verify {
        /// Action that injected the fault.
        injection: Box<Action>,
    },
}

impl Action {
    fn injected_or_healed(&self) -> Option<&Impairment> {
        match self {
            Action::Impair { impairment, .. } | Action::Repair { impairment, .. } => Some(impairment),
            _ => None,
        }
    }

    /// Returns the fault of a write that the action injects or heals.
    pub fn write_fault(&self) -> Option<crate::writes::WriteFault> {
        match self.injected_or_healed()? {
            Impairment::Write(fault) => Some(*fault),
            _ => None,
        }
    }

    /// Returns the fault of a step that the action injects or heals.
    pub fn step_fault(&self) -> Option<&crate::steps::StepFault> {
        match self.injected_or_healed()? {
            Impairment::Step(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns `true` if the action injects or heals the fault `revoke`.
    pub fn is_revocation(&self) -> bool {
        self.injected_or_healed() == Some(&Impairment::Revoke)
    }

    /// Returns the impairment that this action injects.
    pub fn impairment(&self) -> Option<&Impairment> {
        match self {
            Action::Impair { impairment, .. } => Some(impairment),
            _ => None,
        }
    }

    /// Returns the hosts that have no process after this action.
    #[inline]
    pub fn killed_hosts(&self) -> &[Name] {
        match (self, self.impairment()) {
            (Action::Kill { hosts, .. }, _) | (Action::Impair { hosts, .. }, Some(Impairment::Corrupt(_))) => hosts,
            _ => &[],
        }
    }

    /// Returns the links of a partition, whether it drops or rejects the packets.
    #[inline]
    pub fn cut_links(&self) -> Option<&LinkSet> {
        match (self, self.impairment()) {
            (Action::Block { links }, _) | (_, Some(Impairment::Reject(links))) => Some(links),
            _ => None,
        }
    }

    /// Returns the hosts that the action affects. The result is empty if the action affects links instead of hosts.
    pub fn hosts(&self) -> &[Name] {
        match self {
            Action::Kill { hosts, .. }
            | Action::Terminate { hosts, .. }
            | Action::Impair { hosts, .. }
            | Action::Repair { hosts, .. }
            | Action::Start { hosts }
            | Action::Pause { hosts }
            | Action::Resume { hosts }
            | Action::Signal { hosts, .. }
            | Action::Clock { hosts, .. }
            | Action::Disk { hosts, .. } => hosts,
            Action::Block { .. } | Action::Unblock { .. } | Action::Shape { .. } => &[],
            Action::Fence { host } | Action::Reconfigure { host, .. } => std::slice::from_ref(host),
            Action::Verify { injection } => injection.hosts(),
        }
    }
}

/// An observation that proves the effect of an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// Host or link where the effect was observed, for example `n1` or `n1>n2`.
    #[serde(rename = "at")]
    pub host_or_link: String,
    /// Observed effect, for example `probe dropped` or `stopped by signal 19`.
    #[serde(rename = "saw")]
    pub observed: String,
}

impl Proof {
    /// Text that is recorded if a fault found no running process on the host.
    pub const PROCESS_ALREADY_DEAD: &str = "already dead";
    /// Text that is recorded if a termination has ended the tested processes of a host.
    pub const EXITED_AFTER_SIGTERM: &str = "the processes have exited after SIGTERM";
    /// Text that is recorded if a host was asked to resign but did not confirm.
    pub const RESIGNATION_UNCONFIRMED: &str = "the host has not confirmed the resignation";
    /// Text that is recorded if a disk fault has not affected any write or sync.
    pub const DISK_FAULT_WITHOUT_EFFECT: &str = "the disk fault is active, but has affected no write and no sync";
    /// Text that is recorded if a disk fault has affected a write or a sync.
    pub const DISK_FAULT_HAD_EFFECT: &str = "the disk fault is active, and has affected a write or a sync";

    /// Text that is recorded if a connection fault found no connection that matches.
    pub const NO_CONNECTION: &str = "no open connection matches";
    /// Text that is recorded if the rules of a connection fault or a DNS fault have not matched any packet.
    pub const RULES_WITHOUT_EFFECT: &str = "the rules are in place, but have matched no packet";
    /// Text that is recorded while the fault of a write has caught none.
    pub const NO_WRITE: &str = "the rules are in place, but have caught no write";
    /// The same for the fault of a step.
    pub const NO_STEP: &str = "the rules are in place, but have caught no request of the step";
    /// Text that is recorded if a corruption found no file, or if the old copy equals the file.
    pub const NO_FILE_DAMAGED: &str = "the host was killed, but no matching file could be damaged";
    /// Text that is recorded if no process has made the call of a point.
    pub const POINT_NOT_REACHED: &str = "the point is armed, but no process has reached it";

    /// Creates a proof from a host or link and an observation.
    pub fn new(host_or_link: impl fmt::Display, observed: impl Into<String>) -> Proof {
        Proof {
            host_or_link: host_or_link.to_string(),
            observed: observed.into(),
        }
    }

    /// Returns `false` if the fault had no effect on this host, for example because the host was already dead.
    pub fn shows_effect(&self) -> bool {
        ![
            Proof::PROCESS_ALREADY_DEAD,
            Proof::RESIGNATION_UNCONFIRMED,
            Proof::DISK_FAULT_WITHOUT_EFFECT,
            Proof::NO_CONNECTION,
            Proof::RULES_WITHOUT_EFFECT,
            Proof::NO_WRITE,
            Proof::NO_STEP,
            Proof::NO_FILE_DAMAGED,
            Proof::POINT_NOT_REACHED,
        ]
        .contains(&self.observed.as_str())
    }
}
