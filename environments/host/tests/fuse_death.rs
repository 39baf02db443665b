//! Tests that a process which has mounted a disk can be killed while it, or a child that it has forked, waits for that
//! disk. The tests need root and /dev/fuse.
//!
//! With the arguments `serve WAITER DIR`, this binary is the process that is killed.
#[path = "common/fuse_connection.rs"]
mod fuse_connection;
#[path = "common/runner.rs"]
mod runner;

use fuse_connection::AbortOnDrop;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use splitbrain_core::disk::{DISK_FAULT_REQUEST_FILE, disk_layer_file, fault_effect_marker_file};
use splitbrain_core::{Disk, DiskRequest, Nanos};
use splitbrain_host::linux::tree::{self, ProcStat};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

/// Name of each case, and who waits for a sync in addition to the disk's own test write.
const CASES: &[(&str, &str)] = &[
    ("a_kill_ends_the_test_sync", "nobody"),
    ("a_kill_ends_a_thread_that_waits", "thread"),
    ("a_kill_frees_a_child_that_waits_before_exec", "child"),
];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [role, waiter, dir] = &args[..]
        && role == "serve"
    {
        serve(waiter, dir.as_ref());
        return ExitCode::SUCCESS;
    }
    unshare(CloneFlags::CLONE_NEWNS).expect("this test needs root");
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
    runner::run(CASES, &runner::filter(), |waiter| kill_during_a_sync(waiter))
}

fn serve(waiter: &str, dir: &Path) {
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    let at = dir.join("disk");
    let _disk = splitbrain_host::disk::mount(&dir.join("backing"), &at, 1, Default::default(), false).unwrap();
    let file = File::create(at.join("file")).unwrap();
    println!();
    io::stdin().read_exact(&mut [0]).unwrap();
    match waiter {
        "thread" => drop(file.sync_data()),
        "child" => {
            let mut child = Command::new("true");
            // SAFETY: the closure makes one system call and allocates nothing.
            unsafe { child.pre_exec(move || file.sync_data()) };
            let _ = child.status();
        }
        _ => {}
    }
    let _ = io::stdin().read(&mut [0]);
}

fn kill_during_a_sync(waiter: &str) {
    let dir = tempfile::tempdir().unwrap();
    let backing = dir.path().join("backing");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["serve", waiter]).arg(dir.path());
    let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let pid = server.id().cast_signed();
    server.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    let _rescue = AbortOnDrop::of_mount(pid, &dir.path().join("disk"));

    let request = DiskRequest {
        request_number: 1,
        disk: Disk {
            sync_delay: Nanos::secs(600),
            ..Disk::default()
        },
        ..DiskRequest::default()
    };
    let request = serde_json::to_vec(&request).unwrap();
    fs::write(disk_layer_file(&backing, DISK_FAULT_REQUEST_FILE), request).unwrap();
    eventually("the test sync is pending", || has_thread(pid, "sync"));
    if waiter != "nobody" {
        io::Write::write_all(server.stdin.as_mut().unwrap(), b"\n").unwrap();
        let marker = disk_layer_file(&backing, &fault_effect_marker_file(1));
        eventually("the second sync is pending", || marker.exists());
    }

    let all = tree::all_processes().unwrap();
    let mut family = tree::descendants(&all, &BTreeSet::from([pid]), &BTreeSet::new());
    assert_eq!(family.len(), usize::from(waiter == "child"));
    family.push(ProcStat::from_pid(pid).unwrap());
    server.kill().unwrap();
    let has_ended = |before: &ProcStat| {
        ProcStat::from_pid(before.pid).map_or(true, |now| now.is_dead() || now.start_time != before.start_time)
    };
    eventually("all processes have ended", || family.iter().all(has_ended));
    server.wait().unwrap();
}

fn has_thread(pid: i32, name: &str) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    threads.any(|thread| fs::read_to_string(thread.path().join("comm")).is_ok_and(|comm| comm.trim() == name))
}

fn eventually(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}
