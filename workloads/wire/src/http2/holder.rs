//! Holds one stream of a connection back, while the others go on.
//!
//! Two rules of HTTP/2 forbid a mere change of the order. Headers refer to earlier ones, so all are written anew. The
//! numbers of new streams must grow, so the server sees other numbers, with a gap after each for a stream that is late.

use super::PREFACE;
use super::decoder::Http2;
use super::frames::{DATA, Frame, Frames, GO_AWAY, HEADERS, PRIORITY, RESET};
use crate::decoder::{Ledger, MAX_MESSAGE};
use crate::event::Direction::{self, ToClient, ToServer};
use crate::event::{Event, Protocol};
use crate::http::is_watch;
use crate::stream::Stream;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a [`Holder`] keeps back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hold {
    /// The next request of this step, and the rest of its stream.
    Request(String),
    /// The answer to the next request of this step.
    Answer(String),
    /// What the server sends to each watch of Kubernetes, also in HTTP/1.
    Watches,
}

/// Passes on the bytes of one connection, from its start. It changes only HTTP/2.
#[derive(Default)]
pub struct Holder {
    /// `None` until the first bytes of the client. The bytes of the server wait for them.
    multiplexer: Option<Option<Box<Multiplexer>>>,
    waiting: [Vec<u8>; 2],
    /// Whether the latest request in HTTP/1 was a watch.
    is_watching: bool,
}

/// What a [`Holder`] has made of its input.
#[derive(Default)]
pub struct Passed {
    /// The bytes that go on to the server and to the client.
    pub output: [Vec<u8>; 2],
    /// In HTTP/2, all new frames of the server, also the held ones, with the numbers that the client uses.
    pub answers: Option<Vec<u8>>,
}

impl Holder {
    /// Takes the next bytes for the server and for the client. Without `hold`, all go on.
    pub fn pass(&mut self, input: [&[u8]; 2], hold: Option<&Hold>) -> Passed {
        for (waiting, bytes) in self.waiting.iter_mut().zip(input) {
            waiting.extend(bytes);
        }
        let [requests, answers] = &mut self.waiting;
        if self.multiplexer.is_none() && PREFACE[..PREFACE.len() - 1].starts_with(requests) && answers.is_empty() {
            return Default::default();
        }
        // Only the settings of a server begin with such a header.
        let is_http2 = requests.starts_with(PREFACE) || matches!(answers[..], [0, 0, _, 4, 0, 0, 0, 0, 0, ..]);
        if let Some(multiplexer) = self.multiplexer.get_or_insert_with(|| is_http2.then(Box::default)) {
            return multiplexer.pass(std::mem::take(&mut self.waiting), hold);
        }
        if let Some(rest) = requests.strip_prefix(b"GET ") {
            let path = rest.split(|byte| *byte == b' ').next().unwrap_or_default();
            self.is_watching = is_watch(&String::from_utf8_lossy(path));
        } else if requests.first().is_some_and(u8::is_ascii_uppercase) {
            self.is_watching = false;
        }
        let is_held = self.is_watching && hold == Some(&Hold::Watches) && answers.len() < MAX_MESSAGE;
        let answers = if is_held { Vec::new() } else { std::mem::take(answers) };
        Passed {
            output: [std::mem::take(requests), answers],
            answers: None,
        }
    }

    /// Whether the connection has what `hold` asks for.
    pub fn has_caught(&self, hold: &Hold) -> bool {
        match (&self.multiplexer, hold) {
            (Some(Some(multiplexer)), Hold::Watches) => !multiplexer.watches.is_empty(),
            (Some(Some(multiplexer)), _) => multiplexer.caught.is_some(),
            _ => self.is_watching && *hold == Hold::Watches,
        }
    }

    /// Whether something waits in this direction, so that the connection must not end yet.
    pub fn is_holding(&self, direction: Direction) -> bool {
        match &self.multiplexer {
            Some(Some(multiplexer)) => !multiplexer.waiting[direction as usize].is_empty(),
            Some(None) => !self.waiting[direction as usize].is_empty(),
            None => false,
        }
    }
}

/// The numbers by which the server knows the streams of the client.
#[derive(Default)]
struct Numbers {
    last: u32,
    /// The streams that were opened out of their order.
    exceptions: BTreeMap<u32, u32>,
}

impl Numbers {
    fn open(&mut self, stream: u32) {
        let usual = self.of_server(stream);
        self.last = usual.max(self.last.saturating_add(2) | 1);
        self.exceptions
            .extend((self.last != usual).then_some((stream, self.last)));
    }

    fn of_server(&self, stream: u32) -> u32 {
        let usual = if stream == 0 { 0 } else { stream * 2 + 1 };
        self.exceptions.get(&stream).copied().unwrap_or(usual)
    }

    fn of_client(&self, stream: u32) -> u32 {
        let mut exceptions = self.exceptions.iter();
        exceptions
            .find(|(_, own)| **own == stream)
            .map_or(stream / 2, |(client, _)| *client)
    }
}

struct Multiplexer {
    /// Number of the bytes of the preface that have not passed yet.
    preface: usize,
    streams: [Stream; 2],
    frames: [Frames; 2],
    /// `None` after the decoder has failed.
    reader: Option<(Http2, Ledger)>,
    numbers: Numbers,
    last_stream: u32,
    /// The streams that the server has not seen yet.
    unopened: BTreeSet<u32>,
    /// Those of them whose step is not known before their body, and whether each is a call of gRPC.
    undecided: BTreeMap<u32, bool>,
    watches: BTreeSet<u32>,
    caught: Option<u32>,
    /// The frames have the numbers of the client.
    waiting: [Vec<Frame>; 2],
}

impl Default for Multiplexer {
    fn default() -> Self {
        Multiplexer {
            preface: PREFACE.len(),
            streams: Default::default(),
            frames: Default::default(),
            reader: Some((Http2::default(), Ledger::new(Protocol::Http))),
            numbers: Numbers::default(),
            last_stream: 0,
            unopened: BTreeSet::new(),
            undecided: BTreeMap::new(),
            watches: BTreeSet::new(),
            caught: None,
            waiting: Default::default(),
        }
    }
}

impl Multiplexer {
    fn pass(&mut self, mut input: [Vec<u8>; 2], hold: Option<&Hold>) -> Passed {
        let mut answers = Vec::new();
        let mut output = [Vec::new(), Vec::new()];
        output[0].extend(input[0].drain(..self.preface.min(input[0].len())));
        self.preface -= output[0].len();
        if hold.is_none() {
            self.caught = None;
            self.undecided.clear();
        }
        for direction in [ToServer, ToClient] {
            let side = direction as usize;
            let mut frames = Vec::new();
            // After a frame that breaks the rules, nothing more passes. The peer would end the connection too.
            let _ = self.streams[side].feed(&input[side], |bytes| {
                let (length, frame) = self.frames[side].read(bytes)?;
                frames.extend(frame);
                Ok(length)
            });
            let had_caught = self.caught.is_some();
            for mut frame in frames {
                if direction == ToClient {
                    frame.stream = self.numbers.of_client(frame.stream);
                    frame.write(&mut answers);
                }
                self.add(direction, frame, hold);
            }
            for frame in std::mem::take(&mut self.waiting[side]) {
                match self.is_held(direction, frame.stream, hold) {
                    // A request that the client has given up still arrives.
                    true if direction == ToServer && frame.kind == RESET => {}
                    true => self.waiting[side].push(frame),
                    false => self.write(direction, frame, &mut output[side]),
                }
            }
            // The tap reads a request when bytes leave for it. The server ignores these.
            if self.caught.is_some() && !had_caught {
                let frame = Frame {
                    kind: PRIORITY,
                    stream: 1,
                    payload: vec![0; 5],
                    ..Frame::default()
                };
                frame.write(&mut output[side]);
            }
        }
        Passed {
            output,
            answers: Some(answers),
        }
    }

    fn add(&mut self, direction: Direction, frame: Frame, hold: Option<&Hold>) {
        if direction == ToServer && frame.kind == HEADERS && frame.stream > self.last_stream {
            self.last_stream = frame.stream;
            self.unopened.insert(frame.stream);
            let may_be_wanted = matches!(hold, Some(Hold::Request(_))) && self.caught.is_none();
            self.undecided
                .extend((may_be_wanted && !frame.ends_stream()).then_some((frame.stream, frame.is_grpc())));
            let path = String::from_utf8_lossy(frame.header(":path").unwrap_or_default());
            self.watches.extend(is_watch(&path).then_some(frame.stream));
        } else if frame.ends_stream() || (frame.kind == DATA && self.undecided.get(&frame.stream) == Some(&true)) {
            self.undecided.remove(&frame.stream);
        }
        let has_ended = frame.kind == RESET || (direction == ToClient && frame.ends_stream());
        if has_ended && hold != Some(&Hold::Watches) {
            self.watches.remove(&frame.stream);
        }
        let steps = self.steps(direction, &frame);
        if let Some(Hold::Request(name) | Hold::Answer(name)) = hold
            && steps.iter().any(|step| step.eq_ignore_ascii_case(name))
        {
            self.caught.get_or_insert(frame.stream);
        }
        // A priority names other streams.
        self.waiting[direction as usize].extend((frame.kind != PRIORITY).then_some(frame));
    }

    /// Returns the steps that a frame completes.
    fn steps(&mut self, direction: Direction, frame: &Frame) -> Vec<String> {
        self.reader
            .take_if(|(decoder, ledger)| decoder.follow(direction, frame, ledger).is_err());
        let events = self.reader.iter_mut().flat_map(|(_, ledger)| ledger.take_events());
        let step = |event| match event {
            Event::Sent(request) => request.step(),
            _ => None,
        };
        events.filter_map(step).collect()
    }

    fn is_held(&self, direction: Direction, stream: u32, hold: Option<&Hold>) -> bool {
        match (hold, direction) {
            (Some(Hold::Request(_)), ToServer) => self.caught == Some(stream) || self.undecided.contains_key(&stream),
            (Some(Hold::Answer(_)), ToClient) => self.caught == Some(stream),
            (Some(Hold::Watches), ToClient) => self.watches.contains(&stream),
            _ => false,
        }
    }

    fn write(&mut self, direction: Direction, mut frame: Frame, output: &mut Vec<u8>) {
        if direction == ToServer {
            if self.unopened.remove(&frame.stream) {
                self.numbers.open(frame.stream);
            }
            frame.stream = self.numbers.of_server(frame.stream);
        } else if let (GO_AWAY, Some(last)) = (frame.kind, frame.payload.first_chunk_mut()) {
            // The highest number only announces the end.
            let number = u32::from_be_bytes(*last);
            if number != 0x7fff_ffff {
                *last = self.numbers.of_client(number).to_be_bytes();
            }
        }
        frame.write(output);
    }
}
