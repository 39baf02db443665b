//! Puts the segments of one TCP stream in order.
use super::segment::Segment;
use std::collections::BTreeMap;

/// Estimate of the memory that a waiting segment needs besides its payload.
const OVERHEAD: usize = 64;

/// One direction of a connection. It keeps only the segments that follow a gap.
#[derive(Debug)]
pub struct Reassembly {
    start: u32,
    /// Number of bytes before the first gap.
    length: i64,
    final_length: Option<i64>,
    /// Segments by their offset in the stream and their length.
    waiting: BTreeMap<(i64, usize), Vec<u8>>,
    buffered: usize,
}

impl Reassembly {
    /// Begins a stream whose first byte has the sequence number `start`.
    pub fn new(start: u32) -> Reassembly {
        Reassembly {
            start,
            length: 0,
            final_length: None,
            waiting: BTreeMap::new(),
            buffered: 0,
        }
    }

    /// Adds a segment. `deliver` gets each byte of the stream once, and in order.
    pub fn push(&mut self, segment: &Segment, mut deliver: impl FnMut(&[u8])) {
        let offset = self.offset(segment.start);
        let payload = segment.payload;
        if segment.is_last() {
            self.final_length = Some(offset + payload.len() as i64);
        }
        if payload.is_empty() {
            return;
        } else if offset <= self.length {
            self.append(offset, payload, &mut deliver);
        } else if self.waiting.insert((offset, payload.len()), payload.to_vec()).is_none() {
            self.buffered += payload.len() + OVERHEAD;
        }
        while let Some(next) = self.waiting.first_entry().filter(|next| next.key().0 <= self.length) {
            let ((offset, length), payload) = next.remove_entry();
            self.buffered -= length + OVERHEAD;
            self.append(offset, &payload, &mut deliver);
        }
    }

    fn append(&mut self, offset: i64, payload: &[u8], deliver: &mut impl FnMut(&[u8])) {
        if let Some(new @ [_, ..]) = payload.get((self.length - offset) as usize..) {
            self.length += new.len() as i64;
            deliver(new);
        }
    }

    /// Returns the number of bytes before the first gap.
    pub(super) fn length(&self) -> i64 {
        self.length
    }

    /// Sequence numbers wrap around, so the offset nearest to the end of the stream counts.
    pub(super) fn offset(&self, number: u32) -> i64 {
        let next = self.start.wrapping_add(self.length as u32);
        self.length + i64::from(number.wrapping_sub(next).cast_signed())
    }

    /// Whether the receiver has got bytes that are missing here. Nobody will send them again.
    pub(super) fn has_missed(&self, acknowledged: u32) -> bool {
        // The end of a stream has a sequence number too.
        self.offset(acknowledged) > self.length + i64::from(self.is_complete())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.length == 0 && self.waiting.is_empty()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.final_length == Some(self.length)
    }

    pub(super) fn buffered(&self) -> usize {
        self.buffered
    }
}
