//! Reads all rows from each ready host at the end of the run. The first read waits until all inserts have completed.
//! The same operation reads the effects in a program's own resource.
//!
//! If reading the leader's rows or the effects fails, the read is retried until the final phase ends. The checkers
//! cannot work without them. The phase goes on while their command runs.
//!
//! Rows have no times. If a fault can excuse a repeated job, the effects are therefore also read during the faults
//! phase: a repetition that was read before a fault cannot follow from it. The same holds for a confirmation, which
//! ends at the first repetition.
use splitbrain_core::event::RunPhase;
use splitbrain_core::replicas::REVISION_CONVERGENCE_TIMEOUT;
use splitbrain_core::sources::Sources;
use splitbrain_core::{
    Body, ClientKind, Command, Event, Guarantee, Holds, HostSpec, Kind, Name, Nanos, NextCommand, Op, Plan, RunView,
};
use std::collections::BTreeSet;

const RETRY_DELAY: Nanos = Nanos::millis(100);
/// Time between two reads of the faults phase, unless a quarter of the failure timeout is longer.
const MIN_INTERVAL: Nanos = Nanos::secs(1);
/// Longest time that a command can add to the final phase.
const MAX_EXTRA_TIME: Nanos = Nanos::secs(300);

#[derive(Default)]
pub(crate) struct Scans {
    /// Hosts that store rows.
    databases: BTreeSet<Name>,
    /// Host that reads the effects.
    effects: Option<Name>,
    asked: BTreeSet<Name>,
    completed: BTreeSet<Name>,
    next_retry: Nanos,
    /// Time between two reads of the faults phase, if it has any.
    interval: Option<Nanos>,
    /// Whether a command of the faults phase may still run. Its result lacks the last rows.
    has_early_command: bool,
    /// Whether the rows are read by commands of the user.
    has_commands: bool,
    final_start: Option<Nanos>,
    /// Time that the commands have added to the final phase.
    pub extra_time: Nanos,
    /// Whether a command has failed after the usual time of the final phase.
    has_failed: bool,
    /// Whether the final phase waits for a command.
    awaits_command: bool,
}

impl Scans {
    /// Returns `None` if the run has neither rows nor effects.
    pub(crate) fn new(plan: &Plan, hosts: &[HostSpec], operations: &[&str]) -> Option<Scans> {
        let has_rows = operations.contains(&Op::Scan.name());
        let databases = hosts.iter().filter(|host| has_rows && host.accepts_operations);
        let effects = plan.deploy.effects.as_ref().and_then(|effects| effects.host(hosts));
        let promise = plan.deploy.promises.get(&Guarantee::ExactlyOnce);
        let has_excuses =
            Sources::of(plan).has_job_rows && promise.is_some_and(|promise| matches!(promise.0, Holds::Unless(_)));
        let quarter = Nanos(plan.deploy.failure_timeout.unwrap_or_default().0 / 4);
        (has_rows || effects.is_some()).then(|| Scans {
            interval: (has_excuses && !has_rows).then_some(MIN_INTERVAL.max(quarter)),
            has_commands: effects.is_some() || plan.deploy.workload.is_some(),
            databases: databases.map(|host| host.name).collect(),
            effects,
            ..Scans::default()
        })
    }

    pub(crate) fn notify(&mut self, event: &Event) {
        match (&event.body, event.kind, self.final_start) {
            (Body::Phase { phase: RunPhase::Final }, ..) => {
                self.final_start = Some(event.time);
                self.awaits_command = self.has_commands;
            }
            (Body::Scan { .. }, Kind::Ok | Kind::Fail, _) if self.has_early_command => self.has_early_command = false,
            (Body::Scan { host }, Kind::Ok, _) => _ = self.completed.insert(*host),
            (Body::Scan { .. }, Kind::Fail, Some(start)) => {
                self.has_failed = event.time > start + REVISION_CONVERGENCE_TIMEOUT;
            }
            (Body::Scan { .. }, Kind::Info, Some(start)) if self.awaits_command && !self.has_failed => {
                self.extra_time = MAX_EXTRA_TIME.min(event.time - start);
            }
            _ => {}
        }
    }

    /// Returns a read that is due in the faults phase. The polls of the workload cause frequent calls.
    pub(crate) fn next_in_run(&mut self, now: Nanos, view: &RunView) -> Option<Command> {
        let interval = self.interval?;
        let host = self.effects?;
        let lane = ClientKind::Write;
        (view.phase == Some(RunPhase::Faults) && now >= self.next_retry && view.can_invoke(host, lane)).then(|| {
            self.next_retry = now + interval;
            self.has_early_command = true;
            let op = Op::Scan;
            Command::Invoke { host, lane, op }
        })
    }

    pub(crate) fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let lane = ClientKind::Write;
        if self.asked.is_empty() && view.busy_clients.iter().any(|(_, busy)| *busy == lane) {
            return NextCommand::Wait(Nanos::MAX);
        }
        let is_open = |host: &Name| {
            let needs_rows = !self.asked.contains(host) || view.is_active_leader(*host);
            !self.completed.contains(host)
                && (self.effects == Some(*host) || self.databases.contains(host) && needs_rows)
        };
        let mut open: Vec<Name> = view.ready_hosts.iter().copied().filter(is_open).collect();
        self.awaits_command &= !open.is_empty();
        open.sort_by_key(|host| self.asked.contains(host));
        match open.iter().find(|host| view.can_invoke(**host, lane)) {
            Some(host) if self.asked.contains(host) && now < self.next_retry => NextCommand::Wait(self.next_retry),
            Some(&host) => {
                self.asked.insert(host);
                self.next_retry = now + RETRY_DELAY;
                NextCommand::Execute(Command::Invoke {
                    host,
                    lane,
                    op: Op::Scan,
                })
            }
            None if open.is_empty() => NextCommand::Done,
            None => NextCommand::Wait(Nanos::MAX),
        }
    }
}
