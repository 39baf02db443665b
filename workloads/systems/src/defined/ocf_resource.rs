//! A resource that a cluster manager such as Pacemaker can promote through the OCF resource agent API. The module also
//! provides a fence agent.
//!
//! The resource is a helper process on each host. After the action `promote`, it writes to the storage until the action
//! `demote`. The writes have no fencing token. The script [`AGENT_SCRIPT`] sends each action to the helper over a local
//! TCP connection.
//!
//! The fence agent asks the runner to kill the target host, and reports success when the runner confirms the kill. The
//! runner restarts the target about one second later.
//!
//! Caveat: the fencing device is always reachable, even during a partition.
use anyhow::Result;
use regex::Regex;
use serde::{Deserialize, Serialize};
use splitbrain_adapter::candidate_runtime::{CandidateRuntime, CommonSettings, StoreClient};
use splitbrain_adapter::log_pipe::{LogEvent, LogPipe};
use splitbrain_adapter::protocol_writer::ProtocolWriter;
use splitbrain_adapter::{Helper, client_system, helper, processes};
use splitbrain_core::definition::{CoordinatorLines, Definition, ManagedResource};
use splitbrain_core::deploy::Deploy;
use splitbrain_core::system::Stdio;
use splitbrain_core::wire::Request;
use splitbrain_core::{Answer, ClusterLayout, Epoch, Name, Op, Outcome, Plan, ProcessSpec, UnsolicitedEvent};
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, mpsc};

/// Bash script that is both the resource agent and the fence agent.
const AGENT_SCRIPT: &str = include_str!("ocf_agent.sh");
/// Operations of the resource.
pub(super) const OPERATIONS: &[&str] = &["observe", "write", "read", "next", "run", "fenced"];
/// Helper process that implements the resource.
pub(crate) const HELPER: Helper = Helper {
    kind: "ocf-resource",
    run: |settings, stdio| helper::run(settings, stdio, serve),
};

/// Checks the table `[resource]`, and the rest of its definition.
pub(super) fn check(resource: &ManagedResource, definition: &Definition, deploy: &Deploy) -> Result<(), String> {
    let has_servers = deploy.server.is_some() || deploy.server_system.is_some() || definition.membership.is_some();
    if has_servers || deploy.judged_signal().is_some() || deploy.uses_fencing_tokens {
        return Err("[resource] needs tokens = false and [deploy.candidate], without servers and observe".into());
    }
    let patterns = resource.coordinator.as_ref().map(Coordinator::new).transpose();
    patterns
        .map(drop)
        .map_err(|why| format!("[resource.coordinator]: {why}"))
}

/// Returns the processes of the storage, of the resources, and of the `managers`. Each manager gets the agent as the
/// file `agent.sh`.
pub(super) fn process_specs(
    managers: Vec<ProcessSpec>,
    coordinator: Option<CoordinatorLines>,
    plan: &Plan,
    site: &ClusterLayout,
) -> Vec<ProcessSpec> {
    let work_duration = client_system::parse_work_duration(plan).expect("the plan was checked before the deployment");
    let mut specs = vec![processes::storage_process_spec(plan, site)];
    for mut manager in managers {
        // Each host has one such process. The others are those of the keys `processes` and `logs`.
        if manager.stdio == Stdio::Protocol {
            let host = manager.host;
            let settings = Settings {
                common: CommonSettings {
                    host,
                    work_duration,
                    campaigns_on_demand: false,
                },
                storage: processes::storage_address(site),
                dir: site.host_locations[&host].dir.clone(),
                coordinator: coordinator.clone(),
            };
            specs.push(HELPER.process_spec(site, host, "resource", &settings));
            let agent = settings.dir.join("agent.sh");
            manager.argv = processes::create_file_then_exec(&agent, &[AGENT_SCRIPT.to_string()], manager.argv);
            manager.stdio = Stdio::Log;
        }
        specs.push(manager);
    }
    specs
}

#[derive(Serialize, Deserialize)]
struct Settings {
    common: CommonSettings,
    storage: SocketAddr,
    dir: PathBuf,
    /// With these lines, the coordinator of the cluster leads, and not the promoted resource.
    coordinator: Option<CoordinatorLines>,
}

struct Coordinator {
    elected: Regex,
    deposed: Regex,
}

impl Coordinator {
    fn new(lines: &CoordinatorLines) -> Result<Coordinator, regex::Error> {
        Ok(Coordinator {
            elected: Regex::new(&lines.elected)?,
            deposed: Regex::new(&lines.deposed)?,
        })
    }
}

/// Exit codes of the OCF action `monitor`.
const STARTED: u8 = 0;
const STOPPED: u8 = 7;
const PROMOTED: u8 = 8;

struct Resource {
    runtime: Rc<CandidateRuntime>,
    writer: ProtocolWriter,
    state: Cell<u8>,
    coordinator: Option<Coordinator>,
    /// Announces each host that the runner has fenced.
    fenced: broadcast::Sender<Name>,
}

async fn serve(settings: Settings, mut requests: mpsc::Receiver<Request>, writer: ProtocolWriter) -> Result<()> {
    let storage = StoreClient::spawn(settings.common.host, settings.storage);
    let runtime = CandidateRuntime::new(settings.common, storage, writer.clone());
    let resource = Rc::new(Resource {
        runtime,
        writer,
        state: Cell::new(STOPPED),
        coordinator: settings.coordinator.as_ref().map(Coordinator::new).transpose()?,
        fenced: broadcast::Sender::new(16),
    });
    let listener = TcpListener::bind("127.0.0.1:7200").await?;
    let log = LogPipe::new(&settings.dir);
    let (forward, others) = mpsc::channel(1);
    let dispatch = async {
        loop {
            tokio::select! {
                agent = listener.accept() => drop(tokio::task::spawn_local(resource.clone().answer_agent(agent?.0))),
                request = requests.recv() => match request {
                    Some(Request { id, op: Op::Fenced { target } }) => {
                        // The agent may have timed out.
                        let _ = resource.fenced.send(target);
                        resource.writer.write_answer(id, Outcome::Ok(Answer::Done));
                    }
                    Some(request) => forward.send(request).await?,
                    None => return Ok(()),
                },
            }
        }
    };
    resource.runtime.mark_connected();
    tokio::select! {
        ended = dispatch => ended,
        ended = resource.runtime.campaign_and_serve_requests(others, std::future::pending()) => ended,
        ended = log.follow(|event| resource.read_log(event)) => ended,
    }
}

impl Resource {
    async fn answer_agent(self: Rc<Self>, stream: TcpStream) -> Result<()> {
        let mut stream = BufReader::new(stream);
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        let code = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["monitor"] => self.state.get(),
            ["start" | "demote"] => self.change(STARTED),
            ["promote"] => self.change(PROMOTED),
            ["stop"] => self.change(STOPPED),
            ["reboot" | "off", target] => {
                let target = target.parse()?;
                let mut fenced = self.fenced.subscribe();
                self.writer.write_event(UnsolicitedEvent::FenceRequest { target });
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
        if self.state.replace(state) != state && self.coordinator.is_none() {
            self.set_leader(state == PROMOTED, "the resource was demoted");
        }
        0
    }

    fn read_log(&self, event: LogEvent<'_>) {
        let Some(coordinator) = &self.coordinator else { return };
        let leads = match event {
            LogEvent::Line(line) if coordinator.elected.is_match(line) => true,
            LogEvent::Line(line) if !coordinator.deposed.is_match(line) => return,
            _ => false,
        };
        if leads != self.runtime.is_leader() {
            self.set_leader(leads, "the host no longer coordinates the cluster");
        }
    }

    fn set_leader(&self, leads: bool, reason: &str) {
        self.runtime.step_down(reason);
        if leads {
            self.runtime.become_leader(Epoch::NONE);
        }
    }
}
