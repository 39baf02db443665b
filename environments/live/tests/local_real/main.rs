//! Tests the local environment. Each case creates a sandbox, starts processes in it and injects faults.
//!
//! The first argument selects the role of this binary: the sandbox, a test candidate, or a control process that is
//! killed. Without arguments, the binary runs the tests. If root starts the test, the tests run a second time as an
//! ordinary user.

mod cases;
mod clocks;
mod death;
mod disks;
mod edges;
#[path = "../../../host/tests/common/layer.rs"]
mod layer;
mod rig;
#[path = "../../../host/tests/common/runner.rs"]
mod runner;
#[path = "../common/user_namespaces.rs"]
mod user_namespaces;
#[path = "../world/mod.rs"]
mod world;

use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

type Case = (&'static str, fn());

const NOBODY: u32 = 65534;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.first().map(String::as_str) {
        // If the variable `TOY_IDLES` is set, the process does nothing. The tests only need the command line of this
        // process, which contains the mark of a sandbox.
        Some("sandbox" | "idle") if std::env::var_os("TOY_IDLES").is_some() => loop {
            std::thread::park();
        },
        Some("sandbox") => exit(splitbrain_live::local::sandbox::main(&args[1..])),
        Some("toy") => world::toy::main(&args[1..]),
        Some("toy-layer") => layer::main(&args[1]),
        Some("control") => death::control(&args[1]),
        _ => test(&runner::filter()),
    }
}

fn exit(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

fn test(filter: &str) -> ExitCode {
    let cases = cases::ALL
        .iter()
        .chain(clocks::ALL)
        .chain(edges::ALL)
        .chain(disks::ALL)
        .chain(death::ALL);
    if user_namespaces::check().is_err() {
        return runner::ignore(cases, "needs user namespaces");
    }
    println!("as uid {}:", nix::unistd::geteuid());
    let code = runner::run(cases, filter, |case| case());
    if code == ExitCode::SUCCESS && nix::unistd::geteuid().is_root() {
        as_nobody(filter)
    } else {
        code
    }
}

/// Runs the tests again as a user without privileges.
fn as_nobody(filter: &str) -> ExitCode {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let copy = dir.path().join("local_real");
    std::fs::copy(std::env::current_exe().expect("our own path"), &copy).expect("copy the program");
    for path in [dir.path(), &copy] {
        chown(path, Some(NOBODY), Some(NOBODY)).expect("give it away");
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("make it runnable");
    }
    let mut command = Command::new(&copy);
    command
        .arg(filter)
        .uid(NOBODY)
        .gid(NOBODY)
        .current_dir(dir.path())
        .env("TMPDIR", dir.path());
    let status = command.status().expect("run as an ordinary user");
    exit(status.code().unwrap_or(1))
}
