//! Enters new user, network, mount and pid namespaces.
//!
//! An ordinary user becomes root (uid 0) inside a new user namespace. The root user of the new namespace can create the
//! interfaces, mounts and namespaces of a local cluster. If root starts a cluster, all user ids stay the same in the
//! new namespace. Keeping the ids lets programs switch to another user, and lets root read all directories.
//!
//! Some Linux distributions restrict user namespaces. [`explain`] lists the settings that allow user namespaces.
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getegid, geteuid, getpid, pipe2, read, write};
use std::fs;
use std::io;
use std::os::fd::OwnedFd;

/// Moves the calling process into new namespaces. The process must have only one thread. The next child of the process
/// becomes the init process of the new pid namespace.
pub(super) fn enter() -> Result<(), String> {
    let uid = geteuid();
    let gid = getegid();
    let mapper = if uid.is_root() { Mapper::fork() } else { None };
    let all = CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID;
    unshare(all).map_err(|e| explain("unshare(user, net, mount, pid namespaces)", e))?;
    let mapped = mapper.is_some_and(Mapper::map);
    if !mapped {
        let own = |file: &str, text: String| {
            let path = format!("/proc/self/{file}");
            fs::write(&path, text).map_err(|e| explain(&format!("write to {path}"), e))
        };
        own("setgroups", "deny".into())?;
        own("uid_map", format!("0 {uid} 1"))?;
        own("gid_map", format!("0 {gid} 1"))?;
    }
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>).map_err(|e| explain("make mounts private", e))
}

/// Mounts `/proc` for the new pid namespace. The mount may fail in a container with a restricted `/proc`. If the mount
/// fails, the sandbox cannot find processes that have left their process group.
pub(super) fn mount_proc() {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    if let Err(error) = mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>) {
        eprintln!("failed to mount /proc ({error}): processes that left their process group cannot be found");
    }
}

/// Formats the error of a system call, and adds advice for the user.
pub(super) fn explain(what: &str, error: impl Into<io::Error>) -> String {
    let error = error.into();
    let remedy = match Errno::from_raw(error.raw_os_error().unwrap_or(0)) {
        Errno::EPERM | Errno::EACCES => {
            ": user namespaces are forbidden here; allow them with \
             `sysctl kernel.unprivileged_userns_clone=1` (Debian), \
             `sysctl kernel.apparmor_restrict_unprivileged_userns=0` (Ubuntu), or in docker with \
             `--security-opt seccomp=unconfined --security-opt apparmor=unconfined`"
        }
        Errno::ENOSPC | Errno::EUSERS => {
            ": the limit of namespaces is reached; increase the sysctl settings `user.max_user_namespaces`, \
             `user.max_net_namespaces`, `user.max_mnt_namespaces` and `user.max_pid_namespaces`"
        }
        Errno::EINVAL => {
            ": this kernel does not support user, network, mount or pid namespaces, or the process has several threads"
        }
        _ => "",
    };
    format!("{what}: {error}{remedy}")
}

/// Child process that maps the user ids of the new namespace. Only a process outside of the new namespace may map more
/// than one user id.
struct Mapper {
    child: Pid,
    go: OwnedFd,
}

impl Mapper {
    fn fork() -> Option<Mapper> {
        let uids = identity(&fs::read_to_string("/proc/self/uid_map").ok()?)?;
        let gids = identity(&fs::read_to_string("/proc/self/gid_map").ok()?)?;
        let target = getpid();
        let (wait, go) = pipe2(nix::fcntl::OFlag::O_CLOEXEC).ok()?;
        // SAFETY: this process has one thread, so the child can continue normally.
        match unsafe { fork() }.ok()? {
            ForkResult::Parent { child } => Some(Mapper { child, go }),
            ForkResult::Child => {
                drop(go);
                let told = read(&wait, &mut [0]) == Ok(1);
                let done = told
                    && fs::write(format!("/proc/{target}/uid_map"), uids).is_ok()
                    && fs::write(format!("/proc/{target}/gid_map"), gids).is_ok();
                // SAFETY: `_exit` ends the child without running the parent's exit handlers.
                unsafe { libc::_exit(i32::from(!done)) }
            }
        }
    }

    /// Maps all user ids and group ids for the new namespace. Returns `true` if the mapping was successful.
    fn map(self) -> bool {
        let told = write(&self.go, &[1]).is_ok();
        drop(self.go);
        let ended = waitpid(self.child, None);
        told && matches!(ended, Ok(WaitStatus::Exited(_, 0)))
    }
}

/// Builds an identity mapping for the ids in a `uid_map` or `gid_map`. For example, `0 1000 5` becomes `0 0 5`.
fn identity(map: &str) -> Option<String> {
    map.lines()
        .map(|line| {
            let mut fields = line.split_whitespace();
            let first = fields.next()?;
            let count = fields.nth(1)?;
            Some(format!("{first} {first} {count}\n"))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_of_a_container_map_to_themselves() {
        let map = "         0       1000          1\n         1     100000      65536\n";
        assert_eq!(identity(map).unwrap(), "0 0 1\n1 1 65536\n");
        assert_eq!(identity("nonsense"), None);
    }

    #[test]
    fn what_is_forbidden_comes_with_its_remedy() {
        assert!(explain("unshare", Errno::EPERM).contains("apparmor_restrict_unprivileged_userns=0"));
        assert!(explain("unshare", Errno::ENOSPC).contains("user.max_user_namespaces"));
    }
}
