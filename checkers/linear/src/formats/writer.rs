//! Writer for all output formats.
use super::trace_writer::Trace;
use super::{OpEvent, edn_writer, json_writer};
use std::io::{self, Write};
use std::str::FromStr;

/// Output format of a [`Writer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutputFormat {
    /// Vector of EDN maps, for Jepsen, Knossos and Elle.
    Edn,
    /// One JSON object per line.
    JsonLines,
    /// Chrome trace events, for a timeline. [`super::Reader`] does not support this format.
    ChromeTrace,
}

impl OutputFormat {
    /// All output formats.
    const ALL: [OutputFormat; 3] = [OutputFormat::Edn, OutputFormat::JsonLines, OutputFormat::ChromeTrace];

    /// Returns the name that selects this output format on the command line, for example `edn`.
    fn name(self) -> &'static str {
        match self {
            OutputFormat::Edn => "edn",
            OutputFormat::JsonLines => "jsonl",
            OutputFormat::ChromeTrace => "chrome-trace",
        }
    }
}

impl FromStr for OutputFormat {
    type Err = String;
    fn from_str(s: &str) -> Result<OutputFormat, String> {
        let found = OutputFormat::ALL.into_iter().find(|format| format.name() == s);
        found.ok_or_else(|| {
            let all = OutputFormat::ALL.map(OutputFormat::name).join(", ");
            format!("unknown output format '{s}': expected {all}")
        })
    }
}

/// Writes events one by one. The output is complete only after [`Writer::finish`].
///
/// If a written EDN or JSON Lines file is read again, the events are unchanged, with these exceptions:
/// - JSON has no keywords, symbols, ratios, sets or tags.
/// - In EDN, the name of each micro-operation of a transaction becomes a keyword.
/// - The reader sets [`OpEvent::line`] to the line number in the written file.
/// - A nil key is read back as `None`.
/// - A timestamp above `i64::MAX` is read back as `None`.
pub struct Writer<W> {
    out: W,
    buffer: Vec<u8>,
    written: u64,
    state: State,
}

enum State {
    Edn,
    JsonLines,
    ChromeTrace(Trace),
}

impl<W: Write> Writer<W> {
    /// Creates a writer for this output format.
    pub fn new(out: W, format: OutputFormat) -> Writer<W> {
        let (state, head): (_, &[u8]) = match format {
            OutputFormat::Edn => (State::Edn, b"["),
            OutputFormat::JsonLines => (State::JsonLines, b""),
            // The trace starts with an event that names the process, so that every later event can start with a comma.
            OutputFormat::ChromeTrace => (
                State::ChromeTrace(Trace::default()),
                b"{\"traceEvents\":[\n\
                  {\"name\":\"process_name\",\"ph\":\"M\",\"pid\":1,\"args\":{\"name\":\"clients\"}}",
            ),
        };
        Writer {
            out,
            buffer: head.to_vec(),
            written: 0,
            state,
        }
    }

    /// Writes the next event.
    pub fn write(&mut self, event: &OpEvent) -> io::Result<()> {
        match &mut self.state {
            State::Edn => {
                if self.written > 0 {
                    self.buffer.extend_from_slice(b"\n ");
                }
                edn_writer::event(&mut self.buffer, self.written, event);
            }
            State::JsonLines => {
                json_writer::event(&mut self.buffer, event);
                self.buffer.push(b'\n');
            }
            State::ChromeTrace(trace) => trace.event(&mut self.buffer, event),
        }
        self.written += 1;
        self.flush()
    }

    fn flush(&mut self) -> io::Result<()> {
        let written = self.out.write_all(&self.buffer);
        self.buffer.clear();
        written
    }

    /// Writes the end of the file and returns the output.
    pub fn finish(mut self) -> io::Result<W> {
        match &mut self.state {
            State::Edn => self.buffer.extend_from_slice(b"]\n"),
            State::JsonLines => {}
            State::ChromeTrace(trace) => {
                trace.finish(&mut self.buffer);
                self.buffer.extend_from_slice(b"\n]}\n");
            }
        }
        self.flush()?;
        self.out.flush()?;
        Ok(self.out)
    }
}
