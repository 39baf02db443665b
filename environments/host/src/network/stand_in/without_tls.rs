//! Replaces the module `authority` in a build without OpenSSL, which can have no stand-in.
use serde::{Deserialize, Serialize};
use std::io;
use std::net::TcpStream;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Authority {
    pub certificate: String,
}

#[derive(Clone)]
pub(super) enum Acceptor {}

fn missing<T>() -> io::Result<T> {
    Err(io::Error::other("this build has no TLS: enable the feature hosts"))
}

impl Authority {
    pub fn create() -> io::Result<Authority> {
        missing()
    }

    pub fn acceptor(&self, _: &str) -> io::Result<Acceptor> {
        missing()
    }
}

impl Acceptor {
    pub fn accept(&self, _: TcpStream) -> io::Result<TcpStream> {
        match *self {}
    }
}

pub(super) fn java_store(_: &[u8]) -> io::Result<Vec<u8>> {
    missing()
}
