//! Tests of the nemesis through its public interface. They are one target, so that their helpers are compiled once.
mod clocks_and_disks;
mod hosts;
mod plans;
mod rig;
mod schedule;
mod toy_fault;
