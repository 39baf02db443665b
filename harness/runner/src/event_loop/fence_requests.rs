//! Lets the runner act as a fencing device for cluster managers such as Pacemaker.
//!
//! A host sends the event `fence-request`. The runner stops the target host, and then sends the operation `fenced` to
//! the requesting host as confirmation. The stopped host is restarted like a crashed host.
//!
//! The runner executes one request at a time, and drops the requests of a stopped host. If two hosts try to fence each
//! other, the first request therefore wins.
use super::Loop;
use splitbrain_core::event::{RunPhase, StonithStep};
use splitbrain_core::{Body, ClientKind, Command, Event, Name, Nanos, Op};
use std::collections::VecDeque;

#[derive(Default)]
pub(super) struct FenceRequests {
    /// Requesting host and target of each request, oldest first.
    queue: VecDeque<(Name, Name)>,
    /// Requesting host and target of the request in progress. The requesting host has no confirmation yet.
    unconfirmed: Option<(Name, Name)>,
}

impl FenceRequests {
    pub fn apply_event(&mut self, event: &Event) {
        if let Body::FenceRequest { host, target } = event.body
            && !self.queue.contains(&(host, target))
        {
            self.queue.push_back((host, target));
        }
        let is_alive = |(host, _): &(Name, Name)| !event.killed_or_exited_hosts().contains(host);
        self.queue.retain(is_alive);
        self.unconfirmed = self.unconfirmed.filter(is_alive);
    }
}

impl Loop<'_> {
    /// Confirms the fence request that has just finished, if any. Then tries to start the next queued request.
    pub(super) fn advance_fence_requests(&mut self, now: Nanos) {
        if self.stonith.is_stopping_host()
            || self.failure.is_some()
            || self.interrupted
            || self.phase() >= RunPhase::Final
        {
            return;
        }
        let lane = ClientKind::Register;
        if let Some((host, target)) = self.fence_requests.unconfirmed.take() {
            // Without a confirmation, the cluster manager repeats its request after a timeout.
            if self.state.view.can_invoke(host, lane) {
                self.execute(Command::Invoke {
                    host,
                    lane,
                    op: Op::Fenced { target },
                });
            }
        }
        if self.state.actions.is_empty()
            && self.restarts.pending.is_empty()
            && let Some(request @ (_, target)) = self.fence_requests.queue.pop_front()
            && self
                .state
                .view
                .hosts
                .iter()
                .any(|host| host.name == target && host.accepts_operations)
        {
            self.fence_requests.unconfirmed = Some(request);
            self.record_step(now, target, StonithStep::Requested, Vec::new());
            self.stop_host(now, target);
        }
    }
}
