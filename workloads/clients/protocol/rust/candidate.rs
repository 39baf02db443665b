//! Implements the candidate protocol for the members of a replicated register in Rust. It supports the workloads
//! `leadership` and `register`. `workloads/examples/PROTOCOL.md` describes the protocol.
//!
//! One lock protects the state and standard output, so the output lines have the same order as the state changes.
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Mutex;

/// Log entry of the register: the expected value (`None` for any value), and the new value (0 for a read).
pub type Command = (Option<u64>, u64);

/// Number of reigns so far, and the term of the current reign.
static STATE: Mutex<(u64, Option<u64>)> = Mutex::new((0, None));

/// Applies a command, and returns the previous value. The empty register has the value 0.
pub fn apply((from, to): Command, register: &mut u64) -> u64 {
    let previous = *register;
    if to != 0 && from.is_none_or(|from| from == previous) {
        *register = to;
    }
    previous
}

/// Returns the id of this member, and the addresses of all members. The first member has the id 1.
///
/// With the arguments `--version CRATE`, the program prints the version of this crate in `lock_file` and exits.
pub fn members(lock_file: &str) -> (u64, Vec<SocketAddr>) {
    if let Some(name) = std::env::args().nth(2) {
        let entry = lock_file.split_once(&format!("name = \"{name}\"\nversion = \""));
        println!(
            "{}",
            entry.expect("the crate is a dependency").1.split('"').next().unwrap()
        );
        std::process::exit(0);
    }
    let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let host = variable("SPLITBRAIN_HOST");
    let list = variable("SPLITBRAIN_CANDIDATES");
    let members: Vec<(&str, &str)> = list.split(',').filter_map(|entry| entry.split_once('=')).collect();
    let index = members
        .iter()
        .position(|(name, _)| *name == host)
        .expect("the host is a member");
    let address = |(_, ip): &(&str, &str)| SocketAddr::new(ip.parse().expect("an IP address"), 7000);
    (index as u64 + 1, members.iter().map(address).collect())
}

/// Returns the option `election-timeout` in milliseconds.
pub fn election_timeout() -> u64 {
    let text = std::env::var("ELECTION_TIMEOUT_MS").expect("ELECTION_TIMEOUT_MS is set");
    text.parse().expect("a number")
}

/// Records the term in which this member leads, or `None` if it does not lead.
pub fn set_leadership(term: Option<u64>) {
    let (reign, current) = &mut *STATE.lock().unwrap();
    if *current == term {
        return;
    }
    if std::mem::replace(current, term).is_some() {
        println!(
            "{}",
            json!({"event": "deposed", "reign": reign, "why": "the role or the term has changed"})
        );
    }
    if let Some(term) = term {
        *reign += 1;
        println!(
            "{}",
            json!({"event": "elected", "epoch": term, "token": term, "reign": reign})
        );
    }
}

/// Answers requests until standard input ends, and then exits. `replicate` returns the result of [`apply`].
pub fn serve(replicate: impl Fn(Command) -> Result<u64, String> + Sync) -> ! {
    println!("{}", json!({"event": "ready"}));
    std::thread::scope(|threads| {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            match serde_json::from_str(&line) {
                Ok(request) => drop(threads.spawn(|| answer(request, &replicate))),
                Err(_) => eprintln!("ignored an invalid request: {line:?}"),
            }
        }
        std::process::exit(0)
    })
}

fn answer(request: Value, replicate: &impl Fn(Command) -> Result<u64, String>) {
    let reply = |outcome: &str, value: Value| println!("{}", json!({"id": request["id"], outcome: value}));
    let fail = |reason: &str| reply("fail", json!({"reason": reason}));
    let number = |name: &str| request[name].as_u64().unwrap_or(0);
    let state = STATE.lock().unwrap();
    let command = match (request["op"].as_str().unwrap_or_default(), *state) {
        ("observe", (_, None)) => return reply("ok", json!({"role": "candidate"})),
        ("observe", (reign, Some(term))) => {
            return reply(
                "ok",
                json!({"role": "leader", "epoch": term, "token": term, "reign": reign}),
            );
        }
        (_, (_, None)) => return fail("not-leader"),
        ("get" | "set", _) => (None, number("value")),
        ("cas", _) => (Some(number("from")), number("to")),
        _ => return fail("unknown-op"),
    };
    drop(state);
    match (replicate(command), command) {
        (Err(error), _) => reply(
            "info",
            json!({"reason": format!("the command may have been committed: {error}")}),
        ),
        (Ok(previous), (None, 0)) => reply("ok", json!({"value": (previous != 0).then_some(previous)})),
        (Ok(previous), (Some(from), _)) if from != previous => fail("mismatch"),
        (Ok(_), _) => reply("ok", json!({})),
    }
}

/// Write-ahead log with one JSON line for each record. All methods panic after an I/O error.
pub struct Journal(File);

impl Journal {
    /// Opens the journal in the working directory, and returns its records. An incomplete last line is removed.
    pub fn open<T: DeserializeOwned>() -> (Journal, Vec<T>) {
        let file = File::options()
            .create(true)
            .read(true)
            .append(true)
            .open("journal")
            .unwrap();
        let text = std::io::read_to_string(&file).unwrap();
        let complete = &text[..text.rfind('\n').map_or(0, |end| end + 1)];
        file.set_len(complete.len() as u64).unwrap();
        let records = complete.lines().map(|line| serde_json::from_str(line).unwrap());
        (Journal(file), records.collect())
    }

    /// Writes a record, and syncs the file.
    pub fn append(&mut self, record: &impl Serialize) {
        let line = serde_json::to_string(record).unwrap() + "\n";
        self.0.write_all(line.as_bytes()).unwrap();
        self.0.sync_data().unwrap();
    }
}
