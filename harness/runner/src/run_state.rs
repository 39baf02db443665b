//! Tracks the state of a run, such as its clients and its pending operations and fault actions.
//!
//! Each client of each host has a process number and invokes one operation at a time. If an operation completes with
//! `info`, the client receives a new process number, because the old operation can still take effect. Jepsen uses the
//! same rule.
use splitbrain_analysis::keys::Holders;
use splitbrain_core::agreement::{Agreement, LatestStatuses};
use splitbrain_core::disk::ExpectedExits;
use splitbrain_core::event::{FaultStep, Kind, RunPhase};
use splitbrain_core::op::{Answer, Op, Outcome};
use splitbrain_core::{Body, ClientKind, Event, HostSpec, Name, Nanos, RunView, SmallMap};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct PendingOperation {
    pub process: u32,
    pub host: Name,
    pub client_kind: ClientKind,
    pub op: Op,
    pub invoked_at: Nanos,
}

pub(crate) struct PendingAction {
    pub fault_step: FaultStep,
    pub purpose: ActionPurpose,
}

impl ActionPurpose {
    pub fn to_event_body(self, step: FaultStep) -> Body {
        match self {
            ActionPurpose::Inject => Body::Fault(step),
            ActionPurpose::Verify => Body::Verify(step),
            ActionPurpose::Heal => Body::Heal(step),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ActionPurpose {
    Inject,
    Verify,
    Heal,
}

/// State of a run, which the event loop updates with each event.
pub(crate) struct RunState {
    pub view: RunView,
    pub holders: Holders,
    pub operations: SmallMap<u64, PendingOperation>,
    pub actions: SmallMap<u64, PendingAction>,
    /// Newest status that each host has reported in the current phase. Statuses are not recorded in the phase that
    /// injects faults.
    phase_answers: LatestStatuses,
    /// Last error of an `observe` operation on each host.
    observe_errors: BTreeMap<Name, String>,
    /// Hosts whose processes may exit because of a disk fault.
    pub expected_exits: ExpectedExits,
    /// Whether any host has ever reported another host as the leader.
    pub has_named_leader: bool,
    /// Highest sequence number of all acknowledged writes.
    acknowledged: u64,
    /// Highest sequence number of all writes that the storage has reported.
    stored: u64,
    processes: SmallMap<(Name, ClientKind), u32>,
    next_process: u32,
    next_id: u64,
}

impl RunState {
    pub fn new(hosts: &[HostSpec]) -> RunState {
        RunState {
            view: RunView {
                hosts: hosts.to_vec(),
                ..RunView::default()
            },
            holders: Holders::default(),
            operations: SmallMap::default(),
            actions: SmallMap::default(),
            phase_answers: LatestStatuses::default(),
            observe_errors: BTreeMap::new(),
            expected_exits: ExpectedExits::default(),
            has_named_leader: false,
            acknowledged: 0,
            stored: 0,
            processes: SmallMap::default(),
            next_process: 0,
            next_id: 1,
        }
    }

    /// Returns a new id for an operation or action.
    pub fn allocate_request_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }

    /// Returns the id that the next operation or action will get.
    pub fn peek_next_request_id(&self) -> u64 {
        self.next_id
    }

    /// Returns the hosts that accept operations.
    pub fn hosts_accepting_operations(&self) -> impl Iterator<Item = Name> + Clone {
        self.view.hosts.iter().filter(|h| h.accepts_operations).map(|h| h.name)
    }

    /// Adds a pending operation. Returns the id of the operation and the process number of its client.
    pub fn add_pending_operation(&mut self, host: Name, lane: ClientKind, op: Op, now: Nanos) -> (u64, u32) {
        assert!(
            self.view.can_invoke(host, lane),
            "a generator invoked {op:?} on {host}, whose lane {lane:?} is not free"
        );
        self.view.busy_clients.insert((host, lane));
        let process = *self.processes.get_or_insert((host, lane), || {
            self.next_process += 1;
            self.next_process - 1
        });
        let id = self.allocate_request_id();
        self.operations.insert(
            id,
            PendingOperation {
                process,
                host,
                client_kind: lane,
                op,
                invoked_at: now,
            },
        );
        (id, process)
    }

    /// Removes a completed operation. Returns `None` if the operation has already timed out.
    pub fn complete_operation(&mut self, id: u64, outcome: &Outcome) -> Option<PendingOperation> {
        let open = self.operations.remove(&id)?;
        self.view.busy_clients.remove(&(open.host, open.client_kind));
        if matches!(outcome, Outcome::Info(_)) {
            self.processes.remove(&(open.host, open.client_kind));
        }
        Some(open)
    }

    /// Returns the ids of the pending operations on `host`.
    pub fn pending_operations(&self, host: Name) -> Vec<u64> {
        self.operations
            .iter()
            .filter(|(_, o)| o.host == host)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the time of the next operation timeout.
    pub fn next_operation_deadline(&self, timeout: Nanos) -> Nanos {
        self.operations
            .values()
            .next()
            .map_or(Nanos::MAX, |o| o.invoked_at + timeout)
    }

    /// Sets the current phase to `phase`, which starts at the time `now`.
    pub fn enter_phase(&mut self, phase: RunPhase, now: Nanos) {
        self.view.phase = Some(phase);
        self.view.phase_start = now;
        self.phase_answers = LatestStatuses::default();
    }

    /// Updates the state of the run with an event that was just recorded.
    pub fn apply_event(&mut self, event: &Event) {
        if !event.body.is_operation() {
            self.expected_exits.apply_event(event);
            self.holders.apply_event(event);
        }
        let belief = self.view.beliefs.apply_event(event);
        match &event.body {
            Body::Ready { host } => {
                self.view.ready_hosts.insert(*host);
            }
            Body::Observe { host, answer } => {
                self.has_named_leader |= answer.is_some_and(|status| status.leader.is_some_and(|name| name != *host));
                if let Some(error) = &event.error {
                    self.observe_errors.insert(*host, error.clone());
                    // A host that has stopped answering has not recovered, whatever it said before.
                    if self.view.phase == Some(RunPhase::Recovery) {
                        self.phase_answers.remove(*host);
                    }
                }
                let began = self.view.phase_start;
                if let Some(belief) = &belief
                    && self.view.phase != Some(RunPhase::Faults)
                    && belief.invoked_at.is_some_and(|invoked| invoked.time >= began)
                {
                    self.phase_answers.insert(belief);
                }
            }
            // The last answer of this host is outdated, so it must not end the recovery phase.
            Body::Elected { host, .. } | Body::Deposed { host, .. }
                if self.view.phase == Some(RunPhase::Recovery) && self.holders.sources().has_one_leader() =>
            {
                self.phase_answers.remove(*host);
            }
            Body::Write { seq: Some(seq), .. } | Body::Run { seq: Some(seq), .. } => {
                self.acknowledged = self.acknowledged.max(*seq);
            }
            Body::Stored { seq, .. } => self.stored = self.stored.max(*seq),
            Body::Stonith { .. } => event
                .killed_or_exited_hosts()
                .iter()
                .for_each(|host| self.host_down(*host)),
            Body::Started { host, .. } | Body::Exited { host, .. } => self.host_down(*host),
            Body::Fault(step) | Body::Heal(step) if event.kind != Kind::Fail => {
                step.action.killed_hosts().iter().for_each(|host| self.host_down(*host));
            }
            _ => {}
        }
    }

    fn host_down(&mut self, host: Name) {
        self.view.ready_hosts.remove(&host);
        self.phase_answers.remove(host);
    }

    /// Returns `true` if all hosts agree on their leaders, according to the status that each host has reported in the
    /// current phase.
    pub fn has_recovered(&self, now: Nanos, is_ignored: impl Fn(Name) -> bool) -> bool {
        let hosts = self.hosts_accepting_operations().filter(|host| !is_ignored(*host));
        self.holders
            .has_recovered(&self.phase_answers, hosts, self.view.phase_start, now)
    }

    /// Returns `true` if one leader is due, and the answers of the current phase show none or contradict each other.
    pub fn is_in_election(&self) -> bool {
        let agreement = self.phase_answers.agreement(self.hosts_accepting_operations());
        self.holders.sources().has_one_leader()
            && !self.holders.is_released_often("")
            && matches!(agreement, Agreement::Disagreed(_))
    }

    /// Returns `true` if no operation is pending and the storage has reported all acknowledged writes. The `stored`
    /// event of a write can arrive later than the acknowledgement.
    pub fn are_operations_finished(&self) -> bool {
        self.operations.is_empty() && self.acknowledged <= self.stored
    }

    /// Returns the hosts that have reported no status in the current phase, each with its last error.
    pub fn hosts_without_status(&self) -> Vec<String> {
        let is_silent = |host: &Name| self.phase_answers.iter().all(|belief| belief.host != *host);
        let error = |host| self.observe_errors.get(&host).map_or("no answer", String::as_str);
        self.hosts_accepting_operations()
            .filter(is_silent)
            .map(|host| format!("{host} ({})", error(host)))
            .collect()
    }

    /// Returns the hosts that are not ready yet. Hosts that never accept operations are ignored.
    pub fn hosts_not_ready(&self) -> BTreeSet<Name> {
        self.hosts_accepting_operations()
            .filter(|h| !self.view.ready_hosts.contains(h))
            .collect()
    }
}

/// Creates the event body for an operation. If `outcome` is `Ok`, the body contains the answer.
pub(crate) fn body(host: Name, op: Op, outcome: Option<&Outcome>) -> Body {
    let answer = match outcome {
        Some(Outcome::Ok(answer)) => Some(*answer),
        _ => None,
    };
    let value_of = || match answer {
        Some(Answer::Value(value)) => value,
        _ => None,
    };
    let written = || match answer {
        Some(Answer::Written { token, seq }) => (Some(token), Some(seq)),
        _ => (None, None),
    };
    match op {
        Op::Observe => {
            let answer = match answer {
                Some(Answer::Status(status)) => Some(status),
                _ => None,
            };
            Body::Observe { host, answer }
        }
        Op::Write { value } => {
            let (token, seq) = written();
            Body::Write {
                host,
                value,
                token,
                seq,
            }
        }
        Op::Read => Body::Read {
            host,
            value: value_of(),
        },
        Op::Campaign => Body::Campaign { host },
        Op::Resign => Body::Resign { host },
        Op::Get => Body::Get {
            host,
            value: value_of(),
        },
        Op::Set { value } => Body::Set { host, value },
        Op::Cas { from, to } => Body::Cas { host, from, to },
        Op::Next => Body::Next { host, id: value_of() },
        Op::Run { job } => {
            let (token, seq) = written();
            Body::Run { host, job, token, seq }
        }
        Op::Acquire => {
            let (reign, token) = match answer {
                Some(Answer::LockAcquired { reign, token }) => (Some(reign), token),
                _ => (None, None),
            };
            Body::Acquire { host, reign, token }
        }
        Op::Release => Body::Release { host },
        Op::Digest => Body::Digest { host },
        Op::Insert { value } => Body::Insert { host, value },
        Op::Scan => Body::Scan { host },
        Op::Reconfigure { server, is_member, .. } => Body::Reconfigure {
            host,
            server,
            is_member,
        },
        Op::Fenced { target } => Body::Fenced { host, target },
    }
}

/// Returns `true` if `answer` is a possible answer to the operation `op`.
pub(crate) fn answer_matches(op: Op, answer: Answer) -> bool {
    matches!(
        (op, answer),
        (Op::Observe, Answer::Status(_))
            | (Op::Write { .. } | Op::Run { .. }, Answer::Written { .. })
            | (Op::Next, Answer::Value(Some(_)))
            | (Op::Acquire, Answer::LockAcquired { .. })
            | (Op::Read | Op::Get, Answer::Value(_))
            | (
                Op::Insert { .. } | Op::Scan | Op::Fenced { .. } | Op::Reconfigure { .. },
                Answer::Done
            )
            | (
                Op::Campaign | Op::Resign | Op::Release | Op::Digest | Op::Set { .. } | Op::Cas { .. },
                Answer::Done
            )
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::event::Process;
    use splitbrain_core::{Epoch, Event, HostRole, Reign, Role, Status};

    fn apply(state: &mut RunState, process: Process, kind: Kind, body: Body) {
        let index = state.allocate_request_id();
        state.apply_event(&Event {
            index,
            time: Nanos(index),
            process,
            kind,
            body,
            error: None,
        });
    }

    fn observe(state: &mut RunState, host: Name, role: Role) {
        let reign = (role == Role::Leader).then_some(Reign(1));
        let status = Status {
            role,
            epoch: Some(Epoch(1)),
            token: None,
            reign,
            leader: None,
        };
        for (kind, answer) in [(Kind::Invoke, None), (Kind::Ok, Some(status))] {
            apply(state, Process::Client(0), kind, Body::Observe { host, answer });
        }
    }

    #[test]
    fn an_answer_before_an_error_does_not_count_as_agreement() {
        let host = Name::from_prefix_and_number("n", 1);
        let mut state = RunState::new(&[HostSpec {
            name: host,
            role: HostRole::Member,
            accepts_operations: true,
        }]);
        state.enter_phase(RunPhase::Recovery, Nanos::ZERO);
        observe(&mut state, host, Role::Leader);
        assert!(state.has_recovered(Nanos::ZERO, |_| false));
        state.apply_event(&Event {
            index: 9,
            time: Nanos(9),
            process: Process::Client(0),
            kind: Kind::Info,
            body: Body::Observe { host, answer: None },
            error: Some("the server restarts".into()),
        });
        assert!(!state.has_recovered(Nanos::ZERO, |_| false));
        observe(&mut state, host, Role::Leader);
        assert!(state.has_recovered(Nanos::ZERO, |_| false));
    }

    #[test]
    fn an_answer_before_a_change_of_leader_does_not_count_as_agreement() {
        let [n1, n2] = [1, 2].map(|number| Name::from_prefix_and_number("n", number));
        let hosts = [n1, n2].map(|name| HostSpec {
            name,
            role: HostRole::Member,
            accepts_operations: true,
        });
        let deposed = Body::Deposed {
            host: n1,
            reign: Reign(1),
            why: "the lease has expired".into(),
        };
        let elected = Body::Elected {
            host: n2,
            epoch: Epoch(1),
            token: None,
            reign: Reign(1),
        };
        for (host, change) in [(n1, deposed), (n2, elected)] {
            let mut state = RunState::new(&hosts);
            state.enter_phase(RunPhase::Recovery, Nanos::ZERO);
            observe(&mut state, n1, Role::Leader);
            observe(&mut state, n2, Role::Follower);
            assert!(state.has_recovered(Nanos::ZERO, |_| false));
            apply(&mut state, Process::Host(host), Kind::Info, change);
            assert!(
                !state.has_recovered(Nanos::ZERO, |_| false),
                "the answer of {host} is outdated"
            );
            observe(&mut state, n1, Role::Follower);
            observe(&mut state, n2, Role::Leader);
            assert!(state.has_recovered(Nanos::ZERO, |_| false));
        }
    }
}
