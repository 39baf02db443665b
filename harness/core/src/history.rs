//! Reader for history files. A history file has one header line, followed by one line per event.
//!
//! The header contains the format version, the seed, the plan, the hosts and the promises of the system. The header
//! contains no wall-clock time, so two simulations with the same seed produce identical files.
//!
//! If the runner is killed, its history can still be read up to the last complete line. The reader ignores an
//! incomplete last line. Blank lines are skipped. Any other complete line that cannot be parsed is an error.
use crate::encoding::{Utf8Reader, utf8_reader};
use crate::event::{Body, Event, RunPhase};
use crate::host::HostSpec;
use crate::name::Name;
use crate::plan::Plan;
use crate::promise::Promise;
use crate::time::Nanos;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};

/// Version of the history format that this build writes and reads.
pub const SCHEMA_VERSION: u32 = 1;
/// Maximum length of a line in bytes.
pub const MAX_LINE_BYTES: u64 = 16 << 20;
/// Maximum number of hosts. Some checkers compare all pairs of hosts.
const MAX_HOSTS: usize = 1024;
/// Size of the buffer for the decoded text.
const BUFFER_BYTES: usize = 64 << 10;

/// First line of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// Version of the history format. The supported version is [`SCHEMA_VERSION`].
    #[serde(rename = "splitbrain")]
    pub schema_version: u32,
    /// Seed from which operations, fault targets and the fault schedule are generated.
    pub seed: u64,
    /// Plan of the experiment.
    pub plan: Plan,
    /// Hosts of the experiment.
    pub hosts: Vec<HostSpec>,
    /// Guarantees that the system promises.
    pub promises: Vec<Promise>,
    /// Describes how the harness learns which host leads, for example from a status API.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[serde(rename = "beliefs")]
    pub belief_source: String,
    /// Versions that the programs on the hosts have reported, by program name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, String>,
    /// Build of Splitbrain that recorded the run. Release 0.2.0 and earlier builds did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub harness: Option<Build>,
}

/// Identifies a build of Splitbrain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// Version of the crate `splitbrain`.
    pub version: String,
    /// Abbreviated git commit of the source, or `unknown`.
    pub commit: String,
}

impl std::fmt::Display for Build {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (commit {})", self.version, self.commit)
    }
}

/// Error that occurred while a history was read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file could not be read.
    #[error("failed to read line {line}: {error}")]
    Io {
        /// Number of the line, counted from 1.
        line: u64,
        /// Error of the operating system.
        error: std::io::Error,
    },
    /// A complete line is malformed.
    #[error("line {line} is malformed: {why}")]
    Malformed {
        /// Number of the line, counted from 1.
        line: u64,
        /// Description of the error.
        why: String,
    },
    /// The file has no header line.
    #[error("no header line: the file is not a history, or the run was killed before it wrote the header")]
    Empty,
    /// The format version of the history is not supported.
    #[error("unsupported schema {0}: this build reads schema {SCHEMA_VERSION}")]
    UnsupportedSchema(u32),
}

/// A history in memory.
#[derive(Clone, Debug, PartialEq)]
pub struct History {
    /// Header line of the history.
    pub header: Header,
    /// All events in order: `events[i].index == i`.
    pub events: Vec<Event>,
    /// Length of the incomplete last line in bytes. This line is ignored.
    pub partial_line_bytes: usize,
}

impl History {
    /// Reads a history up to its last complete line.
    pub fn read(input: impl BufRead) -> Result<History, ReadError> {
        let mut reader = Reader::new(input)?;
        let mut events = Vec::new();
        while let Some(event) = reader.next_event()? {
            events.push(event);
        }
        Ok(History {
            header: reader.header,
            events,
            partial_line_bytes: reader.partial_line_bytes,
        })
    }

    /// Returns `true` if the run ended normally. The last event of a complete history starts the phase
    /// [`RunPhase::End`].
    pub fn is_complete(&self) -> bool {
        matches!(
            self.events.last(),
            Some(Event {
                body: Body::Phase { phase: RunPhase::End },
                ..
            })
        )
    }
}

/// Reads a history event by event. The reader keeps only one line in memory.
pub struct Reader<R> {
    /// Header line of the history.
    pub header: Header,
    /// Length of the incomplete last line in bytes. The value is valid after [`Reader::next_event`] has returned
    /// `None`.
    pub partial_line_bytes: usize,
    input: BufReader<Utf8Reader<R>>,
    hosts: Vec<Name>,
    line: u64,
    next_index: u64,
    last_time: Nanos,
    buffer: Vec<u8>,
}

impl<R: BufRead> Reader<R> {
    /// Creates a reader and reads the header line.
    pub fn new(input: R) -> Result<Reader<R>, ReadError> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, utf8_reader(input));
        let mut buffer = Vec::new();
        let mut line = 1;
        read_nonblank_line(&mut input, &mut buffer, &mut line)?;
        if buffer.trim_ascii().contains(&b'\r') {
            return Err(ReadError::Malformed {
                line: 1,
                why: "the lines end with CR: convert them with `tr '\\r' '\\n'`".into(),
            });
        }
        if buffer.pop() != Some(b'\n') {
            return Err(ReadError::Empty);
        }
        let header = Header::parse(&buffer)?;
        Ok(Reader {
            hosts: header.hosts.iter().map(|host| host.name).collect(),
            header,
            partial_line_bytes: 0,
            input,
            line,
            next_index: 0,
            last_time: Nanos::ZERO,
            buffer,
        })
    }

    /// Returns the next event, or `None` after the last complete line.
    pub fn next_event(&mut self) -> Result<Option<Event>, ReadError> {
        self.line += 1;
        let event = self.next_line()?;
        event.iter().try_for_each(|event| self.check(event))?;
        Ok(event)
    }

    fn next_line(&mut self) -> Result<Option<Event>, ReadError> {
        read_nonblank_line(&mut self.input, &mut self.buffer, &mut self.line)?;
        let line = self.line;
        match self.buffer.pop() {
            None => return Ok(None),
            Some(b'\n') => {}
            Some(_) if self.buffer.len() as u64 + 1 >= MAX_LINE_BYTES => {
                return Err(ReadError::Malformed {
                    line,
                    why: format!("longer than {MAX_LINE_BYTES} bytes"),
                });
            }
            Some(last) => {
                self.buffer.push(last);
                // Editors may remove the last newline of a file. Nothing follows the end of a run.
                if let Ok(end) = Event::read_line(&self.buffer)
                    && end.body == (Body::Phase { phase: RunPhase::End })
                {
                    return Ok(Some(end));
                }
                self.partial_line_bytes = self.buffer.len();
                return Ok(None);
            }
        }
        let event = Event::read_line(&self.buffer);
        event
            .map(Some)
            .map_err(|error| self.malformed(describe_error(&self.buffer, &error)))
    }

    /// Returns the number of the line that was read last, counted from 1.
    pub fn line_number(&self) -> u64 {
        self.line
    }

    fn malformed(&self, why: String) -> ReadError {
        ReadError::Malformed { line: self.line, why }
    }

    /// Checks that the event is consistent with the previous event and with the header.
    #[inline(always)]
    fn check(&mut self, event: &Event) -> Result<(), ReadError> {
        if event.index != self.next_index {
            let index = event.index;
            let next = self.next_index;
            return Err(self.malformed(format!("index {index}, expected {next}")));
        }
        if event.time < self.last_time {
            let time = event.time;
            let last = self.last_time;
            return Err(self.malformed(format!("time {time} is before the previous event's {last}")));
        }
        if let Some(host) = event.body.host()
            && !self.hosts.contains(&host)
        {
            return Err(self.malformed(format!("host {host} is not in the header")));
        }
        self.next_index += 1;
        self.last_time = event.time;
        Ok(())
    }
}

/// Reads the next line that is not blank, with its newline. Adds the number of skipped lines to `line`.
fn read_nonblank_line(input: &mut impl BufRead, buffer: &mut Vec<u8>, line: &mut u64) -> Result<(), ReadError> {
    loop {
        buffer.clear();
        let read = input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', buffer);
        read.map_err(|error| ReadError::Io { line: *line, error })?;
        if buffer.is_empty() || !buffer.trim_ascii().is_empty() {
            return Ok(());
        }
        *line += 1;
    }
}

fn describe_error(line: &[u8], error: &serde_json::Error) -> String {
    match std::str::from_utf8(line) {
        Err(_) => "the text is not UTF-8: convert the file, for example with `iconv -f latin1 -t UTF-8`".to_string(),
        Ok(_) if error.is_eof() => format!("{error}: each JSON object must be complete in one line"),
        Ok(_) => error.to_string(),
    }
}

impl Header {
    fn parse(line: &[u8]) -> Result<Header, ReadError> {
        #[derive(Deserialize)]
        struct Version {
            splitbrain: u32,
        }
        let malformed = |e: serde_json::Error| ReadError::Malformed {
            line: 1,
            why: describe_error(line, &e),
        };
        let version: Version = serde_json::from_slice(line).map_err(malformed)?;
        if version.splitbrain != SCHEMA_VERSION {
            return Err(ReadError::UnsupportedSchema(version.splitbrain));
        }
        // The decoder of a plan is large, and is compiled only for `Value`.
        let header = serde_json::from_slice(line).and_then(serde_json::from_value::<Header>);
        let header = header.map_err(malformed)?;
        if header.hosts.len() > MAX_HOSTS {
            return Err(ReadError::Malformed {
                line: 1,
                why: format!("more than {MAX_HOSTS} hosts"),
            });
        }
        Ok(header)
    }

    /// Returns `true` if the nemesis of this run drew its faults in rounds, which contain each requested kind once.
    /// Early builds drew each kind independently. Their headers have no build and no promise about stability.
    pub fn has_fault_rounds(&self) -> bool {
        let is_stability = |promise: &Promise| promise.guarantee == crate::Guarantee::Stability;
        self.harness.is_some() || self.promises.iter().any(is_stability)
    }

    /// Returns the system's time limit for `guarantee`, even if the guarantee does not apply to this run.
    pub fn guarantee_time_bound(&self, guarantee: crate::Guarantee) -> Option<crate::Nanos> {
        self.promises
            .iter()
            .find(|promise| promise.guarantee == guarantee)?
            .time_bound
    }

    /// Returns the timeout that the system uses to detect a failed leader, such as its election timeout or lease TTL.
    /// If the system declares no timeout, half of the mean fault duration is used as an estimate.
    pub fn failure_timeout(&self) -> crate::Nanos {
        let declared = self.promises.iter().find_map(|promise| promise.failure_timeout);
        let timeout = declared.or(self.guarantee_time_bound(crate::Guarantee::StepDown));
        let estimate = crate::Nanos::millis(self.plan.faults.lasting.0 / 2_000_000);
        timeout.unwrap_or(estimate).max(crate::Nanos::millis(1))
    }

    /// Returns the longest acceptable OS scheduling delay. The limit is a quarter of the system's failure detection
    /// timeout. With longer delays, a correct system could miss its promised time bounds.
    pub fn max_scheduling_delay(&self) -> crate::Nanos {
        crate::Nanos(self.failure_timeout().0 / 4)
    }

    /// Returns `true` if a correct system can break this guarantee when its processes run too late.
    pub fn depends_on_time(&self, guarantee: crate::Guarantee) -> bool {
        use crate::{FaultKind, Guarantee};
        let mut own = self.promises.iter().filter(|promise| promise.guarantee == guarantee);
        matches!(guarantee, Guarantee::FinalAgreement | Guarantee::Stability)
            || own.any(|promise| promise.time_bound.is_some() || promise.holds.excludes(FaultKind::Pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Environment;

    fn header() -> String {
        let plan = Plan::new("raft", Environment::Sim);
        let header = Header {
            schema_version: SCHEMA_VERSION,
            harness: None,
            seed: 7,
            plan,
            hosts: vec![],
            promises: vec![],
            belief_source: String::new(),
            versions: Default::default(),
        };
        serde_json::to_string(&header).unwrap() + "\n"
    }

    const EVENT: &str = r#"{"index":0,"time":1,"process":"control","type":"info","f":"phase","value":{"phase":"end"}}"#;

    #[test]
    fn a_truncated_history_is_read_to_its_last_complete_line() {
        let whole = header() + EVENT + "\n";
        let history = History::read(whole.as_bytes()).unwrap();
        assert_eq!(
            (history.events.len(), history.partial_line_bytes, history.is_complete()),
            (1, 0, true)
        );
        let second = EVENT.replace(r#""index":0"#, r#""index":1"#);
        for cut in 1..second.len() {
            let history = History::read((whole.clone() + &second[..cut]).as_bytes()).unwrap();
            assert_eq!((history.events.len(), history.partial_line_bytes), (1, cut));
        }
    }

    #[test]
    fn byte_order_marks_and_line_ends_make_no_difference() {
        let clean = header() + EVENT + "\n";
        let saved = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
        let little_endian: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [saved.into_bytes(), little_endian, big_endian] {
            assert_eq!(
                History::read(&bytes[..]).unwrap(),
                History::read(clean.as_bytes()).unwrap()
            );
        }
    }

    #[test]
    fn the_error_names_the_malformed_line() {
        let text = header() + EVENT + "\nrubbish\n";
        assert!(
            History::read(text.as_bytes())
                .unwrap_err()
                .to_string()
                .starts_with("line 3 is malformed")
        );
        let text = header() + EVENT + "\n" + EVENT + "\n";
        assert!(
            History::read(text.as_bytes())
                .unwrap_err()
                .to_string()
                .contains("index 0, expected 1")
        );
        assert!(matches!(History::read(&b""[..]), Err(ReadError::Empty)));
    }

    #[test]
    fn times_must_not_decrease_and_hosts_must_be_in_the_header() {
        let second = EVENT.replace(r#""index":0,"time":1"#, r#""index":1,"time":0"#);
        let text = header() + EVENT + "\n" + &second + "\n";
        assert!(
            History::read(text.as_bytes())
                .unwrap_err()
                .to_string()
                .contains("is before the previous event")
        );
        let stranger = r#"{"index":0,"time":1,"process":"n9","type":"info","f":"ready","value":{"host":"n9"}}"#;
        let text = header() + stranger + "\n";
        assert!(
            History::read(text.as_bytes())
                .unwrap_err()
                .to_string()
                .contains("n9 is not in the header")
        );
    }

    #[test]
    fn another_schema_is_an_error() {
        let text = header().replace(r#""splitbrain":1"#, r#""splitbrain":9"#);
        assert!(matches!(
            History::read(text.as_bytes()),
            Err(ReadError::UnsupportedSchema(9))
        ));
    }
}
