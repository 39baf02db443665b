//! Implements faults that the user defines with three shell commands.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::impairment::{FaultCommands, Impairment};
use splitbrain_core::script::ScheduledFault;

/// Maximum number of characters of the command in the description of the fault.
const SHOWN_CHARACTERS: usize = 60;

#[derive(Default)]
pub(super) struct Command(FaultCommands);

/// Returns the first words of a line. A part of a password could not be masked, so no word and no quotation is cut.
fn start_of(line: &str) -> &str {
    let ends = line.match_indices(' ').map(|(at, _)| at).chain([line.len()]);
    let is_whole = |start: &&str| {
        ['\'', '"']
            .iter()
            .all(|quote| start.matches(*quote).count().is_multiple_of(2))
    };
    let mut starts = ends.map(|end| &line[..end]).filter(is_whole);
    let first = starts.next().unwrap_or(line);
    let fitting = starts.take_while(|start| start.chars().count() <= SHOWN_CHARACTERS);
    fitting.last().unwrap_or(first)
}

impl Fault for Command {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            allows_storage: true,
            ..FaultScope::of_hosts(FaultKind::Command)
        }]
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.command.as_ref().map(|_| "command")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.0 = script.command.as_deref().cloned().unwrap_or_default();
        let FaultCommands { inject, verify, heal } = &self.0;
        match [inject, verify, heal].iter().any(|command| command.trim().is_empty()) {
            true => {
                Err("a command fault needs command = { inject = \"...\", verify = \"...\", heal = \"...\" }".into())
            }
            false => Ok(()),
        }
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let line = self.0.inject.trim().lines().next().unwrap_or_default();
        let what = format!("command on {}: {}", arguments.names(), start_of(line));
        Some(impair(what, &arguments, Impairment::Command(self.0.clone())))
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            in_attached_pods: true,
            ..HostSupport::DEFAULT
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "/bin/sh on the host")
    }
}
