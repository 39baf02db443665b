//! Runs the `sh` blocks of the README and the manual, and checks their exit codes.
use crate::common::Bench;
use crate::common::machines::{self, SshHosts, base_image};
use crate::common::manual::{self, Line, TEST_COMMAND, root};
use crate::common::server::Server;
use std::collections::BTreeSet;

const README: &str = include_str!("../../../../README.md");

/// Host addresses that the manual uses as examples.
const README_HOSTS: &str = "root@10.0.0.1,root@10.0.0.2,root@10.0.0.3,root@10.0.0.4";

#[test]
#[ignore = "nightly: whole scorecards"]
fn local_commands_have_the_stated_exit_codes() {
    assert!(check_commands(|page| !is_remote_or_matrix(page) && !page.contains("etcd-election")) >= 12);
}

#[test]
#[ignore = "nightly: long runs with etcd"]
fn etcd_election_commands_have_the_stated_exit_codes() {
    assert!(check_commands(|page| !is_remote_or_matrix(page) && page.contains("etcd-election")) >= 4);
}

#[test]
#[ignore = "nightly: long runs in containers and over SSH"]
fn remote_and_matrix_commands_have_the_stated_exit_codes() {
    let _one = machines::one_docker_run();
    assert!(check_commands(is_remote_or_matrix) >= 6);
}

fn is_remote_or_matrix(commands: &str) -> bool {
    let words = ["docker", "compose", "--hosts", " matrix "];
    words.iter().any(|word| commands.contains(word))
}

/// Runs the pages whose commands `select` accepts, each in its own folder. Returns the number of commands.
fn check_commands(select: fn(&str) -> bool) -> usize {
    let mut ran = 0;
    let mut hosts = None;
    let mut earlier_blocks = BTreeSet::new();
    for path in manual::tested_pages() {
        let page = std::fs::read_to_string(&path).unwrap();
        let mut blocks = manual::blocks(&page, "sh");
        if path == root().join("README.md") {
            // The README is the last page, and repeats commands of the manual.
            blocks.retain(|block| !earlier_blocks.contains(block));
        }
        let commands = blocks.concat();
        earlier_blocks.extend(blocks);
        if !select(&commands) {
            continue;
        }
        let bench = Bench::new();
        if let Some(plan) = manual::blocks(&page, "toml").first() {
            std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        }
        for line in commands.lines() {
            println!("{}: {line}", path.display());
            match Line::parse(line).expect("a command that this test does not know") {
                Line::Splitbrain("serve", _) => drop(Server::start(&bench).get("/", 200)),
                Line::Splitbrain(arguments, code) => {
                    bench.run(&with_real_names(arguments, &bench, &mut hosts)).exits(code);
                }
                Line::Fetch(arguments) => {
                    let fetch = concat!(env!("CARGO_MANIFEST_DIR"), "/../../environments/versions/fetch");
                    machines::sh(fetch, &arguments.split(' ').collect::<Vec<_>>());
                }
                Line::BaseImage => drop(base_image()),
                Line::Tests => continue,
            }
            ran += 1;
        }
    }
    ran
}

/// Replaces the example names of images and hosts by real ones, and expands paths as a shell in the repository would.
fn with_real_names(arguments: &str, bench: &Bench, hosts: &mut Option<SshHosts>) -> String {
    let cache = splitbrain_frame::download_cache_folder().display().to_string();
    let mut arguments = arguments
        .replace("my-debian", machines::BASE)
        .replace("~/.cache/splitbrain", &cache);
    if arguments.contains(README_HOSTS) {
        let flags = hosts.get_or_insert_with(|| SshHosts::start(4)).flags(4);
        arguments = arguments
            .replace("--env ssh --hosts", "--hosts")
            .replace(&format!("--hosts {README_HOSTS}"), &flags);
    }
    let folders = ["checkers/", "environments/", "harness/", "nemesis/", "workloads/"];
    let expand = |word: &str| {
        if folders.iter().any(|folder| word.starts_with(folder)) {
            root().join(word).display().to_string()
        } else if word.contains('*') {
            let paths = glob::glob(&format!("{}/{word}", bench.dir.path().display())).unwrap();
            paths
                .flatten()
                .map(|path| path.display().to_string())
                .collect::<Vec<_>>()
                .join(" ")
        } else {
            word.to_string()
        }
    };
    arguments.split(' ').map(expand).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_readme_shows_real_output() {
    // Hosts and times differ from run to run.
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).collect::<String>();
    let bench = Bench::new();
    let commands = manual::blocks(README, "sh").remove(0);
    let Some(Line::Splitbrain(arguments, code)) = commands.lines().last().and_then(Line::parse) else {
        panic!("the first block does not end with a run");
    };
    let ran = bench.run(&with_real_names(arguments, &bench, &mut None)).exits(code);
    for line in manual::blocks(README, "text")[0].lines() {
        assert!(letters(&ran.out).contains(&letters(line)), "{line}\n{}", ran.out);
    }
}

#[test]
fn ci_runs_the_test_command_of_the_readme() {
    let ci = include_str!("../../../../.ci/run");
    assert!(ci.lines().any(|line| line.starts_with(TEST_COMMAND)));
    assert!(README.contains(&format!("\n{TEST_COMMAND}\n")));
}
