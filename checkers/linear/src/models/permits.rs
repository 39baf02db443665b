//! Models of a mutex and a semaphore. Neither model tracks owners, so any process may release the lock.
//!
//! The operations are `acquire` (also called `lock` or `take`) and `release` (also called `unlock` or `give`).
//! `acquire` is possible while a permit is free. `release` is possible while a process holds a permit. A mutex is a
//! semaphore with one permit. A semaphore operation can specify a number of permits, as in `acquire 2`. The default is
//! one permit. Values of mutex operations are ignored, because they often contain the owner.
//!
//! **Earliest deadline first.** This algorithm checks histories in which every operation takes or returns one permit.
//! Each operation takes effect as late as possible, at its completion. If no permit is free when an `acquire`
//! completes, a concurrent `release` must take effect first. If all permits are free when a `release` completes, a
//! concurrent `acquire` must take effect first. If several concurrent operations qualify, the algorithm picks the one
//! that completes first. The others can still take effect later.
//!
//! If no valid order exists, the algorithm searches for a short time window whose calls prove the violation.
//!
//! If an operation takes or returns several permits, the crate uses a slower general search.
use super::encoder::{Completion, Encoder, FastResult};
use crate::formats::Value;
use crate::{Call, Model, NEVER_COMPLETED};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Semaphore operation, with the number of permits that it takes or returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PermitOp {
    Acquire(u32),
    Release(u32),
}

use PermitOp::{Acquire, Release};

/// Model of a semaphore with this number of permits. Each state is the number of permits that are taken.
#[derive(Clone, Copy, Debug)]
pub(super) struct Semaphore(u32);

impl Model for Semaphore {
    type Op = PermitOp;

    fn initial_state(&self) -> u32 {
        0
    }

    fn step(&self, taken: u32, op: &PermitOp) -> Option<u32> {
        match *op {
            Acquire(n) => taken.checked_add(n).filter(|taken| *taken <= self.0),
            Release(n) => taken.checked_sub(n),
        }
    }

    fn is_read_only(&self, op: &PermitOp) -> bool {
        matches!(op, Acquire(0) | Release(0))
    }

    fn required_state(&self, op: &PermitOp) -> Option<u32> {
        match *op {
            Acquire(n) if n == self.0 => Some(0),
            Release(n) if n == self.0 => Some(n),
            _ => None,
        }
    }

    fn resulting_state(&self, op: &PermitOp) -> Option<u32> {
        match *op {
            Acquire(n) if n == self.0 && n > 0 => Some(n),
            Release(n) if n == self.0 && n > 0 => Some(0),
            _ => None,
        }
    }
}

pub(super) struct PermitEncoder {
    semaphore: Semaphore,
    /// Whether an operation can specify a number of permits, as in `acquire 2`.
    reads_values: bool,
}

impl PermitEncoder {
    pub fn mutex() -> PermitEncoder {
        PermitEncoder {
            semaphore: Semaphore(1),
            reads_values: false,
        }
    }

    pub fn semaphore(permits: u32) -> PermitEncoder {
        PermitEncoder {
            semaphore: Semaphore(permits),
            reads_values: true,
        }
    }
}

impl Encoder for PermitEncoder {
    type Model = Semaphore;

    const OPERATIONS: &'static [&'static str] = &["acquire", "release", "lock", "unlock", "take", "give"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<PermitOp>, String> {
        let n = match argument {
            Value::Nil => 1,
            _ if !self.reads_values => 1,
            Value::Int(n) if (1..i64::from(u32::MAX)).contains(n) => *n as u32,
            other => return Err(format!("{f} needs a number of permits or nil, found {other}")),
        };
        Ok(match (completion, f) {
            (Completion::Fail(_), _) => None,
            (_, "acquire" | "lock" | "take") => Some(Acquire(n)),
            _ => Some(Release(n)),
        })
    }

    fn model(&self) -> Semaphore {
        self.semaphore
    }

    fn check_in_linear_time(&self, calls: &[Call<PermitOp>]) -> Option<FastResult> {
        check(self.semaphore.0, calls)
    }

    fn describe_op(&self, op: &PermitOp) -> String {
        match *op {
            Acquire(1) => "acquire".to_string(),
            Release(1) => "release".to_string(),
            Acquire(n) => format!("acquire {n}"),
            Release(n) => format!("release {n}"),
        }
    }
}

/// Operations of one kind (`acquire` or `release`) that have not taken effect yet.
#[derive(Default)]
struct Waiting {
    /// Positions at which the operations complete, the earliest first.
    ends: BinaryHeap<Reverse<u32>>,
    /// Number of operations that never complete.
    pending: u32,
}

impl Waiting {
    fn add(&mut self, end: u32) {
        match end {
            NEVER_COMPLETED => self.pending += 1,
            end => self.ends.push(Reverse(end)),
        }
    }

    fn first_end(&self) -> u32 {
        self.ends.peek().map_or(NEVER_COMPLETED, |end| end.0)
    }

    /// Removes the operation that completes first. Returns `false` if there is no operation.
    fn take(&mut self) -> bool {
        self.ends.pop().is_some() || self.pending.checked_sub(1).map(|rest| self.pending = rest).is_some()
    }
}

/// State of the earliest-deadline-first algorithm.
#[derive(Default)]
struct Scheduler {
    permits: u32,
    taken: u32,
    acquisitions: Waiting,
    releases: Waiting,
}

impl Scheduler {
    fn new(permits: u32, taken: u32) -> Scheduler {
        Scheduler {
            permits,
            taken,
            ..Scheduler::default()
        }
    }

    fn invoke(&mut self, op: PermitOp, end: u32) {
        match op {
            Acquire(_) => self.acquisitions.add(end),
            Release(_) => self.releases.add(end),
        }
    }

    /// Processes all completions before the position `until`. If an operation cannot take effect, the error contains
    /// the position of its completion.
    fn advance(&mut self, until: u32) -> Result<(), u32> {
        loop {
            let acquire = self.acquisitions.first_end();
            let release = self.releases.first_end();
            if acquire.min(release) >= until {
                return Ok(());
            }
            if acquire < release {
                self.acquisitions.take();
                if self.taken < self.permits {
                    self.taken += 1;
                } else if !self.releases.take() {
                    return Err(acquire);
                }
            } else {
                self.releases.take();
                if self.taken > 0 {
                    self.taken -= 1;
                } else if !self.acquisitions.take() {
                    return Err(release);
                }
            }
        }
    }
}

fn check(permits: u32, calls: &[Call<PermitOp>]) -> Option<FastResult> {
    if permits == 0 || !calls.iter().all(|call| matches!(call.op, Acquire(1) | Release(1))) {
        return None;
    }
    let mut scheduler = Scheduler::new(permits, 0);
    let result = calls.iter().try_for_each(|call| {
        scheduler.advance(call.begin)?;
        scheduler.invoke(call.op, call.end);
        Ok(())
    });
    let conflict = match result.and_then(|()| scheduler.advance(NEVER_COMPLETED)) {
        Ok(()) => Vec::new(),
        Err(end) => find_window(permits, calls, end),
    };
    Some(FastResult {
        algorithm: "earliest deadline first",
        conflicting_calls: conflict,
    })
}

/// [`find_window`] narrows down a violation only if the semaphore has at most this many permits. With more permits, the
/// search is too slow.
const MAX_PERMITS: u32 = 16;
/// Number of recent calls that `find_window` tries before it has to scan the whole history.
const SHORT_WINDOW: usize = 1024;

/// Narrows down a violation to the last few calls before position `end`. Returns these calls.
fn find_window(permits: u32, calls: &[Call<PermitOp>], end: u32) -> Vec<u32> {
    let calls = &calls[..calls.partition_point(|call| call.begin < end)];
    let start = calls[calls.len().saturating_sub(SHORT_WINDOW)].begin;
    let recent: Vec<Call<PermitOp>> = calls.iter().filter(|call| call.end > start).copied().collect();
    let mut length = 1;
    while length < calls.len() && permits <= MAX_PERMITS {
        let start = calls[calls.len() - length].begin;
        let window = if length <= SHORT_WINDOW { &recent } else { calls };
        if (0..=permits).all(|taken| !has_valid_order(permits, taken, window, start, end)) {
            return calls_after(calls, start);
        }
        length *= 2;
    }
    calls_after(calls, 0)
}

/// Returns the indices of the calls that complete after `start`.
fn calls_after(calls: &[Call<PermitOp>], start: u32) -> Vec<u32> {
    let open = (0u32..).zip(calls).filter(|(_, call)| call.end > start);
    open.map(|(n, _)| n).collect()
}

/// Returns whether the calls between `start` and `end` have a valid order. The argument `taken` is the number of
/// permits in use at `start`. Calls that were invoked before `start` may already have taken effect.
fn has_valid_order(permits: u32, taken: u32, calls: &[Call<PermitOp>], start: u32, end: u32) -> bool {
    let mut scheduler = Scheduler::new(permits, taken);
    let mut open = calls.iter().filter(|call| call.end > start);
    let is_valid = open.all(|call| {
        let is_valid = scheduler.advance(call.begin).is_ok();
        scheduler.invoke(call.op, if call.begin < start { NEVER_COMPLETED } else { call.end });
        is_valid
    });
    is_valid && scheduler.advance(end.saturating_add(1)).is_ok()
}
