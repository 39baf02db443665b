//! Carries out the fault `revoke` through the witnesses of the lock servers.
//!
//! The runner identifies the election lock ([`splitbrain_analysis::revocable`]), and the setup phase waits for the
//! evidence. A witness gets the request [`Op::Run`] with the id of one grant. It ends this grant, and answers after the
//! server has shown the end. The history has the fault and the events of the locks, but not this request.
use super::Loop;
use splitbrain_analysis::revocable::{LockEvidence, Servers};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Event, FaultKind, Name, Nanos, Op, Outcome, Plan, Proof, RunView, SmallMap};
use std::collections::VecDeque;

/// Time for which a fault waits for a lock that it may end. The notice time of the leader runs meanwhile.
const MAX_WAIT: Nanos = Nanos::secs(2);
const TIMEOUT: Nanos = Nanos::secs(6);
/// Time between two attempts to identify the lock.
const INTERVAL: Nanos = Nanos::millis(100);

pub(super) struct Revocations {
    evidence: LockEvidence,
    /// The key that each entry of the script names.
    keys: Vec<Option<String>>,
    /// Time from which the setup phase has waited for the evidence.
    waits_since: Option<Nanos>,
    is_ready: bool,
    /// Time in which a witness must answer.
    timeout: Nanos,
    next_attempt: Nanos,
    /// The actions end in their order, so that no healing precedes its injection.
    steps: VecDeque<PendingRevocation>,
}

struct PendingRevocation {
    action: u64,
    start: Nanos,
    leader: Name,
    key: Option<String>,
    /// Name of the lock that the witnesses were asked to end.
    lock: Option<String>,
    /// Number of these witnesses.
    asked: usize,
    /// Whether it is certain that nothing was ended, so that a further attempt is safe.
    may_ask: bool,
    requests: SmallMap<u64, Name>,
    proofs: Vec<Proof>,
    error: Option<String>,
}

impl Revocations {
    /// Returns `None` unless the plan has the fault. `timeout` applies if the plan has no failure timeout.
    pub fn of(plan: &Plan, timeout: Nanos) -> Option<Revocations> {
        let entries = plan.script.iter().filter(|entry| entry.fault == FaultKind::Revoke);
        let keys: Vec<_> = entries
            .map(|entry| entry.target.as_ref()?.key().map(String::from))
            .collect();
        let timeout = plan.deploy.failure_timeout.unwrap_or(timeout);
        (!keys.is_empty()).then(|| Revocations {
            evidence: LockEvidence::new(Sources::of(plan), Servers::of(plan), timeout),
            keys,
            waits_since: None,
            is_ready: false,
            timeout: TIMEOUT,
            next_attempt: Nanos::ZERO,
            steps: VecDeque::new(),
        })
    }

    pub fn apply_event(&mut self, event: &Event) {
        self.evidence.apply_event(event);
    }

    /// Returns `true` while the faults must wait until the election lock is known.
    pub fn prolongs_setup(&mut self, now: Nanos, view: &RunView) -> bool {
        if !self.is_ready && now >= self.next_attempt {
            let end = self.evidence.settled_at(*self.waits_since.get_or_insert(now));
            let is_known = |key: &Option<String>| {
                let key = &key.as_deref();
                let mut leaders = view.beliefs.leaders().iter();
                let has_lock = |host: &Name| self.evidence.identify(*host, *key, now).is_ok();
                match key {
                    Some(_) => leaders.any(has_lock),
                    None => leaders.all(has_lock),
                }
            };
            self.is_ready = now >= end || self.keys.iter().all(is_known);
            self.next_attempt = now + INTERVAL;
        }
        !self.is_ready
    }

    pub fn add(&mut self, action: u64, (leader, key): (Name, Option<&str>), is_injection: bool, now: Nanos) {
        let key = key.map(String::from);
        self.next_attempt = now;
        self.steps.push_back(PendingRevocation {
            action,
            start: now,
            leader,
            key,
            lock: None,
            asked: 0,
            may_ask: is_injection,
            requests: SmallMap::default(),
            proofs: (!is_injection)
                .then(|| Proof::new(leader, "a revocation leaves nothing behind"))
                .into_iter()
                .collect(),
            error: None,
        });
    }

    pub fn note_answer(&mut self, id: u64, outcome: &Outcome) {
        let Some(step) = self.steps.front_mut() else { return };
        let (Some(server), Some(lock)) = (step.requests.remove(&id), &step.lock) else {
            return;
        };
        step.may_ask &= matches!(outcome, Outcome::Fail(_));
        match outcome {
            Outcome::Ok(_) => {
                let seen = format!("the server shows the lock '{lock}' as ended");
                step.proofs.push(Proof::new(server, seen));
            }
            Outcome::Fail(why) => step.error = Some(format!("{server} has not ended the lock '{lock}': {why}")),
            Outcome::Info(why) => step.error = Some(format!("{server} may have ended the lock '{lock}': {why}")),
        }
    }
}

impl Loop<'_> {
    pub(super) fn advance_revocations(&mut self, now: Nanos) {
        while let Some(all) = &mut self.revocations
            && let Some(step) = all.steps.front_mut()
        {
            let is_ending = self.interrupted || self.failure.is_some();
            step.may_ask &= step.error.is_none() || (now < step.start + MAX_WAIT && !is_ending);
            if step.may_ask && step.requests.is_empty() && now >= all.next_attempt {
                all.next_attempt = now + INTERVAL;
                match all.evidence.identify(step.leader, step.key.as_deref(), now) {
                    Ok(lock) => {
                        step.lock = Some(lock.name);
                        step.asked = lock.grants.len();
                        for (server, grant) in lock.grants {
                            let id = self.state.allocate_request_id();
                            step.requests.insert(id, server);
                            self.input.world.submit_operation(id, server, Op::Run { job: grant });
                        }
                    }
                    Err(why) => step.error = Some(why),
                }
            }
            if now < step.start + MAX_WAIT + all.timeout && (step.may_ask || !step.requests.is_empty()) {
                return;
            }
            let step = all.steps.pop_front().expect("the queue has this step");
            // With most of its independent servers, the leader would still have the lock.
            if step.proofs.is_empty() || step.proofs.len() * 2 < step.asked {
                let error = match step.error {
                    Some(error) if step.requests.is_empty() => error,
                    _ => format!("no witness has answered within {}", all.timeout),
                };
                self.acted(now, step.action, Err(error));
                continue;
            }
            if let Some((lock, action)) = step.lock.zip(self.state.actions.get_mut(&step.action)) {
                action.fault_step.description = format!("revoke the lock '{lock}' of {}", step.leader);
            }
            self.acted(now, step.action, Ok(step.proofs));
        }
    }
}
