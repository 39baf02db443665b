//! Tests of the faults `late-write` and `lost-answer` in containers.
use crate::common::machines::{base_image, one_docker_run};
use crate::common::{Bench, ledger};
use serde_json::json;

#[test]
#[ignore = "nightly"]
fn writes_are_caught_in_docker() {
    let _one = one_docker_run();
    let flags = format!("--nodes 1 --env docker --base-image {}", base_image());
    for case in ledger::CASES {
        case.check(&Bench::new(), ledger::PROGRAMS, &flags);
    }
}

#[test]
#[ignore = "nightly"]
fn writes_are_caught_in_a_compose_project() {
    let _one = one_docker_run();
    let service = |script: &str, argument: &str, replicas: u8| {
        let command = ["perl", "-e", &script.replace('$', "$$"), argument];
        json!({"image": base_image(), "command": command, "deploy": {"replicas": replicas}})
    };
    for case in ledger::CASES {
        let server = service(ledger::SERVER, case.mode, 1);
        let client = service(ledger::CLIENT, "ledger", 2);
        let bench = Bench::new();
        let project = json!({"services": {"ledger": server, "app": client}});
        std::fs::write(bench.dir.path().join("compose.yaml"), project.to_string()).unwrap();
        let table = "[compose]\nfile = 'compose.yaml'\ncandidates = 'app'\njobs = []";
        case.check(&bench, table, &format!("--base-image {}", base_image()));
    }
}
