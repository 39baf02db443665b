//! Checks whether this machine can run local clusters. The check creates a sandbox with two hosts and sends a packet
//! between them. For each failed step, the result explains how to fix the problem.
use super::channel::{SandboxCommand, Setup};
use super::control::Sandbox;
use splitbrain_core::{Action, Link, Name};
use splitbrain_host::doctor::Check;
use splitbrain_host::linux::pump::Pump;
use std::fs::File;

/// Checks whether this machine can run local clusters. `program` is the command line that starts
/// [`super::sandbox::main`]. After a failed check, the remaining checks are skipped.
pub fn check_requirements(program: &[String]) -> Vec<Check> {
    let mut checks = Vec::new();
    let sandbox = File::options()
        .write(true)
        .open("/dev/null")
        .map_err(anyhow::Error::from);
    let sandbox = match sandbox.and_then(|log| Sandbox::start(program, log, &Pump::start("events")?)) {
        Ok(sandbox) => sandbox,
        Err(error) => {
            checks.push(Check::failed(
                "user namespaces",
                &format!("{error:#}"),
                "allow user, network, mount and pid namespaces on this machine",
            ));
            return checks;
        }
    };
    checks.push(Check::passed(
        "user namespaces",
        "user, network, mount and pid namespaces were created",
    ));
    let [a, b]: [Name; 2] = ["a", "b"].map(|name| name.parse().expect("a letter is a name"));
    let setup = Setup {
        hosts: vec![a, b],
        seed: 0,
        fault_bypass: None,
        isolation: Default::default(),
        hosts_folder: Default::default(),
        started_by_root: false,
        write_back: Default::default(),
    };
    let network = "veth pairs and packet sockets";
    match sandbox.run_command(&SandboxCommand::Setup(setup), &[]) {
        Ok(_) => checks.push(Check::passed(network, "the switch connected two hosts")),
        Err(why) => {
            let remedy = "use a kernel with CONFIG_VETH and CONFIG_PACKET (as root: `modprobe -a veth af_packet`)";
            checks.push(Check::failed(network, &why, remedy));
            return checks;
        }
    }
    let links = vec![Link { src: a, dst: b }, Link { src: b, dst: a }];
    let faults = "fault injection and verification";
    let tried = sandbox
        .run_command(
            &SandboxCommand::Links(Action::Block {
                links: links.clone().into(),
            }),
            &[],
        )
        .and_then(|_| sandbox.run_command(&SandboxCommand::Links(Action::Unblock { links: links.into() }), &[]));
    checks.push(match tried {
        Ok(_) => Check::passed(faults, "a link was blocked and opened again"),
        Err(why) => Check::failed(
            faults,
            &why,
            "correct the reported problem, then run `splitbrain doctor` again",
        ),
    });
    checks
}
