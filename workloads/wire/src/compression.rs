//! Decompresses a message, up to the limit of its size.

use crate::decoder::{MALFORMED, MAX_MESSAGE, Result};
use crate::event::Unreadable;
use std::io::Read;

#[derive(Clone, Copy)]
pub enum Compression {
    Gzip,
    Snappy,
    Zlib,
    Zstd,
}

impl Compression {
    /// Some programs of HTTP send `deflate` without the header of zlib.
    pub fn expand_body(self, bytes: &[u8]) -> Result<Vec<u8>> {
        match (self, self.expand(bytes)) {
            (Self::Zlib, Err(MALFORMED)) => read(flate2::bufread::DeflateDecoder::new(bytes)),
            (_, result) => result,
        }
    }

    pub fn expand(self, bytes: &[u8]) -> Result<Vec<u8>> {
        match self {
            Self::Gzip => read(flate2::bufread::MultiGzDecoder::new(bytes)),
            Self::Zlib => read(flate2::bufread::ZlibDecoder::new(bytes)),
            Self::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(bytes).or(Err(MALFORMED))?;
                decoder.window_log_max(MAX_MESSAGE.ilog2() + 1).or(Err(MALFORMED))?;
                read(decoder)
            }
            Self::Snappy if snap::raw::decompress_len(bytes).is_ok_and(|length| length > MAX_MESSAGE) => {
                Err(Unreadable::Limit)
            }
            Self::Snappy => snap::raw::Decoder::new().decompress_vec(bytes).or(Err(MALFORMED)),
        }
    }
}

fn read(reader: impl Read) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match reader.take(MAX_MESSAGE as u64 + 1).read_to_end(&mut bytes) {
        Ok(0..=MAX_MESSAGE) => Ok(bytes),
        Ok(_) => Err(Unreadable::Limit),
        Err(_) => Err(MALFORMED),
    }
}
