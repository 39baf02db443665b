//! Binary encoding of protocol messages and log records.
//!
//! Each encoded value contains a CRC32C checksum. Corrupt messages must be dropped, because a corrupt vote could lead
//! to the election of two leaders. The checksum of TCP does not detect all errors, and the simulator flips bits on
//! purpose.
//!
//! CRC32C detects all errors of up to three bits in short messages, and almost all larger errors. The checksum also
//! depends on the type of the value, so a record cannot be decoded as a message.
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A type of message or record that can be encoded.
pub trait Encoded: Serialize + DeserializeOwned + std::fmt::Debug {
    /// Identifier of the type. It is the initial value of the checksum, so decoding the bytes as another type fails.
    const TYPE_TAG: u32;
}

/// Most encoded values have at most this number of bytes.
const TYPICAL_SIZE: usize = 64;

/// Output buffer of the serializer. It appends one byte at a time, which is faster than copying slices because most
/// encoded integers have only one or two bytes.
struct Buffer(Vec<u8>);

impl postcard::ser_flavors::Flavor for Buffer {
    type Output = Vec<u8>;

    #[inline(always)]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}

/// Reuses the memory of received messages for new messages.
#[derive(Debug, Default)]
pub(crate) struct BufferPool(Vec<Vec<u8>>);

impl BufferPool {
    const MAX_BUFFERS: usize = 16;

    #[inline(always)]
    pub(crate) fn encode<T: Encoded>(&mut self, value: &T) -> Vec<u8> {
        encode_into(value, self.take())
    }

    pub(crate) fn copy(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut buffer = self.take();
        buffer.extend_from_slice(bytes);
        buffer
    }

    #[inline(always)]
    fn take(&mut self) -> Vec<u8> {
        self.0.pop().unwrap_or_else(|| Vec::with_capacity(TYPICAL_SIZE))
    }

    #[inline(always)]
    pub(crate) fn decode<T: Encoded>(&mut self, mut bytes: Vec<u8>) -> Result<T, String> {
        let value = decode(&bytes);
        if self.0.len() < BufferPool::MAX_BUFFERS {
            bytes.clear();
            self.0.push(bytes);
        }
        value
    }
}

/// Returns the CRC32C of `bytes`, with `tag` as the initial value.
fn checksum(tag: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") {
        // SAFETY: the processor supports SSE 4.2.
        return unsafe { hardware_checksum(tag, bytes) };
    }
    crc32c::crc32c_append(tag, bytes)
}

/// Computes CRC32C with one CRC instruction per four bytes. For short messages, this is faster than the `crc32c` crate,
/// which needs about 120 instructions for a typical message.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn hardware_checksum(tag: u32, bytes: &[u8]) -> u32 {
    use std::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u32};
    let (words, rest) = bytes.as_chunks();
    let sum = words
        .iter()
        .fold(!tag, |sum, word| _mm_crc32_u32(sum, u32::from_le_bytes(*word)));
    !rest.iter().fold(sum, |sum, byte| _mm_crc32_u8(sum, *byte))
}

/// Returns the index of the variant of an encoded enum. The bytes are not checked.
pub(crate) fn variant(bytes: &[u8]) -> u8 {
    bytes.first().copied().unwrap_or(0)
}

/// Encodes a value with its checksum.
pub fn encode<T: Encoded>(value: &T) -> Vec<u8> {
    encode_into(value, Vec::with_capacity(TYPICAL_SIZE))
}

#[inline(always)]
fn encode_into<T: Encoded>(value: &T, buffer: Vec<u8>) -> Vec<u8> {
    let mut bytes = postcard::serialize_with_flavor(value, Buffer(buffer)).expect("plain data is always serializable");
    let sum = checksum(T::TYPE_TAG, &bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes
}

/// Decodes a value. If the bytes are invalid, returns an error that describes the reason.
pub fn decode<T: Encoded>(bytes: &[u8]) -> Result<T, String> {
    let (payload, sum) = bytes.split_last_chunk::<4>().ok_or("shorter than its checksum")?;
    if checksum(T::TYPE_TAG, payload) != u32::from_le_bytes(*sum) {
        return Err("checksum does not match".into());
    }
    match postcard::take_from_bytes(payload) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(format!("{} bytes too long", rest.len())),
        Err(e) => Err(format!("invalid encoding ({e})")),
    }
}

/// Decodes all records of a log. An error contains the position of the first invalid record, counted from 1.
pub fn decode_records<T: Encoded>(records: &[Vec<u8>]) -> Result<Vec<T>, String> {
    let mut decoded = Vec::with_capacity(records.len());
    for (bytes, n) in records.iter().zip(1..) {
        decoded.push(decode(bytes).map_err(|why| format!("read record {n}: {why}"))?);
    }
    Ok(decoded)
}

/// Formats an encoded value of the type `T`. Returns `None` for values of other types.
pub(crate) fn describe<T: Encoded>(bytes: &[u8]) -> Option<String> {
    decode::<T>(bytes).ok().map(|value| format!("{value:?}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_checksum_is_the_same_on_all_processors() {
        for length in 0..=12 {
            let bytes = &b"request vote"[..length];
            assert_eq!(super::checksum(7, bytes), crc32c::crc32c_append(7, bytes));
        }
    }
}
