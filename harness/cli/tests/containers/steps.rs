//! Tests of the faults of a step in containers.
use crate::common::machines::{base_image, one_docker_run};
use crate::common::{Bench, lease};
use serde_json::json;

#[test]
#[ignore = "nightly"]
fn steps_are_caught_in_docker() {
    let _one = one_docker_run();
    let flags = format!("--nodes 1 --env docker --base-image {}", base_image());
    for case in lease::CASES {
        case.check(&Bench::new(), lease::PROGRAMS, &flags);
    }
}

#[test]
#[ignore = "nightly"]
fn steps_are_caught_in_a_compose_project() {
    let _one = one_docker_run();
    let service = |script: &str, mode: &str, replicas: u8| {
        let command = ["perl", "-e", &script.replace('$', "$$"), "locks", mode];
        json!({"image": base_image(), "command": command, "deploy": {"replicas": replicas}})
    };
    for case in lease::CASES {
        let (server, client) = (service(lease::SERVER, "", 1), service(lease::CLIENT, case.mode, 3));
        let (bench, project) = (Bench::new(), json!({"services": {"locks": server, "app": client}}));
        std::fs::write(bench.dir.path().join("compose.yaml"), project.to_string()).unwrap();
        let table = "[compose]\nfile = 'compose.yaml'\ncandidates = 'app'\njobs = []";
        case.check(&bench, table, &format!("--base-image {}", base_image()));
    }
}
