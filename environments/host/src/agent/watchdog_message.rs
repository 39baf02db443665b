//! Messages from the agent to its watchdog, the parent process that heals the host if the agent fails. Each message is
//! one packet on a Unix socket.
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, send};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// The agent has reserved the host. The value is a timeout in nanoseconds: if the agent is silent for this long,
    /// the watchdog must heal the host.
    HostReserved(u64),
    /// The agent has received a message from the runner.
    Alive,
    /// All changes to the host were undone.
    Done,
}

impl Message {
    pub const LENGTH: usize = 9;

    fn bytes(self) -> [u8; Message::LENGTH] {
        let (kind, value) = match self {
            Message::HostReserved(nanos) => (b'a', nanos),
            Message::Alive => (b'l', 0),
            Message::Done => (b'b', 0),
        };
        let mut bytes = [kind; Message::LENGTH];
        bytes[1..].copy_from_slice(&value.to_le_bytes());
        bytes
    }

    pub fn parse(bytes: &[u8; Message::LENGTH]) -> Option<Message> {
        let (kind, value) = bytes.split_first()?;
        match kind {
            b'a' => Some(Message::HostReserved(u64::from_le_bytes(value.try_into().ok()?))),
            b'l' => Some(Message::Alive),
            b'b' => Some(Message::Done),
            _ => None,
        }
    }

    /// Sends the message. [`Message::Alive`] is dropped if the watchdog's receive buffer is full.
    pub fn send_to(self, watchdog: &OwnedFd) -> io::Result<()> {
        let wait = match self {
            Message::Alive => MsgFlags::MSG_DONTWAIT,
            _ => MsgFlags::empty(),
        };
        loop {
            match send(watchdog.as_raw_fd(), &self.bytes(), wait | MsgFlags::MSG_NOSIGNAL) {
                Ok(_) => return Ok(()),
                Err(Errno::EAGAIN) if self == Message::Alive => return Ok(()),
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_come_as_they_were_said() {
        for word in [Message::HostReserved(5_000_000_000), Message::Alive, Message::Done] {
            assert_eq!(Message::parse(&word.bytes()), Some(word));
        }
        assert_eq!(Message::parse(&[0; Message::LENGTH]), None);
    }
}
