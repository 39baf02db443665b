//! Tests faults on containers and on the links between them. Each container runs this test program as its agent.
use crate::rig::{Run, wait_until};
use splitbrain_core::system::Stdio;
use splitbrain_core::{Action, FaultBypass, FaultKind, Link, Name, Nanos, Proof, TrafficShape, UnsyncedWrites};
use splitbrain_host::backend::Pipes;
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult};
use splitbrain_remote::RemoteCluster;
use splitbrain_remote::docker;
use std::io::{Read, Write};
use std::time::Instant;

fn start_cluster(run: &mut Run, hosts: usize, sabotage: Option<FaultBypass>) -> RemoteCluster {
    run.program = std::env::current_exe().unwrap();
    let mut config = run.config(hosts);
    config.fault_bypass = sabotage;
    let start = Instant::now();
    let remotes = docker::prepare_hosts(&config, &run.settings).unwrap();
    let cluster = RemoteCluster::start(config, remotes, None).unwrap_or_else(|error| panic!("{error:#}"));
    println!("  {hosts} hosts started in {} ms", start.elapsed().as_millis());
    cluster
}

fn host(n: usize) -> Name {
    Name::from_prefix_and_number("n", n)
}

fn start_cat(cluster: &RemoteCluster, host: Name, incarnation: u32) -> LaunchResult {
    let launch = LaunchRequest {
        host,
        process: "cat".into(),
        incarnation,
        argv: vec!["/bin/cat".into()],
        env: Vec::new(),
        dir: cluster.cluster_layout().host_locations[&host].dir.clone(),
        stdio: Stdio::Protocol,
    };
    cluster.launch(&launch).unwrap()
}

fn act(cluster: &RemoteCluster, action: &Action) -> Vec<Proof> {
    let start = Instant::now();
    let proofs = cluster
        .execute_action(action)
        .unwrap_or_else(|error| panic!("{action:?}: {error}"));
    println!("  {} ms: {}", start.elapsed().as_millis(), proofs[0].observed);
    proofs
}

/// Returns all links between two groups of hosts, in both directions.
fn links_between(one: &[usize], other: &[usize]) -> Vec<Link> {
    let pairs = one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b)));
    let directions = pairs.flat_map(|(a, b)| [(a, b), (b, a)]);
    directions
        .map(|(src, dst)| Link {
            src: host(src),
            dst: host(dst),
        })
        .collect()
}

pub fn all_faults_are_proven() {
    let mut run = Run::new();
    let cluster = start_cluster(&mut run, 5, None);
    let mut processes: Vec<LaunchResult> = (1..=5).map(|n| start_cat(&cluster, host(n), 1)).collect();
    for process in &mut processes {
        let Some(Pipes::Relayed(stdin, stdout)) = &mut process.pipes else {
            panic!("no streams")
        };
        stdin.write_all(b"ping").unwrap();
        stdin.flush().unwrap();
        let mut echoed = [0; 4];
        stdout.read_exact(&mut echoed).unwrap();
        assert_eq!(&echoed, b"ping");
    }
    let links = links_between(&[1, 2], &[3, 4, 5]);
    // The first block of a link can take longer than the second block, so the test blocks the links twice.
    for _ in 0..2 {
        let proofs = act(
            &cluster,
            &Action::Block {
                links: links.clone().into(),
            },
        );
        let is_proven = |link: &&Link| proofs.iter().any(|proof| proof.host_or_link == link.to_string());
        assert_eq!(links.iter().filter(is_proven).count(), 12, "{proofs:?}");
        act(
            &cluster,
            &Action::Unblock {
                links: links.clone().into(),
            },
        );
    }
    let delay = Nanos::millis(20);
    for shape in [
        TrafficShape {
            delay,
            ..TrafficShape::default()
        },
        TrafficShape::default(),
    ] {
        let links = links_between(&[1], &[2]);
        act(
            &cluster,
            &Action::Shape {
                links: links.into(),
                shape,
            },
        );
    }
    let hosts = vec![host(1)];
    act(&cluster, &Action::Pause { hosts: hosts.clone() });
    act(&cluster, &Action::Resume { hosts: hosts.clone() });
    let unsynced = UnsyncedWrites::default();
    act(&cluster, &Action::Kill { hosts, unsynced });
    drop(start_cat(&cluster, host(1), 2));
    cluster.shut_down();
    assert_eq!(run.resources(), [""; 0]);
}

pub fn a_lost_container_does_not_affect_others() {
    let mut run = Run::new();
    let cluster = start_cluster(&mut run, 3, None);
    let exits = cluster.process_exits();
    let _process = start_cat(&cluster, host(1), 1);
    let container = format!("splitbrain-{}-n1", run.name);
    crate::rig::docker(&["kill", &container]);
    let exit = exits.recv_timeout(crate::common::LONG).unwrap();
    assert_eq!((exit.host, &*exit.process), (host(1), "cat"));
    assert!(
        exit.exit_reason.contains("lost the connection to the host"),
        "{}",
        exit.exit_reason
    );
    let links = links_between(&[2], &[3]);
    act(&cluster, &Action::Block { links: links.into() });
    let error = cluster
        .execute_action(&Action::Pause { hosts: vec![host(1)] })
        .unwrap_err();
    assert!(error.contains(&format!("container {container}")), "{error}");
    cluster.shut_down();
    wait_until("everything is removed", || run.resources(), Vec::is_empty);
}

pub fn an_ineffective_block_is_detected() {
    let mut run = Run::new();
    let cluster = start_cluster(&mut run, 2, Some(FaultBypass(FaultKind::Partition)));
    let links = links_between(&[1], &[2]);
    let error = cluster
        .execute_action(&Action::Block { links: links.into() })
        .unwrap_err();
    println!("  {error}");
    // Both directions are probed at the same time.
    assert!(error.contains("n1>n2") || error.contains("n2>n1"), "{error}");
}
