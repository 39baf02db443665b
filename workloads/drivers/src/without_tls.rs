//! Replaces the TLS of the drivers in a build without OpenSSL.
use crate::InvalidClient;
use crate::connection::Failure;
use crate::transport::Stream;
use crate::url::{Host, Trust};

pub(crate) async fn start(_: Stream, _: &Host, _: Trust<'_>) -> Result<Stream, Failure> {
    Err(Failure::NotDone(InvalidClient::WithoutHosts.to_string()))
}

pub(crate) fn count_identities() -> usize {
    0
}

pub(crate) fn try_next_identity() {}
