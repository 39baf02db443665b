//! Tests of the simulator through its public interface. They are one target, so that their helpers are compiled once.
mod clocks_and_disks;
mod heartbeat;
mod raft;
mod shapes;
mod world;
