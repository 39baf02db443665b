use super::service_metrics::possible_leaders;
use super::*;
use crate::synthetic::{self, host, name};
use splitbrain_core::availability::{failovers, leaderless_intervals};
use splitbrain_core::event::FaultStep;
use splitbrain_core::fault::FaultKind;
use splitbrain_core::{Disk, Environment, Plan, Reign, Role, Status};

fn ms(t: u64) -> Nanos {
    Nanos::millis(t)
}

#[test]
fn inserts_are_shown_in_the_charts() {
    let mut lines = Lines::default();
    let host = host(1);
    let value = 1;
    lines.push(10, Process::Client(0), Kind::Invoke, Body::Insert { host, value });
    lines.push(20, Process::Client(0), Kind::Ok, Body::Insert { host, value });
    let timeline = lines.timeline();
    let (shown, _) = service_metrics::operations_to_chart(&timeline);
    let names: Vec<_> = shown
        .iter()
        .map(|op| OPERATION_NAMES[usize::from(op.name_index)])
        .collect();
    assert_eq!(names, ["insert"]);
}

/// Events of a test history. The methods of this struct add events at the given times in milliseconds.
#[derive(Default)]
struct Lines(Vec<Event>);

impl Lines {
    fn push(&mut self, t: u64, process: Process, kind: Kind, body: Body) -> &mut Lines {
        let index = self.0.len() as u64;
        self.0.push(Event {
            index,
            time: ms(t),
            process,
            kind,
            body,
            error: None,
        });
        self
    }

    fn elected(&mut self, t: u64, epoch: u64, reign: u64) -> &mut Lines {
        let body = Body::Elected {
            host: host(1),
            epoch: Epoch(epoch),
            token: None,
            reign: Reign(reign),
        };
        self.push(t, Process::Host(host(1)), Kind::Info, body)
    }

    fn deposed(&mut self, t: u64, reign: u64) -> &mut Lines {
        let body = Body::Deposed {
            host: host(1),
            reign: Reign(reign),
            why: "w".into(),
        };
        self.push(t, Process::Host(host(1)), Kind::Info, body)
    }

    /// `led` contains the epoch and the reign in the answer of the host. If the host did not lead, `led` is `None`.
    fn observed(&mut self, from: u64, to: u64, led: Option<(u64, u64)>) -> &mut Lines {
        let body = |answer| Body::Observe { host: host(1), answer };
        let status = Status {
            role: if led.is_some() { Role::Leader } else { Role::Follower },
            epoch: led.map(|l| Epoch(l.0)),
            token: None,
            reign: led.map(|l| Reign(l.1)),
            leader: None,
        };
        self.push(from, Process::Client(0), Kind::Invoke, body(None));
        self.push(to, Process::Client(0), Kind::Ok, body(Some(status)))
    }

    fn act(&mut self, t: u64, kind: Kind, action: Action) -> &mut Lines {
        let step = FaultStep {
            fault: 1,
            kind: FaultKind::Kill,
            description: "w".into(),
            targets: vec![host(1)],
            action,
            proofs: vec![],
        };
        self.push(t, Process::Nemesis, kind, Body::Fault(step))
    }

    fn started(&mut self, t: u64, incarnation: u32) -> &mut Lines {
        let body = Body::Started {
            host: host(1),
            incarnation,
        };
        self.push(t, Process::Host(host(1)), Kind::Info, body)
    }

    fn timeline(&self) -> Timeline {
        let header = Header {
            schema_version: 1,
            harness: None,
            seed: 1,
            plan: Plan::new("raft", Environment::Sim),
            hosts: vec![],
            promises: vec![],
            belief_source: String::new(),
            versions: Default::default(),
        };
        Timeline::of(&header, &self.0)
    }

    /// Asserts that the timeline of a host contains the expected reigns and states. The string `5 10-20-40` means a
    /// reign in epoch 5 that starts at 10 ms, certainly lasts until 20 ms, and ends at 40 ms at the latest. The string
    /// `paused 20-30` means a pause from 20 ms to 30 ms.
    fn check(&self, expected: &[&str]) {
        let timeline = self.timeline();
        let t = |n: Nanos| n.0 / 1_000_000;
        let lane = &timeline.host_timelines[0];
        let reigns = lane.reigns.iter();
        let mut all: Vec<String> = reigns
            .map(|r| format!("{} {}-{}-{}", r.epoch, t(r.from), t(r.definite_end), t(r.to)))
            .collect();
        all.extend(
            lane.down_spans
                .iter()
                .map(|s| format!("{} {}-{}", s.reason.name(), t(s.from), t(s.to))),
        );
        assert_eq!(all, expected);
    }
}

fn kill() -> Action {
    Action::Kill {
        hosts: vec![host(1)],
        unsynced: Default::default(),
    }
}

#[test]
fn belief_is_definite_up_to_the_last_answered_invocation() {
    let mut lines = Lines::default();
    lines
        .elected(10, 5, 1)
        .observed(20, 30, Some((5, 1)))
        .observed(40, 60, Some((5, 1)))
        .deposed(100, 1);
    lines.check(&["5 10-40-100"]);
}

#[test]
fn invocation_before_the_reign_proves_nothing() {
    let mut lines = Lines::default();
    lines
        .observed(5, 30, Some((5, 1)))
        .observed(31, 32, Some((5, 1)))
        .observed(33, 40, None);
    lines.check(&["5 30-31-40"]);
}

#[test]
fn new_reign_ends_the_previous_one() {
    let mut lines = Lines::default();
    lines.elected(10, 5, 1).elected(20, 6, 2).deposed(25, 1).deposed(30, 2);
    lines.check(&["5 10-10-20", "6 20-20-30"]);
}

#[test]
fn kill_ends_a_reign_and_pause_does_not() {
    let hosts = vec![host(1)];
    let mut lines = Lines::default();
    lines
        .started(1, 1)
        .elected(10, 5, 1)
        .act(20, Kind::Ok, Action::Pause { hosts: hosts.clone() });
    lines
        .act(30, Kind::Ok, Action::Resume { hosts })
        .act(40, Kind::Invoke, kill())
        .act(41, Kind::Ok, kill());
    lines.started(60, 2);
    lines.check(&["5 10-10-41", "paused 20-30", "killed 41-60"]);
}

#[test]
fn failed_kill_changes_nothing() {
    let mut lines = Lines::default();
    lines
        .elected(10, 5, 1)
        .act(20, Kind::Fail, kill())
        .observed(30, 40, Some((5, 1)));
    lines.check(&["5 10-30-40"]);
}

#[test]
fn unexpected_exit_is_a_state() {
    let mut lines = Lines::default();
    let body = Body::Exited {
        host: host(1),
        how: "member: exit status 1".into(),
        crash: false,
        success: false,
        error: None,
    };
    lines
        .elected(10, 5, 1)
        .push(20, Process::Host(host(1)), Kind::Info, body)
        .started(35, 2);
    lines.check(&["5 10-10-20", "exited 20-35"]);
}

#[test]
fn exit_during_a_disk_fault_is_not_a_problem() {
    let exited = Body::Exited {
        host: host(1),
        how: "member: fdatasync: input/output error".into(),
        crash: false,
        success: false,
        error: None,
    };
    let troubles = |disk| {
        let mut lines = Lines::default();
        let hosts = vec![host(1)];
        lines
            .act(10, Kind::Invoke, Action::Disk { hosts, disk })
            .push(20, Process::Host(host(1)), Kind::Info, exited.clone())
            .started(35, 2)
            .check(&["exited 20-35"]);
        Timeline::of(&synthetic::header(), &lines.0).problem_count
    };
    let sync_fail_ppm = 50_000;
    assert_eq!(
        troubles(Disk {
            sync_fail_ppm,
            ..Disk::default()
        }),
        0
    );
    assert_eq!(troubles(Disk::default()), 1);
}

#[test]
fn without_epochs_reigns_are_ranked_by_time() {
    let mut lines = Lines::default();
    lines.elected(10, 0, 1).deposed(30, 1).elected(40, 0, 2);
    let leads = Status {
        role: Role::Leader,
        epoch: None,
        token: None,
        reign: Some(Reign(2)),
        leader: None,
    };
    let body = |answer| Body::Observe { host: host(1), answer };
    lines.push(50, Process::Client(0), Kind::Invoke, body(None));
    lines.push(60, Process::Client(0), Kind::Ok, body(Some(leads)));
    let stored = |seq| Body::Stored {
        seq,
        token: Token::NONE,
        value: seq,
        base: 0,
        by: host(1),
    };
    lines.push(20, Process::Host(host(2)), Kind::Info, stored(1));
    lines.push(70, Process::Host(host(2)), Kind::Info, stored(2));
    lines.check(&["none 10-10-30", "none 40-50-70"]);
    let p = lines.timeline();
    let ranks: Vec<_> = p.host_timelines[0]
        .reigns
        .iter()
        .map(|bar| (bar.color, bar.name()))
        .collect();
    assert_eq!(ranks, [(0, "reign 1".into()), (0, "reign 2".into())]);
    assert!(p.epochs.is_empty() && p.token_colors.is_empty());
    let writes: Vec<_> = p.storage_writes.iter().map(|row| p.color_of_write(row)).collect();
    assert_eq!(
        writes,
        [Some(0), Some(0)],
        "a write without a token is coloured by its writer's reign"
    );
}

#[test]
fn synthetic_run_has_the_expected_timeline() {
    let made = synthetic::run(ms(60));
    let p = Timeline::of(&made.header, &made.events);
    assert_eq!(
        (p.election_count(), p.epochs.len(), p.complete, p.end),
        (8, 8, true, ms(47_000))
    );
    for (index, lane) in p.host_timelines.iter().enumerate() {
        assert!(lane.reigns.iter().all(|bar| bar.color == index));
    }
    assert_eq!(p.faults.len(), 9);
    assert_eq!(p.faults.iter().filter(|f| f.active_since.is_some()).count(), 7);
    let failed = &p.faults[4];
    assert_eq!(
        (failed.fault_number, failed.active_since, failed.errors.len()),
        (5, None, 1)
    );
    let missed = &p.faults[7];
    assert_eq!((missed.fault_number, missed.kind, missed.active_since), (8, None, None));
    let storage = p.storage_host_index().unwrap();
    assert_eq!(p.host_timelines[storage].host.name, name("storage"));
    assert!(p.storage_writes.windows(2).all(|w| w[0].seq < w[1].seq));
    assert!(
        p.ops
            .windows(2)
            .all(|w| w[0].start <= w[1].start && w[0].invocation_index < w[1].invocation_index)
    );
}

#[test]
fn leaderless_time_and_failovers_are_measured() {
    let made = synthetic::run(ms(60));
    let p = Timeline::of(&made.header, &made.events);
    let led = possible_leaders(&p, ms(5_000), ms(7_000));
    let counts: Vec<(u64, usize)> = led.iter().map(|b| (b.to.0 / 1_000_000, b.count)).collect();
    assert_eq!(counts, [(6_100, 1), (6_900, 2), (7_000, 1)]);
    assert_eq!(
        leaderless_intervals(&p.available_intervals, ms(16_000), ms(20_000)),
        [(ms(18_004), ms(19_600))]
    );
    let (over, unmeasured) = failovers(&p.available_intervals);
    let over: Vec<(u64, u64)> = over.iter().map(|f| (f.old.0, f.new.0)).collect();
    assert_eq!(
        (over, unmeasured),
        (vec![(1, 2), (2, 3), (3, 5), (5, 6), (6, 7), (7, 8), (8, 9)], 0)
    );
    let served = served(&p);
    assert!(served.windows(2).all(|w| w[0].1 <= w[1].0));
}

/// Returns the timeline of a leader that is elected at 10 ms and paused from 20 ms to 40 ms. The function `after`
/// adds later events.
fn paused(after: impl Fn(&mut Lines)) -> Timeline {
    let hosts = vec![host(1)];
    let mut lines = Lines::default();
    lines
        .elected(10, 5, 1)
        .act(20, Kind::Ok, Action::Pause { hosts: hosts.clone() });
    lines.act(40, Kind::Ok, Action::Resume { hosts });
    after(&mut lines);
    lines.push(70, Process::Control, Kind::Info, Body::Phase { phase: RunPhase::End });
    lines.timeline()
}

fn served(timeline: &Timeline) -> Vec<(u64, u64)> {
    let available = timeline.available_intervals.iter().flatten();
    available
        .map(|i| (i.from.time.0 / 1_000_000, i.to.time.0 / 1_000_000))
        .collect()
}

fn took(timeline: &Timeline) -> Vec<u64> {
    let over = failovers(&timeline.available_intervals).0.into_iter();
    over.map(|f| f.new_leader_from.time.since(f.old_leader_until.time).0 / 1_000_000)
        .collect()
}

#[test]
fn paused_leader_serves_again_after_the_pause() {
    let p = paused(|lines| {
        lines.deposed(50, 1).elected(65, 6, 2);
    });
    assert_eq!(served(&p), [(10, 20), (40, 50), (65, 70)]);
    assert_eq!(took(&p), [15]);
    assert_eq!(
        leaderless_intervals(&p.available_intervals, ms(10), ms(65)),
        [(ms(20), ms(40)), (ms(50), ms(65))]
    );
}

#[test]
fn leader_does_not_serve_after_its_successors_election() {
    let hosts = vec![host(1)];
    let mut lines = Lines::default();
    lines
        .elected(10, 5, 1)
        .act(20, Kind::Ok, Action::Pause { hosts: hosts.clone() });
    let successor = Body::Elected {
        host: host(2),
        epoch: Epoch(6),
        token: None,
        reign: Reign(1),
    };
    lines.push(30, Process::Host(host(2)), Kind::Info, successor);
    lines.act(40, Kind::Ok, Action::Resume { hosts }).deposed(50, 1);
    lines.push(70, Process::Control, Kind::Info, Body::Phase { phase: RunPhase::End });
    let p = lines.timeline();
    assert_eq!(served(&p), [(10, 20), (30, 70)]);
    assert_eq!(took(&p), [10]);
    assert_eq!(
        possible_leaders(&p, ms(30), ms(50))[0].count,
        2,
        "both may have believed"
    );
}

#[test]
fn late_reign_with_a_lower_epoch_does_not_serve() {
    let mut lines = Lines::default();
    let of = |n, epoch| Body::Elected {
        host: host(n),
        epoch: Epoch(epoch),
        token: None,
        reign: Reign(1),
    };
    for (t, n, epoch) in [(10, 1, 6), (20, 2, 5), (30, 3, 7)] {
        lines.push(t, Process::Host(host(n)), Kind::Info, of(n, epoch));
    }
    lines.push(40, Process::Control, Kind::Info, Body::Phase { phase: RunPhase::End });
    let p = lines.timeline();
    assert_eq!(served(&p), [(10, 30), (30, 40)]);
    assert_eq!(
        failovers(&p.available_intervals),
        (vec![], 1),
        "the end of epoch 6 was not recorded before epoch 7 began"
    );
}

#[test]
fn failover_to_a_paused_successor_is_not_measured() {
    let hosts = vec![host(2)];
    let mut lines = Lines::default();
    lines.elected(10, 5, 1);
    lines.act(15, Kind::Ok, Action::Pause { hosts: hosts.clone() });
    let body = Body::Elected {
        host: host(2),
        epoch: Epoch(6),
        token: None,
        reign: Reign(1),
    };
    lines.push(20, Process::Host(host(2)), Kind::Info, body);
    lines.act(40, Kind::Ok, Action::Resume { hosts });
    lines.push(70, Process::Control, Kind::Info, Body::Phase { phase: RunPhase::End });
    let p = lines.timeline();
    assert_eq!(served(&p), [(10, 20), (40, 70)]);
    assert_eq!(
        failovers(&p.available_intervals),
        (vec![], 1),
        "the end of epoch 5 was not recorded"
    );
}

#[test]
fn leader_deposed_during_a_pause_stopped_at_its_start() {
    let p = paused(|lines| {
        lines.0.insert(2, lines.0[0].clone());
        lines.0[2].time = ms(35);
        lines.0[2].body = Body::Deposed {
            host: host(1),
            reign: Reign(1),
            why: "w".into(),
        };
        (0..).zip(&mut lines.0).for_each(|(index, event)| event.index = index);
        lines.elected(55, 6, 2);
    });
    assert_eq!(served(&p), [(10, 20), (55, 70)]);
    assert_eq!(took(&p), [35]);
}

#[test]
fn only_servers_without_events_are_idle() {
    let server = HostSpec {
        name: host(1),
        role: HostRole::Server,
        accepts_operations: false,
    };
    let low = |host: HostSpec, lines: &Lines| {
        let mut header = synthetic::run(ms(60)).header;
        header.hosts = vec![host];
        Timeline::of(&header, &lines.0).host_timelines[0].idle
    };
    let mut started = Lines::default();
    started.started(1, 1);
    assert!(low(server, &started));
    assert!(!low(
        HostSpec {
            accepts_operations: true,
            ..server
        },
        &started
    ));
    let mut asked = Lines::default();
    let mut killed = Lines::default();
    let mut missed = Lines::default();
    asked.observed(5, 6, None);
    killed.act(5, Kind::Ok, kill());
    missed.act(5, Kind::Fail, kill());
    assert!(!low(server, &asked) && !low(server, &killed) && low(server, &missed));
}

#[test]
fn history_without_an_end_is_incomplete() {
    let made = synthetic::run(ms(60));
    let cut = &made.events[..made.events.len() / 2];
    let p = Timeline::of(&made.header, cut);
    assert!(!p.complete);
    assert_eq!(p.end, cut.last().unwrap().time);
    assert_eq!(p.phases.last().unwrap().to, p.end);
}
