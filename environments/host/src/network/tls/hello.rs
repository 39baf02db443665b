//! Finds the start of TLS in the first bytes of a client.
use std::io::{self, Read, Write};

/// First byte of a handshake.
pub const HANDSHAKE: u8 = 22;
/// The request with which PostgreSQL begins TLS.
const POSTGRES_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const MYSQL_REQUEST_BYTES: usize = 36;
const SERVER_NAME: u16 = 0;
const PROTOCOLS: u16 = 16;

/// What the first bytes of a client show.
#[derive(Debug, PartialEq, Eq)]
pub enum Opening {
    /// Nothing yet, and the server may have to answer first.
    Undecided,
    /// The connection has no TLS.
    Plain,
    /// The first message of TLS lacks its end.
    Incomplete,
    /// The first message of TLS is complete.
    Tls(Hello),
}

/// The parts of a client's first bytes on which the answer of the server depends.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hello {
    /// The request for TLS in the protocol of the server.
    pub preamble: Vec<u8>,
    /// The name of the server (SNI).
    pub name: Option<String>,
    /// The protocols that the client offers (ALPN), each after its length.
    pub protocols: Vec<u8>,
}

impl Opening {
    /// Reads all bytes that a client has sent so far.
    pub fn of(sent: &[u8]) -> Opening {
        let length = match sent {
            _ if sent.starts_with(&POSTGRES_REQUEST) => POSTGRES_REQUEST.len(),
            _ if POSTGRES_REQUEST.starts_with(sent) => return Opening::Undecided,
            // Packet 1 has 32 bytes, and the flag `CLIENT_SSL`.
            [32, 0, 0, 1, _, flags, ..] if flags & 8 != 0 => MYSQL_REQUEST_BYTES,
            _ => 0,
        };
        let (preamble, mut record) = match sent.split_at_checked(length) {
            None | Some((_, [])) => return Opening::Undecided,
            Some((_, [HANDSHAKE])) => return Opening::Incomplete,
            Some(parts @ (_, [HANDSHAKE, 3, ..])) => parts,
            Some(_) => return Opening::Plain,
        };
        let Some(message) = take(&mut record, 3).and_then(|_| list(&mut record, 2)) else {
            return Opening::Incomplete;
        };
        Hello::parse(preamble, message).map_or(Opening::Plain, Opening::Tls)
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    bytes.split_off(..length)
}

fn number(bytes: &mut &[u8], width: usize) -> Option<u16> {
    Some(
        take(bytes, width)?
            .iter()
            .fold(0, |sum, byte| sum << 8 | u16::from(*byte)),
    )
}

/// Takes bytes that follow their length.
fn list<'a>(bytes: &mut &'a [u8], width: usize) -> Option<&'a [u8]> {
    let length = number(bytes, width)?;
    take(bytes, length.into())
}

impl Hello {
    /// RFC 8446, 4.1.2.
    fn parse(preamble: &[u8], mut message: &[u8]) -> Option<Hello> {
        let mut hello = Hello {
            preamble: preamble.into(),
            ..Hello::default()
        };
        let _header_version_and_random = take(&mut message, 38)?;
        let _session = list(&mut message, 1)?;
        let _ciphers = list(&mut message, 2)?;
        let _compressions = list(&mut message, 1)?;
        let mut extensions = list(&mut message, 2).unwrap_or_default();
        while let Some(kind) = number(&mut extensions, 2) {
            let mut content = list(&mut extensions, 2)?;
            match kind {
                SERVER_NAME => hello.name = String::from_utf8(content.get(5..)?.into()).ok(),
                PROTOCOLS => hello.protocols = list(&mut content, 2)?.into(),
                _ => {}
            }
        }
        hello.name.take_if(|name| name.contains('\0'));
        Some(hello)
    }

    /// Repeats what precedes TLS on a new connection to the server.
    pub fn introduce(&self, server: &mut (impl Read + Write)) -> io::Result<()> {
        if self.preamble.len() == MYSQL_REQUEST_BYTES {
            let mut header = [0; 4];
            server.read_exact(&mut header)?;
            server.read_exact(&mut vec![0; u16::from_le_bytes([header[0], header[1]]).into()])?;
        }
        server.write_all(&self.preamble)?;
        match self.preamble == POSTGRES_REQUEST {
            true => server.read_exact(&mut [0]),
            false => Ok(()),
        }
    }
}
