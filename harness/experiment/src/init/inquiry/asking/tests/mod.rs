//! Runs inquiries against three replicas whose lines and requests a function describes.
mod plans;
mod ranking;

use crate::init::Discovery;
use crate::init::inquiry::trial_tests::{event, healing, name};
use crate::init::inquiry::{Hints, Inquiry, Instruction, Member, Setting, Told};
use crate::init::plan::drafted;
use crate::plan_file::parse;
use regex::Regex;
use splitbrain_core::deploy::{Observation, Observe};
use splitbrain_core::writes::{SampledRequest, WriteChange, WriteOutcome, WriteProtocol};
use splitbrain_core::{Body, FaultKind, Nanos, Plan, UnsolicitedEvent, Validity};
use splitbrain_systems::definitions::probe;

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

/// A text that starts with a command is a request, and `address IP up` shows an address.
fn body(host: usize, line: String) -> Body {
    let (protocol, words, change) = match line.split(' ').next().unwrap() {
        "INSERT" => (WriteProtocol::Postgres, 3, WriteChange::Addition),
        "DELETE" => (WriteProtocol::Postgres, 3, WriteChange::Conditional),
        "UPDATE" => (WriteProtocol::Postgres, 2, WriteChange::Overwrite),
        "LPUSH" => (WriteProtocol::Redis, 1, WriteChange::Addition),
        "POST" => (WriteProtocol::Http, 1, WriteChange::Addition),
        "address" => {
            let (_, address, state) = line.split(' ').fold(("", "", ""), |(_, b, c), word| (b, c, word));
            let url = probe::ADDRESSES.into();
            let place = probe::place_of(address.parse().ok());
            let value = if state == "up" { probe::LEADER } else { "" }.into();
            let host = name(host);
            return Body::Surveyed {
                host,
                observation: Box::new(Observation::Field { url, place, value }),
            };
        }
        _ => {
            return Body::Surveyed {
                host: name(host),
                observation: Box::new(Observation::Line(line)),
            };
        }
    };
    let kind = line.split(' ').take(words).collect::<Vec<_>>().join(" ");
    UnsolicitedEvent::Sampled(Box::new(SampledRequest {
        line,
        kind,
        protocol,
        to: None,
        outcome: WriteOutcome::Ok,
        change: Some(change),
    }))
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
    inquire_into(&draft, hints, program)
}

fn inquire_into(draft: &Plan, hints: Hints, program: impl Fn(&Turn) -> Vec<String>) -> Seen {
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
            draft: drafted(draft),
            shape: draft.deploy.shape,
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
    let mut members = vec![0, 1, 2];
    let mut fault = None::<(usize, u64)>;
    let mut asked = None;
    let mut bodies: Vec<_> = (0..3).flat_map(start).collect();
    let mut fault_free = Vec::new();
    let mut is_fault_free = true;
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
        for event in bodies.drain(..).map(|body| event(second * 10, body)) {
            inquiry.apply_event(&event);
            fault_free.extend(is_fault_free.then_some(event));
        }
        inquiry.apply_event(&event(second * 10 + 5, Body::Episode { number: 1 }));
        for step in inquiry.advance() {
            match step {
                Instruction::Inject(kind, host) => {
                    is_fault_free = false;
                    fault = (0..3).find(|n| name(*n) == host).map(|n| (n, second));
                    let ends = matches!(kind, FaultKind::Kill | FaultKind::Terminate);
                    bodies.extend(ends.then(|| Body::Exited {
                        host,
                        how: String::new(),
                        crash: false,
                        success: false,
                        error: None,
                    }));
                }
                Instruction::Heal => {
                    let (host, _) = fault.take().unwrap();
                    members.retain(|member| *member != host);
                    members.push(host);
                    bodies.extend([healing()].into_iter().chain(start(host)));
                }
                Instruction::Show(_) => asked = Some(second),
                Instruction::Say(_) => {}
                Instruction::Finish => {
                    let discovery = Discovery::judged(inquiry.into_findings().remove(0), draft, draft, &fault_free);
                    let text = discovery.plan_text(draft, "".as_ref());
                    let observe = drafted(&discovery.plan(draft));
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
    is_due.then_some(text).into_iter().collect()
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
