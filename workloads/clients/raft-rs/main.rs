//! A member that replicates a register with raft-rs. Messages are UDP datagrams. The log is never compacted.
#[path = "../protocol/rust/candidate.rs"]
mod candidate;

use candidate::{Command, Journal};
use protobuf::Message as _;
use raft::prelude::*;
use raft::{StateRole, storage::MemStorage};
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

const ELECTION_TICKS: usize = 10;

/// Record of the journal: encoded log entries, and the encoded hard state after them.
type Record = (Vec<Vec<u8>>, Option<Vec<u8>>);

enum Input {
    Message(Message),
    Command(Command, Sender<u64>),
}

struct Member {
    node: RawNode<MemStorage>,
    journal: Journal,
    socket: UdpSocket,
    addresses: Vec<SocketAddr>,
    register: u64,
    /// Maps the term and the index of a proposal to its client.
    proposals: BTreeMap<(u64, u64), Sender<u64>>,
}

fn main() {
    let (id, addresses) = candidate::members(include_str!("Cargo.lock"));
    let storage = MemStorage::new_with_conf_state((1..=addresses.len() as u64, []));
    let (journal, records) = Journal::open();
    records.iter().for_each(|record| store(&storage, record));
    let config = Config {
        election_tick: ELECTION_TICKS,
        heartbeat_tick: 1,
        check_quorum: true,
        pre_vote: true,
        max_size_per_msg: 1000,
        ..Config::new(id)
    };
    let socket = UdpSocket::bind(addresses[id as usize - 1]).unwrap();
    let (inputs, queue) = channel();
    let receiving = socket.try_clone().unwrap();
    let messages = inputs.clone();
    std::thread::spawn(move || {
        let mut buffer = [0; 65536];
        loop {
            let length = receiving.recv(&mut buffer).unwrap();
            if let Ok(message) = Message::parse_from_bytes(&buffer[..length]) {
                messages.send(Input::Message(message)).unwrap();
            }
        }
    });
    let member = Member {
        node: RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap(),
        journal,
        socket,
        addresses,
        register: 0,
        proposals: BTreeMap::new(),
    };
    std::thread::spawn(move || member.run(queue));
    candidate::serve(|command| {
        let (client, result) = channel();
        inputs.send(Input::Command(command, client)).unwrap();
        result
            .recv_timeout(Duration::from_secs(1))
            .map_err(|error| error.to_string())
    })
}

fn store(storage: &MemStorage, (entries, hard_state): &Record) {
    let entries: Vec<Entry> = entries
        .iter()
        .map(|bytes| Entry::parse_from_bytes(bytes).unwrap())
        .collect();
    storage.wl().append(&entries).unwrap();
    if let Some(bytes) = hard_state {
        storage.wl().set_hardstate(HardState::parse_from_bytes(bytes).unwrap());
    }
}

impl Member {
    fn run(mut self, queue: Receiver<Input>) {
        let tick = Duration::from_millis(candidate::election_timeout()) / ELECTION_TICKS as u32;
        let mut next_tick = Instant::now();
        loop {
            match queue.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
                // The library rejects outdated messages with an error.
                Ok(Input::Message(message)) => drop(self.node.step(message)),
                Ok(Input::Command(command, client)) => self.propose(command, client),
                Err(_) => {}
            }
            if Instant::now() >= next_tick {
                next_tick = Instant::now() + tick;
                self.node.tick();
            }
            let raft = &self.node.raft;
            candidate::set_leadership((raft.state == StateRole::Leader).then_some(raft.term));
            while self.node.has_ready() {
                self.process_ready();
            }
        }
    }

    fn propose(&mut self, command: Command, client: Sender<u64>) {
        let data = serde_json::to_vec(&command).unwrap();
        if self.node.raft.state == StateRole::Leader && self.node.propose(Vec::new(), data).is_ok() {
            let raft = &self.node.raft;
            self.proposals.insert((raft.term, raft.raft_log.last_index()), client);
        }
    }

    /// The order of the steps follows the documentation of the crate, "Processing the Ready State".
    fn process_ready(&mut self) {
        let mut ready = self.node.ready();
        self.send(ready.take_messages());
        self.apply(ready.take_committed_entries());
        let entries = ready.entries().iter().map(|entry| entry.write_to_bytes().unwrap());
        let record: Record = (
            entries.collect(),
            ready.hs().map(|state| state.write_to_bytes().unwrap()),
        );
        if record != Record::default() {
            self.journal.append(&record);
            store(self.node.store(), &record);
        }
        self.send(ready.take_persisted_messages());
        let mut rest = self.node.advance(ready);
        self.send(rest.take_messages());
        self.apply(rest.take_committed_entries());
        self.node.advance_apply();
    }

    fn send(&self, messages: Vec<Message>) {
        for message in messages {
            let address = self.addresses[message.to as usize - 1];
            // Raft tolerates lost messages.
            let _ = self.socket.send_to(&message.write_to_bytes().unwrap(), address);
        }
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries.iter().filter(|entry| !entry.data.is_empty()) {
            let previous = candidate::apply(serde_json::from_slice(&entry.data).unwrap(), &mut self.register);
            if let Some(client) = self.proposals.remove(&(entry.term, entry.index)) {
                // The client may have timed out.
                let _ = client.send(previous);
            }
        }
    }
}
