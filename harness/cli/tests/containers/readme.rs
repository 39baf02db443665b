//! Runs all commands of the README and checks their exit codes.
use crate::common::Bench;
use crate::common::machines::{self, SshHosts, base_image};
use crate::common::server::Server;

const README: &str = include_str!("../../../../README.md");

/// Command that runs the tests without installed services, root or docker.
const TEST_COMMAND: &str = "cargo test --workspace --release --locked";

/// Host addresses that the README uses as examples.
const README_HOSTS: &str = "root@10.0.0.1,root@10.0.0.2,root@10.0.0.3,root@10.0.0.4";

fn blocks(language: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut block: Option<String> = None;
    for line in README.lines() {
        match (&mut block, line.strip_prefix("```")) {
            (None, Some(tag)) if tag == language => block = Some(String::new()),
            (None, Some(_)) => block = Some(String::from("\0")),
            (Some(_), Some(_)) => found.extend(block.take().filter(|b| !b.starts_with('\0'))),
            (Some(text), None) => *text += &format!("{line}\n"),
            (None, None) => {}
        }
    }
    found
}

#[test]
fn local_commands_have_the_stated_exit_codes() {
    assert!(check_commands(|line| !is_remote_or_matrix(line) && !line.contains("etcd-election")) >= 12);
}

#[test]
fn etcd_election_commands_have_the_stated_exit_codes() {
    assert!(check_commands(|line| !is_remote_or_matrix(line) && line.contains("etcd-election")) >= 4);
}

#[test]
fn remote_and_matrix_commands_have_the_stated_exit_codes() {
    let _one = machines::one_docker_run();
    assert!(check_commands(is_remote_or_matrix) >= 6);
}

fn is_remote_or_matrix(line: &str) -> bool {
    ["docker", "--hosts", " matrix "].iter().any(|word| line.contains(word))
}

/// Runs the selected commands in the order of the README, and returns their number.
fn check_commands(select: fn(&str) -> bool) -> usize {
    let bench = Bench::new();
    let plans = blocks("toml");
    assert_eq!(plans.len(), 1);
    std::fs::write(bench.dir.path().join("plan.toml"), &plans[0]).unwrap();
    let mut ran = 0;
    let mut hosts = None;
    for line in blocks("sh").iter().flat_map(|b| b.lines()).filter(|line| select(line)) {
        let (command, comment) = line.split_once('#').unwrap_or((line, ""));
        let code = comment.trim().strip_prefix("exit ").map_or(0, |c| c.parse().unwrap());
        let command = command
            .trim()
            .replace("cargo run --release --locked -- run", "splitbrain run");
        // The test replaces the example names in the README by the names of real images and hosts.
        if command == "environments/docker/base-image my-debian" {
            base_image();
            continue;
        }
        let command = command.replace("my-debian", machines::BASE);
        let command = if command.contains(README_HOSTS) {
            let flags = hosts.get_or_insert_with(|| SshHosts::start(4)).flags(4);
            let command = command.replace("--env ssh --hosts", "--hosts");
            command.replace(&format!("--hosts {README_HOSTS}"), &flags)
        } else {
            command
        };
        if let Some(rest) = command.strip_prefix("splitbrain ") {
            println!("{command}");
            // Paths in the README are relative to the root of the project.
            let plans = concat!(env!("CARGO_MANIFEST_DIR"), "/../../nemesis/plans/");
            let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../workloads/examples/");
            let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../checkers/samples/");
            let rest = rest
                .replace(
                    "~/.cache/splitbrain",
                    &splitbrain_systems::download_cache_folder().display().to_string(),
                )
                .replace("nemesis/plans/", plans)
                .replace("checkers/samples/", samples)
                .replace("workloads/examples/", examples);
            let expand = |word: &str| match word.contains('*') {
                true => {
                    let paths = glob::glob(&format!("{}/{word}", bench.dir.path().display())).unwrap();
                    Vec::from_iter(paths.flatten().map(|path| path.display().to_string())).join(" ")
                }
                false => word.to_string(),
            };
            let rest = Vec::from_iter(rest.split(' ').map(expand)).join(" ");
            match rest.as_str() {
                "serve" => drop(Server::start(&bench).get("/", 200)),
                _ => drop(bench.run(&rest).exits(code)),
            }
            ran += 1;
        } else if let Some(arguments) = command.strip_prefix("environments/versions/fetch ") {
            let fetch = concat!(env!("CARGO_MANIFEST_DIR"), "/../../environments/versions/fetch");
            machines::sh(fetch, &arguments.split(' ').collect::<Vec<_>>());
        } else {
            assert_eq!(command, TEST_COMMAND, "a command that this test does not know");
        }
    }
    ran
}

#[test]
fn table_of_faults_matches_list_faults() {
    let bench = Bench::new();
    let listed = bench.run("list faults").exits(0).out;
    let words = |text: &str| {
        text.replace(['│', '|'], " ")
            .split_whitespace()
            .map(str::to_string)
            .collect::<Vec<_>>()
    };
    let listed = words(&listed);
    for place in ["sim", "local", "docker", "kubernetes", "ssh", "vagrant"] {
        let row = README
            .lines()
            .find(|line| line.starts_with(&format!("| {place} | ")))
            .unwrap();
        for cell in row.split('|').map(str::trim).filter(|cell| !cell.is_empty()) {
            let short = cell.split(" (").next().unwrap();
            assert!(
                words(short).iter().all(|word| listed.contains(word)),
                "{place}: {short}"
            );
        }
    }
}

#[test]
fn ci_runs_the_test_command_of_the_readme() {
    let ci = include_str!("../../../../.ci/run");
    assert!(ci.lines().any(|line| line.starts_with(TEST_COMMAND)));
    assert!(README.contains(&format!("\n{TEST_COMMAND}\n")));
}

#[test]
fn referenced_files_and_systems_exist() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    assert!(root.join("harness/report/docs/anomaly.png").is_file());
    for system in splitbrain_systems::all_systems() {
        assert!(
            README.contains(system.manifest().name),
            "{} is not in the README",
            system.manifest().name
        );
    }
}
