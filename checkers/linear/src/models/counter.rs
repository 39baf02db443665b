//! Counter with the initial value 0.
//!
//! Operations: `add` takes an integer, `inc` and `dec` take an integer or nil (which means 1), and `read` returns the
//! sum.
//!
//! **Equal additions.** If all additions have the same amount, a check takes O(n log n). With equal additions, the
//! result of each read shows how many additions took effect before this read. If an addition completes before the
//! invocation of a read, the addition must take effect before this read. A read may also have seen some concurrent
//! additions. The algorithm assumes that the read saw the additions that complete first. The additions that the read
//! did not see can take effect after the read.
//!
//! If the additions have different amounts, the crate uses a slower general search. Different amounts make the check at
//! least as hard as the subset-sum problem.
use super::encoder::{Completion, Encoder, FastResult};
use super::state_table::StateTable;
use crate::formats::Value;
use crate::{Call, Model, NEVER_COMPLETED};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Operation on a counter, with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CounterOp {
    Add(i64),
    Read(i64),
}

use CounterOp::{Add, Read};

/// Model of a counter. Each state is the sum of the additions so far.
pub(super) struct Counter {
    states: StateTable<i128>,
}

impl Model for Counter {
    type Op = CounterOp;

    fn initial_state(&self) -> u32 {
        0
    }

    fn step(&self, state: u32, op: &CounterOp) -> Option<u32> {
        let sum = *self.states.get(state);
        match *op {
            Add(n) => self.states.try_intern(sum + i128::from(n)),
            Read(n) => (sum == i128::from(n)).then_some(state),
        }
    }

    fn is_read_only(&self, op: &CounterOp) -> bool {
        matches!(op, Read(_) | Add(0))
    }

    fn required_state(&self, op: &CounterOp) -> Option<u32> {
        match *op {
            Read(n) => Some(self.states.intern(n.into())),
            Add(_) => None,
        }
    }
}

pub(super) struct CounterEncoder;

impl Encoder for CounterEncoder {
    type Model = Counter;

    const OPERATIONS: &'static [&'static str] = &["add", "inc", "dec", "read"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<CounterOp>, String> {
        let integer = |value: &Value| match (value, f) {
            (Value::Int(n), _) => Ok(*n),
            (Value::Nil, "inc" | "dec") => Ok(1),
            _ => Err(format!("{f} needs an integer, found {value}")),
        };
        let op = match (f, completion) {
            (_, Completion::Fail(_)) | ("read", Completion::Unknown) => return Ok(None),
            ("read", Completion::Ok(result)) => Read(integer(result)?),
            ("dec", _) => {
                let amount = integer(argument)?.checked_neg();
                Add(amount.ok_or("the argument of dec is too small to be negated")?)
            }
            _ => Add(integer(argument)?),
        };
        Ok(Some(op))
    }

    fn model(&self) -> Counter {
        Counter {
            states: StateTable::new(0),
        }
    }

    fn check_in_linear_time(&self, calls: &[Call<CounterOp>]) -> Option<FastResult> {
        let conflict = check_equal_additions(calls)?;
        let algorithm = "equal additions";
        Some(FastResult {
            algorithm,
            conflicting_calls: conflict,
        })
    }

    fn is_state_table_full(model: &Counter) -> bool {
        model.states.is_full()
    }

    fn describe_op(&self, op: &CounterOp) -> String {
        match *op {
            Add(n) => format!("add {n}"),
            Read(n) => format!("read {n}"),
        }
    }
}

/// All reads with the same result.
struct Reads {
    /// Number of additions that took effect before these reads.
    additions: u64,
    /// Latest start time of any read that saw at most this many additions.
    last_begin: u32,
    /// Earliest end time of any read that saw at least this many additions.
    first_end: u32,
}

/// Returns a set of calls that is not linearizable, or an empty list if the history is linearizable. Returns `None` if
/// the additions have different amounts.
fn check_equal_additions(calls: &[Call<CounterOp>]) -> Option<Vec<u32>> {
    let mut amount = None;
    let mut additions: Vec<(u32, u32)> = Vec::new();
    let mut reads: Vec<(i64, u32)> = Vec::new();
    for (at, call) in (0..).zip(calls) {
        match call.op {
            Add(0) => {}
            Add(n) if *amount.get_or_insert(n) == n => additions.push((call.begin, call.end)),
            Add(_) => return None,
            Read(n) if call.is_completed_call() => reads.push((n, at)),
            Read(_) => {}
        }
    }
    let amount = amount.unwrap_or(1);
    // The algorithm requires that the sum of all additions fits in an i64.
    amount.checked_mul(i64::try_from(additions.len()).ok()?)?;
    let count = |sum: i64| match sum.checked_rem(amount) {
        Some(0) => u64::try_from(sum / amount)
            .ok()
            .filter(|k| *k <= additions.len() as u64),
        _ => None,
    };
    if let Some((_, read)) = reads.iter().find(|(sum, _)| count(*sum).is_none()) {
        return Some(with_additions(calls, [*read]));
    }
    let counted = reads.iter().filter_map(|(sum, at)| Some((count(*sum)?, *at)));
    let mut counted: Vec<(u64, u32)> = counted.collect();
    counted.sort_unstable();
    let groups = group(calls, &counted);
    match has_valid_order(&groups, &mut additions) {
        true => Some(Vec::new()),
        false => Some(with_additions(calls, counted.into_iter().map(|(_, at)| at))),
    }
}

fn with_additions(calls: &[Call<CounterOp>], reads: impl IntoIterator<Item = u32>) -> Vec<u32> {
    let additions = (0..).zip(calls).filter(|(_, call)| matches!(call.op, Add(_)));
    let mut all: Vec<u32> = additions.map(|(at, _)| at).chain(reads).collect();
    all.sort_unstable();
    all
}

fn group(calls: &[Call<CounterOp>], counted: &[(u64, u32)]) -> Vec<Reads> {
    let mut groups: Vec<Reads> = Vec::new();
    for (additions, at) in counted {
        let Call { begin, end, .. } = calls[*at as usize];
        match groups.last_mut() {
            Some(last) if last.additions == *additions => {
                last.last_begin = last.last_begin.max(begin);
                last.first_end = last.first_end.min(end);
            }
            last => {
                let before = last.map_or(0, |last| last.last_begin);
                groups.push(Reads {
                    additions: *additions,
                    last_begin: begin.max(before),
                    first_end: end,
                });
            }
        }
    }
    let mut first_end = NEVER_COMPLETED;
    for group in groups.iter_mut().rev() {
        first_end = first_end.min(group.first_end);
        group.first_end = first_end;
    }
    groups
}

/// Returns whether the reads and additions have a valid order. `additions` are ordered by invocation.
fn has_valid_order(groups: &[Reads], additions: &mut [(u32, u32)]) -> bool {
    let is_ordered = groups.windows(2).all(|pair| pair[0].last_begin < pair[1].first_end);
    if !is_ordered || !can_include_required(groups, additions) {
        return false;
    }
    let mut later = additions.iter().peekable();
    let mut available: BinaryHeap<Reverse<u32>> = BinaryHeap::new();
    let mut count = 0;
    for group in groups {
        while let Some((_, end)) = later.next_if(|(begin, _)| *begin < group.first_end) {
            available.push(Reverse(*end));
        }
        while count < group.additions || available.peek().is_some_and(|Reverse(end)| *end < group.last_begin) {
            if available.pop().is_none() {
                return false;
            }
            count += 1;
        }
        if count > group.additions {
            return false;
        }
    }
    true
}

/// Checks that no read depends on an addition that started after the read ended.
fn can_include_required(groups: &[Reads], additions: &[(u32, u32)]) -> bool {
    let mut by_end: Vec<(u32, u32)> = additions.iter().map(|(begin, end)| (*end, *begin)).collect();
    by_end.sort_unstable();
    let mut by_end = by_end.into_iter().peekable();
    let mut last_begin = 0;
    groups.iter().all(|group| {
        while let Some((_, begin)) = by_end.next_if(|(end, _)| *end < group.last_begin) {
            last_begin = last_begin.max(begin);
        }
        last_begin == 0 || last_begin < group.first_end
    })
}
