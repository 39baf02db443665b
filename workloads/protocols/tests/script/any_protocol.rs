//! Commands of golden scripts for any protocol of the registry. Each node has its own clock.
//!
//! ```text
//! cluster PROTOCOL n1 n2 [KEY=VALUE]   starts nodes: n1 is a member, s1 a server, and c1 a candidate
//! campaign n1 | get n1 | set n1 7      sends a request
//! status n1 n2                         prints the role, the epoch and the known leader
//! deliver n1>n2 n2>n1                  delivers the waiting messages of each link
//! settle                               delivers all messages until none is left
//! drop                                 drops all waiting messages
//! tick 100ms n1 n2                     advances both clocks of each node
//! wall 1h s1                           advances only the real-time clock
//! kill n1 | restart n1
//! hide                                 removes the output of the earlier commands in this block
//! ```
use splitbrain_core::wire::{CandidateLine, Request};
use splitbrain_core::{Answer, HostRole, Name, Nanos, Op, Outcome, UnsolicitedEvent, seed};
use splitbrain_protocols::{Input, NodeSpec, Output, Protocol, registry};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Cluster {
    nodes: BTreeMap<Name, Node>,
    /// Sender, receiver and content of each waiting message.
    messages: Vec<(Name, Name, Vec<u8>)>,
    output: Vec<String>,
}

struct Node {
    spec: NodeSpec,
    process: Option<Box<dyn Protocol>>,
    records: Vec<Vec<u8>>,
    now: Nanos,
    wall_offset: Nanos,
    starts: u64,
}

fn name(word: &str) -> Name {
    word.parse().unwrap()
}

impl Cluster {
    pub fn take_output(&mut self) -> Vec<String> {
        std::mem::take(&mut self.output)
    }

    pub fn command(&mut self, line: &str) {
        match &line.split(' ').collect::<Vec<_>>()[..] {
            ["cluster", protocol, words @ ..] => self.create(protocol, words),
            ["campaign", node] => self.request(node, Op::Campaign),
            ["get", node] => self.request(node, Op::Get),
            ["set", node, value] => self.request(
                node,
                Op::Set {
                    value: value.parse().unwrap(),
                },
            ),
            ["status", nodes @ ..] => nodes.iter().for_each(|node| self.request(node, Op::Observe)),
            ["deliver", links @ ..] => links.iter().for_each(|link| self.deliver(Some(link))),
            ["settle"] => {
                (0..100).for_each(|_| self.deliver(None));
                assert!(self.messages.is_empty(), "messages circulate forever");
            }
            ["drop"] => self.messages.clear(),
            ["tick", time, nodes @ ..] => {
                for node in nodes.iter().map(|node| name(node)) {
                    self.node(node).now += time.parse().unwrap();
                    self.step(node, Input::Tick);
                }
            }
            ["wall", time, node] => self.node(name(node)).wall_offset += time.parse().unwrap(),
            ["kill", node] => self.node(name(node)).process = None,
            ["restart", node] => self.start(name(node)),
            ["hide"] => self.output.clear(),
            _ => panic!("unknown command: {line}"),
        }
    }

    fn node(&mut self, name: Name) -> &mut Node {
        self.nodes.get_mut(&name).unwrap()
    }

    fn create(&mut self, protocol: &str, words: &[&str]) {
        let role = |word: &str| match &word[..1] {
            "s" => HostRole::Server,
            "c" => HostRole::Candidate,
            _ => HostRole::Member,
        };
        let peers: BTreeMap<_, _> = words
            .iter()
            .filter(|word| !word.contains('='))
            .map(|word| (name(word), role(word)))
            .collect();
        let pairs = words.iter().filter_map(|word| word.split_once('='));
        let mut options: BTreeMap<_, _> = pairs.map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let mutant = options.remove("mutant");
        *self = Cluster::default();
        for (&name, &role) in &peers {
            let spec = NodeSpec {
                generation: 0,
                protocol: registry::find_protocol(protocol).unwrap(),
                role,
                name,
                peers: peers.clone(),
                options: options.clone(),
                mutant: mutant.clone(),
            };
            let node = Node {
                spec,
                process: None,
                records: Vec::new(),
                now: Nanos::ZERO,
                wall_offset: Nanos::ZERO,
                starts: 0,
            };
            self.nodes.insert(name, node);
            self.start(name);
        }
    }

    fn start(&mut self, name: Name) {
        let node = self.node(name);
        node.starts += 1;
        let rng = seed::rng_for_label(node.starts, name.as_str());
        node.process = Some(registry::build_node(&node.spec, &node.records, rng).unwrap());
        self.step(name, Input::Start);
    }

    fn request(&mut self, node: &str, op: Op) {
        // The answer to a request with the id 0 is not printed.
        let id = u64::from(op != Op::Campaign);
        self.step(name(node), Input::Request(Request { id, op }));
    }

    fn deliver(&mut self, link: Option<&str>) {
        let due = self.messages.extract_if(.., |(from, to, _)| {
            link.is_none_or(|link| link == format!("{from}>{to}"))
        });
        let due: Vec<_> = due.collect();
        assert!(link.is_none() || !due.is_empty(), "no message waits on {link:?}");
        due.into_iter()
            .for_each(|(from, to, bytes)| self.step(to, Input::Message { from, bytes }));
    }

    fn step(&mut self, name: Name, input: Input) {
        let node = self.nodes.get_mut(&name).unwrap();
        let Some(process) = &mut node.process else { return };
        let describe = |bytes: &[u8]| (node.spec.protocol.definition().describe)(bytes).unwrap();
        process.set_wall_time(node.now + node.wall_offset);
        let mut outputs = Vec::new();
        process.step(node.now, input, &mut outputs);
        for output in outputs {
            match output {
                Output::Persist(record) => {
                    self.output.push(format!("{name} writes {}", describe(&record)));
                    node.records.push(record);
                }
                Output::Compact(records) => node.records = records,
                Output::Send { to, bytes } => {
                    self.output.push(format!("{name}>{to} {}", describe(&bytes)));
                    self.messages.push((name, to, bytes));
                }
                Output::WriteToStdout(line) => self
                    .output
                    .extend(describe_line(line).map(|text| format!("{name} {text}"))),
                Output::StoreRequest(_) => {}
            }
        }
    }
}

fn describe_line(line: CandidateLine) -> Option<String> {
    Some(match line {
        CandidateLine::Event(UnsolicitedEvent::Elected { epoch, .. }) => format!("leads, epoch {epoch}"),
        CandidateLine::Event(UnsolicitedEvent::Deposed { why, .. }) => format!("steps down: {why}"),
        CandidateLine::Event(UnsolicitedEvent::Applied { index, .. }) => format!("applies slot {index}"),
        CandidateLine::Event(_) | CandidateLine::Answer { id: 0, .. } => return None,
        CandidateLine::Answer {
            outcome: Outcome::Ok(Answer::Status(status)),
            ..
        } => {
            let leader = status.leader.map_or("unknown".to_string(), |name| name.to_string());
            format!(
                "is {:?}, epoch {}, leader {leader}",
                status.role,
                status.epoch.unwrap_or_default()
            )
        }
        CandidateLine::Answer { outcome, .. } => format!("answers {outcome:?}"),
    })
}
