//! A workload is a generator that invokes operations on the candidates.
//!
//! Every workload frequently asks each host whether it leads (operation `observe`). Without frequent observations, the
//! checkers cannot prove that two hosts led at the same time.
//!
//! Operations are invoked only on hosts that are ready. Each host has several clients, called lanes. Each client
//! invokes one operation at a time. If an operation requires a leader, the workload invokes it on *every* host that
//! believes that it leads. In the final phase, the workload observes each host once more.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![deny(missing_docs)]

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
use splitbrain_core::host::LARGE_CLUSTER;
use splitbrain_core::{
    Body, ClientKind, Command, Event, Generator, HostSpec, Nanos, NextCommand, Op, Plan, RunView, plan,
};

/// Time between two searches for due clients in a large cluster. A search after each event would be too slow.
const SEARCH_INTERVAL: Nanos = Nanos::millis(10);
/// In a large cluster, the time between two observations of a follower is longer by this factor.
const FOLLOWER_GAP_FACTOR: u64 = 10;

/// Generator for the operations of one workload.
pub struct Workload {
    schedule: PollSchedule,
    source: Box<dyn OperationSource>,
    /// `None` if the system cannot report the state of its servers.
    digests: Option<digests::Digests>,
    /// `None` if the system has no rows.
    scans: Option<scans::Scans>,
    /// Time and host index at which the search for due clients continues in a large cluster.
    next_search: (Nanos, usize),
}

impl Workload {
    /// Creates the workload that `plan` selects. The workload invokes operations on `hosts`. `operations` contains
    /// the names of the operations that the system supports.
    pub fn new(plan: &Plan, seed: u64, hosts: &[HostSpec], operations: &[&'static str]) -> Workload {
        let source: Box<dyn OperationSource> = match plan.workload {
            plan::Workload::Leadership => Box::new(leadership::Leadership::new(plan, operations)),
            plan::Workload::Sequence => Box::new(sequence::Sequence::new(plan)),
            plan::Workload::Jobs => Box::new(jobs::Jobs::new(plan)),
            plan::Workload::Lock => Box::new(lock::Lock::new(plan, operations)),
            plan::Workload::Register => Box::new(register::Register::new(plan)),
        };
        Workload {
            scans: operations.contains(&Op::Scan.name()).then(Default::default),
            next_search: (Nanos::ZERO, 0),
            schedule: PollSchedule::new(seed, hosts),
            digests: operations.contains(&Op::Digest.name()).then(Default::default),
            source,
        }
    }
}

impl Generator for Workload {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let Some(phase) = view.phase else {
            return NextCommand::Wait(Nanos::MAX);
        };
        if phase == RunPhase::Final {
            return match (
                self.schedule.final_observation(view),
                &mut self.digests,
                &mut self.scans,
            ) {
                (NextCommand::Done, Some(digests), _) => digests.next(now, view),
                (NextCommand::Done, _, Some(scans)) => scans.next(now, view),
                (next, ..) => next,
            };
        }
        let mut wake = Nanos::MAX;
        let is_large = self.schedule.hosts.len() > LARGE_CLUSTER;
        let (search_at, first) = if is_large { self.next_search } else { (now, 0) };
        if now < search_at {
            return NextCommand::Wait(search_at);
        }
        for i in first..self.schedule.hosts.len() {
            self.next_search = (now, i);
            let host = self.schedule.hosts[i];
            for l in 0..=self.source.client_kinds().len() {
                let lane = l
                    .checked_sub(1)
                    .map_or(ClientKind::Observe, |l| self.source.client_kinds()[l]);
                let due = self.schedule.due(i, lane);
                if due >= wake {
                    continue;
                }
                let slot = Slot {
                    now,
                    phase,
                    view,
                    host,
                    lane,
                };
                let gap = match lane {
                    ClientKind::Observe if is_large && !slot.leads() => {
                        poll_schedule::observation_gap(phase).map(|gap| gap * FOLLOWER_GAP_FACTOR)
                    }
                    ClientKind::Observe => poll_schedule::observation_gap(phase),
                    _ => self.source.mean_interval(&slot),
                };
                let Some(gap) = gap.filter(|_| view.can_invoke(host, lane)) else {
                    continue;
                };
                if due > now {
                    wake = due;
                    continue;
                }
                self.schedule.advance(now, i, lane, gap);
                let op = match lane {
                    ClientKind::Observe => Op::Observe,
                    _ => self.source.choose_op(&slot, &mut self.schedule.rng),
                };
                return NextCommand::Execute(Command::Invoke { host, lane, op });
            }
        }
        self.next_search = (now + SEARCH_INTERVAL, 0);
        NextCommand::Wait(wake)
    }

    fn notify(&mut self, event: &Event) {
        self.source.notify(event);
        if let Body::Elected { host, .. } = event.body
            && self.schedule.hosts.len() > LARGE_CLUSTER
        {
            self.schedule.observe_now(host);
        }
        if let Some(scans) = &mut self.scans {
            scans.notify(event);
        }
        if let Some(digests) = &mut self.digests {
            digests.revisions.apply_event(event);
        }
    }
}
