//! Tests of the checkers for the clients of a database.
use super::*;
use splitbrain_analysis::clients::ClientFigures;
use splitbrain_core::clients::OperationKind::{Add, Get, Set};
use splitbrain_core::clients::{
    ClientsStarted, ContentsPart, OperationBatch, OperationGroup, OperationKind, VALUES_PER_CLIENT,
};
use splitbrain_core::{Event, Header, UnsolicitedEvent};

/// Returns the header of a run without a signal. `keys` are further keys of `[deploy.client]`.
pub(super) fn client_header(keys: serde_json::Value) -> Header {
    let mut header = header();
    let mut client = keys;
    client["url"] = "redis://{name}".into();
    let deploy = serde_json::json!({"client": client, "failure-timeout": "1s", "server": {"observe": {}}});
    header.plan.deploy = serde_json::from_value(deploy).unwrap();
    header.plan.workload = Workload::Register;
    header.hosts.pop();
    for promise in &mut header.promises {
        promise.time_bound = promise.time_bound.map(|_| Nanos::secs(15));
    }
    header
}

/// A history in which the client `n` on the host `n1` talks to the server `n`. Times are in milliseconds.
struct Story {
    header: Header,
    events: Vec<Event>,
    now: u64,
    requests: u64,
    /// Number of writes of each client.
    writes: [u64; 4],
}

impl Story {
    /// Begins with 40 additions on `n1`, in the first second of the faults phase.
    fn new(header: Header) -> (Story, Vec<u64>) {
        let mut story = Story {
            header,
            events: Vec::new(),
            now: 0,
            requests: 0,
            writes: [0; 4],
        };
        let mut started = ClientsStarted::default();
        started.clients = vec![1, 2, 3];
        story.report(UnsolicitedEvent::Clients(started));
        story.phase(RunPhase::Faults);
        let values: Vec<_> = (0..40).map(|_| story.write(1, Add, Kind::Ok)).collect();
        (story, values)
    }

    fn plain() -> (Story, Vec<u64>) {
        Story::new(client_header(serde_json::json!({})))
    }

    fn push(&mut self, kind: Kind, body: Body) {
        let index = self.events.len() as u64;
        let time = Nanos::millis(self.now);
        self.events.push(Event {
            index,
            time,
            process: Process::Control,
            kind,
            body,
            error: None,
        });
    }

    fn report(&mut self, event: UnsolicitedEvent) {
        self.push(Kind::Info, event.into_body(name("n1")));
    }

    fn phase(&mut self, phase: RunPhase) {
        self.push(Kind::Info, Body::Phase { phase });
    }

    /// Injects and heals a fault.
    fn fault(&mut self) {
        for event in history("1..1 fault 1 kill n3; 1..1 heal 1 resume n3") {
            self.push(event.kind, event.body);
        }
    }

    fn batch(&mut self, groups: Vec<OperationGroup>, duration: u64, last: bool) {
        self.push(
            Kind::Invoke,
            Body::Observe {
                host: name("n1"),
                answer: None,
            },
        );
        self.requests += 1;
        let mut batch = OperationBatch::default();
        batch.asked = self.requests;
        batch.asked_at = self.now * 1000;
        batch.groups = groups;
        batch.last = last;
        self.now += duration;
        batch.sent_at = self.now * 1000;
        self.report(UnsolicitedEvent::Operations(batch));
    }

    /// Adds an operation that takes 20 ms, with a pause of 5 ms before it.
    fn operation(&mut self, server: u64, kind: OperationKind, outcome: Kind, value: u64) {
        self.now += 5;
        let mut group = OperationGroup::default();
        group.client = server;
        group.server = Some(Name::from_prefix_and_number("n", server as usize));
        group.error = (outcome != Kind::Ok).then(|| "READONLY".into());
        kind.append_to(&mut group.ops, outcome, value, self.now * 1000, (self.now + 20) * 1000);
        self.batch(vec![group], 20, false);
    }

    fn write(&mut self, server: u64, kind: OperationKind, outcome: Kind) -> u64 {
        self.writes[server as usize] += 1;
        let value = server * VALUES_PER_CLIENT + self.writes[server as usize];
        self.operation(server, kind, outcome, value);
        value
    }

    /// Stops the clients. `are_killed` omits their last batch.
    fn stop(&mut self, are_killed: bool) {
        self.phase(RunPhase::Recovery);
        self.phase(RunPhase::Final);
        self.batch(Vec::new(), 5, !are_killed);
    }

    /// Adds one final read for each server, as `(accepts writes, values)`, and then waits for `seconds`.
    fn read(&mut self, servers: &[(bool, &[u64])], seconds: u64) {
        for (address, (writable, values)) in (1..).zip(servers) {
            let mut part = ContentsPart::default();
            part.address = address;
            part.server = Some(Name::from_prefix_and_number("n", address as usize));
            part.writable = *writable;
            part.began = self.now * 1000;
            part.ranges = values.iter().map(|value| (*value, *value)).collect();
            part.ranges.sort_unstable();
            self.report(UnsolicitedEvent::Contents(Box::new(part)));
        }
        self.now += seconds * 1000;
    }

    /// Ends the run with contents that do not change for 16 s.
    fn end(&mut self, servers: &[(bool, &[u64])]) {
        self.stop(false);
        self.read(servers, 16);
        self.read(servers, 0);
    }

    #[track_caller]
    fn expect(&self, checker: &str, validity: Validity, words: &str) {
        let verdict = crate::judge(&self.header, &self.events)
            .into_iter()
            .find(|verdict| verdict.checker == checker)
            .unwrap();
        let titles: String = verdict.anomalies.iter().map(|anomaly| anomaly.title.as_str()).collect();
        assert!(
            verdict.validity == validity && (verdict.summary.clone() + &titles).contains(words),
            "{verdict:#?}"
        );
    }

    fn figures(&self) -> ClientFigures {
        ClientFigures::of_run(&self.header, &self.events).unwrap().1
    }
}

#[test]
fn only_an_acknowledged_write_that_a_writable_server_keeps_lacking_is_lost() {
    let (mut story, all) = Story::plain();
    story.write(1, Add, Kind::Info);
    story.fault();
    story.stop(false);
    story.read(&[(false, &all), (false, &all)], 1);
    story.expect("durable-writes", Validity::Unknown, "no server that accepts writes");
    story.read(&[(true, &all), (false, &all[..30])], 1);
    story.expect("durable-writes", Validity::Valid, "has all of the 40");
    story.expect("replica-agreement", Validity::Unknown, "still changing");
    // The other server could still deliver the writes, so 11 s prove nothing.
    for seconds in [11, 5] {
        story.read(&[(false, &all), (true, &all[..30])], seconds);
        story.expect("durable-writes", Validity::Unknown, "still changing");
    }
    story.read(&[(false, &all), (true, &all[..30])], 0);
    story.expect("durable-writes", Validity::Invalid, "10 of 40");
    story.expect("exclusion", Validity::Valid, "no server lost writes while");
    story.expect(
        "replica-agreement",
        Validity::Invalid,
        "n1 lacks 0 values of n2, and has 10 others",
    );
    let fault = story.figures().faults.pop().unwrap();
    assert_eq!(
        (fault.fault, fault.lost_writes, fault.lost_span),
        (Some(1), Some(10), Nanos::millis(225))
    );
}

#[test]
fn a_plan_can_allow_a_short_loss() {
    for (bound, validity) in [("300ms", Validity::ValidWithHazards), ("200ms", Validity::Invalid)] {
        let (mut story, all) = Story::new(client_header(serde_json::json!({"max-loss": bound})));
        story.fault();
        story.end(&[(true, &all[..30])]);
        story.expect("durable-writes", validity, "10 writes that n1 acknowledged");
    }
}

#[test]
fn two_writers_are_a_violation_only_if_one_side_is_lost() {
    for is_lost in [true, false] {
        let (mut story, mut kept) = Story::plain();
        story.fault();
        for _ in 0..30 {
            let [old, new] = [1, 2].map(|server| story.write(server, Add, Kind::Ok));
            kept.extend([new].into_iter().chain((!is_lost).then_some(old)));
        }
        story.end(&[(!is_lost, &kept), (true, &kept)]);
        match is_lost {
            true => story.expect("exclusion", Validity::Invalid, "n1 and n2 both acknowledged writes"),
            false => story.expect("clients", Validity::Valid, "n1 and n2 all accept writes"),
        }
        assert_eq!(story.figures().equal_members.is_empty(), is_lost);
    }
}

#[test]
fn a_value_needs_a_write_that_may_have_happened() {
    for (outcome, are_killed, validity, words) in [
        (Some(Kind::Info), false, Validity::Valid, "stems from a write"),
        (
            Some(Kind::Fail),
            false,
            Validity::Invalid,
            "1 value whose write was rejected",
        ),
        (None, false, Validity::Invalid, "1 value that nobody wrote"),
        (None, true, Validity::Valid, "stems from a write"),
    ] {
        let (mut story, mut all) = Story::plain();
        all.push(outcome.map_or(VALUES_PER_CLIENT + 41, |outcome| story.write(1, Add, outcome)));
        story.stop(are_killed);
        story.read(&[(true, &all)], 0);
        story.expect("written-values", validity, words);
    }
    let (mut story, _) = Story::new(client_header(serde_json::json!({"read": "GET /{run}"})));
    story.end(&[(true, &[7])]);
    story.expect("written-values", Validity::Unknown, "a read returned 7");
}

#[test]
fn a_missing_operation_makes_the_verdict_unknown() {
    let (mut story, all) = Story::plain();
    story.events.remove(11);
    story.end(&[(true, &all)]);
    for checker in ["clients", "written-values", "durable-writes"] {
        story.expect(checker, Validity::Unknown, "invalid or missing operation");
    }
}

#[test]
fn a_read_is_stale_only_after_an_acknowledged_write() {
    let (mut story, _) = Story::plain();
    story.operation(2, Get, Kind::Ok, 0);
    story.expect("linearizable", Validity::Unknown, "no read returned a written value");
    let old = story.write(1, Set, Kind::Ok);
    let pending = story.write(1, Set, Kind::Info);
    story.write(1, Set, Kind::Fail);
    for value in [old, pending] {
        story.operation(2, Get, Kind::Ok, value);
    }
    story.expect("linearizable", Validity::Valid, "0 stale reads");
    story.operation(3, Get, Kind::Ok, old);
    story.expect("linearizable", Validity::Invalid, "not linearizable: n3 read");
    story.write(1, Set, Kind::Ok);
    story.now += 1000;
    story.operation(3, Get, Kind::Ok, old);
    story.expect("linearizable", Validity::Invalid, "n3 answered 1 stale read");
    let age = story.figures().stale_read_age.unwrap();
    assert!((Nanos::secs(1)..=Nanos::millis(1005)).contains(&age), "{age}");
    story
        .header
        .promises
        .retain(|promise| promise.guarantee != Guarantee::Linearizable);
    story.expect("linearizable", Validity::ValidWithHazards, "1 stale read");
}

#[test]
fn an_outage_breaks_its_bound_only_while_clients_try() {
    for (bound, tries, validity) in [
        ("3s", true, Validity::Valid),
        ("1s", true, Validity::Invalid),
        ("1s", false, Validity::Unknown),
    ] {
        let (mut story, _) = Story::new(client_header(serde_json::json!({"max-outage": bound})));
        story.fault();
        for _ in 0..79 {
            match tries {
                true => _ = story.write(1, Add, Kind::Fail),
                false => story.now += 25,
            }
        }
        story.write(2, Add, Kind::Ok);
        story.stop(false);
        story.expect("outage", validity, "2s");
        assert_eq!(story.figures().faults[1].write_outage.duration, Nanos::secs(2));
    }
}

#[test]
fn a_plan_can_withdraw_the_promise_of_an_outage() {
    let header = |client, promises| {
        let mut header = client_header(client);
        let mut deploy = serde_json::to_value(&header.plan.deploy).unwrap();
        deploy["promises"] = promises;
        header.plan.deploy = serde_json::from_value(deploy).unwrap();
        header
    };
    let bounded = |name: &str, holds| {
        header(
            serde_json::json!({"max-outage": "1s"}),
            serde_json::json!({name: holds}),
        )
    };
    for (name, validity) in [("outage", Validity::ValidWithHazards), ("recovery", Validity::Invalid)] {
        let (mut story, _) = Story::new(bounded(name, "never"));
        story.fault();
        (0..79).for_each(|_| _ = story.write(1, Add, Kind::Fail));
        story.write(2, Add, Kind::Ok);
        story.stop(false);
        story.expect("outage", validity, "2s");
    }
    let refusal = |header| crate::check_promises(&header).err().unwrap_or_default();
    assert_eq!(refusal(bounded("outage", "always")), "");
    assert!(refusal(bounded("outage", "unless kill")).contains("always or never"));
    let unbounded = header(serde_json::json!({}), serde_json::json!({"outage": "always"}));
    assert!(refusal(unbounded).contains("max-outage"));
}

#[test]
fn a_database_must_acknowledge_a_write_after_the_faults() {
    for (outcome, validity) in [(Kind::Ok, Validity::Valid), (Kind::Fail, Validity::Invalid)] {
        let (mut story, _) = Story::plain();
        story.phase(RunPhase::Recovery);
        for _ in 0..610 {
            story.write(1, Add, outcome);
        }
        story.phase(RunPhase::Final);
        story.expect("recovery", validity, "after all faults were healed");
        story.header.plan.deploy.failure_timeout = None;
        story.expect(
            "recovery",
            validity.min(Validity::Unknown),
            "after all faults were healed",
        );
    }
}

/// Returns a story with only a register on `servers` hosts. The client of `n1` has written two values, and has read the
/// first one. `n1` has then been killed and has restarted.
fn restarted_register(servers: usize) -> (Story, [u64; 2]) {
    let mut header = client_header(serde_json::json!({}));
    let deploy = serde_json::json!({"workload": {"set": "a", "get": "b"}, "server": {"observe": {}}});
    header.plan.deploy = serde_json::from_value(deploy).unwrap();
    header.hosts.truncate(servers);
    let (mut story, _) = Story::new(header);
    let first = story.write(1, Set, Kind::Ok);
    story.operation(1, Get, Kind::Ok, first);
    let second = story.write(1, Set, Kind::Ok);
    story.now += 10;
    for event in history("1..1 fault 1 kill n1; 1..1 heal 1 resume n1") {
        story.push(event.kind, event.body);
    }
    let host = name("n1");
    story.push(Kind::Info, Body::Started { host, incarnation: 2 });
    (story, [first, second])
}

#[test]
fn a_register_is_lost_only_if_no_other_copy_can_be_newer() {
    use Validity::{Invalid, Unknown, Valid};
    for (servers, kept, validity, words) in [
        (1, 2, Valid, "the 2 acknowledged writes"),
        (1, 1, Invalid, "1 write that n1 acknowledged got lost"),
        (1, 0, Invalid, "2 writes that n1 acknowledged within"),
        (2, 2, Valid, "the 2 acknowledged writes"),
        (2, 1, Unknown, "lost or late"),
    ] {
        let (mut story, [first, second]) = restarted_register(servers);
        story.expect("durable-writes", Unknown, "no read of the register");
        story.operation(1, Get, Kind::Ok, [0, first, second][kept]);
        let unanswered = story.write(1, Set, Kind::Info);
        story.operation(1, Get, Kind::Ok, unanswered);
        story.expect("durable-writes", validity, words);
        let lost = (validity != Unknown).then_some(2 - kept as u64);
        assert_eq!(story.figures().faults[1].lost_writes, lost);
    }
}

#[test]
fn an_old_value_that_nobody_replaces_is_no_loss() {
    for servers in [1, 2] {
        let (mut story, [first, second]) = restarted_register(servers);
        story.operation(1, Get, Kind::Ok, first);
        story.write(1, Set, Kind::Fail);
        story.operation(1, Get, Kind::Ok, second);
        story.write(1, Set, Kind::Ok);
        story.expect("durable-writes", Validity::Valid, "the 3 acknowledged writes");
    }
}

#[test]
fn a_write_without_a_read_can_hide_a_loss() {
    let (mut story, _) = restarted_register(1);
    story.operation(1, Get, Kind::Info, 0);
    let blind = story.write(1, Set, Kind::Ok);
    story.operation(1, Get, Kind::Ok, blind);
    story.expect("durable-writes", Validity::Unknown, "had not read");
}
