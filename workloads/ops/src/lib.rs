//! A workload is a generator that invokes operations on the candidates.
//!
//! Every workload frequently asks each host whether it leads (operation `observe`). Without frequent observations, the
//! checkers cannot prove that two hosts led at the same time. Observers of programs with long timeouts are asked
//! frequently only while such a proof may be needed.
//!
//! Operations are invoked only on hosts that are ready. Each host has several clients, called lanes. Each client
//! invokes one operation at a time. If an operation requires a leader, the workload invokes it on *every* host that
//! believes that it leads. At the end of the run, the workload asks each host once more whether it leads.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod adaptive_polling;
mod clients;
mod digests;
mod jobs;
mod leadership;
mod lock;
mod poll_schedule;
mod register;
mod scans;
mod sequence;
mod source;
#[cfg(test)]
mod tests;

use poll_schedule::PollSchedule;
use source::{OperationSource, Slot};
use splitbrain_core::event::RunPhase;
use splitbrain_core::host::LARGE_CLUSTER_THRESHOLD;
use splitbrain_core::{
    Body, ClientKind, Command, Event, Generator, Guarantee, HostSpec, Kind, Name, Nanos, NextCommand, Op, Plan,
    Promise, RunView, SmallSet, plan,
};

/// How often the workload checks which clients are due for an operation. Applies only to large clusters. Checking all
/// clients after each event would be too slow.
const SEARCH_INTERVAL: Nanos = Nanos::millis(10);
/// In a large cluster, the polling interval of followers is multiplied by this factor.
const FOLLOWER_GAP_FACTOR: u64 = 10;

#[derive(Clone, Copy)]
struct Client {
    /// Position of the host in [`PollSchedule::hosts`].
    index: usize,
    host: Name,
    lane: ClientKind,
    /// Mean time between two operations.
    gap: Nanos,
}

/// A client with a pending operation.
struct BusyClient {
    host: Name,
    lane: ClientKind,
    /// Scheduled time of its next operation.
    due: Nanos,
}

/// What decides which clients are active.
struct Situation {
    phase: RunPhase,
    leaders: SmallSet<Name>,
    waiting_leaders: SmallSet<Name>,
}

/// Generator for the operations of one workload.
pub struct Workload {
    schedule: PollSchedule,
    source: Box<dyn OperationSource>,
    /// Clients that may currently invoke operations, ordered by host.
    active: Vec<Client>,
    /// The workload has nothing to do until this time, unless a busy client finishes its operation.
    idle_until: Nanos,
    busy: Vec<BusyClient>,
    /// Phase and leaders for which the list `active` was computed. `None` if the list must be computed again.
    active_for: Option<Situation>,
    /// `None` if the system cannot report the state of its servers.
    digests: Option<digests::Digests>,
    /// Reads all database rows from each server at the end of the run. `None` if there is nothing to read.
    scans: Option<scans::Scans>,
    /// `None` unless the hosts have clients that choose their own operations.
    clients: Option<clients::Clients>,
    /// Time and host index at which the workload resumes checking for due operations. Used only in large clusters.
    next_search: (Nanos, usize),
    polling_factor: u64,
    /// Longest time between two lines of work, if they are the only signal. A leader answers only after such a line.
    work_pause: Nanos,
    /// `None` if `schedule` decides when the hosts are observed.
    polling: Option<Box<adaptive_polling::AdaptivePolling>>,
}

impl Workload {
    /// Creates the workload that `plan` selects. The workload invokes operations on `hosts`. `operations` contains
    /// the names of the operations that the system supports. For an observed program, the plan determines them.
    pub fn new(plan: &Plan, seed: u64, hosts: &[HostSpec], operations: &[&'static str]) -> Workload {
        let operations = plan.deploy.observer_operations().unwrap_or(operations);
        let source: Box<dyn OperationSource> = match plan.workload {
            _ if plan.deploy.has_clients() => Box::new(leadership::Leadership::new(plan, operations)),
            plan::Workload::Leadership => Box::new(leadership::Leadership::new(plan, operations)),
            plan::Workload::Sequence => Box::new(sequence::Sequence::new(plan)),
            plan::Workload::Jobs => Box::new(jobs::Jobs::new(plan)),
            plan::Workload::Lock => Box::new(lock::Lock::new(plan, operations)),
            plan::Workload::Register => Box::new(register::Register::new(plan)),
        };
        let signal = plan.deploy.judged_signal().filter(|signal| signal.work.is_some());
        let work_pause = signal.and_then(|signal| signal.idle).unwrap_or_default();
        let mut schedule = PollSchedule::new(seed, hosts);
        // Each observation waits a second for a line.
        schedule.repetitions = work_pause.0 / Nanos::secs(1).0;
        Workload {
            work_pause,
            scans: scans::Scans::new(plan, hosts, operations),
            clients: clients::Clients::new(plan),
            next_search: (Nanos::ZERO, 0),
            polling_factor: plan.request_factor().into(),
            polling: adaptive_polling::AdaptivePolling::new(plan, hosts).map(Box::new),
            schedule,
            digests: operations.contains(&Op::Digest.name()).then(Default::default),
            active: Vec::new(),
            idle_until: Nanos::ZERO,
            busy: Vec::new(),
            active_for: None,
            source,
        }
    }

    /// Sets the time within which the system promises to recover. The final reads of clients wait so long for data.
    pub fn with_recovery_time(mut self, recovery: Nanos) -> Workload {
        self.clients.iter_mut().for_each(|clients| clients.recovery = recovery);
        self
    }

    /// Asks the hosts often all the time if the check of one of `promises` needs unbroken answers of a single leader.
    pub fn with_promises(mut self, promises: &[Promise]) -> Workload {
        let needs_answers =
            |promise: &Promise| promise.from_lost_contact || promise.guarantee == Guarantee::IsolatedWrites;
        if promises.iter().any(needs_answers) {
            self.polling = None;
        }
        self
    }

    /// Sends the last operations of the source to a leader, one after the other.
    fn close(&mut self, view: &RunView) -> NextCommand {
        let lane = ClientKind::Register;
        let mut leaders = view
            .ready_hosts
            .iter()
            .copied()
            .filter(|host| view.is_active_leader(*host));
        if !self.source.needs_closing() {
            return NextCommand::Done;
        }
        let Some(host) = leaders.next() else {
            return NextCommand::Done;
        };
        if !view.can_invoke(host, lane) {
            return NextCommand::Wait(Nanos::MAX);
        }
        let op = self.source.closing_op();
        op.map_or(NextCommand::Done, |op| {
            NextCommand::Execute(Command::Invoke { host, lane, op })
        })
    }

    #[cold]
    fn find_active_clients(&mut self, now: Nanos, phase: RunPhase, view: &RunView) {
        self.active.clear();
        self.idle_until = Nanos::ZERO;
        self.active_for = Some(Situation {
            phase,
            leaders: view.beliefs.leaders().clone(),
            waiting_leaders: view.waiting_leaders.clone(),
        });
        let is_large = self.schedule.hosts.len() > LARGE_CLUSTER_THRESHOLD;
        let observation_gap = if self.polling.is_none() {
            poll_schedule::observation_gap(phase)
        } else {
            None
        };
        let hosts = self.schedule.hosts.iter().enumerate();
        for (index, &host) in hosts.filter(|(_, host)| view.ready_hosts.contains(host)) {
            let factor = if is_large && !view.is_active_leader(host) {
                FOLLOWER_GAP_FACTOR
            } else {
                1
            };
            let mut add =
                |lane, gap: Option<Nanos>| self.active.extend(gap.map(|gap| Client { index, host, lane, gap }));
            add(
                ClientKind::Observe,
                observation_gap.map(|gap| gap * factor * self.polling_factor),
            );
            for &lane in self.source.client_kinds() {
                add(
                    lane,
                    self.source.mean_interval(&Slot {
                        now,
                        phase,
                        view,
                        host,
                        lane,
                    }),
                );
            }
        }
    }
}

impl Generator for Workload {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let Some(phase) = view.phase else {
            return NextCommand::Wait(Nanos::MAX);
        };
        if phase == RunPhase::Final {
            let next = match self.schedule.final_observation(now, view) {
                NextCommand::Done => self.close(view),
                next => next,
            };
            let next = match (next, &mut self.digests, &mut self.scans) {
                (NextCommand::Done, Some(digests), _) => digests.next(now, view),
                (NextCommand::Done, _, Some(scans)) => scans.next(now, view),
                (next, ..) => next,
            };
            return match (next, &mut self.clients) {
                (NextCommand::Done, Some(clients)) => clients.next_at_end(now, view),
                (next, _) => next,
            };
        }
        if let Some(request) = self.clients.as_mut().and_then(|clients| clients.next_in_run(now, view)) {
            return NextCommand::Execute(request);
        }
        if let Some(scan) = self.scans.as_mut().and_then(|scans| scans.next_in_run(now, view)) {
            return NextCommand::Execute(scan);
        }
        if let Some(digest) = self.digests.as_mut().and_then(|digests| digests.next_in_run(view)) {
            return NextCommand::Execute(digest);
        }
        let polling = if phase == RunPhase::End {
            None
        } else {
            self.polling.as_mut()
        };
        let observation = match polling.map(|polling| polling.next(now, view)) {
            Some(NextCommand::Wait(due)) => due,
            Some(request) => return request,
            None => Nanos::MAX,
        };
        let mut wake = Nanos::MAX;
        let is_large = self.schedule.hosts.len() > LARGE_CLUSTER_THRESHOLD;
        let (search_at, first) = if is_large { self.next_search } else { (now, 0) };
        if now < search_at {
            return NextCommand::Wait(search_at);
        }
        let is_current = self.active_for.as_ref().is_some_and(|known| {
            known.phase == phase
                && known.leaders == *view.beliefs.leaders()
                && known.waiting_leaders == view.waiting_leaders
        });
        if !is_current {
            self.find_active_clients(now, phase, view);
        }
        let is_still_busy = |client: &BusyClient| view.busy_clients.contains(&(client.host, client.lane));
        if now < self.idle_until && self.busy.iter().all(is_still_busy) {
            return NextCommand::Wait(self.idle_until.min(observation));
        }
        self.idle_until = Nanos::ZERO;
        self.busy.clear();
        let skipped = if first > 0 {
            self.active.partition_point(|client| client.index < first)
        } else {
            0
        };
        for client in &self.active[skipped..] {
            let due = self.schedule.due(client.index, client.lane);
            if due >= wake {
                continue;
            }
            if view.busy_clients.contains(&(client.host, client.lane)) {
                self.busy.push(BusyClient {
                    host: client.host,
                    lane: client.lane,
                    due,
                });
                continue;
            }
            if due > now {
                wake = due;
                continue;
            }
            let Client { index, host, lane, gap } = *client;
            self.next_search = (now, index);
            self.schedule.advance(now, index, lane, gap);
            let op = match lane {
                ClientKind::Observe => Op::Observe,
                _ => self.source.choose_op(
                    &Slot {
                        now,
                        phase,
                        view,
                        host,
                        lane,
                    },
                    &mut self.schedule.rng,
                ),
            };
            return NextCommand::Execute(Command::Invoke { host, lane, op });
        }
        self.next_search = (now + SEARCH_INTERVAL, 0);
        self.busy.retain(|client| client.due < wake);
        self.idle_until = if is_large { Nanos::ZERO } else { wake };
        NextCommand::Wait(wake.min(observation))
    }

    fn is_served_without_leader(&self, since: Nanos) -> bool {
        self.clients
            .as_ref()
            .is_some_and(|clients| clients.is_served_without_leader(since))
    }

    fn observe_again(&mut self, at: Nanos) {
        self.schedule.observe_again(at);
    }

    fn extra_final_time(&self) -> Nanos {
        self.clients.as_ref().map_or(Nanos::ZERO, |clients| clients.recovery)
            + self.scans.as_ref().map_or(Nanos::ZERO, |scans| scans.extra_time)
            + self.work_pause
    }

    fn notify(&mut self, event: &Event) {
        self.source.notify(event);
        if let Some(polling) = &mut self.polling {
            polling.notify(event);
        }
        if let Some(clients) = &mut self.clients {
            clients.notify(event);
        }
        match event.body {
            Body::Observe { host, .. } if event.kind == Kind::Fail => return self.schedule.note_failure(host),
            Body::Observe { .. } | Body::Write { .. } | Body::Get { .. } | Body::Set { .. } | Body::Cas { .. } => {
                return;
            }
            Body::Applied { .. } | Body::Stored { .. } | Body::Verify(_) => return,
            Body::Acquire { .. } if event.kind == Kind::Invoke => {}
            _ => self.active_for = None,
        }
        if let Body::Elected { host, .. } = event.body
            && self.schedule.hosts.len() > LARGE_CLUSTER_THRESHOLD
        {
            self.schedule.observe_now(host);
        }
        if let Some(scans) = &mut self.scans {
            scans.notify(event);
        }
        if let Some(digests) = &mut self.digests {
            digests.notify(event);
        }
    }
}
