//! Model of a correct system under faults. No checker may report a violation in the histories of this model.
//!
//! Time advances in steps, and each step executes a random action. Events are recorded after random delays, so an
//! `elected` event may arrive after the next election. The storage may store a write after the writer reported an
//! unknown outcome. An old leader may still believe that it leads. After a restart, a host may have an older state than
//! before the restart. In all histories, each term has at most one leader, and terms increase. In [`Sort::Lease`], a
//! reign begins only after the previous reign has ended.
use splitbrain_core::event::{FaultStep, RunPhase};
use splitbrain_core::fault::FaultKind;
use splitbrain_core::{Action, Body, Epoch, Event, Kind, Name, Nanos, Process, Reign, Role, Status, Token};

/// Kind of system that the model simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sort {
    /// One leader per term. Reigns may overlap. A reign may begin long after the election.
    Raft,
    /// Reigns never overlap, and their terms increase in real time.
    Lease,
}

/// Random number generator (splitmix64).
pub(crate) struct Chance(pub u64);

impl Chance {
    pub fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % n.max(1)
    }
}

#[derive(Clone, Copy)]
struct Lead {
    epoch: u64,
    reign: u64,
    base: u64,
}

struct Host {
    name: Name,
    up: bool,
    incarnation: u32,
    reigns: u64,
    known: u64,
    leader: Option<Name>,
    lead: Option<Lead>,
    applied: u64,
    /// Time at which the last event of the host was recorded.
    said: u64,
    /// Time at which the host was last started.
    ready: u64,
}

struct Sent {
    arrives: u64,
    host: usize,
    client: u32,
    token: u64,
    base: u64,
    value: u64,
    answered: bool,
}

/// Event, and the time in microseconds at which the control process records the event.
type Raw = (u64, Process, Kind, Body);

/// Model of a system with three hosts and a storage. Times are in microseconds.
pub(super) struct Model {
    sort: Sort,
    fenced: bool,
    chance: Chance,
    now: u64,
    hosts: Vec<Host>,
    out: Vec<Raw>,
    term: u64,
    /// Election winners that do not lead yet: host, incarnation, term, and the time at which the reign will begin.
    won: Vec<(usize, u32, u64, u64)>,
    sent: Vec<Sent>,
    highest: u64,
    seq: u64,
    storage_said: u64,
    clients: u32,
    faults: u32,
}

const STEP: u64 = 2_000;
const DELAY: u64 = 40_000;
/// Maximum number of generated events that are not recorded yet.
const RECENT: usize = 1000;

impl Model {
    pub fn new(sort: Sort, fenced: bool, seed: u64) -> Model {
        let host = |n| Host {
            name: Name::from_prefix_and_number("n", n),
            up: true,
            incarnation: 1,
            reigns: 0,
            known: 0,
            leader: None,
            lead: None,
            applied: 0,
            said: 0,
            ready: 0,
        };
        Model {
            sort,
            fenced,
            chance: Chance(seed),
            now: 0,
            hosts: (1..=3).map(host).collect(),
            out: Vec::new(),
            term: 0,
            won: Vec::new(),
            sent: Vec::new(),
            highest: 0,
            seq: 0,
            storage_said: 0,
            clients: 0,
            faults: 0,
        }
    }

    /// Generates a complete history of `steps` steps.
    pub fn run(&mut self, steps: u64) -> Vec<Event> {
        for host in 0..3 {
            let host = self.hosts[host].name;
            self.put(
                0,
                Process::Host(host),
                Kind::Info,
                Body::Started { host, incarnation: 1 },
            );
        }
        self.phase(RunPhase::Setup);
        self.now = 10_000;
        self.phase(RunPhase::Faults);
        for _ in 0..steps {
            self.now += STEP;
            self.step();
        }
        self.recover();
        let mut raw = std::mem::take(&mut self.out);
        raw.sort_by_key(|(time, ..)| *time);
        let event = |(index, (time, process, kind, body))| Event {
            index,
            time: Nanos::micros(time),
            process,
            kind,
            body,
            error: None,
        };
        (0..).zip(raw).map(event).collect()
    }

    fn put(&mut self, time: u64, process: Process, kind: Kind, body: Body) {
        self.out.push((time, process, kind, body));
    }

    fn phase(&mut self, phase: RunPhase) {
        self.put(self.now, Process::Control, Kind::Info, Body::Phase { phase });
    }

    /// Records an event of a host after a random delay. Events of one host arrive in order.
    fn say(&mut self, host: usize, body: Body) {
        let at = (self.now + self.chance.below(DELAY)).max(self.hosts[host].said + 1);
        self.hosts[host].said = at;
        self.put(at, Process::Host(self.hosts[host].name), Kind::Info, body);
    }

    fn step(&mut self) {
        let host = self.chance.below(3) as usize;
        match self.chance.below(100) {
            0..3 => self.elect(host),
            3..10 => self.learn(host),
            10..11 => self.kill(host),
            11..14 => self.start(host),
            14..16 if self.hosts[host].lead.is_some() => self.depose(host),
            16..60 => self.observe(host),
            60..85 => self.write(host),
            85..95 => self.apply(host),
            _ => {}
        }
        self.begin_reigns();
        self.store();
    }

    fn elect(&mut self, host: usize) {
        let leads = self.hosts.iter().any(|h| h.lead.is_some());
        if !self.hosts[host].up || (self.sort == Sort::Lease && leads) {
            return;
        }
        self.term += 1 + self.chance.below(3);
        let late = match self.sort {
            Sort::Raft => self.chance.below(3 * DELAY),
            Sort::Lease => 0,
        };
        self.won
            .push((host, self.hosts[host].incarnation, self.term, self.now + late));
    }

    /// An election winner begins its reign only if it has seen no higher term since its election.
    fn begin_reigns(&mut self) {
        let now = self.now;
        let due: Vec<_> = self.won.extract_if(.., |(.., at)| *at <= now).collect();
        for (host, incarnation, term, _) in due {
            let h = &self.hosts[host];
            if !h.up || h.incarnation != incarnation || h.known > term {
                continue;
            }
            if h.lead.is_some() {
                self.depose(host);
            }
            // The new leader reads the storage, which raises the storage's highest token.
            let seq = self.seq;
            self.highest = self.highest.max(token(term).0);
            let h = &mut self.hosts[host];
            h.known = term;
            h.reigns += 1;
            h.leader = Some(h.name);
            let name = h.name;
            let reign = Reign(h.reigns);
            h.lead = Some(Lead {
                epoch: term,
                reign: h.reigns,
                base: seq,
            });
            self.say(
                host,
                Body::Elected {
                    host: name,
                    epoch: Epoch(term),
                    token: Some(token(term)),
                    reign,
                },
            );
        }
    }

    fn depose(&mut self, host: usize) {
        let h = &mut self.hosts[host];
        h.leader = None;
        let Some(lead) = h.lead.take() else { return };
        let host_name = h.name;
        let reign = Reign(lead.reign);
        let why = "heard of a higher term".to_string();
        self.say(
            host,
            Body::Deposed {
                host: host_name,
                reign,
                why,
            },
        );
    }

    fn learn(&mut self, host: usize) {
        let heard = self.chance.below(self.term + 1);
        if !self.hosts[host].up || heard <= self.hosts[host].known {
            return;
        }
        self.depose(host);
        // A follower may report a wrong leader, so the model chooses a random host.
        let leader = self.hosts[self.chance.below(3) as usize].name;
        let h = &mut self.hosts[host];
        h.known = heard;
        h.leader = Some(leader);
    }

    fn kill(&mut self, host: usize) {
        if !self.hosts[host].up {
            return;
        }
        self.faults += 1;
        let name = self.hosts[host].name;
        let hosts = vec![name];
        let unsynced = Default::default();
        let step = fault(self.faults, Action::Kill { hosts, unsynced });
        self.put(self.now, Process::Nemesis, Kind::Invoke, Body::Fault(step.clone()));
        let confirmed = self.now + 1 + self.chance.below(DELAY);
        self.put(confirmed, Process::Nemesis, Kind::Ok, Body::Fault(step));
        let now = self.now;
        let h = &mut self.hosts[host];
        h.up = false;
        h.lead = None;
        h.said = h.said.max(confirmed);
        // A killed host sends no more answers, so the outcome of its pending operations is unknown.
        for (time, process, kind, body) in self.out.iter_mut().rev().take(RECENT) {
            if *time > now && matches!(process, Process::Client(_)) && body.host() == Some(name) {
                *kind = Kind::Info;
                match body {
                    Body::Observe { answer, .. } => *answer = None,
                    Body::Write { token, seq, .. } => {
                        *token = None;
                        *seq = None;
                    }
                    _ => {}
                }
            }
        }
        let lost = self.sent.iter_mut().filter(|s| s.host == host && s.answered);
        for (client, value) in lost
            .map(|s| (std::mem::take(&mut s.answered), s.client, s.value))
            .map(|(_, c, v)| (c, v))
        {
            let body = written(name, value, None);
            self.out.push((confirmed, Process::Client(client), Kind::Info, body));
        }
    }

    fn start(&mut self, host: usize) {
        if self.hosts[host].up {
            return;
        }
        let looks_back = self.chance.below(self.hosts[host].known + 1);
        let at = self.hosts[host].said.max(self.now) + 1 + self.chance.below(DELAY);
        let h = &mut self.hosts[host];
        h.up = true;
        h.incarnation += 1;
        h.reigns = 0;
        h.leader = None;
        h.applied = looks_back.min(h.applied);
        h.known = looks_back;
        h.said = at;
        h.ready = at;
        let host = h.name;
        let incarnation = h.incarnation;
        self.put(at, Process::Host(host), Kind::Info, Body::Started { host, incarnation });
    }

    /// Records a status request that was sent at most `DELAY` ago, and its answer.
    fn observe(&mut self, host: usize) {
        let asked = self
            .now
            .saturating_sub(self.chance.below(DELAY))
            .max(self.hosts[host].ready + 1);
        if !self.hosts[host].up || asked > self.now {
            return;
        }
        let h = &self.hosts[host];
        let host_name = h.name;
        let status = Status {
            role: if h.lead.is_some() { Role::Leader } else { Role::Follower },
            epoch: Some(Epoch(h.known)),
            token: h.lead.map(|l| token(l.epoch)),
            reign: h.lead.map(|l| Reign(l.reign)),
            leader: h.leader,
        };
        self.clients += 1;
        let client = Process::Client(self.clients);
        let body = |answer| Body::Observe {
            host: host_name,
            answer,
        };
        let answered = self.now + 1 + self.chance.below(DELAY);
        self.put(asked, client, Kind::Invoke, body(None));
        self.put(answered, client, Kind::Ok, body(Some(status)));
        // In most cases, later events of this host are recorded after this answer.
        if self.chance.below(5) > 0 {
            self.hosts[host].said = self.hosts[host].said.max(answered);
        }
    }

    fn write(&mut self, host: usize) {
        let (Some(lead), true) = (self.hosts[host].lead, self.now > self.hosts[host].ready) else {
            return;
        };
        self.clients += 1;
        let client = self.clients;
        let value = u64::from(self.clients);
        let name = self.hosts[host].name;
        self.put(
            self.now,
            Process::Client(client),
            Kind::Invoke,
            written(name, value, None),
        );
        let answered = self.chance.below(4) > 0;
        if !answered {
            let end = self.now + 1 + self.chance.below(DELAY);
            self.put(end, Process::Client(client), Kind::Info, written(name, value, None));
        }
        self.sent.push(Sent {
            arrives: self.now + self.chance.below(2 * DELAY),
            host,
            client,
            token: token(lead.epoch).0,
            base: lead.base,
            value,
            answered,
        });
    }

    fn store(&mut self) {
        let now = self.now;
        let mut arrived: Vec<Sent> = self.sent.extract_if(.., |s| s.arrives <= now).collect();
        arrived.sort_by_key(|s| s.arrives);
        for sent in arrived {
            self.storage_said = (now + self.chance.below(DELAY)).max(self.storage_said);
            let token = Token(sent.token);
            let by = self.hosts[sent.host].name;
            let value = sent.value;
            let accepted = !self.fenced || sent.token >= self.highest;
            self.highest = self.highest.max(sent.token);
            let highest = Token(self.highest);
            let (line, end) = if accepted {
                self.seq += 1;
                let seq = self.seq;
                let line = Body::Stored {
                    seq,
                    token,
                    value,
                    base: sent.base,
                    by,
                };
                (line, (Kind::Ok, written(by, value, Some((token, seq)))))
            } else {
                let line = Body::Rejected {
                    token,
                    highest,
                    value,
                    by,
                };
                (line, (Kind::Fail, written(by, value, None)))
            };
            let storage = Process::Host(super::name("storage"));
            self.put(self.storage_said, storage, Kind::Info, line);
            if sent.answered {
                let seq = self.seq;
                if accepted && let Some(lead) = &mut self.hosts[sent.host].lead {
                    lead.base = lead.base.max(seq);
                }
                let at = now + 1 + self.chance.below(DELAY);
                self.put(at, Process::Client(sent.client), end.0, end.1);
            }
        }
    }

    fn apply(&mut self, host: usize) {
        // In this model, the commit index is equal to the current term.
        let h = &mut self.hosts[host];
        if !h.up || h.applied >= self.term {
            return;
        }
        h.applied += 1;
        let name = h.name;
        let index = h.applied;
        self.say(
            host,
            Body::Applied {
                host: name,
                index,
                term: index / 3,
                digest: index * 77,
            },
        );
    }

    /// Heals all faults, elects a final leader that all hosts accept, and sends a status request to every host.
    fn recover(&mut self) {
        self.phase(RunPhase::Heal);
        for fault_number in 1..=self.faults {
            let step = fault(fault_number, Action::Start { hosts: vec![] });
            self.put(self.now, Process::Nemesis, Kind::Invoke, Body::Heal(step.clone()));
            self.put(self.now + 1, Process::Nemesis, Kind::Ok, Body::Heal(step));
        }
        (0..3).for_each(|host| self.start(host));
        self.now += 10 * DELAY;
        self.store();
        self.phase(RunPhase::Recovery);
        let leader = self.chance.below(3) as usize;
        self.won.clear();
        self.now += 1 + self.chance.below(300_000);
        (0..3).for_each(|host| self.depose(host));
        self.elect(leader);
        self.now += 3 * DELAY;
        self.begin_reigns();
        let name = self.hosts[leader].name;
        for h in &mut self.hosts {
            h.known = self.term;
            h.leader = Some(name);
        }
        self.now += 3 * DELAY;
        self.phase(RunPhase::Final);
        self.now += 2 * DELAY;
        (0..3).for_each(|host| self.observe(host));
        self.now += 10 * DELAY;
        self.phase(RunPhase::End);
    }
}

fn token(term: u64) -> Token {
    Token(3 * term + 7)
}

fn written(host: Name, value: u64, place: Option<(Token, u64)>) -> Body {
    Body::Write {
        host,
        value,
        token: place.map(|p| p.0),
        seq: place.map(|p| p.1),
    }
}

fn fault(fault: u32, action: Action) -> FaultStep {
    FaultStep {
        fault,
        kind: FaultKind::Kill,
        description: "kill".into(),
        targets: vec![],
        action,
        proofs: vec![],
    }
}
