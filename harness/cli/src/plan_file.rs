//! Creates the [`Plan`] of a run from a plan file and flags.
//!
//! Flags override the plan file, and the plan file overrides the defaults.
use crate::args::{FaultChoice, HealArgs, RunArgs};
use crate::exit::Failure;
use crate::{backends, plan_keys, uploads};
use splitbrain_core::deploy::{Deploy, DeployedProgram};
use splitbrain_core::fault::FaultKind;
use splitbrain_core::plan::{Faults, Storage};
use splitbrain_core::secrets;
use splitbrain_core::{Environment, Nanos, Plan};
use splitbrain_protocols::registry::DEFAULT_PROTOCOL;
use std::io::Read;
use std::path::Path;

/// Name of the system that runs a user-supplied program (`--system candidate`). Only this system uses the section
/// `[deploy]`.
const CUSTOM: &str = splitbrain_systems::custom::SYSTEM_NAME;
const MAX_PLAN_BYTES: u64 = 1 << 20;

/// Flags of the command `run`. Each entry contains the name of a flag and the plan key that the flag sets.
/// [`replay_command`] uses the flags in this order.
const FLAGS: [(&str, &str); 17] = [
    ("--system", "system"),
    ("--env", "environment"),
    ("--candidate", "deploy.candidate.command"),
    ("--servers", "deploy.servers"),
    ("--nodes", "nodes"),
    ("--candidates", "candidates"),
    ("--faults", "faults.kinds"),
    ("--every", "faults.every"),
    ("--lasting", "faults.lasting"),
    ("--shapes", "faults.shapes"),
    ("--targets", "faults.targets"),
    ("--time-limit", "time-limit"),
    ("--workload", "workload"),
    ("--storage", "storage"),
    ("--stonith", "stonith"),
    ("--mutant", "mutant"),
    ("--upgrade-to", "upgrade-to"),
];

/// Creates a plan from the arguments of `splitbrain run`.
pub fn plan_from_args(args: &RunArgs) -> Result<Plan, Failure> {
    let mut plan = match &args.plan {
        Some(path) => read(path)?,
        None => Plan {
            name: String::new(),
            faults: Faults {
                kinds: vec![FaultKind::Partition, FaultKind::Kill, FaultKind::Pause],
                ..Faults::default()
            },
            ..Plan::new(DEFAULT_PROTOCOL.name(), Environment::Local)
        },
    };
    apply(&mut plan, args)?;
    args.hosts.apply_to_plan(&mut plan).map_err(Failure::usage_error)?;
    complete(plan)
}

/// Reads and checks a plan file.
pub fn plan_from_file(path: &Path) -> Result<Plan, Failure> {
    complete(read(path)?)
}

/// Validates a plan, and gives it a default name if it has none. Secrets that were redacted from the plan are read from
/// environment variables.
fn complete(mut plan: Plan) -> Result<Plan, Failure> {
    resolve_program_paths(&mut plan, Path::new("."));
    plan.script.iter_mut().for_each(|fault| fault.injected = None);
    if plan.name.is_empty() {
        plan.name.clone_from(&plan.system);
    }
    validate_plan(&plan).map_err(Failure::usage_error)?;
    for (name, value) in secrets::plan_secrets_mut(&mut plan).filter(|(_, value)| *value == secrets::SECRET_PLACEHOLDER)
    {
        let missing = |_| format!("the plan does not contain the secret {name}: set the environment variable {name}");
        *value = std::env::var(name).map_err(missing).map_err(Failure::usage_error)?;
    }
    Ok(plan)
}

/// Creates the plan for the command `heal`. Returns `None` if the arguments select no environment. In that case, `heal`
/// cleans up only the local machine.
pub fn plan_from_heal_args(args: &HealArgs) -> Result<Option<Plan>, Failure> {
    let mut plan = match (&args.plan, args.env) {
        (Some(path), _) => read(path)?,
        (None, Some(env)) => Plan::new(DEFAULT_PROTOCOL.name(), env),
        (None, None) if args.hosts.has_flag("hosts") => Plan::new(DEFAULT_PROTOCOL.name(), Environment::Ssh),
        (None, None) => return Ok(None),
    };
    plan.environment = args.env.unwrap_or(plan.environment);
    args.hosts.apply_to_plan(&mut plan).map_err(Failure::usage_error)?;
    backends::check_host_settings(&plan).map_err(Failure::usage_error)?;
    Ok(Some(plan))
}

/// Parses a plan. The error message contains the line number and the column number of the error.
pub fn parse(text: &str) -> Result<Plan, String> {
    toml::from_str(text).map_err(|e| e.to_string().trim_end().to_string())
}

/// Formats the plan as TOML.
pub fn to_toml(plan: &Plan) -> String {
    toml::to_string(plan).expect("serialization to TOML cannot fail")
}

/// Returns the command that repeats a run. If some settings of the plan have no flags, the command refers to the file
/// `plan.toml` in the run's folder.
pub fn replay_command(plan: &Plan, seed: u64, run: Option<&Path>) -> String {
    let mut words = vec!["splitbrain run".to_string()];
    if !fits_in_flags(plan) {
        let file = run.map_or("plan.toml".into(), |run| run.join("plan.toml"));
        words.push(shell_quote(&file.display().to_string()));
        words.push(format!("--seed {seed}"));
        return words.join(" ");
    }
    for (flag, key) in FLAGS {
        let value = plan_keys::get(plan, key).map(|value| plan_keys::value_to_text(&value));
        let value = match flag {
            // `splitbrain run` injects faults by default, so a plan without faults needs `--faults none`.
            "--faults" => Some(value.unwrap_or_else(|| "none".to_string())),
            "--time-limit" => Some(splitbrain_core::time::format_exact(plan.time_limit).replace(' ', "")),
            _ => value,
        };
        words.extend(value.map(|value| format!("{flag} {}", shell_quote(&value))));
    }
    if plan.rate != Plan::new(&plan.system, plan.environment).rate {
        words.push(format!("--rate {}", plan.rate));
    }
    for (flag, value) in backends::flags_for_plan(plan) {
        let value = value
            .map(|value| format!(" {}", shell_quote(&value)))
            .unwrap_or_default();
        words.push(format!("--{flag}{value}"));
    }
    for (key, value) in &plan.options {
        words.push(format!("-o {}", shell_quote(&format!("{key}={value}"))));
    }
    if plan.name != plan.system {
        words.push(format!("--name {}", shell_quote(&plan.name)));
    }
    words.push(format!("--seed {seed}"));
    words.join(" ")
}

/// Quotes a word for a shell if necessary.
pub fn shell_quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_=./:,+@".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_string()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

fn read(path: &Path) -> Result<Plan, Failure> {
    let text = std::fs::File::open(path)
        .and_then(|file| std::io::read_to_string(file.take(MAX_PLAN_BYTES + 1)))
        .map_err(|e| Failure::usage_error(format!("failed to read the plan {file}: {e}", file = path.display())))?;
    if text.len() as u64 > MAX_PLAN_BYTES {
        return Err(Failure::usage_error(format!(
            "invalid plan {}: the file is larger than 1 MB",
            path.display()
        )));
    }
    let mut plan =
        parse(&text).map_err(|e| Failure::usage_error(format!("invalid plan {file}:\n{e}", file = path.display())))?;
    if let Some(folder) = path.parent() {
        uploads::resolve_paths(&mut plan.deploy, folder);
        resolve_program_paths(&mut plan, folder);
    }
    Ok(plan)
}

/// Makes the program paths in `plan` absolute, because each process has its own working directory. This applies to
/// `upgrade-to` and to the options `*-bin` and `*-classpath`. Relative paths are resolved against `folder`. A bare name
/// such as `etcd` stays unchanged if `folder` has no such file. The hosts then look for the program in their `PATH`.
fn resolve_program_paths(plan: &mut Plan, folder: &Path) {
    // Older plans use this name.
    if let Some(path) = plan.options.remove("nats-server-bin") {
        plan.options.insert("nats-bin".to_string(), path);
    }
    let resolve = |path: &str| match std::path::absolute(folder.join(path)) {
        Ok(absolute) if path.contains('/') || absolute.is_file() => absolute.display().to_string(),
        _ => path.to_string(),
    };
    let is_path = |key: &str| key.ends_with("-bin") || key.ends_with("-classpath");
    let options = plan.options.iter_mut().filter(|(key, _)| is_path(key));
    for value in options.map(|(_, value)| value).chain(&mut plan.upgrade_to) {
        *value = value.split(':').map(resolve).collect::<Vec<_>>().join(":");
    }
}

fn apply(plan: &mut Plan, args: &RunArgs) -> Result<(), Failure> {
    fn set<T: Clone>(to: &mut T, from: &Option<T>) {
        if let Some(value) = from {
            to.clone_from(value);
        }
    }
    if let Some(command) = &args.candidate {
        plan.system = CUSTOM.to_string();
        plan.deploy.candidate.command.clone_from(command);
    }
    if !args.files.is_empty() {
        plan.deploy.candidate.files.clone_from(&args.files);
    }
    plan.deploy.server_system = args.servers.clone().or(plan.deploy.server_system.take());
    set(&mut plan.system, &args.system);
    set(&mut plan.environment, &args.env);
    set(&mut plan.nodes, &args.nodes);
    set(&mut plan.candidates, &args.candidates);
    set(&mut plan.time_limit, &args.time_limit);
    set(&mut plan.workload, &args.workload);
    set(&mut plan.storage, &args.storage);
    set(&mut plan.rate, &args.rate);
    set(&mut plan.faults.every, &args.every);
    set(&mut plan.faults.lasting, &args.lasting);
    set(&mut plan.faults.shapes, &args.shapes);
    set(&mut plan.faults.targets, &args.targets);
    if args.unfenced {
        plan.storage = Storage::Unfenced;
    }
    set(&mut plan.name, &args.name);
    plan.stonith = args.stonith.or(plan.stonith);
    plan.upgrade_to = args.upgrade_to.clone().or(plan.upgrade_to.take());
    plan.seed = args.seed.or(plan.seed);
    plan.mutant = args.mutant.clone().or(plan.mutant.take());
    if let Some(choices) = &args.faults {
        if choices.contains(&FaultChoice::None) && choices.len() > 1 {
            return Err(Failure::usage_error(
                "--faults none cannot be combined with other faults: remove one of them",
            ));
        }
        let kind = |choice: &FaultChoice| match choice {
            FaultChoice::Kind(kind) => Some(*kind),
            FaultChoice::None => None,
        };
        plan.faults.kinds = choices.iter().filter_map(kind).collect();
    }
    apply_options(plan, args)
}

/// Sets the options of the system from the flags `--ttl`, `--etcd-bin` and `-o KEY=VALUE`.
fn apply_options(plan: &mut Plan, args: &RunArgs) -> Result<(), Failure> {
    let named = [("ttl", &args.ttl), ("etcd-bin", &args.etcd_bin)];
    let mut given: Vec<(&str, &str)> = Vec::new();
    given.extend(named.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?))));
    for option in &args.options {
        let pair = option.split_once('=');
        given.push(
            pair.ok_or_else(|| Failure::usage_error(format!("invalid option '-o {option}': expected KEY=VALUE")))?,
        );
    }
    for (at, (key, value)) in given.iter().enumerate() {
        if given[..at].iter().any(|(earlier, _)| earlier == key) {
            return Err(Failure::usage_error(format!("option '{key}' is given twice")));
        }
        plan.options.insert(key.to_string(), value.to_string());
    }
    Ok(())
}

/// Checks the parts of the plan that do not depend on the system.
pub fn validate_plan(plan: &Plan) -> Result<(), String> {
    let only_servers = Deploy {
        server_system: plan.deploy.server_system.clone(),
        ..Deploy::default()
    };
    if plan.system != CUSTOM && plan.deploy != only_servers {
        return Err(format!(
            "--candidate, --file and [deploy] need the system {CUSTOM}, but the system is {system}: remove \
             --system",
            system = plan.system
        ));
    }
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if plan.name.len() > 40 || !plan.name.starts_with(char::is_lowercase) || !plan.name.chars().all(is_allowed) {
        return Err(format!(
            "invalid name '{name}': expected 1 to 40 of a-z, 0-9 and '-', starting with a letter",
            name = plan.name
        ));
    }
    if !(plan.rate.is_finite() && plan.rate > 0.0 && plan.rate <= 10_000.0) {
        return Err(format!(
            "invalid rate {rate:?}: expected more than 0 and at most 10000",
            rate = plan.rate
        ));
    }
    let limit = if plan.environment == Environment::Sim {
        1000
    } else {
        100
    };
    if plan.nodes > limit || plan.candidates > limit {
        return Err(
            "too many hosts: at most 100 nodes and 100 candidates are supported, or 1000 with --env sim".to_string(),
        );
    }
    if !(Nanos::secs(1)..=Nanos::secs(86_400)).contains(&plan.time_limit) {
        return Err(format!(
            "invalid time limit {time_limit}: expected 1s to 1d",
            time_limit = plan.time_limit
        ));
    }
    let too_short = |t: Nanos| t < Nanos::millis(1);
    let scripted = plan.script.iter().any(|fault| too_short(fault.lasting));
    if too_short(plan.faults.every) || too_short(plan.faults.lasting) || scripted {
        return Err("invalid fault schedule: faults.every and each lasting must be at least 1ms".to_string());
    }
    backends::check_host_settings(plan)
}

/// Returns whether all settings of the plan have command-line flags. For example, the script of a plan has no flag.
fn fits_in_flags(plan: &Plan) -> bool {
    let deploy = Deploy {
        server_system: plan.deploy.server_system.clone(),
        candidate: DeployedProgram {
            command: plan.deploy.candidate.command.clone(),
            ..DeployedProgram::default()
        },
        ..Deploy::default()
    };
    plan.script.is_empty() && plan.deploy == deploy && plan.docker.mounts.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Args, Command};
    use clap::Parser;

    fn from_line(line: &str) -> Plan {
        let Command::Run { flags: args, .. } = Args::parse_from(line.split_whitespace()).command else {
            panic!("not a run")
        };
        plan_from_args(&args).unwrap()
    }

    fn check_replay(line: &str) {
        let mut first = from_line(line);
        let again = replay_command(&first, 7, None);
        first.seed = Some(7);
        // The values contain no spaces, so the quotes can be removed.
        assert_eq!(from_line(&again.replace('\'', "")), first, "{again}");
    }

    #[test]
    fn replay_command_gives_the_same_plan() {
        check_replay("splitbrain run");
        check_replay("splitbrain run --system etcd --upgrade-to /opt/etcd");
        check_replay("splitbrain run --workload jobs --storage guarded");
        check_replay("splitbrain run --name nightly --system etcd-election --faults none --ttl 3s --time-limit 1m");
        check_replay(
            "splitbrain run --env sim --nodes 3 --faults pause,kill --shapes bridge --targets leader,host:n1 \
             --every 500ms --lasting 90ms --unfenced --rate 3.5 --mutant forget-vote -o heartbeat=20ms",
        );
    }

    #[test]
    fn replay_command_names_the_program() {
        check_replay("splitbrain run --candidate ./mine");
        check_replay("splitbrain run --candidate ./mine --servers etcd --nodes 1 --workload lock -o recovery=20s");
        let with_file = from_line("splitbrain run --candidate ./mine --file mine");
        assert_eq!(
            replay_command(&with_file, 7, Some(Path::new("/s/candidate/1"))),
            "splitbrain run /s/candidate/1/plan.toml --seed 7"
        );
    }

    #[test]
    fn replay_command_names_the_hosts() {
        check_replay("splitbrain run --env docker --base-image base:1 --mount /opt/etcd --mount /b:/c --clock process");
        check_replay(
            "splitbrain run --env ssh --hosts root@10.0.0.1,a@[fd00::2]:2222 --identity ~/.ssh/id --known-hosts k \
             --accept-new-host-keys --jump me@bastion --network 10.0.0.0/24 --dead-man 20s",
        );
        check_replay("splitbrain run --env vagrant --vagrant-dir boxes --clock host --faults clock,disk");
    }

    #[test]
    fn scripted_run_is_repeated_from_its_plan_file() {
        let mut plan = from_line("splitbrain run --env sim");
        let script = "at = \"1s\"\nlasting = \"1s\"\nfault = \"kill\"\n";
        plan.script.push(toml::from_str(script).unwrap());
        assert_eq!(
            replay_command(&plan, 7, Some(Path::new("/s/raft/1"))),
            "splitbrain run /s/raft/1/plan.toml --seed 7"
        );
    }

    #[test]
    fn plan_survives_a_round_trip_through_toml() {
        let plan = from_line("splitbrain run --env sim --targets leader --seed 3");
        assert_eq!(parse(&to_toml(&plan)).unwrap(), plan);
    }

    #[test]
    fn invalid_plan_is_reported_with_line_and_column() {
        let error = parse("system = \"raft\"\nenvironment = \"sim\"\nnods = 3\n").unwrap_err();
        assert!(error.contains("line 3, column 1") && error.contains("nods"), "{error}");
        let error = parse("system = \"raft\"\nenvironment = \"sim\"\ntime-limit = \"soon\"\n").unwrap_err();
        assert!(error.contains("line 3") && error.contains("soon"), "{error}");
    }
}
