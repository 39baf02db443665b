//! A candidate that acquires and renews the lease.
//!
//! If the server does not confirm a renewal in time, the candidate steps down but continues to send `Renew`. If the
//! lease still exists on the server, the candidate leads again with the same token.
use super::{Message, Mutant, Settings};
use crate::election::{Algorithm, Context, NodeId};
use rand::RngExt;
use splitbrain_core::{Nanos, UnsolicitedEvent};

/// Number of `Acquire` or `Renew` requests that a candidate sends per lease duration (TTL).
const REQUESTS_PER_TTL: u64 = 4;

pub(super) struct Candidate {
    settings: Settings,
    mutant: Option<Mutant>,
    server: NodeId,
    owner: u32,
    /// Highest token that this process has received.
    token: u64,
    /// Time at which the last successful request was sent. `None` if the lease with `token` no longer exists.
    renewed: Option<Nanos>,
    step_down_at: Nanos,
    next_request: Nanos,
}

impl Candidate {
    pub fn new(settings: Settings, mutant: Option<Mutant>, server: NodeId, cx: &mut Context) -> Candidate {
        Candidate {
            settings,
            mutant,
            server,
            owner: cx.rng.random(),
            token: 0,
            renewed: None,
            step_down_at: Nanos::MAX,
            next_request: Nanos::MAX,
        }
    }

    fn step_down(&mut self, cx: &mut Context, why: &str) {
        self.step_down_at = Nanos::MAX;
        cx.step_down(why);
    }

    fn receive_grant(&mut self, cx: &mut Context, token: u64, sent: Nanos) {
        if token > self.token {
            self.step_down(cx, "the server granted a new lease");
        } else if token < self.token || self.renewed.is_none_or(|renewed| sent < renewed) {
            return;
        }
        self.token = token;
        self.renewed = Some(sent);
        cx.emit_event(UnsolicitedEvent::Renewed {
            ttl_ms: millis(self.settings.ttl),
        });
        let duration = self.settings.ttl - self.settings.drift;
        let end = match self.mutant {
            Some(Mutant::HoldForever) => Nanos::MAX,
            Some(Mutant::CountFromReply) => cx.now + duration,
            _ => sent + duration,
        };
        if cx.now < end {
            self.step_down_at = end;
            cx.become_leader(token);
        }
    }
}

fn millis(time: Nanos) -> u64 {
    time.0 / Nanos::millis(1).0
}

impl Algorithm for Candidate {
    type Message = Message;

    fn start(&mut self, cx: &mut Context) {
        self.next_request = cx.random_deadline(Nanos(self.settings.ttl.0 / REQUESTS_PER_TTL / 2));
    }

    fn campaign(&mut self, cx: &mut Context) {
        let owner = self.owner;
        let token = self.token;
        let duration = self.settings.ttl;
        let sent = cx.now;
        self.next_request = sent + Nanos(duration.0 / REQUESTS_PER_TTL);
        let request = match self.renewed {
            Some(_) => Message::Renew { owner, token, sent },
            None => Message::Acquire { owner, duration, sent },
        };
        cx.send([self.server], &request);
    }

    fn receive(&mut self, cx: &mut Context, _: NodeId, message: Message) {
        match message {
            Message::Granted { owner, token, sent } if owner == self.owner => self.receive_grant(cx, token, sent),
            Message::Expired { token } if token == self.token => {
                self.step_down(cx, "the lease no longer exists");
                if let Some(renewed) = self.renewed.take() {
                    cx.emit_event(UnsolicitedEvent::Expired {
                        age_ms: millis(cx.now - renewed),
                    });
                }
            }
            _ => {}
        }
    }

    fn tick(&mut self, cx: &mut Context) {
        if cx.now >= self.step_down_at {
            self.step_down(cx, "the lease was not renewed in time");
        }
        if cx.now >= self.next_request {
            self.campaign(cx);
        }
    }

    fn deadline(&self) -> Nanos {
        self.step_down_at.min(self.next_request)
    }

    fn epoch_and_leader(&self) -> (u64, Option<NodeId>) {
        (self.token, None)
    }
}
