//! Tests of a member's answers, messages and log records.
use super::*;
use crate::raft::Tuning;
use crate::raft::message::{AppendResult, Body};
use crate::storage::{StoreReply, StoreRequest, StoreResult};
use splitbrain_core::{Name, seed};

/// The member under test with its disk, and the outputs that the test has not checked yet.
struct Bench {
    member: Member,
    now: Nanos,
    disk: Vec<Vec<u8>>,
    emitted: Vec<String>,
    messages: Vec<(Name, Message)>,
    store: Vec<StoreRequest>,
}

fn name(n: usize) -> Name {
    Name::from_prefix_and_number("n", n)
}

fn config(members: usize) -> Config {
    Config {
        generation: 0,
        name: name(1),
        members: (1..=members).map(name).collect(),
        tuning: Tuning {
            snapshot_every: 4,
            ..Tuning::default()
        },
        mutant: None,
    }
}

impl Bench {
    fn new(config: Config, disk: Vec<Vec<u8>>) -> Bench {
        let member = Member::new(config, &disk, seed::rng_for_label(1, "n1")).expect("valid records");
        let mut bench = Bench {
            member,
            now: Nanos::ZERO,
            disk,
            emitted: Vec::new(),
            messages: Vec::new(),
            store: Vec::new(),
        };
        bench.step(Input::Start);
        assert_eq!(bench.emitted(), [r#"{"event":"ready"}"#]);
        bench
    }

    /// Creates a cluster of one member, which is the leader.
    fn leader() -> Bench {
        let mut bench = Bench::new(config(1), Vec::new());
        bench.tick();
        assert_eq!(bench.emitted()[0], ELECTED);
        bench
    }

    /// Creates a leader in a cluster of three members. The leader was elected with the vote of n2.
    fn leader_of_three(tuning: Tuning) -> Bench {
        let mut bench = Bench::new(Config { tuning, ..config(3) }, Vec::new());
        bench.tick();
        bench.receive(2, 1, Body::PreVoteReply { granted: true });
        bench.receive(2, 1, Body::VoteReply { granted: true });
        assert_eq!(bench.emitted(), [ELECTED]);
        bench
    }

    fn step(&mut self, input: Input) {
        let mut outputs = Vec::new();
        self.member.step(self.now, input, &mut outputs);
        for output in outputs {
            match output {
                Output::Persist(record) => self.disk.push(record),
                Output::Compact(records) => self.disk = records,
                Output::Send { to, bytes } => self.messages.push((to, codec::decode(&bytes).expect("a message"))),
                Output::StoreRequest(request) => self.store.push(request),
                Output::WriteToStdout(line) => self.emitted.push(line.to_json()),
            }
        }
    }

    /// Advances the time to the next deadline, and sends a tick to the member.
    fn tick(&mut self) {
        assert!(self.member.deadline() > self.now, "the deadline is in the past");
        self.now = self.member.deadline();
        self.step(Input::Tick);
    }

    fn request(&mut self, id: u64, op: Op) {
        self.step(Input::Request(Request { id, op }));
    }

    fn receive(&mut self, from: usize, term: u64, body: Body) {
        let bytes = codec::encode(&Message { term, body });
        let from = name(from);
        self.step(Input::Message { from, bytes });
    }

    /// Returns the output lines since the last call.
    fn emitted(&mut self) -> Vec<String> {
        std::mem::take(&mut self.emitted)
    }

    #[track_caller]
    fn check(&mut self, id: u64, op: Op, answer: &str) {
        self.request(id, op);
        let emitted = self.emitted();
        let last = emitted.last().expect("an answer");
        assert_eq!(*last, format!(r#"{{"id":{id},{answer}}}"#));
    }
}

const ELECTED: &str = r#"{"event":"elected","epoch":1,"token":1,"reign":1}"#;
const DEPOSED: &str = r#"{"event":"deposed","reign":1,"why":"saw a higher term"}"#;

#[test]
fn a_member_reports_its_status() {
    let mut bench = Bench::new(config(1), Vec::new());
    bench.check(1, Op::Observe, r#""ok":{"role":"follower","epoch":0}"#);
    let status = r#""ok":{"role":"leader","epoch":1,"token":1,"reign":1,"leader":"n1"}"#;
    bench.tick();
    bench.check(2, Op::Observe, status);
}

#[test]
fn a_leader_writes_to_the_storage() {
    let mut bench = Bench::leader();
    let id = bench.store.remove(0).id;
    let result = StoreResult::NewestWrite { seq: 0, value: None };
    bench.step(Input::StoreReply(StoreReply { id, result }));
    bench.request(1, Op::Write { value: 30 });
    let id = bench.store.remove(0).id;
    let result = StoreResult::Accepted { seq: 1 };
    bench.step(Input::StoreReply(StoreReply { id, result }));
    assert_eq!(bench.emitted(), [r#"{"id":1,"ok":{"token":1,"seq":1}}"#]);
}

#[test]
fn the_register_is_set_compared_and_read() {
    let mut bench = Bench::leader();
    bench.check(1, Op::Get, r#""ok":{"value":null}"#);
    bench.check(2, Op::Set { value: 5 }, r#""ok":{}"#);
    bench.check(3, Op::Cas { from: Some(4), to: 6 }, r#""fail":{"reason":"mismatch"}"#);
    bench.check(4, Op::Cas { from: Some(5), to: 7 }, r#""ok":{}"#);
    bench.check(5, Op::Get, r#""ok":{"value":7}"#);
    bench.check(6, Op::Resign, r#""fail":{"reason":"no follower answers"}"#);
    bench.check(7, Op::Campaign, r#""ok":{}"#);
}

#[test]
fn a_follower_rejects_the_operations_of_a_leader() {
    let mut bench = Bench::new(config(3), Vec::new());
    let ops = [
        Op::Write { value: 1 },
        Op::Set { value: 1 },
        Op::Cas { from: None, to: 1 },
        Op::Get,
        Op::Resign,
        Op::Next,
        Op::Run { job: 1 },
    ];
    for (op, id) in ops.into_iter().zip(1..) {
        bench.check(id, op, r#""fail":{"reason":"not-leader"}"#);
    }
    bench.check(9, Op::Campaign, r#""ok":{}"#);
    bench.check(10, Op::Observe, r#""ok":{"role":"candidate","epoch":0}"#);
    assert!(bench.store.is_empty());
}

#[test]
fn pending_operations_end_with_the_reign() {
    let mut bench = Bench::leader_of_three(Tuning::default());
    bench.request(2, Op::Set { value: 20 });
    bench.request(3, Op::Get);
    bench.receive(3, 4, Body::VoteReply { granted: false });
    let set = r#"{"id":2,"info":{"reason":"deposed"}}"#;
    let get = r#"{"id":3,"fail":{"reason":"deposed"}}"#;
    assert_eq!(bench.emitted(), [DEPOSED, set, get]);
    bench.check(4, Op::Observe, r#""ok":{"role":"follower","epoch":4}"#);
}

#[test]
fn without_a_quorum_writes_are_unknown_and_reads_fail() {
    let tuning = Tuning {
        check_quorum: false,
        ..Tuning::default()
    };
    let mut bench = Bench::leader_of_three(tuning);
    bench.request(1, Op::Set { value: 20 });
    bench.request(2, Op::Get);
    let end = bench.now + Nanos::secs(5);
    while bench.member.deadline() <= end {
        bench.tick();
    }
    let set = r#"{"id":1,"info":{"reason":"timed out"}}"#;
    let get = r#"{"id":2,"fail":{"reason":"timed out"}}"#;
    assert_eq!(bench.emitted(), [set, get]);
    bench.receive(3, 4, Body::VoteReply { granted: false });
    assert_eq!(bench.emitted(), [DEPOSED], "each request has one answer");
}

#[test]
fn a_restarted_member_recovers_term_vote_and_log() {
    let mut bench = Bench::leader();
    for id in 0..11 {
        bench.check(id, Op::Set { value: id }, r#""ok":{}"#);
    }
    let old = &bench.member.raft;
    let restarted = Bench::new(config(1), bench.disk.clone());
    let new = &restarted.member.raft;
    assert!(new.log().snapshot().index > 0);
    assert_eq!(
        (new.term(), new.voted_for(), new.log()),
        (old.term(), old.voted_for(), old.log())
    );
}

#[test]
fn the_error_of_a_corrupt_record_contains_its_number() {
    let mut bench = Bench::leader();
    bench.disk[1][0] ^= 4;
    let error = Member::new(config(1), &bench.disk, seed::rng_for_label(1, "n1")).expect_err("a corrupt record");
    assert_eq!(error, "read record 2: checksum does not match");
}

#[test]
fn a_corrupt_message_is_ignored() {
    let mut bench = Bench::new(config(3), Vec::new());
    let body = Body::RequestVote {
        last_index: 0,
        last_term: 0,
        transfer: false,
    };
    let good = codec::encode(&Message { term: 1, body });
    let from = name(2);
    for i in 0..good.len() * 8 {
        let mut bytes = good.clone();
        bytes[i / 8] ^= 1 << (i % 8);
        bench.step(Input::Message { from, bytes });
    }
    assert!(bench.messages.is_empty() && bench.disk.is_empty());
    bench.step(Input::Message { from, bytes: good });
    assert_eq!((bench.messages.len(), bench.disk.len()), (1, 1));
}

#[test]
fn a_resignation_completes_when_another_member_campaigns() {
    let mut bench = Bench::leader_of_three(Tuning::default());
    let result = AppendResult::Matched(1);
    bench.receive(2, 1, Body::AppendReply { round: 1, result });
    bench.messages.clear();
    bench.emitted();
    bench.request(1, Op::Resign);
    assert!(bench.emitted().is_empty());
    let (to, message) = &bench.messages[0];
    assert_eq!((*to, &message.body), (name(2), &Body::TimeoutNow));
    let body = Body::RequestVote {
        last_index: 1,
        last_term: 1,
        transfer: true,
    };
    bench.receive(2, 2, body);
    assert_eq!(bench.emitted(), [DEPOSED, r#"{"id":1,"ok":{}}"#]);
}
