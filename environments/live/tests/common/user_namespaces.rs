//! Tests whether the system allows user namespaces. For example, Docker's default profile forbids user namespaces.
use std::io::{Error, Result};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Creates a user namespace and then a network namespace, in a child process. An ordinary user can create a network
/// namespace only inside a user namespace.
///
/// # Errors
/// Returns the error of the system call that failed.
pub fn check() -> Result<()> {
    let mut child = Command::new("true");
    let enter = || {
        for namespace in [libc::CLONE_NEWUSER, libc::CLONE_NEWNET] {
            // SAFETY: unshare takes no pointer, and is safe to call between fork and exec.
            if unsafe { libc::unshare(namespace) } != 0 {
                return Err(Error::last_os_error());
            }
        }
        Ok(())
    };
    // SAFETY: the closure only makes system calls.
    unsafe { child.pre_exec(enter) };
    child.status().map(drop)
}
