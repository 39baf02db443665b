//! The seccomp filter that reports system calls, and the descriptor through which they are answered.
use crate::linux::threads::in_new_thread;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, ControlMessageOwned, MsgFlags, SockFlag, SockType, UnixAddr, recvmsg, socketpair,
};
use splitbrain_core::point::Call;
use std::io::{self, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

#[cfg(target_arch = "x86_64")]
const AUDIT_ARCH: u32 = 0xc000_003e;
#[cfg(not(target_arch = "x86_64"))]
const AUDIT_ARCH: u32 = 0xc000_00b7;
/// `SECCOMP_FILTER_FLAG_NEW_LISTENER`, and `SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV` of Linux 5.19. Without the second
/// flag, any signal would end the wait of a call.
const FLAGS: libc::c_ulong = (1 << 3) | (1 << 5);
const NOTIF_RECV: libc::Ioctl = 0xc050_2100_u32 as libc::Ioctl;
const NOTIF_SEND: libc::Ioctl = 0xc018_2101_u32 as libc::Ioctl;
const NOTIF_ID_VALID: libc::Ioctl = 0x4008_2102;
const NOTIF_SET_FLAGS: libc::Ioctl = 0x4008_2104;
/// Flag of Linux 6.6 with which the caller and the listener pass the processor to each other.
const SYNC_WAKE_UP: libc::c_ulong = 1;
/// Result with which the kernel repeats a call after it has handled a pending signal.
const ERESTARTNOINTR: i32 = 513;
#[cfg(target_arch = "x86_64")]
const SYS_RENAMEAT: libc::c_long = libc::SYS_renameat;
/// The crate libc lacks this number for aarch64.
#[cfg(not(target_arch = "x86_64"))]
const SYS_RENAMEAT: libc::c_long = 38;

fn numbers(call: Call) -> &'static [libc::c_long] {
    match call {
        Call::Sync => &[libc::SYS_fsync, libc::SYS_fdatasync],
        Call::Fsync => &[libc::SYS_fsync],
        Call::Fdatasync => &[libc::SYS_fdatasync],
        Call::Rename => &[
            SYS_RENAMEAT,
            libc::SYS_renameat2,
            #[cfg(target_arch = "x86_64")]
            libc::SYS_rename,
        ],
        Call::Write => &[
            libc::SYS_write,
            libc::SYS_writev,
            libc::SYS_pwrite64,
            libc::SYS_pwritev,
            libc::SYS_pwritev2,
        ],
        Call::Accept => &[libc::SYS_accept, libc::SYS_accept4],
        Call::Connect => &[libc::SYS_connect],
    }
}

/// Returns an error if the children of this thread cannot hold calls.
pub(crate) fn check_support() -> Result<(), String> {
    // SAFETY: the kernel checks the flags, and then refuses the null pointer with EFAULT.
    let result = unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, FLAGS, 0_usize) };
    if Errno::result(result) != Err(Errno::EFAULT) || !cfg!(any(target_arch = "x86_64", target_arch = "aarch64")) {
        return Err("the kernel cannot hold a system call: use Linux 5.19 or later on x86-64 or aarch64".into());
    }
    // The filters of a thread can have only one listener (seccomp(2), EBUSY), and only an installation checks this. A
    // filter cannot be removed, but it ends with its thread.
    let install = || Installer::new(&[])?.0.add_filter().map(drop);
    in_new_thread(install).flatten().map_err(|error| {
        let why = match error.raw_os_error() {
            Some(libc::EBUSY) => "an outer seccomp filter already has a listener, and Linux allows only one".into(),
            _ => format!("cannot install a seccomp filter: {error}"),
        };
        format!("{why}: use a host outside of this container or sandbox, or remove the points and `record-calls`")
    })
}

/// What a child needs to install the filter, and to send its listener to the parent.
pub(crate) struct Installer {
    program: Vec<libc::sock_filter>,
    socket: OwnedFd,
}

impl Installer {
    /// Also returns the socket for [`Listener::receive`].
    pub(super) fn new(calls: &[Call]) -> io::Result<(Installer, OwnedFd)> {
        let step = |code: u32, k: u32, jt: u8, jf: u8| libc::sock_filter {
            code: code as u16,
            jt,
            jf,
            k,
        };
        let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
        let equals = |value, yes, no| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, yes, no);
        let answer = |action| step(libc::BPF_RET | libc::BPF_K, action, 0, 0);
        // `struct seccomp_data` has the number of the call at offset 0, and the architecture at offset 4.
        let mut program = vec![
            load(4),
            equals(AUDIT_ARCH, 1, 0),
            answer(libc::SECCOMP_RET_ALLOW),
            load(0),
        ];
        for number in calls.iter().flat_map(|call| numbers(*call)) {
            program.extend([equals(*number as u32, 0, 1), answer(libc::SECCOMP_RET_USER_NOTIF)]);
        }
        program.push(answer(libc::SECCOMP_RET_ALLOW));
        let (socket, receiver) = socketpair(AddressFamily::Unix, SockType::Stream, None, SockFlag::SOCK_CLOEXEC)?;
        Ok((Installer { program, socket }, receiver))
    }

    /// Adds the filter to the calling thread, and returns its listener.
    fn add_filter(&self) -> io::Result<OwnedFd> {
        let program = libc::sock_fprog {
            len: self.program.len() as u16,
            filter: self.program.as_ptr().cast_mut(),
        };
        // SAFETY: the program is valid during the system call.
        let install = || unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, FLAGS, &program) };
        let listener = Errno::result(install()).or_else(|_| {
            // A process without CAP_SYS_ADMIN needs this attribute.
            nix::sys::prctl::set_no_new_privs()?;
            Errno::result(install())
        })?;
        // SAFETY: the system call has created this descriptor.
        Ok(unsafe { OwnedFd::from_raw_fd(listener as RawFd) })
    }

    /// Installs the filter in the calling process. The function allocates nothing. The process does not keep the
    /// listener, so the tested program cannot answer its own calls.
    pub fn install(&self) -> io::Result<()> {
        let listener = self.add_filter()?;
        let mut byte = 0_u8;
        let mut control = [0_u64; 4];
        let mut data = libc::iovec {
            iov_base: (&raw mut byte).cast(),
            iov_len: 1,
        };
        // SAFETY: zero is a valid `msghdr`. `control` is aligned, and has room for a header and one descriptor.
        unsafe {
            let mut message: libc::msghdr = std::mem::zeroed();
            message.msg_iov = &raw mut data;
            message.msg_iovlen = 1;
            message.msg_control = control.as_mut_ptr().cast();
            message.msg_controllen = libc::CMSG_SPACE(size_of::<RawFd>() as u32) as _;
            let header = libc::CMSG_FIRSTHDR(&message);
            (*header).cmsg_level = libc::SOL_SOCKET;
            (*header).cmsg_type = libc::SCM_RIGHTS;
            (*header).cmsg_len = libc::CMSG_LEN(size_of::<RawFd>() as u32) as _;
            libc::CMSG_DATA(header)
                .cast::<RawFd>()
                .write_unaligned(listener.as_raw_fd());
            Errno::result(libc::sendmsg(self.socket.as_raw_fd(), &message, 0))?;
        }
        Ok(())
    }
}

/// A system call that waits for its answer.
#[derive(Clone, Copy)]
pub(super) struct Notification {
    id: u64,
    pub thread: i32,
    number: libc::c_long,
    pub arguments: [u64; 6],
}

impl Notification {
    pub fn is(&self, call: Call) -> bool {
        numbers(call).contains(&self.number)
    }

    /// Returns the link in `/proc` for the descriptor in the first argument.
    pub fn descriptor_link(&self) -> String {
        format!("/proc/{}/fd/{}", self.thread, self.arguments[0] as u32)
    }

    /// Returns the address of the new path of a rename.
    pub fn new_path(&self) -> u64 {
        self.arguments[if numbers(Call::Rename)[..2].contains(&self.number) {
            3
        } else {
            1
        }]
    }

    /// Sends a signal to the calling thread, and not to any thread of its process.
    pub fn signal(&self, signal: libc::c_int) {
        // SAFETY: the system call has no pointer arguments.
        unsafe { libc::syscall(libc::SYS_tkill, self.thread, signal) };
    }
}

pub(super) enum Reply {
    Continue,
    Fail(i32),
    /// The thread must have a pending signal.
    Restart,
}

pub(super) struct Listener(OwnedFd);

impl Listener {
    /// Waits until the child has installed its filter. Fails if the [`Installer`] is dropped before.
    pub fn receive(socket: &OwnedFd) -> io::Result<Listener> {
        let mut byte = [0];
        let mut control = nix::cmsg_space!(RawFd);
        let mut data = [IoSliceMut::new(&mut byte)];
        let message = recvmsg::<UnixAddr>(
            socket.as_raw_fd(),
            &mut data,
            Some(&mut control),
            MsgFlags::MSG_CMSG_CLOEXEC,
        )?;
        match message.cmsgs()?.next() {
            Some(ControlMessageOwned::ScmRights(fds)) => {
                // SAFETY: the request takes a number. Older kernels refuse it, and are only slower.
                unsafe { libc::ioctl(fds[0], NOTIF_SET_FLAGS, SYNC_WAKE_UP) };
                // SAFETY: the message has created this descriptor.
                Ok(Listener(unsafe { OwnedFd::from_raw_fd(fds[0]) }))
            }
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Waits for the next call. Returns `None` after all processes with this filter have ended.
    pub fn next(&self) -> Option<Notification> {
        loop {
            let mut polled = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
            match poll(&mut polled, PollTimeout::NONE) {
                Err(Errno::EINTR) => continue,
                Ok(_) if polled[0].revents()?.contains(PollFlags::POLLIN) => {}
                _ => return None,
            }
            // SAFETY: the kernel demands a zeroed structure, which is valid.
            let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
            // SAFETY: the request has the size of the structure. It fails if a signal has interrupted the call.
            if unsafe { libc::ioctl(self.0.as_raw_fd(), NOTIF_RECV, &raw mut call) } == 0 {
                return Some(Notification {
                    id: call.id,
                    thread: call.pid.cast_signed(),
                    number: call.data.nr.into(),
                    arguments: call.data.args,
                });
            }
        }
    }

    pub fn is_waiting(&self, call: &Notification) -> bool {
        // SAFETY: the request reads one 64-bit number.
        unsafe { libc::ioctl(self.0.as_raw_fd(), NOTIF_ID_VALID, &raw const call.id) == 0 }
    }

    /// Fails if the thread has been killed.
    pub fn reply(&self, call: &Notification, reply: Reply) -> io::Result<()> {
        let (error, flags) = match reply {
            Reply::Continue => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Reply::Fail(error) => (-error, 0),
            Reply::Restart => (-ERESTARTNOINTR, 0),
        };
        let response = libc::seccomp_notif_resp {
            id: call.id,
            val: 0,
            error,
            flags,
        };
        // SAFETY: the request has the size of the structure.
        Errno::result(unsafe { libc::ioctl(self.0.as_raw_fd(), NOTIF_SEND, &raw const response) })?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outer_listener_fails_the_check() {
        let check_inside = || Installer::new(&[])?.0.add_filter().map(|_outer| check_support());
        // A machine that refuses the outer filter cannot run points at all.
        let Ok(checked) = in_new_thread(check_inside).unwrap() else {
            return;
        };
        let error = checked.unwrap_err();
        assert!(error.contains("already has a listener"), "{error}");
        assert_eq!(check_support(), Ok(()));
    }
}
