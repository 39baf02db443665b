//! Tests clock faults on running programs.
//!
//! Without arguments, this binary runs the tests. With arguments, it is one of the programs whose clocks are skewed.
//! The test cases run on this machine, and then again in a container with few capabilities. The tests need etcd, a JDK
//! (17), docker, gcc-aarch64-linux-gnu and qemu-user-static.

mod elsewhere;
mod harm;
mod moved;
mod paced;
mod programs;
#[path = "../common/runner.rs"]
mod runner;
mod subject;

use std::process::ExitCode;

type Case = (&'static str, fn());

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.first().map(String::as_str) {
        Some("clocks") => programs::clocks(),
        Some("busy") => programs::busy(args[1].parse().expect("a number of threads")),
        Some("interrupted") => programs::interrupted(),
        Some("again") => programs::again(),
        Some("pace") => ExitCode::from(splitbrain_host::clock::pace::main() as u8),
        Some("waits") => paced::waits(),
        Some("inside") => runner::run(moved::ALL.iter().chain(harm::ALL).chain(paced::ALL), "", |case| case()),
        _ => {
            let cases = moved::ALL
                .iter()
                .chain(harm::ALL)
                .chain(paced::ALL)
                .chain(elsewhere::ALL);
            runner::run(cases, &runner::filter(), |case| case())
        }
    }
}
