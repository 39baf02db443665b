//! Implements the environment `local`, which runs a cluster on this machine. The environment needs no root privileges
//! and no other programs.
//!
//! The control process (`splitbrain`) starts its own executable again as a *sandbox* ([`sandbox`]) in new user,
//! network, mount and pid namespaces. The sandbox's first process, *init*, creates one network namespace per host and
//! connects the hosts through a user-space [`switch`]. Init also starts the processes of the hosts, injects faults and
//! verifies them.
//!
//! ```text
//! control --spawns--> parent ---forks--> init (pid 1 inside) --spawns--> processes of n1, n2, ...
//!    |                 (waits)             |  n1 [eth0]--.
//!    '------ socket: commands, answers ----'  n2 [eth0]--+-- switch (a thread of init)
//!    '------ pipes: candidate protocol ------ n3 [eth0]--'
//! ```
//!
//! **Cleanup.** The sandbox always ends when the control process ends. When init ends, the kernel kills all other
//! processes of the sandbox.
//!
//! Caveat: the hosts share the kernel and the clock. `SECURITY.md` lists what the sandbox isolates.
pub(crate) mod channel;
pub(crate) mod control;
mod doctor;
mod init;
mod isolation;
mod leftovers;
mod name_server;
mod namespaces;
mod net;
mod netlink;
mod plain_path;
mod probe;
mod restriction;
pub mod sandbox;
mod site;
pub mod switch;

pub use doctor::check_requirements;
pub use leftovers::{Leftover, find_leftovers, kill_sandbox};
pub use plain_path::is_plain_path;
pub use restriction::Restriction;
pub use site::{LocalCluster, LocalConfig};
