//! Tells the observers when to start a program with the shape `once`, to run the load, and to check the invariants.
//!
//! The requests are [`Op::Campaign`], [`Op::Next`] and [`Op::Read`]. The history has what the observers report in
//! return, but not these requests.

use super::Loop;
use splitbrain_core::event::RunPhase;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{Body, Event, HostSpec, Name, Nanos, Op, Plan};
use std::collections::BTreeSet;

/// Shortest time between two rounds of the load. A long failure timeout has [`ROUNDS`] of them.
const MIN_LOAD_GAP: Nanos = Nanos::millis(250);
const ROUNDS: u64 = 12;
/// Time that an observer gets for each invariant.
const CHECK_TIMEOUT: Nanos = Nanos::secs(90);

#[derive(Default)]
pub(super) struct Requests {
    /// The replicas whose programs wait for their first start.
    unstarted: BTreeSet<Name>,
    load_gap: Option<Nanos>,
    next_load: Nanos,
    /// Why the load has not succeeded yet.
    load_failure: Option<String>,
    /// The hosts that check invariants.
    judges: BTreeSet<Name>,
    check_timeout: Nanos,
    /// The phase before which the invariants were last checked.
    checked: Option<RunPhase>,
    /// The checks without an answer, and the time at which the run gives up on them.
    open_checks: (BTreeSet<u64>, Nanos),
}

impl Requests {
    pub fn of(plan: &Plan, hosts: &[HostSpec]) -> Requests {
        let deploy = &plan.deploy;
        let is_once = Sources::of(plan).cadence == Cadence::Once;
        let replicas = hosts.iter().filter(|host| host.accepts_operations);
        // The failure timeout of a discovery run only limits its waits.
        let timeout = match deploy.failure_timeout {
            Some(timeout) if !deploy.is_discovery() => timeout,
            _ => Nanos::ZERO,
        };
        let gap = Nanos(timeout.0 / ROUNDS).max(MIN_LOAD_GAP);
        Requests {
            unstarted: if is_once {
                replicas.map(|host| host.name).collect()
            } else {
                Default::default()
            },
            load_gap: deploy.load.as_ref().map(|_| gap),
            load_failure: deploy.load.as_ref().map(|_| "it has not ended".into()),
            judges: deploy
                .invariants
                .values()
                .flat_map(|invariant| invariant.hosts(hosts))
                .collect(),
            check_timeout: CHECK_TIMEOUT * deploy.invariants.len() as u64,
            // Before the first start, not even the tables exist.
            checked: is_once.then_some(RunPhase::Faults),
            ..Requests::default()
        }
    }

    pub fn apply_event(&mut self, event: &Event) {
        if let (Some(_), Body::Load { host, error }) = (&self.load_failure, &event.body) {
            self.load_failure = error.as_ref().map(|why| format!("for {host}, {why}"));
        }
    }

    pub fn note_answer(&mut self, id: u64) {
        self.open_checks.0.remove(&id);
    }

    pub fn load_failure(&self) -> Option<&str> {
        self.load_failure.as_deref()
    }

    /// Returns `true` while the run waits for the check of an invariant.
    pub fn is_checking(&self, now: Nanos) -> bool {
        !self.open_checks.0.is_empty() && now < self.open_checks.1
    }
}

impl Loop<'_> {
    fn request(&mut self, host: Name, op: Op) -> u64 {
        let id = self.state.allocate_request_id();
        self.input.world.submit_operation(id, host, op);
        id
    }

    fn request_from_ready(&mut self, mut hosts: BTreeSet<Name>, op: Op) {
        hosts.retain(|host| self.state.view.ready_hosts.contains(host));
        for host in hosts {
            self.request(host, op);
        }
    }

    /// Sends the requests that are due. The faults that begin with the faults phase precede the first start.
    pub(super) fn advance_requests(&mut self, now: Nanos) {
        if !self.requests.unstarted.is_empty() && self.phase() > RunPhase::Setup && self.state.actions.is_empty() {
            let hosts = std::mem::take(&mut self.requests.unstarted);
            self.request_from_ready(hosts, Op::Campaign);
        }
        if now >= self.requests.next_load
            && let Some(gap) = self.requests.load_gap
            && self.phase() < RunPhase::Final
            && !self.requests.is_checking(now)
        {
            self.requests.next_load = now + gap;
            self.request_from_ready(self.state.hosts_accepting_operations().collect(), Op::Next);
        }
    }

    /// Checks the invariants once before the phase `next`. Returns `true` until this is done.
    pub(super) fn awaits_invariants(&mut self, next: RunPhase, now: Nanos) -> bool {
        if self.requests.checked.replace(next) != Some(next) {
            let ids = self.requests.judges.clone().into_iter();
            let ids = ids.map(|host| self.request(host, Op::Read)).collect();
            self.requests.open_checks = (ids, now + self.requests.check_timeout);
        }
        self.requests.is_checking(now)
    }
}
