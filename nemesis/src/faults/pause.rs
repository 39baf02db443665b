//! Implements pause faults. The processes of a host stop, as after SIGSTOP, and continue later.
//!
//! A paused leader keeps its state and its connections. When a paused leader continues, it may write although its
//! lease has expired.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::Action;
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::fault::{FaultKind, PartitionShape};

pub(super) struct Pause;

impl Fault for Pause {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            allows_storage: true,
            ..FaultScope::of_hosts(FaultKind::Pause)
        }]
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let what = format!("pause {}", arguments.process_names());
        let hosts = || arguments.targets.clone();
        let process = arguments.hit_process(FaultKind::Pause);
        let (injection, healing) = match process {
            Some(process) => arguments.signal(process, ProcessSignal::Stop),
            None => (
                Action::Pause { hosts: hosts() },
                vec![Action::Resume { hosts: hosts() }],
            ),
        };
        Some(OpenEffect {
            kind: FaultKind::Pause,
            what,
            targets: hosts(),
            injection,
            healing,
            silences: process.is_none(),
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            compose: Some(InjectionSupport::AllSystems("freezer of the control group")),
            ..HostSupport::EVERYWHERE
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems(match platform {
            Platform::Simulator => "simulated",
            Platform::Sandbox | Platform::Container | Platform::Machine => "SIGSTOP by pid",
        })
    }
}
