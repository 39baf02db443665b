//! STONITH ("shoot the other node in the head"): stops the old leader before a new leader may write.
//!
//! Fencing tokens work only if the storage checks them. STONITH also protects a storage that does not check tokens. The
//! runner has the role of a cluster manager such as Pacemaker:
//!
//! 1. When a new leader is elected, the runner does not let it write at first. The old leader keeps writing for as long
//!    as it believes that it leads.
//! 2. The fencing device stops the old leader, even if that leader has stepped down. If the device reports an error,
//!    the runner tries again.
//! 3. Once the fencing device confirms that the old leader has stopped, the runner waits for [`DRAIN_TIME`].
//! 4. The new leader reads the storage again, because the old leader may have written after the election.
//! 5. The new leader is *released*: it may write. The stopped host is restarted like a crashed host.
//!
//! Caveats: if the network delays a write of the old leader for longer than [`DRAIN_TIME`], the write can arrive after
//! the new leader has taken over. Once a leader has been allowed to write, no leader with a lower epoch gets that
//! permission. The leaders on two sides of a partition may fence each other repeatedly.
use super::Loop;
use crate::run_state::ActionPurpose;
use splitbrain_core::event::{RunPhase, StonithStep};
use splitbrain_core::plan::FencingDevice;
use splitbrain_core::{
    Action, Body, ClientKind, Command, Epoch, Event, Kind, Name, Nanos, Op, Process, Proof, RunView,
};

/// Time for the last writes of a stopped leader to reach the storage.
const DRAIN_TIME: Nanos = Nanos::millis(100);
/// Delay before the runner retries a failed fencing request or a failed read of the storage.
const RETRY_DELAY: Nanos = Nanos::millis(500);
/// Delay of [`FencingDevice::Late`].
const LATE_DELAY: Nanos = Nanos::secs(2);

#[derive(Default)]
pub(super) struct Stonith {
    state: State,
    /// Last leader that was allowed to write. `None` after the processes of this leader have ended.
    writer: Option<Name>,
    /// Epoch of the last leader that was allowed to write.
    epoch: Epoch,
    /// Leaders that are not allowed to write yet, oldest first. Each entry is an index into `Beliefs::reigns`.
    waiting: Vec<usize>,
    known_reigns: usize,
    /// Earliest time of the next fencing request or the next read of the storage.
    not_before: Nanos,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Idle,
    Requested {
        host: Name,
        since: Nanos,
    },
    Stopping {
        host: Name,
        since: Nanos,
        action: u64,
    },
    Reading {
        reign: usize,
    },
    HasRead {
        reign: usize,
    },
}

impl Stonith {
    /// Updates the STONITH state with `event`. The caller must first apply `event` to `view`.
    pub fn apply_event(&mut self, event: &Event, view: &mut RunView) {
        let reigns = view.beliefs.reigns();
        for reign in &reigns[self.known_reigns..] {
            view.waiting_leaders.insert(reign.host);
        }
        self.waiting.extend(self.known_reigns..reigns.len());
        self.known_reigns = reigns.len();
        self.waiting
            .retain(|&index| reigns[index].end.is_none() && reigns[index].claim.epoch >= self.epoch);
        let is_false = matches!(
            event.body,
            Body::Stonith {
                step: StonithStep::FalselyConfirmed,
                ..
            }
        );
        if is_false
            || self
                .writer
                .is_some_and(|writer| event.killed_or_exited_hosts().contains(&writer))
        {
            self.writer = None;
            self.not_before = event.time + DRAIN_TIME;
            // A pending request must not stop the next incarnation of the host.
            if matches!(self.state, State::Requested { .. }) {
                self.state = State::Idle;
            }
        }
        if let (State::Reading { reign }, Body::Read { host, .. }) = (self.state, &event.body)
            && *host == reigns[reign].host
        {
            match event.kind {
                Kind::Invoke => {}
                Kind::Ok => self.state = State::HasRead { reign },
                Kind::Fail | Kind::Info => {
                    self.state = State::Idle;
                    self.not_before = event.time + RETRY_DELAY;
                }
            }
        }
    }

    /// Returns `true` if a new leader is waiting for permission to write.
    pub fn is_blocking_new_leader(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns `true` while the environment stops a host.
    pub fn is_stopping_host(&self) -> bool {
        matches!(self.state, State::Stopping { .. })
    }
}

impl Loop<'_> {
    /// Executes the next step of STONITH, if it is due.
    pub(super) fn advance_stonith(&mut self, now: Nanos) {
        let device = match (self.input.fencing_device, self.phase()) {
            _ if self.failure.is_some() || self.interrupted => return,
            (Some(device), RunPhase::Faults) => device,
            (Some(_), RunPhase::Heal | RunPhase::Recovery) => FencingDevice::Reliable,
            _ => return,
        };
        match (self.stonith.state, device) {
            (State::Idle, _) if now >= self.stonith.not_before => self.request_or_read(now),
            (State::Requested { host, .. }, FencingDevice::Failing) => {
                self.stonith.state = State::Idle;
                self.stonith.not_before = now + RETRY_DELAY;
                self.record_step(now, host, StonithStep::Failed, Vec::new());
            }
            (State::Requested { host, .. }, FencingDevice::Lying) => {
                self.record_step(now, host, StonithStep::FalselyConfirmed, Vec::new());
            }
            (State::Requested { since, .. }, FencingDevice::Late) if now < since + LATE_DELAY => {}
            (State::Requested { host, .. }, _) if self.state.actions.is_empty() && self.restarts.pending.is_empty() => {
                self.stop_host(now, host)
            }
            (State::HasRead { reign }, _) => self.release(now, reign),
            _ => {}
        }
    }

    fn request_or_read(&mut self, now: Nanos) {
        let view = &self.state.view;
        let lane = ClientKind::Write;
        let mut leaders = self
            .stonith
            .waiting
            .iter()
            .map(|&reign| (reign, view.beliefs.reigns()[reign].host));
        let Some((reign, host)) = leaders.rfind(|(_, host)| view.can_invoke(*host, lane)) else {
            return;
        };
        if let Some(host) = self.stonith.writer.filter(|writer| *writer != host) {
            self.stonith.state = State::Requested { host, since: now };
            self.record_step(now, host, StonithStep::Requested, Vec::new());
        } else {
            self.stonith.state = State::Reading { reign };
            self.execute(Command::Invoke {
                host,
                lane,
                op: Op::Read,
            });
        }
    }

    pub(super) fn stop_host(&mut self, since: Nanos, host: Name) {
        // A fault such as a pause can be verified only while its process exists.
        let faults = self.active_faults.values().map(|(step, _)| step);
        for step in faults
            .filter(|step| step.action.hosts().contains(&host))
            .cloned()
            .collect::<Vec<_>>()
        {
            self.act(step, ActionPurpose::Verify);
        }
        let action = self.state.allocate_request_id();
        self.stonith.state = State::Stopping { host, since, action };
        self.input.world.start_action(action, &Action::Fence { host });
    }

    /// Handles the result of an attempt to stop an old leader. Does nothing if `id` does not identify the current
    /// attempt.
    pub(super) fn complete_stonith(&mut self, time: Nanos, id: u64, result: &Result<Vec<Proof>, String>) {
        let State::Stopping { host, since, action } = self.stonith.state else {
            return;
        };
        if action != id {
            return;
        }
        self.stonith.state = State::Idle;
        if self.phase() > RunPhase::Faults {
            self.phase_extension += time - since.max(self.state.view.phase_start);
        }
        match result {
            Ok(proofs) => {
                self.record_step(time, host, StonithStep::Stopped, proofs.clone());
                self.complete_all(time, host, "STONITH stopped the process");
            }
            Err(why) => self.fail(format!("STONITH failed to stop {host}: {why}")),
        }
    }

    fn release(&mut self, now: Nanos, index: usize) {
        self.stonith.state = State::Idle;
        let Some(position) = self.stonith.waiting.iter().position(|waiting| *waiting == index) else {
            return;
        };
        self.stonith.waiting.remove(position);
        let reign = &self.state.view.beliefs.reigns()[index];
        let host = reign.host;
        self.stonith.writer = Some(host);
        self.stonith.epoch = reign.claim.epoch;
        self.state.view.waiting_leaders.remove(&host);
        self.record_step(now, host, StonithStep::Released, Vec::new());
    }

    pub(super) fn record_step(&mut self, time: Nanos, host: Name, step: StonithStep, proofs: Vec<Proof>) {
        self.record(
            time,
            Process::Control,
            Kind::Info,
            Body::Stonith { host, step, proofs },
            None,
        );
    }
}
