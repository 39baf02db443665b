//! One connection to the stand-in, with or without TLS.
use crate::network::prober::monotonic_raw_now;
use crate::network::tap::{Report, Reporter, Served};
use crate::network::tls::Acceptor;
use socket2::SockRef;
use splitbrain_core::Nanos;
use splitbrain_core::writes::WriteChange;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::time::Duration;

const MAX_PIECE: u64 = 64 << 10;

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

pub(super) struct Session<'a> {
    /// The outside name to which the client has connected.
    pub name: &'a str,
    pub is_encrypted: bool,
    server: SocketAddr,
    socket: &'a TcpStream,
    stream: BufReader<Box<dyn Stream + 'a>>,
    report: &'a Reporter,
}

/// Returns an error that the history names. Other errors only say that the client has left.
pub(super) fn unreadable(why: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.to_string())
}

impl<'a> Session<'a> {
    pub fn new(name: &'a str, server: SocketAddr, socket: &'a TcpStream, report: &'a Reporter) -> Session<'a> {
        let stream: Box<dyn Stream + 'a> = Box::new(socket);
        Session {
            name,
            is_encrypted: false,
            server,
            socket,
            stream: BufReader::new(stream),
            report,
        }
    }

    pub fn encrypt(&mut self, acceptor: &Acceptor) -> io::Result<()> {
        let stream: Box<dyn Stream + 'a> = Box::new(acceptor.accept(self.socket.try_clone()?)?);
        self.stream = BufReader::new(stream);
        self.is_encrypted = true;
        Ok(())
    }

    /// Waits for the next byte, and leaves it unread.
    pub fn peek(&mut self) -> io::Result<u8> {
        self.stream
            .fill_buf()?
            .first()
            .copied()
            .ok_or(ErrorKind::UnexpectedEof.into())
    }

    /// Reads to the end of a line, and at most `limit` bytes. A long line comes in pieces.
    pub fn read_line(&mut self, limit: Option<u64>) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        let limit = limit.unwrap_or(MAX_PIECE).min(MAX_PIECE);
        match (&mut self.stream).take(limit).read_until(b'\n', &mut line)? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(line),
        }
    }

    pub fn send(&mut self, text: &str) -> io::Result<()> {
        self.stream.get_mut().write_all(text.as_bytes())
    }

    /// Describes an accepted HTTP write whose last byte was just read.
    pub fn served(&self, kind: String, line: String) -> Served {
        let now = monotonic_raw_now();
        Served {
            server: self.server,
            is_mail: false,
            line,
            batches: Vec::new(),
            is_cut: false,
            kind,
            read_only: false,
            change: Some(WriteChange::Addition),
            is_accepted: true,
            idempotency_key: None,
            sent: now - self.time_since_data(),
            answered: now,
        }
    }

    /// On a busy machine, a request waits for this thread. Its sender must not look late for that.
    fn time_since_data(&self) -> Nanos {
        // SAFETY: the structure consists of numbers.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let fd = self.socket.as_raw_fd();
        let mut size = size_of_val(&info) as libc::socklen_t;
        // SAFETY: the kernel writes at most `size` bytes.
        unsafe { libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast(), &mut size) };
        Nanos::millis(info.tcpi_last_data_recv.into())
    }

    /// Reports a request, and sends its answer. If a fault loses the answer, the connection ends with a reset.
    pub fn answer(&mut self, served: Served, answer: &str) -> io::Result<()> {
        if (self.report)(Report::Served(served)) {
            SockRef::from(self.socket).set_linger(Some(Duration::ZERO))?;
            return Err(ErrorKind::ConnectionReset.into());
        }
        self.send(answer)
    }
}
