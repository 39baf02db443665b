//! Systems that Splitbrain can deploy and check.
//!
//! - [`member`]: systems that run Splitbrain's own implementations of Raft and other protocols;
//! - [`etcd`] and [`zookeeper`]: installed systems whose servers elect a leader, and whose workloads need code;
//! - [`etcd_recipes`], [`zookeeper::recipes`] and [`redis::lock`]: elections among the clients of a service such as
//!   etcd;
//! - [`custom`]: a program of the user, in any programming language;
//! - [`defined`]: systems that a file describes, such as `consul` and `mongodb`, and candidates around libraries;
//! - `services`: the servers that [`custom`] and [`defined`] can use;
//! - [`variations`]: the options that a search varies;
//! - [`versions`]: the version in `--system NAME@VERSION`.
//!
//! The crate `splitbrain-adapter` contains the common code of all systems, and the trait [`System`].
//!
//! This crate may use real clocks, files and sockets, because the processes that it implements never run in the
//! simulator.
// Without the feature, nothing calls the code for the servers of ZooKeeper.
#![cfg_attr(not(feature = "databases"), allow(dead_code))]

mod background;
mod consul;
pub mod custom;
pub mod data_template;
mod declared;
pub mod defined;
pub mod definitions;
pub mod etcd;
pub mod etcd_recipes;
mod hazelcast;
mod kubernetes;
mod mariadb;
pub mod member;
mod mongodb;
mod nats;
mod postgres;
#[cfg(feature = "databases")]
pub mod redis;
mod server_groups;
mod services;
pub mod variations;
pub mod versions;
#[cfg(feature = "databases")]
pub mod zookeeper;
#[cfg(not(feature = "databases"))]
mod zookeeper {
    pub(crate) mod server;
}

pub use defined::user_clients;

use anyhow::{Context, Result};
use member::BuiltinProtocolSystem;
use splitbrain_adapter::service::CoordinationService;
use splitbrain_adapter::{Helper, System};
use splitbrain_core::Plan;
use splitbrain_core::mistyped;
use splitbrain_node::stdio::Stdio;
use splitbrain_protocols::registry::{self, ProtocolKind};

/// Returns all systems. `splitbrain list systems` shows the systems in this order.
pub fn all_systems() -> Vec<Box<dyn System>> {
    let mut all = systems_in_rust();
    // The user's own program stays the last one.
    let at = all.len() - 1;
    all.splice(at..at, defined_systems());
    all
}

/// The first call parses all definitions, which takes longer than the rest of the start of a helper.
fn defined_systems() -> impl Iterator<Item = Box<dyn System>> {
    let libraries = defined::library::SHIPPED.iter().chain(user_clients::systems());
    let defined = libraries.chain(defined::DefinedSystem::shipped());
    defined.map(|system| Box::new(*system) as Box<dyn System>)
}

/// Only these systems have helpers of their own.
fn systems_in_rust() -> Vec<Box<dyn System>> {
    let members = ProtocolKind::ALL
        .iter()
        .map(|kind| Box::new(BuiltinProtocolSystem(*kind)) as Box<dyn System>);
    let others: Vec<Box<dyn System>> = vec![
        Box::new(etcd::EtcdSystem),
        Box::new(etcd_recipes::ElectionRecipe::Election),
        Box::new(etcd_recipes::ElectionRecipe::Lock),
        Box::new(etcd_recipes::ElectionRecipe::Lease),
    ];
    #[cfg(feature = "databases")]
    let others = others.into_iter().chain::<[Box<dyn System>; 5]>([
        Box::new(zookeeper::ZookeeperSystem),
        Box::new(zookeeper::recipes::ZookeeperRecipe::Sequential),
        Box::new(zookeeper::recipes::ZookeeperRecipe::Ephemeral),
        Box::new(redis::lock::RedisLock::Single),
        Box::new(redis::lock::RedisLock::Redlock),
    ]);
    let last: Box<dyn System> = Box::new(custom::CustomSystem);
    members.chain(others).chain([last]).collect()
}

/// Returns the system with this name, or `None` if the name is unknown.
pub fn find_system(name: &str) -> Option<Box<dyn System>> {
    if let Some(kind) = registry::find_protocol(name) {
        return Some(Box::new(BuiltinProtocolSystem(kind)));
    }
    let mut in_rust = systems_in_rust().into_iter();
    let found = in_rust.find(|system| system.manifest().name == name);
    found.or_else(|| defined_systems().find(|system| system.manifest().name == name))
}

/// Runs a helper program, such as an election candidate, in the current process. The helper communicates over standard
/// input and output. `kind` is the name of the helper. The function returns when standard input ends.
///
/// # Errors
/// Returns an error if the helper is unknown, its settings are invalid, or the helper has failed.
pub fn run_helper(kind: &str, settings: &str) -> Result<()> {
    let helper = find_helper(kind)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = runtime.block_on(async { (helper.run)(settings, Stdio::on_pipes()?).await });
    // The process must not wait for blocking tasks.
    runtime.shutdown_background();
    ended.with_context(|| format!("the helper {kind} failed"))
}

/// Looks up a helper process, such as an observer, by its name (`kind`).
///
/// # Errors
/// Returns an error if the helper is unknown. The error lists the valid names.
pub fn find_helper(kind: &str) -> Result<Helper> {
    let systems = systems_in_rust();
    let of_systems = systems.iter().flat_map(|system| system.manifest().helpers);
    let helpers = of_systems.chain([&defined::ocf_resource::HELPER]);
    helpers
        .clone()
        .find(|helper| helper.kind == kind)
        .copied()
        .with_context(|| {
            let kinds: std::collections::BTreeSet<_> = helpers.map(|helper| helper.kind).collect();
            format!("unknown helper '{kind}': {}", mistyped::expected(kind, kinds))
        })
}

/// Returns the system whose servers are `service`, and its plan with the options that `plan` has for the service.
fn system_of(service: &CoordinationService, plan: &Plan) -> (Box<dyn System>, Plan) {
    let mut own = Plan::new(service.name, plan.environment);
    own.options = plan.options.clone();
    own.options
        .retain(|key, _| service.options.iter().any(|(known, _)| known == key));
    (
        find_system(service.name).expect("a system has the name of the service"),
        own,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn systems_and_helpers_have_unique_names() {
        let mut helpers: BTreeMap<&str, usize> = BTreeMap::new();
        for system in all_systems() {
            let manifest = system.manifest();
            assert_eq!(
                find_system(manifest.name).unwrap().manifest().description,
                manifest.description
            );
            for helper in manifest.helpers {
                let run = helper.run as usize;
                assert_eq!(*helpers.entry(helper.kind).or_insert(run), run, "{}", helper.kind);
            }
        }
        assert!(find_system("zookeper").is_none());
    }

    #[test]
    fn an_unknown_helper_is_refused_with_the_known_names() {
        let error = find_helper("etcd").unwrap_err().to_string();
        assert!(error.contains("etcd-observer"), "{error}");
        let stdio = Stdio::from_streams(std::io::empty(), std::io::sink());
        let helper = (find_helper("etcd-observer").unwrap().run)("{}", stdio);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let error = format!("{:#}", runtime.block_on(helper).unwrap_err());
        assert!(error.contains("missing field"), "{error}");
    }
}
