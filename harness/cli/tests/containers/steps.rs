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
