//! Locks with an owner: owner-aware, reentrant and fenced mutexes.
//!
//! The operations are `acquire` (also called `lock`) and `release` (also called `unlock`). The owner is the process
//! that invokes the operation.
//! - *owner-aware*: only the holder may release the lock.
//! - *reentrant*: the holder may acquire the lock again, up to a maximum depth (2 by default, as in Hazelcast's tests).
//!   The lock becomes free when the number of releases equals the number of acquisitions.
//! - *fenced*: `acquire` returns a fencing token, and each token is higher than all earlier tokens. If `acquire`
//!   returns nil or 0, the token is unknown. If the holder acquires a reentrant lock again, the token does not change.
//!
//! The models ignore all recorded values except fencing tokens.
//!
//! **Hold intervals.** A process is known to hold the lock from the time `acquire` returns until it calls `release`.
//! The history is invalid if two processes are known to hold the lock at the same time. The fencing tokens must
//! increase in the order of the acquisitions. To linearize a valid history, place each `acquire` as late as possible
//! and each `release` as early as possible.
//!
//! **Unknown outcomes.** If the outcome of a `release` is unknown, the algorithm assumes that the lock was released
//! directly after the invocation. The algorithm ignores an `acquire` with an unknown outcome. If a process invokes
//! another operation after an unknown outcome, the crate uses a slower general search.
use super::encoder::{Completion, Encoder, FastResult};
use super::interner::Interner;
use crate::formats::Value;
use crate::{Call, Model};

/// Number that represents an unknown token.
const NO_TOKEN: u32 = 0;

/// Operation on a lock, with its result. Each owner and each token is represented by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LockOp {
    Acquire { owner: u32, token: u32 },
    Release { owner: u32 },
}

use LockOp::{Acquire, Release};

/// Model of a lock with an owner.
#[derive(Clone)]
pub(super) struct Lock {
    owners: u32,
    depth: u32,
    is_fenced: bool,
    /// The fencing tokens in the history, indexed by token id. The first entry stands for [`NO_TOKEN`].
    tokens: Vec<i64>,
}

/// Holder of a lock.
#[derive(Clone, Copy)]
struct Holder {
    owner: u32,
    /// Hold count of a reentrant lock: acquisitions minus releases.
    count: u32,
    /// Whether the token of the holder is known.
    has_token: bool,
}

impl Lock {
    /// Returns the number of possible values of `Option<Holder>`.
    fn holder_states(&self) -> u64 {
        1 + 2 * u64::from(self.owners) * u64::from(self.depth)
    }

    fn encode(&self, highest: u32, holder: Option<Holder>) -> u32 {
        let number = |h: Holder| 1 + 2 * (h.owner * self.depth + h.count - 1) + u32::from(h.has_token);
        highest * self.holder_states() as u32 + holder.map_or(0, number)
    }

    fn decode(&self, state: u32) -> (u32, Option<Holder>) {
        let holder_states = self.holder_states() as u32;
        let holder = (state % holder_states).checked_sub(1).map(|n| Holder {
            owner: n / 2 / self.depth,
            count: n / 2 % self.depth + 1,
            has_token: n % 2 == 1,
        });
        (state / holder_states, holder)
    }

    /// Returns whether the lock is neither fenced nor reentrant.
    fn is_simple(&self) -> bool {
        !self.is_fenced && self.depth == 1
    }

    fn held_once(&self, owner: u32) -> u32 {
        let holder = Holder {
            owner,
            count: 1,
            has_token: false,
        };
        self.encode(NO_TOKEN, Some(holder))
    }
}

fn is_higher(tokens: &[i64], token: u32, highest: u32) -> bool {
    highest == NO_TOKEN || tokens[token as usize] > tokens[highest as usize]
}

impl Model for Lock {
    type Op = LockOp;

    fn initial_state(&self) -> u32 {
        self.encode(NO_TOKEN, None)
    }

    fn step(&self, state: u32, op: &LockOp) -> Option<u32> {
        let (highest, holder) = self.decode(state);
        match (*op, holder) {
            (Acquire { owner, token }, None) => {
                let has_token = token != NO_TOKEN;
                let is_valid = self.depth > 0 && (!has_token || is_higher(&self.tokens, token, highest));
                let holder = Holder {
                    owner,
                    count: 1,
                    has_token,
                };
                is_valid.then(|| self.encode(if has_token { token } else { highest }, Some(holder)))
            }
            (Acquire { owner, token }, Some(holder)) if holder.owner == owner && holder.count < self.depth => {
                let is_same = token == NO_TOKEN || (holder.has_token && token == highest);
                let is_new = token != NO_TOKEN && !holder.has_token && is_higher(&self.tokens, token, highest);
                let holder = Holder {
                    count: holder.count + 1,
                    has_token: holder.has_token || is_new,
                    ..holder
                };
                (is_same || is_new).then(|| self.encode(if is_new { token } else { highest }, Some(holder)))
            }
            (Release { owner }, Some(holder)) if holder.owner == owner => {
                let count = holder.count - 1;
                let holder = (count > 0).then_some(Holder { count, ..holder });
                Some(self.encode(highest, holder))
            }
            _ => None,
        }
    }

    fn required_state(&self, op: &LockOp) -> Option<u32> {
        self.is_simple().then(|| match *op {
            Acquire { .. } => self.initial_state(),
            Release { owner } => self.held_once(owner),
        })
    }

    fn resulting_state(&self, op: &LockOp) -> Option<u32> {
        self.is_simple().then(|| match *op {
            Acquire { owner, .. } => self.held_once(owner),
            Release { .. } => self.initial_state(),
        })
    }
}

pub(super) struct LockEncoder {
    depth: u32,
    is_fenced: bool,
    processes: Interner<i64>,
    tokens: Interner<i64>,
}

impl LockEncoder {
    pub fn new(depth: u32, is_fenced: bool) -> LockEncoder {
        LockEncoder {
            depth,
            is_fenced,
            processes: Interner::new(),
            tokens: Interner::with_first_value(0),
        }
    }

    fn token(&mut self, result: &Value) -> Result<u32, String> {
        match result {
            Value::Nil => Ok(NO_TOKEN),
            Value::Int(token) => Ok(self.tokens.intern(token)),
            other => Err(format!(
                "acquire must return a fencing token (integer) or nil, found {other}"
            )),
        }
    }
}

impl Encoder for LockEncoder {
    type Model = Lock;

    const OPERATIONS: &'static [&'static str] = &["acquire", "release", "lock", "unlock"];

    fn encode(
        &mut self,
        process: i64,
        f: &str,
        _argument: &Value,
        completion: Completion,
    ) -> Result<Option<LockOp>, String> {
        if let Completion::Fail(_) = completion {
            return Ok(None);
        }
        let owner = self.processes.intern(&process);
        let op = match (f, completion) {
            ("acquire" | "lock", Completion::Ok(result)) if self.is_fenced => Acquire {
                owner,
                token: self.token(result)?,
            },
            ("acquire" | "lock", _) => Acquire { owner, token: NO_TOKEN },
            _ => Release { owner },
        };
        let holder_states = 1 + 2 * self.processes.values().len() as u64 * u64::from(self.depth);
        match (self.tokens.values().len() as u64).checked_mul(holder_states) {
            Some(states) if states < u64::from(u32::MAX) => Ok(Some(op)),
            _ => Err("more than 2^32 pairs of a holder and a token; split the history".to_string()),
        }
    }

    fn model(&self) -> Lock {
        Lock {
            owners: self.processes.values().len() as u32,
            depth: self.depth,
            is_fenced: self.is_fenced,
            tokens: self.tokens.values().to_vec(),
        }
    }

    fn check_in_linear_time(&self, calls: &[Call<LockOp>]) -> Option<FastResult> {
        let intervals = HoldIntervals {
            depth: self.depth,
            tokens: self.tokens.values(),
            holds: vec![Hold::default(); self.processes.values().len()],
            last: None,
            last_with_token: None,
        };
        let conflict = intervals.check(calls)?;
        let algorithm = "hold intervals";
        Some(FastResult {
            algorithm,
            conflicting_calls: conflict,
        })
    }

    fn describe_op(&self, op: &LockOp) -> String {
        let process = |owner: u32| self.processes.describe(owner);
        match *op {
            Acquire { owner, token: NO_TOKEN } => format!("acquire by {}", process(owner)),
            Acquire { owner, token } => {
                format!(
                    "acquire by {} with token {}",
                    process(owner),
                    self.tokens.describe(token)
                )
            }
            Release { owner } => format!("release by {}", process(owner)),
        }
    }
}

/// Interval in which a process holds the lock, from its first acquisition to the release.
#[derive(Clone, Copy, Default)]
struct Hold {
    /// Position in the history at which the process's latest call completed.
    last_end: u32,
    /// Hold count of a reentrant lock: acquisitions minus releases.
    count: u32,
    /// First lock acquisition in the interval.
    first: u32,
    start: u32,
    token: u32,
    /// Index of the `acquire` call that returned `token`.
    token_call: u32,
}

/// A finished interval during which one process held the lock.
#[derive(Clone, Copy)]
struct Released {
    hold: Hold,
    end: u32,
    release: u32,
}

struct HoldIntervals<'a> {
    depth: u32,
    tokens: &'a [i64],
    /// For each process, the latest interval during which it held the lock.
    holds: Vec<Hold>,
    last: Option<Released>,
    /// Like `last`, but skips lock holders whose fencing token is unknown.
    last_with_token: Option<Released>,
}

impl HoldIntervals<'_> {
    /// Returns a set of calls that is not linearizable, or an empty list if the history is linearizable. Returns `None`
    /// if a process invokes another operation after an unknown outcome.
    fn check(mut self, calls: &[Call<LockOp>]) -> Option<Vec<u32>> {
        for (n, call) in (0u32..).zip(calls) {
            let (Acquire { owner, .. } | Release { owner }) = call.op;
            let hold = &mut self.holds[owner as usize];
            if hold.last_end > call.begin {
                return None;
            }
            hold.last_end = call.end;
            let result = match call.op {
                Acquire { token, .. } if call.is_completed_call() => self.acquire(calls, n, owner, token),
                Acquire { .. } => Ok(()),
                Release { .. } => self.release(call, n, owner),
            };
            if let Err(conflict) = result {
                return Some(conflict);
            }
        }
        Some(self.check_unreleased().err().unwrap_or_default())
    }

    fn acquire(&mut self, calls: &[Call<LockOp>], n: u32, owner: u32, token: u32) -> Result<(), Vec<u32>> {
        let hold = &mut self.holds[owner as usize];
        if hold.count == self.depth {
            return Err(nested(calls, hold.first, n, owner, self.depth));
        }
        hold.count += 1;
        if hold.count == 1 {
            hold.first = n;
            hold.start = calls[n as usize].end;
            hold.token = token;
            hold.token_call = n;
        } else if token != NO_TOKEN && hold.token == NO_TOKEN {
            hold.token = token;
            hold.token_call = n;
        } else if token != NO_TOKEN && hold.token != token {
            return Err(vec![hold.token_call, n]);
        }
        Ok(())
    }

    fn release(&mut self, call: &Call<LockOp>, n: u32, owner: u32) -> Result<(), Vec<u32>> {
        let hold = &mut self.holds[owner as usize];
        match hold.count {
            0 if call.is_completed_call() => return Err(vec![n]),
            0 => return Ok(()),
            _ => hold.count -= 1,
        }
        if hold.count > 0 {
            return Ok(());
        }
        let hold = *hold;
        self.check_order(&hold)?;
        let released = Released {
            hold,
            end: call.begin,
            release: n,
        };
        self.last = Some(released);
        if hold.token != NO_TOKEN {
            self.last_with_token = Some(released);
        }
        Ok(())
    }

    /// Checks that the lock was free when `hold` began, and that the fencing token increased.
    fn check_order(&self, hold: &Hold) -> Result<(), Vec<u32>> {
        if let Some(last) = self.last.filter(|last| hold.start < last.end) {
            return Err(sorted([last.hold.first, last.release, hold.first]));
        }
        match self.last_with_token {
            Some(last) if hold.token != NO_TOKEN && !is_higher(self.tokens, hold.token, last.hold.token) => {
                Err(sorted([last.hold.token_call, last.release, hold.token_call]))
            }
            _ => Ok(()),
        }
    }

    /// Checks the processes that still hold the lock at the end of the history.
    fn check_unreleased(&self) -> Result<(), Vec<u32>> {
        let mut before: Option<&Hold> = None;
        for hold in self.holds.iter().filter(|hold| hold.count > 0) {
            if let Some(before) = before {
                return Err(sorted([before.first, hold.first]));
            }
            self.check_order(hold)?;
            before = Some(hold);
        }
        Ok(())
    }
}

fn sorted<const N: usize>(mut calls: [u32; N]) -> Vec<u32> {
    calls.sort_unstable();
    calls.to_vec()
}

/// Returns the nested `acquire` calls with which `owner` took the lock more than `depth` times. `n` is the index of the
/// last of these acquisitions.
fn nested(calls: &[Call<LockOp>], first: u32, n: u32, owner: u32, depth: u32) -> Vec<u32> {
    let mut open = Vec::new();
    if depth > 0 {
        for (at, call) in (first..n).zip(&calls[first as usize..]) {
            match call.op {
                Acquire { owner: other, .. } if other == owner => open.push(at),
                Release { owner: other } if other == owner => {
                    open.pop();
                }
                _ => {}
            }
        }
    }
    open.push(n);
    open
}
