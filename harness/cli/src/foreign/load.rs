//! Builds a history from the events of a file, and finds out whether its values are `[key value]` pairs.
//!
//! Tests that use jepsen.independent, such as Maelstrom's lin-kv, wrap every value in a pair. If such a history is read
//! as the history of one object, it is almost never linearizable. The file does not say which reading is meant, and it
//! may be a pipe that can be read only once. The events therefore go to two builders until one reading is ruled out.
use super::input::Reader;
use crate::args::CheckArgs;
use splitbrain_linear::formats::{EventKind, OpEvent, ReadError, Value};
use splitbrain_linear::models::{History, HistoryBuilder, ModelKind, Options};

pub const AMBIGUOUS_PAIRS: &str = "every value is a pair, and the verdict may depend on its meaning: set --keyed if \
                                   the pairs are [key value], or --no-keyed if they are the values of one object";
/// Operations without an argument. If one is invoked with `[x nil]`, then `x` is a key.
const WITHOUT_ARGUMENT: [&str; 12] = [
    "read", "dequeue", "acquire", "release", "lock", "unlock", "take", "give", "generate", "next", "id", "jobs",
];

/// How the keys of a history were determined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// The values were read as the flags and the model say.
    AsRequested,
    /// The values were recognised as `[key value]` pairs.
    FromPairs,
}

/// What the positions of a history count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Line,
    /// The file has several events in one line, so a line number would not identify an event.
    Event,
}

impl Unit {
    pub fn name(self) -> &'static str {
        match self {
            Unit::Line => "line",
            Unit::Event => "event",
        }
    }
}

pub struct Loaded {
    pub history: History,
    /// The history split by key, if all values are pairs but nothing shows that the pairs contain keys.
    pub other_reading: Option<History>,
    pub keys: Keys,
    pub unit: Unit,
}

/// Reads all events of `reader`.
pub fn read_history(args: &CheckArgs, kind: ModelKind, reader: &mut Reader) -> Result<Loaded, String> {
    let is_native = matches!(reader, Reader::Native(_));
    let mut options = Options::default();
    options.failed_cas = args.failed_cas;
    options.permits = args.permits;
    options.max_reentrancy = args.depth;
    options.values_have_keys = args.keyed;
    options.ignore_nil_reads = args.ignore_nil_reads;
    // Histories of Splitbrain also contain operations that the model does not support.
    options.skip_unsupported_ops = args.skip_others || is_native;
    let is_settled = args.keyed || args.no_keyed || is_native || matches!(kind, ModelKind::RegisterMap | ModelKind::Kv);
    let mut readings = Readings::new(kind, &options, !is_settled);
    let first: Vec<OpEvent> = reader.by_ref().take(2).collect::<Result<_, _>>()?;
    let unit = match &first[..] {
        [a, b] if a.line == b.line => Unit::Event,
        _ => Unit::Line,
    };
    for event in first.into_iter().map(Ok).chain(reader) {
        let mut event = event?;
        if unit == Unit::Event {
            // The builder numbers the events that have no line.
            event.line = 0;
        }
        readings.add_event(event).map_err(|error| {
            let mut message = error.to_string();
            if readings.keys == Keys::FromPairs {
                message += " (the values were read as [key value] pairs: --no-keyed prevents this)";
            }
            if unit == Unit::Event {
                message += " (several events share a line, so each event is counted as a line)";
            }
            message
        })?;
    }
    Ok(Loaded {
        history: readings.chosen.finish(),
        other_reading: readings.per_key.map(HistoryBuilder::finish),
        keys: readings.keys,
        unit,
    })
}

/// Readings of the values that are still possible.
struct Readings {
    chosen: HistoryBuilder,
    /// Builder that reads each value as `[key value]`, while this reading is neither chosen nor ruled out.
    per_key: Option<HistoryBuilder>,
    keys: Keys,
}

impl Readings {
    fn new(kind: ModelKind, options: &Options, may_have_keys: bool) -> Readings {
        let mut with_keys = options.clone();
        with_keys.values_have_keys = true;
        Readings {
            chosen: HistoryBuilder::new(kind, options),
            per_key: may_have_keys.then(|| HistoryBuilder::new(kind, &with_keys)),
            keys: Keys::AsRequested,
        }
    }

    fn add_event(&mut self, event: OpEvent) -> Result<(), ReadError> {
        let Some(mut per_key) = self.per_key.take() else {
            return self.chosen.add_event(event);
        };
        let pair = match &event.value {
            Value::List(pair) if event.kind == EventKind::Invoke && !event.process.is_nemesis() => &pair[..],
            _ => &[],
        };
        let has_no_argument = || WITHOUT_ARGUMENT.iter().any(|name| name.eq_ignore_ascii_case(&event.f));
        let names_a_key = matches!(pair, [_, Value::Nil]) && has_no_argument();
        if event.key.is_some() || matches!(pair, [Value::Nil, _]) || per_key.add_event(event.clone()).is_err() {
            return self.chosen.add_event(event);
        }
        if names_a_key || self.chosen.add_event(event).is_err() {
            self.chosen = per_key;
            self.keys = Keys::FromPairs;
        } else {
            self.per_key = Some(per_key);
        }
        Ok(())
    }
}
