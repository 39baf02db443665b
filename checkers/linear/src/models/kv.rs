//! Key-value store whose values are strings. The store is initially empty.
//!
//! Operations: `get` returns the string of a key. The result nil means the empty string. `put` and `append` take a
//! string. An integer argument is converted to a string. If an event has no separate key, its value must be a pair
//! `[key value]`.
//!
//! **States.** A state is the current string of a key. The exact string matters only if some `get` result in the
//! history starts with it. All other strings share one state, because no `append` can turn them into a `get` result.
//! The model keeps all `get` results in a sorted list. Instead of copying a string, it stores the string's length and
//! the range of results that start with the string. A state therefore needs the same number of bytes for short and long
//! strings.
use super::encoder::{Completion, Encoder};
use super::interner::Interner;
use crate::formats::Value;
use crate::{Call, Model};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// Operation on one key, with its result. Each string is represented by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KvOp {
    Get(u32),
    Put(u32),
    Append(u32),
}

use KvOp::{Append, Get, Put};

/// Model state for a value that no `get` can have seen, because no `get` result starts with it.
const UNREADABLE: u32 = u32::MAX;
/// Model state in which the key holds the empty string.
const EMPTY: u32 = 0;

/// The test for stale reads compares each `get` with this number of preceding calls.
const COMPARED_CALLS: usize = 16;
/// Maximum number of puts for which the test for stale reads runs. The test is quadratic: it compares each `get` with
/// every `put`.
const MAX_COMPARED_PUTS: usize = 200;

/// Model of the string that is stored under one key.
pub(super) struct Kv {
    strings: Vec<Box<str>>,
    /// Ids of the strings that `get` calls returned, sorted by string.
    read: Vec<u32>,
    cache: RefCell<Cache>,
}

#[derive(Default)]
struct Cache {
    numbers: BTreeMap<(usize, usize), u32>,
    states: Vec<Prefix>,
    steps: BTreeMap<(u32, u32), u32>,
}

/// Prefix that the strings `read[start..end]` have in common.
#[derive(Clone, Copy)]
struct Prefix {
    length: usize,
    start: usize,
    end: usize,
}

impl Cache {
    fn intern(&mut self, state: Prefix) -> u32 {
        let next = u32::try_from(self.states.len()).expect("the memory limit is reached first");
        let number = *self.numbers.entry((state.start, state.length)).or_insert(next);
        if number == next {
            self.states.push(state);
        }
        number
    }
}

impl Kv {
    fn new(strings: Vec<Box<str>>, read: &BTreeSet<u32>) -> Kv {
        let mut read: Vec<u32> = read.iter().copied().collect();
        read.sort_unstable_by_key(|string| &strings[*string as usize]);
        let mut cache = Cache::default();
        cache.intern(Prefix {
            length: 0,
            start: 0,
            end: read.len(),
        });
        Kv {
            strings,
            read,
            cache: RefCell::new(cache),
        }
    }

    /// Returns the state after `string` is appended.
    fn append(&self, state: u32, string: u32) -> u32 {
        if state == UNREADABLE {
            return UNREADABLE;
        }
        let cache = &mut *self.cache.borrow_mut();
        if let Some(next) = cache.steps.get(&(state, string)) {
            return *next;
        }
        let Prefix { length, start, end } = cache.states[state as usize];
        let appended = self.strings[string as usize].as_bytes();
        let range = &self.read[start..end];
        let rest = |string: &u32| &self.strings[*string as usize].as_bytes()[length..];
        let smaller = range.partition_point(|string| rest(string) < appended);
        let matching = range[smaller..].partition_point(|string| rest(string).starts_with(appended));
        let next = match matching {
            0 if state == EMPTY && appended.is_empty() => EMPTY,
            0 => UNREADABLE,
            _ => cache.intern(Prefix {
                length: length + appended.len(),
                start: start + smaller,
                end: start + smaller + matching,
            }),
        };
        cache.steps.insert((state, string), next);
        next
    }
}

impl Model for Kv {
    type Op = KvOp;

    fn initial_state(&self) -> u32 {
        EMPTY
    }

    fn step(&self, state: u32, op: &KvOp) -> Option<u32> {
        match *op {
            Get(string) => (self.append(EMPTY, string) == state).then_some(state),
            Put(string) => Some(self.append(EMPTY, string)),
            Append(string) => Some(self.append(state, string)),
        }
    }

    fn is_read_only(&self, op: &KvOp) -> bool {
        matches!(op, Get(_))
    }

    fn is_overwrite(&self, op: &KvOp) -> bool {
        matches!(op, Put(_))
    }

    fn required_state(&self, op: &KvOp) -> Option<u32> {
        match *op {
            Get(string) => Some(self.append(EMPTY, string)),
            Put(_) | Append(_) => None,
        }
    }

    fn resulting_state(&self, op: &KvOp) -> Option<u32> {
        match *op {
            Put(string) => Some(self.append(EMPTY, string)),
            Get(_) | Append(_) => None,
        }
    }
}

pub(super) struct KvEncoder {
    strings: Interner<Box<str>>,
    read: BTreeSet<u32>,
}

impl KvEncoder {
    pub fn new() -> KvEncoder {
        KvEncoder {
            strings: Interner::new(),
            read: BTreeSet::new(),
        }
    }

    fn string(&mut self, value: &Value) -> Result<u32, String> {
        Ok(match value {
            Value::Nil => self.strings.intern(&"".into()),
            Value::Text(text) | Value::Keyword(text) | Value::Literal(text) | Value::Number(text) => {
                self.strings.intern(text)
            }
            Value::Int(n) => self.strings.intern(&n.to_string().into()),
            other => return Err(format!("expected a string, found {other}")),
        })
    }
}

impl Encoder for KvEncoder {
    type Model = Kv;

    const OPERATIONS: &'static [&'static str] = &["get", "put", "append"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<KvOp>, String> {
        let op = match (f, completion) {
            (_, Completion::Fail(_)) | ("get", Completion::Unknown) => return Ok(None),
            ("get", Completion::Ok(result)) => {
                let string = self.string(result)?;
                self.read.insert(string);
                Get(string)
            }
            ("put", _) => Put(self.string(argument)?),
            _ => Append(self.string(argument)?),
        };
        Ok(Some(op))
    }

    fn model(&self) -> Kv {
        Kv::new(self.strings.values().to_vec(), &self.read)
    }

    /// Looks for a `get` that missed an earlier update. The result of a `get` always starts with the value of the
    /// latest `put`. The function therefore finds every `put` whose value is a prefix of the result. It then examines
    /// the calls that ran between the last such `put` and the `get`. The `get` is stale if its result lacks a string
    /// that one of these calls wrote or read.
    fn has_stale_read(&self, calls: &[Call<KvOp>]) -> bool {
        let text = |call: &Call<KvOp>| {
            let (Get(string) | Put(string) | Append(string)) = call.op;
            &*self.strings.values()[string as usize]
        };
        let puts: Vec<_> = calls.iter().filter(|call| matches!(call.op, Put(_))).collect();
        let mut gets = calls.iter().enumerate().filter(|(_, call)| matches!(call.op, Get(_)));
        puts.len() <= MAX_COMPARED_PUTS
            && gets.any(|(n, get)| {
                let sources = puts
                    .iter()
                    .filter(|put| put.begin < get.end && text(get).starts_with(text(put)));
                let last_put = sources.map(|put| put.end).max();
                let later = calls[..n]
                    .iter()
                    .rev()
                    .take(COMPARED_CALLS)
                    .take_while(|call| Some(call.begin) > last_put);
                later.filter(|call| call.end < get.begin).any(|call| match call.op {
                    Get(_) | Put(_) => !text(get).starts_with(text(call)),
                    Append(_) => !text(get).contains(text(call)),
                })
            })
    }

    fn describe_op(&self, op: &KvOp) -> String {
        let (name, string) = match *op {
            Get(string) => ("get", string),
            Put(string) => ("put", string),
            Append(string) => ("append", string),
        };
        format!("{name} {:?}", self.strings.values()[string as usize])
    }
}
