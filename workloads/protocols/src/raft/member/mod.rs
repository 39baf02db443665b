//! A Raft member that implements the trait [`Protocol`].
//!
//! [`Raft`] elects the leader and replicates one register. This module connects [`Raft`] to the disk, the runner's
//! requests and [`Leadership`].
//!
//! `set` and `cas` requests become entries of the Raft log, and `get` requests use ReadIndex.
#[cfg(test)]
mod tests;

use crate::codec;
use crate::leadership::Leadership;
use crate::raft::log::Command;
use crate::raft::message::{Message, PersistentState, WalRecord};
use crate::raft::{Config, Effect, Event, Mutant, Raft, RequestOutcome};
use crate::register::Membership;
use crate::{Input, Output, Protocol};
use splitbrain_core::seed::Rng;
use splitbrain_core::wire::Request;
use splitbrain_core::{Answer, Epoch, Nanos, Op, Outcome, SmallMap, UnsolicitedEvent};

/// Maximum time that an operation on the register waits for a quorum.
const REGISTER_TIMEOUT: Nanos = Nanos::secs(5);

/// A member of a Raft cluster. Each member is a server and a candidate in one process.
#[derive(Debug)]
pub struct Member {
    raft: Raft,
    leadership: Leadership,
    /// Maps request ids to the requests that wait for a result from Raft.
    pending: SmallMap<u64, Pending>,
    buffers: codec::BufferPool,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    due: Nanos,
    /// Whether the request changes nothing. If so, a timeout has the outcome `fail` instead of `info`.
    is_read_only: bool,
}

impl Member {
    /// Creates a member. `records` contains all records of the member's log on disk.
    ///
    /// # Errors
    /// Returns an error if a record is corrupt or contradicts an earlier record.
    pub fn new(config: Config, records: &[Vec<u8>], mut rng: Rng) -> Result<Member, String> {
        if config.mutant == Some(Mutant::FailRestart) && !records.is_empty() {
            return Err("read raft record 1: planted bug".to_string());
        }
        let durable = PersistentState::recover(codec::decode_records::<WalRecord>(records)?)?;
        Ok(Member {
            leadership: Leadership::new(&mut rng, config.tuning.store_timeout),
            raft: Raft::new(config, durable, rng),
            pending: SmallMap::default(),
            buffers: Default::default(),
        })
    }

    fn handle(&mut self, now: Nanos, event: Event, out: &mut Vec<Output>) {
        // A leader usually sends the same message to all followers.
        let mut previous = None;
        for effect in self.raft.step(now, event) {
            match effect {
                Effect::Persist(record) => out.push(Output::Persist(codec::encode(&record))),
                Effect::Compact(records) => out.push(Output::Compact(records.iter().map(codec::encode).collect())),
                Effect::Send { to, message } => {
                    let bytes = match out.last() {
                        Some(Output::Send { bytes, .. }) if previous.as_ref() == Some(&message) => {
                            self.buffers.copy(bytes)
                        }
                        _ => self.buffers.encode(&*previous.insert(message)),
                    };
                    out.push(Output::Send { to, bytes });
                }
                Effect::Elected { term } => self.leadership.begin_reign(now, Epoch(term), out),
                Effect::Deposed { why, .. } => self.leadership.end_reign(why, out),
                Effect::Applied { index, term, digest } => {
                    out.push(Output::from_event(UnsolicitedEvent::Applied { index, term, digest }));
                }
                Effect::Completed { id, result } => {
                    // If the request has timed out, it was already answered.
                    if self.pending.remove(&id).is_some() {
                        out.push(Output::from_outcome(id, outcome(result)));
                    }
                }
            }
        }
    }

    fn request(&mut self, now: Nanos, request: Request, out: &mut Vec<Output>) {
        let Request { id, op } = request;
        match op {
            Op::Observe => {
                let role = self.raft.role();
                let epoch = Epoch(self.raft.term());
                let status = self.leadership.status(role, epoch, self.raft.leader());
                out.push(Output::from_outcome(id, Outcome::Ok(Answer::Status(status))));
            }
            Op::Campaign => {
                self.handle(now, Event::Campaign, out);
                out.push(Output::from_outcome(id, Outcome::Ok(Answer::Done)));
            }
            Op::Digest => {
                out.push(Output::from_event(
                    self.raft.applied_state().to_digest_event(self.raft.name),
                ));
                out.push(Output::from_outcome(id, Outcome::Ok(Answer::Done)));
            }
            Op::Resign => self.submit(now, Event::Transfer { id }, id, false, out),
            Op::Get => self.submit(now, Event::Read { id }, id, true, out),
            Op::Set { value } => {
                let command = Command::Set(value);
                self.submit(now, Event::Propose { id, command }, id, false, out);
            }
            Op::Cas { from, to } => {
                let command = Command::Cas { from, to };
                self.submit(now, Event::Propose { id, command }, id, false, out);
            }
            Op::Reconfigure {
                server,
                is_member,
                change,
            } => {
                let removed = (!is_member).then_some(server);
                let command = Command::Configure(Membership { change, removed });
                self.submit(now, Event::Propose { id, command }, id, false, out);
            }
            _ => self.leadership.handle_request(now, request, out),
        }
    }

    fn submit(&mut self, now: Nanos, event: Event, id: u64, is_read_only: bool, out: &mut Vec<Output>) {
        let due = now + REGISTER_TIMEOUT;
        self.pending.insert(id, Pending { due, is_read_only });
        self.handle(now, event, out);
    }

    fn expire(&mut self, now: Nanos, out: &mut Vec<Output>) {
        self.leadership.expire_requests(now, out);
        for (id, Pending { is_read_only, .. }) in self.pending.extract_if(|_, pending| pending.due <= now) {
            let why = "timed out".to_string();
            let outcome = if is_read_only {
                Outcome::Fail(why)
            } else {
                Outcome::Info(why)
            };
            out.push(Output::from_outcome(id, outcome));
        }
    }
}

impl Protocol for Member {
    fn step(&mut self, now: Nanos, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Start => {
                out.push(Output::from_event(UnsolicitedEvent::Ready));
                self.handle(now, Event::Start, out);
            }
            Input::Tick => {
                self.handle(now, Event::Tick, out);
                self.expire(now, out);
            }
            Input::Message { from, bytes } => {
                // The member ignores corrupt messages.
                if let Ok(message) = self.buffers.decode::<Message>(bytes) {
                    self.handle(now, Event::Message { from, message }, out);
                }
            }
            Input::Request(request) => self.request(now, request, out),
            Input::StoreReply(reply) => self.leadership.handle_reply(now, reply, out),
        }
    }

    fn deadline(&self) -> Nanos {
        let pending = self.pending.values().map(|pending| pending.due).min();
        let pending = pending.unwrap_or(Nanos::MAX);
        self.raft
            .next_tick_deadline()
            .min(self.leadership.next_request_deadline())
            .min(pending)
    }
}

fn outcome(result: RequestOutcome) -> Outcome {
    match result {
        RequestOutcome::Applied => Outcome::Ok(Answer::Done),
        RequestOutcome::Value { value, .. } => Outcome::Ok(Answer::Value(value)),
        RequestOutcome::Mismatch => Outcome::Fail("mismatch".into()),
        RequestOutcome::Refused(why) => Outcome::Fail(why.into()),
        RequestOutcome::Unknown(why) => Outcome::Info(why.into()),
    }
}
