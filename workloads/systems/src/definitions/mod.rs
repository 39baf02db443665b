//! Observes programs that do not implement the candidate protocol.
//!
//! - [`signal`] reads leadership from a log line, a status page or a Kubernetes Lease. It does no input or output.
//! - [`effects`] reads the rows that list who wrote to a resource. It does no input or output either.
//! - [`observer`] is the process that runs beside the program. It sends the events that a candidate would send.
//! - [`SHIPPED`] contains the definitions of the folder `systems`.
//!
//! ```
//! use splitbrain_core::Epoch;
//! use splitbrain_core::deploy::Observe;
//! use crate::definitions::signal::LinePatterns;
//!
//! let elected = Some(r"became leader in term (?P<epoch>\d+)".to_string());
//! let patterns = LinePatterns::new(&Observe { elected, ..Observe::default() })?;
//! assert_eq!(patterns.read("12:00 became leader in term 7").elected, Some(Epoch(7)));
//! # Ok::<(), String>(())
//! ```

pub mod effects;
pub mod hosts;
pub mod observer;
pub mod probe;
pub mod signal;

/// Texts of the definitions that the binary contains, in the order of `splitbrain list systems`.
pub const SHIPPED: &[&str] = &[
    include_str!("../../definitions/ovsdb.toml"),
    include_str!("../../definitions/nats.toml"),
    include_str!("../../definitions/redis-sentinel.toml"),
    include_str!("../../definitions/redis-cluster.toml"),
    include_str!("../../definitions/consul.toml"),
    include_str!("../../definitions/kafka.toml"),
    include_str!("../../definitions/opensearch.toml"),
    include_str!("../../definitions/elasticsearch.toml"),
    include_str!("../../definitions/patroni.toml"),
    include_str!("../../definitions/keepalived.toml"),
    include_str!("../../definitions/pacemaker.toml"),
    include_str!("../../definitions/mongodb.toml"),
    include_str!("../../definitions/controller-runtime.toml"),
    include_str!("../../definitions/postgres-advisory.toml"),
    include_str!("../../definitions/redsync.toml"),
    include_str!("../../definitions/redsync-goredis.toml"),
    include_str!("../../definitions/gocron.toml"),
    include_str!("../../definitions/river.toml"),
    include_str!("../../definitions/river-hook.toml"),
    include_str!("../../definitions/redisson-lock.toml"),
    include_str!("../../definitions/spring-leader.toml"),
    include_str!("../../definitions/redisson.toml"),
    include_str!("../../definitions/shedlock.toml"),
    include_str!("../../definitions/rabbitmq.toml"),
    include_str!("../../definitions/kafka-partitions.toml"),
    include_str!("../../definitions/nats-streams.toml"),
    include_str!("../../definitions/quartz.toml"),
    include_str!("../../definitions/redbeat.toml"),
    include_str!("../../definitions/aioredlock.toml"),
    include_str!("../../definitions/portalocker.toml"),
    include_str!("../../definitions/tooz.toml"),
    include_str!("../../definitions/kazoo-rwlock.toml"),
];
