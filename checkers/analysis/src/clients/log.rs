//! Collects the events of the clients.
use super::clock::ProcessClock;
use super::contents::{self, Contents, Loss};
use super::operation::Operation;
use splitbrain_core::clients::{ContentsPart, OperationBatch, OperationKind, VALUES_PER_CLIENT};
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{Body, Event, Kind, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Time for which two servers must both acknowledge writes before the first fault, to count as equal members.
const MIN_COEXISTENCE: Nanos = Nanos::millis(500);
/// Time for which contents must not change before they count as final, if no server can still deliver what they lack.
const MIN_STABILITY: Nanos = Nanos::secs(10);

/// Where a group of operations comes from.
#[derive(Clone, Debug)]
pub struct Source {
    /// Number of the client.
    pub client: u64,
    /// Host of the client.
    pub host: Name,
    /// Host of the server, if the client knows it.
    pub server: Option<Name>,
    /// Reason why the operations did not succeed.
    pub error: Option<String>,
    /// Event that reports the operations.
    pub event: Position,
}

/// What the history says about the write of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin<'a> {
    /// This operation wrote the value, or tried to.
    Reported(&'a Operation),
    /// The client ended before it could report the write. It had started at this time.
    Unreported(Nanos),
    /// No client wrote the value.
    Nobody,
}

#[derive(Clone, Debug, Default)]
struct Writer {
    started: Nanos,
    has_ended: bool,
    /// Positions of the writes in `ClientLog::operations`, in the order of their values.
    writes: Vec<u32>,
}

#[derive(Clone, Debug, Default)]
struct Process {
    clock: ProcessClock,
    clients: Vec<u64>,
    partial_ranges: Vec<(u64, u64)>,
}

/// All operations of the clients, and the newest result of each final read.
#[derive(Clone, Debug, Default)]
pub struct ClientLog {
    /// Name of the table or key of the run. Empty until clients have started.
    pub data: String,
    /// The operations in the order of their reports.
    pub operations: Vec<Operation>,
    /// Start of the faults phase. Servers may still be forming their cluster before, so earlier writes may vanish.
    pub judged_from: Option<Nanos>,
    /// Start of the final phase, in which the clients stop.
    pub stopped_at: Option<Nanos>,
    /// Reason why the reports of the clients cannot be trusted.
    pub defect: Option<String>,
    sources: Vec<Source>,
    processes: BTreeMap<Name, Process>,
    writers: BTreeMap<u64, Writer>,
    /// Hosts of the client and of the server of each successful operation.
    routes: BTreeSet<(Name, Option<Name>)>,
    contents: BTreeMap<(Name, u32), Contents>,
    /// First and last acknowledgement of each server between the setup and the first fault.
    fault_free_writes: BTreeMap<Name, (Nanos, Nanos)>,
    has_seen_fault: bool,
}

impl ClientLog {
    /// Reads all events of a history.
    pub fn from_events(events: &[Event]) -> ClientLog {
        let mut log = ClientLog::default();
        events.iter().for_each(|event| log.apply_event(event));
        log
    }

    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        match &event.body {
            Body::Observe { host, .. } if event.kind == Kind::Invoke => {
                if let Some(process) = self.processes.get_mut(host) {
                    process.clock.requests.push(event.time);
                }
            }
            Body::Phase {
                phase: RunPhase::Faults,
            } => self.judged_from = Some(event.time),
            Body::Phase { phase: RunPhase::Final } => self.stopped_at = Some(event.time),
            Body::Fault(_) => self.has_seen_fault = true,
            _ => match &event.body {
                Body::Clients(host, started) => {
                    self.data.clone_from(&started.data);
                    self.start(*host, started.clients.clone(), event.time);
                }
                Body::Operations(host, batch) => self.add_batch(*host, batch, event.position()),
                Body::Contents(host, part) => self.add_contents(*host, part.as_ref().clone(), event.position()),
                _ => {}
            },
        }
    }

    fn start(&mut self, host: Name, clients: Vec<u64>, started: Nanos) {
        for &client in &clients {
            let writer = Writer {
                started,
                ..Writer::default()
            };
            if self.writers.insert(client, writer).is_some() {
                self.defect = Some(format!("two clients have the number {client}: repeat the run"));
            }
        }
        self.processes.insert(
            host,
            Process {
                clients,
                ..Process::default()
            },
        );
    }

    fn add_batch(&mut self, host: Name, batch: &OperationBatch, event: Position) {
        let process = self.processes.entry(host).or_default();
        process.clock.synchronize(batch, event.time);
        let bounds = |begin, end| (process.clock.earliest(begin), process.clock.latest(end).min(event.time));
        let fault_free_from = if self.has_seen_fault { None } else { self.judged_from };
        for group in &batch.groups {
            let source = self.sources.len() as u32;
            let server = group.server;
            let writer = self.writers.entry(group.client).or_default();
            for text in group.ops.split_terminator(';') {
                let next = group
                    .client
                    .saturating_mul(VALUES_PER_CLIENT)
                    .saturating_add(writer.writes.len() as u64 + 1);
                let operation = Operation::parse(text, source, bounds);
                let Some(operation) =
                    operation.filter(|operation| !operation.kind.is_write() || operation.value == next)
                else {
                    self.defect = Some(format!(
                        "the event #{} has an invalid or missing operation",
                        event.index
                    ));
                    break;
                };
                if operation.kind.is_write() {
                    writer.writes.push(self.operations.len() as u32);
                }
                let is_fault_free = fault_free_from.is_some_and(|from| operation.begin > from);
                if is_fault_free
                    && operation.is_acknowledged()
                    && let Some(server) = server
                {
                    let span = self
                        .fault_free_writes
                        .entry(server)
                        .or_insert((operation.end, operation.begin));
                    span.1 = span.1.max(operation.begin);
                }
                self.operations.push(operation);
            }
            self.routes.extend(group.error.is_none().then_some((host, server)));
            self.sources.push(Source {
                client: group.client,
                host,
                server,
                error: group.error.clone(),
                event,
            });
        }
        if batch.last {
            for client in &process.clients {
                self.writers.entry(*client).or_default().has_ended = true;
            }
        }
    }

    fn add_contents(&mut self, host: Name, mut part: ContentsPart, event: Position) {
        let process = self.processes.entry(host).or_default();
        process.partial_ranges.append(&mut part.ranges);
        if part.more {
            return;
        }
        part.ranges = std::mem::take(&mut process.partial_ranges);
        let key = (host, part.address);
        let began = process.clock.earliest(part.began);
        let contents = Contents::new(host, part, began, event, self.contents.get(&key));
        self.contents.insert(key, contents);
    }

    /// Returns the hosts that have started clients.
    pub fn hosts(&self) -> impl Iterator<Item = Name> {
        self.processes.keys().copied()
    }

    /// Returns where an operation of this log comes from.
    pub fn source(&self, operation: &Operation) -> &Source {
        &self.sources[operation.source as usize]
    }

    /// Returns the write of `value`.
    pub fn origin(&self, value: u64) -> Origin<'_> {
        let writer = self.writers.get(&(value / VALUES_PER_CLIENT));
        let Some((writer, n)) = writer.zip((value % VALUES_PER_CLIENT).checked_sub(1)) else {
            return Origin::Nobody;
        };
        match writer.writes.get(n as usize) {
            Some(position) => Origin::Reported(&self.operations[*position as usize]),
            None if writer.has_ended => Origin::Nobody,
            None => Origin::Unreported(writer.started),
        }
    }

    /// Returns the successful operations of one kind that began after the setup.
    pub fn successes(&self, kind: OperationKind) -> impl Iterator<Item = &Operation> + Clone {
        let from = self.judged_from.unwrap_or(Nanos::MAX);
        let operations = self.operations.iter();
        operations
            .filter(move |operation| operation.kind == kind && operation.outcome == Kind::Ok && operation.begin > from)
    }

    /// Returns the acknowledged additions to the set that must survive.
    pub fn additions(&self) -> impl Iterator<Item = &Operation> {
        self.successes(OperationKind::Add)
    }

    /// Returns the writes, and the reads with which a writer prepares them.
    pub fn attempts(&self) -> impl DoubleEndedIterator<Item = &Operation> + Clone {
        self.operations.iter().filter(|operation| {
            let writer = self.writers.get(&self.source(operation).client);
            writer.is_some_and(|writer| !writer.writes.is_empty())
        })
    }

    /// Returns the newest final reads that have a result.
    pub fn contents(&self) -> impl Iterator<Item = &Contents> + Clone {
        self.contents.values().filter(|read| read.error.is_none())
    }

    /// Returns the newest final reads that have failed, although their address has worked before. Other addresses
    /// belong to services that are no database.
    pub fn failed_reads(&self) -> impl Iterator<Item = &Contents> {
        let has_worked = |read: &Contents| match read.server {
            Some(_) => self.routes.iter().any(|(_, server)| *server == read.server),
            None => self.routes.iter().any(|(host, _)| *host == read.reader),
        };
        self.contents
            .values()
            .filter(move |read| read.error.is_some() && has_worked(read))
    }

    /// Describes the first of the [`ClientLog::failed_reads`].
    pub fn read_failure(&self) -> Option<String> {
        let read = self.failed_reads().next()?;
        Some(format!("the read of {} failed: {}", read.name(), read.error.as_ref()?))
    }

    /// Returns `true` if all addresses were read, and have the same values.
    pub fn contents_agree(&self) -> bool {
        let first = self.contents().next();
        self.failed_reads().next().is_none()
            && self
                .contents()
                .all(|read| Some(&read.ranges) == first.map(|content| &content.ranges))
    }

    /// Returns `true` if `read` has not changed for so long that missing values will not arrive. If another server may
    /// still deliver them, the system gets its whole time for a `recovery`.
    pub fn is_stable(&self, read: &Contents, recovery: Nanos) -> bool {
        read.unchanged_for()
            >= if self.contents_agree() {
                MIN_STABILITY.min(recovery)
            } else {
                recovery
            }
    }

    /// Returns the acknowledged additions that a server lacks at the end, although it accepts writes.
    pub fn losses(&self) -> Vec<Loss<'_>> {
        let writable: Vec<_> = self.contents().filter(|read| read.is_writable).collect();
        let lost = self.additions().filter_map(|write| {
            let read = writable
                .iter()
                .find(|read| write.end < read.began && !read.contains(write.value))?;
            Some(Loss {
                server: self.source(write).server,
                writes: vec![write],
                read,
            })
        });
        contents::group_losses(lost.collect())
    }

    /// Returns the servers that accept writes side by side without a fault, or no server if at most one does.
    pub fn equal_members(&self) -> BTreeSet<Name> {
        let coexists = |(server, own): &(&Name, &(Nanos, Nanos))| {
            let mut others = self.fault_free_writes.iter().filter(|(other, _)| other != server);
            others.any(|(_, other)| own.1.min(other.1) - own.0.max(other.0) >= MIN_COEXISTENCE)
        };
        let mut members: BTreeSet<_> = self
            .fault_free_writes
            .iter()
            .filter(coexists)
            .map(|(server, _)| *server)
            .collect();
        let at_end: BTreeSet<_> = self
            .contents()
            .filter(|read| read.is_writable)
            .filter_map(|read| read.server)
            .collect();
        if at_end.len() > 1 && self.contents_agree() {
            members.extend(at_end);
        }
        members
    }
}
