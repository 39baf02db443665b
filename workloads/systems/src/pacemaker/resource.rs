//! The helper that Pacemaker manages as a resource. It also passes the requests of the fence agent to the runner.
//!
//! `agent.sh` sends each action as one line over a local TCP connection. The reply is the exit code of the action.
use anyhow::Result;
use serde::{Deserialize, Serialize};
use splitbrain_core::wire::Request;
use splitbrain_core::{Answer, Epoch, Name, Op, Outcome, Token, UnsolicitedEvent};
use splitbrain_frame::candidate_runtime::{CandidateRuntime, CommonSettings};
use splitbrain_frame::log_pipe::{LogEvent, LogPipe};
use splitbrain_frame::protocol_writer::ProtocolWriter;
use splitbrain_frame::storage_client::StorageServer;
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, mpsc};

#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    pub common: CommonSettings,
    pub storage: SocketAddr,
    pub observes_dc: bool,
    pub dir: PathBuf,
}

/// Exit codes of the OCF action `monitor`.
const STARTED: u8 = 0;
const STOPPED: u8 = 7;
const PROMOTED: u8 = 8;

struct Resource {
    runtime: Rc<CandidateRuntime>,
    writer: ProtocolWriter,
    state: Cell<u8>,
    observes_dc: bool,
    /// Announces each host that the runner has fenced.
    fenced: broadcast::Sender<Name>,
}

pub(super) async fn serve(
    settings: Settings,
    mut requests: mpsc::Receiver<Request>,
    writer: ProtocolWriter,
) -> Result<()> {
    let storage = Box::new(StorageServer::new(settings.common.host, settings.storage));
    let runtime = CandidateRuntime::new(settings.common, storage, writer.clone());
    let (fenced, observes_dc) = (broadcast::Sender::new(16), settings.observes_dc);
    let resource = Rc::new(Resource {
        runtime,
        writer,
        state: Cell::new(STOPPED),
        observes_dc,
        fenced,
    });
    let (listener, log) = (TcpListener::bind("127.0.0.1:7200").await?, LogPipe::new(&settings.dir));
    let (forward, others) = mpsc::channel(1);
    let dispatch = async {
        loop {
            tokio::select! {
                agent = listener.accept() => drop(tokio::task::spawn_local(resource.clone().answer_agent(agent?.0))),
                request = requests.recv() => match request {
                    Some(Request { id, op: Op::Fenced { target } }) => {
                        // The agent may have timed out.
                        let _ = resource.fenced.send(target);
                        resource.writer.answer(id, Outcome::Ok(Answer::Done));
                    }
                    Some(request) => forward.send(request).await?,
                    None => return Ok(()),
                },
            }
        }
    };
    resource.runtime.connected();
    tokio::select! {
        ended = dispatch => ended,
        ended = resource.runtime.serve(others, std::future::pending()) => ended,
        ended = log.follow(|event| resource.read_log(event)) => ended,
    }
}

impl Resource {
    async fn answer_agent(self: Rc<Self>, stream: TcpStream) -> Result<()> {
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.read_line(&mut line).await?;
        let code = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["monitor"] => self.state.get(),
            ["start" | "demote"] => self.change(STARTED),
            ["promote"] => self.change(PROMOTED),
            ["stop"] => self.change(STOPPED),
            ["reboot" | "off", target] => {
                let (target, mut fenced) = (target.parse()?, self.fenced.subscribe());
                self.writer.event(UnsolicitedEvent::FenceRequest { target });
                while fenced.recv().await? != target {}
                0
            }
            // OCF_ERR_UNIMPLEMENTED
            _ => 3,
        };
        Ok(stream.write_all(format!("{code}\n").as_bytes()).await?)
    }

    /// Changes the state of the resource. Returns the exit code for success.
    fn change(&self, state: u8) -> u8 {
        if self.state.replace(state) != state && !self.observes_dc {
            self.set_leader(state == PROMOTED, "the resource was demoted");
        }
        0
    }

    fn read_log(&self, event: LogEvent<'_>) {
        /// States of the controller in which it acts as the DC.
        const DC: &str = "S_INTEGRATION S_FINALIZE_JOIN S_POLICY_ENGINE S_TRANSITION_ENGINE S_IDLE";
        let is_dc = match event {
            _ if !self.observes_dc => return,
            LogEvent::Closed => false,
            LogEvent::Line(line) => match line.split_once("State transition ") {
                // A DC keeps its role during a new election.
                Some((_, change)) if change.contains("-> S_ELECTION") => return,
                Some((_, change)) => DC.split(' ').any(|state| change.split(' ').nth(2) == Some(state)),
                None => return,
            },
        };
        if is_dc != self.runtime.is_leader() {
            self.set_leader(is_dc, "the controller is no longer the DC");
        }
    }

    fn set_leader(&self, leads: bool, reason: &str) {
        self.runtime.step_down(reason);
        if leads {
            self.runtime.lead(Epoch::NONE, Token::NONE);
        }
    }
}
