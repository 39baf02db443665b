//! Values of options with which a search on real hosts runs the built-in systems.
//!
//! Most runs get short timers, because a run mostly waits for them. No timeout is below 500 ms, so that a busy machine
//! rarely causes an election. The other values select features that many deployments use. No value weakens a system.

/// Names and values of options that belong together.
pub type Options = &'static [(&'static str, &'static str)];

/// Alternatives from which each run takes one. An empty alternative keeps the defaults.
pub type Choices = &'static [Options];

/// Three of four runs get the given timers.
macro_rules! mostly {
    ($($name:literal = $value:literal),*) => {{
        const SHORT: Options = &[$(($name, $value)),*];
        &[SHORT, SHORT, SHORT, &[]]
    }};
}

const WRITERS: Options = &[("writers", "100")];

const ETCD_CLIENTS: &[&str] = &[
    "etcd-election",
    "etcd-lock",
    "etcd-lease",
    "etcd-election-go",
    "etcd-mutex-go",
    "etcd3-lock-python",
];
const ZOOKEEPER_CLIENTS: &[&str] = &[
    "zk-sequential",
    "zk-ephemeral",
    "curator-latch",
    "curator-selector",
    "kazoo-election",
];
const LEASE_CLIENTS: &[&str] = &["k8s-lease-go", "controller-runtime"];
const REDIS_CLIENTS: &[&str] = &["redis-lock", "redlock", "redis-lock-python", "redlock-python"];

const VARIATIONS: &[(&[&str], Choices)] = &[
    (ETCD_CLIENTS, mostly!("ttl" = "2s")),
    (
        ZOOKEEPER_CLIENTS,
        mostly!("session-timeout" = "1500ms", "tick-time" = "150ms"),
    ),
    (&["zookeeper"], mostly!("tick-time" = "120ms")),
    (REDIS_CLIENTS, mostly!("ttl" = "1500ms")),
    (&["redsync"], mostly!("expiry" = "1500ms")),
    (
        LEASE_CLIENTS,
        mostly!(
            "lease-duration" = "3s",
            "renew-deadline" = "2s",
            "retry-period" = "500ms"
        ),
    ),
    (
        &["k8s-lease-python"],
        mostly!("lease-duration" = "3s", "renew-deadline" = "2s"),
    ),
    (&["hashicorp-raft", "raft-rs"], mostly!("election-timeout" = "500ms")),
    (&["hazelcast-lock"], mostly!("session-ttl" = "3s")),
    (&["consul-lock-go"], mostly!("lock-delay" = "1s")),
    (&["etcd", "zookeeper"], &[&[], &[("snapshot-every", "50")]]),
    (&["zookeeper"], &[&[], &[], &[], WRITERS]),
    (
        &["etcd"],
        &[
            &[],
            WRITERS,
            WRITERS,
            &[("compact-every", "2s"), ("defragment-every", "1s")],
        ],
    ),
    (&["raft"], &[&[], &[("snapshot-every", "10")]]),
    (&["patroni"], &[&[], &[("synchronous-mode", "true")]]),
    (&["jgroups-raft"], &[&[], &[("pre-vote", "true")]]),
    (&["keepalived"], &[&[], &[("preempt", "true")]]),
    (LEASE_CLIENTS, &[&[], &[("release-on-cancel", "true")]]),
];

/// Returns the independent choices for the system with this name.
pub fn of_system(name: &str) -> impl Iterator<Item = Choices> {
    let own = VARIATIONS.iter().filter(move |(systems, _)| systems.contains(&name));
    own.map(|(_, choices)| *choices)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_varied_option_exists() {
        let all = crate::all_systems();
        for (systems, choices) in VARIATIONS {
            for name in *systems {
                let manifest = all
                    .iter()
                    .map(|system| system.manifest())
                    .find(|known| known.name == *name);
                let known = manifest.unwrap_or_else(|| panic!("unknown system {name}")).options;
                for (option, _) in choices.concat() {
                    assert!(known.iter().any(|(known, _)| *known == option), "{name}: {option}");
                }
            }
        }
    }
}
