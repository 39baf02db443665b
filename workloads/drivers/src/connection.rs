//! The interface of a driver.
use splitbrain_core::Outcome;
use std::net::IpAddr;
use std::pin::Pin;

/// Result of a call to a driver.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + 'a>>;

/// Reason why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The request was not sent, or the server has certainly not executed it and never will.
    #[error("{0}")]
    NotDone(String),
    /// The request may have an effect, now or later. The connection cannot be used again.
    #[error("{0}")]
    Unknown(String),
}

impl Failure {
    pub(crate) fn of_reply(is_certain: bool, text: String) -> Failure {
        if is_certain {
            Failure::NotDone(text)
        } else {
            Failure::Unknown(text)
        }
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Outcome {
        match failure {
            Failure::NotDone(why) => Outcome::Fail(why),
            Failure::Unknown(why) => Outcome::Info(why),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::Unknown(error.to_string())
    }
}

/// What a client asks of a database. The data of a run is a set of numbers, and a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Adds a number to the set.
    Add(u64),
    /// Reads little from the set. The result is ignored.
    Peek,
    /// Returns the whole set.
    ReadAll,
    /// Writes the register.
    Set(u64),
    /// Returns the register, or no number if it was never written.
    Get,
    /// Removes the set and the register.
    Remove,
}

/// One connection to a database.
pub trait Connection {
    /// Executes `request` at most once. Returns the numbers that a read has found.
    fn execute(&mut self, request: Request) -> Pending<'_, Vec<u64>>;

    /// Returns `false` if the server has closed the connection.
    fn is_open(&self) -> bool {
        true
    }

    /// Asks the server for its own address or host name, which a proxy hides.
    fn identity(&mut self) -> Pending<'_, Option<String>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the local and the remote address.
    fn ends(&self) -> Option<(IpAddr, IpAddr)> {
        None
    }
}

/// Opens the connections of one client.
pub trait Connector {
    /// Opens a connection. `attempt` counts the calls, and selects the host of a list.
    fn connect(&self, attempt: usize) -> Pending<'_, Box<dyn Connection>>;

    /// Like [`Connector::connect`], for a client that only reads.
    fn connect_reader(&self, attempt: usize) -> Pending<'_, Box<dyn Connection>> {
        self.connect(attempt)
    }

    /// Returns the number of attempts after which each server has been tried.
    fn choices(&self) -> usize {
        1
    }

    /// Returns `true` if the connections support [`Request::Peek`].
    fn can_peek(&self) -> bool {
        true
    }
}

/// Parses a number that a server has returned.
pub(crate) fn number(text: &str) -> Result<u64, Failure> {
    text.parse()
        .map_err(|_| Failure::Unknown(format!("expected a whole number, but the server returned '{text:.40}'")))
}
