//! Tests the question of `splitbrain init` on a pseudo-terminal, and the answers of scripts.
use crate::common::{Bench, pty};
use std::fs::File;
use std::io::{Read, Write};

/// The leader queues invoices and logs reports. All replicas count visits.
const PROGRAM: &str = r#"
import socket, time, redis
me, db = socket.gethostname(), redis.Redis("s1")
while True:
    if db.set("turn", me, nx=True, px=2000) or (db.get("turn") == me.encode() and db.pexpire("turn", 2000)):
        number = db.llen("invoices") + 1
        db.rpush("invoices", f"number={number} for=Zebulon \x1b[8m key=hunter2hunter2")
        print(f"wrote report {number}", flush=True)
    db.incr("visits")
    time.sleep(0.2)
"#;

/// Returns the output up to `text`.
#[track_caller]
fn read_until(terminal: &mut File, text: &str) -> String {
    let mut seen = Vec::new();
    let mut byte = [0];
    while !seen.ends_with(text.as_bytes()) {
        let has_more = terminal.read_exact(&mut byte).is_ok();
        assert!(has_more, "no '{text}' in {}", String::from_utf8_lossy(&seen));
        seen.extend(byte);
    }
    String::from_utf8(seen).unwrap()
}

#[test]
fn the_answer_selects_the_plan_and_a_script_selects_another_one() {
    let bench = Bench::new();
    let read = |file: &str| std::fs::read_to_string(bench.dir.path().join(file)).unwrap();
    std::fs::write(bench.dir.path().join("app.py"), PROGRAM).unwrap();
    assert!(bench.run("init --pick 1").exits(2).err.contains("without --pick first"));

    let (mut terminal, slave) = pty::open();
    let mut command = bench.command("init --servers redis -e API_KEY=hunter2hunter2 -- /usr/bin/python3 app.py");
    command
        .stdin(slave.try_clone().unwrap())
        .stdout(slave.try_clone().unwrap())
        .stderr(slave);
    let mut child = command.env("TERM", "xterm").spawn().unwrap();
    drop(command);
    let list = read_until(&mut terminal, "Which of these must only one replica do?");
    for text in [
        "1. write  RPUSH invoices number=1 for=Zebulon",
        "2. line   wrote report 1",
        "lock   turn",
        "#x",
    ] {
        assert!(list.contains(text), "{text}: {list}");
    }
    assert!(!list.contains("\x1b[8m") && !list.contains("hunter2"), "{list}");
    assert!(read_until(&mut terminal, "none of these").contains("> 1. write"));
    terminal.write_all(b"\x1b[B\r").unwrap();
    read_until(&mut terminal, "Which value names the job?");
    read_until(&mut terminal, "report (1, 2, 3)");
    terminal.write_all(b"\x1b[B\r").unwrap();
    read_until(&mut terminal, "Run the scorecard now?");
    terminal.write_all(b"n\n").unwrap();
    assert!(child.wait().unwrap().success());
    let plan = read("splitbrain.toml");
    assert!(
        plan.contains("\njob = 'wrote report (?P<key>") && !plan.contains("\nwrites"),
        "{plan}"
    );
    assert!(!(read("store/init-choices.json") + &read("store/init-evidence.jsonl")).contains("hunter2"));

    assert!(bench.run("init --pick 99").exits(2).err.contains("a number from 1 to"));
    let result: serde_json::Value = serde_json::from_str(&bench.run("init --pick 1 --json").exits(0).out).unwrap();
    assert_eq!(result["picked"], serde_json::json!({ "choice": 1, "value": 0 }));
    assert_eq!(result["choices"][1]["example"], "wrote report 1");
    let plan = read("splitbrain.toml");
    assert!(
        plan.contains("^RPUSH invoices") && plan.contains("hunter2hunter2"),
        "{plan}"
    );

    bench
        .run("run splitbrain.toml --name calm --faults none --time-limit 2s")
        .exits(0);
    let history = serde_json::to_string(&bench.history("calm").events).unwrap();
    assert!(history.contains("\"wrote\"") && !history.contains("Zebulon"));
    std::fs::write(bench.dir.path().join("splitbrain.toml"), plan + "# edited\n").unwrap();
    assert!(bench.run("init --pick 2").exits(2).err.contains("--force"));
}
