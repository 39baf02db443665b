//! Decodes the text files that an editor or a shell may have saved.
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use std::io::Read;

/// Reader that [`utf8_reader`] returns.
pub type Utf8Reader<R> = DecodeReaderBytes<R, Vec<u8>>;

/// Removes a byte order mark, and converts the text to UTF-8 if the mark names UTF-16.
///
/// All other bytes pass unchanged, so that the caller can name the line that is not UTF-8.
pub fn utf8_reader<R: Read>(input: R) -> Utf8Reader<R> {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input)
}
