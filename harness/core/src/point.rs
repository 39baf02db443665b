//! Parameters of the fault `point`, which holds or fails one system call of a tested process.
//!
//! The host writes [`REACHED_LINE`] to the log of the process when the call is reached. This line is the event `point`,
//! so any other fault can start while the call waits.
use crate::named::named_enum;
use crate::time::{self, Nanos};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::NonZeroU32;

/// Start of the log line that reports a call.
pub const REACHED_LINE: &str = "splitbrain: reached the point";
/// Variable that lists the calls at which a process can be held, separated by commas.
pub const CALLS_VARIABLE: &str = "SPLITBRAIN_POINTS";
/// Start of the log line of a recorded call.
pub const RECORDED_LINE: &str = "splitbrain: call ";
/// Variable that lists the calls that are written to the log of a process, separated by commas.
pub const RECORDED_CALLS_VARIABLE: &str = "SPLITBRAIN_RECORDED_CALLS";
/// Length to which the name of a file is cut.
const MAX_NAME_CHARACTERS: usize = 200;

named_enum! {
    /// A system call, with its variants such as `renameat` and `pwrite64`.
    #[derive(Default)]
    pub enum Call: "system call" {
        /// `fsync` or `fdatasync`.
        #[default]
        Sync = "sync",
        /// `fsync`.
        Fsync = "fsync",
        /// `fdatasync`.
        Fdatasync = "fdatasync",
        /// A rename of a file.
        Rename = "rename",
        /// A write to a file.
        Write = "write",
        /// The acceptance of a TCP connection.
        Accept = "accept",
        /// The start of an IP connection.
        Connect = "connect",
    }
}

named_enum! {
    /// Error that a call returns instead of its effect.
    pub enum CallError: "error of a system call" {
        /// EIO.
        Io = "eio",
        /// ENOSPC.
        NoSpace = "enospc",
        /// EMFILE.
        TooManyFiles = "emfile",
        /// ECONNREFUSED.
        Refused = "econnrefused",
    }
}

/// Selects one system call, and says what happens there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Point {
    /// `sync` (both kinds), `fsync`, `fdatasync`, `rename`, `write`, `accept` or `connect`; see
    /// [exact points](faults.md#exact-points).
    pub call: Call,
    /// End of the path of the file, in which `*` matches any text, or its [recorded name](faults.md#exact-points);
    /// for `rename`, the new path. Default: any file; required for `write`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// `accept`, `connect`: port on which the process accepts, or to which it connects. Default: any port.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("minimum" = 1)))]
    pub port: Option<u16>,
    /// Number of the matching call, counted from the injection. Default: `1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nth: Option<NonZeroU32>,
    /// Whether the call is executed before it is held.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub after: bool,
    /// Time for which the call waits. Default: until the healing.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub hold: Option<Nanos>,
    /// The call fails at once with `eio`, `enospc`, `emfile` or `econnrefused`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<CallError>,
}

impl Point {
    /// Returns an error if the keys do not fit together.
    pub fn check(&self) -> Result<(), String> {
        let has_port = matches!(self.call, Call::Accept | Call::Connect);
        let problem = if self.path.is_some() && has_port {
            "point.path needs a call on a file: use point.port"
        } else if self.port.is_some() && !has_port {
            "point.port needs call = \"accept\" or \"connect\": use point.path"
        } else if self.call == Call::Write && self.path.is_none() {
            "call = \"write\" needs point.path, for example \"*.wal\""
        } else if self.error.is_some() && (self.after || self.hold.is_some()) {
            "a call with point.error fails at once: remove point.after and point.hold"
        } else {
            return Ok(());
        };
        Err(problem.to_string())
    }

    /// Returns the call with its file or port, for example `sync of ./wal`.
    pub fn describe_call(&self) -> String {
        match (&self.path, self.port) {
            (Some(path), _) => format!("{} of {path}", self.call.name()),
            (None, Some(port)) => format!("{} on port {port}", self.call.name()),
            (None, None) => self.call.name().to_string(),
        }
    }

    /// Returns the log line that records a call.
    pub fn to_recorded_line(&self) -> String {
        format!("{RECORDED_LINE}{}", self.describe_call())
    }

    /// Returns the point before the call that a log line records. An unfinished line of the program may precede it.
    pub fn from_recorded_line(line: &str) -> Option<Point> {
        let (call, subject) = line.split_once(RECORDED_LINE)?.1.split_once(' ')?;
        let mut point = Point {
            call: call.parse().ok()?,
            ..Point::default()
        };
        match subject.strip_prefix("on port ") {
            Some(port) => point.port = Some(port.parse().ok()?),
            None => point.path = Some(subject.strip_prefix("of ")?.to_string()),
        }
        point.check().ok().map(|()| point)
    }
}

/// Returns a name for a file that is the same on all hosts and in all runs, for example `./data/log.#`. A path in the
/// host's directory `dir` becomes relative, and `#` replaces each word that contains a digit.
pub fn normalized_path(path: &str, dir: &str) -> String {
    let path = match path.strip_prefix(dir) {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!(".{rest}"),
        _ if path.starts_with('/') || path.starts_with("./") => path.to_string(),
        _ => format!("./{path}"),
    };
    let mut name = String::new();
    for part in path.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let (word, separator) = part.split_at(part.trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).len());
        name += if word.contains(|c: char| c.is_ascii_digit()) {
            "#"
        } else {
            word
        };
        name += &separator.replace(|c: char| c == '*' || c.is_whitespace() || c.is_control(), "?");
    }
    name.chars().take(MAX_NAME_CHARACTERS).collect()
}

/// Formats the point, for example `hold after sync number 2 of *.wal`.
impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.error, self.after) {
            (Some(error), _) => write!(f, "{} at", error.name().to_ascii_uppercase())?,
            (None, true) => f.write_str("hold after")?,
            (None, false) => f.write_str("hold before")?,
        }
        write!(f, " {}", self.call.name())?;
        self.nth.map_or(Ok(()), |nth| write!(f, " number {nth}"))?;
        self.path.as_ref().map_or(Ok(()), |path| write!(f, " of {path}"))?;
        self.port.map_or(Ok(()), |port| write!(f, " on port {port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_normalized_path_has_no_numbers_and_no_host() {
        for (path, name) in [
            ("/run/7/n1/data/version-2/log.10000001a", "./data/version-#/log.#"),
            ("/run/7/n1/wal/0000-00af.wal", "./wal/#-#.wal"),
            ("/run/7/n1", "."),
            ("/run/7/n10/wal", "/run/#/#/wal"),
            ("state", "./state"),
            ("./state", "./state"),
            ("/tmp/é *\n", "/tmp/é???"),
        ] {
            assert_eq!(normalized_path(path, "/run/7/n1"), name);
        }
    }

    #[test]
    fn a_recorded_line_names_its_point() {
        for line in ["splitbrain: call rename of ./a.#", "splitbrain: call accept on port 80"] {
            let point = Point::from_recorded_line(&format!("unfinished {line}")).unwrap();
            assert_eq!(point.to_recorded_line(), line);
        }
        for call in ["sync on port 80", "open of ./a", "accept on port x", "sync"] {
            assert_eq!(Point::from_recorded_line(&format!("{RECORDED_LINE}{call}")), None);
        }
    }
}
