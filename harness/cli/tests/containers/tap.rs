//! Tests of the tap in containers.
use crate::common::machines::{base_image, one_docker_run};
use crate::common::{Bench, shop};
use serde_json::json;

#[test]
#[ignore = "nightly: repeats a local test in containers"]
fn the_tap_reads_an_isolated_container() {
    let _one = one_docker_run();
    shop::run(&format!("--env docker --base-image {}", base_image()));
}

#[test]
fn the_tap_reads_connections_that_are_older_than_the_agents_of_a_project() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let service = |script: &str, replicas: u8| {
        let command = ["perl", "-e", &script.replace('$', "$$"), "shop"];
        json!({"image": base_image(), "command": command, "deploy": {"replicas": replicas}})
    };
    let project = json!({"services": {"shop": service(shop::SERVER, 1), "app": service(shop::CLIENT, 2)}});
    let plan = shop::plan("app-1") + "[compose]\nfile = 'compose.yaml'\ncandidates = 'app'\njobs = []";
    for (name, text) in [("compose.yaml", project.to_string()), ("plan.toml", plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    bench
        .run(&format!("run plan.toml --seed 1 --base-image {}", base_image()))
        .exits(0);
    shop::check(&bench);
}
