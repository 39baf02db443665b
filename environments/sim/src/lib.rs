//! Deterministic simulator for leader elections. The simulator passes messages, timer events and completed disk writes
//! to sans-IO protocols.
//!
//! **Problem.** A split brain occurs only if messages, timers, crashes and disk writes happen in a particular order. On
//! real hosts, the order of events is random, so failures are rare and hard to reproduce.
//!
//! **Mechanism.** [`SimWorld`] implements the trait `World`, so the same test can run in the simulator and on real
//! hosts. All events are in one queue, and the simulated time jumps from one event to the next. All random numbers are
//! derived from one seed (as in FoundationDB's simulation and TigerBeetle's VOPR). The same seed and the same calls
//! produce the same events, byte for byte.
//!
//! The simulator has these parts:
//! - **Network** (`net`): each packet has a random latency, so packets can arrive in the wrong order. The two
//!   directions of a link can have different faults. Messages between peers are datagrams, which may be lost,
//!   duplicated, reordered and corrupted. Messages to and from the storage server use an ordered stream without
//!   duplicates, like TCP.
//! - **Disk** (`disk`, `writes`): a disk write takes 0.2 ms to 2 ms. The process sends no messages until the write
//!   is complete. A disk can be full or slow, or it can return errors.
//! - **Clocks** (`clock`): each host has its own clocks, which can show a wrong time or run at a wrong rate.
//! - **Processes** (`host`): a paused process handles its inputs after the pause. The clocks of a host continue to
//!   run while its process is paused. A killed process loses all state except its records on disk.
//! - **Control**: requests of the runner and answers of the hosts take about 50 us. Faults do not affect the connection
//!   to the runner.
//!
//! The module `actions` verifies the effect of each injected or healed fault. Tests can disable the effect of a fault
//! ([`FaultBypass`]). If an effect is disabled, the simulator must report that the injection failed.
//!
//! **Caveats.** A protocol step takes no simulated time, so hosts are never overloaded. The disk never contains a
//! partly written record.
//! The storage server cannot be killed, because it keeps its state in memory. If the process of a host is not running,
//! requests to that host time out.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod actions;
mod clock;
mod disk;
mod host;
mod message_patterns;
mod name_map;
mod net;
mod processes;
mod queue;
mod shape_check;
mod trace;
mod world;
mod writes;

use splitbrain_core::{FaultBypass, HostSpec, Name, Nanos};
use splitbrain_protocols::Protocol;

pub use message_patterns::MessagePattern;
pub use trace::TracedMessage;
pub use world::SimWorld;

/// Configuration of the simulator.
#[derive(Clone, Debug)]
pub struct SimConfig {
    /// Seed from which all random numbers are derived.
    pub seed: u64,
    /// Hosts of the run. At most one host is a storage server, and all other hosts run a protocol.
    pub hosts: Vec<HostSpec>,
    /// Whether the storage server rejects writes with outdated fencing tokens.
    pub fenced: bool,
    /// Mean latency of a link without faults, in one direction.
    pub latency: Nanos,
    /// Whether the messages between two peers arrive in order, as with TCP.
    pub ordered_links: bool,
    /// Kind of fault whose injection is skipped. Tests use this field to check that the simulator detects faults that
    /// have no effect.
    pub bypass: Option<FaultBypass>,
    /// Function that classifies a message, for example as a vote request. Used for [`SimWorld::message_patterns`].
    pub message_kind: fn(&[u8]) -> u8,
}

impl SimConfig {
    /// Returns the default configuration: the mean latency is 1 ms, and the storage server rejects outdated fencing
    /// tokens.
    pub fn new(seed: u64, hosts: Vec<HostSpec>) -> SimConfig {
        SimConfig {
            seed,
            hosts,
            fenced: true,
            latency: Nanos::millis(1),
            bypass: None,
            message_kind: |_| 0,
            ordered_links: false,
        }
    }
}

/// Function that creates a host's protocol instance each time its process starts. If the function returns an error, the
/// process exits immediately. The arguments are:
/// 1. The name of the host.
/// 2. The records on the host's disk, oldest first.
/// 3. The incarnation of the process: 1 for the first start, 2 for the first restart.
/// 4. 0 for an original server. For a replacement server, the sequence number of the membership change that added it.
pub type ProtocolFactory = Box<dyn Fn(Name, &[Vec<u8>], u32, u32) -> Result<Box<dyn Protocol>, String>>;
