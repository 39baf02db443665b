//! Command-line flags of the environments.
//!
//! The same table of flags is used to parse the command line and to print the command that repeats a run. A flag
//! overrides the plan file.
use super::{BACKENDS, HOST_FLAGS};
use crate::plan_keys;
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::Value;
use splitbrain_core::Plan;

/// Flag that sets one key of the plan.
#[derive(Debug)]
pub struct Flag {
    /// Name of the flag without its dashes.
    pub name: &'static str,
    /// Key in the plan, for example `ssh.hosts`.
    pub key: &'static str,
    /// Values that the flag accepts.
    pub values: FlagValueKind,
    /// Help text of the flag.
    pub help: &'static str,
}

/// Describes which values a flag accepts. Most variants contain the placeholder that the help text shows for the value,
/// for example `FILE`.
#[derive(Clone, Copy, Debug)]
pub enum FlagValueKind {
    /// The flag has one value.
    SingleValue(&'static str),
    /// The flag has one value, which is a whole number.
    Number(&'static str),
    /// The flag has a comma-separated list of values.
    List(&'static str),
    /// The flag has one value and may be repeated.
    Repeated(&'static str),
    /// The flag takes no value. Passing the flag writes the contained string to the plan.
    Fixed(&'static str),
}

/// The environment-specific flags that the user passed, with their values.
#[derive(Debug, Default)]
pub struct EnvironmentArgs(Vec<(&'static Flag, Vec<String>)>);

impl EnvironmentArgs {
    /// Returns whether the command line contains the flag with this name.
    pub fn has_flag(&self, name: &str) -> bool {
        self.0.iter().any(|(flag, _)| flag.name == name)
    }

    /// Writes the values of the flags to the plan.
    pub fn apply_to_plan(&self, plan: &mut Plan) -> Result<(), String> {
        for (flag, values) in &self.0 {
            let value = match flag.values {
                FlagValueKind::List(_) | FlagValueKind::Repeated(_) => values.clone().into(),
                FlagValueKind::SingleValue(_) => values.concat().into(),
                FlagValueKind::Number(_) => values
                    .concat()
                    .parse::<u32>()
                    .map_err(|_| format!("invalid value for --{}: expected a whole number", flag.name))?
                    .into(),
                FlagValueKind::Fixed(value) => value.into(),
            };
            plan_keys::set(plan, flag.key, value)
                .map_err(|e| format!("invalid value for --{flag}: {e}", flag = flag.name))?;
        }
        Ok(())
    }
}

/// Converts the host settings of `plan` to command-line flags. Each pair contains the name of a flag and its value.
pub fn flags_for_plan(plan: &Plan) -> Vec<(&'static str, Option<String>)> {
    let mut found = Vec::new();
    for flag in all() {
        let Some(value) = plan_keys::get(plan, flag.key) else {
            continue;
        };
        match (flag.values, &value) {
            (FlagValueKind::Fixed(_), _) => found.push((flag.name, None)),
            (FlagValueKind::Repeated(_), Value::Array(list)) => {
                found.extend(
                    list.iter()
                        .map(|value| (flag.name, Some(plan_keys::value_to_text(value)))),
                );
            }
            _ => found.push((flag.name, Some(plan_keys::value_to_text(&value)))),
        }
    }
    found
}

fn all() -> impl Iterator<Item = &'static Flag> {
    BACKENDS.iter().flat_map(|backend| backend.flags).chain(HOST_FLAGS)
}

impl clap::FromArgMatches for EnvironmentArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<EnvironmentArgs, clap::Error> {
        let values = |flag: &'static Flag| match flag.values {
            FlagValueKind::Fixed(_) => matches.get_flag(flag.name).then(Vec::new),
            _ => Some(matches.get_many::<String>(flag.name)?.cloned().collect()),
        };
        Ok(EnvironmentArgs(
            all().filter_map(|flag| Some((flag, values(flag)?))).collect(),
        ))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = EnvironmentArgs::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for EnvironmentArgs {
    fn augment_args(command: Command) -> Command {
        command.args(all().map(|flag| {
            let arg = Arg::new(flag.name)
                .long(flag.name)
                .help(flag.help)
                .help_heading("Hosts");
            match flag.values {
                FlagValueKind::SingleValue(placeholder) | FlagValueKind::Number(placeholder) => {
                    arg.value_name(placeholder)
                }
                FlagValueKind::List(placeholder) => arg
                    .value_name(placeholder)
                    .value_delimiter(',')
                    .action(ArgAction::Append),
                FlagValueKind::Repeated(placeholder) => arg.value_name(placeholder).action(ArgAction::Append),
                FlagValueKind::Fixed(_) => arg.action(ArgAction::SetTrue),
            }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        EnvironmentArgs::augment_args(command)
    }
}
