//! Checks at the end of a run that each candidate can still take over.
//!
//! The runner kills the leader, waits for the next one, and kills it too, until each candidate has led or the recovery
//! time has passed. No killed candidate restarts, so the remaining ones have no rival.
//!
//! The history contains only the results, and its time stands still meanwhile. The kills therefore change no other
//! verdict and no figure.
//!
//! Each turn takes a failure timeout. A scenario therefore kills its [`UntouchedStandbys`] together with the first
//! leader.
use super::{Loop, MIN_STALL};
use splitbrain_core::sources::Source;
use splitbrain_core::{
    Action, Body, Event, FaultKind, Guarantee, HostRole, HostSpec, Kind, Name, Nanos, Plan, Process, UnsolicitedEvent,
    UnsyncedWrites, WorldEvent,
};
use std::collections::BTreeSet;

/// The candidates of a scenario that have only stood by: no fault has hit them or a server, and they have not led. The
/// scenario without faults checks such candidates. A plan that promises `standbys` has none.
pub(super) struct UntouchedStandbys(BTreeSet<Name>);

impl UntouchedStandbys {
    pub fn of(plan: &Plan, hosts: &[HostSpec]) -> UntouchedStandbys {
        let is_scenario =
            plan.awaits_takeover() && plan.has_episodes() && !plan.deploy.promises.contains_key(&Guarantee::Standbys);
        if !is_scenario {
            return UntouchedStandbys(BTreeSet::new());
        }
        UntouchedStandbys(hosts.iter().map(|host| host.name).collect())
    }

    pub fn apply_event(&mut self, event: &Event, hosts: &[HostSpec]) {
        let is_candidate = |name: &Name| {
            hosts
                .iter()
                .any(|host| host.name == *name && host.role == HostRole::Candidate)
        };
        let affected = match &event.body {
            // All standbys see a released lock, and a lease with a wrong time.
            Body::Fault(step) if matches!(step.kind, FaultKind::Terminate | FaultKind::Clock) => return self.0.clear(),
            Body::Fault(step) => &step.targets[..],
            Body::Elected { host, .. } | Body::Exited { host, .. } => std::slice::from_ref(host),
            _ => return,
        };
        let spares_others = !affected.is_empty() && affected.iter().all(is_candidate);
        self.0.retain(|host| spares_others && !affected.contains(host));
    }
}

/// The result of the check for one candidate.
struct Turn {
    host: Name,
    /// Time that it had to take over.
    duration: Nanos,
    elected: bool,
}

impl Loop<'_> {
    /// Runs the check, and records its results at the time `end`.
    pub(super) fn check_standbys(&mut self, end: Nanos) {
        for Turn {
            host,
            duration,
            elected,
        } in self.take_turns()
        {
            let body = Body::Standby {
                host,
                elected,
                duration,
            };
            self.record(end, Process::Control, Kind::Info, body, None);
        }
    }

    /// Returns each candidate whose result is certain.
    fn take_turns(&mut self) -> Vec<Turn> {
        let view = &self.state.view;
        let candidates = view
            .hosts
            .iter()
            .filter(|host| host.role == HostRole::Candidate && host.accepts_operations);
        let mut waiting: BTreeSet<_> = candidates.map(|host| host.name).collect();
        waiting.retain(|host| view.ready_hosts.contains(host));
        let mut leaders: Vec<_> = view.beliefs.leaders().iter().copied().collect();
        let is_untouched =
            |host: &Name| self.untouched.0.contains(host) && !leaders.is_empty() && !leaders.contains(host);
        let untouched: Vec<_> = waiting.iter().copied().filter(is_untouched).collect();
        waiting.retain(|host| !untouched.contains(host));
        let mut results = Vec::new();
        let mut since = self.input.world.now();
        while (self.input.stop_reason)().is_none() {
            let now = self.input.world.now();
            let skipped = self.input.world.skipped();
            for host in leaders.drain(..) {
                if waiting.remove(&host) {
                    results.push(Turn {
                        host,
                        duration: now - since,
                        elected: true,
                    });
                    since = now;
                    let hosts = match results.len() {
                        1 => untouched.iter().copied().chain([host]).collect(),
                        _ => vec![host],
                    };
                    let unsynced = UnsyncedWrites::Kept;
                    let id = self.state.allocate_request_id();
                    self.input.world.start_action(id, &Action::Kill { hosts, unsynced });
                }
            }
            let limit = self.input.limits.recovery_timeout;
            if waiting.is_empty() || now >= since + limit {
                // If nobody leads at all, the cause can lie in the servers.
                let has_led = !results.is_empty();
                if has_led {
                    results.extend(waiting.iter().map(|host| Turn {
                        host: *host,
                        duration: limit,
                        elected: false,
                    }));
                }
                break;
            }
            let until = now + self.max_wait();
            self.prepare_wait(now, until);
            match self.input.world.poll(until).map(|(_, event)| event) {
                Some(WorldEvent::EventReported {
                    host,
                    what: UnsolicitedEvent::Elected { .. },
                }) => leaders.push(host),
                Some(WorldEvent::EventReported { host, what })
                    if self.state.holders.sources().reign == Some(Source::Write) =>
                {
                    let works = matches!(what, UnsolicitedEvent::Wrote(write) if write.is_work());
                    leaders.extend(works.then_some(host));
                }
                Some(WorldEvent::Exited { host, .. }) if waiting.remove(&host) || untouched.contains(&host) => {}
                Some(WorldEvent::Exited { host, .. }) if results.iter().all(|result| result.host != host) => break,
                Some(WorldEvent::ActionCompleted { result: Err(_), .. } | WorldEvent::EnvironmentFailed(_)) => break,
                _ => {}
            }
            // After a stall of the control process, an election may still be unread.
            if self.input.world.now() > now + MIN_STALL + (self.input.world.skipped() - skipped) {
                since = self.input.world.now();
            }
        }
        results
    }
}
