//! Turns the events of one key into the history of a run without keys, which the checkers and the report can read.
//!
//! The history of a key has the events of the key, the events that concern all keys, such as faults, and answers to
//! `observe`. The lines of a host are ordered, so an answer confirms each key that the host has taken and not given up.
//! All events keep their indices and times.
//!
//! With all answers for all keys, the time would grow with their product. A key therefore gets only the answers that
//! can decide a verdict: the last ones before each change, the first ones after a start, a phase or an unreadable
//! status, and all answers of a leader that has a reason to step down.
use super::holders::Holders;
use indexmap::IndexMap;
use splitbrain_core::belief::Claim;
use splitbrain_core::event::Position;
use splitbrain_core::sources::MAX_KEYS;
use splitbrain_core::{Body, Epoch, Event, Header, Kind, Name, Process, Role, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The events of a run with keys, grouped by key.
pub struct KeyedHistory {
    holders: Holders,
    /// Whether a leader must step down without a rival, when it has lost contact with the servers.
    needs_all_answers: bool,
    /// The keys whose work is kept. `None` stands for all keys.
    keeps_work_of: Option<BTreeSet<String>>,
    /// The events of all keys, except their work lines. With a list for each key, many keys would spend most of their
    /// time in the allocator.
    own: Vec<Event>,
    /// The texts of the work lines, one after another.
    text: String,
    /// A search in a tree of many keys would take most of the time of [`KeyedHistory::push`].
    keys: IndexMap<String, OfKey>,
    shared: Vec<Event>,
    hosts: IndexMap<Name, Answers>,
    requests: BTreeMap<u32, Position>,
}

#[derive(Default)]
struct OfKey {
    /// Positions in `own`.
    own: Vec<usize>,
    /// The lines of one key lie together, so that a replay finds them in the cache.
    work: Vec<Work>,
}

/// A `worked` event. Such events are most of a history, and need a tenth of the memory in this form.
struct Work {
    at: Position,
    /// Position of the host in `hosts`.
    host: u32,
    /// Position of the line in `text`.
    line: Range<usize>,
    /// Number of the earlier answers of the host. A replay would otherwise search for it at each line.
    answers: u32,
}

#[derive(Default)]
struct Answers {
    all: Vec<Answer>,
    /// The index of each answer. Each change of a key searches this list, which is small enough for a cache.
    indices: Vec<u64>,
    /// Positions in `all` of the answers that each key gets.
    needed: Vec<usize>,
    is_next_needed: bool,
}

#[derive(Clone, Copy)]
struct Answer {
    client: u32,
    invoked: Position,
    at: Position,
    has_status: bool,
}

impl KeyedHistory {
    /// Creates an empty history, which has the keys that the plan lists.
    pub fn new(header: &Header) -> KeyedHistory {
        let holders = Holders::new(&header.plan);
        KeyedHistory {
            keys: holders
                .required_keys()
                .map(|key| (key.to_string(), OfKey::default()))
                .collect(),
            holders,
            needs_all_answers: header.promises.iter().any(|promise| promise.from_lost_contact),
            keeps_work_of: None,
            own: Vec::new(),
            text: String::new(),
            shared: Vec::new(),
            hosts: IndexMap::new(),
            requests: BTreeMap::new(),
        }
    }

    /// Like [`KeyedHistory::new`], for a reader that needs only the reigns of all keys other than `keys`.
    pub fn with_work_of(header: &Header, keys: BTreeSet<String>) -> KeyedHistory {
        KeyedHistory {
            keeps_work_of: Some(keys),
            ..KeyedHistory::new(header)
        }
    }

    /// Adds the next event of the run.
    pub fn push(&mut self, event: &Event) {
        if self.has_too_many_keys() {
            return;
        }
        if let Body::KeyWorked { host, key, line } = &event.body {
            return self.add_work(event.position(), *host, key, line);
        }
        if let Some((_, write)) = event.write() {
            if let Some(key) = &write.key
                && write.is_work()
                && self.keeps_work_of(key)
            {
                self.add_own(key, event.clone());
            }
            return;
        }
        if let Some((key, body)) = event.without_key() {
            if !matches!(body, Body::Effects { .. }) || !self.holders.sources().has_job_rows {
                self.holders.apply_event(event);
                self.add_own(
                    key,
                    Event {
                        body,
                        error: None,
                        ..*event
                    },
                );
            }
            return;
        }
        match event.body {
            Body::Observe { host, .. } => return self.add_answer(event, host),
            Body::Started { host, .. } => self.hosts.entry(host).or_default().is_next_needed = true,
            Body::Phase { .. } => self.hosts.values_mut().for_each(|host| host.is_next_needed = true),
            Body::Fault(_) | Body::Heal(_) | Body::Exited { .. } | Body::Abandoned { .. } | Body::Stonith { .. } => {}
            Body::Stalled { .. } | Body::SchedulingDelay { .. } | Body::Aborted { .. } => {}
            Body::Pattern { .. } | Body::Scan { .. } => {}
            _ => return,
        }
        self.holders.apply_event(event);
        self.shared.push(Event::clone(event));
    }

    fn keeps_work_of(&self, key: &str) -> bool {
        self.keeps_work_of.as_ref().is_none_or(|keys| keys.contains(key))
    }

    /// Returns the position of a key in `keys`. Only a new key allocates.
    fn find_or_add(&mut self, key: &str) -> usize {
        let known = self.keys.get_index_of(key);
        known.unwrap_or_else(|| self.keys.insert_full(key.to_string(), OfKey::default()).0)
    }

    fn add_own(&mut self, key: &str, event: Event) {
        let key = self.find_or_add(key);
        self.keys[key].own.push(self.own.len());
        self.own.push(event);
    }

    fn add_work(&mut self, at: Position, host: Name, key: &str, line: &str) {
        if !self.keeps_work_of(key) {
            return;
        }
        let key = self.find_or_add(key);
        let work = &mut self.keys[key].work;
        let line = match work.last() {
            // A key often has the same line again.
            Some(last) if self.text[last.line.clone()] == *line => last.line.clone(),
            _ => {
                self.text += line;
                self.text.len() - line.len()..self.text.len()
            }
        };
        // To compare a few names is faster than to hash one.
        let known = self.hosts.keys().position(|known| *known == host);
        let host = known.unwrap_or_else(|| self.hosts.insert_full(host, Answers::default()).0);
        work.push(Work {
            at,
            host: host as u32,
            line,
            answers: self.hosts[host].all.len() as u32,
        });
    }

    fn add_answer(&mut self, event: &Event, host: Name) {
        let Process::Client(client) = event.process else { return };
        if event.kind == Kind::Invoke {
            self.requests.insert(client, event.position());
            return;
        }
        let (Some(invoked), Kind::Ok | Kind::Fail) = (self.requests.remove(&client), event.kind) else {
            return;
        };
        let answers = self.hosts.entry(host).or_default();
        let has_status = event.kind == Kind::Ok;
        let next = answers.all.len();
        if answers.all.last().is_some_and(|last| last.has_status != has_status) {
            answers.needed.extend([next - 1, next]);
        } else if next == 0 || answers.is_next_needed {
            answers.needed.push(next);
        }
        answers.is_next_needed = false;
        answers.indices.push(event.index);
        answers.all.push(Answer {
            client,
            invoked,
            at: event.position(),
            has_status,
        });
    }

    /// Returns `true` if the run has exceeded [`MAX_KEYS`]. The history then lacks all later events.
    pub fn has_too_many_keys(&self) -> bool {
        self.keys.len() > MAX_KEYS
    }

    /// Returns who leads each key after the last event.
    pub fn holders(&self) -> &Holders {
        &self.holders
    }

    /// Returns the keys. Numbers are in ascending order.
    pub fn keys(&self) -> Vec<&str> {
        let mut keys: Vec<_> = self.keys.keys().map(String::as_str).collect();
        keys.sort_unstable_by_key(|key| (key.len(), *key));
        keys
    }

    /// Returns the events that only `key` has, without its work lines.
    pub fn changes_of(&self, key: &str) -> Vec<&Event> {
        let positions = self.keys.get(key).into_iter().flat_map(|key| &key.own);
        positions.map(|at| &self.own[*at]).collect()
    }

    /// Returns the positions of all events that only `key` has, in ascending order.
    pub fn positions_of(&self, key: &str) -> Vec<Position> {
        let work = self.work_of(key).iter().map(|work| work.at);
        let mut all: Vec<_> = self
            .changes_of(key)
            .into_iter()
            .map(Event::position)
            .chain(work)
            .collect();
        all.sort();
        all
    }

    fn work_of(&self, key: &str) -> &[Work] {
        self.keys.get(key).map_or(&[], |key| &key.work)
    }

    /// Passes the history of `key` to `visit`. Of the events that name a key, only the writes keep it.
    pub fn replay(&self, key: &str, visit: &mut dyn FnMut(&Event)) {
        let own = self.changes_of(key);
        let work = self.work_of(key);
        // A key that the plan does not list may not exist before its first event.
        let starts = [
            own.first().map(|event| event.index),
            work.first().map(|work| work.at.index),
        ];
        let first = match starts.into_iter().flatten().min() {
            Some(first) if !self.holders.is_declared(key) => first,
            _ => 0,
        };
        let changes = self
            .shared
            .iter()
            .chain(own)
            .map(|event| (event.index, KeyEvent::Change(event)));
        let work = work.iter().map(|work| (work.at.index, KeyEvent::Work(work)));
        let mut steps: Vec<(u64, KeyEvent)> = changes.chain(work).collect();
        // This sort only merges, because each part is in order. A change precedes the work with the same index.
        steps.sort_by_key(|(index, _)| *index);
        let mut selection = Selection::new(self, first);
        for (_, step) in &steps {
            match step {
                KeyEvent::Work(work) => selection.select(work.host as usize, work.answers as usize),
                KeyEvent::Change(event) => selection.advance_to(event),
            }
        }
        selection.select_for_all(u64::MAX);
        let mut answers = selection.events;
        answers.sort_by_key(|answer| answer.at.index);
        let mut answers = answers.into_iter().peekable();
        for (index, step) in steps {
            while let Some(answer) = answers.next_if(|answer| answer.at.index <= index) {
                visit(&answer.to_event());
            }
            match step {
                KeyEvent::Work(work) => visit(&self.work_event(work)),
                KeyEvent::Change(event) => visit(event),
            }
        }
        answers.for_each(|answer| visit(&answer.to_event()));
    }

    fn work_event(&self, work: &Work) -> Event {
        let host = self.hosts.keys()[work.host as usize];
        let line = self.text[work.line.clone()].to_string();
        Event {
            index: work.at.index,
            time: work.at.time,
            process: Process::Host(host),
            kind: Kind::Info,
            body: Body::Worked { host, line },
            error: None,
        }
    }
}

/// An event in the history of a key that is no answer.
enum KeyEvent<'a> {
    Work(&'a Work),
    Change(&'a Event),
}

/// The request or the answer of an `observe` that a key gets.
struct Selected {
    at: Position,
    kind: Kind,
    client: u32,
    host: Name,
    claim: Option<Claim>,
}

impl Selected {
    fn to_event(&self) -> Event {
        Event {
            index: self.at.index,
            time: self.at.time,
            process: Process::Client(self.client),
            kind: self.kind,
            body: Body::Observe {
                host: self.host,
                answer: (self.kind == Kind::Ok).then(|| status(self.claim)),
            },
            error: None,
        }
    }
}

fn status(claim: Option<Claim>) -> Status {
    Status {
        role: claim.map_or(Role::Follower, |_| Role::Leader),
        epoch: claim.and_then(|claim| claim.epoch.to_option()),
        token: claim.and_then(|claim| claim.token),
        reign: claim.map(|claim| claim.reign),
        leader: None,
    }
}

/// Selects the answers for one key, while it follows the changes of this key.
struct Selection<'a> {
    history: &'a KeyedHistory,
    hosts: Vec<Cursor<'a>>,
    /// Index of the event before which the key gets no answers.
    first: u64,
    highest: Epoch,
    events: Vec<Selected>,
}

struct Cursor<'a> {
    host: Name,
    answers: &'a Answers,
    /// Number of the answers that are decided.
    passed: usize,
    /// Number of the answers before the current change.
    due: usize,
    claim: Option<Claim>,
}

impl Cursor<'_> {
    /// Returns the number of answers before the event `index`, and at least those that are decided.
    fn count_before(&self, index: u64) -> usize {
        let rest = &self.answers.indices[self.passed..];
        // Often, no answer lies between two steps of the selection.
        if rest.first().is_none_or(|next| *next >= index) {
            return self.passed;
        }
        self.passed + rest.partition_point(|answer| *answer < index)
    }
}

impl<'a> Selection<'a> {
    fn new(history: &'a KeyedHistory, first: u64) -> Selection<'a> {
        let cursor = |(host, answers): (&Name, &'a Answers)| Cursor {
            host: *host,
            answers,
            passed: answers.indices.partition_point(|answer| *answer < first),
            due: 0,
            claim: None,
        };
        Selection {
            history,
            hosts: history.hosts.iter().map(cursor).collect(),
            first,
            highest: Epoch::NONE,
            events: Vec::new(),
        }
    }

    fn advance_to(&mut self, event: &Event) {
        if event.index < self.first {
            return;
        }
        let own = self
            .hosts
            .iter()
            .position(|cursor| Some(cursor.host) == event.body.host());
        if !matches!(event.body, Body::Pattern { .. } | Body::Effects { .. }) {
            self.select_for_all(event.index);
        }
        match (&event.body, own.map(|own| &mut self.hosts[own].claim)) {
            (
                &Body::Elected {
                    epoch, token, reign, ..
                },
                Some(claim),
            ) => {
                *claim = Some(Claim { reign, epoch, token });
                self.highest = self.highest.max(epoch);
            }
            (Body::Deposed { reign, .. }, Some(claim)) => drop(claim.take_if(|claim| claim.reign == *reign)),
            (Body::Started { .. }, Some(claim)) => *claim = None,
            _ => {}
        }
        for cursor in &mut self.hosts {
            if event.killed_or_exited_hosts().contains(&cursor.host) {
                cursor.claim = None;
            }
        }
    }

    fn select_for_all(&mut self, before: u64) {
        for cursor in &mut self.hosts {
            cursor.due = cursor.count_before(before);
        }
        let last = |cursor: &Cursor| cursor.answers.indices[cursor.passed..cursor.due].last().copied();
        let Some(earliest) = self.hosts.iter().filter_map(last).min() else {
            return;
        };
        for n in 0..self.hosts.len() {
            // Without an earlier answer of the leader, the answers of the others would show a time without a leader.
            if self.hosts[n].claim.is_some() {
                self.select(n, self.hosts[n].count_before(earliest));
            }
            self.select(n, self.hosts[n].due);
        }
    }

    /// Decides about the first `end` answers of one host.
    fn select(&mut self, host: usize, end: usize) {
        let start = self.hosts[host].passed;
        if start >= end {
            return;
        }
        let leaders = self.hosts.iter().filter(|cursor| cursor.claim.is_some()).count();
        let is_contested = self.history.needs_all_answers || leaders > self.history.holders.sources().holders;
        let cursor = &mut self.hosts[host];
        let needs_all = cursor
            .claim
            .is_some_and(|claim| is_contested || claim.epoch < self.highest);
        let rest = if needs_all { start..end } else { end - 1..end };
        let needed = &cursor.answers.needed;
        let needed = needed[needed.partition_point(|n| *n < start)..].chunk_by(|a, b| a == b);
        let needed = needed.map(|same| same[0]).take_while(|n| *n < rest.start);
        for answer in needed.chain(rest.clone()).map(|n| cursor.answers.all[n]) {
            let kind = if answer.has_status { Kind::Ok } else { Kind::Fail };
            let selected = |at, kind| Selected {
                at,
                kind,
                client: answer.client,
                host: cursor.host,
                claim: cursor.claim,
            };
            self.events.push(selected(answer.invoked, Kind::Invoke));
            self.events.push(selected(answer.at, kind));
        }
        cursor.passed = end;
    }
}
