//! Reads the commands that Redis executes, from its command `MONITOR`.
use crate::connection::Failure;
use crate::transport::{self, Stream};
use crate::url::{Tls, Url};
use crate::witness::refused;
use redis::{Cmd, cmd};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// Bytes of a line that are kept. The arguments of a lock are short.
const MAX_LINE: usize = 8 << 10;

/// One line, such as `1700000000.123456 [0 10.0.0.2:4711] "SET" "a" "b"`.
pub(super) struct Command<'a> {
    /// Time of the server in milliseconds.
    pub time: i64,
    pub database: u32,
    /// Address and port of the client, or `lua` inside a script.
    pub client: &'a str,
    /// The name and the first arguments.
    pub words: Vec<Vec<u8>>,
}

/// Reads a word after its opening quote, and returns the rest after its closing one.
fn unquote<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match rest {
            [] => return None,
            [b'"', after @ ..] => return Some(after),
            [b'\\', b'x', high, low, ..] => (u8::from_str_radix(str::from_utf8(&[*high, *low]).ok()?, 16).ok()?, 4),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'a', ..] => (7, 2),
            [b'\\', b'b', ..] => (8, 2),
            [b'\\', byte, ..] => (*byte, 2),
            [byte, ..] => (*byte, 1),
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

impl Command<'_> {
    pub fn parse(line: &[u8]) -> Option<Command<'_>> {
        let (head, mut rest) = line.split_at(line.iter().position(|byte| *byte == b'"')?);
        let (time, origin) = str::from_utf8(head).ok()?.trim_start_matches('+').split_once(" [")?;
        let (database, client) = origin.strip_suffix("] ")?.split_once(' ')?;
        let mut words = Vec::new();
        while let Some(quoted) = rest.trim_ascii_start().strip_prefix(b"\"") {
            let mut word = Vec::new();
            let Some(after) = unquote(quoted, &mut word) else { break };
            words.push(word);
            rest = after;
        }
        words.first_mut()?.make_ascii_lowercase();
        Some(Command {
            time: (time.parse::<f64>().ok()? * 1e3) as i64,
            database: database.parse().ok()?,
            client,
            words,
        })
    }
}

pub(super) struct Monitor {
    stream: BufReader<Stream>,
    line: Vec<u8>,
    /// Bytes of the unfinished line that have arrived.
    length: usize,
}

impl Monitor {
    pub async fn open(url: &Url) -> Result<Monitor, Failure> {
        let (mut stream, _) = transport::connect(url.host(0)).await?;
        if url.tls == Tls::Required {
            stream = crate::tls::start(stream, url.host(0), url.trust()).await?;
        }
        let stream = BufReader::new(stream);
        let mut monitor = Monitor {
            stream,
            line: Vec::new(),
            length: 0,
        };
        if let Some(password) = &url.password {
            monitor.request(cmd("AUTH").arg(&url.user).arg(password)).await?;
        }
        monitor.request(&cmd("MONITOR")).await.map(|()| monitor)
    }

    async fn request(&mut self, command: &Cmd) -> Result<(), Failure> {
        self.stream.write_all(&command.get_packed_command()).await?;
        self.stream.flush().await?;
        match self.next_line().await?.0.strip_prefix(b"-") {
            Some(error) => Err(refused(String::from_utf8_lossy(error).trim())),
            None => Ok(()),
        }
    }

    /// Returns the start of the next line, and its whole length. This method is cancel-safe.
    pub async fn next_line(&mut self) -> Result<(&[u8], usize), Failure> {
        self.line.truncate(self.length);
        loop {
            let arrived = self.stream.fill_buf().await?;
            let Some(part) = arrived.split_inclusive(|byte| *byte == b'\n').next() else {
                return Err(Failure::Unknown("the server has closed the connection".into()));
            };
            let bytes = part.len();
            let is_complete = part.ends_with(b"\n");
            self.line
                .extend_from_slice(&part[..bytes.min(MAX_LINE - self.line.len())]);
            self.stream.consume(bytes);
            self.length += bytes;
            if is_complete {
                return Ok((&self.line, std::mem::take(&mut self.length)));
            }
        }
    }
}
