//! Implements resignations. The leader is asked to give up its leadership.
//!
//! A Raft leader transfers its leadership (Raft thesis, 3.10). A client releases its lock or its lease. If the host
//! refuses the request, the fault has no effect. A client may campaign again immediately, or when the fault is healed.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::action::Reconfiguration;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::{Action, HostRole};

pub(super) struct Resign;

impl Fault for Resign {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            roles: &[HostRole::Member, HostRole::Candidate],
            min_hosts: 2,
            ..FaultScope::of_leader(FaultKind::Resign)
        }]
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let &host = arguments.targets.first()?;
        let step = |step| Action::Reconfigure { host, step };
        // A request to campaign would make a Raft member start an election.
        let healing = match arguments.topology.role(host) {
            Some(HostRole::Candidate) => Reconfiguration::Campaign,
            _ => Reconfiguration::Await,
        };
        Some(OpenEffect {
            kind: FaultKind::Resign,
            what: format!("resign {}", arguments.names()),
            targets: vec![host],
            injection: step(Reconfiguration::Resign),
            healing: vec![step(healing)],
            silences: false,
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            with_resets: true,
            ..HostSupport::DEFAULT
        }
    }

    fn injection_support(&self, _: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems("a request to the leader")
    }
}
