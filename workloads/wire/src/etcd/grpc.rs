//! The frames of HTTP/2 that carry the calls. A call of another service makes the connection unreadable.

use super::calls::{Call, Method};
use super::message::Message;
use crate::cursor::{Cursor, MAX_HEAD};
use crate::decoder::{Decoder, Ledger, MALFORMED, Result, Table};
use crate::event::Direction::{self, ToClient, ToServer};
use crate::event::Unreadable;

const PREFACE_BYTES: usize = 24;
const SERVICES: [&str; 4] = ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb.", "/grpc.health."];

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const CONTINUATION: u8 = 9;

const ENDS_STREAM: u8 = 0x01;
const ENDS_HEADERS: u8 = 0x04;
const IS_PADDED: u8 = 0x08;
const HAS_PRIORITY: u8 = 0x20;

enum Awaited {
    Request(Method),
    Response(Call),
}

pub struct Grpc {
    has_preface: bool,
    headers: loona_hpack::Decoder<'static>,
    /// The headers of the client that still lack their end.
    block: Vec<u8>,
    /// For each stream that reads or changes keys, the next message and its first bytes.
    streams: Table<u64, (Awaited, Vec<u8>)>,
}

impl Default for Grpc {
    fn default() -> Self {
        let mut headers = loona_hpack::Decoder::new();
        headers.set_max_allowed_table_size(MAX_HEAD);
        Self {
            has_preface: false,
            headers,
            block: Vec::new(),
            streams: Table::default(),
        }
    }
}

impl Decoder for Grpc {
    fn read(&mut self, direction: Direction, bytes: &[u8], ledger: &mut Ledger) -> Result<usize> {
        if direction == ToServer && !std::mem::replace(&mut self.has_preface, true) {
            return Ok(PREFACE_BYTES);
        }
        let length = Cursor(bytes).big(3).unwrap_or_default() as usize + 9;
        let Some(mut frame) = bytes.get(3..length).map(Cursor) else {
            return Ok(0);
        };
        let kind = frame.byte()?;
        let flags = frame.byte()?;
        let stream = frame.big(4)?;
        if matches!(kind, DATA | HEADERS) && flags & IS_PADDED != 0 {
            let padding = frame.byte()?.into();
            frame.0 = &frame.0[..frame.0.len().checked_sub(padding).ok_or(MALFORMED)?];
        }
        if kind == HEADERS && flags & HAS_PRIORITY != 0 {
            frame.take(5)?;
        }
        match (kind, direction) {
            (DATA, _) => self.data(stream, direction, frame.0, ledger)?,
            (HEADERS | CONTINUATION, ToServer) => self.open(stream, frame.0, flags & ENDS_HEADERS != 0)?,
            (HEADERS, ToClient) if flags & ENDS_STREAM == 0 => {}
            (HEADERS | RESET, _) => {
                if let Some((Awaited::Response(call), _)) = self.streams.remove(&stream) {
                    call.abandon(ledger);
                }
            }
            _ => {}
        }
        Ok(length)
    }

    fn held(&self) -> usize {
        self.block.capacity() + self.streams.held()
    }
}

impl Grpc {
    fn open(&mut self, stream: u64, fragment: &[u8], is_last: bool) -> Result<()> {
        self.block.extend_from_slice(fragment);
        if self.block.len() > MAX_HEAD {
            return Err(Unreadable::Limit);
        } else if !is_last {
            return Ok(());
        }
        let mut path = String::new();
        let decoded = self
            .headers
            .decode_with_cb(&std::mem::take(&mut self.block), |name, value| {
                if *name == *b":path" {
                    path = String::from_utf8_lossy(&value).into();
                }
            });
        if decoded.is_err() || !SERVICES.iter().any(|service| path.starts_with(service)) {
            return Err(MALFORMED);
        } else if let Some(method) = Method::at(&path) {
            self.streams.insert(stream, (Awaited::Request(method), Vec::new()), 0);
        }
        Ok(())
    }

    fn data(&mut self, stream: u64, direction: Direction, data: &[u8], ledger: &mut Ledger) -> Result<()> {
        let Some((awaited, mut bytes)) = self.streams.remove(&stream) else {
            return Ok(());
        };
        if matches!(awaited, Awaited::Request(_)) == (direction == ToServer) {
            bytes.extend_from_slice(data);
        }
        match (awaited, message(&bytes)?) {
            (Awaited::Request(method), Some(request)) => {
                let call = Call::send(method, request, ledger)?;
                if !call.is_empty() {
                    self.streams.insert(stream, (Awaited::Response(call), Vec::new()), 0);
                }
            }
            (Awaited::Response(call), response @ Some(_)) => call.settle(response, ledger),
            (awaited, None) => {
                let size = bytes.len();
                self.streams.insert(stream, (awaited, bytes), size);
            }
        }
        Ok(())
    }
}

/// Returns the first message of a stream, if it is complete.
fn message(bytes: &[u8]) -> Result<Option<Message<'_>>> {
    let mut fields = Cursor(bytes);
    if fields.byte().is_ok_and(|is_compressed| is_compressed != 0) {
        return Err(Unreadable::Compressed);
    }
    let content = fields.big(4).and_then(|length| fields.take(length as usize));
    Ok(content.ok().map(Message::Protobuf))
}
