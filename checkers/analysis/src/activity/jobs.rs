//! Collects the runs of each job: from the lines `job` and `finished`, the writes, and the rows of the effects.
use super::{KeyTicks, Rhythm};
use crate::clients::Gap;
use crate::fault_log::{FaultLog, LoggedFault};
use crate::ticks::TickLog;
use crate::timeline::least_size;
use splitbrain_core::deploy::WriterRun;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Body, Event, Header, Kind, Name, Nanos, SmallMap};
use std::collections::BTreeMap;

/// A line, and the earliest time at which it can have happened.
#[derive(Clone, Copy)]
pub struct Moment {
    /// The event.
    pub at: Position,
    /// At most `delay` before the last request that the host has answered.
    pub earliest: Nanos,
}

/// The runs of each job, in the order of their events.
pub type Runs = BTreeMap<String, Vec<JobRun>>;

/// One run of a job.
#[derive(Clone)]
pub struct JobRun {
    /// The worker.
    pub host: Name,
    /// The line, or the kind of the write.
    pub line: String,
    /// Whether a write shows the run.
    pub is_write: bool,
    /// Whether the fault `lost-answer` has hit this write, and its receiver may ignore a repetition.
    pub is_unacknowledged: bool,
    /// Whether it is a write that adds something each time.
    pub adds: bool,
    /// The line or the write.
    pub started: Moment,
    /// The line `finished`.
    pub finished: Option<Moment>,
    /// Number of starts of the host before this run.
    incarnation: u32,
}

#[derive(Default)]
struct Worker {
    incarnation: u32,
    answered: Nanos,
}

/// The jobs of all replicas.
#[derive(Default)]
pub struct JobLog {
    /// The starts, as [`Sources::started_job`] selects them.
    pub runs: Runs,
    /// The accepted writes of each pattern and database. A job may send one of each.
    pub writes: BTreeMap<(usize, Option<String>), Runs>,
    /// Empty unless the plan has a schedule.
    pub ticks: TickLog,
    sources: Sources,
    /// The start of each run, in order.
    pub starts: Vec<Position>,
    /// The rhythm of these starts.
    pub rhythm: Rhythm,
    /// The rows of each job, and the event that first had several of them.
    pub rows: BTreeMap<String, (Position, Vec<WriterRun>)>,
    /// Result of the newest attempt to read the rows at the end of the run.
    pub scan: Option<Result<(), String>>,
    reader: Option<Name>,
    /// Whether the run is between its setup and its final phase.
    is_early: bool,
    /// Whether the next result can be that of a command from before the final phase.
    has_early_command: bool,
    delay: Nanos,
    workers: SmallMap<Name, Worker>,
}

impl JobLog {
    pub(super) fn new(header: &Header, sources: Sources) -> JobLog {
        let deploy = &header.plan.deploy;
        let mut rhythm = Rhythm::default();
        rhythm.least_size = least_size(header);
        rhythm.stated = deploy.period.or(sources.turn.and(sources.idle)).unwrap_or_default();
        JobLog {
            rhythm,
            sources,
            reader: deploy.effects.as_ref().and_then(|effects| effects.host(&header.hosts)),
            delay: sources.line_delay,
            ..JobLog::default()
        }
    }

    pub(super) fn note_answer(&mut self, host: Name, invoked: Nanos) {
        let worker = self.workers.or_default(host);
        worker.answered = worker.answered.max(invoked);
    }

    pub(super) fn apply_event(&mut self, event: &Event, faults: &FaultLog) {
        match (&event.body, event.kind) {
            (Body::Started { host, .. }, _) => self.workers.or_default(*host).incarnation += 1,
            (Body::Phase { phase }, _) => self.is_early = (RunPhase::Faults..RunPhase::Final).contains(phase),
            (Body::Scan { .. }, kind) if self.is_early || self.has_early_command => {
                self.has_early_command = matches!(kind, Kind::Invoke | Kind::Info);
            }
            (Body::Scan { host }, kind) if self.reader == Some(*host) && self.scan != Some(Ok(())) => {
                self.scan = match kind {
                    Kind::Ok => Some(Ok(())),
                    _ => event.error.clone().map(Err).or(self.scan.take()),
                }
            }
            _ => {
                if let Some(host) = event.body.reporter() {
                    self.ticks.apply_event(event, self.sources);
                    self.add(host, &event.body, event.position());
                    if self.sources.started_job(&event.body).is_some() {
                        self.starts.push(event.position());
                        self.rhythm.add(event.position(), host, faults);
                    }
                }
            }
        }
    }

    /// Returns `true` if a job has run twice, and a process that still exists has not finished its run.
    pub fn has_unfinished_repetition(&self) -> bool {
        let is_open = |run: &JobRun| run.finished.is_none() && self.workers[&run.host].incarnation == run.incarnation;
        self.runs
            .values()
            .any(|runs| runs.len() > 1 && runs.iter().any(is_open))
    }

    /// Returns the keys of the jobs, if they are ticks.
    pub fn key_ticks(&self) -> Option<KeyTicks> {
        KeyTicks::of(
            self.runs
                .iter()
                .map(|(key, runs)| (key.as_str(), runs[0].started.at.time)),
        )
    }

    /// Returns `true` if the keys of the jobs are times of a clock.
    pub fn follows_clock(&self) -> bool {
        self.key_ticks().is_some_and(|ticks| ticks.follow_clock)
    }

    /// Returns the time from each start to the next one, or to `end`.
    pub fn gaps(&self, end: Nanos) -> impl Iterator<Item = Gap> {
        let normal = self.rhythm.overdue();
        let starts = self.starts.iter().map(|at| at.time);
        let next = starts.clone().skip(1).map(Some).chain([None]);
        starts.zip(next).map(move |(from, next)| {
            let duration = next.unwrap_or(end) - from;
            // A run always ends at some time after its last job.
            let ended = next.is_some() || duration <= normal;
            Gap { duration, from, ended }
        })
    }

    /// Returns each injected fault with the longest gap that is charged to it. A fault in which no gap began gets the
    /// one in which it began itself.
    pub fn gaps_by_fault<'a>(&self, faults: &'a FaultLog, end: Nanos) -> Vec<(&'a LoggedFault, Gap)> {
        let lead = (self.rhythm.usual_gap().unwrap_or(Nanos::MAX) * 2).max(Nanos::millis(500));
        let gaps: Vec<_> = self.gaps(end).collect();
        let mut longest = BTreeMap::<Option<u32>, Gap>::new();
        let injected = faults.faults().iter().filter(|fault| fault.id.is_some());
        for gap in &gaps {
            let to = gap.from + gap.duration;
            let fault = faults
                .fault_of_gap(gap.from, to, lead)
                .or(injected.clone().next().filter(|fault| fault.from < to));
            let known = longest.entry(fault.and_then(|fault| fault.id)).or_insert(*gap);
            *known = std::cmp::max_by_key(*known, *gap, |gap| gap.duration);
        }
        let of_fault = |fault: &'a LoggedFault| {
            let around = gaps[..gaps.partition_point(|gap| gap.from <= fault.from)].last();
            Some((fault, *longest.get(&fault.id).or(around)?))
        };
        injected.filter_map(of_fault).collect()
    }

    fn add(&mut self, host: Name, event: &Body, at: Position) {
        let Worker { incarnation, answered } = *self.workers.or_default(host);
        let earliest = answered - self.delay;
        match event {
            Body::Job { key, line, .. } if self.sources.job.is_some() => {
                self.runs.entry(key.clone()).or_default().push(JobRun {
                    host,
                    line: line.clone(),
                    is_write: false,
                    is_unacknowledged: false,
                    adds: false,
                    started: Moment { at, earliest },
                    finished: None,
                    incarnation,
                });
            }
            Body::Wrote(_, write) => {
                let (Some(job), earliest) = (write.accepted_job(), write.sent) else {
                    return;
                };
                let run = JobRun {
                    host,
                    line: write.kind.clone(),
                    is_write: true,
                    is_unacknowledged: write.unacknowledged && !write.has_added(),
                    adds: write.adds(),
                    started: Moment { at, earliest },
                    finished: None,
                    incarnation,
                };
                if self.sources.started_job(event).is_some() {
                    self.runs.entry(job.into()).or_default().push(run.clone());
                }
                let of_pattern = self.writes.entry((write.pattern, write.database.clone())).or_default();
                of_pattern.entry(job.into()).or_default().push(run);
            }
            Body::JobFinished { key, .. } => {
                let mut runs = self.runs.get_mut(key).into_iter().flatten();
                if let Some(run) = runs.rfind(|run| (run.host, run.incarnation) == (host, incarnation)) {
                    run.finished.get_or_insert(Moment { at, earliest });
                }
            }
            Body::KeyEffects { key, runs, .. } => {
                let (listed, known) = self.rows.entry(key.clone()).or_insert((at, Vec::new()));
                if known.iter().map(|run| run.rows).sum::<u64>() < 2 {
                    *listed = at;
                }
                // A repeated scan lists all rows of a job again.
                known.retain(|old| runs.first().is_none_or(|new| old.first < new.first));
                known.extend_from_slice(runs);
            }
            _ => {}
        }
    }
}

impl JobRun {
    /// Returns `true` if one process made both runs.
    pub fn has_process_of(&self, other: &JobRun) -> bool {
        (self.host, self.incarnation) == (other.host, other.incarnation)
    }
}
