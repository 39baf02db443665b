//! Runs the stand-in of a host whose programs start before its agent, as those of a compose project do.
//!
//! The stand-in is then a process of its own in the sidecar. It keeps its reports in memory until the tap connects.
//! Each report is a line of JSON, and the tap answers with one byte.
use super::server::Ports;
use super::settings::Settings;
use crate::linux::threads::spawn_named;
use crate::network::tap::backlog::READY;
use crate::network::tap::{Report, Reporter};
use splitbrain_core::writes::UnreadTraffic;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// Subcommand of the agent that calls [`serve`].
pub const WORD: &str = "stand-in";
/// Folder of the settings in the sidecar.
pub const FOLDER: &str = "/run";
/// File with the settings as JSON. The stand-in removes it.
pub const FILE: &str = "splitbrain-stand-in.json";
const SOCKET: &str = "/run/splitbrain-stand-in";
const MAX_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Outbox {
    tap: Option<UnixStream>,
    kept: String,
}

fn loss(why: &str) -> Report {
    Report::Unread(UnreadTraffic {
        peer: "the stand-in".into(),
        why: why.into(),
        lost: true,
    })
}

fn exchange(mut tap: &UnixStream, line: &str) -> bool {
    let mut answer = [0];
    tap.write_all(line.as_bytes()).is_ok() && tap.read_exact(&mut answer).is_ok() && answer == [1]
}

impl Outbox {
    pub fn send(&mut self, report: &Report) -> bool {
        let line = format!("{}\n", serde_json::json!(report));
        if self.tap.is_none() && self.kept.len() < MAX_BYTES {
            self.kept += &line;
        }
        self.tap.as_ref().is_some_and(|tap| exchange(tap, &line))
    }

    pub fn connect(&mut self, tap: UnixStream) {
        let kept = std::mem::take(&mut self.kept);
        kept.split_inclusive('\n').for_each(|line| _ = exchange(&tap, line));
        self.tap = Some(tap);
        if kept.len() >= MAX_BYTES {
            self.send(&loss("too many requests came before the tap began"));
        }
    }
}

/// Prints [`READY`], and serves in the background. The process must have only one thread.
pub fn serve() -> io::Result<()> {
    let file = Path::new(FOLDER).join(FILE);
    let settings: Settings = serde_json::from_slice(&std::fs::read(&file)?)?;
    std::fs::remove_file(file)?;
    let ports = Ports::open()?;
    let taps = UnixListener::bind(SOCKET)?;
    writeln!(io::stdout(), "{READY}")?;
    nix::unistd::daemon(false, false)?;
    let outbox = Arc::new(Mutex::new(Outbox::default()));
    let own = outbox.clone();
    let send = move |report: Report| own.lock().unwrap_or_else(PoisonError::into_inner).send(&report);
    ports.serve(settings, Arc::new(send))?;
    loop {
        let (tap, _) = taps.accept()?;
        outbox.lock().unwrap_or_else(PoisonError::into_inner).connect(tap);
    }
}

/// Passes on the reports of the stand-in of this sidecar, if it has one.
pub fn follow(report: Reporter) -> io::Result<()> {
    match UnixStream::connect(SOCKET) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io::Error::other(format!("its stand-in has ended: {error}"))),
        Ok(stream) => spawn_named("stand-in relay", move || pass_on(&stream, &report)).map(drop),
    }
}

pub(super) fn pass_on(mut stream: &UnixStream, report: &Reporter) {
    let lines = BufReader::new(stream).lines();
    for next in lines.map_while(|line| serde_json::from_str::<Report>(&line.ok()?).ok()) {
        let _ = stream.write_all(&[u8::from(report(next))]);
    }
    report(loss("it has ended"));
}
