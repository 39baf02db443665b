//! What the clients of a database write and report.
//!
//! **Values.** The client with the number `c` writes the values `c * VALUES_PER_CLIENT + 1`, `+ 2` and so on. A value
//! therefore names its writer, also if a kill has prevented the report of the write. All values are below 2^53, so
//! that a service that stores JSON numbers does not round them.
pub use crate::event::clients::{ClientsStarted, ContentsPart, OperationBatch, OperationGroup};

use crate::Kind;
use crate::named::named_enum;
use std::fmt::Write;

/// Size of the range of values that belongs to one client.
pub const VALUES_PER_CLIENT: u64 = 100_000_000;
/// Upper limit of the numbers of clients.
pub const MAX_CLIENTS: u64 = 90_000_000;
/// Values from this one on test whether a server accepts writes at the end of a run. They are not reported.
pub const FIRST_PROBE: u64 = MAX_CLIENTS * VALUES_PER_CLIENT;

named_enum! {
    /// What a client asked for.
    pub enum OperationKind: "operation" {
        /// Adds a value to the set.
        Add = "add",
        /// Reads from the set, to test whether reads succeed.
        Peek = "peek",
        /// Writes the register.
        Set = "set",
        /// Reads the register.
        Get = "get",
    }
}

/// Name of each outcome in the text of a group.
pub const OUTCOMES: [(Kind, &str); 3] = [(Kind::Ok, "ok"), (Kind::Fail, "fail"), (Kind::Info, "info")];

impl OperationKind {
    /// Returns `true` for `add` and `set`.
    pub fn is_write(self) -> bool {
        matches!(self, OperationKind::Add | OperationKind::Set)
    }

    /// Appends an operation to the text of a group. The times are microseconds on the clock of the process.
    pub fn append_to(self, text: &mut String, outcome: Kind, value: u64, begin: u64, end: u64) {
        let outcome = OUTCOMES
            .iter()
            .find(|(kind, _)| *kind == outcome)
            .unwrap_or(&OUTCOMES[2]);
        let _ = write!(text, "{} {} {value} {begin} {};", self.name(), outcome.1, end - begin);
    }
}
