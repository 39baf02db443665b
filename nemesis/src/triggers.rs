//! Triggers faults in response to events. Also resolves fault targets such as `old-leader` and `voter` to hosts.
//!
//! A trigger uses only the events of the history, so it works the same in all environments. On real hosts, a fault
//! takes effect a few milliseconds after its trigger.
use crate::schedule::PlannedFault;
use crate::topology::Topology;
use splitbrain_analysis::keys::Holders;
use splitbrain_core::fault::Target;
use splitbrain_core::script::{Condition, Trigger};
use splitbrain_core::{Body, Event, HostRole, Name, Nanos, SmallMap};
use std::collections::VecDeque;

/// Remembers which host most recently had each role, such as leader or voter. For example, a fault with the target
/// `voter` affects the host that voted last.
#[derive(Clone, Copy, Default)]
pub(crate) struct RecentRoles {
    leader: Option<Name>,
    pub(crate) old_leader: Option<Name>,
    pub(crate) voter: Option<Name>,
    pub(crate) raft_leader: Option<Name>,
    pub(crate) server_of_leader: Option<Name>,
}

impl RecentRoles {
    fn apply_event(&mut self, event: &Event, topology: &Topology) {
        match Trigger::from_event(event) {
            Some((Trigger::Elected, &[host])) => {
                let previous = self.leader.replace(host);
                self.old_leader = previous.or(self.old_leader).filter(|old| *old != host);
            }
            Some((Trigger::Deposed, &[host])) => {
                self.old_leader = Some(host);
                self.leader.take_if(|leader| *leader == host);
                self.raft_leader.take_if(|leader| *leader == host);
            }
            Some((Trigger::Vote, &[host])) => self.voter = Some(host),
            _ => {
                let dead = self
                    .leader
                    .take_if(|leader| event.killed_or_exited_hosts().contains(leader));
                self.old_leader = dead.or(self.old_leader);
                self.raft_leader
                    .take_if(|leader| event.killed_or_exited_hosts().contains(leader));
            }
        }
        let elected = topology.matching_hosts(&Condition::Event(Trigger::ServerElected), event);
        self.raft_leader = elected.first().copied().or(self.raft_leader);
    }
}

/// Returns the leader of `key` if it satisfies `condition`. Its elections and step-downs are those of this key.
fn leader_of_key(
    condition: &Condition,
    key: &str,
    event: &Event,
    topology: &Topology,
    holders: &Holders,
) -> Option<Name> {
    if let Condition::Event(Trigger::Elected | Trigger::Deposed) = condition {
        let (_, body) = event.without_key().filter(|(own, _)| *own == key)?;
        let own = Event {
            body,
            error: None,
            ..*event
        };
        return condition.matching_hosts(&own).first().copied();
    }
    let mut hosts = topology.matching_hosts(condition, event).iter().copied();
    hosts.find(|host| holders.of(key).any(|(holder, _)| holder == *host))
}

/// Faults that wait for their trigger event, or for the end of a delay after that event.
#[derive(Default)]
pub(crate) struct Triggers {
    /// Faults that have not been triggered yet, sorted by earliest start time. Each is paired with the number of events
    /// still needed to trigger it.
    waiting: VecDeque<(PlannedFault, u32)>,
    /// Faults that have been triggered, each with its scheduled injection time.
    fired: Vec<(PlannedFault, Nanos)>,
    /// Server that holds the session of each candidate.
    sessions: SmallMap<Name, Name>,
    /// Whether the system keeps all client sessions on the server that currently leads.
    has_one_holder: bool,
    pub(crate) roles: RecentRoles,
}

impl Triggers {
    /// Makes `faults` wait for their events. They must be in order of time, and no other fault may be waiting.
    pub(crate) fn arm(&mut self, faults: Vec<PlannedFault>) {
        let counted = |planned: PlannedFault| {
            let count = planned.entry.nth.map_or(1, u32::from);
            (planned, count)
        };
        self.waiting.extend(faults.into_iter().map(counted));
    }

    /// Returns `true` if the event of a fault has not occurred yet.
    pub(crate) fn is_armed(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Schedules the injection of each fault that `event` triggers. `elapsed` is the time since the fault injection
    /// phase began, or `None` outside that phase.
    pub(crate) fn notify(&mut self, event: &Event, elapsed: Option<Nanos>, topology: &Topology, holders: &Holders) {
        let before = self.roles;
        self.roles.apply_event(event, topology);
        self.track_sessions(event, topology);
        let Some(elapsed) = elapsed else { return };
        let leads = |host| before.leader == Some(host) || matches!(event.body, Body::Elected { .. });
        let is_selected = |of: &Option<Target>, host| match *of {
            None => true,
            Some(Target::Leader) => leads(host),
            Some(Target::NonLeader) => !leads(host),
            Some(Target::OldLeader) => before.old_leader == Some(host),
            Some(Target::Role(role)) => topology.role(host) == Some(role),
            Some(Target::Host(name)) => name == host,
            Some(_) => unreachable!("the schedule accepts no other value of `of`"),
        };
        let mut at = 0;
        while let Some((planned, missing)) = self.waiting.get_mut(at).filter(|(next, _)| next.entry.at <= elapsed) {
            let when = planned.entry.when.as_ref();
            let host = when.and_then(|when| match planned.entry.of.as_ref().and_then(Target::key) {
                Some(key) => leader_of_key(when, key, event, topology, holders),
                None => topology
                    .matching_hosts(when, event)
                    .iter()
                    .copied()
                    .find(|host| is_selected(&planned.entry.of, *host)),
            });
            if let Some(host) = host {
                planned.event_host = Some(host);
                *missing -= 1;
            }
            if *missing > 0 {
                at += 1;
                continue;
            }
            let due = event.time + planned.entry.delay;
            self.fired
                .extend(self.waiting.remove(at).map(|(planned, _)| (planned, due)));
        }
    }

    /// Returns `true` if any fault is waiting for an event. `elapsed` is the time since the start of the faults phase.
    pub(crate) fn is_waiting(&self, elapsed: Option<Nanos>) -> bool {
        self.waiting
            .front()
            .is_some_and(|(first, _)| Some(first.entry.at) <= elapsed)
    }

    fn track_sessions(&mut self, event: &Event, topology: &Topology) {
        let is_server = |name: &Name| topology.role(*name) == Some(HostRole::Server);
        match &event.body {
            Body::Logged {
                host,
                when: Condition::Event(Trigger::SessionMoved),
                line,
            } if !is_server(host) => {
                let named = line.split_whitespace().last().and_then(|word| word.parse().ok());
                named
                    .filter(is_server)
                    .map(|server| self.sessions.insert(*host, server));
            }
            // The same log line can cause both events, and a fault can start after the first one.
            Body::Logged {
                host,
                when: Condition::Event(trigger),
                ..
            } if *trigger == Trigger::SessionMoved || (*trigger == Trigger::ServerElected && self.has_one_holder) => {
                let candidates = topology.with_role(HostRole::Candidate).into_iter();
                self.sessions = candidates.map(|candidate| (candidate, *host)).collect();
                self.has_one_holder = true;
            }
            _ => drop(
                self.sessions
                    .extract_if(|_, server| event.killed_or_exited_hosts().contains(server)),
            ),
        }
        let leader = self.roles.leader.or(self.roles.old_leader);
        self.roles.server_of_leader = leader.and_then(|leader| self.sessions.get(&leader).copied());
    }

    /// Returns the time of the next injection.
    pub(crate) fn next_due(&self) -> Nanos {
        self.fired.iter().map(|(_, due)| *due).min().unwrap_or(Nanos::MAX)
    }

    /// Removes a fault that must be injected now.
    pub(crate) fn pop_due(&mut self, now: Nanos) -> Option<PlannedFault> {
        let at = self.fired.iter().position(|(_, due)| *due <= now)?;
        Some(self.fired.remove(at).0)
    }

    /// Removes a fault that has not started.
    pub(crate) fn pop_unused(&mut self) -> Option<PlannedFault> {
        let waiting = self.waiting.pop_back().map(|(planned, _)| planned);
        waiting.or_else(|| self.fired.pop().map(|(planned, _)| planned))
    }
}
