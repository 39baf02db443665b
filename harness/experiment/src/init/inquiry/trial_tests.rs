//! Runs inquiries against a model of three replicas that share leases.
use super::recording::Recording;
use super::services::services;
use super::{Finding, Inquiry, Instruction, Member, Setting};
use splitbrain_core::deploy::Observation;
use splitbrain_core::event::{FaultStep, Process};
use splitbrain_core::{Action, Body, Event, FaultKind, Kind, Name, Nanos};
use splitbrain_systems::definitions::probe::{self, Fact};

const LEASE: u64 = 20;

/// What the replicas log. `{}` stands for the number of the lease, or of the job, and `{id}` for a new id. An
/// empty line is not logged.
#[derive(Clone, Copy, Default)]
struct Program {
    leases: usize,
    /// Line of the first host after each of its starts.
    first: &'static str,
    won: &'static str,
    lost: &'static str,
    work: &'static str,
    /// Tenths of a second between two lines of work.
    period: u64,
    /// Line with which a holder passes the lease on after a second.
    released: &'static str,
    /// Line of a leader that is cut off for a second.
    cut_off: &'static str,
    /// Whether such a leader works until the healing.
    lacks_deadline: bool,
    /// Whether a replica that is cut off works on.
    is_stubborn: bool,
    /// Whether an old leader takes the lease back after its fault, as one with a higher priority does.
    preempts: bool,
}

const PLAIN: Program = Program {
    leases: 1,
    first: "",
    won: "became leader",
    lost: "lost the leadership",
    work: "",
    period: 5,
    released: "",
    cut_off: "",
    lacks_deadline: false,
    is_stubborn: false,
    preempts: false,
};

struct Model {
    program: Program,
    inquiry: Inquiry,
    /// Tenths of a second.
    tick: u64,
    /// Holder of each lease, and the tick at which it won.
    holders: Vec<(usize, u64)>,
    /// The fault, its host and its first tick.
    fault: Option<(FaultKind, usize, u64)>,
    /// Hosts that have not noticed the loss of a lease.
    stale: Vec<(usize, usize)>,
}

pub(super) fn name(host: usize) -> Name {
    format!("c{}", host + 1).parse().unwrap()
}

pub(super) fn event(tick: u64, body: Body) -> Event {
    Event {
        index: 0,
        time: Nanos::millis(tick * 100),
        process: Process::Control,
        kind: Kind::Ok,
        body,
        error: None,
    }
}

pub(super) fn healing() -> Body {
    Body::Heal(FaultStep {
        fault: 1,
        kind: FaultKind::Pause,
        description: String::new(),
        targets: Vec::new(),
        action: Action::Resume { hosts: Vec::new() },
        proofs: Vec::new(),
    })
}

impl Model {
    fn send(&mut self, body: Body) {
        self.inquiry.apply_event(&event(self.tick, body));
    }

    fn log(&mut self, host: usize, text: &str, number: u64) {
        let line = format!(
            "12:00:{:02} INFO {}",
            self.tick / 10 % 60,
            text.replace("{}", &number.to_string())
                .replace("{id}", &format!("7f{:x}", self.tick * 7919 % 65521))
        );
        if !text.is_empty() {
            let host = name(host);
            let observation = Box::new(Observation::Line(line));
            self.send(Body::Surveyed { host, observation });
        }
    }

    fn start(&mut self, host: usize) {
        self.stale.retain(|(stale, _)| *stale != host);
        self.send(Body::Started {
            host: name(host),
            incarnation: 1,
        });
        self.send(Body::Ready { host: name(host) });
        self.log(host, "waiting for the lease", 0);
        self.log(host, if host == 0 { self.program.first } else { "" }, 0);
    }

    fn pass_on(&mut self, lease: usize) {
        let is_free = |host: &usize| self.fault.is_none_or(|fault| fault.1 != *host);
        let load = |host: &usize| self.holders.iter().filter(|holder| holder.0 == *host).count();
        let others = (1..3).map(|step| (self.holders[lease].0 + step) % 3);
        let host = others.filter(is_free).min_by_key(load).unwrap();
        self.holders[lease] = (host, self.tick);
        self.log(host, self.program.won, lease as u64);
    }

    fn run_programs(&mut self) {
        let program = self.program;
        if let Some((FaultKind::Partition, host, start)) = self.fault {
            if self.tick == start + 10 {
                self.log(host, program.cut_off, 0);
            } else if program.lacks_deadline && self.tick.is_multiple_of(program.period) {
                self.log(host, program.work, 0);
            }
        }
        for (lease, (host, since)) in self.holders.clone().into_iter().enumerate() {
            match self.fault.filter(|fault| fault.1 == host) {
                Some((.., start)) if self.tick >= start + LEASE => {
                    self.stale.push((host, lease));
                    self.pass_on(lease);
                }
                Some(_) => {}
                None if !program.released.is_empty() && self.tick >= since + 10 => {
                    self.log(host, program.released, lease as u64);
                    self.pass_on(lease);
                }
                None if self.tick.is_multiple_of(program.period) => {
                    self.log(host, program.work, self.tick / program.period)
                }
                None => {}
            }
        }
        if self.fault.is_none() && program.preempts {
            for (host, lease) in std::mem::take(&mut self.stale) {
                let (successor, _) = std::mem::replace(&mut self.holders[lease], (host, self.tick));
                self.log(successor, program.lost, lease as u64);
            }
        } else if self.fault.is_none() && !program.is_stubborn {
            for (host, lease) in std::mem::take(&mut self.stale) {
                self.log(host, program.lost, lease as u64);
            }
        } else if self.fault.is_none() && self.tick.is_multiple_of(5) {
            self.stale
                .clone()
                .into_iter()
                .for_each(|(host, _)| self.log(host, program.work, 0));
        }
    }

    fn execute(&mut self, step: &Instruction) {
        let ends = |kind| matches!(kind, FaultKind::Kill | FaultKind::Terminate);
        match *step {
            Instruction::Inject(kind, host) => {
                self.fault = Some((kind, (0..3).find(|n| name(*n) == host).unwrap(), self.tick));
                if ends(kind) {
                    self.send(Body::Exited {
                        host,
                        how: String::new(),
                        crash: false,
                        success: false,
                        error: None,
                    });
                }
            }
            Instruction::Heal => {
                let (kind, host, _) = self.fault.take().unwrap();
                self.send(healing());
                if ends(kind) {
                    self.start(host);
                }
            }
            Instruction::Say(_) | Instruction::Show(_) | Instruction::Finish => {}
        }
    }
}

fn inquire(program: Program) -> Finding {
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
        told: Default::default(),
    };
    let mut model = Model {
        program,
        inquiry: Inquiry::new((0..3).map(member).collect(), setting),
        tick: 1,
        holders: vec![(0, 0); program.leases],
        fault: None,
        stale: Vec::new(),
    };
    (0..3).for_each(|host| model.start(host));
    (0..program.leases).for_each(|lease| model.pass_on(lease));
    for tick in 2..5000 {
        model.tick = tick;
        model.run_programs();
        model.send(Body::Episode { number: 1 });
        let steps = if tick % 3 == 0 {
            model.inquiry.advance()
        } else {
            Vec::new()
        };
        steps.iter().for_each(|step| model.execute(step));
        if steps.contains(&Instruction::Finish) {
            return model.inquiry.into_findings().remove(0);
        }
    }
    panic!("the inquiry does not end");
}

/// Returns the keys `elected`, `deposed`, `work` and `job` of the best signal, and its holders.
#[track_caller]
fn keys(program: Program) -> ([String; 4], usize) {
    let finding = inquire(program);
    let best = finding.proven.first().unwrap_or_else(|| panic!("{finding:#?}")).clone();
    let keys = [
        best.observe.elected,
        best.observe.deposed,
        best.observe.work,
        best.observe.job,
    ];
    (keys.map(Option::unwrap_or_default), best.holders)
}

#[test]
fn a_line_of_the_start_is_dropped_although_its_words_fit() {
    let program = Program {
        first: "acquired the schema lock",
        won: "apples",
        ..PLAIN
    };
    assert_eq!(keys(program).0, ["apples", "lost the leadership", "", ""]);
}

#[test]
fn a_reign_that_never_closes_is_a_bug() {
    let stubborn = Program {
        is_stubborn: true,
        ..PLAIN
    };
    let finding = inquire(stubborn);
    assert_eq!(finding.proven[0].observe.elected.as_deref(), Some("became leader"));
    assert!(
        finding
            .bug
            .as_ref()
            .is_some_and(|bug| bug.what.contains("no step-down"))
    );
    assert!(
        finding.dropped[0].1.contains("never showed that it had stepped down"),
        "{finding:#?}"
    );
    assert_eq!(
        keys(Program {
            work: "sent mail",
            ..stubborn
        })
        .0,
        ["became leader", "", "sent mail", ""]
    );
}

#[test]
fn the_step_down_is_the_line_at_which_the_work_ends() {
    let program = Program {
        cut_off: "state changed from ACTIVE to EXPIRED",
        work: "sent mail",
        lacks_deadline: true,
        ..PLAIN
    };
    assert_eq!(keys(program).0[..3], [PLAIN.won, PLAIN.lost, program.work]);
}

#[test]
fn a_lock_that_is_released_gets_both_of_its_ends() {
    let program = Program {
        won: "lock acquired",
        lost: "lock lost",
        released: "lock released",
        ..PLAIN
    };
    assert_eq!(keys(program).0[..2], ["lock acquired", "lock released|lock lost"]);
}

#[test]
fn two_leaders_are_holders_only_if_the_program_says_so() {
    let two = Program { leases: 2, ..PLAIN };
    assert!(inquire(two).proven.is_empty());
    assert_eq!(
        keys(Program {
            won: "got a permit",
            lost: "lost the permit",
            ..two
        })
        .1,
        2
    );
}

#[test]
fn a_word_that_differs_between_the_leaders_is_a_key() {
    let program = Program {
        leases: 4,
        won: "acquired the lease of shard {}",
        lost: "shard {} lost its lease",
        ..PLAIN
    };
    let ([elected, deposed, ..], _) = keys(program);
    assert!(elected.starts_with("acquired the lease of shard (?P<key>"), "{elected}");
    assert!(deposed.starts_with("shard (?P<key>"), "{deposed}");
}

#[test]
fn numbers_that_continue_on_another_host_are_jobs() {
    let silent = Program {
        won: "",
        lost: "",
        ..PLAIN
    };
    assert_eq!(
        keys(Program {
            work: "ran tick {}",
            ..silent
        })
        .0[3],
        r"ran tick (?P<key>[\w.@-]+)"
    );
    assert_eq!(
        keys(Program {
            work: "sent mail",
            ..silent
        })
        .0,
        ["", "", "sent mail", ""]
    );
}

#[test]
fn a_key_can_be_a_field_beside_the_message() {
    let program = Program {
        leases: 4,
        won: r#"msg="lease acquired" shard={}"#,
        lost: r#"msg="lease lost" shard={}"#,
        ..PLAIN
    };
    let ([elected, deposed, ..], _) = keys(program);
    assert!(elected.starts_with("lease acquired.*shard=(?P<key>"), "{elected}");
    assert!(deposed.starts_with("lease lost.*shard=(?P<key>"), "{deposed}");
}

#[test]
fn a_tick_can_be_a_part_of_a_word() {
    let won = "";
    let lost = "";
    let work = "ran report:{}";
    assert_eq!(
        keys(Program {
            won,
            lost,
            work,
            ..PLAIN
        })
        .0[3],
        r"ran report:(?P<key>[\w.@-]+)"
    );
}

#[test]
fn the_first_runs_of_a_slow_job_are_no_work_of_a_leader() {
    let won = "";
    let lost = "";
    let work = "ran tick {}";
    let period = 40;
    assert_eq!(
        keys(Program {
            won,
            lost,
            work,
            period,
            ..PLAIN
        })
        .0[3],
        r"ran tick (?P<key>[\w.@-]+)"
    );
}

#[test]
fn ids_are_the_keys_of_workers_that_take_turns_but_not_of_a_leader() {
    let line = "running job {id}";
    let silent = Program {
        won: "",
        lost: "",
        ..PLAIN
    };
    let ([.., job], _) = keys(Program {
        released: line,
        ..silent
    });
    assert!(job.starts_with("running job (?P<key>"), "{job}");
    assert_eq!(keys(Program { work: line, ..silent }).0, ["", "", "running job", ""]);
}

#[test]
fn curator_leads_while_it_is_suspended_unless_its_work_stops() {
    let curator = Program {
        lost: "State change: LOST",
        ..PLAIN
    };
    assert!(inquire(curator).dropped[0].1.contains("suspended"));
    assert_eq!(
        keys(Program {
            work: "sent mail",
            ..curator
        })
        .0[1],
        "State change: LOST"
    );
    let suspended = Program {
        work: "sent mail",
        cut_off: "State change: SUSPENDED",
        ..curator
    };
    assert_eq!(keys(suspended).0[1], "State change: LOST|State change: SUSPENDED");
}

#[test]
fn the_successor_steps_down_for_a_leader_with_a_higher_priority() {
    let program = Program {
        won: "Entering MASTER STATE",
        lost: "Entering BACKUP STATE",
        preempts: true,
        ..PLAIN
    };
    assert_eq!(keys(program).0[..2], [program.won, program.lost]);
}

#[test]
fn a_proxy_shows_the_identity_of_a_member_or_has_a_telling_name() {
    let probes = probe::with_built_in(None).unwrap();
    let mut recording = Recording::default();
    let postgres = probes.iter().find(|probe| probe.name == "PostgreSQL").unwrap();
    let members = [
        ("db-1", "pg", "A"),
        ("db-2", "pg", "B"),
        ("front", "lb", "A"),
        ("haproxy", "h", ""),
        ("other", "o", ""),
    ];
    let members = members.map(|(name, image, identity)| {
        let host = name.parse().unwrap();
        recording.apply_event(&event(0, Body::Started { host, incarnation: 1 }));
        let facts = [
            (Fact::Address, "{ip}:5432"),
            (Fact::Cluster, "7"),
            (Fact::Identity, identity),
        ];
        for (fact, value) in facts.into_iter().take(if identity.is_empty() { 1 } else { 3 }) {
            let url = postgres.url(fact);
            let place = Default::default();
            let observation = Box::new(Observation::Field {
                url,
                place,
                value: value.into(),
            });
            recording.apply_event(&event(0, Body::Surveyed { host, observation }));
        }
        Member {
            host,
            name: name.into(),
            image: image.into(),
            start: String::new(),
        }
    });
    let [service] = &services(&members, &recording, &probes)[..] else {
        panic!()
    };
    assert_eq!(service.hosts, [members[0].host, members[1].host]);
    assert_eq!(service.proxies, [members[2].host, members[3].host]);
}
