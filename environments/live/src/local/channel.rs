//! Defines the commands of the sandbox's init process, and passes descriptors with the frames of [`proto`].
//!
//! The control process sends one command at a time over a socket, and init sends one [`Answer`] to each. Its first
//! answer says that the namespaces exist. What happens unasked goes to its standard output, as [`proto::FromHost`].
use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, UnixAddr, recvmsg, sendmsg};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_core::environment::WriteBack;
use splitbrain_core::{Action, FaultBypass, Name};
use splitbrain_host::executor::{HostCommand, Service};
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::processes::SpawnSpec;
use splitbrain_host::proto::{self, Frame, Reply};
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

const MAX_FDS: usize = 3;

/// Settings with which the init process creates the hosts.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// Host names, in the order of their addresses.
    pub hosts: Vec<Name>,
    /// Seed of the run, for the random decisions of the switch.
    pub seed: u64,
    /// For tests only: a kind of fault that the init process skips instead of injecting it. Tests set this field to
    /// check that the verification detects a missing fault.
    pub fault_bypass: Option<FaultBypass>,
    /// Time after which an unsynced write counts as written to disk, and so survives a power cut.
    pub write_back: WriteBack,
    /// Isolation of init and of the processes that init starts.
    pub isolation: ProcessIsolation,
    /// Folder with the files of the hosts.
    pub hosts_folder: crate::local::plain_path::HostsFolder,
    /// Whether the control process runs as root. Init cannot detect this, because init always starts with user id 0.
    pub started_by_root: bool,
}

/// Command from the control process to init.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SandboxCommand {
    Setup(Setup),
    /// Start a process. The descriptors for the standard input, output and error of the process are attached to the
    /// message, in this order.
    Spawn(SpawnSpec),
    /// Carry out an action that affects the processes, clocks or disks of these hosts.
    Host(Vec<Name>, HostCommand),
    Serve(Vec<Name>, Service),
    /// Carry out an action on links, or check that it is still in effect.
    Links(Action),
    /// Check that the clocks of processes can be skewed.
    CheckClockSupport,
    StartNameServer(Vec<(String, Name)>),
}

pub(crate) type Answer = Result<Reply, String>;

/// A socket whose next write takes descriptors along.
struct Outgoing<'a>(RawFd, &'a [RawFd]);

impl Write for Outgoing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let rights = [ControlMessage::ScmRights(self.1)];
        let control = &rights[..usize::from(!self.1.is_empty())];
        let length = sendmsg::<UnixAddr>(self.0, &[IoSlice::new(bytes)], control, MsgFlags::MSG_NOSIGNAL, None)?;
        self.1 = &[];
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A socket, and the descriptors that its reads have brought.
struct Incoming(RawFd, Vec<OwnedFd>);

impl Read for Incoming {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut space = nix::cmsg_space!([RawFd; MAX_FDS]);
        let mut slices = [IoSliceMut::new(bytes)];
        let got = recvmsg::<UnixAddr>(self.0, &mut slices, Some(&mut space), MsgFlags::MSG_CMSG_CLOEXEC)?;
        for message in got.cmsgs()? {
            if let ControlMessageOwned::ScmRights(raw) = message {
                // SAFETY: the kernel has just created these descriptors, and they have no other owner.
                self.1
                    .extend(raw.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
            }
        }
        Ok(got.bytes)
    }
}

pub(crate) fn send<T: Serialize>(socket: &impl AsFd, message: &T, fds: &[RawFd]) -> io::Result<()> {
    proto::send(&mut Outgoing(socket.as_fd().as_raw_fd(), fds), message)
}

/// Receives a message. Returns `None` if the other process has ended.
pub(crate) fn receive<T: DeserializeOwned>(socket: &impl AsFd) -> io::Result<Option<(T, Vec<OwnedFd>)>> {
    let mut incoming = Incoming(socket.as_fd().as_raw_fd(), Vec::new());
    match proto::receive(&mut incoming)? {
        Some(Frame::Message(message)) => Ok(Some((message, incoming.1))),
        Some(Frame::Data(..)) => Err(Errno::EPROTO.into()),
        None => Ok(None),
    }
}
