//! Tests the agent. Each test case starts an agent and sends commands to it, as the runner does in a real run.
//!
//! The agent needs root, and it removes network rules and mounts. To protect the machine, the tests run in their own
//! mount and network namespaces. Each test case has its own folder for the agent's state.

mod death;
mod disks;
#[path = "../common/fuse_connection.rs"]
mod fuse_connection;
mod fuse_death;
#[path = "../common/layer.rs"]
mod layer;
mod rig;
#[path = "../common/runner.rs"]
mod runner;
mod streams;
mod work;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::process::ExitCode;

type Case = (&'static str, fn());

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.first().map(String::as_str) == Some(splitbrain_host::remote::AGENT_SUBCOMMAND) {
        let code = splitbrain_host::agent::main(&args[1..]);
        return ExitCode::from(u8::try_from(code).unwrap_or(1));
    }
    if args.first().map(String::as_str) == Some("toy-layer") {
        return layer::main(&args[1]);
    }
    enter();
    let all = work::ALL
        .iter()
        .chain(streams::ALL)
        .chain(disks::ALL)
        .chain(death::ALL)
        .chain(fuse_death::ALL);
    runner::run(all, &runner::filter(), |case| case())
}

fn enter() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test starts agents, which need root"
    );
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET).expect("create new namespaces");
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>).expect("make mounts private");
}
