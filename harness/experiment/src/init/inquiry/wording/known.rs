//! Signals of well-known libraries. Like any clue, they count only if they move when the leader is killed.
use splitbrain_core::Nanos;
use splitbrain_core::deploy::{Observe, Selector};

/// Log lines of a library.
#[derive(Debug, PartialEq, Eq)]
pub struct KnownLines {
    pub library: &'static str,
    /// Parts of the line of a new leader, in lower case.
    signs: &'static [&'static str],
    pub elected: &'static str,
    pub deposed: &'static str,
    /// Whether the two patterns match each change, so that no other line matters.
    pub is_complete: bool,
    /// Time for which the logger can hold a line back.
    delay: Option<Nanos>,
}

impl KnownLines {
    /// Returns the table `observe`.
    pub fn observe(&self) -> Observe {
        Observe {
            elected: Some(self.elected.into()),
            deposed: Some(self.deposed.into()),
            delay: self.delay,
            ..Observe::default()
        }
    }
}

static LINES: [KnownLines; 3] = [
    // The case of both lines depends on the version (tools/leaderelection/leaderelection.go). A release of the Lease
    // has no line, so the termination of a leader must show how the program itself logs it.
    KnownLines {
        library: "client-go",
        signs: &["successfully acquired lease"],
        elected: "(?i)successfully acquired lease",
        deposed: "(?i)failed to renew lease",
        is_complete: false,
        delay: None,
    },
    // The line about a step-down depends on its cause, but each change of the state is logged in the same way.
    // MongoDB 6.0 logs no term.
    KnownLines {
        library: "MongoDB",
        signs: &["transition to primary complete"],
        elected: r#"Transition to primary complete(?:.*"term":(?P<epoch>\d+))?"#,
        deposed: r#""oldState":"PRIMARY""#,
        is_complete: true,
        delay: None,
    },
    // Each quorum queue is a Raft group.
    KnownLines {
        library: "RabbitMQ",
        signs: &["' in vhost '", "-> leader in term"],
        elected: r"queue (?P<key>'[^']*' in vhost '[^']*'): \w+ -> leader in term: (?P<epoch>\d+)",
        deposed: "queue (?P<key>'[^']*' in vhost '[^']*'): (?:leader -> |terminating)",
        is_complete: true,
        delay: Some(Nanos::millis(300)),
    },
];

/// Curator logs no election, but its recipes always give up the leadership at this line (`ConnectionStateManager`).
pub const CURATOR_STEP_DOWN: &str = "State change: LOST";

pub fn lines(line: &str) -> Option<&'static KnownLines> {
    let line = line.to_ascii_lowercase();
    LINES
        .iter()
        .find(|known| known.signs.iter().all(|sign| line.contains(sign)))
}

/// Returns `true` if `library` logs each change in known lines.
pub fn is_complete(library: &str) -> bool {
    LINES.iter().any(|known| known.library == library && known.is_complete)
}

/// Returns the library whose signal is this field.
pub fn library_of_field(place: &Selector) -> Option<&'static str> {
    let is_gauge = |metric: &String| metric.starts_with("leader_election_master_status");
    place
        .metric
        .as_ref()
        .is_some_and(is_gauge)
        .then_some("controller-runtime")
}
