//! The system `patroni`: the primary of a PostgreSQL cluster that Patroni manages with etcd.
//!
//! Each host runs etcd, Patroni and PostgreSQL. The Patroni that holds the leader key promotes its PostgreSQL. If it
//! cannot renew the key, it stops PostgreSQL. If only Patroni is killed or paused (`process:patroni@leader`), nothing
//! stops PostgreSQL, because the hosts have no watchdog.
//!
//! A host leads while its PostgreSQL is not in recovery, even without the leader key. One query returns this state
//! and the timeline (the epoch). With `belief = patroni`, the REST API must also confirm the leader key.
mod observer;
mod postgres;

use crate::etcd::server as etcd;
use observer::Member;
use postgres::Postgres;
use serde_json::json;
use splitbrain_core::environment::Isolation;
use splitbrain_core::{
    ClusterLayout, Environment, FaultKind, Guarantee, Holds, Name, Nanos, Plan, ProcessSpec, Promise,
};
use splitbrain_frame::observed::ObservedSystem;
use splitbrain_frame::processes::{installed_process, path_text, with_file};
use splitbrain_frame::promises::{promise, recovery, restart};
use splitbrain_frame::{Helper, Manifest, Ports, RequiredProgram, options, rows, status_observer};
use std::path::Path;

const PATRONI: RequiredProgram = RequiredProgram::debian("patroni", "patroni", "patroni-bin");
const POSTGRES: RequiredProgram =
    RequiredProgram::debian("postgresql-15", "/usr/lib/postgresql/15/bin/postgres", "postgres-bin");
/// Names and lowest values of the timers in seconds. These values are also the defaults.
const TIMERS: [(&str, u64); 3] = [("ttl", 20), ("loop-wait", 1), ("retry-timeout", 3)];
const KEY_OBSERVER: Helper = Helper {
    kind: "patroni-key-observer",
    run: status_observer::run_with_rows::<Member<true>, Postgres>,
};

pub(crate) struct Patroni;

impl ObservedSystem for Patroni {
    const MANIFEST: Manifest = Manifest {
        name: "patroni",
        description: "the primary of a PostgreSQL cluster that Patroni manages with etcd, observed at every host",
        token_source: "none: clients write without the timeline",
        marked_lines: &["promot", "emoting", "demoted", "session lock", "new timeline"],
        belief_source: "each PostgreSQL server: it leads while it is not in recovery; the epoch is its timeline",
        required_programs: &[PATRONI, POSTGRES, etcd::NEEDS[0]],
        ports: Ports {
            peer: &[2379, 2380, 5432, 8008],
            client: &[],
        },
        operations: rows::OPERATIONS,
        options: &[
            ("ttl", "time to live of the leader key (default and minimum: 20s)"),
            (
                "loop-wait",
                "time between two cycles of Patroni (default and minimum: 1s)",
            ),
            (
                "retry-timeout",
                "etcd outage after which a leader steps down (default and minimum: 3s)",
            ),
            (
                "synchronous-mode",
                "whether each commit waits for a replica (default: false)",
            ),
            (
                "belief",
                "postgresql (default), or patroni: a primary leads only while GET /leader succeeds",
            ),
            (
                PATRONI.path_option,
                "path of patroni on every host (default: the first 'patroni' on the PATH)",
            ),
            (
                POSTGRES.path_option,
                "path of postgres on every host (default: version 15 of Debian)",
            ),
            etcd::BINARY_OPTION,
        ],
        helpers: &[Patroni::OBSERVER, KEY_OBSERVER],
        ..Manifest::OBSERVED_SYSTEM_DEFAULTS
    };
    const OBSERVER: Helper = Helper {
        kind: "patroni-observer",
        run: status_observer::run_with_rows::<Member<false>, Postgres>,
    };

    fn observer(plan: &Plan) -> Helper {
        observer(plan).expect("the plan was checked before the deployment")
    }

    fn check_plan(plan: &Plan) -> Result<(), String> {
        options::check_installed(plan, &Self::MANIFEST)?;
        if plan.environment != Environment::Local || plan.hosts.isolation == Isolation::Off {
            return Err("patroni needs --env local with isolation, because PostgreSQL refuses root".into());
        }
        timers(plan)?;
        observer(plan)?;
        options::switch(plan, "synchronous-mode", false)?;
        Self::MANIFEST
            .required_programs
            .iter()
            .try_for_each(|program| options::program(plan, program).map(drop))
    }

    fn promises(plan: &Plan) -> Vec<Promise> {
        use Holds::{Always, Never, Unless};
        let ttl = Nanos::secs(timers(plan).map_or(TIMERS[0].1, |[ttl, ..]| ttl));
        let cite = |guarantee, holds, text| promise(guarantee, holds, &format!("{text} (Patroni documentation)"));
        let durability = match options::switch(plan, "synchronous-mode", false) {
            Ok(true) => (
                Unless(vec![FaultKind::Disk]),
                "in synchronous mode, only a replica with all commits is promoted",
            ),
            _ => (
                Never,
                "in asynchronous mode, a failover may lose committed transactions",
            ),
        };
        let watchdog = "without a watchdog, a crashed, paused or slow Patroni does not stop its primary";
        let failover = "time for two expiries of the leader key, a crash recovery and pg_rewind (no documented bound)";
        let stopped = Unless(vec![FaultKind::Kill, FaultKind::Pause, FaultKind::Clock]);
        vec![
            promise(
                Guarantee::LeaderPerEpoch,
                Never,
                "replicas without a shared WAL archive can choose the same timeline",
            ),
            promise(
                Guarantee::EpochsInRealTime,
                Never,
                "an old primary keeps its timeline until it is rewound",
            ),
            cite(Guarantee::Exclusion, Never, watchdog),
            Promise {
                time_bound: Some(ttl),
                ..cite(
                    Guarantee::StepDown,
                    stopped,
                    "a leader that cannot renew its key within retry_timeout demotes itself",
                )
            },
            cite(Guarantee::DurableWrites, durability.0, durability.1),
            cite(
                Guarantee::FinalAgreement,
                Always,
                "all replicas follow the holder of the leader key",
            ),
            Promise::for_progress(
                Never,
                ttl + Nanos::secs(10),
                ttl,
                "a replica with a large lag is not promoted",
            ),
            Promise::for_stability(),
            restart(),
            recovery(ttl * 2 + Nanos::secs(60), failover),
        ]
    }

    fn server_processes(plan: &Plan, site: &ClusterLayout, servers: &[Name], host: Name) -> Vec<ProcessSpec> {
        let (ip, dir) = (site.host_locations[&host].ip, &site.host_locations[&host].dir);
        let [ttl, loop_wait, retry_timeout] = timers(plan).expect("the plan was checked before the deployment");
        let etcd_hosts: Vec<String> = servers
            .iter()
            .map(|name| format!("{}:2379", site.host_locations[name].ip))
            .collect();
        let config = json!({
            "scope": "splitbrain",
            "name": host,
            "restapi": {"listen": format!("{ip}:8008"), "connect_address": format!("{ip}:8008")},
            "etcd3": {"hosts": etcd_hosts},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {
                    "ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout,
                    "synchronous_mode": options::switch(plan, "synchronous-mode", false) == Ok(true),
                    "postgresql": {"use_pg_rewind": true, "parameters": {"wal_keep_size": "128MB"}},
                },
                "initdb": ["data-checksums", "no-sync", {"locale": "C"}, {"wal-segsize": "1"}],
            },
            "postgresql": {
                "listen": format!("{ip}:5432"),
                "connect_address": format!("{ip}:5432"),
                "data_dir": dir.join("postgresql"),
                "bin_dir": Path::new(&options::command(plan, &POSTGRES)).parent(),
                "pg_hba": ["host all all all trust", "host replication all all trust"],
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "parameters": {"unix_socket_directories": "", "shared_buffers": "16MB"},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "remove_data_directory_on_rewind_failure": true,
            },
        });
        // JSON is valid YAML.
        let file = dir.join("patroni.yml");
        let argv = with_file(
            &file,
            &[config.to_string()],
            vec![options::command(plan, &PATRONI), path_text(&file)],
        );
        vec![
            etcd::process(plan, site, servers, host),
            installed_process(host, "patroni", argv),
        ]
    }
}

fn observer(plan: &Plan) -> Result<Helper, String> {
    options::choice(
        plan,
        "belief",
        &[("postgresql", Patroni::OBSERVER), ("patroni", KEY_OBSERVER)],
    )
}

/// Returns the values of [`TIMERS`] in seconds.
fn timers(plan: &Plan) -> Result<[u64; 3], String> {
    let seconds = |(name, min)| match options::milliseconds(plan, (name, Nanos::secs(min)))? {
        time if time % 1000 == 0 && time / 1000 >= min => Ok(time / 1000),
        _ => Err(format!("option {name} must be whole seconds, and at least {min}s")),
    };
    match [seconds(TIMERS[0])?, seconds(TIMERS[1])?, seconds(TIMERS[2])?] {
        [ttl, wait, retry] if ttl < wait + 2 * retry => {
            Err("option ttl must be at least loop-wait + 2 * retry-timeout".into())
        }
        timers => Ok(timers),
    }
}
