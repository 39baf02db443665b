//! Stores the process logs of a run on the control machine, as `logs/HOST-PROCESS.log` in the run's directory.
//!
//! **Problem.** A process can print secrets, or more output than the disk can store.
//!
//! **Mechanism.** Processes write to a pipe and never to the log file. One thread for all logs masks secrets and
//! appends the output to the file. When the file reaches its limit, the middle of the file is replaced with a line that
//! states the number of omitted bytes. The file therefore keeps the first output and the latest output.
//!
//! The file `logs/HOST-PROCESS.timed` is a copy of the log with a timestamp on each line. A timestamp is the arrival
//! time of the line, in seconds since the start of the history. Both files have the same size limit.
//!
//! Caveats: if the disk is full, output is dropped. If a program buffers its output, the timestamps are late.
use crate::linux::pump::Pump;
use anyhow::{Context, Result};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use splitbrain_core::deploy::OBSERVED_PROCESS;
use splitbrain_core::environment::HostSettings;
use splitbrain_core::point::{Point, RECORDED_LINE};
use splitbrain_core::secrets::Secrets;
use splitbrain_core::{Name, Nanos};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeReader, Read, Seek, SeekFrom};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// Number of bytes that are copied at once. This is the default capacity of a pipe.
const CHUNK: usize = 64 << 10;
/// Maximum line length in bytes for the `.timed` file and for the callback of [`Log::set_line_callback`]. Longer lines
/// are cut.
const MAX_WATCHED_LINE: usize = 4096;

const TIMED_EXTENSION: &str = "timed";
/// Prefix of the note that marks where output was cut from an oversized log.
const NOTE_START: &str = "[splitbrain: ";

/// Settings for all logs of a run.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Maximum size of one log in MB, at least 1.
    pub limit_mb: u32,
    /// Secret values that are masked in the logs.
    pub secrets: Secrets,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig {
            limit_mb: HostSettings::default().log_limit,
            secrets: Secrets::default(),
        }
    }
}

/// All logs of a run. Dropping this value writes the remaining output.
pub struct Logs {
    dir: PathBuf,
    config: LogConfig,
    open: Mutex<BTreeMap<String, Log>>,
    pump: Pump,
}

impl Logs {
    /// Creates a run's directory with its `logs` folder.
    pub fn create(run_dir: &Path, config: LogConfig) -> Result<Logs> {
        make_dir(&run_dir.join("logs"))?;
        let dir = fs::canonicalize(run_dir).with_context(|| format!("failed to find {}", run_dir.display()))?;
        Ok(Logs {
            dir,
            config,
            open: Mutex::default(),
            pump: Pump::start("events")?,
        })
    }

    /// Returns the absolute path of the run's directory.
    pub fn run_dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the event loop of the run, which reads the logs and the other pipes of the hosts.
    pub fn pump(&self) -> &Pump {
        &self.pump
    }

    /// Returns the secret values that are masked in the logs.
    pub fn secrets_to_mask(&self) -> &Secrets {
        &self.config.secrets
    }

    /// Returns the log of a process. After a restart, the process continues the same log.
    pub fn log_for_process(&self, host: Name, process: &str) -> Result<Log> {
        // The output of an observed program goes to the log of its observer, so its own log is usually empty.
        self.get_or_open(&format!("{host}-{process}"), process != OBSERVED_PROCESS)
    }

    /// Returns the log with this name. Creates the log if it does not exist.
    pub fn get_or_create(&self, name: &str) -> Result<Log> {
        self.get_or_open(name, true)
    }

    /// Without `needs_file`, only the first output creates the file.
    fn get_or_open(&self, name: &str, needs_file: bool) -> Result<Log> {
        let mut open = self.open.lock().expect("the mutex is not poisoned");
        if !open.contains_key(name) {
            let path = self.dir.join("logs").join(format!("{name}.log"));
            let log = Log::open(&path, needs_file, self.config.clone(), &self.pump);
            open.insert(
                name.to_string(),
                log.with_context(|| format!("failed to open {}", path.display()))?,
            );
        }
        Ok(open[name].clone())
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        for log in self.open.get_mut().into_iter().flat_map(|open| open.values()) {
            let mut file = log.flushed();
            let pending = std::mem::take(&mut file.pending);
            let rest = file.config.secrets.mask(&String::from_utf8_lossy(&pending));
            file.add(rest.as_bytes());
            if !file.line.is_empty() {
                file.add_lines(b"\n");
            }
        }
    }
}

/// Handle of one log.
#[derive(Clone)]
pub struct Log {
    pipe: Arc<OwnedFd>,
    file: Arc<Mutex<LogFile>>,
}

impl Log {
    fn open(path: &Path, needs_file: bool, config: LogConfig, pump: &Pump) -> io::Result<Log> {
        if needs_file {
            File::options().create(true).append(true).open(path)?;
        }
        let (reader, writer) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let reader = Arc::new(reader);
        let file = Arc::new(Mutex::new(LogFile {
            raw: BoundedFile::open(path, config.limit_mb)?,
            timed: None,
            pipe: reader.clone(),
            config,
            pending: Vec::new(),
            line: Vec::new(),
            watcher: None,
        }));
        let log = Log {
            pipe: Arc::new(writer.into()),
            file: file.clone(),
        };
        pump.watch(reader, move || {
            file.lock().expect("the mutex is not poisoned").copy_from_pipe()
        })?;
        Ok(log)
    }

    /// Returns a new descriptor for writing to the log.
    pub fn writer(&self) -> Result<File> {
        Ok(self.pipe.try_clone().context("failed to open a log")?.into())
    }

    /// Registers a callback for all future lines. The callback gets the first 4 KB of each line, with secrets masked.
    /// Logging is blocked while the callback runs.
    pub fn set_line_callback(&self, receive: impl FnMut(&str) + Send + 'static) {
        self.flushed().watcher = Some(Box::new(receive));
    }

    /// Starts copying new lines to the `.timed` file, each with a timestamp from `clock`.
    pub fn start_timestamped_copy(&self, clock: LogClock) -> Result<()> {
        let mut log = self.flushed();
        let path = log.raw.path.with_extension(TIMED_EXTENSION);
        let file = BoundedFile::open(&path, log.config.limit_mb);
        log.timed = Some((
            file.with_context(|| format!("failed to open {}", path.display()))?,
            clock,
        ));
        Ok(())
    }

    /// Returns the total number of bytes logged so far, including those cut to keep the file within its size limit.
    pub fn total_bytes_logged(&self) -> u64 {
        self.flushed().raw.total
    }

    /// Returns the last three lines of the log, each cut to 300 characters. Output before byte offset `from` is
    /// ignored. Stack traces are skipped. Returns `None` if there are no lines or the log cannot be read.
    pub fn tail(&self, from: u64) -> Option<Tail> {
        let file = &self.flushed().raw;
        tail(&file.path, file.length.saturating_sub(file.total - from))
    }

    fn flushed(&self) -> MutexGuard<'_, LogFile> {
        let mut file = self.file.lock().expect("the mutex is not poisoned");
        file.copy_from_pipe();
        file
    }
}

type LogClock = Box<dyn Fn() -> std::time::Duration + Send>;
type Watcher = Box<dyn FnMut(&str) + Send>;

struct LogFile {
    raw: BoundedFile,
    /// The `.timed` file, and the clock of its timestamps.
    timed: Option<(BoundedFile, LogClock)>,
    pipe: Arc<PipeReader>,
    config: LogConfig,
    /// Output that is not written yet, because it may be the start of a secret.
    pending: Vec<u8>,
    /// Bytes of the current line that have arrived so far.
    line: Vec<u8>,
    watcher: Option<Watcher>,
}

impl LogFile {
    /// Copies the content of the pipe without waiting. Returns `false` if the pipe is closed.
    fn copy_from_pipe(&mut self) -> bool {
        let read = (&*self.pipe).take(CHUNK as u64).read_to_end(&mut self.pending);
        let masked = self.config.secrets.mask_stream(&mut self.pending);
        self.add(&masked);
        !matches!(read, Ok(0))
    }

    fn add(&mut self, bytes: &[u8]) {
        self.add_lines(bytes);
        let _ = self.raw.append(bytes);
    }

    fn add_lines(&mut self, bytes: &[u8]) {
        let time = self
            .timed
            .as_ref()
            .map(|(_, clock)| format!("{:.6} ", clock().as_secs_f64()));
        let mut timed = String::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend(part.iter().take(MAX_WATCHED_LINE - self.line.len()));
            if part.ends_with(b"\n") {
                let text = String::from_utf8_lossy(&self.line);
                let text = text.trim_end();
                self.watcher.iter_mut().for_each(|receive| receive(text));
                if let Some(time) = &time
                    && !text.is_empty()
                {
                    timed.extend([time, text, "\n"]);
                }
                self.line.clear();
            }
        }
        if let Some((file, _)) = &mut self.timed {
            let _ = file.append(timed.as_bytes());
        }
    }
}

/// Log file with a size limit. The file is open only during a write. Otherwise, the logs of a large cluster could
/// exceed the limit on open files.
struct BoundedFile {
    path: PathBuf,
    /// Maximum size of the file in bytes.
    limit: u64,
    /// Size of the file in bytes.
    length: u64,
    /// Total number of bytes logged, including those later cut from the file.
    total: u64,
}

impl BoundedFile {
    fn open(path: &Path, limit_mb: u32) -> io::Result<BoundedFile> {
        let length = if path.try_exists()? { path.metadata()?.len() } else { 0 };
        Ok(BoundedFile {
            path: path.to_path_buf(),
            limit: u64::from(limit_mb) * 1_000_000,
            length,
            total: length,
        })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        for chunk in bytes.chunks(CHUNK) {
            let file = File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(&self.path)?;
            let added = chunk.len() as u64;
            if self.length + added > self.limit {
                self.omit_middle(&file, self.limit / 2, self.limit / 4)?;
            }
            file.write_all_at(chunk, self.length)?;
            self.length += added;
            self.total += added;
        }
        Ok(())
    }

    /// Replaces the middle of the file with a note. `head` and `tail` give the byte counts to keep at the two ends.
    fn omit_middle(&mut self, file: &File, head: u64, tail: u64) -> io::Result<()> {
        let omitted = self.total - head - tail;
        let note = format!("\n{NOTE_START}{omitted} bytes omitted; --log-limit sets the size of logs]\n");
        file.write_all_at(note.as_bytes(), head)?;
        let from = self.length - tail;
        let to = head + note.len() as u64;
        for offset in (0..tail).step_by(CHUNK) {
            let mut chunk = vec![0; CHUNK.min((tail - offset) as usize)];
            file.read_exact_at(&mut chunk, from + offset)?;
            file.write_all_at(&chunk, to + offset)?;
        }
        self.length = to + tail;
        file.set_len(self.length)
    }
}

/// Reads the timestamped logs of a run (`logs/*.timed`), and calls `receive(host, process, time, text)` for each line.
/// A "bytes omitted" line has no timestamp of its own, so it inherits the time of the previous line. Symbolic links and
/// unreadable files are ignored.
pub fn read_timed_lines(run_dir: &Path, hosts: &[Name], mut receive: impl FnMut(Name, &str, Nanos, &str)) {
    let folder = Some(run_dir.join("logs")).filter(|folder| !folder.is_symlink());
    let entries = folder.into_iter().flat_map(fs::read_dir).flatten().flatten();
    let mut paths: Vec<_> = entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        .map(|entry| entry.path())
        .collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == TIMED_EXTENSION));
    paths.sort();
    for path in paths {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let split = |host: &Name| Some((*host, stem.strip_prefix(host.as_str())?.strip_prefix('-')?));
        let (Some((host, process)), Ok(file)) = (hosts.iter().find_map(split), File::open(&path)) else {
            continue;
        };
        let mut input = BufReader::new(file);
        let mut line = Vec::new();
        let mut time = Nanos::ZERO;
        let mut is_cut = false;
        while (&mut input)
            .take(CHUNK as u64)
            .read_until(b'\n', &mut line)
            .is_ok_and(|length| length > 0)
        {
            let text = String::from_utf8_lossy(&line);
            // The line after the note has lost its start.
            let follows_note = std::mem::replace(&mut is_cut, text.starts_with(NOTE_START));
            match text
                .split_once(' ')
                .and_then(|(seconds, text)| Some((seconds.parse::<f64>().ok()?, text)))
            {
                _ if is_cut => receive(host, process, time, text.trim_end()),
                Some((seconds, text)) if !follows_note => {
                    time = Nanos((seconds * 1e6).round() as u64) * 1000;
                    receive(host, process, time, text.trim_end());
                }
                _ => {}
            }
            line.clear();
        }
    }
}

/// A system call that a run has recorded.
pub struct RecordedCall {
    /// Time in the history.
    pub time: Nanos,
    /// Host of the caller.
    pub host: Name,
    /// The call and its subject.
    pub call: Point,
}

/// Returns the calls that a run has recorded (`hosts.record-calls`), in the order of their times.
pub fn read_recorded_calls(run_dir: &Path, hosts: &[Name]) -> Vec<RecordedCall> {
    let mut calls = Vec::new();
    read_timed_lines(run_dir, hosts, |host, _, time, text| {
        calls.extend(Point::from_recorded_line(text).map(|call| RecordedCall { time, host, call }));
    });
    calls.sort_by_key(|recorded| recorded.time);
    calls
}

/// The last lines of a log. It has at least one.
#[derive(Debug)]
pub struct Tail(Vec<String>);

impl Tail {
    /// Returns the line that most probably names an error.
    pub fn error(&self) -> &str {
        let names_error = |line: &&String| {
            let line = line.to_lowercase();
            ["error", "exception", "panic", "fatal"]
                .iter()
                .any(|word| line.contains(word))
        };
        self.0.iter().rfind(names_error).unwrap_or(&self.0[self.0.len() - 1])
    }
}

impl std::fmt::Display for Tail {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str(&self.0.join(" | "))
    }
}

fn tail(path: &Path, from: u64) -> Option<Tail> {
    const LONGEST: u64 = 64 * 1024;
    let mut file = File::open(path).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LONGEST).max(from)))
        .ok()?;
    let mut bytes = Vec::new();
    file.take(LONGEST).read_to_end(&mut bytes).ok()?;
    last_words(&String::from_utf8_lossy(&bytes))
}

/// Returns `true` for the lines that a runtime prints after an error: its frames, its fields, and closing remarks.
fn follows_error(line: &str) -> bool {
    const STARTS: [&str; 6] = [
        " ",
        "}",
        "Node.js v",
        "Emitted 'error' event",
        "stack backtrace:",
        "note: ",
    ];
    STARTS.iter().any(|start| line.starts_with(start))
}

fn last_words(text: &str) -> Option<Tail> {
    let lines = text.lines().take_while(|line| !line.starts_with("goroutine "));
    let lines = lines.filter(|line| !line.starts_with('\t') && !line.trim().is_empty());
    let mut lines: Vec<_> = lines.filter(|line| !line.starts_with(RECORDED_LINE)).collect();
    // Without a frame, indented lines can be the message itself.
    if let Some(error) = lines.iter().rposition(|line| !follows_error(line))
        && lines[error + 1..]
            .iter()
            .any(|line| line.trim_start().starts_with("at "))
    {
        lines.truncate(error + 1);
    }
    let lines = lines.iter().filter(|line| line.contains(char::is_alphanumeric));
    let lines: Vec<String> = lines.map(|line| line.trim().chars().take(300).collect()).collect();
    (!lines.is_empty()).then(|| Tail(lines[lines.len().saturating_sub(3)..].to_vec()))
}

/// Creates a directory and its missing parents.
pub fn make_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("failed to create the directory {dir}", dir = path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::time::Instant;

    #[test]
    fn the_last_words_of_a_crash_end_with_its_error() {
        let node = "  throw er;\n  ^\n\nerror: terminating connection\n    at parse (parser.js:1)\n\
                    Emitted 'error' event on Client instance at:\n    at emit (client.js:2) {\n  severity: 'FATAL',\n  \
                    client: {\n    port: 5432\n  }\n}\n\nNode.js v20.20.2\n";
        assert_eq!(
            last_words(node).unwrap().to_string(),
            "throw er; | error: terminating connection"
        );
        assert_eq!(
            last_words("Caused by:\n  no space").unwrap().to_string(),
            "Caused by: | no space"
        );
        assert_eq!(
            last_words("start\nKeyError: a | b\nbye").unwrap().error(),
            "KeyError: a | b"
        );
        assert_eq!(last_words("start\nbye").unwrap().error(), "bye");
    }

    #[test]
    fn a_watcher_receives_whole_lines() {
        let dir = tempfile::tempdir().unwrap();
        let log = Logs::create(dir.path(), LogConfig::default())
            .unwrap()
            .get_or_create("log")
            .unwrap();
        let (sender, lines) = std::sync::mpsc::channel();
        log.set_line_callback(move |line| sender.send(line.to_string()).unwrap());
        let long = "x".repeat(MAX_WATCHED_LINE);
        for part in ["o", "ne\r\n", &long, "y\ntwo\nincomplete"] {
            log.writer().unwrap().write_all(part.as_bytes()).unwrap();
            log.total_bytes_logged();
        }
        assert_eq!(lines.try_iter().collect::<Vec<_>>(), ["one", &long, "two"]);
    }

    #[test]
    fn lines_with_times_are_ordered_and_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let host = "n1".parse().unwrap();
        let config = LogConfig {
            limit_mb: 1,
            ..LogConfig::default()
        };
        let logs = Logs::create(dir.path(), config).unwrap();
        let start = Instant::now();
        let log = logs.log_for_process(host, "a-b").unwrap();
        log.start_timestamped_copy(Box::new(move || start.elapsed())).unwrap();
        let output: String = (0..200_000).map(|n| format!("{n} 7 x\n")).collect();
        log.writer()
            .unwrap()
            .write_all((output + "incomplete").as_bytes())
            .unwrap();
        drop(logs);
        let mut times = Vec::new();
        let mut lines = Vec::new();
        read_timed_lines(dir.path(), &[host], |_, process, time, text| {
            times.push(time);
            lines.push(format!("{process}: {text}"));
        });
        assert!(times.is_sorted() && times[0] > Nanos::ZERO && times[times.len() - 1] <= start.elapsed().into());
        assert_eq!([&lines[0], &lines[lines.len() - 1]], ["a-b: 0 7 x", "a-b: incomplete"]);
        assert_eq!(lines.iter().filter(|line| line.contains("bytes omitted")).count(), 1);
        assert!(fs::metadata(dir.path().join("logs/n1-a-b.timed")).unwrap().len() <= 1_000_000);
    }

    #[test]
    fn a_long_log_keeps_its_head_and_tail_and_states_the_loss() {
        let dir = tempfile::tempdir().unwrap();
        let logs = Logs::create(
            dir.path(),
            LogConfig {
                limit_mb: 1,
                ..LogConfig::default()
            },
        )
        .unwrap();
        let log = logs.get_or_create("a").unwrap();
        let output: String = (0..700_000).map(|n| format!("{n}\n")).collect();
        log.writer().unwrap().write_all(output.as_bytes()).unwrap();
        assert_eq!(
            log.tail(log.total_bytes_logged() - 14).unwrap().to_string(),
            "699998 | 699999"
        );
        let stored = fs::read_to_string(dir.path().join("logs/a.log")).unwrap();
        let (head, rest) = stored.split_once("\n[splitbrain: ").unwrap();
        let (note, tail) = rest.split_once("]\n").unwrap();
        assert!(stored.len() <= 1_000_000 && output.starts_with(head) && output.ends_with(tail));
        assert!(note.starts_with(&format!("{} bytes", output.len() - head.len() - tail.len())));
    }
}
