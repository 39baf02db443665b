//! Restarts crashed processes of the tested system, like a process supervisor.
//!
//! The delay before a restart doubles each time. If a host still crashes after [`MAX_RESTARTS`] restarts, the runner
//! gives up and records an `abandoned` event. A process that keeps crashing during a fault may work again after the
//! fault ends. The runner therefore resets the restart counters whenever a fault is healed, and at the start of the
//! recovery phase.
use super::Loop;
use splitbrain_core::event::{RunPhase, StonithStep};
use splitbrain_core::{Action, Body, Event, Kind, Name, Nanos, Process, SmallMap};

const MAX_RESTARTS: u32 = 3;
const FIRST_DELAY: Nanos = Nanos::millis(250);
/// Additional delay before the restart of a host that STONITH has stopped.
const STONITH_DELAY: Nanos = Nanos::secs(1);
/// How long a restarted process must stay up for the restart to count as successful. The final phase waits this long to
/// see whether the process crashes again.
const MIN_UPTIME: Nanos = Nanos::secs(3);

#[derive(Default)]
pub(super) struct Restarts {
    /// For each host that has crashed or was restarted: its state and its restart count.
    hosts: SmallMap<Name, (HostState, u32)>,
    /// Whether a host may be waiting for a restart. If `false`, no host is waiting.
    has_crashed: bool,
    /// Action id and host of each restart that is in progress.
    pub pending: SmallMap<u64, Name>,
    /// Hosts that have a restart policy of their own.
    with_policy: Vec<Name>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HostState {
    CrashedAt(Nanos),
    RunningSince(Nanos),
    Abandoned,
}

impl Restarts {
    pub fn new(with_policy: &[Name]) -> Restarts {
        Restarts {
            with_policy: with_policy.to_vec(),
            ..Restarts::default()
        }
    }

    pub fn apply_event(&mut self, event: &Event) {
        let crashed = HostState::CrashedAt(event.time);
        match (&event.body, event.kind) {
            (Body::Exited { host, crash: true, .. }, _) => self.hosts.get_or_insert(*host, || (crashed, 0)).0 = crashed,
            (
                Body::Stonith {
                    host,
                    step: StonithStep::Stopped,
                    ..
                },
                _,
            ) => drop(
                self.hosts
                    .insert(*host, (HostState::CrashedAt(event.time + STONITH_DELAY), 0)),
            ),
            (Body::Started { host, incarnation: 2.. }, _) => {
                self.hosts.get_or_insert(*host, || (crashed, 0)).0 = HostState::RunningSince(event.time)
            }
            (Body::Heal(_), Kind::Ok)
            | (
                Body::Phase {
                    phase: RunPhase::Recovery,
                },
                _,
            ) => {
                for (state, restarts) in self.hosts.values_mut() {
                    *restarts = 0;
                    if *state == HostState::Abandoned {
                        *state = crashed;
                    }
                }
            }
            _ => return,
        }
        self.has_crashed = true;
    }

    /// Plans a restart that does not count towards [`MAX_RESTARTS`].
    pub fn schedule(&mut self, host: Name, now: Nanos) {
        self.hosts.insert(host, (HostState::CrashedAt(now), 0));
        self.has_crashed = true;
    }

    pub fn has_given_up_on(&self, host: Name) -> bool {
        matches!(self.hosts.get(&host), Some((HostState::Abandoned, _)))
    }

    /// Returns `true` if no more restarts are expected. For each crashed host, either the new process has run for
    /// `MIN_UPTIME`, or the runner has given up.
    pub fn are_finished(&self, now: Nanos) -> bool {
        self.hosts.values().all(|(state, _)| match *state {
            HostState::CrashedAt(_) => false,
            HostState::RunningSince(start) => now >= start + MIN_UPTIME,
            HostState::Abandoned => true,
        })
    }
}

impl Loop<'_> {
    /// Returns `true` if an exit of `host` is no crash, because its restart policy is how it waits for other hosts.
    pub(super) fn restarts_in_setup(&self, host: Name) -> bool {
        self.phase() == RunPhase::Setup && self.restarts.with_policy.contains(&host)
    }

    /// Restarts one crashed host whose restart delay has passed. After `MAX_RESTARTS` restarts, gives up on the host.
    pub(super) fn restart_crashed_host(&mut self, now: Nanos) {
        self.restarts.has_crashed = self.restarts.has_crashed
            && self
                .restarts
                .hosts
                .values()
                .any(|(state, _)| matches!(state, HostState::CrashedAt(_)));
        if !self.restarts.has_crashed
            || !self.state.actions.is_empty()
            || !self.restarts.pending.is_empty()
            || self.failure.is_some()
        {
            return;
        }
        // A restart would end a kill or a pause, and would fail on a broken disk.
        let must_wait = |host: Name| {
            let mut actions = self.active_faults.values().map(|(step, _)| &step.action);
            self.state.expected_exits.contains(host)
                || actions.any(|a| {
                    matches!(a, Action::Kill { .. } | Action::Pause { .. } | Action::Signal { .. })
                        && a.hosts().contains(&host)
                })
        };
        let due = self.restarts.hosts.iter_mut().find(|(host, (state, restarts))| {
            let delay = if *restarts < MAX_RESTARTS {
                FIRST_DELAY.0 << restarts
            } else {
                0
            };
            matches!(state, HostState::CrashedAt(at) if *at + Nanos(delay) <= now) && !must_wait(**host)
        });
        let Some((&host, (state, restarts))) = due else { return };
        if *restarts == MAX_RESTARTS {
            *state = HostState::Abandoned;
            let body = Body::Abandoned {
                host,
                restarts: MAX_RESTARTS,
            };
            return self.record(now, Process::Control, Kind::Info, body, None);
        }
        *state = HostState::RunningSince(now);
        *restarts += 1;
        let id = self.state.allocate_request_id();
        self.restarts.pending.insert(id, host);
        self.input.world.start_action(id, &Action::Start { hosts: vec![host] });
    }
}
