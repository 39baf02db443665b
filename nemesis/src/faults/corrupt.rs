//! Implements the corruption of files. A host is killed, one of its files is damaged, and the host starts again.
//!
//! A correct server may refuse to run with a damaged file. The healing then restores the file, and the runner restarts
//! the server like any crashed process.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::Action;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::impairment::{Corruption, FileDamage, Impairment};
use splitbrain_core::script::ScheduledFault;

#[derive(Default)]
pub(super) struct Corrupt(Corruption);

impl Fault for Corrupt {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            targets: &[Target::Leader, Target::One, Target::NonLeader],
            ..FaultScope::of_disks(FaultKind::Corrupt)
        }]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        let modes = [FileDamage::Truncate, FileDamage::FlipBit, FileDamage::OldCopy];
        self.0.mode = modes[streams.get("corrupt").random_range(0..modes.len())];
    }

    fn ensure_effect(&mut self) {
        self.0.mode = FileDamage::Truncate;
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.corrupt.as_ref().map(|_| "corrupt")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        if let Some(corruption) = &script.corrupt {
            self.0.clone_from(corruption);
        }
        self.0.check_ranges()
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.corrupt = Some(Box::new(self.0.clone()));
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let default = if self.0.mode == FileDamage::Wipe {
            "the data"
        } else {
            "a file"
        };
        let file = self.0.file.as_deref().unwrap_or(default);
        let what = format!("corrupt {file} of {}: {}", arguments.names(), self.0.mode.name());
        let mut effect = impair(what, &arguments, Impairment::Corrupt(self.0.clone()));
        effect.healing.insert(
            0,
            Action::Start {
                hosts: arguments.targets,
            },
        );
        effect.silences = true;
        Some(effect)
    }

    fn host_support(&self) -> HostSupport {
        HostSupport::OF_OWN_PROGRAMS
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "changes the file")
    }
}
