//! Tests of [`Leadership`].
use super::*;
use splitbrain_core::seed;

/// The leader under test, and its outputs that the test has not checked yet.
struct Bench {
    leadership: Leadership,
    now: Nanos,
    emitted: Vec<String>,
    sent: Vec<StoreRequest>,
}

impl Bench {
    /// Creates a leader whose first read has no reply yet.
    fn elected() -> Bench {
        let mut bench = Bench {
            leadership: Leadership::new(&mut seed::rng_for_label(1, "n1"), Nanos::secs(1)),
            now: Nanos::ZERO,
            emitted: Vec::new(),
            sent: Vec::new(),
        };
        bench.call(|leadership, now, out| leadership.begin_reign(now, Epoch(1), out));
        assert_eq!(
            bench.emitted(),
            [r#"{"event":"elected","epoch":1,"token":1,"reign":1}"#]
        );
        bench
    }

    /// Creates a leader whose first read returned the value 7 with the sequence number `seq`.
    fn leader(seq: u64) -> Bench {
        let mut bench = Bench::elected();
        let id = bench.sent().id;
        bench.reply(id, last(seq, Some(7)));
        bench
    }

    fn call(&mut self, f: impl FnOnce(&mut Leadership, Nanos, &mut Vec<Output>)) {
        let mut out = Vec::new();
        f(&mut self.leadership, self.now, &mut out);
        for output in out {
            match output {
                Output::StoreRequest(request) => self.sent.push(request),
                Output::WriteToStdout(line) => self.emitted.push(line.to_json()),
                other => panic!("{other:?}"),
            }
        }
    }

    fn request(&mut self, id: u64, op: Op) {
        self.call(|leadership, now, out| leadership.handle_request(now, Request { id, op }, out));
    }

    fn reply(&mut self, id: u64, result: StoreResult) {
        self.call(|leadership, now, out| leadership.handle_reply(now, StoreReply { id, result }, out));
    }

    fn end(&mut self) {
        self.call(|leadership, _, out| leadership.end_reign("saw a higher term", out));
        let deposed = r#"{"event":"deposed","reign":1,"why":"saw a higher term"}"#;
        assert_eq!(self.emitted.remove(0), deposed);
    }

    /// Advances the time by `span` and processes all timeouts.
    fn advance(&mut self, span: Nanos) {
        let end = self.now + span;
        while self.leadership.next_request_deadline() <= end {
            self.now = self.leadership.next_request_deadline();
            self.call(|leadership, now, out| leadership.expire_requests(now, out));
        }
        self.now = end;
    }

    /// Returns the output lines since the last call.
    fn emitted(&mut self) -> Vec<String> {
        std::mem::take(&mut self.emitted)
    }

    /// Returns the only request to the storage since the last call.
    fn sent(&mut self) -> StoreRequest {
        let requests = std::mem::take(&mut self.sent);
        assert_eq!(requests.len(), 1, "{requests:?}");
        requests[0]
    }
}

fn last(seq: u64, value: Option<u64>) -> StoreResult {
    StoreResult::NewestWrite { seq, value }
}

fn write(token: u64, base: u64, value: u64) -> StoreOp {
    let token = Token(token);
    StoreOp::Write { token, base, value }
}

const READ: StoreOp = StoreOp::ReadNewest { token: Some(Token(1)) };

#[test]
fn a_leader_reads_under_its_token_before_it_writes() {
    let mut bench = Bench::elected();
    let read = bench.sent();
    assert_eq!(read.operation, READ);
    bench.request(3, Op::Write { value: 30 });
    assert!(bench.sent.is_empty());
    bench.reply(read.id, last(9, None));
    assert_eq!(bench.sent().operation, write(1, 9, 30));
}

#[test]
fn the_newest_write_seen_is_the_base_of_the_next_write() {
    let mut bench = Bench::leader(9);
    bench.request(3, Op::Write { value: 30 });
    let id = bench.sent().id;
    bench.reply(id, StoreResult::Accepted { seq: 12 });
    assert_eq!(bench.emitted(), [r#"{"id":3,"ok":{"token":1,"seq":12}}"#]);
    bench.reply(id, StoreResult::Accepted { seq: 99 });
    assert!(bench.emitted().is_empty(), "a second reply is ignored");
    bench.request(4, Op::Read);
    let id = bench.sent().id;
    bench.reply(id, last(15, Some(5)));
    assert_eq!(bench.emitted(), [r#"{"id":4,"ok":{"value":5}}"#]);
    bench.request(5, Op::Write { value: 31 });
    let request = bench.sent();
    assert_eq!(request.operation, write(1, 15, 31));
    bench.reply(request.id, StoreResult::Rejected { highest: Token(2) });
    assert_eq!(bench.emitted(), [r#"{"id":5,"fail":{"reason":"stale-token"}}"#]);
}

#[test]
fn without_a_reply_writes_are_unknown_and_reads_fail() {
    let mut bench = Bench::leader(0);
    bench.request(3, Op::Write { value: 30 });
    bench.request(4, Op::Read);
    bench.advance(Nanos::millis(999));
    assert!(bench.emitted().is_empty());
    bench.advance(Nanos::millis(1));
    let write = r#"{"id":3,"info":{"reason":"storage timed out"}}"#;
    let read = r#"{"id":4,"fail":{"reason":"storage timed out"}}"#;
    assert_eq!(bench.emitted(), [write, read]);
}

#[test]
fn the_first_read_is_repeated_and_its_queue_is_bounded() {
    let mut bench = Bench::elected();
    let first = bench.sent();
    for id in 0..64 {
        bench.request(id, Op::Write { value: id });
    }
    assert!(bench.emitted().is_empty());
    bench.request(64, Op::Write { value: 64 });
    assert_eq!(bench.emitted(), [r#"{"id":64,"fail":{"reason":"busy"}}"#]);
    bench.advance(Nanos::secs(1));
    let emitted = bench.emitted();
    assert_eq!(emitted.len(), 64);
    assert_eq!(emitted[0], r#"{"id":0,"fail":{"reason":"storage timed out"}}"#);
    let second = bench.sent();
    assert_eq!(second.operation, READ);
    assert_ne!(second.id, first.id);
}

#[test]
fn ids_increase_from_the_newest_value_in_the_storage() {
    let mut bench = Bench::leader(9);
    bench.request(3, Op::Next);
    let first = bench.sent();
    assert_eq!(first.operation, write(1, 9, 8), "the newest value was 7");
    bench.request(4, Op::Next);
    let second = bench.sent();
    assert_eq!(
        second.operation,
        write(1, 9, 9),
        "an id without an answer is not used again"
    );
    bench.reply(second.id, StoreResult::Accepted { seq: 11 });
    assert_eq!(bench.emitted(), [r#"{"id":4,"ok":{"value":9}}"#]);
    bench.reply(first.id, StoreResult::Rejected { highest: Token(2) });
    assert_eq!(bench.emitted(), [r#"{"id":3,"fail":{"reason":"stale-token"}}"#]);
    bench.request(5, Op::Next);
    assert_eq!(bench.sent().operation, write(1, 11, 10));
    bench.advance(Nanos::secs(1));
    assert_eq!(bench.emitted(), [r#"{"id":5,"info":{"reason":"storage timed out"}}"#]);
}

#[test]
fn a_job_runs_once_and_after_a_read() {
    let mut bench = Bench::leader(9);
    let start = |bench: &mut Bench, id, job| {
        bench.request(id, Op::Run { job });
        let read = bench.sent();
        assert_eq!(read.operation, READ);
        bench.reply(read.id, last(9, Some(7)));
    };
    start(&mut bench, 3, 7);
    assert_eq!(bench.emitted(), [r#"{"id":3,"fail":{"reason":"already-ran"}}"#]);
    start(&mut bench, 4, 8);
    assert_eq!(bench.sent().operation, write(1, 9, 8));
    // The write of job 5 has no reply yet. The storage may accept the write of job 5 after it has answered the next
    // read.
    start(&mut bench, 5, 9);
    let next = bench.sent();
    start(&mut bench, 6, 8);
    let overtaken = r#"{"id":6,"fail":{"reason":"overtaken by a later job"}}"#;
    assert_eq!(bench.emitted(), [overtaken]);
    bench.reply(next.id, StoreResult::Accepted { seq: 10 });
    assert_eq!(bench.emitted(), [r#"{"id":5,"ok":{"token":1,"seq":10}}"#]);
    bench.request(7, Op::Run { job: 10 });
    bench.advance(Nanos::secs(1));
    let run = r#"{"id":4,"info":{"reason":"storage timed out"}}"#;
    let read = r#"{"id":7,"fail":{"reason":"storage timed out"}}"#;
    assert_eq!(bench.emitted(), [run, read]);
}

#[test]
fn a_job_does_not_run_after_its_reign() {
    let mut bench = Bench::leader(3);
    bench.request(1, Op::Run { job: 8 });
    let read = bench.sent();
    bench.end();
    bench.reply(read.id, last(3, None));
    assert_eq!(bench.emitted(), [r#"{"id":1,"fail":{"reason":"not-leader"}}"#]);
    assert!(bench.sent.is_empty());
}

#[test]
fn a_sent_write_stays_pending_after_the_reign() {
    let mut bench = Bench::leader(3);
    bench.request(1, Op::Write { value: 10 });
    let id = bench.sent().id;
    bench.end();
    bench.reply(id, StoreResult::Accepted { seq: 4 });
    assert_eq!(bench.emitted(), [r#"{"id":1,"ok":{"token":1,"seq":4}}"#]);
}

#[test]
fn a_queued_write_fails_at_the_end_of_the_reign() {
    let mut bench = Bench::elected();
    bench.request(1, Op::Write { value: 10 });
    let read = bench.sent();
    bench.end();
    assert_eq!(bench.emitted(), [r#"{"id":1,"fail":{"reason":"not-leader"}}"#]);
    bench.reply(read.id, last(3, None));
    assert!(bench.sent.is_empty());
    bench.call(|leadership, now, out| leadership.begin_reign(now, Epoch(5), out));
    assert_eq!(
        bench.emitted(),
        [r#"{"event":"elected","epoch":5,"token":5,"reign":2}"#]
    );
    assert!(matches!(
        bench.sent().operation,
        StoreOp::ReadNewest { token: Some(Token(5)) }
    ));
}
