//! Implements `splitbrain completions`. The scripts complete commands, flags, files, and values such as system names.
use crate::args::Args;
use crate::exit::Failure;
use crate::output::print_styled;
use clap::builder::PossibleValuesParser;
use clap::{Arg, CommandFactory};
use splitbrain_adapter::Manifest;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::plan::{FencingDevice, Storage, Workload};
use splitbrain_linear::models::ModelKind;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Prints the tab completion script for `shell`.
pub fn print_completion_script(shell: clap_complete::Shell) -> Result<ExitCode, Failure> {
    let systems: Vec<_> = splitbrain_systems::all_systems()
        .iter()
        .map(|system| system.manifest())
        .collect();
    let add_values = |arg: Arg| match values(arg.get_id().as_str(), &systems) {
        values if values.is_empty() || !arg.get_action().takes_values() => arg,
        values => arg.value_parser(PossibleValuesParser::new(values)),
    };
    let mut command = Args::command().mut_subcommands(|command| command.mut_args(add_values));
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "splitbrain", &mut script);
    print_styled(&String::from_utf8_lossy(&script))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the known values of the argument with this id.
fn values(id: &str, systems: &[Manifest]) -> BTreeSet<&'static str> {
    let systems = systems.iter();
    match id {
        "system" | "systems" | "names" => systems.map(|system| system.name).collect(),
        "mutant" => systems
            .flat_map(|system| system.mutants)
            .map(|mutant| mutant.name)
            .collect(),
        // The leak is harmless, because the process ends after it has printed the script.
        "options" => systems
            .flat_map(|system| system.options)
            .map(|(key, _)| &*format!("{key}=").leak())
            .collect(),
        "env" => splitbrain_core::Environment::ALL
            .map(|environment| environment.name())
            .into(),
        "faults" | "fault" => FaultKind::families().map(FaultKind::name).collect(),
        "shapes" => PartitionShape::ALL.map(PartitionShape::name).into(),
        "targets" => Target::TEXT_FORMS
            .split(", ")
            .filter(|form| !form.contains(':'))
            .collect(),
        "workload" | "workloads" => Workload::ALL.map(Workload::name).into(),
        "storage" => Storage::ALL.map(Storage::name).into(),
        "stonith" => FencingDevice::ALL.map(FencingDevice::name).into(),
        "model" => ModelKind::ALL.iter().map(|model| model.name()).collect(),
        "checker" => splitbrain_elections::checkers().map(|checker| checker.name).collect(),
        _ => BTreeSet::new(),
    }
}
