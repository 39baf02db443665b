//! Test protocol that reports all its inputs, and a simulator that runs this protocol.
use splitbrain_core::op::Role;
use splitbrain_core::wire::{CandidateLine, Request};
use splitbrain_core::{
    Action, Answer, HostRole, HostSpec, Link, Name, Nanos, Op, Outcome, Proof, Status, Token, UnsolicitedEvent, World,
    WorldEvent,
};
use splitbrain_protocols::storage::{StoreOp, StoreReply, StoreRequest, StoreResult};
use splitbrain_protocols::{Input, Output, Protocol};
use splitbrain_sim::{SimConfig, SimWorld};
use std::collections::BTreeMap;

pub const MS: u64 = 1_000_000;

pub fn name(s: &str) -> Name {
    s.parse().unwrap()
}

pub fn link(s: &str) -> Link {
    let (src, dst) = s.split_once('>').unwrap();
    Link {
        src: name(src),
        dst: name(dst),
    }
}

pub fn hosts(members: usize) -> Vec<HostSpec> {
    let member = |n| HostSpec {
        name: Name::from_prefix_and_number("n", n),
        role: HostRole::Member,
        accepts_operations: true,
    };
    let storage = HostSpec {
        name: name("storage"),
        role: HostRole::Storage,
        accepts_operations: false,
    };
    (1..=members).map(member).chain([storage]).collect()
}

/// Test protocol that sends a numbered heartbeat to all peers every 50 ms. The protocol reports each input in an
/// `Applied` event. The field `term` of the event contains the kind of input, for example [`RECEIVED`].
pub struct Heartbeats {
    peers: Vec<Name>,
    heartbeats: u64,
    next: Nanos,
    records: u64,
    incarnation: u32,
}

/// The protocol received a heartbeat. For a heartbeat from n2, `term` is 102 (100 + 2).
pub const RECEIVED: u64 = 100;
/// The protocol received a corrupt heartbeat. For a corrupt heartbeat from n2, `term` is 202 (200 + 2).
pub const CORRUPT: u64 = 200;
/// The protocol started. The field `index` of the event contains the number of records on disk.
pub const RECOVERED: u64 = 300;
/// The protocol received a reply of the storage server. The field `digest` of the event is 1 if the server accepted the
/// write.
pub const STORE: u64 = 400;

fn number(name: Name) -> u64 {
    name.as_str()[1..].parse().unwrap()
}

fn applied(index: u64, term: u64, digest: u64) -> Output {
    Output::from_event(UnsolicitedEvent::Applied { index, term, digest })
}

impl Heartbeats {
    fn request(&mut self, now: Nanos, Request { id, op }: Request) -> Vec<Output> {
        let answer = |answer| {
            let outcome = Outcome::Ok(answer);
            Output::WriteToStdout(CandidateLine::Answer { id, outcome })
        };
        match op {
            // The records must be durable before the protocol sends the answer.
            Op::Set { value } => vec![
                Output::Persist(value.to_le_bytes().to_vec()),
                Output::Persist(value.to_le_bytes().to_vec()),
                answer(Answer::Done),
            ],
            Op::Next | Op::Run { .. } | Op::Acquire | Op::Release => panic!("no test uses this operation"),
            Op::Cas { .. } => vec![Output::Compact(vec![vec![9]]), answer(Answer::Done)],
            Op::Write { value } => {
                // The fencing token is equal to the written value, so that a test can select the token.
                let what = StoreOp::Write {
                    token: Token(value),
                    base: 0,
                    value,
                };
                vec![
                    Output::StoreRequest(StoreRequest { id, operation: what }),
                    answer(Answer::Done),
                ]
            }
            // The operation `Campaign` postpones the next heartbeat.
            Op::Campaign => {
                self.next = now + Nanos::millis(50);
                vec![answer(Answer::Done)]
            }
            // The protocol answers twice, to test that the simulator reports the second answer as an error.
            Op::Resign => vec![answer(Answer::Done), answer(Answer::Done)],
            _ => vec![answer(Answer::Status(Status {
                role: Role::Follower,
                epoch: None,
                token: None,
                reign: None,
                leader: None,
            }))],
        }
    }
}

impl Protocol for Heartbeats {
    fn step(&mut self, now: Nanos, input: Input, out: &mut Vec<Output>) {
        *out = match input {
            Input::Start => {
                self.next = now + Nanos::millis(50);
                vec![
                    Output::from_event(UnsolicitedEvent::Ready),
                    applied(self.records, RECOVERED, u64::from(self.incarnation)),
                ]
            }
            Input::Tick => {
                assert!(now >= self.next, "early tick");
                self.next = now + Nanos::millis(50);
                self.heartbeats += 1;
                let bytes = [self.heartbeats.to_le_bytes(), (!self.heartbeats).to_le_bytes()].concat();
                let send = |&to| Output::Send {
                    to,
                    bytes: bytes.clone(),
                };
                self.peers.iter().map(send).collect()
            }
            Input::Message { from, bytes } => {
                let beat = u64::from_le_bytes(bytes[..8].try_into().unwrap());
                let check = u64::from_le_bytes(bytes[8..].try_into().unwrap());
                let what = if beat == !check { RECEIVED } else { CORRUPT };
                vec![applied(beat, what + number(from), now.0)]
            }
            Input::Request(request) => self.request(now, request),
            Input::StoreReply(StoreReply { id, result }) => {
                let accepted = matches!(result, StoreResult::Accepted { .. });
                vec![applied(id, STORE, u64::from(accepted))]
            }
        }
    }

    fn deadline(&self) -> Nanos {
        self.next
    }
}

/// Simulator with a list of all its events.
pub struct TestWorld {
    pub sim: SimWorld,
    pub log: Vec<(Nanos, WorldEvent)>,
    ids: u64,
}

impl TestWorld {
    pub fn new(config: SimConfig) -> TestWorld {
        let members: Vec<Name> = config
            .hosts
            .iter()
            .map(|h| h.name)
            .filter(|n| *n != name("storage"))
            .collect();
        let build = move |host: Name, records: &[Vec<u8>], incarnation: u32, _| {
            if host == name("n9") {
                return Err("unknown host".to_string());
            }
            let toy = Heartbeats {
                peers: members.iter().copied().filter(|peer| *peer != host).collect(),
                heartbeats: 0,
                next: Nanos::MAX,
                records: records.len() as u64,
                incarnation,
            };
            Ok(Box::new(toy) as Box<dyn Protocol>)
        };
        TestWorld {
            sim: SimWorld::new(config, Box::new(build)),
            log: Vec::new(),
            ids: 0,
        }
    }

    /// Creates a simulator with three members and a storage server, and runs it until all hosts are ready.
    pub fn ready(seed: u64) -> TestWorld {
        let mut world = TestWorld::new(SimConfig::new(seed, hosts(3)));
        world.run(Nanos::millis(100));
        world
    }

    /// Runs the simulator for the duration `span`.
    pub fn run(&mut self, span: Nanos) {
        let until = self.sim.now() + span;
        while let Some(event) = self.sim.poll(until) {
            self.log.push(event);
        }
        assert_eq!(self.sim.now(), until);
    }

    /// Executes an action and waits for its result.
    pub fn act(&mut self, action: Action) -> Result<Vec<Proof>, String> {
        self.ids += 1;
        self.sim.start_action(self.ids, &action);
        loop {
            let (at, event) = self.sim.poll(Nanos::MAX).unwrap();
            self.log.push((at, event.clone()));
            match event {
                WorldEvent::ActionCompleted { id, result } if id == self.ids => return result,
                _ => {}
            }
        }
    }

    /// Sends a request without waiting for the answer. Returns the id of the request.
    pub fn submit(&mut self, host: &str, op: Op) -> u64 {
        self.ids += 1;
        self.sim.submit_operation(self.ids, name(host), op);
        self.ids
    }

    pub fn completed(&self, wanted: u64) -> Option<&Outcome> {
        self.log.iter().find_map(|(_, event)| match event {
            WorldEvent::Completed { id, outcome } if *id == wanted => Some(outcome),
            _ => None,
        })
    }

    /// Returns time, index and digest of all `Applied` events of `host` with the term `wanted`. The first `from` events
    /// of the run are ignored.
    pub fn applied(&self, from: usize, host: &str, wanted: u64) -> Vec<(Nanos, u64, u64)> {
        let of = |(at, event): &(Nanos, WorldEvent)| match *event {
            WorldEvent::EventReported {
                host: by,
                what: UnsolicitedEvent::Applied { index, term, digest },
            } if by == name(host) && term == wanted => Some((*at, index, digest)),
            _ => None,
        };
        self.log[from..].iter().filter_map(of).collect()
    }

    /// Returns the number of heartbeats that arrived on each link. The first `from` events of the run are ignored.
    pub fn received(&self, from: usize) -> BTreeMap<String, usize> {
        let mut received = BTreeMap::new();
        for (src, dst) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
            let count = self.applied(from, &format!("n{dst}"), RECEIVED + src).len();
            received.insert(format!("n{src}>n{dst}"), count);
        }
        received
    }
}
