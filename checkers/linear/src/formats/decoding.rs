//! Converts the bytes of a file to UTF-8.
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use std::io::{BufReader, Read};

const BUFFER_BYTES: usize = 32 << 10;

pub(super) type Decoded<R> = BufReader<DecodeReaderBytes<R, Vec<u8>>>;

/// Removes the byte order mark of `input`, and converts the text to UTF-8 if the mark is that of UTF-16.
///
/// Other bytes are unchanged, so a reader can name the line that is not UTF-8.
pub(super) fn decode<R: Read>(input: R) -> Decoded<R> {
    let decoder = DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input);
    BufReader::with_capacity(BUFFER_BYTES, decoder)
}

/// Returns the text that a [`Reader`](super::Reader) finds in `input`: UTF-8 without a byte order mark.
pub fn decode_text(input: impl Read) -> impl std::io::BufRead {
    decode(input)
}
