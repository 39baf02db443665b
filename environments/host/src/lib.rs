//! Controls one Linux machine: processes, network rules, clocks and disks.
//!
//! The modules [`backend`] and [`remote`] define traits that the other environment crates implement. The module
//! [`proto`] defines how the main `splitbrain` process (the *runner*) talks to the agent on each host.
//!
//! - [`executor`]: carries out process, clock and disk actions;
//! - [`processes`]: starts, kills, pauses and resumes processes, and verifies each action;
//! - [`impairments`]: injects connection, DNS, CPU, corruption and command faults;
//! - [`isolation`]: restricts the rights of the started processes;
//! - [`network`]: injects link faults with iptables, tc and a netfilter queue;
//! - [`clock`]: skews the clocks of single processes or of a whole host;
//! - [`disk`]: mounts a disk that injects disk faults;
//! - [`agent`]: the process that does all this on a remote host;
//! - [`linux`]: the process table, threads and untrusted files;
//! - [`subprocess`]: starts `splitbrain` itself as a child process, so that one command can execute many runs;
//! - [`program_versions`]: reads the installed version of a program.
//!
//! Caveat: this crate supports only Linux.

pub mod agent;
pub mod backend;
pub mod clock;
pub mod disk;
pub mod doctor;
pub mod executor;
pub mod impairments;
pub mod isolation;
pub mod linux;
pub mod load;
pub mod logs;
pub mod network;
mod points;
pub mod processes;
pub mod program_versions;
pub mod proto;
pub mod remote;
pub mod subprocess;
