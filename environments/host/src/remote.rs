//! Defines the access to a remote machine. A backend copies the program to the machine and starts the agent there.
//!
//! Each backend (docker, Kubernetes, SSH, Vagrant) implements [`Remote`]. The runner controls the machine through a
//! stream that is connected to the agent.
use crate::isolation::ProcessIsolation;
use anyhow::Result;
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;

/// Hidden subcommand of the splitbrain program that starts the agent.
pub const AGENT_SUBCOMMAND: &str = splitbrain_core::compose::words::AGENT;

/// A remote machine on which the agent can be started.
pub trait Remote: Send + Sync {
    /// Returns a description of the machine, for example `container splitbrain-7f3a-n1` or `ssh host root@10.0.0.1:22`.
    /// Error messages start with this description.
    fn describe(&self) -> String;

    /// Copies `program` to the machine unless the machine already has an identical copy. Starts the copy as root, with
    /// the subcommand [`AGENT_SUBCOMMAND`] and the arguments `args`. The returned stream is connected to the agent's
    /// standard input and output. Standard error is written to `log`. When the stream is dropped or the connection is
    /// lost, the agent reads end-of-file from its standard input.
    ///
    /// Each request to the machine takes at most 30 s. Errors name the machine and explain how to fix the problem.
    fn start_agent(&self, program: &Path, args: &[String], log: std::fs::File) -> Result<UnixStream>;

    /// Returns the machine's address in the cluster's network. If the value is `None`, the runner uses an address that
    /// the agent has reported.
    fn address(&self) -> Option<IpAddr>;

    /// Returns how the agent must isolate the tested processes.
    fn isolation(&self) -> ProcessIsolation {
        ProcessIsolation::None
    }

    /// Returns whether the machine keeps running after its agent exits, possibly with faults still active. If the agent
    /// of such a machine is lost, the runner starts a new agent to heal the faults.
    fn outlives_agent(&self) -> bool {
        true
    }

    /// Removes the copies of the program that [`Remote::start_agent`] has left on the machine, and returns their folder
    /// if there were any. No run may use the machine.
    fn remove_program(&self) -> Result<Option<String>> {
        Ok(None)
    }

    /// Closes connections and removes everything that the backend has created. The caller must call this method after
    /// the agent has ended. Calling this method again is not an error.
    fn clean_up(&self) -> Result<()>;
}
