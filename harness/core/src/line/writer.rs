//! Writer for events as JSON lines.
//!
//! Each line is first written to a small buffer on the stack, because many small writes to a vector are slow. Text
//! without a maximum length, such as an error, is written directly to the output.
use crate::event::{Body, Event, Kind, Process, RunPhase};
use crate::name::Name;
use crate::op::{Role, Status};

/// Size of the line buffer in bytes. The longest line needs less than 420 bytes.
const CAPACITY: usize = 512;

/// ASCII digits of the numbers `00` to `99`.
const PAIRS: [u8; 200] = pairs();

const fn pairs() -> [u8; 200] {
    let mut table = [0; 200];
    let mut n = 0;
    while n < 100 {
        table[2 * n] = b'0' + (n / 10) as u8;
        table[2 * n + 1] = b'0' + (n % 10) as u8;
        n += 1;
    }
    table
}

/// JSON escape of each byte: the character after the backslash, or 0 if no escape is necessary.
const ESCAPES: [u8; 256] = escapes();

const fn escapes() -> [u8; 256] {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 0x20 {
        table[byte] = b'u';
        byte += 1;
    }
    table[0x08] = b'b';
    table[0x09] = b't';
    table[0x0a] = b'n';
    table[0x0c] = b'f';
    table[0x0d] = b'r';
    table[b'"' as usize] = b'"';
    table[b'\\' as usize] = b'\\';
    table
}

/// Appends `text` as a quoted JSON string. The output is identical to the output of serde_json.
fn write_string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    let bytes = text.as_bytes();
    let mut begin = 0;
    for (at, &byte) in bytes.iter().enumerate() {
        let escape = ESCAPES[byte as usize];
        if escape == 0 {
            continue;
        }
        out.extend_from_slice(&bytes[begin..at]);
        begin = at + 1;
        if escape == b'u' {
            let hex = |n: u8| b"0123456789abcdef"[n as usize];
            out.extend_from_slice(&[b'\\', b'u', b'0', b'0', hex(byte >> 4), hex(byte & 15)]);
        } else {
            out.extend_from_slice(&[b'\\', escape]);
        }
    }
    out.extend_from_slice(&bytes[begin..]);
    out.push(b'"');
}

/// Writer for one line. `buffer` contains the part of the line that is not in the output yet.
struct LineWriter<'a> {
    buffer: [u8; CAPACITY],
    len: usize,
    out: &'a mut Vec<u8>,
}

impl LineWriter<'_> {
    #[inline(always)]
    fn literal<const N: usize>(&mut self, word: &[u8; N]) {
        self.buffer[self.len..self.len + N].copy_from_slice(word);
        self.len += N;
    }

    #[inline(always)]
    fn number(&mut self, mut n: u64) {
        let len = n.checked_ilog10().map_or(1, |log| log as usize + 1);
        let digits = &mut self.buffer[self.len..self.len + len];
        self.len += len;
        let mut end = len;
        while end >= 2 {
            let pair = 2 * (n % 100) as usize;
            n /= 100;
            digits[end - 2..end].copy_from_slice(&PAIRS[pair..pair + 2]);
            end -= 2;
        }
        if end == 1 {
            digits[0] = b'0' + n as u8;
        }
    }

    /// Appends a name. The method always copies 15 bytes (the maximum length of a name), because a fixed-size copy is
    /// fast. The next write overwrites the bytes after the end of the name.
    #[inline(always)]
    fn name(&mut self, name: Name) {
        let (bytes, len) = name.parts();
        self.buffer[self.len..self.len + Name::MAX_LEN].copy_from_slice(bytes);
        self.len += len;
    }

    #[inline(always)]
    fn field<const N: usize>(&mut self, key: &[u8; N], n: Option<u64>) {
        if let Some(n) = n {
            self.literal(key);
            self.number(n);
        }
    }

    fn flush(&mut self) {
        self.out.extend_from_slice(&self.buffer[..self.len]);
        self.len = 0;
    }

    fn string(&mut self, text: &str) {
        self.flush();
        write_string(self.out, text);
    }

    #[inline(always)]
    fn process(&mut self, process: Process) {
        match process {
            Process::Client(n) => self.number(u64::from(n)),
            Process::Host(name) => {
                self.literal(b"\"");
                self.name(name);
                self.literal(b"\"");
            }
            Process::Nemesis => self.literal(b"\"nemesis\""),
            Process::Control => self.literal(b"\"control\""),
        }
    }

    /// Appends `head`, the host name and a closing quote.
    #[inline(always)]
    fn host_field<const N: usize>(&mut self, head: &[u8; N], host: Name) {
        self.literal(head);
        self.name(host);
        self.literal(b"\"");
    }

    fn status(&mut self, status: &Status) {
        match status.role {
            Role::Leader => self.literal(b",\"answer\":{\"role\":\"leader\""),
            Role::Candidate => self.literal(b",\"answer\":{\"role\":\"candidate\""),
            Role::Follower => self.literal(b",\"answer\":{\"role\":\"follower\""),
        }
        self.field(b",\"epoch\":", status.epoch.map(|epoch| epoch.0));
        self.field(b",\"token\":", status.token.map(|token| token.0));
        self.field(b",\"reign\":", status.reign.map(|reign| reign.0));
        if let Some(leader) = status.leader {
            self.host_field(b",\"leader\":\"", leader);
        }
        self.literal(b"}");
    }

    /// Writes `body` if it is an operation. Returns `true` if the body was written.
    #[inline(always)]
    fn operation(&mut self, body: &Body) -> bool {
        match *body {
            Body::Observe { host, ref answer } => {
                self.host_field(b",\"f\":\"observe\",\"value\":{\"host\":\"", host);
                if let Some(status) = answer {
                    self.status(status);
                }
            }
            Body::Write {
                host,
                value,
                token,
                seq,
            } => {
                self.host_field(b",\"f\":\"write\",\"value\":{\"host\":\"", host);
                self.field(b",\"value\":", Some(value));
                self.field(b",\"token\":", token.map(|token| token.0));
                self.field(b",\"seq\":", seq);
            }
            Body::Read { host, value } => {
                self.host_field(b",\"f\":\"read\",\"value\":{\"host\":\"", host);
                self.field(b",\"value\":", value);
            }
            Body::Get { host, value } => {
                self.host_field(b",\"f\":\"get\",\"value\":{\"host\":\"", host);
                self.field(b",\"value\":", value);
            }
            Body::Set { host, value } => {
                self.host_field(b",\"f\":\"set\",\"value\":{\"host\":\"", host);
                self.field(b",\"value\":", Some(value));
            }
            Body::Cas { host, from, to } => {
                self.host_field(b",\"f\":\"cas\",\"value\":{\"host\":\"", host);
                match from {
                    Some(_) => self.field(b",\"from\":", from),
                    None => self.literal(b",\"from\":null"),
                }
                self.field(b",\"to\":", Some(to));
            }
            _ => return self.rare_operation(body),
        }
        self.literal(b"}");
        true
    }

    fn rare_operation(&mut self, body: &Body) -> bool {
        match *body {
            Body::Campaign { host } => self.host_field(b",\"f\":\"campaign\",\"value\":{\"host\":\"", host),
            Body::Resign { host } => self.host_field(b",\"f\":\"resign\",\"value\":{\"host\":\"", host),
            Body::Next { host, id } => {
                self.host_field(b",\"f\":\"next\",\"value\":{\"host\":\"", host);
                self.field(b",\"id\":", id);
            }
            Body::Run { host, job, token, seq } => {
                self.host_field(b",\"f\":\"run\",\"value\":{\"host\":\"", host);
                self.field(b",\"job\":", Some(job));
                self.field(b",\"token\":", token.map(|token| token.0));
                self.field(b",\"seq\":", seq);
            }
            Body::Acquire { host, reign, token } => {
                self.host_field(b",\"f\":\"acquire\",\"value\":{\"host\":\"", host);
                self.field(b",\"reign\":", reign.map(|reign| reign.0));
                self.field(b",\"token\":", token.map(|token| token.0));
            }
            Body::Release { host } => self.host_field(b",\"f\":\"release\",\"value\":{\"host\":\"", host),
            _ => return false,
        }
        self.literal(b"}");
        true
    }

    /// Writes `body` if it is a host's event without free text, such as `elected` or `applied`. Returns `true` if the
    /// body was written.
    fn event(&mut self, body: &Body) -> bool {
        match *body {
            Body::Elected {
                host,
                epoch,
                token,
                reign,
            } => {
                self.host_field(b",\"f\":\"elected\",\"value\":{\"host\":\"", host);
                self.field(b",\"epoch\":", epoch.to_option().map(|epoch| epoch.0));
                self.field(b",\"token\":", token.map(|token| token.0));
                self.field(b",\"reign\":", Some(reign.0));
            }
            Body::Applied {
                host,
                index,
                term,
                digest,
            } => {
                self.host_field(b",\"f\":\"applied\",\"value\":{\"host\":\"", host);
                self.field(b",\"index\":", Some(index));
                self.field(b",\"term\":", Some(term));
                self.field(b",\"digest\":", Some(digest));
            }
            Body::Stored {
                seq,
                token,
                value,
                base,
                by,
            } => {
                self.field(b",\"f\":\"stored\",\"value\":{\"seq\":", Some(seq));
                self.field(b",\"token\":", Some(token.0));
                self.field(b",\"value\":", Some(value));
                self.field(b",\"base\":", Some(base));
                self.host_field(b",\"by\":\"", by);
            }
            Body::Rejected {
                token,
                highest,
                value,
                by,
            } => {
                self.field(b",\"f\":\"rejected\",\"value\":{\"token\":", Some(token.0));
                self.field(b",\"highest\":", Some(highest.0));
                self.field(b",\"value\":", Some(value));
                self.host_field(b",\"by\":\"", by);
            }
            Body::Started { host, incarnation } => {
                self.host_field(b",\"f\":\"started\",\"value\":{\"host\":\"", host);
                self.field(b",\"incarnation\":", Some(u64::from(incarnation)));
            }
            Body::Ready { host } => self.host_field(b",\"f\":\"ready\",\"value\":{\"host\":\"", host),
            _ => return false,
        }
        self.literal(b"}");
        true
    }

    /// Writes `body` if it is an event with free text. Returns `true` if the body was written.
    fn event_with_text(&mut self, body: &Body) -> bool {
        match body {
            Body::Deposed { host, reign, why } => {
                self.host_field(b",\"f\":\"deposed\",\"value\":{\"host\":\"", *host);
                self.field(b",\"reign\":", Some(reign.0));
                self.literal(b",\"why\":");
                self.string(why);
            }
            Body::Garbage { host, what } => {
                self.host_field(b",\"f\":\"garbage\",\"value\":{\"host\":\"", *host);
                self.literal(b",\"what\":");
                self.string(what);
            }
            Body::Phase { phase } => {
                self.literal(b",\"f\":\"phase\",\"value\":{\"phase\":");
                match phase {
                    RunPhase::Setup => self.literal(b"\"setup\""),
                    RunPhase::Faults => self.literal(b"\"faults\""),
                    RunPhase::Heal => self.literal(b"\"heal\""),
                    RunPhase::Recovery => self.literal(b"\"recovery\""),
                    RunPhase::Final => self.literal(b"\"final\""),
                    RunPhase::End => self.literal(b"\"end\""),
                }
            }
            Body::Aborted { why } => {
                self.literal(b",\"f\":\"aborted\",\"value\":{\"why\":");
                self.string(why);
            }
            _ => return false,
        }
        self.literal(b"}");
        true
    }
}

impl Event {
    /// Appends the event to `out` as one line of JSON, without a trailing newline. The output is identical to the
    /// output of `Serialize`.
    pub fn write_line(&self, out: &mut Vec<u8>) {
        if matches!(
            self.body,
            Body::Fault(_)
                | Body::Verify(_)
                | Body::Exited { .. }
                | Body::Abandoned { .. }
                | Body::Stonith { .. }
                | Body::Digest { .. }
                | Body::Insert { .. }
                | Body::Scan { .. }
                | Body::Fenced { .. }
                | Body::Reconfigure { .. }
                | Body::Rows { .. }
                | Body::FenceRequest { .. }
                | Body::Voted { .. }
                | Body::Logged { .. }
                | Body::Renewed { .. }
                | Body::Expired { .. }
                | Body::KeyMissing { .. }
                | Body::Replica { .. }
                | Body::Stalled { .. }
                | Body::SchedulingDelay { .. }
                | Body::Heal(_)
                | Body::Aim { .. }
        ) {
            return serde_json::to_writer(out, self).expect("plain data always becomes JSON");
        }
        let mut line = LineWriter {
            buffer: [0; CAPACITY],
            len: 0,
            out,
        };
        line.field(b"{\"index\":", Some(self.index));
        line.field(b",\"time\":", Some(self.time.0));
        line.literal(b",\"process\":");
        line.process(self.process);
        match self.kind {
            Kind::Invoke => line.literal(b",\"type\":\"invoke\""),
            Kind::Ok => line.literal(b",\"type\":\"ok\""),
            Kind::Fail => line.literal(b",\"type\":\"fail\""),
            Kind::Info => line.literal(b",\"type\":\"info\""),
        }
        let written = line.operation(&self.body) || line.event(&self.body) || line.event_with_text(&self.body);
        assert!(written, "every other kind of event is written above");
        if let Some(error) = &self.error {
            line.literal(b",\"error\":");
            line.string(error);
        }
        line.literal(b"}");
        line.flush();
    }
}
