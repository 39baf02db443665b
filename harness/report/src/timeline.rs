//! Converts the events of a run to a timeline. The timeline represents leaderships, host states, faults and operations
//! as time intervals. A *reign* is an interval in which one candidate believes that it leads.
//!
//! A history contains only points in time, but the drawings of the report show intervals.
//!
//! Verdicts do not depend on the timeline.
mod detail;
mod faults;
mod lane;
pub mod service_metrics;

pub use detail::DetailLimit;
pub use faults::{FaultSpan, TargetingResult};
pub use lane::{DownReason, DownSpan, HostTimeline, ReignSpan};

use crate::leadership::Leadership;
use splitbrain_analysis::writers::with_reigns;
use splitbrain_core::availability::{AvailableInterval, Pauses};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::disk::ExpectedExits;
use splitbrain_core::event::{Position, RunPhase, StonithStep};
use splitbrain_core::failover::Outages;
use splitbrain_core::host::LARGE_CLUSTER_THRESHOLD;
use splitbrain_core::{Action, Body, Epoch, Event, Header, HostRole, HostSpec, Kind, Name, Nanos, Process, Token};
use std::collections::{BTreeMap, BTreeSet};

/// Describes how an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    /// The operation took effect.
    Ok,
    /// The operation had no effect.
    Fail,
    /// The outcome of the operation is unknown.
    Info,
    /// The history contains no completion of the operation.
    Pending,
}

/// Operation with the times of its invocation and its completion.
#[derive(Clone, Copy, Debug)]
pub struct OperationSpan {
    /// Time of the invocation.
    pub start: Nanos,
    /// Time of the completion. For a pending operation, this field contains the time of the last event in the history.
    pub end: Nanos,
    /// Event index of the invocation.
    pub invocation_index: u64,
    /// Host that executed the operation, as an index in [`Timeline::host_timelines`].
    pub host_index: usize,
    /// Name of the operation, as an index in [`OPERATION_NAMES`].
    pub name_index: u8,
    /// Outcome of the operation.
    pub outcome: Completion,
}

/// Names of all operations.
pub const OPERATION_NAMES: [&str; 17] = [
    "observe",
    "write",
    "read",
    "campaign",
    "resign",
    "get",
    "set",
    "cas",
    "next",
    "run",
    "acquire",
    "release",
    "reconfigure",
    "insert",
    "scan",
    "digest",
    "fenced",
];

/// Index of `write` in [`OPERATION_NAMES`].
pub const WRITE_OPERATION_NAME_INDEX: u8 = 1;

/// Write that the storage received.
#[derive(Clone, Copy, Debug)]
pub struct StorageWrite {
    /// Time at which the control process received the report of the write.
    pub time: Nanos,
    /// Fencing token that the writer sent.
    pub token: Token,
    /// Sequence number that the storage assigned. `None` if the write was rejected.
    pub seq: Option<u64>,
    /// Host that sent the write, as an index in [`Timeline::host_timelines`].
    pub host_index: usize,
}

/// Interval of one phase of the run.
#[derive(Clone, Copy, Debug)]
pub struct PhaseSpan {
    /// Phase of the run.
    pub phase: RunPhase,
    /// Start of the phase.
    pub from: Nanos,
    /// Time at which the next phase starts. For the last phase, this field contains the time of the last event in the
    /// history.
    pub to: Nanos,
}

/// Something unexpected that happened on a host.
#[derive(Clone, Debug)]
pub struct Problem {
    /// Time in the history.
    pub time: Nanos,
    /// Host on which it happened.
    pub host: Name,
    /// Description.
    pub what: String,
}

/// The events of a run, converted to time intervals for the report's charts.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// Time of the last event.
    pub end: Nanos,
    /// Whether the history contains the end of the run.
    pub complete: bool,
    /// Reason why the run was aborted. `None` if the run was not aborted.
    pub abort_reason: Option<String>,
    /// Timelines of all hosts, in the same order as in the history's header.
    pub host_timelines: Vec<HostTimeline>,
    /// All periods of leadership, in the order in which they were first reported.
    pub reigns: Vec<ReignInterval>,
    /// For each period of leadership, the time intervals in which the leader was available.
    pub available_intervals: Vec<Vec<AvailableInterval>>,
    /// Failovers and times without a leader.
    pub outages: Outages,
    /// All epochs that had a leader, in ascending order. The list is empty for systems without epochs.
    pub epochs: Vec<Epoch>,
    /// Maps each fencing token to the number that selects its colour in the report ([`ReignSpan::color`]). A
    /// token has the same colour as the period of leadership in which it was used.
    pub token_colors: BTreeMap<Token, usize>,
    /// All faults of the run, ordered by id.
    pub faults: Vec<FaultSpan>,
    /// Phases of the run, in order.
    pub phases: Vec<PhaseSpan>,
    /// Operations, ordered by invocation.
    pub ops: Vec<OperationSpan>,
    /// All writes that the storage received, in chronological order.
    pub storage_writes: Vec<StorageWrite>,
    /// Unexpected problems, for example a process that exited without a fault. At most
    /// [`Timeline::MAX_STORED_RUN_PROBLEMS`] problems are stored.
    pub problems: Vec<Problem>,
    /// Total number of problems, including those that are not stored.
    pub problem_count: u64,
    /// Hosts of a large cluster that were never elected. The timeline omits these hosts and their operations.
    pub hidden_hosts: BTreeSet<Name>,
    /// Limit on the number of items in each drawing and table. Counts and statistics always use all data.
    pub detail: DetailLimit,
}

impl Timeline {
    /// Maximum number of problems that are stored.
    pub const MAX_STORED_RUN_PROBLEMS: usize = 50;

    /// Computes the timeline of a history.
    pub(crate) fn of(header: &Header, events: &[Event]) -> Timeline {
        Timeline::fold(header, events, |visit| with_reigns(&header.plan, events, visit))
    }

    /// Computes the timeline of the history of one key, which has all of its reigns.
    pub(crate) fn of_key(header: &Header, events: &[Event]) -> Timeline {
        Timeline::fold(header, events, |visit| events.iter().for_each(visit))
    }

    fn fold(header: &Header, events: &[Event], read: impl Fn(&mut dyn FnMut(&Event))) -> Timeline {
        let mut fold = Fold::new(header, hidden_hosts(header, events));
        read(&mut |event| fold.event(event));
        fold.finish()
    }

    /// Returns the colour number of the leader that made a write ([`ReignSpan::color`]). The lookup
    /// uses the fencing token, or the time if the write has no token. Returns `None` if no period is found.
    pub fn color_of_write(&self, row: &StorageWrite) -> Option<usize> {
        if row.token != Token::NONE {
            return self.token_colors.get(&row.token).copied();
        }
        let reigns = &self.host_timelines.get(row.host_index)?.reigns;
        let started = reigns.partition_point(|bar| bar.from <= row.time);
        reigns[..started].last().map(|bar| bar.color)
    }

    /// Collects the epochs, and gives each reign and its token the colour of its host.
    fn paint(&mut self) {
        for (color, lane) in self.host_timelines.iter_mut().enumerate() {
            for bar in &mut lane.reigns {
                bar.color = color;
                self.epochs.extend(bar.epoch.to_option());
                let token = bar.token.filter(|token| *token != Token::NONE);
                self.token_colors.extend(token.map(|token| (token, color)));
            }
        }
        self.epochs.sort_unstable();
        self.epochs.dedup();
    }

    /// Returns the index of a host in [`Timeline::host_timelines`].
    pub fn host_index(&self, host: Name) -> Option<usize> {
        self.host_timelines.iter().position(|l| l.host.name == host)
    }

    /// Returns the index of the storage in [`Timeline::host_timelines`]. Returns `None` if the run has no storage.
    pub fn storage_host_index(&self) -> Option<usize> {
        self.host_timelines
            .iter()
            .position(|l| l.host.role == HostRole::Storage)
    }

    /// Returns the number of times that a host became leader.
    pub fn election_count(&self) -> usize {
        self.host_timelines.iter().map(|l| l.reigns.len()).sum()
    }
}

fn hidden_hosts(header: &Header, events: &[Event]) -> BTreeSet<Name> {
    if header.hosts.len() <= LARGE_CLUSTER_THRESHOLD {
        return BTreeSet::new();
    }
    let mut hidden: BTreeSet<_> = header
        .hosts
        .iter()
        .filter(|host| host.accepts_operations)
        .map(|host| host.name)
        .collect();
    for event in events {
        if let (&Body::Elected { host, .. }, _) | (_, Some(host)) = (&event.body, event.worker()) {
            hidden.remove(&host);
        }
    }
    hidden
}

/// Whether a fault has hit its target.
struct Aim {
    time: Nanos,
    fault: u32,
    result: TargetingResult,
}

struct Fold<'a> {
    timeline: Timeline,
    by_name: BTreeMap<Name, usize>,
    pending: BTreeMap<u32, usize>,
    aims: Vec<Aim>,
    /// Hosts with a disk fault. If a process exits because of a disk fault, the exit is not reported as a problem.
    may_end: ExpectedExits,
    leadership: Leadership<'a>,
    last: Option<Position>,
}

impl<'a> Fold<'a> {
    fn new(header: &'a Header, hidden_hosts: BTreeSet<Name>) -> Fold<'a> {
        let mut fold = Fold {
            timeline: Timeline {
                hidden_hosts: hidden_hosts.clone(),
                ..Timeline::default()
            },
            by_name: BTreeMap::new(),
            pending: BTreeMap::new(),
            aims: Vec::new(),
            may_end: ExpectedExits::default(),
            leadership: Leadership::new(header, Pauses::of(&header.plan.deploy)),
            last: None,
        };
        for host in header.hosts.iter().filter(|host| !hidden_hosts.contains(&host.name)) {
            fold.add(*host);
        }
        fold
    }

    fn add(&mut self, host: HostSpec) -> usize {
        let lane = self.timeline.host_timelines.len();
        self.timeline.host_timelines.push(HostTimeline::new(host));
        self.by_name.insert(host.name, lane);
        lane
    }

    /// Returns the index of a host in `host_timelines`. If the history's header does not contain the host, a new
    /// timeline is added.
    fn lane(&mut self, name: Name) -> usize {
        match self.by_name.get(&name) {
            Some(lane) => *lane,
            None => self.add(HostSpec {
                name,
                role: HostRole::Member,
                accepts_operations: true,
            }),
        }
    }

    fn event(&mut self, event: &Event) {
        let now = event.time;
        self.timeline.end = self.timeline.end.max(now);
        self.timeline.complete = false;
        self.last = Some(event.position());
        if matches!(event.body, Body::Worked { .. } | Body::KeyWorked { .. }) {
            return;
        }
        self.may_end.apply_event(event);
        self.leadership.apply_event(event);
        match (&event.body, event.process) {
            (body, _)
                if body
                    .host()
                    .is_some_and(|host| self.timeline.hidden_hosts.contains(&host)) => {}
            (body, Process::Client(client)) if body.is_operation() => self.operation(event, client),
            (Body::Fault(step), _) | (Body::Heal(step), _) => {
                faults::step(&mut self.timeline.faults, event, step);
                if event.kind == Kind::Ok {
                    self.acted(now, &step.action);
                }
            }
            (
                Body::Aim {
                    fault,
                    target,
                    hit,
                    why,
                },
                _,
            ) => {
                let hit = *hit;
                self.aims.push(Aim {
                    time: now,
                    fault: *fault,
                    result: TargetingResult {
                        target: target.clone(),
                        target_match: hit,
                        why: why.clone(),
                    },
                });
            }
            (Body::Verify(step), _) => faults::step(&mut self.timeline.faults, event, step),
            (Body::Phase { phase }, _) => self.phase(now, *phase),
            (Body::Aborted { why, .. }, _) => self.timeline.abort_reason = Some(why.clone()),
            (&Body::Stored { seq, token, by, .. }, _) => self.stored(now, token, Some(seq), by),
            (&Body::Rejected { token, by, .. }, _) => self.stored(now, token, None, by),
            (body, _) => self.candidate_event(now, body),
        }
    }

    fn stored(&mut self, time: Nanos, token: Token, seq: Option<u64>, by: Name) {
        let by = self.lane(by);
        self.timeline.storage_writes.push(StorageWrite {
            time,
            token,
            seq,
            host_index: by,
        });
    }

    fn phase(&mut self, now: Nanos, phase: RunPhase) {
        if let Some(last) = self.timeline.phases.last_mut() {
            last.to = now;
        }
        match phase {
            RunPhase::End => self.timeline.complete = true,
            phase => self.timeline.phases.push(PhaseSpan {
                phase,
                from: now,
                to: now,
            }),
        }
    }

    fn operation(&mut self, event: &Event, client: u32) {
        let Some(host) = event.body.host() else { return };
        let lane = self.lane(host);
        if event.kind == Kind::Invoke {
            self.pending.insert(client, self.timeline.ops.len());
            self.timeline.ops.push(OperationSpan {
                start: event.time,
                end: event.time,
                invocation_index: event.index,
                host_index: lane,
                name_index: operation(&event.body),
                outcome: Completion::Pending,
            });
            return;
        }
        let Some(row) = self.pending.remove(&client).map(|i| &mut self.timeline.ops[i]) else {
            return;
        };
        row.end = event.time;
        row.outcome = match event.kind {
            Kind::Ok => Completion::Ok,
            Kind::Fail => Completion::Fail,
            Kind::Info | Kind::Invoke => Completion::Info,
        };
    }

    fn candidate_event(&mut self, now: Nanos, body: &Body) {
        let Some(host) = body.host() else { return };
        let lane = self.lane(host);
        match body {
            Body::Started { incarnation, .. } => self.timeline.host_timelines[lane].start(now, *incarnation),
            Body::Exited { how, .. } => {
                if !self.may_end.contains(host) {
                    self.problem(now, host, how);
                }
                self.timeline.host_timelines[lane].exit(now, how);
            }
            Body::Stonith {
                step: StonithStep::Stopped,
                ..
            } => self.timeline.host_timelines[lane].go_down(now, DownReason::Fenced),
            Body::Garbage { what, .. } => self.problem(now, host, what),
            _ => {}
        }
    }

    fn problem(&mut self, now: Nanos, host: Name, what: &str) {
        self.timeline.problem_count += 1;
        if self.timeline.problems.len() < Timeline::MAX_STORED_RUN_PROBLEMS {
            self.timeline.problems.push(Problem {
                time: now,
                host,
                what: what.to_string(),
            });
        }
    }

    fn acted(&mut self, now: Nanos, action: &Action) {
        let (hosts, apply): (_, fn(&mut HostTimeline, Nanos)) = match action {
            Action::Kill { hosts, .. } => (hosts, |lane, now| lane.go_down(now, DownReason::Killed)),
            Action::Impair { hosts, .. } if !action.killed_hosts().is_empty() => {
                (hosts, |lane, now| lane.go_down(now, DownReason::Killed))
            }
            Action::Pause { hosts } => (hosts, HostTimeline::pause),
            Action::Resume { hosts } => (hosts, HostTimeline::resume),
            _ => return,
        };
        for host in hosts {
            if !self.timeline.hidden_hosts.contains(host) {
                let lane = self.lane(*host);
                apply(&mut self.timeline.host_timelines[lane], now);
            }
        }
    }

    fn finish(mut self) -> Timeline {
        let end = self.timeline.end;
        let reigns = self.leadership.reigns().to_vec();
        for reign in &reigns {
            let lane = self.lane(reign.host);
            self.timeline.host_timelines[lane]
                .reigns
                .push(ReignSpan::new(reign, end));
        }
        self.timeline.reigns = reigns;
        if let Some(last) = self.last {
            (self.timeline.available_intervals, self.timeline.outages) = self.leadership.measure(last);
        }
        let p = &mut self.timeline;
        for fault in &mut p.faults {
            let period = self.leadership.fault_periods().of(fault.fault_number);
            fault.active_since = period.verified().map(|(from, _)| from);
            fault.healed = period.healed();
        }
        for Aim { time, fault, result } in self.aims {
            faults::aim(&mut p.faults, time, fault, result);
        }
        for lane in &mut p.host_timelines {
            lane.close(p.end);
        }
        p.paint();
        let mut asked = vec![false; p.host_timelines.len()];
        p.ops.iter().for_each(|op| asked[op.host_index] = true);
        for (lane, asked) in p.host_timelines.iter_mut().zip(asked) {
            let name = lane.host.name;
            lane.idle = !asked
                && lane.is_empty()
                && !p
                    .faults
                    .iter()
                    .any(|f| f.active_since.is_some() && f.targets.contains(&name));
        }
        for op in p.ops.iter_mut().filter(|op| op.outcome == Completion::Pending) {
            op.end = p.end;
        }
        if !p.complete
            && let Some(last) = p.phases.last_mut()
        {
            last.to = p.end;
        }
        self.timeline
    }
}

fn operation(body: &Body) -> u8 {
    match body {
        Body::Write { .. } => WRITE_OPERATION_NAME_INDEX,
        Body::Read { .. } => 2,
        Body::Campaign { .. } => 3,
        Body::Resign { .. } => 4,
        Body::Get { .. } => 5,
        Body::Set { .. } => 6,
        Body::Cas { .. } => 7,
        Body::Next { .. } => 8,
        Body::Run { .. } => 9,
        Body::Acquire { .. } => 10,
        Body::Release { .. } => 11,
        Body::Reconfigure { .. } => 12,
        Body::Insert { .. } => 13,
        Body::Scan { .. } => 14,
        Body::Digest { .. } => 15,
        Body::Fenced { .. } => 16,
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
