//! Reference implementations of locks, semaphores, id generators, elections and job runners.
use super::generate::{Answer, Object, pick};
use super::{ModelKind, Options, check};
use crate::formats::Value;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};

fn int(n: usize) -> Value {
    Value::Int(n as i64)
}

#[derive(Clone)]
struct Permits {
    total: i64,
    taken: i64,
    /// Maximum number of permits that one operation can take.
    max: usize,
}

impl Permits {
    fn semaphore(rng: &mut ChaCha8Rng) -> (Permits, Options) {
        let total = rng.random_range(0..4);
        let max = 1 + rng.random_range(0..2);
        let permits = Permits {
            total: total as i64,
            taken: 0,
            max,
        };
        (
            permits,
            Options {
                permits: total as u32,
                ..Options::default()
            },
        )
    }
}

impl Object for Permits {
    fn next_operation(&mut self, rng: &mut ChaCha8Rng, _process: i64) -> (&'static str, Value) {
        let n = match 1 + rng.random_range(0..self.max) {
            1 if rng.random() => Value::Nil,
            n => int(n),
        };
        match self.taken > 0 && rng.random_range(0..5) < 3 {
            true => (if rng.random_ratio(1, 4) { "unlock" } else { "release" }, n),
            false => (if rng.random_ratio(1, 4) { "lock" } else { "acquire" }, n),
        }
    }

    fn apply(&mut self, _process: i64, f: &str, argument: &Value) -> Answer {
        let n = match argument {
            Value::Int(n) => *n,
            _ => 1,
        };
        let taken = if f == "acquire" || f == "lock" {
            self.taken + n
        } else {
            self.taken - n
        };
        if taken < 0 || taken > self.total {
            return Answer::Fail(None);
        }
        self.taken = taken;
        Answer::Ok(argument.clone())
    }

    fn returns_value(&self, _f: &str) -> bool {
        false
    }

    fn other_result(&mut self, _rng: &mut ChaCha8Rng, _f: &str, right: &Value) -> Value {
        right.clone()
    }
}

#[test]
fn mutexes() {
    let mutex = |_: &mut ChaCha8Rng| Permits {
        total: 1,
        taken: 0,
        max: 1,
    };
    check(ModelKind::Mutex, |rng| (mutex(rng), Options::default()));
}

#[test]
fn semaphores() {
    check(ModelKind::Semaphore, Permits::semaphore);
}

#[derive(Clone)]
struct Lock {
    /// Process that holds the lock, and the number of its acquisitions.
    holder: Option<(i64, u32)>,
    depth: u32,
    is_fenced: bool,
    /// Token of the current holder, if known.
    token: Option<i64>,
    /// Highest token returned so far.
    highest: Option<i64>,
    rng: ChaCha8Rng,
}

impl Lock {
    fn new(rng: &mut ChaCha8Rng, depth: u32, is_fenced: bool) -> (Lock, Options) {
        let lock = Lock {
            holder: None,
            depth,
            is_fenced,
            token: None,
            highest: None,
            rng: ChaCha8Rng::from_rng(rng),
        };
        let options = Options {
            max_reentrancy: depth,
            ..Options::default()
        };
        (lock, options)
    }

    fn acquire(&mut self, process: i64, token: Option<i64>) -> bool {
        let is_higher = token.is_none_or(|token| self.highest.is_none_or(|highest| token > highest));
        match self.holder {
            None if self.depth == 0 || !is_higher => return false,
            None => {
                self.holder = Some((process, 1));
                self.token = token;
            }
            Some((holder, count)) => {
                let is_valid = match (self.token, token) {
                    (_, None) => true,
                    (Some(current), Some(token)) => current == token,
                    (None, Some(_)) => is_higher,
                };
                if holder != process || count == self.depth || !is_valid {
                    return false;
                }
                self.holder = Some((holder, count + 1));
                self.token = self.token.or(token);
            }
        }
        self.highest = self.highest.max(token);
        true
    }

    fn release(&mut self, process: i64) -> bool {
        match self.holder {
            Some((holder, count)) if holder == process => {
                self.holder = (count > 1).then_some((holder, count - 1));
                true
            }
            _ => false,
        }
    }

    /// One in five acquisitions does not return its token.
    fn next_token(&mut self) -> Option<i64> {
        let token = match (self.holder, self.token, self.highest) {
            (Some(_), Some(token), _) => token,
            (_, _, Some(highest)) => highest + self.rng.random_range(1..=2),
            (_, _, None) => self.rng.random_range(-1..=1),
        };
        (token != 0 && self.is_fenced && !self.rng.random_ratio(1, 5)).then_some(token)
    }
}

impl Object for Lock {
    fn next_operation(&mut self, rng: &mut ChaCha8Rng, process: i64) -> (&'static str, Value) {
        let is_holder = self.holder.is_some_and(|(holder, _)| holder == process);
        let acquires = match is_holder {
            true => rng.random_ratio(1, if self.depth > 1 { 2 } else { 6 }),
            false => rng.random_ratio(7, 8),
        };
        match acquires {
            true => (*pick(rng, &["acquire", "lock"]), Value::Nil),
            false => (*pick(rng, &["release", "unlock"]), Value::Nil),
        }
    }

    fn apply(&mut self, process: i64, f: &str, _argument: &Value) -> Answer {
        if f == "release" || f == "unlock" {
            return match self.release(process) {
                true => Answer::Ok(Value::Nil),
                false => Answer::Fail(None),
            };
        }
        let token = self.next_token();
        let no_token = if self.rng.random() { Value::Nil } else { int(0) };
        match self.acquire(process, token) {
            true => Answer::Ok(token.map_or(no_token, Value::Int)),
            false => Answer::Fail(None),
        }
    }

    fn accepts(&mut self, process: i64, f: &str, _argument: &Value, answer: Option<&Answer>) -> bool {
        let token = match answer {
            Some(Answer::Ok(Value::Int(token))) if self.is_fenced && *token != 0 => Some(*token),
            _ => None,
        };
        let is_possible = match f {
            "release" | "unlock" => self.release(process),
            _ => self.acquire(process, token),
        };
        is_possible || answer.is_none()
    }

    fn returns_value(&self, f: &str) -> bool {
        self.is_fenced && (f == "acquire" || f == "lock")
    }

    fn other_result(&mut self, rng: &mut ChaCha8Rng, _f: &str, _right: &Value) -> Value {
        Value::Int(rng.random_range(0..self.highest.map_or(2, |highest| highest + 2)))
    }
}

#[test]
fn owner_mutexes() {
    check(ModelKind::OwnerMutex, |rng| Lock::new(rng, 1, false));
}

#[test]
fn reentrant_mutexes() {
    check(ModelKind::ReentrantMutex, |rng| {
        let depth = rng.random_range(0..4) as u32;
        Lock::new(rng, depth, false)
    });
}

#[test]
fn fenced_mutexes() {
    check(ModelKind::FencedMutex, |rng| Lock::new(rng, 1, true));
}

#[test]
fn reentrant_fenced_mutexes() {
    check(ModelKind::ReentrantFencedMutex, |rng| {
        let depth = 1 + rng.random_range(0..3) as u32;
        Lock::new(rng, depth, true)
    });
}

#[derive(Clone)]
struct Ids {
    returned: BTreeSet<i64>,
    is_monotone: bool,
    rng: ChaCha8Rng,
}

impl Ids {
    fn new(rng: &mut ChaCha8Rng, is_monotone: bool) -> (Ids, Options) {
        let ids = Ids {
            returned: BTreeSet::new(),
            is_monotone,
            rng: ChaCha8Rng::from_rng(rng),
        };
        (ids, Options::default())
    }
}

impl Object for Ids {
    fn next_operation(&mut self, rng: &mut ChaCha8Rng, _process: i64) -> (&'static str, Value) {
        (*pick(rng, &["generate", "next", "id"]), Value::Nil)
    }

    fn apply(&mut self, _process: i64, _f: &str, _argument: &Value) -> Answer {
        let rng = &mut self.rng;
        let id = match self.is_monotone {
            true => self
                .returned
                .last()
                .map_or(-2, |last| last + 1 + rng.random_range(0..2) as i64),
            false => (0..)
                .map(|_| rng.random_range(0..40) as i64 - 5)
                .find(|id| !self.returned.contains(id))
                .unwrap(),
        };
        self.returned.insert(id);
        Answer::Ok(Value::Int(id))
    }

    fn accepts(&mut self, _process: i64, _f: &str, _argument: &Value, answer: Option<&Answer>) -> bool {
        match answer {
            Some(Answer::Ok(Value::Int(id))) => {
                let is_valid = !self.is_monotone || self.returned.last().is_none_or(|last| id > last);
                self.returned.insert(*id) && is_valid
            }
            _ => true,
        }
    }

    fn returns_value(&self, _f: &str) -> bool {
        true
    }

    fn other_result(&mut self, rng: &mut ChaCha8Rng, _f: &str, _right: &Value) -> Value {
        let first = *self.returned.first().unwrap();
        Value::Int(first + rng.random_range(0..self.returned.len() + 2) as i64)
    }
}

#[test]
fn unique_ids() {
    check(ModelKind::UniqueIds, |rng| Ids::new(rng, false));
}

#[test]
fn monotone_ids() {
    check(ModelKind::MonotoneIds, |rng| Ids::new(rng, true));
}

#[derive(Clone)]
struct Leaders {
    leaders: BTreeMap<i64, Value>,
    rng: ChaCha8Rng,
}

fn node(rng: &mut ChaCha8Rng) -> Value {
    Value::Text(["n1", "n2", "n3"][rng.random_range(0..3)].into())
}

impl Object for Leaders {
    fn next_operation(&mut self, rng: &mut ChaCha8Rng, _process: i64) -> (&'static str, Value) {
        (*pick(rng, &["elected", "leader", "claim"]), Value::Nil)
    }

    fn apply(&mut self, _process: i64, _f: &str, _argument: &Value) -> Answer {
        let rng = &mut self.rng;
        let epoch = rng.random_range(0..4) as i64;
        let leader = self.leaders.entry(epoch).or_insert_with(|| node(rng)).clone();
        Answer::Ok(Value::List(vec![Value::Int(epoch), leader]))
    }

    fn accepts(&mut self, _process: i64, _f: &str, _argument: &Value, answer: Option<&Answer>) -> bool {
        let Some(Answer::Ok(Value::List(pair))) = answer else {
            return true;
        };
        match &pair[..] {
            [Value::Int(epoch), leader] => self.leaders.entry(*epoch).or_insert(leader.clone()) == leader,
            _ => true,
        }
    }

    fn returns_value(&self, _f: &str) -> bool {
        true
    }

    fn other_result(&mut self, rng: &mut ChaCha8Rng, _f: &str, _right: &Value) -> Value {
        match rng.random_range(0..8) {
            0 => Value::Nil,
            1 => Value::List(vec![Value::Nil, node(rng)]),
            _ => Value::List(vec![int(rng.random_range(0..4)), node(rng)]),
        }
    }
}

#[test]
fn leaders_per_epoch() {
    check(ModelKind::LeaderPerEpoch, |rng| {
        let leaders = BTreeMap::new();
        let rng = ChaCha8Rng::from_rng(rng);
        (Leaders { leaders, rng }, Options::default())
    });
}

#[derive(Clone)]
struct Jobs {
    ran: Vec<i64>,
    jobs: usize,
    reads: usize,
}

impl Object for Jobs {
    fn next_operation(&mut self, rng: &mut ChaCha8Rng, _process: i64) -> (&'static str, Value) {
        let job = int(rng.random_range(0..self.jobs));
        match rng.random_range(0..10) {
            n if n < self.reads => (*pick(rng, &["read", "jobs"]), Value::Nil),
            n if n < 6 => (*pick(rng, &["run", "execute"]), job),
            _ => (*pick(rng, &["ran", "done"]), job),
        }
    }

    fn apply(&mut self, _process: i64, f: &str, argument: &Value) -> Answer {
        match (f, argument) {
            ("read" | "jobs", _) => Answer::Ok(Value::List(self.ran.iter().copied().map(Value::Int).collect())),
            ("run" | "execute", Value::Int(job)) if self.ran.contains(job) => Answer::Fail(Some("already-ran")),
            ("run" | "execute", Value::Int(job)) => {
                self.ran.push(*job);
                Answer::Ok(argument.clone())
            }
            (_, Value::Int(job)) => Answer::Ok(Value::Bool(self.ran.contains(job))),
            _ => unreachable!(),
        }
    }

    fn accepts(&mut self, process: i64, f: &str, argument: &Value, answer: Option<&Answer>) -> bool {
        let expected = self.apply(process, f, argument);
        let sorted = |answer: &Answer| match answer {
            Answer::Ok(Value::List(list)) => {
                let mut list = list.clone();
                list.sort();
                Answer::Ok(Value::List(list))
            }
            other => other.clone(),
        };
        let returns_value = self.returns_value(f);
        answer.is_none_or(|answer| match (answer, &expected) {
            (Answer::Ok(_), Answer::Ok(_)) if !returns_value => true,
            (answer, expected) => sorted(answer) == sorted(expected),
        })
    }

    fn returns_value(&self, f: &str) -> bool {
        f != "run" && f != "execute"
    }

    fn is_observation(&self, _f: &str, reason: Option<&str>) -> bool {
        reason == Some("already-ran")
    }

    fn other_result(&mut self, rng: &mut ChaCha8Rng, _f: &str, right: &Value) -> Value {
        match right {
            Value::Bool(ran) => Value::Bool(!ran),
            Value::List(list) => {
                let mut list = list.clone();
                if !list.is_empty() && rng.random() {
                    list.swap_remove(rng.random_range(0..list.len()));
                }
                if rng.random() {
                    list.push(int(rng.random_range(0..self.jobs)));
                }
                Value::List(list)
            }
            other => other.clone(),
        }
    }
}

#[test]
fn jobs_that_run_once() {
    check(ModelKind::ExactlyOnce, |rng| {
        let jobs = 1 + rng.random_range(0..3);
        let reads = *pick(rng, &[0, 1, 3]);
        let ran = Vec::new();
        (Jobs { ran, jobs, reads }, Options::default())
    });
}
