//! Tests of the faults of a step in containers.
use crate::common::machines::{base_image, one_docker_run};
use crate::common::{Bench, lease};

#[test]
#[ignore = "nightly"]
fn steps_are_caught_in_docker() {
    let _one = one_docker_run();
    let flags = format!("--nodes 1 --env docker --base-image {}", base_image());
    for case in lease::CASES {
        case.check(&Bench::new(), lease::PROGRAMS, &flags);
    }
}

/// Each member broadcasts, and leads while it hears no smaller name.
const BROADCASTER: &str = r#"use IO::Socket; use IO::Select; use Sys::Hostname; $| = 1; $me = hostname;
    $s = IO::Socket::INET->new(Proto => "udp", LocalPort => 7000, Broadcast => 1); $heard = time;
    while (1) { send $s, $me, 0, pack_sockaddr_in(7000, INADDR_BROADCAST); select undef, undef, undef, 0.2;
        while (IO::Select->new($s)->can_read(0)) { recv $s, $peer, 99, 0; $heard = time if $peer lt $me }
        print "working\n" if time > $heard + 2 }"#;

#[test]
fn a_partition_stops_the_broadcasts_of_members_in_docker() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let plan = "[deploy]\nfailure-timeout = '4s'\nquorum = false\n[deploy.server]\ncommand = 'perl member.pl'\n\
                files = ['member.pl']\nobserve.work = 'working'";
    for (name, text) in [("member.pl", BROADCASTER), ("plan.toml", plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    let run = format!("run plan.toml --env docker --base-image {} --speed auto", base_image());
    let out = bench
        .run(&format!("{run} --scenario leader-is-isolated --seed 1"))
        .exits(0)
        .out;
    assert!(out.contains("no-quorum"), "{out}");
}

#[test]
#[ignore = "nightly"]
fn steps_are_caught_in_a_compose_project() {
    let _one = one_docker_run();
    for case in lease::CASES {
        let bench = Bench::new();
        lease::write_project(&bench, case.mode, base_image());
        let table = "[compose]\nfile = 'compose.yaml'\ncandidates = 'app'\njobs = []";
        case.check(&bench, table, &format!("--base-image {}", base_image()));
    }
}
