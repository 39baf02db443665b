//! Builds a root file system that contains only selected files of the machine.
//!
//! Making all files read-only would not isolate a process, because it could still connect to sockets such as
//! `docker.sock`. The new root is therefore an empty tmpfs. The selected folders are cloned before `pivot_root(2)` and
//! attached after it (`open_tree(2)`, `move_mount(2)`).
use super::mounts::{Mount, SYSTEM_FOLDERS, is_open_to_sandbox_user};
use super::restrictions::SANDBOX_USER;
use anyhow::{Context, Result};
use nix::NixPath;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{chdir, geteuid, pivot_root};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
const DEVICE_LINKS: [(&str, &str); 4] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "fd/0"),
    ("/dev/stdout", "fd/1"),
    ("/dev/stderr", "fd/2"),
];
const TEMPORARY_FOLDERS: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

/// Moves the calling thread into a new mount namespace with a new root. The root contains the system folders, new
/// temporary folders and `mounts`. The existing contents of the folder `hidden` become invisible. Entries of `mounts`
/// can still be mounted inside that folder.
///
/// Fails if the source of a mount is missing, if the caller has no CAP_SYS_ADMIN, or if Linux is older than 5.12.
pub fn pivot_to_isolated_root(mounts: &[Mount], hidden: &Path) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("unshare")?;
    let system = SYSTEM_FOLDERS
        .iter()
        .chain(&DEVICES)
        .map(Mount::read_only)
        .filter(|mount| mount.source.exists());
    // The map is sorted, so a folder is mounted before its subfolders. `None` stands for a new tmpfs.
    let mut trees: BTreeMap<PathBuf, Option<File>> = TEMPORARY_FOLDERS.map(|folder| (folder.into(), None)).into();
    let mut links: Vec<(PathBuf, PathBuf)> = DEVICE_LINKS.map(|(link, to)| (link.into(), to.into())).into();
    for mount in system.chain([Mount::writable("/proc")]).chain(mounts.iter().cloned()) {
        let tree = clone_tree(&mount).with_context(|| format!("failed to mount {}", mount.source.display()))?;
        // A symbolic link remains a link, because programs find their libraries through their real path.
        let real = if mount.source == mount.target {
            mount.source.canonicalize()?
        } else {
            mount.target.clone()
        };
        trees.insert(real.clone(), Some(tree));
        links.push((mount.target, real));
    }
    trees.insert(hidden.into(), None);
    // A private parent folder would block the path to the working directory, so an empty folder replaces it.
    let is_private = |folder: &&Path| !is_open_to_sandbox_user(folder, libc::S_IXOTH);
    let is_mounted = |folder: &&Path| folder.ancestors().any(|path| matches!(trees.get(path), Some(Some(_))));
    if let Some(folder) = hidden.ancestors().filter(is_private).filter(is_mounted).last()
        && geteuid().as_raw() == SANDBOX_USER
    {
        trees.insert(folder.into(), None);
    }

    mount_tmpfs(Path::new("/dev"))?;
    chdir("/dev")?;
    pivot_root(".", ".").context("pivot_root")?;
    umount2(".", MntFlags::MNT_DETACH).context("umount")?;
    for (target, tree) in &trees {
        let is_replaced = || {
            tree.as_ref()
                .is_some_and(|tree| tree.metadata().is_ok_and(|file| file.nlink() == 0))
        };
        attach(tree.as_ref(), target).with_context(|| match is_replaced() {
            true => format!("{} was replaced during the run: start the run again", target.display()),
            false => format!("failed to mount at {}", target.display()),
        })?;
    }
    for (link, to) in links.iter().filter(|(link, _)| link.symlink_metadata().is_err()) {
        link.parent().map(fs::create_dir_all).transpose()?;
        std::os::unix::fs::symlink(to, link).with_context(|| format!("failed to create {}", link.display()))?;
    }
    set_read_only(&File::open(hidden)?, 0)?;
    set_read_only(&File::open("/")?, 0)
}

fn clone_tree(mount: &Mount) -> Result<File> {
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_RECURSIVE as u32;
    // SAFETY: the string outlives the system call.
    let fd = mount
        .source
        .with_nix_path(|path| unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) })?;
    // SAFETY: the descriptor is new and has no other owner.
    let tree = unsafe { File::from_raw_fd(Errno::result(fd)? as RawFd) };
    if !mount.is_writable {
        set_read_only(&tree, libc::AT_RECURSIVE)?;
    }
    Ok(tree)
}

fn set_read_only(tree: &File, flags: libc::c_int) -> Result<()> {
    // The fields of `struct mount_attr`: attr_set, attr_clr, propagation, userns_fd.
    let attributes: [u64; 4] = [libc::MOUNT_ATTR_RDONLY, 0, 0, 0];
    let fd = tree.as_raw_fd();
    let flags = flags | libc::AT_EMPTY_PATH;
    let size = size_of_val(&attributes);
    // SAFETY: both pointers are valid during the system call.
    let result = unsafe { libc::syscall(libc::SYS_mount_setattr, fd, c"".as_ptr(), flags, &attributes, size) };
    Errno::result(result)
        .map(drop)
        .context("mount_setattr (needs Linux 5.12)")
}

fn attach(tree: Option<&File>, target: &Path) -> Result<()> {
    if tree.map(File::metadata).transpose()?.is_none_or(|found| found.is_dir()) {
        fs::create_dir_all(target)?;
    } else if !target.exists() {
        target.parent().map(fs::create_dir_all).transpose()?;
        File::create(target)?;
    }
    let Some(tree) = tree else { return mount_tmpfs(target) };
    let fd = tree.as_raw_fd();
    let flags = libc::MOVE_MOUNT_F_EMPTY_PATH;
    // SAFETY: both strings outlive the system call.
    let result = target.with_nix_path(|path| unsafe {
        libc::syscall(
            libc::SYS_move_mount,
            fd,
            c"".as_ptr(),
            libc::AT_FDCWD,
            path.as_ptr(),
            flags,
        )
    })?;
    Ok(Errno::result(result).map(drop)?)
}

fn mount_tmpfs(target: &Path) -> Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), target, Some("tmpfs"), flags, Some("size=256m,mode=755")).context("mount tmpfs")
}
