//! Runs the program on a pseudo-terminal.
use crate::common::Bench;
use std::fs::File;
use std::io::Read;
use std::os::fd::FromRawFd;
use std::ptr::{null, null_mut};

/// Text that overwrites the line, sets the clipboard (OSC 52), hides text, and reverses the text direction.
pub const HOSTILE: &str = "\rEVIL\x1b]52;c;eA==\x07\x1b[8m\u{9b}2J\u{202e}";

/// Returns the master and the slave of a new pseudo-terminal.
pub fn open() -> (File, File) {
    let mut master = 0;
    let mut slave = 0;
    // SAFETY: openpty writes two new file descriptors, which nothing else owns.
    let (master, slave) = unsafe {
        assert_eq!(libc::openpty(&mut master, &mut slave, null_mut(), null(), null()), 0);
        (File::from_raw_fd(master), File::from_raw_fd(slave))
    };
    // The copies are closed at `exec`, so that the programs of other tests do not keep the terminal open.
    (master.try_clone().unwrap(), slave.try_clone().unwrap())
}

/// Runs the program on a pseudo-terminal. Asserts that the hostile text is shown, but none of its control characters.
#[track_caller]
pub fn check(bench: &Bench, line: &str, more: &[&str]) -> String {
    let (mut master, slave) = open();
    let mut command = bench.command(line);
    command
        .args(more)
        .env("TERM", "xterm")
        .env("COLUMNS", "1000")
        .env_remove("NO_COLOR");
    let mut child = command
        .stdout(slave.try_clone().unwrap())
        .stderr(slave)
        .spawn()
        .unwrap();
    drop(command);
    let mut bytes = Vec::new();
    // A read fails with EIO after the program has closed the terminal.
    let _ = master.read_to_end(&mut bytes);
    child.wait().unwrap();
    let text = String::from_utf8(bytes).unwrap();
    assert!(text.contains("EVIL"), "{line}: {text:?}");
    for raw in ["\rEVIL", "\x1b]", "\x07", "\x1b[8m", "\u{9b}", "\u{202e}"] {
        assert!(!text.contains(raw), "{line}: {raw:?} in {text:?}");
    }
    text
}
