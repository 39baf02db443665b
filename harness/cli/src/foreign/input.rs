//! Opens a history in any supported format.
use crate::args::FormatChoice;
use crate::exit::Failure;
use splitbrain_elections::native_format;
use splitbrain_linear::formats::{self, OpEvent, OrderBy, OrderedReader};
use splitbrain_report::text::show_hidden_chars;
use splitbrain_runner::run_store;
use std::io::{BufRead, Read};
use std::path::Path;

/// Files in the folder of a Jepsen run that contain the history, in order of preference.
const JEPSEN_FILES: [&str; 4] = ["history.edn", "history.edn.gz", "history.txt", "jepsen.log"];

/// Number of bytes from which the format is detected. They contain the header of a history of Splitbrain.
const DETECTION_BYTES: u64 = 64 << 10;

pub enum Reader {
    Native(Box<native_format::Reader<Box<dyn BufRead>>>),
    Foreign(Box<OrderedReader<Box<dyn BufRead>>>, formats::Format),
}

impl Reader {
    /// Opens a history file or the folder of a run. If the history must be decompressed or sorted, its size is limited
    /// to `memory` bytes.
    pub fn open(path: &Path, mut choice: FormatChoice, order: Option<OrderBy>, memory: u64) -> Result<Reader, Failure> {
        reject_etcd_folder(path)?;
        let jepsen_file = || {
            JEPSEN_FILES
                .iter()
                .map(|name| path.join(name))
                .find(|file| file.is_file())
        };
        let file = match path.is_dir() {
            true => run_store::find_history_file(path).or_else(|error| jepsen_file().ok_or(error))?,
            false => path.to_path_buf(),
        };
        let mut input = formats::decode_text(run_store::open_decompressed_with_limit(&file, memory)?);
        let mut start = Vec::new();
        input
            .by_ref()
            .take(DETECTION_BYTES)
            .read_to_end(&mut start)
            .map_err(|e| malformed_file_error(path, &e.to_string()))?;
        match start[..] {
            [] => return Err(malformed_file_error(path, "the file is empty")),
            _ if choice != FormatChoice::Auto => {}
            _ if is_native(&start) => choice = FormatChoice::Native,
            _ => choice = formats::detect_format(&start).map_or(FormatChoice::Auto, FormatChoice::Foreign),
        }
        let mut input: Box<dyn BufRead> = Box::new(std::io::Cursor::new(start).chain(input));
        if matches!(order, Some(OrderBy::Index | OrderBy::Time)) {
            input = run_store::size_limited_reader(input, memory);
        }
        match choice {
            FormatChoice::Native => match native_format::Reader::new(input) {
                Ok(reader) => Ok(Reader::Native(Box::new(reader))),
                Err(e) => Err(malformed_file_error(path, &e.to_string())),
            },
            FormatChoice::Foreign(format) => Ok(Reader::Foreign(
                Box::new(OrderedReader::new(formats::Reader::new(input, format), order)),
                format,
            )),
            FormatChoice::Auto => Err(Failure::usage_error(format!(
                "unknown format of {file}: set --format to splitbrain, edn, jepsen-log or json",
                file = file.display()
            ))),
        }
    }

    pub fn format(&self) -> &'static str {
        match self {
            Reader::Native(_) => "splitbrain",
            Reader::Foreign(_, format) => format.name(),
        }
    }

    pub fn truncation_reason(&self) -> Option<&'static str> {
        match self {
            Reader::Native(reader) => reader.truncation_reason(),
            Reader::Foreign(ordered, _) => ordered.reader.truncation_reason(),
        }
    }
}

impl Iterator for Reader {
    type Item = Result<OpEvent, String>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Reader::Native(reader) => reader.next().map(|event| event.map_err(|e| e.to_string())),
            Reader::Foreign(reader, _) => reader.next().map(|event| event.map_err(|e| e.to_string())),
        }
    }
}

/// Also recognises a history that another program has saved again with sorted keys.
fn is_native(start: &[u8]) -> bool {
    let first = serde_json::Deserializer::from_slice(start)
        .into_iter::<serde_json::Value>()
        .next();
    native_format::is_native_history(start) || matches!(first, Some(Ok(header)) if header["splitbrain"].is_u64())
}

/// Returns an error if `path` is the folder of a report of etcd's robustness tests, or of one of its clients.
pub fn reject_etcd_folder(path: &Path) -> Result<(), Failure> {
    let has_operations = |folder: &Path| folder.join("operations.json").is_file();
    let is_client = |entry: std::fs::DirEntry| {
        entry.file_name().to_string_lossy().starts_with("client-") && has_operations(&entry.path())
    };
    match path
        .read_dir()
        .is_ok_and(|entries| has_operations(path) || entries.flatten().any(is_client))
    {
        true => Err(malformed_file_error(
            path,
            "the folder is an etcd robustness report, which is not supported: check it with etcd's robustness tests",
        )),
        false => Ok(()),
    }
}

pub fn malformed_file_error(path: &Path, reason: &str) -> Failure {
    Failure::usage_error(format!("{}: {}", path.display(), show_hidden_chars(reason)))
}
