//! Follows the [active](FaultPeriods::active) faults, and those that have disabled a leader.
use splitbrain_analysis::timeline::{ConditionLog, Conditions};
use splitbrain_core::belief::Beliefs;
use splitbrain_core::event::{FaultStep, Position};
use splitbrain_core::fault_periods::FaultPeriods;
use splitbrain_core::{Action, Body, Event, HostSpec, Kind, Link};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct ActiveFaults {
    pub periods: FaultPeriods,
    pub log: ConditionLog,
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
        if let (Body::Fault(step), Kind::Ok) = (&event.body, event.kind) {
            self.record_leader_fault(step, event.position(), beliefs, hosts);
        }
    }

    /// Returns what the faults do to the hosts at the newest event.
    pub fn now(&self) -> &Conditions {
        &self.log.now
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
}
