//! Implements terminations. The tested processes of a host get SIGTERM. After a grace period, all remaining processes
//! of the host are killed. The host starts again after the duration of the fault, but not before the kill.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::time::format_exact;
use splitbrain_core::{Action, HostRole, Nanos, UnsyncedWrites};

const DEFAULT_GRACE: Nanos = Nanos::secs(3);

#[derive(Default)]
pub(super) struct Terminate {
    grace: Option<Nanos>,
}

/// Returns the time from the SIGTERM of this entry to the restart of the host.
pub fn downtime(entry: &ScheduledFault) -> Nanos {
    entry.lasting.max(entry.grace.unwrap_or(DEFAULT_GRACE))
}

impl Fault for Terminate {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            excluded: &[(HostRole::Storage, "the storage keeps its state only in memory")],
            ..FaultScope::of_hosts(FaultKind::Terminate)
        }]
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.grace.map(|_| "grace").or(script.rolling.map(|_| "rolling"))
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.grace = script.grace;
        Ok(())
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let grace = self.grace.unwrap_or(DEFAULT_GRACE);
        let hosts = || arguments.targets.clone();
        if let Some(unit) = arguments
            .topology
            .units
            .and(arguments.hit_process(FaultKind::Terminate))
        {
            let (injection, healing) = arguments.signal(unit, ProcessSignal::Terminate);
            return Some(OpenEffect {
                kind: FaultKind::Terminate,
                what: format!("terminate {}", arguments.process_names()),
                targets: hosts(),
                injection,
                healing,
                silences: false,
            });
        }
        let kill = Action::Kill {
            hosts: hosts(),
            unsynced: UnsyncedWrites::Kept,
        };
        Some(OpenEffect {
            kind: FaultKind::Terminate,
            what: format!("terminate {} within {}", arguments.names(), format_exact(grace)),
            targets: hosts(),
            injection: Action::Terminate { hosts: hosts(), grace },
            healing: vec![kill, Action::Start { hosts: hosts() }],
            silences: true,
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            compose: Some(InjectionSupport::AllSystems("stop signal by the engine")),
            ..HostSupport::EVERYWHERE
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems(match platform {
            Platform::Simulator => "simulated",
            Platform::Sandbox | Platform::Container | Platform::Machine => "SIGTERM by pid",
        })
    }
}
