//! Tests that a host is healed if the runner, the agent or its watchdog dies while the agent waits for a slow disk.
use crate::Case;
use crate::fuse_connection::AbortOnDrop;
use crate::rig::{Agent, LONG, Place, gone, signal};
use nix::sys::signal::Signal;
use splitbrain_core::{Disk, Nanos};
use splitbrain_host::executor::HostCommand;
use splitbrain_host::proto::{AgentCommand, SpawnStdio, ToHost};
use std::fs;
use std::time::{Duration, Instant};

pub const ALL: &[Case] = &[
    ("the_end_of_control_during_a_slow_sync_heals", || check(Agent::hang_up)),
    ("a_kill_of_the_agent_during_a_slow_sync_heals", || {
        check(|agent| signal(agent.pids.agent, Signal::SIGKILL))
    }),
    ("a_kill_of_the_watchdog_during_a_slow_sync_heals", || {
        check(|agent| signal(agent.pids.watchdog, Signal::SIGKILL))
    }),
];

fn check(harm: impl FnOnce(&mut Agent)) {
    let place = Place::new();
    let dir = place.state().join("hosts/n1");
    let mut agent = Agent::new(&place);
    let mut spawn = agent.spawn_order(&["sleep", "1000"], SpawnStdio::Log, dir.clone());
    spawn.use_fault_disk = true;
    agent.done(AgentCommand::Spawn(spawn));
    // After a failure, this value is dropped before `agent`, whose destructor waits for the watchdog.
    let _rescue = AbortOnDrop::of_mount(agent.pids.agent, &dir);

    let slow = Disk {
        sync_delay: Nanos::secs(600),
        ..Disk::default()
    };
    let command = HostCommand::Disk(slow).into();
    agent.say(&ToHost::Execute { id: 99, command });
    let start = Instant::now();
    while !serves_a_sync(agent.pids.agent) {
        assert!(start.elapsed() < LONG, "the test sync did not start");
        std::thread::sleep(Duration::from_millis(2));
    }

    harm(&mut agent);
    gone(&[agent.pids.agent, agent.pids.watchdog]);
    assert_eq!(place.left(), [""; 0], "{}", place.log());
}

fn serves_a_sync(pid: i32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    threads.any(|thread| fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name == "sync\n"))
}
