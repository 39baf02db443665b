//! Implements the FUSE file system of a mounted disk. Operations on names and attributes are passed to the backing
//! directory, which stores the files. When a program writes or syncs a file, the [`Volume`] simulates disk faults.
//!
//! Files are referenced by descriptors (`O_PATH`) and not by paths, so that renamed files are still found. A file on
//! the mount has the inode number of its backing file. The kernel must not cache the content of closed files. A
//! simulated power cut changes the backing files directly, which would make the cache stale.
use super::backing::{at, attributes, kind, make_node, number, open_reference};
use super::volume::{Volume, WriteResult};
use crate::stderr_note;
use fuser::{
    FileAttr, FileType, Filesystem, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry,
    ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow,
};
use splitbrain_core::disk::DISK_LAYER_FOLDER;
use std::collections::HashMap;
use std::ffi::{CString, OsStr};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Name of the test file that is used to verify disk faults. The file is in the root of the mounted disk.
pub(super) const PROBE: &str = ".disk-probe";

const ROOT: u64 = 1;
/// Time for which the kernel may cache file attributes. The value is zero, because a simulated power cut changes the
/// backing files directly, which would make the cache stale.
const TTL: Duration = Duration::ZERO;

struct Node {
    fd: OwnedFd,
    lookups: u64,
    /// Whether disk faults skip this file. The files in `DISK_LAYER_FOLDER` are exempt, because the harness uses them
    /// to control the faults.
    exempt: bool,
}

struct Open {
    file: Arc<File>,
    exempt: bool,
}

pub(super) struct Files {
    nodes: HashMap<u64, Node>,
    open: HashMap<u64, Open>,
    next: u64,
    volume: Arc<Volume>,
}

impl Files {
    pub fn new(backing: &Path, volume: Arc<Volume>) -> io::Result<Files> {
        let root = Node {
            fd: open_reference(&backing.canonicalize()?)?,
            lookups: 1,
            exempt: false,
        };
        Ok(Files {
            nodes: HashMap::from([(ROOT, root)]),
            open: HashMap::new(),
            next: 1,
            volume,
        })
    }

    fn node(&self, ino: u64) -> io::Result<&Node> {
        self.nodes.get(&ino).ok_or(io::Error::from_raw_os_error(libc::ESTALE))
    }

    fn child(&self, parent: u64, name: &OsStr) -> io::Result<PathBuf> {
        Ok(at(&self.node(parent)?.fd).join(name))
    }

    /// Returns the path for a new file in the directory `parent`. Fails with `ENOSPC` if the simulated disk is full.
    fn new_child(&self, parent: u64, name: &OsStr) -> io::Result<PathBuf> {
        let exempt = self.node(parent)?.exempt || name == DISK_LAYER_FOLDER || name == PROBE;
        if exempt || self.volume.has_free_space() {
            self.child(parent, name)
        } else {
            self.volume.record_disk_full_error(parent);
            Err(io::Error::from_raw_os_error(libc::ENOSPC))
        }
    }

    /// Finds a file by its name. The file stays in `nodes` until the kernel calls `forget`.
    fn known(&mut self, parent: u64, name: &OsStr) -> io::Result<FileAttr> {
        let fd = open_reference(&self.child(parent, name)?)?;
        let exempt = self.node(parent)?.exempt || (parent == ROOT && name == DISK_LAYER_FOLDER);
        let ino = File::from(fd.try_clone()?).metadata()?.ino();
        // No file in the directory has the inode number 1, which the FUSE protocol reserves for the root.
        let attr = attributes(ino, &fd)?;
        let node = self.nodes.entry(ino).or_insert(Node { fd, lookups: 0, exempt });
        node.lookups += 1;
        Ok(attr)
    }

    fn opened(&mut self, file: File, exempt: bool) -> u64 {
        let handle = self.next;
        self.next += 1;
        let file = Arc::new(file);
        self.open.insert(handle, Open { file, exempt });
        handle
    }

    fn handle(&self, fh: u64) -> io::Result<&Open> {
        self.open.get(&fh).ok_or(io::Error::from_raw_os_error(libc::EBADF))
    }

    fn enter(&mut self, made: io::Result<()>, parent: u64, name: &OsStr, reply: ReplyEntry) {
        match made.and_then(|()| self.known(parent, name)) {
            Ok(attr) => reply.entry(&TTL, &attr, 0),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn change(&mut self, ino: u64, mode: Option<u32>, size: Option<u64>, fh: Option<u64>) -> io::Result<FileAttr> {
        let node = self.node(ino)?;
        let path = at(&node.fd);
        if let Some(mode) = mode {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode))?;
        }
        if let Some(size) = size {
            let file = match fh.and_then(|fh| self.open.get(&fh)) {
                Some(open) => open.file.clone(),
                None => Arc::new(OpenOptions::new().read(true).write(true).open(&path)?),
            };
            if node.exempt {
                file.set_len(size)?;
            } else {
                self.volume.resize(ino, &file, size)?;
            }
        }
        attributes(ino, &self.node(ino)?.fd)
    }

    fn create_file(&mut self, parent: u64, name: &OsStr, mode: u32, flags: i32) -> io::Result<(FileAttr, u64)> {
        let path = self.new_child(parent, name)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).mode(mode);
        let file = options.custom_flags(flags & libc::O_EXCL).open(path)?;
        let attr = self.known(parent, name)?;
        let exempt = self.node(attr.ino)?.exempt;
        Ok((attr, self.opened(file, exempt)))
    }
}

fn done(result: io::Result<()>, reply: ReplyEmpty) {
    match result {
        Ok(()) => reply.ok(),
        Err(e) => reply.error(number(&e)),
    }
}

impl Filesystem for Files {
    fn lookup(&mut self, _: &Request<'_>, parent: u64, name: &OsStr, reply: ReplyEntry) {
        self.enter(Ok(()), parent, name, reply);
    }

    fn forget(&mut self, _: &Request<'_>, ino: u64, lookups: u64) {
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.lookups = node.lookups.saturating_sub(lookups);
            if node.lookups == 0 && ino != ROOT {
                self.nodes.remove(&ino);
            }
        }
    }

    fn getattr(&mut self, _: &Request<'_>, ino: u64, _fh: Option<u64>, reply: ReplyAttr) {
        match self.node(ino).and_then(|node| attributes(ino, &node.fd)) {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn setattr(
        &mut self,
        _: &Request<'_>,
        ino: u64,
        mode: Option<u32>,
        _uid: Option<u32>,
        _gid: Option<u32>,
        size: Option<u64>,
        _atime: Option<TimeOrNow>,
        _mtime: Option<TimeOrNow>,
        _ctime: Option<SystemTime>,
        fh: Option<u64>,
        _crtime: Option<SystemTime>,
        _chgtime: Option<SystemTime>,
        _bkuptime: Option<SystemTime>,
        _flags: Option<u32>,
        reply: ReplyAttr,
    ) {
        match self.change(ino, mode, size, fh) {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn readlink(&mut self, _: &Request<'_>, ino: u64, reply: ReplyData) {
        let read = self.node(ino).and_then(|node| {
            let mut buffer = vec![0u8; 4096];
            // SAFETY: an empty name refers to the descriptor itself; the buffer has the given length.
            let n = unsafe {
                libc::readlinkat(
                    node.fd.as_raw_fd(),
                    c"".as_ptr(),
                    buffer.as_mut_ptr().cast(),
                    buffer.len(),
                )
            };
            let n = usize::try_from(n).map_err(|_| io::Error::last_os_error())?;
            buffer.truncate(n);
            Ok(buffer)
        });
        match read {
            Ok(target) => reply.data(&target),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn mknod(&mut self, _: &Request<'_>, parent: u64, name: &OsStr, mode: u32, _: u32, rdev: u32, reply: ReplyEntry) {
        let made = self
            .new_child(parent, name)
            .and_then(|path| make_node(&path, mode, rdev));
        self.enter(made, parent, name, reply);
    }

    fn mkdir(&mut self, _: &Request<'_>, parent: u64, name: &OsStr, mode: u32, _: u32, reply: ReplyEntry) {
        let made = self.new_child(parent, name);
        let made = made.and_then(|path| fs::DirBuilder::new().mode(mode).create(path));
        self.enter(made, parent, name, reply);
    }

    fn unlink(&mut self, _: &Request<'_>, parent: u64, name: &OsStr, reply: ReplyEmpty) {
        done(self.child(parent, name).and_then(fs::remove_file), reply);
    }

    fn rmdir(&mut self, _: &Request<'_>, parent: u64, name: &OsStr, reply: ReplyEmpty) {
        done(self.child(parent, name).and_then(fs::remove_dir), reply);
    }

    fn symlink(&mut self, _: &Request<'_>, parent: u64, name: &OsStr, target: &Path, reply: ReplyEntry) {
        let made = self.new_child(parent, name);
        self.enter(
            made.and_then(|path| std::os::unix::fs::symlink(target, path)),
            parent,
            name,
            reply,
        );
    }

    fn rename(
        &mut self,
        _: &Request<'_>,
        from: u64,
        name: &OsStr,
        to: u64,
        new: &OsStr,
        flags: u32,
        reply: ReplyEmpty,
    ) {
        if flags != 0 {
            return reply.error(libc::EINVAL);
        }
        let paths = self.child(from, name).and_then(|old| Ok((old, self.child(to, new)?)));
        done(paths.and_then(|(old, new)| fs::rename(old, new)), reply);
    }

    fn link(&mut self, _: &Request<'_>, ino: u64, parent: u64, name: &OsStr, reply: ReplyEntry) {
        let made = self.new_child(parent, name).and_then(|path| {
            let old = at(&self.node(ino)?.fd);
            // The path in `/proc` is a symbolic link, so the system call must follow symbolic links.
            let [old, new] = [old, path].map(|path| CString::new(path.as_os_str().as_bytes()));
            let old = old?;
            let new = new?;
            // SAFETY: the strings outlive the system call.
            let linked = unsafe {
                libc::linkat(
                    libc::AT_FDCWD,
                    old.as_ptr(),
                    libc::AT_FDCWD,
                    new.as_ptr(),
                    libc::AT_SYMLINK_FOLLOW,
                )
            };
            if linked == 0 {
                Ok(())
            } else {
                Err(io::Error::last_os_error())
            }
        });
        self.enter(made, parent, name, reply);
    }

    fn open(&mut self, req: &Request<'_>, ino: u64, flags: i32, reply: ReplyOpen) {
        if flags & libc::O_ACCMODE != libc::O_RDONLY {
            self.volume.register_writer(req.pid());
        }
        let opened = self.node(ino).and_then(|node| {
            let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
            // The file must always be readable, because the volume stores the old bytes of each write.
            let file = OpenOptions::new().read(true).write(writes).open(at(&node.fd))?;
            Ok((file, node.exempt))
        });
        // The kernel handles `O_TRUNC` with a separate `setattr` request.
        match opened {
            Ok((file, exempt)) => reply.opened(self.opened(file, exempt), 0),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn create(
        &mut self,
        req: &Request<'_>,
        parent: u64,
        name: &OsStr,
        mode: u32,
        _: u32,
        flags: i32,
        reply: ReplyCreate,
    ) {
        self.volume.register_writer(req.pid());
        match self.create_file(parent, name, mode, flags) {
            Ok((attr, handle)) => reply.created(&TTL, &attr, 0, handle, 0),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn read(
        &mut self,
        _: &Request<'_>,
        _ino: u64,
        fh: u64,
        offset: i64,
        size: u32,
        _flags: i32,
        _lock: Option<u64>,
        reply: ReplyData,
    ) {
        let mut buffer = vec![0; size as usize];
        let mut filled = 0;
        let result = self.handle(fh).and_then(|open| {
            while filled < buffer.len() {
                match open
                    .file
                    .read_at(&mut buffer[filled..], offset as u64 + filled as u64)?
                {
                    0 => break,
                    n => filled += n,
                }
            }
            Ok(())
        });
        match result {
            Ok(()) => reply.data(&buffer[..filled]),
            Err(e) => reply.error(number(&e)),
        }
    }

    fn write(
        &mut self,
        req: &Request<'_>,
        ino: u64,
        fh: u64,
        offset: i64,
        data: &[u8],
        _write_flags: u32,
        _flags: i32,
        _lock: Option<u64>,
        reply: ReplyWrite,
    ) {
        let length = data.len() as u32;
        let written = self.handle(fh).and_then(|open| {
            if open.exempt {
                return open
                    .file
                    .write_all_at(data, offset as u64)
                    .map(|()| WriteResult::Written);
            }
            self.volume.write(ino, &open.file, offset as u64, data)
        });
        match written {
            Ok(WriteResult::Written) => reply.written(length),
            Ok(WriteResult::Refused(error)) => reply.error(error),
            Ok(WriteResult::PowerCut) => {
                // The simulated power cut kills all processes that have files open for writing.
                self.volume.register_writer(req.pid());
                self.volume.kill_writers();
                reply.error(libc::EIO);
            }
            Err(e) => reply.error(number(&e)),
        }
    }

    fn flush(&mut self, _: &Request<'_>, _ino: u64, _fh: u64, _lock: u64, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(&mut self, _: &Request<'_>, _: u64, fh: u64, _: i32, _: Option<u64>, _: bool, reply: ReplyEmpty) {
        self.open.remove(&fh);
        reply.ok();
    }

    fn fsync(&mut self, _: &Request<'_>, ino: u64, fh: u64, _datasync: bool, reply: ReplyEmpty) {
        let (file, exempt) = match self.handle(fh) {
            Ok(open) => (open.file.clone(), open.exempt),
            Err(e) => return reply.error(number(&e)),
        };
        let volume = self.volume.clone();
        // Each sync has its own thread, so a slow sync does not delay operations of other processes.
        let work = move || {
            let synced = if exempt {
                file.sync_data()
            } else {
                volume.sync(ino, &file)
            };
            done(synced, reply);
        };
        if let Err(e) = crate::linux::threads::spawn_named("sync", work) {
            stderr_note!("failed to start a thread for a sync: {e}");
        }
    }

    fn fsyncdir(&mut self, _: &Request<'_>, _ino: u64, _fh: u64, _datasync: bool, reply: ReplyEmpty) {
        reply.ok();
    }

    fn readdir(&mut self, _: &Request<'_>, ino: u64, _fh: u64, offset: i64, mut reply: ReplyDirectory) {
        let listed = self.node(ino).and_then(|node| {
            let mut entries: Vec<_> = fs::read_dir(at(&node.fd))?.collect::<io::Result<_>>()?;
            // The entries are sorted by name, so that an offset refers to the same entry in the next call of `readdir`.
            entries.sort_by_key(fs::DirEntry::file_name);
            Ok(entries)
        });
        let entries = match listed {
            Ok(entries) => entries,
            Err(e) => return reply.error(number(&e)),
        };
        for (n, entry) in entries.iter().enumerate().skip(offset as usize) {
            use std::os::unix::fs::DirEntryExt;
            let kind = entry.file_type().map_or(FileType::RegularFile, kind);
            if reply.add(entry.ino(), n as i64 + 1, kind, entry.file_name()) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&mut self, _: &Request<'_>, _ino: u64, reply: ReplyStatfs) {
        let free = if self.volume.has_free_space() { 1 << 20 } else { 0 };
        reply.statfs(1 << 21, free, free, 1 << 20, 1 << 19, 4096, 255, 4096);
    }

    fn fallocate(&mut self, _: &Request<'_>, _: u64, _: u64, _: i64, _: i64, _: i32, reply: ReplyEmpty) {
        // Programs that receive this error from `fallocate` write zeros instead.
        reply.error(libc::EOPNOTSUPP);
    }
}
