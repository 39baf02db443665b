//! Writes Ethernet frames to a capture file in the classic libpcap format. The file is little-endian and has nanosecond
//! timestamps.
//!
//! The format is described in pcap-savefile(5). The switch writes the two files [`CAPTURE_FILE_NAMES`]. The file of the
//! delivered frames does not contain lost or blocked frames. In that file, a duplicated frame appears twice, and a
//! broadcast frame appears once per receiver.
//!
//! Records are buffered. The caller must flush the buffer at least every [`FLUSH_EVERY`] and at the end. If the process
//! is killed, the last frames are missing, and the file may end with an incomplete record. If the disk fails, the
//! capture ends, but the switch continues to work.
use splitbrain_core::Nanos;
use std::io::{self, Write};

/// Maximum time that a frame is buffered.
pub const FLUSH_EVERY: Nanos = Nanos::millis(100);

/// Names of the two capture files. The first file has the sent frames, and the second file has the delivered frames.
pub const CAPTURE_FILE_NAMES: [&str; 2] = ["network-sent.pcap", "network.pcap"];

const FILE_HEADER: usize = 24;
const BUFFER: usize = 256 * 1024;

/// Writer of a capture file.
pub struct Pcap<W: Write> {
    out: W,
    /// Unix time in nanoseconds at which the caller's clock was zero.
    epoch: u64,
    buffer: Vec<u8>,
    /// Arrival time of the oldest buffered frame.
    since: Option<Nanos>,
    error: Option<io::Error>,
}

impl<W: Write> Pcap<W> {
    /// Starts a capture. `epoch` is the Unix time in nanoseconds at which the caller's clock was zero.
    pub fn new(mut out: W, epoch: u64) -> io::Result<Pcap<W>> {
        let mut header = Vec::with_capacity(FILE_HEADER);
        header.extend(0xa1b2_3c4d_u32.to_le_bytes());
        header.extend(2_u16.to_le_bytes());
        header.extend(4_u16.to_le_bytes());
        header.extend([0; 8]); // The next two fields, the time zone and the accuracy, are always zero.
        header.extend(65_535_u32.to_le_bytes());
        header.extend(1_u32.to_le_bytes()); // Link type Ethernet.
        out.write_all(&header)?;
        Ok(Pcap {
            out,
            epoch,
            buffer: Vec::with_capacity(BUFFER),
            since: None,
            error: None,
        })
    }

    /// Adds a frame that was seen at `now`.
    pub fn write_frame(&mut self, now: Nanos, frame: &[u8]) {
        if self.error.is_some() {
            return;
        }
        let at = self.epoch.saturating_add(now.0);
        // The file format stores seconds in 32 bits, which overflow in the year 2106.
        let secs = (at / 1_000_000_000) as u32;
        let nanos = (at % 1_000_000_000) as u32;
        let len = frame.len() as u32;
        let kept = &frame[..frame.len().min(65_535)];
        for word in [secs, nanos, kept.len() as u32, len] {
            self.buffer.extend(word.to_le_bytes());
        }
        self.buffer.extend_from_slice(kept);
        self.since.get_or_insert(now);
        if self.buffer.len() >= BUFFER {
            self.flush();
        }
    }

    /// Returns the time at which [`Pcap::flush`] must be called next. Returns `None` if the buffer is empty.
    pub fn flush_deadline(&self) -> Option<Nanos> {
        self.since.map(|since| since + FLUSH_EVERY)
    }

    /// Writes the buffered frames.
    pub fn flush(&mut self) {
        if self.error.is_none() {
            let written = self.out.write_all(&self.buffer).and_then(|()| self.out.flush());
            self.error = written.err();
        }
        self.buffer.clear();
        self.since = None;
    }

    /// Returns the error that ended the capture early, or `None` if there was no error.
    pub fn io_error(&self) -> Option<&io::Error> {
        self.error.as_ref()
    }
}

/// Parses a capture file. Returns each complete frame with its Unix time.
pub(super) fn read_frames(file: &[u8]) -> impl Iterator<Item = (Nanos, &[u8])> {
    let mut rest = file.get(FILE_HEADER..).unwrap_or_default();
    std::iter::from_fn(move || {
        let (header, data) = rest.split_first_chunk::<16>()?;
        let word = |n: usize| u64::from(u32::from_le_bytes(header.as_chunks().0[n]));
        let frame;
        (frame, rest) = data.split_at_checked(word(2) as usize)?;
        Some((Nanos(word(0) * 1_000_000_000 + word(1)), frame))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_format() {
        let mut file = Vec::new();
        let mut pcap = Pcap::new(&mut file, 1_700_000_000_000_000_000).unwrap();
        assert_eq!(pcap.flush_deadline(), None);
        pcap.write_frame(Nanos(1_000_000_002), &[0xaa, 0xbb, 0xcc]);
        pcap.write_frame(Nanos(1_500_000_000), &[]);
        assert_eq!(pcap.flush_deadline(), Some(Nanos(1_100_000_002)));
        pcap.flush();
        assert_eq!(pcap.flush_deadline(), None);
        #[rustfmt::skip]
        let expected: &[u8] = &[
            0x4d, 0x3c, 0xb2, 0xa1, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0, 0, 1, 0, 0, 0,
            0x01, 0xf1, 0x53, 0x65, 2, 0, 0, 0, 3, 0, 0, 0, 3, 0, 0, 0, 0xaa, 0xbb, 0xcc,
            0x01, 0xf1, 0x53, 0x65, 0x00, 0x65, 0xcd, 0x1d, 0, 0, 0, 0, 0, 0, 0, 0,
        ];
        assert_eq!(file, expected);
    }

    #[test]
    fn a_full_disk_ends_the_capture_and_is_told() {
        struct Full(usize);
        impl Write for Full {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                if self.0 < bytes.len() {
                    return Err(io::Error::from(io::ErrorKind::StorageFull));
                }
                self.0 -= bytes.len();
                Ok(bytes.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let mut pcap = Pcap::new(Full(30), 0).unwrap();
        pcap.write_frame(Nanos::ZERO, &[1; 100]);
        assert!(pcap.io_error().is_none());
        pcap.flush();
        assert_eq!(pcap.io_error().unwrap().kind(), io::ErrorKind::StorageFull);
        pcap.write_frame(Nanos::ZERO, &[1; 100]);
        assert_eq!(pcap.flush_deadline(), None, "the buffer stays empty after an error");
    }
}
