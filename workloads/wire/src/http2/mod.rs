//! HTTP/2, with and without gRPC.

mod decoder;
mod frames;
mod holder;

pub use decoder::Http2;
pub use holder::{Hold, Holder, Passed};

/// The first bytes of a client of HTTP/2.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
