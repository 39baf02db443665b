//! Implements membership changes. A server is removed from the configuration of the cluster, and is replaced later.
//!
//! The removed server keeps running, so it can disturb the elections (Raft thesis, 4.2.3). To heal the fault, the
//! nemesis kills the removed server and adds a new server with the same address. The new server starts with an empty
//! disk. The fault ends when the new server follows a leader.
//!
//! Caveat: only one server is outside the configuration at a time.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::action::Reconfiguration;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::{Action, HostRole, UnsyncedWrites};

pub(super) struct Membership;

impl Fault for Membership {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            roles: &[HostRole::Member, HostRole::Server],
            min_hosts: 3,
            has_one_target: true,
            targets: &[Target::Leader, Target::One, Target::NonLeader],
            ..FaultScope::of_hosts(FaultKind::Membership)
        }]
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let &host = arguments.targets.first()?;
        let step = |step| Action::Reconfigure { host, step };
        // The numbers of the changes increase during the run.
        let change = 2 * arguments.ledger.peek_number();
        let hosts = vec![host];
        let unsynced = UnsyncedWrites::Kept;
        Some(OpenEffect {
            kind: FaultKind::Membership,
            what: format!("remove and replace {}", arguments.names()),
            targets: vec![host],
            injection: step(Reconfiguration::Remove(change)),
            healing: vec![
                Action::Kill { hosts, unsynced },
                step(Reconfiguration::Add(change + 1)),
                step(Reconfiguration::Replace(change + 1)),
                Action::Start { hosts: vec![host] },
                step(Reconfiguration::Await),
            ],
            silences: true,
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            with_resets: true,
            ..HostSupport::DEFAULT
        }
    }

    fn injection_support(&self, _: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems("requests to the servers")
    }
}
