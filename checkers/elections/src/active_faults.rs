//! Determines what the [active](FaultPeriods::active) faults do to the hosts, and which faults have disabled a leader.
use splitbrain_core::belief::Beliefs;
use splitbrain_core::event::{FaultStep, Position};
use splitbrain_core::fault_periods::FaultPeriods;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::messages::MessageFate;
use splitbrain_core::{Action, Body, Event, HostSpec, Kind, Link, Name};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct ActiveFaults {
    pub periods: FaultPeriods,
    /// Hosts whose processes were killed or have crashed.
    dead: BTreeSet<Name>,
    /// Last event that changed the conditions of the run: an injection, a heal, a process exit, a restart or a stall of
    /// the harness.
    pub last_change: Option<Position>,
    pub leader_faults: BTreeMap<u32, LeaderFault>,
}

/// A fault that killed or paused the leader, or separated it from all servers.
pub(crate) struct LeaderFault {
    pub description: String,
    pub injected: Position,
    /// The affected period of leadership, as an index into [`Beliefs::reigns`].
    pub reign: usize,
}

impl ActiveFaults {
    /// Call this method before `event` is applied to `beliefs`. The order matters, because a kill event removes the
    /// killed leader from `beliefs`.
    pub fn apply_event(&mut self, event: &Event, beliefs: &Beliefs, hosts: &[HostSpec]) {
        self.periods.apply_event(event);
        let at = event.position();
        match (&event.body, event.kind) {
            (Body::Fault(step), Kind::Ok) => self.record_leader_fault(step, at, beliefs, hosts),
            (Body::Fault(_) | Body::Heal(_), Kind::Invoke | Kind::Ok) => {}
            (Body::Started { host, incarnation: 2.. }, _) => drop(self.dead.remove(host)),
            (Body::Exited { .. } | Body::Stalled { .. }, _) => {}
            (Body::Stonith { .. }, _) if !event.killed_or_exited_hosts().is_empty() => {}
            _ => return,
        }
        self.dead.extend(event.killed_or_exited_hosts());
        self.last_change = Some(at);
    }

    fn record_leader_fault(&mut self, step: &FaultStep, injected: Position, beliefs: &Beliefs, hosts: &[HostSpec]) {
        let Some(leader) = beliefs
            .reigns()
            .last()
            .filter(|reign| reign.end.is_none())
            .map(|reign| reign.host)
        else {
            return;
        };
        let mut servers = hosts
            .iter()
            .filter(|host| host.is_replica() && host.name != leader)
            .peekable();
        let is_disabled = match &step.action {
            Action::Kill { hosts, .. } | Action::Pause { hosts } => hosts.contains(&leader),
            Action::Block { links } => {
                // In a cluster of two, the isolation of the standby cuts the same links.
                step.targets.contains(&leader)
                    && servers.peek().is_some()
                    && servers.all(|server| {
                        links.contains(&Link {
                            src: leader,
                            dst: server.name,
                        })
                    })
            }
            _ => false,
        };
        if is_disabled {
            let fault = LeaderFault {
                description: step.description.clone(),
                injected,
                reign: beliefs.reigns().len() - 1,
            };
            self.leader_faults.insert(step.fault, fault);
        }
    }

    /// Returns `true` if no fault is active and all processes run.
    pub fn is_empty(&self) -> bool {
        self.periods.active().is_empty() && self.dead.is_empty()
    }

    /// Returns `true` if an injected fault is active.
    pub fn has_injections(&self) -> bool {
        !self.periods.active().is_empty()
    }

    /// Returns `true` if no fault affects the processes, the clock or the disk of `host`.
    pub fn is_healthy(&self, host: Name) -> bool {
        !self.dead.contains(&host) && !self.any(|action| action.hosts().contains(&host) && action.cut_links().is_none())
    }

    /// Returns `true` if `host` is dead or paused.
    pub fn is_stopped(&self, host: Name) -> bool {
        self.dead.contains(&host)
            || self.any(|action| matches!(action, Action::Pause { hosts } if hosts.contains(&host)))
    }

    /// Returns `true` if the links between `a` and `b` have no fault.
    pub fn are_connected(&self, a: Name, b: Name) -> bool {
        a == b
            || !self.any(|action| match action {
                Action::Block { links } | Action::Shape { links, .. } => {
                    links_between(a, b).iter().any(|link| links.contains(link))
                }
                Action::Impair { hosts, impairment, .. } if action.cut_links().is_none() => match &**impairment {
                    Impairment::Message(message) if message.fate != MessageFate::Lost => hosts
                        .iter()
                        .any(|host| [(a, b), (b, a)].contains(&(*host, message.peer))),
                    _ => false,
                },
                other => other
                    .cut_links()
                    .is_some_and(|links| links_between(a, b).iter().any(|link| links.contains(link))),
            })
    }

    /// Returns `true` if traffic between `a` and `b` is blocked in both directions.
    pub fn are_separated(&self, a: Name, b: Name) -> bool {
        let is_blocked = |link| self.any(|action| action.cut_links().is_some_and(|links| links.contains(&link)));
        links_between(a, b).into_iter().all(is_blocked)
    }

    fn any(&self, matches: impl Fn(&Action) -> bool) -> bool {
        self.periods.active().values().any(matches)
    }
}

fn links_between(a: Name, b: Name) -> [Link; 2] {
    [Link { src: a, dst: b }, Link { src: b, dst: a }]
}
