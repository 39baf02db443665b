//! Tests the generated `iptables` and `tc` commands with golden scripts.
//!
//! Each file in `tests/network_scripts/` is one script. A script contains commands, a line `----`, the exact output of
//! these commands, and an empty line. Lines that start with `#` are comments. Lines that start with `> ` simulate the
//! output of a program on the host. `UPDATE=1 cargo test` replaces the expected output in the files by the actual
//! output.
use super::commands::{self, Command, FirewallRuleKind, FirewallRules, IpFamily};
use super::netem::{self, InterfaceQdiscs};
use splitbrain_core::{Name, TrafficShape};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;

#[derive(Default)]
struct Host {
    peers: BTreeMap<Name, Vec<IpAddr>>,
    blocked: BTreeSet<Name>,
    queued: BTreeSet<Name>,
    shaped: BTreeMap<Name, TrafficShape>,
    rules: BTreeMap<IpFamily, FirewallRules>,
    device: InterfaceQdiscs,
    listing: String,
    output: String,
}

impl Host {
    fn command(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let names: BTreeSet<Name> = words[1..].iter().filter_map(|word| word.parse().ok()).collect();
        match words[0] {
            ">" => self.listing += &(line.strip_prefix("> ").unwrap_or_default().to_string() + "\n"),
            "peers" => self.peers = words[1..].iter().map(|word| peer(word)).collect(),
            "block" => self.blocked.extend(names),
            "unblock" => self.blocked.retain(|name| !names.contains(name)),
            "queue" => self.queued.extend(names),
            "unqueue" => self.queued.retain(|name| !names.contains(name)),
            "shape" => {
                let shape = shape(&words[2..]);
                let names = words[1].split(',').map(|name| name.parse().expect("a name"));
                self.shaped.extend(names.map(|name| (name, shape)));
            }
            "clean" => self.shaped.retain(|name, _| !names.contains(name)),
            "marked-v4" => self.marked(|listing| commands::find_own_rules(IpFamily::V4, listing)),
            "marked-v6" => self.marked(|listing| commands::find_own_rules(IpFamily::V6, listing)),
            "marked-tc" => self.marked(netem::find_own_qdiscs),
            "marked-ip" => self.marked(netem::find_temporary_interfaces),
            "counted" => {
                let counts = commands::parse_drop_counters(&std::mem::take(&mut self.listing));
                writeln!(self.output, "{counts:?}").expect("writing to a string cannot fail");
            }
            "chosen" => {
                let chosen = netem::find_user_qdisc(&std::mem::take(&mut self.listing));
                writeln!(self.output, "{chosen:?}").expect("writing to a string cannot fail");
            }
            "devices" => {
                let devices = netem::parse_interfaces(&std::mem::take(&mut self.listing));
                writeln!(self.output, "{devices:?}").expect("writing to a string cannot fail");
            }
            "attempts" => {
                for kind in [FirewallRuleKind::Drop, FirewallRuleKind::Queue] {
                    self.print(&commands::add_capability_check_rule(IpFamily::V6, kind));
                    self.print(&commands::remove_capability_check_rule(IpFamily::V6, kind));
                }
                for command in netem::add_capability_check_veth().expect("netem supports these link faults") {
                    self.print(&command);
                }
                self.print(&netem::remove_capability_check_veth());
            }
            other => panic!("unknown command '{other}'"),
        }
        self.apply();
    }

    fn apply(&mut self) {
        for family in IpFamily::ALL {
            let mut after = FirewallRules::default();
            for (name, ips) in &self.peers {
                for ip in ips.iter().filter(|ip| IpFamily::from_ip(ip) == family) {
                    if self.blocked.contains(name) {
                        after.blocked_peers.insert(*ip, *name);
                    } else if self.queued.contains(name) {
                        after.shaped_peers.insert(*ip, *name);
                    }
                }
            }
            let before = self.rules.insert(family, after.clone()).unwrap_or_default();
            if let Some(command) = commands::firewall_update_command(family, &before, &after, 23325) {
                self.print(&command);
            }
        }
        let with_ips = |(name, shape): (&Name, &TrafficShape)| (*name, (self.peers[name].clone(), *shape));
        let wanted = self.shaped.iter().map(with_ips).collect();
        match netem::change_qdiscs("eth0", &self.device, &wanted) {
            Ok((after, command)) => {
                self.device = after;
                command.iter().for_each(|command| self.print(command));
            }
            Err(why) => writeln!(self.output, "error: {why}").expect("writing to a string cannot fail"),
        }
    }

    fn marked(&mut self, find: impl Fn(&str) -> (Vec<String>, Option<Command>)) {
        let (found, command) = find(&std::mem::take(&mut self.listing));
        for what in found {
            writeln!(self.output, "found {what}").expect("writing to a string cannot fail");
        }
        command.iter().for_each(|command| self.print(command));
    }

    fn print(&mut self, command: &Command) {
        writeln!(self.output, "{command}").expect("writing to a string cannot fail");
        for line in command.stdin.lines() {
            writeln!(self.output, "  {line}").expect("writing to a string cannot fail");
        }
    }
}

fn peer(word: &str) -> (Name, Vec<IpAddr>) {
    let (name, ips) = word.split_once('=').expect("NAME=IP,IP");
    let ips = ips.split(',').map(|ip| ip.parse().expect("an address"));
    (name.parse().expect("a name"), ips.collect())
}

/// Parses link faults in the syntax of a plan file.
fn shape(words: &[&str]) -> TrafficShape {
    let mut shape = TrafficShape::default();
    for word in words {
        let (key, value) = word.split_once('=').expect("KEY=VALUE");
        let number = || value.parse().expect("a number");
        match key {
            "delay" => shape.delay = value.parse().expect("a time"),
            "jitter" => shape.jitter = value.parse().expect("a time"),
            "loss" => shape.loss_ppm = number(),
            "duplicate" => shape.duplicate_ppm = number(),
            "reorder" => shape.reorder_ppm = number(),
            "corrupt" => shape.corrupt_ppm = number(),
            "rate" => shape.max_bytes_per_second = u64::from(number()),
            other => panic!("unknown link fault '{other}'"),
        }
    }
    shape
}

/// Runs a script. Returns the script with the actual output instead of the expected output.
fn replay(text: &str) -> String {
    let mut host = Host::default();
    let mut result = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        writeln!(result, "{line}").expect("writing to a string cannot fail");
        if line == "----" {
            result.push_str(&std::mem::take(&mut host.output));
            if lines.by_ref().any(str::is_empty) {
                result.push('\n');
            }
        } else if !line.is_empty() && !line.starts_with('#') {
            host.command(line);
        }
    }
    assert_eq!(host.output, "", "the last commands are not followed by a line ----");
    result
}

#[test]
fn scripts_come_out_as_written() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/network_scripts");
    let entries = std::fs::read_dir(dir).expect("the scripts");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("a file").path()).collect();
    paths.sort();
    let mut failures = String::new();
    for path in &paths {
        let name = path.file_stem().expect("a name").to_string_lossy();
        let want = std::fs::read_to_string(path).expect("a script");
        let got = replay(&want);
        if std::env::var("UPDATE").is_ok() {
            std::fs::write(path, &got).expect("a script");
        } else if want != got {
            let same = want.lines().zip(got.lines()).take_while(|(a, b)| a == b).count();
            let want = want.lines().nth(same);
            let got = got.lines().nth(same);
            writeln!(failures, "{name}, line {}:\n- {want:?}\n+ {got:?}", same + 1)
                .expect("writing to a string cannot fail");
        }
    }
    assert!(paths.len() >= 8, "scripts are missing: {paths:?}");
    assert!(failures.is_empty(), "{failures}");
}
