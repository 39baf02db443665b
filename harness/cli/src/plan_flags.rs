//! Creates the [`Plan`] of a run from a plan file and flags.
//!
//! Flags override the plan file, and the plan file overrides the defaults.
use crate::args::{FaultChoice, HealArgs, RunArgs};
use crate::exit::Failure;
use splitbrain_core::fault::FaultKind;
use splitbrain_core::plan::{Faults, Storage};
use splitbrain_core::{Environment, Plan};
use splitbrain_experiment::plan_file::{
    MISSING_KINDS, read_with, read_without_kinds, scale_default_times, scale_times_to_definition,
};
use splitbrain_experiment::{Harness, backends};
use splitbrain_protocols::registry::DEFAULT_PROTOCOL;
use splitbrain_systems::custom::SYSTEM_NAME as CUSTOM;

/// Creates a plan from the arguments of `splitbrain run`. The harness completes and checks the plan.
pub fn plan_from_args(args: &RunArgs) -> Result<Plan, Failure> {
    let plan = read_and_apply(args, args.faults.is_none())?;
    let has_settings = args.every.or(args.lasting).is_some() || args.shapes.is_some() || args.targets.is_some();
    match has_settings && args.faults.is_none() && plan.faults.kinds.is_empty() {
        true => Err(Failure::usage_error(MISSING_KINDS)),
        false => Ok(plan),
    }
}

/// Like [`plan_from_args`], for a command that ignores the faults of the plan.
pub fn plan_with_optional_faults(args: &RunArgs) -> Result<Plan, Failure> {
    read_and_apply(args, false)
}

fn read_and_apply(args: &RunArgs, needs_kinds: bool) -> Result<Plan, Failure> {
    let mut plan = match &args.plan {
        Some(path) => read_with(path, needs_kinds, args.failure_timeout)?,
        None => Plan {
            name: String::new(),
            faults: Faults {
                kinds: vec![FaultKind::Partition, FaultKind::Kill, FaultKind::Pause],
                ..Faults::default()
            },
            ..Plan::new(DEFAULT_PROTOCOL.name(), Environment::Local)
        },
    };
    if args.plan.is_none() {
        plan.deploy.failure_timeout = args.failure_timeout;
        // The flags override these defaults.
        scale_default_times(&mut plan, |_| false);
    }
    apply(&mut plan, args)?;
    if args.plan.is_none() {
        let flags = [
            ("every", args.every),
            ("lasting", args.lasting),
            ("time-limit", args.time_limit),
        ];
        scale_times_to_definition(&mut plan, |key| {
            flags.iter().any(|flag| flag.0 == key && flag.1.is_some())
        });
    }
    if args.failure_timeout.is_some() && plan.definition.is_some() {
        return Err(Failure::usage_error(
            "the definition in the plan sets the failure timeout: remove --failure-timeout, and set its options",
        ));
    }
    args.hosts.apply_to_plan(&mut plan).map_err(Failure::usage_error)?;
    if args.fetch {
        crate::programs::install_missing(&plan)?;
    }
    Ok(plan)
}

/// Like [`plan_from_args`], with the defaults of `splitbrain search`: a protocol runs in the simulator, and the search
/// selects the kinds of fault.
pub fn plan_for_search(args: &RunArgs, harness: &Harness) -> Result<Plan, Failure> {
    let mut plan = read_and_apply(args, false)?;
    if args.plan.is_none() && args.env.is_none() && harness.registry.protocol(&plan.system).is_some() {
        plan.environment = Environment::Sim;
    }
    if args.plan.is_none() && args.faults.is_none() {
        plan.faults.kinds.clear();
    }
    Ok(plan)
}

/// Creates the plan for the command `heal`. Returns `None` if the arguments select no environment. In that case, `heal`
/// cleans up only the local machine.
pub fn plan_from_heal_args(args: &HealArgs) -> Result<Option<Plan>, Failure> {
    let mut plan = match (&args.plan, args.env) {
        (Some(path), _) => read_without_kinds(path)?,
        (None, Some(env)) => Plan::new(DEFAULT_PROTOCOL.name(), env),
        (None, None) if args.hosts.has_flag("hosts") => Plan::new(DEFAULT_PROTOCOL.name(), Environment::Ssh),
        (None, None) => return Ok(None),
    };
    plan.environment = args.env.unwrap_or(plan.environment);
    args.hosts.apply_to_plan(&mut plan).map_err(Failure::usage_error)?;
    backends::check_host_settings(&plan).map_err(Failure::usage_error)?;
    Ok(Some(plan))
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
    plan.check_standbys = args.check_standbys.or(plan.check_standbys);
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
        if given[..at]
            .iter()
            .any(|(earlier, _)| earlier.trim().eq_ignore_ascii_case(key.trim()))
        {
            return Err(Failure::usage_error(format!("option '{key}' is given twice")));
        }
        plan.options
            .insert(key.trim().to_ascii_lowercase(), value.trim().to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Args, Command};
    use clap::Parser;
    use splitbrain_experiment::plan_file::{complete, parse, replay_command, to_toml};
    use std::path::Path;

    fn from_line(line: &str) -> Plan {
        let Command::Run { flags: args, .. } = Args::parse_from(line.split_whitespace()).command else {
            panic!("not a run")
        };
        complete(plan_from_args(&args).unwrap()).unwrap()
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
    fn the_failure_timeout_scales_only_the_times_that_are_not_given() {
        let seconds = |plan: &Plan| [plan.faults.every, plan.faults.lasting, plan.time_limit].map(|t| t.as_secs_f64());
        let check = |flags: &str, expected: [f64; 3]| {
            let plan = from_line(&format!("splitbrain run --candidate ./mine {flags}"));
            assert_eq!(seconds(&plan), expected, "{flags}");
            assert_eq!(parse(&to_toml(&plan)).unwrap(), plan);
        };
        check("--failure-timeout 10s", [40.0, 30.0, 200.0]);
        check("--failure-timeout 10s --lasting 3s --time-limit 30s", [40.0, 3.0, 30.0]);
        check("--failure-timeout 200ms", [4.0, 3.0, 30.0]);
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("plan.toml");
        let text = "[faults]\nkinds = ['kill']\nevery = '4s'\n[deploy]\nfailure-timeout = '10s'";
        std::fs::write(&file, text).unwrap();
        check(&file.display().to_string(), [4.0, 30.0, 200.0]);
        check(&format!("{} --failure-timeout 2s", file.display()), [4.0, 6.0, 40.0]);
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
}
