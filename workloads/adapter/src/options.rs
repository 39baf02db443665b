//! Parses the `[options]` section of a plan, and finds installed programs.
//!
//! An unknown option is an error, because it may be misspelled.
use super::processes::path_to_string;
use super::{Manifest, RequiredProgram, download_cache_folder};
use splitbrain_core::environment::Isolation;
use splitbrain_core::mistyped;
use splitbrain_core::{Environment, Nanos, Plan};
pub use splitbrain_protocols::options::{parse, parse_number, parse_optional_duration, parse_two_way_choice};
use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Name and description of the option that every third-party system accepts.
pub const FAILOVER_OPTION: (&str, &str) = (
    "failover",
    "time in which a connected majority must elect a leader; exceeding it is a violation (default: see 'progress')",
);

/// Returns the bound that the plan adopts, or an error if the option is not a positive time.
pub(crate) fn adopted_failover(plan: &Plan) -> Result<Option<Nanos>, String> {
    parse_optional_duration(&plan.options, FAILOVER_OPTION.0)
}

fn check_option_names(plan: &Plan, options: &[(&str, &str)]) -> Result<(), String> {
    let known: Vec<&str> = options.iter().map(|(name, _)| *name).collect();
    match plan.options.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => {
            let system = &plan.system;
            let expected = mistyped::expected(name, known);
            Err(format!("unknown option '{name}' for {system}: {expected}"))
        }
        None => Ok(()),
    }
}

/// Validates a plan that tests an installed third-party system, such as etcd. All options must be known, and the plan
/// must not select a mutant (a planted bug). The environment must not be `sim`.
pub fn validate_third_party_plan(plan: &Plan, manifest: &Manifest) -> Result<(), String> {
    let mut options = manifest.options.to_vec();
    if options.iter().all(|(name, _)| *name != FAILOVER_OPTION.0) {
        options.push(FAILOVER_OPTION);
    }
    check_option_names(plan, &options)?;
    adopted_failover(plan)?;
    if options.contains(&SNAPSHOT_OPTION) {
        snapshot_interval(plan)?;
    }
    let system = &plan.system;
    if let Some(name) = &plan.mutant {
        return Err(format!(
            "{system} has no mutant '{name}': only the protocols of this project have mutants"
        ));
    }
    if plan.environment == Environment::Sim {
        return Err(format!(
            "{system} is an installed program and cannot be simulated: choose an environment with hosts, such as local"
        ));
    }
    Ok(())
}

/// Parses the option `name` as a positive duration. Returns `default` if the option is not set.
pub fn parse_positive_duration(plan: &Plan, name: &str, default: Nanos) -> Result<Nanos, String> {
    splitbrain_protocols::options::parse_duration(&plan.options, name, default)
}

/// Returns the value of a time option, or the default value if the option is missing or invalid. Use this function to
/// compute a system's guarantees, which must be available even for a plan that was not validated.
pub fn duration_or_default(plan: &Plan, (name, default): (&str, Nanos)) -> Nanos {
    parse_positive_duration(plan, name, default).unwrap_or(default)
}

/// Returns the value of a time option in milliseconds. Returns an error unless the value is from 1 ms to one day.
pub fn parse_duration_as_millis(plan: &Plan, (name, default): (&str, Nanos)) -> Result<u64, String> {
    match parse_positive_duration(plan, name, default)?.0 / Nanos::millis(1).0 {
        0 => Err(format!("option {name} must be at least 1ms")),
        86_400_001.. => Err(format!("option {name} must be at most one day")),
        milliseconds => Ok(milliseconds),
    }
}

/// Name and description of the option that makes servers take snapshots more often.
pub const SNAPSHOT_OPTION: (&str, &str) = (
    "snapshot-every",
    "number of log entries after which a server takes a snapshot, at least 2 (default: that of the server)",
);

/// Returns the value of [`SNAPSHOT_OPTION`], if the plan sets it.
pub fn snapshot_interval(plan: &Plan) -> Result<Option<u64>, String> {
    parse_number(&plan.options, SNAPSHOT_OPTION.0, 2..=1_000_000_000)
}

/// Returns an error unless the plan uses `--env local --isolation off`. `rights` names the privileges that the system
/// needs, for the error message.
pub fn require_isolation_off(plan: &Plan, rights: &str) -> Result<(), String> {
    match (plan.environment, plan.hosts.isolation) {
        (Environment::Local, Isolation::Off) => Ok(()),
        _ => Err(format!(
            "{} needs {rights}: use --env local --isolation off",
            plan.system
        )),
    }
}

/// Returns the value of the option `name`. `values` contains all valid values and their names. If the option is not
/// set, the function returns the first value in `values`.
pub fn parse_choice<T: Copy>(plan: &Plan, name: &str, values: &[(&str, T)]) -> Result<T, String> {
    let names: Vec<&str> = values.iter().map(|(value, _)| *value).collect();
    let convert = |text: &str| names.iter().position(|value| value.eq_ignore_ascii_case(text));
    Ok(values[parse(&plan.options, name, &names.join(" or "), convert)?.unwrap_or(0)].1)
}

/// Parses the option `name` as a boolean. Returns `default` if the option is not set.
pub fn parse_bool(plan: &Plan, name: &str, default: bool) -> Result<bool, String> {
    splitbrain_protocols::options::parse_bool(&plan.options, name, default)
}

/// Returns the path of an installed program. The plan can set this path with an option. Remote hosts and containers
/// look the program up in their own PATH when they start it.
///
/// # Errors
/// Returns an error if the program does not exist. The error text explains how to install the program.
pub fn find_program(plan: &Plan, need: &RequiredProgram) -> Result<PathBuf, String> {
    let path = PathBuf::from(need.path(plan));
    let option = need.path_option;
    let remedy = need.install_hint();
    let is_on_this_machine = match plan.environment {
        Environment::Docker => path.starts_with(download_cache_folder()),
        environment => environment == Environment::Local,
    };
    if !is_on_this_machine || path.is_absolute() && is_executable(&path) {
        return Ok(path);
    }
    let name = &path_to_string(&path);
    if plan.options.contains_key(option) && path.components().count() > 1 {
        return Err(format!(
            "option {option} = '{}' is not an executable file: {remedy}",
            path.display()
        ));
    } else if path.is_absolute() {
        return Err(format!("{} is not installed: {remedy}", need.program_or_file));
    }
    // Some packages install servers in `sbin` directories, which the PATH of a normal user may not contain.
    in_path(name, &std::env::var_os("PATH").unwrap_or_default())
        .or_else(|| in_path(name, "/usr/local/sbin:/usr/sbin:/sbin".as_ref()))
        .ok_or_else(|| format!("program {name} not found on the PATH: {remedy}"))
}

/// Returns an error if one of `programs` does not exist, as described at [`find_program`].
pub fn check_programs_installed(plan: &Plan, programs: &[RequiredProgram]) -> Result<(), String> {
    programs.iter().try_for_each(|need| find_program(plan, need).map(drop))
}

/// Returns the path of an installed program as a command-line argument. A missing program is not reported here. Use
/// `check_programs_installed` first to detect that case.
pub fn resolve_program_path(plan: &Plan, need: &RequiredProgram) -> String {
    find_program(plan, need).map_or_else(|_| need.path(plan), |path| path_to_string(&path))
}

/// Searches a list of directories for an executable file with the given name. `path` has the format of `$PATH`.
fn in_path(name: &str, path: &OsStr) -> Option<PathBuf> {
    std::env::split_paths(path)
        .map(|dir| dir.join(name))
        .find(|file| is_executable(file))
}

fn is_executable(file: &Path) -> bool {
    file.metadata()
        .is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(options: &[(&str, &str)]) -> Plan {
        let mut plan = Plan::new("etcd", Environment::Local);
        plan.options = options.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        plan
    }

    #[test]
    fn options_are_parsed_or_refused_by_name() {
        let good = plan(&[("ttl", "5s"), ("pre-vote", "off"), ("mode", "b"), ("work", "0s")]);
        let second = Nanos::secs(1);
        assert_eq!(parse_positive_duration(&good, "ttl", second), Ok(Nanos::secs(5)));
        assert_eq!(parse_positive_duration(&good, "other", second), Ok(second));
        assert_eq!(crate::client_system::parse_work_duration(&good), Ok(Nanos::ZERO));
        assert_eq!(parse_bool(&good, "pre-vote", true), Ok(false));
        assert_eq!(parse_bool(&good, "other", true), Ok(true));
        assert_eq!(parse_choice(&good, "mode", &[("a", 1), ("b", 2)]), Ok(2));
        assert_eq!(parse_choice(&good, "other", &[("a", 1), ("b", 2)]), Ok(1));
        let bad = plan(&[("ttl", "soon"), ("zero", "0s"), ("pre-vote", "maybe")]);
        assert!(
            parse_positive_duration(&bad, "ttl", second)
                .unwrap_err()
                .contains("ttl = 'soon'")
        );
        assert!(parse_positive_duration(&bad, "zero", second).is_err());
        assert!(parse_bool(&bad, "pre-vote", true).unwrap_err().contains("'maybe'"));
        let error = parse_choice(&bad, "ttl", &[("a", 1), ("b", 2)]).unwrap_err();
        assert_eq!(error, "invalid option ttl = 'soon': expected a or b");
        let error = check_option_names(&bad, &[("ttl", "")]).unwrap_err();
        assert_eq!(error, "unknown option 'pre-vote' for etcd: expected one of ttl");
    }

    #[test]
    fn only_executable_files_are_programs() {
        let dir = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| dir.path().join(name));
        for folder in [&a, &b] {
            std::fs::create_dir(folder).unwrap();
            std::fs::write(folder.join("tool"), "").unwrap();
        }
        let path = std::env::join_paths([&a, &b]).unwrap();
        assert_eq!(in_path("tool", &path), None);
        std::fs::set_permissions(b.join("tool"), std::fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(in_path("tool", &path), Some(b.join("tool")));
    }
}
