//! Converts the events of a history to calls, grouped by object.
//!
//! Calls must be stored in the order of their invocation, but the result of a call is not known until it completes. The
//! builder therefore reserves a slot for the call at the invocation, and fills the slot at the completion. If an
//! operation gives no information, for example a failed write, its slot stays empty, and `finish` removes the slot.
use super::encoder::{Completion, Encoder, OpOf};
use super::history::{CallLocation, History, Partition};
use super::options::Options;
use crate::formats::{EventKind, OpEvent, Process, ReadError, Value};
use crate::{Call, NEVER_COMPLETED};
use std::collections::BTreeMap;
use std::mem::discriminant;

/// History builder that works with any type of model.
pub(super) trait Build {
    fn add_event(&mut self, event: OpEvent) -> Result<(), ReadError>;
    fn finish(self: Box<Self>) -> History;
}

/// Invocation of an operation that has no completion yet.
struct Invocation {
    partition: usize,
    slot: usize,
    position: u32,
    line: u32,
    f: Box<str>,
    argument: Value,
}

/// History of one object while it is being built.
struct Partial<E: Encoder> {
    encoder: E,
    /// Position of the next event of this object.
    position: u32,
    slots: Vec<Option<Call<OpOf<E>>>>,
    sources: Vec<CallLocation>,
}

/// Histories of all objects while they are being built.
pub(super) struct Partitions<E: Encoder> {
    model: &'static str,
    options: Options,
    new_encoder: fn(&Options) -> E,
    by_key: BTreeMap<Option<Value>, usize>,
    partitions: Vec<Partial<E>>,
    open: BTreeMap<i64, Invocation>,
    events: u64,
    /// Numeric ID of each client that has a name instead of a number in the file.
    named: BTreeMap<Box<str>, i64>,
    ignored_events: u64,
}

impl<E: Encoder + 'static> Partitions<E> {
    /// Creates a builder. `model` is the name of the model in error messages.
    pub fn boxed_builder(model: &'static str, options: Options, new_encoder: fn(&Options) -> E) -> Box<dyn Build> {
        Box::new(Partitions {
            model,
            options,
            new_encoder,
            by_key: BTreeMap::new(),
            partitions: Vec::new(),
            open: BTreeMap::new(),
            events: 0,
            named: BTreeMap::new(),
            ignored_events: 0,
        })
    }

    fn partition(&mut self, key: Option<Value>) -> usize {
        let partitions = &mut self.partitions;
        *self.by_key.entry(key).or_insert_with(|| {
            partitions.push(Partial {
                encoder: (self.new_encoder)(&self.options),
                position: 0,
                slots: Vec::new(),
                sources: Vec::new(),
            });
            partitions.len() - 1
        })
    }

    fn invoke(&mut self, process: i64, mut event: OpEvent, line: u32) -> Result<(), String> {
        if let Some(open) = self.open.get(&process) {
            return Err(format!(
                "process {} invokes {}, but its call from line {} is still open",
                event.process, event.f, open.line
            ));
        }
        if event.key.is_none() && self.options.values_have_keys {
            let (key, value) = pair(std::mem::take(&mut event.value))
                .ok_or_else(|| format!("{operation} needs a key, or a pair [key value]", operation = event.f))?;
            event.key = Some(key);
            event.value = value;
        }
        let partition = self.partition(event.key);
        let partial = &mut self.partitions[partition];
        let slot = partial.slots.len();
        partial.slots.push(None);
        partial.sources.push(CallLocation {
            process,
            invocation_line: line,
            completion_line: 0,
        });
        let invocation = Invocation {
            partition,
            slot,
            position: partial.next_position()?,
            line,
            f: event.f,
            argument: event.value,
        };
        self.open.insert(process, invocation);
        Ok(())
    }

    fn complete(&mut self, process: i64, event: &OpEvent, line: u32) -> Result<(), String> {
        let Some(mut invocation) = self.open.remove(&process) else {
            return Err(format!(
                "process {process} completes {operation} without an invocation",
                process = event.process,
                operation = event.f
            ));
        };
        if invocation.f != event.f {
            return Err(format!(
                "process {process} completes {completed}, but invoked {invoked} in line {line}",
                process = event.process,
                completed = event.f,
                invoked = invocation.f,
                line = invocation.line
            ));
        }
        let completion = match event.kind {
            EventKind::Ok => match (&*event.f, self.result(&invocation, event)?) {
                ("read", Value::Nil) if self.options.ignore_nil_reads && E::OPERATIONS.contains(&"write") => {
                    Completion::Unknown
                }
                ("write" | "put" | "append" | "add" | "remove" | "enqueue", value)
                | ("cas", value @ Value::List(_))
                    if *value != Value::Nil && *value != invocation.argument =>
                {
                    // A value of another type may be a status such as `true`, and not the written value.
                    if invocation.argument != Value::Nil && discriminant(value) != discriminant(&invocation.argument) {
                        return Err(format!(
                            "{} of {} completes with {value}: expected nil or a value of the same type",
                            event.f, invocation.argument
                        ));
                    }
                    invocation.argument = value.clone();
                    Completion::Ok(value)
                }
                (_, value) => Completion::Ok(value),
            },
            EventKind::Fail => Completion::Fail(event.error.as_deref()),
            _ => Completion::Unknown,
        };
        self.fill(process, &invocation, completion, line)
    }

    /// Returns the result of an operation. If the event's value is a `[key value]` pair, the key is removed.
    fn result<'a>(&self, invocation: &Invocation, event: &'a OpEvent) -> Result<&'a Value, String> {
        let (key, value) = match (&event.key, &event.value) {
            (Some(key), value) => (key, value),
            (None, Value::List(pair)) if self.options.values_have_keys && pair.len() == 2 => (&pair[0], &pair[1]),
            (None, value) => return Ok(value),
        };
        match self.by_key.get(&Some(key.clone())) {
            Some(partition) if *partition == invocation.partition => Ok(value),
            _ => Err(format!(
                "{operation} completes with key {key}, but line {line} invoked it with another key",
                operation = invocation.f,
                line = invocation.line
            )),
        }
    }

    fn fill(&mut self, process: i64, invocation: &Invocation, completion: Completion, line: u32) -> Result<(), String> {
        let partial = &mut self.partitions[invocation.partition];
        let (end, line) = match completion {
            Completion::Unknown => (NEVER_COMPLETED, 0),
            _ => (partial.next_position()?, line),
        };
        let Invocation { f, argument, .. } = invocation;
        if let Some(op) = partial.encoder.encode(process, f, argument, completion)? {
            let begin = invocation.position;
            partial.slots[invocation.slot] = Some(Call { op, begin, end });
            partial.sources[invocation.slot].completion_line = line;
        }
        Ok(())
    }

    /// Returns the numeric ID of the client that caused `event`, or `None` if the process is not a client.
    fn client(&mut self, event: &OpEvent) -> Option<i64> {
        match &event.process {
            Process::Client(number) => Some(*number),
            Process::Other(name) if event.kind == EventKind::Invoke && !event.process.is_nemesis() => {
                let next = i64::MIN + self.named.len() as i64;
                Some(*self.named.entry(name.clone()).or_insert(next))
            }
            Process::Other(name) => self.named.get(name).copied(),
        }
    }

    fn take(&mut self, mut event: OpEvent, line: u32) -> Result<(), String> {
        let Some(process) = self.client(&event) else {
            self.ignored_events += 1;
            return Ok(());
        };
        let Some(name) = E::OPERATIONS.iter().find(|name| name.eq_ignore_ascii_case(&event.f)) else {
            return match self.options.skip_unsupported_ops {
                true => Ok(()),
                false if &*event.f == "txn" => {
                    Err("transactions (list-append, rw-register) are not supported: use Elle".to_string())
                }
                false => Err(format!(
                    "unknown operation '{operation}' for model {model}: expected {operations}",
                    operation = event.f,
                    model = self.model,
                    operations = E::OPERATIONS.join(", ")
                )),
            };
        };
        if **name != *event.f {
            event.f = (*name).into();
        }
        // The models compare the reason of a failure with words in lower case.
        event.error.iter_mut().for_each(|error| error.make_ascii_lowercase());
        match event.kind {
            EventKind::Invoke => self.invoke(process, event, line),
            _ => self.complete(process, &event, line),
        }
    }
}

impl<E: Encoder> Partial<E> {
    fn next_position(&mut self) -> Result<u32, String> {
        let position = self.position;
        self.position = position + 1;
        match position < NEVER_COMPLETED - 1 {
            true => Ok(position),
            false => Err("more than 2^32 events for one object; split the history".to_string()),
        }
    }

    fn finish(self, key: Option<Value>) -> Partition<E> {
        let slots = self.slots.into_iter().zip(self.sources);
        let (calls, sources) = slots.filter_map(|(call, source)| Some((call?, source))).unzip();
        Partition {
            key,
            encoder: self.encoder,
            calls,
            sources,
        }
    }
}

impl<E: Encoder + 'static> Build for Partitions<E> {
    fn add_event(&mut self, event: OpEvent) -> Result<(), ReadError> {
        self.events += 1;
        let line = if event.line == 0 { self.events } else { event.line };
        let taken = match u32::try_from(line) {
            Ok(short) => self.take(event, short),
            Err(_) => Err("more than 2^32 lines; split the history".to_string()),
        };
        taken.map_err(|reason| ReadError::Malformed { line, reason })
    }

    fn finish(mut self: Box<Self>) -> History {
        for (process, invocation) in std::mem::take(&mut self.open) {
            // If an operation without a completion has an invalid argument, the error is ignored.
            let _ = self.fill(process, &invocation, Completion::Unknown, 0);
        }
        let mut keys: Vec<Option<Value>> = vec![None; self.partitions.len()];
        for (key, n) in self.by_key {
            keys[n] = key;
        }
        let partitions = self.partitions.into_iter().zip(keys);
        let mut history = History::new(partitions.map(|(partial, key)| partial.finish(key)).collect());
        history.names = names_in_order(self.named);
        history.ignored_events = self.ignored_events;
        history
    }
}

fn pair(value: Value) -> Option<(Value, Value)> {
    match value {
        Value::List(mut list) if list.len() == 2 => {
            let second = list.pop()?;
            Some((list.pop()?, second))
        }
        _ => None,
    }
}

/// Returns the names of the clients, sorted by their numeric IDs.
fn names_in_order(numbers: BTreeMap<Box<str>, i64>) -> Vec<Box<str>> {
    let mut names: Vec<_> = numbers.into_iter().collect();
    names.sort_unstable_by_key(|(_, number)| *number);
    names.into_iter().map(|(name, _)| name).collect()
}
