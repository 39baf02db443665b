//! Tracks whether a node is the leader, and manages the node's writes to the storage. A *reign* is a period in which
//! the node believes that it is the leader.
//!
//! All protocols of this crate use this module. A protocol calls [`Leadership::begin_reign`] after an election, and
//! [`Leadership::end_reign`] when the node steps down. A leader writes to the storage **without contacting its peers**,
//! so an old leader may still write. Such late writes test whether fencing tokens protect the storage. The epoch of the
//! leader is its fencing token.
//!
//! **Base of a write.** Each write has a field `base`: the sequence number of the latest write that the leader has
//! seen. A new leader reads the storage once to initialize `base`. New requests wait in a queue until the first read is
//! complete.
//!
//! **Outcomes.** The outcome `fail` means that the operation definitely had no effect. This outcome is used for failed
//! reads, unsent requests and rejected writes. A write without a reply has the outcome `info`, because the storage may
//! still accept it.
//!
//! **Ids and jobs.** The operation `next` returns a new id, and the operation `run` runs a job. The leader writes each
//! new id and each job number to the storage. A new id is higher than all values that the leader has read or tried to
//! write.
//!
//! Before the leader runs a job, it reads the newest job number from the storage. The job may already have run, because
//! the reply to an earlier request can be lost. The job runs only if its number is higher than the newest job number.
//! This comparison is sufficient, because each node writes job numbers in increasing order.
//!
//! **Request ids** start at a random number. Otherwise, a restarted node would reuse ids, and could match a late reply
//! to the wrong request. A node therefore needs a new random seed for each restart.
#[cfg(test)]
mod tests;

use crate::Output;
use crate::storage::{StoreOp, StoreReply, StoreRequest, StoreResult};
use rand::Rng as _;
use splitbrain_core::seed::Rng;
use splitbrain_core::wire::Request;
use splitbrain_core::{
    Answer, Epoch, Name, Nanos, Op, Outcome, Reign, Role, SmallMap, Status, Token, UnsolicitedEvent,
};
use std::collections::VecDeque;

/// Maximum number of requests that can wait while a new leader first reads the storage.
const QUEUE: usize = 64;

/// Leadership state of one node: whether it leads, and its pending requests to the storage.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// Number of times that this process has become the leader.
    reigns: u64,
    current: Option<Current>,
    last_id: u64,
    timeout: Nanos,
    /// Maps request ids to the storage requests that have no reply yet.
    pending: SmallMap<u64, Pending>,
}

/// State of the current period of leadership.
#[derive(Clone, Debug)]
struct Current {
    token: Token,
    /// Newest write in the storage. `None` until the leader's first read is complete.
    newest: Option<Newest>,
    /// Highest id or job number that this leader tried to write.
    tried: u64,
    queue: VecDeque<Queued>,
}

#[derive(Clone, Copy, Debug)]
struct Newest {
    seq: u64,
    value: u64,
}

/// Request that waits until a new leader has read the storage for the first time.
#[derive(Clone, Copy, Debug)]
struct Queued {
    due: Nanos,
    request: Request,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    due: Nanos,
    purpose: Purpose,
}

/// Purpose of a request to the storage. `id` is the id of the request from the runner.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    /// First read of a new leader. The leader repeats this read until the storage replies.
    FirstRead { token: Token },
    /// Read for the operation [`Op::Read`].
    Read { id: u64 },
    /// Read of the newest job number, to check that `job` has not run yet.
    CheckJob { id: u64, token: Token, job: u64 },
    /// Write for [`Op::Write`], [`Op::Next`] or [`Op::Run`].
    Write {
        id: u64,
        token: Token,
        base: u64,
        value: u64,
        /// Whether the answer to the runner contains the written value, as for [`Op::Next`].
        returns_value: bool,
    },
}

impl Leadership {
    /// Creates the state of a node that does not lead. `timeout` is the maximum time to wait for a reply from the
    /// storage.
    pub fn new(rng: &mut Rng, timeout: Nanos) -> Leadership {
        Leadership {
            reigns: 0,
            current: None,
            last_id: u64::from(rng.next_u32()) << 20,
            timeout: timeout.max(Nanos(1)),
            pending: SmallMap::default(),
        }
    }

    /// Makes the node the leader after its election in `epoch`. With [`Epoch::NONE`], the leader has no fencing token.
    pub fn begin_reign(&mut self, now: Nanos, epoch: Epoch, out: &mut Vec<Output>) {
        let token = Token(epoch.0);
        self.reigns += 1;
        out.push(Output::from_event(UnsolicitedEvent::Elected {
            epoch,
            token: (token != Token::NONE).then_some(token),
            reign: Reign(self.reigns),
        }));
        self.current = Some(Current {
            token,
            newest: None,
            tried: 0,
            queue: VecDeque::new(),
        });
        self.send(now, Purpose::FirstRead { token }, out);
    }

    /// Ends the node's leadership. Queued requests fail. Requests that were already sent stay pending, because the
    /// storage may still accept them.
    pub fn end_reign(&mut self, why: &str, out: &mut Vec<Output>) {
        out.push(Output::from_event(UnsolicitedEvent::Deposed {
            reign: Reign(self.reigns),
            why: why.to_string(),
        }));
        self.pending
            .extract_if(|_, pending| matches!(pending.purpose, Purpose::FirstRead { .. }));
        for queued in self.current.take().into_iter().flat_map(|current| current.queue) {
            fail(out, queued.request.id, "not-leader");
        }
    }

    /// Returns whether the node leads.
    pub fn is_leader(&self) -> bool {
        self.current.is_some()
    }

    /// Returns the node's election status, which is the answer to [`Op::Observe`]. `epoch` is the current epoch of the
    /// node. `leader` is the current leader, if it is known.
    pub fn status(&self, role: Role, epoch: Epoch, leader: Option<Name>) -> Status {
        Status {
            role,
            epoch: Some(epoch),
            token: self
                .current
                .as_ref()
                .map(|current| current.token)
                .filter(|token| *token != Token::NONE),
            reign: self.current.as_ref().map(|_| Reign(self.reigns)),
            leader,
        }
    }

    /// Handles an operation on the storage. An operation that does not use the storage fails with the reason
    /// "unsupported operation".
    pub fn handle_request(&mut self, now: Nanos, request: Request, out: &mut Vec<Output>) {
        let Request { id, op } = request;
        match op {
            Op::Read => return self.send(now, Purpose::Read { id }, out),
            Op::Write { .. } | Op::Next | Op::Run { .. } => {}
            _ => return fail(out, id, &format!("unsupported operation: {}", op.name())),
        }
        let due = now + self.timeout;
        match &mut self.current {
            None => fail(out, id, "not-leader"),
            Some(Current { newest: Some(_), .. }) => self.start(now, request, out),
            Some(current) if current.queue.len() >= QUEUE => fail(out, id, "busy"),
            Some(current) => current.queue.push_back(Queued { due, request }),
        }
    }

    /// Starts an operation that writes to the storage: a write, a new id or a job. The leader's first read must be
    /// complete.
    fn start(&mut self, now: Nanos, Request { id, op }: Request, out: &mut Vec<Output>) {
        let Some(Current {
            token,
            newest: Some(newest),
            tried,
            ..
        }) = &mut self.current
        else {
            return fail(out, id, "not-leader");
        };
        let token = *token;
        let (value, returns_value) = match op {
            Op::Write { value } => (value, false),
            Op::Run { job } => return self.send(now, Purpose::CheckJob { id, token, job }, out),
            _ => {
                *tried = newest.value.max(*tried) + 1;
                (*tried, true)
            }
        };
        let base = newest.seq;
        let write = Purpose::Write {
            id,
            token,
            base,
            value,
            returns_value,
        };
        self.send(now, write, out);
    }

    /// Runs `job` if it has not run yet. `checked` is the fencing token with which the leader read the newest job
    /// number. If the node no longer leads with this token, the job fails.
    fn run_job(&mut self, now: Nanos, id: u64, checked: Token, job: u64, out: &mut Vec<Output>) {
        let Some(Current {
            token,
            newest: Some(newest),
            tried,
            ..
        }) = self.current.as_mut().filter(|current| current.token == checked)
        else {
            return fail(out, id, "not-leader");
        };
        if newest.value >= job {
            return fail(out, id, "already-ran");
        }
        if *tried > job {
            return fail(out, id, "overtaken by a later job");
        }
        *tried = job;
        let write = Purpose::Write {
            id,
            token: *token,
            base: newest.seq,
            value: job,
            returns_value: false,
        };
        self.send(now, write, out);
    }

    fn send(&mut self, now: Nanos, purpose: Purpose, out: &mut Vec<Output>) {
        self.last_id += 1;
        let id = self.last_id;
        let due = now + self.timeout;
        let what = match purpose {
            Purpose::FirstRead { token } | Purpose::CheckJob { token, .. } => {
                StoreOp::ReadNewest { token: Some(token) }
            }
            Purpose::Read { .. } => StoreOp::ReadNewest { token: None },
            Purpose::Write { token, base, value, .. } => StoreOp::Write { token, base, value },
        };
        self.pending.insert(id, Pending { due, purpose });
        out.push(Output::StoreRequest(StoreRequest { id, operation: what }));
    }

    /// Handles a reply from the storage. Ignores a reply that does not belong to a pending request.
    pub fn handle_reply(&mut self, now: Nanos, StoreReply { id, result }: StoreReply, out: &mut Vec<Output>) {
        let Some(Pending { purpose, .. }) = self.pending.get(&id).copied() else {
            return;
        };
        if let StoreResult::NewestWrite { seq, value } = result {
            self.update_newest(seq, value.unwrap_or(0));
        }
        match (purpose, result) {
            (
                Purpose::Write {
                    id,
                    token,
                    value,
                    returns_value,
                    ..
                },
                StoreResult::Accepted { seq },
            ) => {
                self.update_newest(seq, value);
                let answer = match returns_value {
                    true => Answer::Value(Some(value)),
                    false => Answer::Written { token, seq },
                };
                out.push(Output::from_outcome(id, Outcome::Ok(answer)));
            }
            (Purpose::Write { id, .. }, StoreResult::Rejected { .. }) => fail(out, id, "stale-token"),
            (Purpose::Read { id }, StoreResult::NewestWrite { value, .. }) => {
                out.push(Output::from_outcome(id, Outcome::Ok(Answer::Value(value))));
            }
            (Purpose::CheckJob { id, token, job }, StoreResult::NewestWrite { .. }) => {
                self.run_job(now, id, token, job, out)
            }
            (Purpose::FirstRead { .. }, StoreResult::NewestWrite { seq, value }) => {
                self.start_queued(now, seq, value.unwrap_or(0), out);
            }
            _ => return,
        }
        self.pending.remove(&id);
    }

    fn update_newest(&mut self, seq: u64, value: u64) {
        if let Some(newest) = self.current.as_mut().and_then(|current| current.newest.as_mut())
            && seq > newest.seq
        {
            *newest = Newest { seq, value };
        }
    }

    fn start_queued(&mut self, now: Nanos, seq: u64, value: u64, out: &mut Vec<Output>) {
        let Some(current) = &mut self.current else { return };
        current.newest = Some(Newest { seq, value });
        for queued in std::mem::take(&mut current.queue) {
            self.start(now, queued.request, out);
        }
    }

    /// Completes all requests that have timed out. If the leader's first read has timed out, it is repeated.
    pub fn expire_requests(&mut self, now: Nanos, out: &mut Vec<Output>) {
        const WHY: &str = "storage timed out";
        for (_, Pending { purpose, .. }) in self.pending.extract_if(|_, pending| pending.due <= now) {
            match purpose {
                Purpose::FirstRead { .. } => self.send(now, purpose, out),
                Purpose::Read { id } | Purpose::CheckJob { id, .. } => fail(out, id, WHY),
                Purpose::Write { id, .. } => out.push(Output::from_outcome(id, Outcome::Info(WHY.to_string()))),
            }
        }
        let Some(current) = &mut self.current else { return };
        // The queue is sorted by timeout.
        let late = current.queue.iter().take_while(|queued| queued.due <= now).count();
        for queued in current.queue.drain(..late) {
            fail(out, queued.request.id, WHY);
        }
    }

    /// Returns the time at which the protocol must call [`Leadership::expire_requests`]. Returns [`Nanos::MAX`] if no
    /// request is pending.
    #[inline]
    pub fn next_request_deadline(&self) -> Nanos {
        let pending = self.pending.values().map(|pending| pending.due);
        let queued = self.current.iter().filter_map(|current| current.queue.front());
        let queued = queued.map(|queued| queued.due);
        pending.chain(queued).min().unwrap_or(Nanos::MAX)
    }
}

fn fail(out: &mut Vec<Output>, id: u64, why: &str) {
    out.push(Output::from_outcome(id, Outcome::Fail(why.to_string())));
}
