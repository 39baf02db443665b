//! Defines a text format for test histories, and one helper function per expected verdict.
//!
//! An event has the form `TIME words`, and an operation has the form `BEGIN..END words`. Times are in milliseconds. If
//! a line contains no token, the epoch in this line is used as the token.
//!
//! ```text
//! 10 n1 elected 5/1 t9          12 n1 deposed 1              10 n1 started 2
//! 20..30 n1 leads 5/1 t9        20..30 n1 follows 5 n2       20..30 n1 silent
//! 20..30 n1 writes 41 ok 5@3    20..30 n1 writes 41 fail     20..30 n1 writes 41 info
//! 20..30 n1 gives 7             20..30 n1 gives info          20..30 n1 runs 3 ok 5@2     (fail, info)
//! 20..30 n1 holds 1 t9          20..30 n1 busy               20..30 n1 releases
//! 20..30 n1 reads 5 (or -)      20..30 n1 sets 5 ok           20..30 n1 swaps 5 6 ok      (fail: mismatch, info)
//! 20 stored 3 t5 v41 base2 n1   20 refused t5 h6 v41 n1      20 n1 applied 7 3 99
//! 20..30 fault 1 kill n1        20..30 heal 1 fail           20..30 heal 1 resume n1
//! 20 aim 1 hit                  20 aim 1 hit non-leader
//! 20 n1 exited text             20 n1 garbage text           20 phase recovery     20 aborted text
//! 20 n1 crashed text            20 n1 abandoned              20 n1 replica 7 99
//! 20 n1 renewed 3000            20 n1 expired 1000           20 n1 key-missing 5
//! 20 n1 stopped                 20 n2 released               20 n1 votes 5 n2
//! 20 n1 works                   20 n1 matches deposed        20 n1 resembles work 80 text
//! 20 n1 lists n1:5 n2:6         20 n1 lists n1 n2            20 n1 fatal text
//! 20..30 fault 1 clock n1 -1h
//! 20 n1 takes KEY 5/1           20 n1 drops KEY 1            20 n1 serves KEY     20 n1 lists-for KEY n1 n2
//! 20 n1 revision 7 (at 9)       20 n1 acknowledges 7:+1      20 n1 watches 6 7:+1 8:-1
//! 20 n1 starts JOB              20 n1 finishes JOB           20 n1 reaches n2 (or nobody)
//! ```
mod availability;
mod blame;
mod clients;
mod crashes;
mod elections;
mod estimates;
mod excuses;
mod failovers;
mod gaps;
mod jobs;
mod keys;
mod lasting;
mod liveness;
mod lost_contact;
mod machine_state;
mod members;
pub(crate) mod model;
mod observed;
mod order;
mod overlaps;
mod promises;
mod quiet_periods;
mod registry;
mod revisions;
mod sound;
mod storage;
mod takeovers;
mod tapped;
mod ticks;
mod turns;
mod unjudged;
mod votes;
mod without_epochs;
mod witness;
mod workloads;
mod write_faults;
mod writes;

use splitbrain_core::event::{FaultStep, RunPhase, StonithStep, TargetMatch};
use splitbrain_core::fault::{FaultKind, Target};
use splitbrain_core::history::SCHEMA_VERSION;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::plan::Workload;
use splitbrain_core::{
    Action, Body, Disk, Environment, Epoch, Event, Guarantee, Header, Holds, HostRole, HostSpec, Kind, Name, Nanos,
    Plan, Process, Promise, Reign, Role, Severity, Status, Token, Validity, Verdict,
};

pub(super) fn name(s: &str) -> Name {
    s.parse().unwrap()
}

/// Returns a header with three members, a fenced storage and all guarantees. Recovery is promised within one second.
pub(super) fn header() -> Header {
    let host = |n: &str, role, asked| HostSpec {
        name: name(n),
        role,
        accepts_operations: asked,
    };
    Header {
        schema_version: SCHEMA_VERSION,
        harness: Some(Default::default()),
        seed: 7,
        plan: Plan::new("raft", Environment::Sim),
        hosts: vec![
            host("n1", HostRole::Member, true),
            host("n2", HostRole::Member, true),
            host("n3", HostRole::Member, true),
            host("storage", HostRole::Storage, false),
        ],
        // Only observed members have these.
        promises: Guarantee::families()
            .filter(|guarantee| !matches!(guarantee, Guarantee::Convergence | Guarantee::Quorum | Guarantee::Votes))
            .map(promise)
            .collect(),
        belief_source: String::new(),
        versions: Default::default(),
    }
}

fn promise(guarantee: Guarantee) -> Promise {
    Promise {
        time_bound: matches!(
            guarantee,
            Guarantee::Recovery | Guarantee::StepDown | Guarantee::Progress | Guarantee::IsolatedWrites
        )
        .then_some(Nanos::secs(1)),
        failure_timeout: (guarantee == Guarantee::Progress).then_some(Nanos::millis(100)),
        ..Promise::new(guarantee, Holds::Always, "for the test")
    }
}

/// Returns the default header with a different promise for `guarantee`.
pub(super) fn holds(guarantee: Guarantee, holds: Holds) -> Header {
    let mut header = header();
    let promise = header.promises.iter_mut().find(|p| p.guarantee == guarantee);
    promise.unwrap().holds = holds;
    header
}

/// Returns the default header with the workload `workload`.
pub(super) fn asked(workload: Workload) -> Header {
    let mut header = header();
    header.plan.workload = workload;
    header
}

struct Words<'a>(std::str::SplitWhitespace<'a>);

impl<'a> Words<'a> {
    fn next(&mut self) -> &'a str {
        self.0.next().expect("a word is missing")
    }
    fn number(&mut self) -> u64 {
        self.next().parse().unwrap()
    }
    fn prefixed(&mut self, prefix: &str) -> u64 {
        self.next().strip_prefix(prefix).unwrap().parse().unwrap()
    }
    fn rest(&mut self) -> String {
        self.0.by_ref().collect::<Vec<_>>().join(" ")
    }
    /// Parses an epoch, a reign and an optional token, for example `5/1` or `5/1 t9`.
    fn claim(&mut self) -> (Epoch, Reign, Option<Token>) {
        let (epoch, reign) = self.next().split_once('/').unwrap();
        let epoch: u64 = epoch.parse().unwrap();
        let token = self.0.next().map_or(epoch, |t| t[1..].parse().unwrap());
        (Epoch(epoch), Reign(reign.parse().unwrap()), Some(Token(token)))
    }
}

/// A parsed line: either one event, or the invocation and the completion of an operation.
type Parsed = (Process, Body, Option<(Kind, Body)>);

fn parse_line(client: u32, words: &str) -> Parsed {
    let mut w = Words(words.split_whitespace());
    let first = w.next();
    let note = |process, body| (process, body, None);
    match first {
        "stored" => note(
            Process::Host(name("storage")),
            Body::Stored {
                seq: w.number(),
                token: Token(w.prefixed("t")),
                value: w.prefixed("v"),
                base: w.prefixed("base"),
                by: name(w.next()),
            },
        ),
        "refused" => note(
            Process::Host(name("storage")),
            Body::Rejected {
                token: Token(w.prefixed("t")),
                highest: Token(w.prefixed("h")),
                value: w.prefixed("v"),
                by: name(w.next()),
            },
        ),
        "phase" => {
            let phase: RunPhase = serde_json::from_str(&format!("{:?}", w.next())).unwrap();
            note(Process::Control, Body::Phase { phase })
        }
        "episode" => note(
            Process::Nemesis,
            Body::Episode {
                number: w.rest().parse().unwrap(),
            },
        ),
        "aborted" => note(
            Process::Control,
            Body::Aborted {
                why: w.rest(),
                unreachable: None,
            },
        ),
        "aim" => {
            let fault = w.number() as u32;
            let hit = w.next();
            let hit: TargetMatch = serde_json::from_str(&format!("{hit:?}")).unwrap();
            let target = w.0.next().map_or(Target::Leader, |t| t.parse().unwrap());
            let why = String::new();
            let body = Body::Aim {
                fault,
                target,
                hit,
                why,
            };
            note(Process::Nemesis, body)
        }
        "fault" => {
            let fault = w.number() as u32;
            let kind = w.next();
            let kind: FaultKind = serde_json::from_str(&format!("{kind:?}")).unwrap();
            let hosts = vec![name(w.next())];
            let action = match kind {
                FaultKind::Kill => Action::Kill {
                    hosts: hosts.clone(),
                    unsynced: Default::default(),
                },
                FaultKind::Disk => Action::Disk {
                    hosts: hosts.clone(),
                    disk: Disk {
                        disk_full: true,
                        ..Disk::default()
                    },
                },
                FaultKind::Corrupt => Action::Impair {
                    hosts: hosts.clone(),
                    fault,
                    impairment: Box::new(Impairment::Corrupt(Default::default())),
                },
                FaultKind::Partition => failovers::isolate(hosts[0]),
                FaultKind::Clock => Action::Clock {
                    hosts: hosts.clone(),
                    skew: splitbrain_core::Skew {
                        offset: w.next().parse().unwrap(),
                        ..Default::default()
                    },
                },
                _ => Action::Pause { hosts: hosts.clone() },
            };
            fault_step(fault, kind, hosts, action, Body::Fault, w.rest())
        }
        "heal" => {
            let fault = w.number() as u32;
            let mut hosts = vec![];
            let mut end = w.rest();
            if let Some(resumed) = end.strip_prefix("resume ") {
                let (host, rest) = resumed.split_once(' ').unwrap_or((resumed, ""));
                hosts = vec![name(host)];
                end = rest.to_string();
            }
            let mut action = Action::Resume { hosts: hosts.clone() };
            if let Some(started) = end.strip_prefix("start ") {
                hosts = vec![name(started)];
                end = String::new();
                action = Action::Start { hosts: hosts.clone() };
            }
            fault_step(fault, FaultKind::Pause, hosts, action, Body::Heal, end)
        }
        host => parse_host(client, name(host), &mut w),
    }
}

fn fault_step(
    fault: u32,
    kind: FaultKind,
    targets: Vec<Name>,
    action: Action,
    body: fn(FaultStep) -> Body,
    end: String,
) -> Parsed {
    let step = FaultStep {
        fault,
        kind,
        description: kind.name().to_string(),
        targets,
        action,
        proofs: vec![],
    };
    let end = match &end[..] {
        "" => Some((Kind::Ok, body(step.clone()))),
        "fail" => Some((Kind::Fail, body(step.clone()))),
        "lost" => None,
        other => panic!("{other}"),
    };
    (Process::Nemesis, body(step), end)
}

fn parse_host(client: u32, host: Name, w: &mut Words) -> Parsed {
    let note = |body| (Process::Host(host), body, None);
    match w.next() {
        "elected" => {
            let (epoch, reign, token) = w.claim();
            note(Body::Elected {
                host,
                epoch,
                token,
                reign,
            })
        }
        word @ ("revision" | "acknowledges" | "watches") => note(revisions::parse(word, w).into_body(host)),
        "votes" => note(Body::Voted {
            host,
            epoch: Epoch(w.number()),
            candidate: name(w.next()),
        }),
        "reaches" => note(machine_state::parse(host, w)),
        "deposed" => note(Body::Deposed {
            host,
            reign: Reign(w.number()),
            why: "test".into(),
        }),
        "started" => note(Body::Started {
            host,
            incarnation: w.number() as u32,
        }),
        word @ ("exited" | "crashed") => {
            let how = w.rest();
            note(Body::Exited {
                host,
                crash: word == "crashed",
                success: how.ends_with("exit status 0"),
                error: how.rsplit_once(" | ").map(|(_, last)| last.into()),
                how,
            })
        }
        word @ ("stopped" | "released") => {
            let step = if word == "stopped" {
                StonithStep::Stopped
            } else {
                StonithStep::Released
            };
            note(Body::Stonith {
                host,
                step,
                proofs: Vec::new(),
            })
        }
        "abandoned" => note(Body::Abandoned { host, restarts: 3 }),
        "renewed" => note(Body::Renewed {
            host,
            ttl_ms: w.number(),
        }),
        "expired" => note(Body::Expired {
            host,
            age_ms: w.number(),
        }),
        "key-missing" => note(Body::KeyMissing {
            host,
            epoch: Epoch(w.number()),
        }),
        "replica" => note(Body::Replica {
            host,
            server: host,
            revision: w.number(),
            digest: w.number(),
        }),
        "rows" => note(Body::Rows {
            host,
            values: w.0.by_ref().map(|value| value.parse().unwrap()).collect(),
        }),
        word @ ("inserts" | "may-insert" | "scans" | "may-scan") => {
            let body = w.0.next().map_or(Body::Scan { host }, |value| Body::Insert {
                host,
                value: value.parse().unwrap(),
            });
            let kind = if word.starts_with("may") { Kind::Info } else { Kind::Ok };
            (Process::Client(client), body.clone(), Some((kind, body)))
        }
        word @ ("lock" | "witness") => note(witness::parse(host, word, w)),
        word @ ("works" | "matches" | "resembles" | "lists") => note(observed::parse(host, word, w)),
        word @ ("takes" | "drops" | "serves" | "lists-for" | "starts" | "finishes") => note(keys::parse(host, word, w)),
        "event" => note(turns::parse(host, w)),
        word @ ("wrote" | "requested" | "unread") => note(tapped::parse(host, word, w)),
        word @ ("tick" | "skips") => note(ticks::parse(host, word, w)),
        "fatal" => note(Body::Fatal { host, line: w.rest() }),
        "garbage" => note(Body::Garbage { host, what: w.rest() }),
        "applied" => note(Body::Applied {
            host,
            index: w.number(),
            term: w.number(),
            digest: w.number(),
        }),
        word => parse_operation(Process::Client(client), host, word, w),
    }
}

fn parse_operation(asked: Process, host: Name, word: &str, w: &mut Words) -> Parsed {
    let observe = |answer| Body::Observe { host, answer };
    let answered = |status| (asked, observe(None), Some((Kind::Ok, observe(Some(status)))));
    match word {
        "leads" => {
            let (epoch, reign, token) = w.claim();
            answered(Status {
                role: Role::Leader,
                epoch: Some(epoch),
                token,
                reign: Some(reign),
                leader: Some(host),
            })
        }
        "follows" => answered(Status {
            role: Role::Follower,
            epoch: w.0.next().map(|e| Epoch(e.parse().unwrap())),
            token: None,
            reign: None,
            leader: w.0.next().map(name),
        }),
        "silent" => (asked, observe(None), Some((Kind::Info, observe(None)))),
        "writes" => parse_write(asked, host, w),
        word => workloads::parse(asked, host, word, w),
    }
}

fn parse_write(asked: Process, host: Name, w: &mut Words) -> Parsed {
    let value = w.number();
    let write = |token, seq| Body::Write {
        host,
        value,
        token,
        seq,
    };
    let end = match w.next() {
        "ok" => {
            let (token, seq) = w.next().split_once('@').unwrap();
            let token = Some(Token(token.parse().unwrap()));
            (Kind::Ok, write(token, Some(seq.parse().unwrap())))
        }
        "fail" => (Kind::Fail, write(None, None)),
        "info" => (Kind::Info, write(None, None)),
        other => panic!("{other}"),
    };
    (asked, write(None, None), Some(end))
}

/// Parses a history. A newline or `;` separates two lines.
pub(super) fn history(text: &str) -> Vec<Event> {
    let lines = text.split(['\n', ';']).map(str::trim).filter(|l| !l.is_empty());
    let mut raw: Vec<(u64, Process, Kind, Body)> = Vec::new();
    for (client, line) in lines.enumerate() {
        let (times, words) = line.split_once(' ').unwrap_or_else(|| panic!("{line:?}"));
        let (begin, end) = times.split_once("..").unwrap_or((times, times));
        let begin: u64 = begin.parse().unwrap();
        let end: u64 = end.parse().unwrap();
        let (process, body, ended) = parse_line(client as u32, words);
        let operation = matches!(process, Process::Client(_)) || matches!(body, Body::Fault(_) | Body::Heal(_));
        raw.push((begin, process, if operation { Kind::Invoke } else { Kind::Info }, body));
        raw.extend(ended.map(|(kind, body)| (end, process, kind, body)));
    }
    raw.sort_by_key(|(time, ..)| *time);
    let event = |(index, (time, process, kind, body))| Event {
        index: index as u64,
        time: Nanos::millis(time),
        process,
        kind,
        error: match (kind, &body) {
            (Kind::Fail, Body::Cas { .. }) => Some("mismatch".to_string()),
            _ => None,
        },
        body,
    };
    raw.into_iter().enumerate().map(|(i, r)| event((i, r))).collect()
}

/// Returns the verdict of `checker` on a history, and asserts that all verdicts are well-formed.
pub(super) fn verdict(header: &Header, checker: &str, text: &str) -> Verdict {
    let events = history(text);
    let verdicts = judge(header, &events);
    verdicts.iter().for_each(|v| well_formed(v, &events));
    let found = verdicts.into_iter().find(|v| v.checker == checker);
    found.unwrap_or_else(|| panic!("{checker} does not apply"))
}

/// Judges a history. Asserts that no checker depends on an event outside of its topics.
pub(super) fn judge(header: &Header, events: &[Event]) -> Vec<Verdict> {
    let verdicts = super::judge(header, events);
    let mut reference = crate::Judge::without_topics(header);
    events.iter().for_each(|event| reference.process_event(event));
    assert_eq!(verdicts, reference.finish());
    verdicts
}

/// Asserts that the evidence of each anomaly is sorted, and that the explanation refers only to this evidence.
pub(super) fn well_formed(verdict: &Verdict, events: &[Event]) {
    assert!(!verdict.summary.is_empty());
    for a in &verdict.anomalies {
        assert!(!a.evidence.is_empty() && a.evidence.is_sorted(), "{a:?}");
        assert!(a.evidence.iter().all(|i| (*i as usize) < events.len()), "{a:?}");
        assert!(a.from <= a.to, "{a:?}");
        assert!(a.hosts.is_sorted() && !a.hosts.is_empty(), "{a:?}");
        let told = a.explanation.iter().flat_map(|s| s.split('#').skip(1));
        for number in told.map(|s| s.split(|c: char| !c.is_ascii_digit()).next().unwrap()) {
            assert!(
                a.evidence.contains(&number.parse().unwrap()),
                "#{number} is no evidence: {a:?}"
            );
        }
    }
}

#[track_caller]
pub(super) fn valid(checker: &str, text: &str) {
    let v = verdict(&header(), checker, text);
    assert_eq!((v.validity, v.total_anomalies), (Validity::Valid, 0), "{v:#?}");
}

/// Asserts an invalid verdict with exactly one anomaly, whose title contains `title`.
#[track_caller]
pub(super) fn invalid(checker: &str, text: &str, title: &str) {
    let v = verdict(&header(), checker, text);
    assert_eq!((v.validity, v.total_anomalies), (Validity::Invalid, 1), "{v:#?}");
    assert!(v.anomalies[0].title.contains(title), "{v:#?}");
}

/// Asserts a valid verdict with exactly one hazard, whose title contains `title`.
#[track_caller]
pub(super) fn hazard(header: &Header, checker: &str, text: &str, title: &str) {
    let v = verdict(header, checker, text);
    assert_eq!(
        (v.validity, v.total_anomalies),
        (Validity::ValidWithHazards, 1),
        "{v:#?}"
    );
    assert_eq!(v.anomalies[0].severity, Severity::Hazard);
    assert!(v.anomalies[0].title.contains(title), "{v:#?}");
}

#[track_caller]
pub(super) fn unknown(checker: &str, text: &str, why: &str) {
    let v = verdict(&header(), checker, text);
    assert_eq!(v.validity, Validity::Unknown, "{v:#?}");
    assert!(v.summary.contains(why), "{v:#?}");
}
