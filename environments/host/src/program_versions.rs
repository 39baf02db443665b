//! Finds the installed version of a program on this machine.
//!
//! Programs print their version in different formats (`etcd Version: 3.4.23`, `Redis server v=7.0.15 sha=...`,
//! `nats-server: v2.9.10`). This module picks the first word of the output that looks like a version number, such as
//! `3.4` or `3.4.23`.
//!
//! Caveat: the program runs with the rights of the calling process. If the program does not finish its output within
//! [`VERSION_COMMAND_TIMEOUT`], the program is killed, and the version is unknown.
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Time limit for a program to print its version.
pub const VERSION_COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of output bytes that are read.
const ENOUGH: u64 = 16 << 10;

/// An installed program or file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledProgram {
    /// Path of the file.
    pub path: PathBuf,
    /// Version, if the program has printed one.
    pub version: Option<String>,
    /// First line of the program's output. `None` if the program was not run or has timed out.
    pub first_line: Option<String>,
}

/// Searches for a program or file, and returns `None` if it does not exist. The first parameter is a path, or the name
/// of a program on the PATH. `arguments` must make the program print its version, for example `--version`. If
/// `arguments` is empty, the program is not run.
pub fn find_program_with_version(what: &str, arguments: &[impl AsRef<OsStr>]) -> Option<InstalledProgram> {
    let file = Some(PathBuf::from(what)).filter(|path| arguments.is_empty() && what.contains('/') && path.exists());
    let path = file.or_else(|| find_program(what))?;
    let output = (!arguments.is_empty())
        .then(|| output_of(&path, arguments, VERSION_COMMAND_TIMEOUT))
        .flatten();
    Some(InstalledProgram {
        path,
        version: output.as_deref().and_then(version_in),
        first_line: output.map(|text| text.lines().next().unwrap_or_default().to_string()),
    })
}

/// Returns the path of a program. The search includes the sbin folders, which are often only on root's PATH.
pub fn find_program(what: &str) -> Option<PathBuf> {
    if what.contains('/') {
        return Some(PathBuf::from(what)).filter(|path| is_executable(path));
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let more = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    let found = std::env::split_paths(&path).chain(more).map(|dir| dir.join(what));
    { found }.find(|file| is_executable(file))
}

fn is_executable(file: &Path) -> bool {
    file.metadata()
        .is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}

/// Returns the first bytes that `program` prints to standard output and standard error. Returns `None` if the program
/// does not finish its output before the timeout.
fn output_of(program: &Path, arguments: &[impl AsRef<OsStr>], timeout: Duration) -> Option<String> {
    let (mut ours, theirs) = std::io::pipe().ok()?;
    let mut command = Command::new(program);
    command.args(arguments).current_dir("/").stdin(Stdio::null());
    // The child gets its own process group, so that all processes of this group can be killed together.
    command.stdout(theirs.try_clone().ok()?).stderr(theirs).process_group(0);
    let child = command.spawn().ok()?;
    // `command` holds the write end of the pipe, so the reader gets no end-of-file until `command` is dropped.
    drop(command);
    let (send, heard) = mpsc::channel();
    // If the thread cannot start, the channel closes, and the version is unknown.
    let _ = crate::linux::threads::spawn_named("version", move || {
        let mut bytes = Vec::new();
        let _ = (&mut ours).take(ENOUGH).read_to_end(&mut bytes);
        let _ = send.send(bytes);
    });
    let bytes = heard.recv_timeout(timeout);
    end(child);
    Some(String::from_utf8_lossy(&bytes.ok()?).into_owned())
}

/// Kills a child and all processes that it started.
fn end(mut child: Child) {
    if let Ok(pid) = i32::try_from(child.id()) {
        // The child is not reaped yet, so no other process can have its pid.
        let _ = killpg(Pid::from_raw(pid), Signal::SIGKILL);
    }
    let _ = child.wait();
}

/// Returns the first word that has the form of a version, for example `3.4.23`, `2.9.10` or `3.6.0-rc.1`.
fn version_in(text: &str) -> Option<String> {
    let mut rest = text;
    loop {
        rest = &rest[rest.find(|c: char| c.is_ascii_digit())?..];
        let is_part = |c: char| c.is_ascii_alphanumeric() || ".-+~".contains(c);
        let word = &rest[..rest.find(|c| !is_part(c)).unwrap_or(rest.len())];
        let number = &rest[..rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(rest.len())];
        if number.trim_end_matches('.').contains('.') {
            return Some(word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).to_string());
        }
        rest = &rest[number.len()..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_word_with_a_dotted_number_is_the_version() {
        let check = |text: &str, version: Option<&str>| assert_eq!(version_in(text).as_deref(), version, "{text}");
        check(
            "etcd Version: 3.4.23\nGit SHA: Not provided\nGo Version: go1.19.8",
            Some("3.4.23"),
        );
        check(
            "Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0",
            Some("7.0.15"),
        );
        check("nats-server: v2.9.10", Some("2.9.10"));
        check("ovsdb-server (Open vSwitch) 3.1.0\n", Some("3.1.0"));
        check("openjdk version \"17.0.13\" 2024-10-15", Some("17.0.13"));
        check("etcd Version: 3.6.0-rc.1, built", Some("3.6.0-rc.1"));
        check("zookeeper-3.8.0", Some("3.8.0"));
        check("copyright 2009 (C) 7. no number", None);
        check("", None);
    }

    fn script(dir: &Path, name: &str, text: &str) -> String {
        let file = dir.join(name);
        std::fs::write(&file, format!("#!/bin/sh\n{text}\n")).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
        file.display().to_string()
    }

    #[test]
    fn the_version_is_read_from_both_outputs() {
        let dir = tempfile::tempdir().unwrap();
        let err = script(dir.path(), "tool", "echo \"tool v1.2.3 $1\" >&2; exit 1");
        assert_eq!(
            find_program_with_version(&err, &["-v"]).unwrap().version.as_deref(),
            Some("1.2.3")
        );
        let quiet = script(dir.path(), "quiet", "exit 0");
        assert_eq!(find_program_with_version(&quiet, &["-v"]).unwrap().version, None);
        let flood = script(dir.path(), "flood", "echo 4.5.6; exec yes");
        assert_eq!(
            find_program_with_version(&flood, &["-v"]).unwrap().version.as_deref(),
            Some("4.5.6")
        );
        let jar = dir.path().join("lib-3.8.0.jar");
        let find_jar = || find_program_with_version(jar.to_str().unwrap(), &[""; 0]);
        assert_eq!(find_jar(), None);
        std::fs::write(&jar, "").unwrap();
        assert_eq!(find_jar().unwrap().version, None);
        assert_eq!(find_program_with_version("no-such-program-anywhere", &["-v"]), None);
        assert!(
            find_program_with_version("sh", &["-c", "echo 1.2"])
                .unwrap()
                .path
                .is_absolute()
        );
    }

    #[test]
    fn a_program_that_says_nothing_is_ended_with_its_children_and_not_waited_for() {
        let dir = tempfile::tempdir().unwrap();
        let fifo = dir.path().join("fifo");
        nix::unistd::mkfifo(&fifo, nix::sys::stat::Mode::S_IRWXU).unwrap();
        // The read returns when all processes that can write to the pipe have ended.
        let all_ended = std::thread::spawn({
            let fifo = fifo.clone();
            move || std::fs::read(fifo).unwrap()
        });
        let text = format!("exec 3>{}; sleep 600 & echo 7.8.9; wait", fifo.display());
        let hangs = script(dir.path(), "hangs", &text);
        assert_eq!(output_of(Path::new(&hangs), &["-v"], Duration::from_millis(500)), None);
        assert_eq!(all_ended.join().unwrap(), b"");
    }
}
