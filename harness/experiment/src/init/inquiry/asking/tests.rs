//! Runs inquiries against three replicas whose lines and requests a function describes.
use crate::init::Discovery;
use crate::init::inquiry::trial_tests::{event, healing, name};
use crate::init::inquiry::{Hints, Inquiry, Member, Setting, Step, Told};
use crate::init::plan::drafted;
use crate::plan_file::parse;
use regex::Regex;
use splitbrain_core::added::{AddedEvent, SampledRequest, WriteOutcome, WriteProtocol};
use splitbrain_core::deploy::Sighting;
use splitbrain_core::model::{Model, Observe, TypedEvent};
use splitbrain_core::{Body, FaultKind, Nanos};

const LEASE: u64 = 3;

/// One second of one replica.
struct Turn {
    host: usize,
    second: u64,
    /// The replicas that have no fault, or whose lease still lasts. The first one leads.
    members: Vec<usize>,
}

impl Turn {
    fn owns(&self, item: u64) -> bool {
        self.members[item as usize % self.members.len()] == self.host
    }
}

struct Seen {
    discovery: Discovery,
    observe: Observe,
    text: String,
    /// Second of the question.
    asked: Option<u64>,
}

/// A text that starts with a command is a request.
fn body(host: usize, line: String) -> Body {
    let (protocol, words) = match line.split(' ').next().unwrap() {
        "INSERT" => (WriteProtocol::Postgres, 3),
        "LPUSH" => (WriteProtocol::Redis, 1),
        "POST" => (WriteProtocol::Http, 1),
        _ => {
            return Body::Surveyed {
                host: name(host),
                sighting: Box::new(Sighting::Line(line)),
            };
        }
    };
    let kind = Vec::from_iter(line.split(' ').take(words)).join(" ");
    let (to, outcome) = (None, WriteOutcome::Ok);
    AddedEvent::Sampled(SampledRequest {
        line,
        kind,
        protocol,
        to,
        outcome,
        change: None,
    })
    .into_body(name(host))
}

/// What each test must see through: a migration, an error of the leader, and the routine of all replicas.
fn noise(turn: &Turn) -> Vec<String> {
    let Turn { host, second, .. } = *turn;
    let all = [
        (
            host == 1 && second < 6,
            format!("INSERT INTO migrations (version) VALUES ({second})"),
        ),
        (turn.owns(0), "ERROR metrics exporter is unreachable".into()),
        (
            true,
            format!(
                "INSERT INTO visits (id) VALUES ('{:x}')",
                (second * 3 + host as u64).pow(5) + 16
            ),
        ),
        (second.is_multiple_of(5), format!("pool size={second}")),
    ];
    all.into_iter()
        .filter_map(|(is_due, text)| is_due.then_some(text))
        .collect()
}

fn inquire(hints: Hints, draft: &str, program: impl Fn(&Turn) -> Vec<String>) -> Seen {
    let draft = parse(&format!(
        "[deploy]\nservers = 'redis'\n[deploy.candidate]\ncommand = 'app'\n{draft}"
    ))
    .unwrap();
    let draft = Model::decode(&draft).unwrap();
    let member = |host| Member {
        host: name(host),
        name: "app".into(),
        image: String::new(),
        start: String::new(),
    };
    let setting = Setting {
        probes: Vec::new(),
        patience: Nanos::secs(45),
        is_attached: false,
        server: None,
        are_servers: false,
        told: Told {
            hints,
            draft: drafted(&draft),
        },
    };
    let start = |host| {
        [
            Body::Started {
                host: name(host),
                incarnation: 1,
            },
            Body::Ready { host: name(host) },
        ]
    };
    let mut inquiry = Inquiry::new((0..3).map(member).collect(), setting);
    let (mut members, mut fault, mut asked) = (vec![0, 1, 2], None::<(usize, u64)>, None);
    let mut bodies = Vec::from_iter((0..3).flat_map(start));
    for second in 1..900 {
        members.retain(|host| fault.is_none_or(|(own, since)| own != *host || second < since + LEASE));
        for host in (0..3).filter(|host| fault.is_none_or(|(own, _)| own != *host)) {
            let turn = Turn {
                host,
                second,
                members: members.clone(),
            };
            bodies.extend(
                noise(&turn)
                    .into_iter()
                    .chain(program(&turn))
                    .map(|text| body(host, text)),
            );
        }
        bodies
            .drain(..)
            .for_each(|it| inquiry.apply_event(&TypedEvent::of(&event(second * 10, it))));
        inquiry.apply_event(&TypedEvent::of(&event(second * 10 + 5, Body::Episode { number: 1 })));
        for step in inquiry.advance() {
            match step {
                Step::Inject(kind, host) => {
                    fault = (0..3).find(|n| name(*n) == host).map(|n| (n, second));
                    let ends = matches!(kind, FaultKind::Kill | FaultKind::Terminate);
                    bodies.extend(ends.then(|| Body::Exited {
                        host,
                        how: String::new(),
                        crash: false,
                    }));
                }
                Step::Heal => {
                    let (host, _) = fault.take().unwrap();
                    members.retain(|it| *it != host);
                    members.push(host);
                    bodies.extend([healing()].into_iter().chain(start(host)));
                }
                Step::Show(_) => asked = Some(second),
                Step::Say(_) => {}
                Step::Finish => {
                    let discovery = Discovery::new(inquiry.into_findings().remove(0), &draft);
                    let text = discovery.plan_text_for(&draft, "".as_ref());
                    let observe = drafted(&discovery.plan(&draft));
                    return Seen {
                        discovery,
                        observe,
                        text,
                        asked,
                    };
                }
            }
        }
    }
    panic!("the inquiry does not end");
}

fn when(is_due: bool, text: String) -> Vec<String> {
    Vec::from_iter(is_due.then_some(text))
}

fn invoices(turn: &Turn) -> Vec<String> {
    when(
        turn.owns(0),
        format!("INSERT INTO invoices (id) VALUES ({})", turn.second),
    )
}

fn work(hint: &str) -> Hints {
    Hints {
        work: Some(hint.into()),
        ..Hints::default()
    }
}

fn captured(pattern: &str, group: &str, text: &str) -> String {
    Regex::new(pattern).unwrap().captures(text).expect(pattern)[group].into()
}

#[test]
fn the_write_that_moves_is_first_and_noise_is_no_choice() {
    let seen = inquire(Hints::default(), "", invoices);
    assert_eq!(
        seen.observe.write_patterns(),
        [r"^INSERT INTO invoices\b"],
        "{}",
        seen.text
    );
    let examples = Vec::from_iter(seen.discovery.question().choices.iter().map(|it| &it.example));
    assert!(examples[0].contains("invoices"), "{examples:?}");
    assert!(
        !examples
            .iter()
            .any(|it| it.contains("migrations") || it.contains("ERROR")),
        "{examples:?}"
    );
    assert!(seen.asked.is_some_and(|second| second < 30) && seen.discovery.bug().is_none());
}

#[test]
fn a_job_is_not_the_record_that_a_queue_writes_at_each_step() {
    let hints = Hints {
        job: Some("remind(N)".into()),
        ..Hints::default()
    };
    let seen = inquire(hints, "", |turn| {
        let record = |job| format!("LPUSH states remind({job})");
        match turn.second {
            1 if turn.host == 0 => (2..200).map(record).collect(),
            job @ 2.. if turn.owns(job) => vec![record(job), format!("running remind({job})")],
            _ => Vec::new(),
        }
    });
    assert!(
        seen.observe.job.is_some() && seen.observe.writes.is_none(),
        "{}",
        seen.text
    );
}

#[test]
fn the_audit_of_starts_and_failovers_is_no_work() {
    let has_recorded = std::cell::RefCell::new([false; 3]);
    let seen = inquire(Hints::default(), "", |turn| {
        let nodes = match turn.second {
            1 => vec![turn.host; 2],
            _ if turn.members.len() == 2 && !std::mem::replace(&mut has_recorded.borrow_mut()[turn.host], true) => {
                vec![turn.host, if turn.owns(0) { 0 } else { turn.host }]
            }
            _ => Vec::new(),
        };
        let audit = nodes
            .iter()
            .map(|node| format!("INSERT INTO audit (node) VALUES ({node})"));
        audit.chain(invoices(turn)).collect()
    });
    assert_eq!(seen.observe.write_patterns(), [r"^INSERT INTO invoices\b"]);
}

#[test]
fn words_reject_no_work() {
    for line in ["sent campaign email", "synced 40 rows, 0 errors"] {
        let seen = inquire(Hints::default(), "", |turn| when(turn.owns(0), line.into()));
        assert!(
            Regex::new(&seen.observe.work.expect(&seen.text))
                .unwrap()
                .is_match(line)
        );
    }
}

#[test]
fn a_pool_gets_the_value_that_its_workers_share() {
    for request in [
        "INSERT INTO mails (note, at, order_id) VALUES ('a, b', 17.{}1, {})",
        r#"POST api.test/v1/charges {"at": 17.{}1, "order": {}}"#,
        "LPUSH queue:mail {}",
    ] {
        let text = |number: u64| request.replace("{}", &number.to_string());
        let seen = inquire(Hints::default(), "", |turn| {
            when(turn.owns(turn.second), text(turn.second))
        });
        assert_eq!(
            captured(
                seen.observe.write_patterns().first().expect(&seen.text),
                "job",
                &text(4711)
            ),
            "4711"
        );
    }
}

#[test]
fn the_consumer_of_a_queue_ranks_before_its_producer() {
    let id = |second: u64| format!("id{:x}", (second + 50).pow(5));
    let seen = inquire(Hints::default(), "", |turn| {
        let (new, old) = (id(turn.second), id(turn.second - 1));
        let texts = [format!("LPUSH orders {new}"), format!("LPUSH receipts {old}")];
        Vec::from_iter(texts.into_iter().filter(|_| turn.owns(turn.second)))
    });
    assert!(
        seen.observe.write_patterns().concat().contains("receipts"),
        "{}",
        seen.text
    );
}

#[test]
fn a_value_that_stays_with_one_replica_and_then_moves_is_a_key() {
    let seen = inquire(Hints::default(), "", |turn| {
        let owner = |shard: &usize| {
            turn.members
                .iter()
                .find(|it| **it == shard % 3)
                .unwrap_or(&turn.members[0])
        };
        (0..6)
            .filter(|shard| *owner(shard) == turn.host)
            .map(|shard| format!("LPUSH shard:{shard} rows"))
            .collect()
    });
    assert_eq!(
        captured(
            seen.observe.write_patterns().first().expect(&seen.text),
            "key",
            "LPUSH shard:9 rows"
        ),
        "9"
    );
}

#[test]
fn a_hint_marks_the_job_and_shows_the_nearest_text_if_it_is_wrong() {
    let hints = Hints {
        job: Some("remind(N)".into()),
        ..Hints::default()
    };
    let program = |turn: &Turn| {
        when(
            turn.owns(0),
            format!("run {} of tasks.remind({})", turn.second + 90, turn.second),
        )
    };
    let seen = inquire(hints, "", program);
    assert_eq!(
        captured(&seen.observe.job.expect(&seen.text), "key", "run 1 of tasks.remind(77)"),
        "77"
    );
    let seen = inquire(work("invioces"), "", invoices);
    assert!(seen.discovery.signal.is_none() && !seen.discovery.answers().is_empty());
    assert!(
        seen.text.contains("The nearest ones:\n#   INSERT INTO invoices"),
        "{}",
        seen.text
    );
}

#[test]
fn behaviour_that_contradicts_the_user_is_a_bug() {
    let elected = Hints {
        elected: Some("on duty".into()),
        ..Hints::default()
    };
    let stuck = inquire(Hints::default(), "", |turn| {
        when(turn.host == 0, "LPUSH mail hello".into())
    });
    let two = inquire(elected, "", |turn| {
        when(turn.host < 2 && turn.second == 1, "now on duty".into())
    });
    assert!(two.text.contains("These keys see no work"), "{}", two.text);
    for (seen, expected) in [
        (stuck, "No replica took over"),
        (two, "c1 and c2 led at once"),
        (
            inquire(work("visits"), "", invoices),
            "both did the work, without any fault. If replicas may take turns",
        ),
    ] {
        assert!(
            seen.discovery.bug().is_some_and(|(what, _)| what.contains(expected)),
            "{}",
            seen.text
        );
        assert!(
            seen.discovery.signal.is_some() && !seen.text.contains("promises"),
            "{}",
            seen.text
        );
    }
}

#[test]
fn the_keys_of_a_draft_stay() {
    let seen = inquire(
        Hints::default(),
        "observe = { writes = 'INTO visi', idle = '9s' }",
        invoices,
    );
    assert_eq!(seen.observe.write_patterns(), ["INTO visi"]);
    assert_eq!(seen.observe.idle, Some(Nanos::secs(9)));
}
