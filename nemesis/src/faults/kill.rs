//! Implements kill faults. A kill stops the processes of a host abruptly, like SIGKILL, and restarts them later. The
//! data on the disk is kept.
//!
//! A kill can also end a single process. To heal this fault, the nemesis restarts all processes on that host, because
//! the processes of a host always start together. A systemd unit starts on its own.
//!
//! If a kill has `upgrade = true`, the server restarts with the executable given by `--upgrade-to`. The upgrade is
//! complete when the restarted server reports a leader. Only then can the next upgrade start.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::action::{ProcessSignal, Reconfiguration};
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Action, HostRole, UnsyncedWrites};

#[derive(Default)]
pub(super) struct Kill {
    upgrade: bool,
}

impl Fault for Kill {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            excluded: &[(
                HostRole::Storage,
                "the storage keeps its state only in memory; use a pause or a partition",
            )],
            has_one_target: self.upgrade,
            ..FaultScope::of_hosts(FaultKind::Kill)
        }]
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.upgrade.then_some("upgrade")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.upgrade = script.upgrade;
        Ok(())
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let verb = if self.upgrade { "kill and upgrade" } else { "kill" };
        let what = format!("{verb} {}", arguments.process_names());
        let process = arguments.hit_process(FaultKind::Kill);
        // The hosts stay observed, because systemd can start a unit at any time.
        let units = arguments
            .topology
            .units
            .filter(|units| process.is_some() || units.are_restarted_by_systemd);
        let of_units = units.map(|units| arguments.signal(units.process(arguments.process), ProcessSignal::Kill));
        let mut effect = kill(FaultKind::Kill, what, arguments, UnsyncedWrites::Kept);
        if let Some(actions) = of_units {
            (effect.injection, effect.healing) = actions;
            effect.silences = false;
            return Some(effect);
        }
        if self.upgrade {
            let host = *effect.targets.first()?;
            let step = |step| Action::Reconfigure { host, step };
            effect.healing.insert(0, step(Reconfiguration::Upgrade));
            effect.healing.push(step(Reconfiguration::Await));
        }
        if let Some(process) = process {
            let hosts = effect.targets.clone();
            let host_kill = std::mem::replace(
                &mut effect.injection,
                Action::Signal {
                    hosts,
                    process,
                    signal: ProcessSignal::Kill,
                },
            );
            effect.healing.insert(0, host_kill);
            effect.silences = false;
        }
        Some(effect)
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            compose: Some(InjectionSupport::AllSystems("SIGKILL by the engine")),
            ..HostSupport::EVERYWHERE
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems(match platform {
            Platform::Simulator => "simulated",
            Platform::Sandbox | Platform::Container | Platform::Machine => "SIGKILL by pid",
        })
    }
}

/// Creates the actions that inject and heal a kill. `unsynced` defines whether unsynced writes are lost.
pub(super) fn kill(kind: FaultKind, what: String, arguments: FaultArguments, unsynced: UnsyncedWrites) -> OpenEffect {
    let hosts = arguments.targets;
    OpenEffect {
        kind,
        what,
        targets: hosts.clone(),
        injection: Action::Kill {
            hosts: hosts.clone(),
            unsynced,
        },
        healing: vec![Action::Start { hosts }],
        silences: true,
    }
}
