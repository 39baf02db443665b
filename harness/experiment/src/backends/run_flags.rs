//! The flags that set a key of the plan in each environment.
use super::flags::Flag;
use super::flags::FlagValueKind::{self, List, Number, SingleValue};
use splitbrain_core::FaultKind;
use splitbrain_core::plan::Written;
use std::fmt::Display;
use std::str::FromStr;

type Setter = fn(&mut Written, &str) -> Result<(), String>;

/// A flag, and the function that parses its value into the keys that the user has written.
pub struct RunFlag {
    /// Name, kind of value and help text.
    pub flag: Flag,
    /// Receives a list with its commas.
    pub set: Setter,
}

const fn flag(
    name: &'static str,
    key: &'static str,
    values: FlagValueKind,
    set: Setter,
    help: &'static str,
) -> RunFlag {
    let flag = Flag {
        name,
        key,
        values,
        help,
    };
    RunFlag { flag, set }
}

/// The command that repeats a run has the flags in this order.
pub static RUN_FLAGS: &[RunFlag] = &[
    flag(
        "system",
        "system",
        SingleValue("SYSTEM"),
        |keys, text| parse(text, &mut keys.system),
        "System to test as NAME or NAME@VERSION, see `list systems`, or the path of a definition such as ./mine.toml \
         [default: raft, or candidate for your program]",
    ),
    flag(
        "env",
        "environment",
        SingleValue("ENV"),
        |keys, text| parse(text, &mut keys.environment),
        "Environment: sim, local, docker, compose, kubernetes, ssh or vagrant, see `list environments` [default: \
         local; compose for a compose project or --attach; sim for a built-in protocol without a plan file, in \
         `search` without a scorecard and in `run` where namespaces are forbidden]",
    ),
    flag(
        "candidate",
        "deploy.candidate.command",
        SingleValue("CMD"),
        set_command,
        "Shell command that starts each candidate; without a table observe, it must implement the candidate protocol",
    ),
    flag(
        "servers",
        "deploy.servers",
        SingleValue("NAME[@VERSION][:COUNT]"),
        |keys, text| parse(text, &mut keys.deploy.server_system),
        "Servers to start for your program or client library: etcd, zookeeper, redis, nats, consul, kubernetes, \
         hazelcast, postgres, redis-sentinel, mariadb or mongodb. Example: etcd@3.6.16:5. Your program can have \
         several kinds, as in redis,postgres. Install a version with --fetch",
    ),
    flag(
        "nodes",
        "nodes",
        Number("NODES"),
        |keys, text| parse_count(text, &mut keys.nodes),
        "Number of servers or members [default: depends on the system]",
    ),
    flag(
        "candidates",
        "candidates",
        Number("CANDIDATES"),
        |keys, text| parse_count(text, &mut keys.candidates),
        "Number of clients that compete for leadership, in systems such as etcd-lock [default: depends on the \
         system]",
    ),
    flag(
        "faults",
        "faults.kinds",
        List("FAULTS"),
        set_kinds,
        "Kinds of faults, comma separated: partition, kill, pause, packet, clock, disk, membership, resign, \
         terminate, connection, dns, cpu, corrupt, point; or none [default of `run` without a plan file: \
         partition,kill,pause]",
    ),
    flag(
        "every",
        "faults.every",
        SingleValue("TIME"),
        |keys, text| parse(text, &mut keys.faults.every),
        "Mean time between random faults [default: 4s, or longer with a failure timeout]",
    ),
    flag(
        "lasting",
        "faults.lasting",
        SingleValue("TIME"),
        |keys, text| parse(text, &mut keys.faults.lasting),
        "Mean duration of random faults [default: 3s, or longer with a failure timeout]",
    ),
    flag(
        "shapes",
        "faults.shapes",
        List("SHAPES"),
        |keys, text| parse_list(text, &mut keys.faults.shapes),
        "Shapes of network partitions, comma separated, for example isolate-one, see `list faults` [default: all that \
         the hosts and targets allow]",
    ),
    flag(
        "targets",
        "faults.targets",
        List("TARGETS"),
        |keys, text| parse_list(text, &mut keys.faults.targets),
        "Hosts that random faults affect, comma separated: one, minority, majority, all, leader, non-leader, standby, \
         standbys, old-leader, voter, raft-leader, follower, server-of-leader, role:ROLE, host:NAME, leader:KEY; kill \
         and pause also accept one process, as process:NAME@HOST or process:NAME@leader [default: depends on the kind \
         of fault]",
    ),
    flag(
        "time-limit",
        "time-limit",
        SingleValue("TIME"),
        |keys, text| parse(text, &mut keys.time_limit),
        "Duration of the faults phase (simulated time in sim); scenarios set their own [default of `run`: 30s, or \
         longer with a failure timeout]",
    ),
    flag(
        "workload",
        "workload",
        SingleValue("WORKLOAD"),
        |keys, text| parse(text, &mut keys.workload),
        "Workload: leadership, sequence, jobs, lock or register, see `list workloads` [default: leadership; `search` \
         can vary it, and `sweep` prefers register]",
    ),
    flag(
        "storage",
        "storage",
        SingleValue("STORAGE"),
        |keys, text| parse(text, &mut keys.storage),
        "Storage that leaders write to: fenced (rejects old tokens), unfenced (accepts all writes) or guarded \
         (leaders write to the tested service itself) [default: fenced]",
    ),
    flag(
        "stonith",
        "stonith",
        SingleValue("DEVICE"),
        |keys, text| parse(text, &mut keys.stonith),
        "Stop the old leader before a new leader may write. DEVICE is reliable (default), failing, late or lying (see \
         `study fencing`)",
    ),
    flag(
        "mutant",
        "mutant",
        SingleValue("MUTANT"),
        |keys, text| parse(text, &mut keys.mutant),
        "Test a protocol with a planted bug, for example forget-vote, ignore-log or stale-leader (raft), see `list \
         system NAME`",
    ),
    flag(
        "upgrade-to",
        "upgrade-to",
        SingleValue("FILE"),
        |keys, text| parse(text, &mut keys.upgrade_to),
        "Upgrade observed servers, such as etcd, to this program or class path in a rolling restart",
    ),
    flag(
        "rate",
        "rate",
        SingleValue("RATE"),
        |keys, text| parse(text, &mut keys.rate),
        "Planned operations per second of each leader, database client or register host [default: 20]",
    ),
    flag(
        "check-standbys",
        "check-standbys",
        SingleValue("BOOL"),
        |keys, text| parse(text, &mut keys.check_standbys),
        "At the end, kill one leader after the other, and name each candidate that does not take over [default: true \
         with the promise `standbys`, and where possible in `run --scenario`, and in `test` and `search` without \
         --faults]",
    ),
    flag(
        "speed",
        "speed",
        SingleValue("N|auto"),
        |keys, text| parse(text, &mut keys.speed),
        "Skip idle time on hosts that the run creates in local, docker and compose. N limits the mean speed, and 1 \
         keeps the real time [default: auto in init, test, search, shrink and bisect, otherwise 1]",
    ),
];

fn parse<T: FromStr<Err: Display>>(text: &str, key: &mut Option<T>) -> Result<(), String> {
    *key = Some(text.parse().map_err(|error: T::Err| error.to_string())?);
    Ok(())
}

fn parse_list<T: FromStr<Err = String>>(text: &str, key: &mut Option<Vec<T>>) -> Result<(), String> {
    *key = Some(text.split(',').map(str::parse).collect::<Result<_, _>>()?);
    Ok(())
}

fn parse_count(text: &str, key: &mut Option<u32>) -> Result<(), String> {
    *key = Some(
        text.parse()
            .ok()
            .filter(|count| *count > 0)
            .ok_or("expected a whole number of at least 1")?,
    );
    Ok(())
}

fn set_command(keys: &mut Written, text: &str) -> Result<(), String> {
    keys.deploy.candidate.command = text.to_string();
    keys.system.get_or_insert(splitbrain_core::deploy::SYSTEM_NAME.into());
    Ok(())
}

fn set_kinds(keys: &mut Written, text: &str) -> Result<(), String> {
    let kind = |name: &str| match name.eq_ignore_ascii_case("none") {
        true => Err("--faults none cannot be combined with other faults: remove one of them".to_string()),
        false => FaultKind::from_str(name)
            .map_err(|why| format!("{why}, or none"))?
            .at_random(),
    };
    keys.faults.kinds = Some(match text.eq_ignore_ascii_case("none") {
        true => Vec::new(),
        false => text.split(',').map(kind).collect::<Result<_, _>>()?,
    });
    Ok(())
}
