//! Types commands and a tab character into bash, zsh and fish on a pseudo-terminal.
use crate::common::{Bench, pty};
use std::io::{Read, Write};
use std::process::Command;

/// Name of the shell, its arguments, and the commands that load the script. The function `splitbrain` prints its
/// completed arguments.
const SHELLS: [(&str, &[&str], &str); 3] = [
    (
        "bash",
        &["--norc", "-i"],
        "source ./script; splitbrain() { echo \"got:$*:\"; }",
    ),
    (
        "zsh",
        &["-f", "-i"],
        "autoload compinit; compinit -uD; source ./script; splitbrain() { echo \"got:$*:\"; }",
    ),
    (
        "fish",
        &["--no-config", "-i"],
        "source ./script; function splitbrain; echo \"got:$argv:\"; end",
    ),
];

#[test]
fn shells_complete_values() {
    for (shell, arguments, setup) in SHELLS {
        let bench = Bench::new();
        std::fs::write(
            bench.dir.path().join("script"),
            bench.run(&format!("completions {shell}")).exits(0).out,
        )
        .unwrap();
        std::fs::write(bench.dir.path().join("my-run"), "").unwrap();
        let (mut terminal, slave) = pty::open();
        let mut command = Command::new("timeout");
        command
            .args(["120", "setsid", "--ctty", "--wait", shell])
            .args(arguments)
            .current_dir(bench.dir.path());
        command.env("TERM", "dumb").env("HOME", bench.dir.path());
        let input = slave.try_clone().unwrap();
        let output = slave.try_clone().unwrap();
        let mut child = command.stdin(input).stdout(output).stderr(slave).spawn().unwrap();
        drop(command);
        let mut answer = |keys: &str| {
            terminal.write_all(keys.as_bytes()).unwrap();
            let mut seen = String::new();
            loop {
                let mut bytes = [0; 4096];
                let length = terminal
                    .read(&mut bytes)
                    .unwrap_or_else(|e| panic!("{shell}: {e}: {seen}"));
                seen += &String::from_utf8_lossy(&bytes[..length]);
                // The echo of the setup contains `got:$`.
                let answers = seen.split("got:").skip(1).filter(|rest| !rest.starts_with('$'));
                if let Some((answer, _)) = answers.filter_map(|rest| rest.split_once(":\r\n")).next() {
                    return answer.to_string();
                }
            }
        };
        assert_eq!(answer(&format!("{setup}; splitbrain ready\n")), "ready");
        for (typed, rest) in [
            ("run --system zook", "eeper"),
            ("run --faults part", "ition"),
            ("run --shapes brid", "ge"),
            ("run --option snapshot-e", "very="),
            ("check --model fenced-m", "utex"),
            ("report my-r", "un"),
        ] {
            assert_eq!(
                answer(&format!("splitbrain {typed}\t\n")),
                format!("{typed}{rest}"),
                "{shell}"
            );
        }
        terminal.write_all(b"exit\n").unwrap();
        let _ = terminal.read_to_end(&mut Vec::new());
        child.wait().unwrap();
    }
}
