//! The process that runs beside an unmodified program, and implements the candidate protocol for it.
//!
//! **Start.** The program writes its output to a named pipe ([`program_script`]), so it cannot start before the
//! observer opens the pipe. The observer copies the output to its own log. Kills and pauses affect both processes,
//! unless the signal is state of the machine.
//!
//! **Answers.** The checkers take the answer "leader" as proof that the replica still led when the request was sent.
//! Each source must therefore show the leadership at a later time:
//!
//! - A status page is requested after the request has arrived.
//! - A log has no line `deposed`, although the host has run for the time `delay` since the request arrived.
//! - With `follows`, a page that is requested after the request has arrived also names the replica.
//! - If work is the only signal, the program has written another work line after this time.
//!
//! The observer reads the log to its end before each answer. A work line that it reports after an answer was therefore
//! written after the request was sent.
//!
//! Caveat: a log proves only that the program has not logged a step-down. A blocked program still counts as a leader.
mod address;
mod command_driver;
mod commands;
mod followers;
mod invariants;
mod jobs;
mod key_lines;
mod leadership;
mod leases;
mod line_discovery;
mod line_rules;
mod listeners;
mod load;
mod log;
mod pages;
mod ports;
mod queries;
mod register;
mod replay;
mod sampler;
mod shell;
mod source;
mod startup;
mod unit_ports;
mod variables;
mod votes;
mod witnesses;

pub use command_driver::ClientCommands;
pub(crate) use register::Register;
pub use replay::Replay;
pub use startup::{GATE_PORT, StartupTask};
pub use witnesses::{WitnessSettings, named_lock_server};

use crate::definitions::hosts::{Addresses, add_hostnames};
use anyhow::{Context, Result};
use command_driver::CommandDriver;
use commands::Commands;
use followers::Followers;
use leadership::{Leadership, shortened};
use line_rules::Tick;
use load::Load;
use log::{LogReader, TICK};
use ports::PortDiscovery;
use sampler::Sampler;
use serde::{Deserialize, Serialize};
use splitbrain_adapter::log_stream::{LogFile, OutputPipe};
use splitbrain_adapter::observed::{Observer, serve};
use splitbrain_adapter::protocol_writer::ProtocolWriter;
use splitbrain_adapter::{Helper, helper};
use splitbrain_core::definition::{MembershipCommands, RegisterRequests};
use splitbrain_core::deploy::{Column, Observe, WorkloadCommands};
use splitbrain_core::machines::HOSTNAMES_VARIABLE;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::turns::{DONE_LINE, InvariantKeys, WorkShape};
use splitbrain_core::wire::CandidateLine;
use splitbrain_core::{Answer, Epoch, Name, Nanos, Op, Outcome, Plan, Status, UnsolicitedEvent};
use splitbrain_drivers::{ClientSettings, Clients, Failure, Revocation};
use startup::Wait;
use std::cell::{Cell, OnceCell, RefCell};
use std::fs::File;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use variables::Variables;

/// The helper process. Its settings are [`ObserverSettings`].
pub const HELPER: Helper = Helper {
    kind: "program-observer",
    run: |settings, stdio| {
        helper::run(settings, stdio, |settings, requests, writer| async move {
            serve(ProgramObserver::new(settings, writer.clone())?, requests, &writer).await
        })
    },
};
/// Line that the observer of a server logs at each election, if candidates run their own election on this server.
pub const SERVER_ELECTED_LINE: &str = "splitbrain: this server was elected";

/// Named pipe in the working directory that carries the output of the program.
pub const PIPE: &str = ".splitbrain-output";
/// File that exists after the first start of a host is complete.
const STARTED_MARKER: &str = ".splitbrain-started";
/// Longest wait for the next work line. It is shorter than the timeout of an operation.
const MAX_WORK_WAIT: Duration = Duration::from_millis(1200);
/// Time by which a jump of the clock can prolong a tick.
const LATE_TICK: Duration = Duration::from_millis(100);
/// Number of bytes in one read above which the program could block on a full pipe before the next tick.
const BUSY_BYTES: usize = 32 << 10;
/// Two requests within this time show that the runner watches the host closely.
const CLOSE_WATCH: Duration = Duration::from_secs(1);

/// Returns shell code that must precede the command of an observed program. The code redirects the output, and turns
/// off the block buffering of the C library, Python, Perl and Ruby. A terminal would have the same effect, but many
/// programs change their log format on a terminal. Descriptor 9 keeps the pipe open after a redirection of the output.
///
/// No variable depends on another one, because the program can replace each. A path in `RUBYOPT` can have no space.
pub fn program_script() -> String {
    format!(
        r#"[ -p {PIPE} ] || mkfifo {PIPE} || exit; exec >{PIPE} 2>&1 9>&1
export PYTHONUNBUFFERED="${{PYTHONUNBUFFERED-1}}" PERLIO="${{PERLIO-:unix}}"
case $PWD in *[[:space:]]*) hooks=$(mktemp -d) ;; *) hooks=$PWD/.splitbrain ;; esac
[ -s "$hooks/unbuffered.rb" ] || {{ mkdir -p "$hooks" && echo 'STDOUT.sync = true' >"$hooks/unbuffered.rb"; }}
export RUBYOPT="$RUBYOPT -r$hooks/unbuffered.rb"
if preload=$(stdbuf -oL printenv LD_PRELOAD 2>/dev/null); then export LD_PRELOAD="$preload" _STDBUF_O=L; fi
"#
    )
}

/// Returns shell code that runs `script`, and stays if it exits with 0 by itself. Its host then counts as healthy.
pub fn staying_after(script: &str) -> String {
    format!(
        r#"trap 'terminated=1' TERM
(
{script}
)
status=$?; [ "$status$terminated" = 0 ] || exit "$status"
trap - TERM; printf '\n%s\n' '{DONE_LINE}'; exec sleep 2000000000"#
    )
}

/// Settings of the observer on one host. The observer has the working directory and the variables of the program.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObserverSettings {
    /// Host of the observer.
    pub host: Name,
    /// Addresses of all hosts.
    pub addresses: Addresses,
    /// Steps of the first start.
    pub steps: Vec<StartupTask>,
    /// Time after which the observer logs what its steps wait for. It gives up after a multiple of this time.
    pub start_timeout: Nanos,
    /// Signal of the program, or `None` if the host only runs commands.
    pub observe: Option<Observe>,
    /// Whether the election is the one that the run judges. Otherwise, elections only log [`SERVER_ELECTED_LINE`].
    pub is_judged: bool,
    /// API servers for the source `lease`. Without them, the observer runs `kubectl`.
    pub kubernetes: Option<KubernetesApi>,
    /// Commands for the operations `insert` and `scan`.
    pub workload: Option<WorkloadCommands>,
    /// Command that lists the effects in the operation `scan`.
    pub effects: Option<String>,
    /// Words that stand for each host in the effects (default: its name and its address).
    pub writers: Option<Vec<(String, Name)>>,
    /// Keys and jobs of the election.
    pub keys: KeySettings,
    /// Clients of this host, if it has any.
    pub clients: Option<ClientSettings>,
    /// Commands that the clients use instead of a driver.
    pub client_commands: Option<ClientCommands>,
    /// Ports that a discovery run may ask.
    pub discovery: DiscoveryScope,
    /// Witness of this host, if it has one.
    pub witness: Option<WitnessSettings>,
    /// Factor by which the observer reads its log and its status page less often. 0 counts as 1.
    pub polling_factor: u32,
    /// Time between two samples while the runner asks rarely.
    pub quiet_sampling: Option<Nanos>,
    /// The command `load`, if this host is a replica.
    pub load: Option<String>,
    /// The invariants that this host checks.
    pub invariants: Vec<(String, InvariantKeys)>,
    /// Commands for the operation `reconfigure`.
    pub membership: Option<MembershipCommands>,
    /// Requests for the operations `get`, `set` and `cas`.
    pub register: Option<RegisterRequests>,
}

/// Says which ports a discovery run may ask, and at which address.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DiscoveryScope {
    /// Whether the program runs before its observer, so that the ports that are open already can be its own.
    pub has_older_ports: bool,
    /// Whether the address of the host survives a restart.
    pub has_fixed_address: bool,
    /// The units of an attached machine, which can have further services.
    pub units: Vec<String>,
}

/// Settings for the keys and the jobs of the judged election.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeySettings {
    /// Fields of each row of the effects.
    pub columns: Option<Vec<Column>>,
    /// Whether each key has its own leader.
    pub is_keyed: bool,
    /// Whether the hosts have jobs, but no leaders.
    pub is_pool: bool,
    /// The key `shape` of the plan.
    pub shape: Option<WorkShape>,
}

impl KeySettings {
    /// Only the judged election has keys and jobs, but any host can read the effects.
    pub fn of(plan: &Plan, is_judged: bool) -> KeySettings {
        let sources = Sources::of(plan);
        KeySettings {
            shape: if is_judged { plan.deploy.shape } else { None },
            is_keyed: is_judged && sources.has_keys,
            is_pool: is_judged && sources.leader.is_none() && sources.reign != Some(Source::Write),
            columns: plan.deploy.effects.as_ref().and_then(|effects| effects.columns.clone()),
        }
    }
}

/// Access to the built-in Kubernetes API servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesApi {
    /// Addresses of the servers.
    pub servers: Vec<SocketAddr>,
    /// Bearer token that the servers accept.
    pub token: String,
}

struct ProgramObserver {
    settings: ObserverSettings,
    tick: Tick,
    quiet_sampling: Option<Duration>,
    /// Empty unless the host has a witness.
    revocations: OnceCell<mpsc::UnboundedSender<Revocation>>,
    writer: ProtocolWriter,
    leadership: Leadership,
    commands: Commands,
    /// `None` unless the replica names its leader.
    followers: Option<Followers>,
    load: Option<Load>,
    register: Option<Register>,
    /// `None` until the program starts.
    log: RefCell<Option<LogReader>>,
    /// The pipe of `log`.
    output: OnceCell<OwnedFd>,
    /// Signals that another task has opened the log, or has read lines.
    log_changed: Notify,
    /// Signals a new entry of `waiting`.
    sample_wanted: Notify,
    /// Times of the last two requests for a sample.
    asked: Cell<[Instant; 2]>,
    /// Requests that wait for the next sample.
    waiting: RefCell<Vec<oneshot::Sender<Result<(), String>>>>,
    /// Empty until the start of the host is complete.
    clients: OnceCell<Clients>,
}

impl ProgramObserver {
    fn new(mut settings: ObserverSettings, writer: ProtocolWriter) -> Result<ProgramObserver> {
        if let Ok(hostnames) = std::env::var(HOSTNAMES_VARIABLE) {
            let words = settings.writers.get_or_insert_with(|| settings.addresses.words());
            add_hostnames(words, &hostnames);
            settings
                .clients
                .iter_mut()
                .for_each(|clients| add_hostnames(&mut clients.servers, &hostnames));
            settings
                .witness
                .iter_mut()
                .for_each(|witness| add_hostnames(&mut witness.holders, &hostnames));
        }
        let expand = |text: &str| settings.addresses.expand(text, settings.host);
        let register = settings
            .register
            .as_ref()
            .map(|requests| Register::new(requests, expand));
        Ok(ProgramObserver {
            register: register.transpose().map_err(anyhow::Error::msg)?,
            leadership: Leadership::new(if settings.is_judged {
                writer.clone()
            } else {
                election_logger()
            }),
            commands: Commands::new(&settings)?,
            followers: Followers::new(&settings)?,
            load: settings
                .load
                .as_ref()
                .map(|command| Load::new(settings.addresses.expand(command, settings.host))),
            tick: Tick(TICK * settings.polling_factor.max(1)),
            quiet_sampling: settings.quiet_sampling.map(Duration::from),
            settings,
            revocations: OnceCell::new(),
            writer,
            log: RefCell::default(),
            output: OnceCell::new(),
            log_changed: Notify::new(),
            sample_wanted: Notify::new(),
            asked: Cell::new([Instant::now(); 2]),
            waiting: RefCell::default(),
            clients: OnceCell::new(),
        })
    }

    /// `is_first` is `false` after a restart of the host.
    async fn start_clients(&self, is_first: bool, wait: &Wait) -> Result<()> {
        let Some(mut settings) = self.settings.clients.clone() else {
            return Ok(());
        };
        let variables = Variables::read([&settings.client.url], wait).await?;
        for address in &mut settings.addresses {
            address.url = variables.fill(&address.url).map_err(anyhow::Error::msg)?;
        }
        let own = settings
            .addresses
            .iter()
            .find(|address| address.server.is_some_and(|(host, _)| host == settings.host));
        if let Some(own) = own
            && is_first
            && settings.client.await_servers == Some(true)
        {
            wait.log_in(settings.connector(own)?.as_ref()).await?;
        }
        let commands = self
            .settings
            .client_commands
            .clone()
            .map(CommandDriver::new)
            .transpose()
            .map_err(anyhow::Error::msg)?;
        let writer = self.writer.clone();
        let clients = Clients::start(
            settings.clone(),
            |address| {
                commands
                    .clone()
                    .map_or_else(|| settings.connector(address), |driver| Ok(Box::new(driver)))
            },
            move |event| writer.write_event(event),
        )?;
        self.clients.get_or_init(|| clients);
        Ok(())
    }

    /// Returns `true` if the program has no signal. The runner then says when its server acknowledges writes.
    fn leads_by_writes(&self) -> bool {
        let is_empty = |observe: &Observe| observe.has_no_source() && observe.writes.is_none();
        self.settings.observe.as_ref().is_some_and(is_empty) && !self.settings.keys.is_pool
    }

    /// Executes the steps of the start. Returns the socket of the gate, if the host has one.
    async fn start(&self, is_first: bool, wait: &Wait) -> Result<Option<TcpListener>> {
        let ObserverSettings { host, addresses, .. } = &self.settings;
        let mut gate = None;
        for step in &self.settings.steps {
            match step {
                // The runner says when, so that the start meets its faults.
                StartupTask::StartProgram if is_first && self.settings.keys.shape == Some(WorkShape::Once) => {}
                StartupTask::StartProgram => self.start_program().await?,
                _ if !is_first => {}
                StartupTask::Connect(address) => wait.connect(*address).await?,
                StartupTask::Repeat { key, command } => {
                    wait.repeat(key, &addresses.expand(command, *host)).await?;
                }
                StartupTask::SkipEffects { must_succeed } => self.commands.skip_effects(*must_succeed, wait).await?,
                StartupTask::ExpectNoValues => self.commands.expect_no_values().await?,
                StartupTask::OpenGate => {
                    let listener = TcpListener::bind((addresses.0[host], GATE_PORT));
                    gate = Some(listener.with_context(|| format!("failed to listen on port {GATE_PORT}"))?);
                }
            }
        }
        // An observer that only has a witness needs no disk, which a fault may have broken.
        if is_first && (!self.settings.steps.is_empty() || self.settings.clients.is_some()) {
            let marker = File::create(STARTED_MARKER).and_then(|file| file.sync_all());
            marker
                .and_then(|()| File::open(".")?.sync_all())
                .context("failed to create a marker file")?;
        }
        Ok(gate)
    }

    async fn start_program(&self) -> Result<()> {
        let observe = self.settings.observe.as_ref().context("the program is not observed")?;
        let path = observe
            .log
            .as_ref()
            .map(|path| self.settings.addresses.expand(path, self.settings.host));
        let file = path.map(|path| LogFile::at_end(path.as_ref()));
        let pipe = loop {
            match OutputPipe::open(PIPE.as_ref()) {
                Err(error) if error.kind() == ErrorKind::NotFound => sleep(TICK).await,
                opened => break opened.context("failed to open the output of the program")?,
            }
        };
        let _ = self.output.set(pipe.descriptor()?);
        self.log_changed.notify_one();
        self.log
            .replace(Some(LogReader::new(observe, &self.settings, file, pipe, self.tick)?));
        Ok(())
    }

    fn with_log<T: Default>(&self, work: impl FnOnce(&mut LogReader) -> T) -> T {
        self.log.borrow_mut().as_mut().map(work).unwrap_or_default()
    }

    async fn follow_log(&self) -> Result<()> {
        let mut last_lines = Instant::now();
        loop {
            let bytes = self.with_log(|log| Some(log.tick(&self.leadership))).unwrap_or(Ok(0))?;
            let is_busy = bytes > 0 && std::mem::replace(&mut last_lines, Instant::now()).elapsed() < self.tick.0 * 2;
            match self.with_log(|log| log.longest_sleep(&self.leadership)) {
                _ if bytes > BUSY_BYTES => sleep(Duration::from_millis(1)).await,
                // A closed pipe is always readable.
                _ if is_busy || self.with_log(|log| log.has_ended()) => sleep(self.tick.0).await,
                Some(limit) => timeout(limit, self.await_output()).await.unwrap_or(Ok(()))?,
                None => self.await_output().await?,
            }
        }
    }

    /// The pipe is registered only during the wait, because each write to a registered pipe wakes the process.
    async fn await_output(&self) -> Result<()> {
        let Some(output) = self.output.get() else {
            self.log_changed.notified().await;
            return Ok(());
        };
        let output = Receiver::from_owned_fd_unchecked(output.try_clone()?)?;
        tokio::select! {
            ready = output.readable() => ready.context("failed to wait for the output of the program"),
            () = self.log_changed.notified() => Ok(()),
        }
    }

    async fn follow_status(&self, mut sampler: Sampler) -> Result<()> {
        loop {
            let started = Instant::now();
            let waiting = self.waiting.take();
            let result = sampler.sample(&self.leadership).await;
            for request in waiting {
                let _ = request.send(result.clone());
            }
            let pause = sampler.interval.saturating_sub(started.elapsed()).max(self.tick.0);
            // With `follows`, a request does not wait for the interval, in which a resumed leader can step down.
            if self.followers.is_none() {
                sleep(pause).await;
            } else if self.waiting.borrow().is_empty() {
                let _ = timeout(pause, self.sample_wanted.notified()).await;
            }
            let is_quiet =
                || result.is_ok() && self.waiting.borrow().is_empty() && self.asked.get()[0].elapsed() > CLOSE_WATCH;
            if let Some(interval) = self.quiet_sampling
                && is_quiet()
            {
                let _ = timeout(
                    interval.saturating_sub(started.elapsed()),
                    self.sample_wanted.notified(),
                )
                .await;
            }
        }
    }

    /// Waits until the next sample, which begins after this call, is complete.
    async fn await_sample(&self) -> Result<(), String> {
        let (sender, result) = oneshot::channel();
        self.waiting.borrow_mut().push(sender);
        self.asked.update(|[_, last]| [last, Instant::now()]);
        self.sample_wanted.notify_waiters();
        result.await.map_err(|error| error.to_string())?
    }

    /// Waits until a leader would have logged a step-down that happened before this call.
    async fn await_lines(&self, observe: &Observe) -> Result<(), String> {
        if self
            .wait_until(observe.hold().into(), || !self.leadership.leads())
            .await
        {
            return Ok(());
        }
        if !self.with_log(|log| log.rules.is_work_the_signal()) {
            return Ok(());
        }
        self.read_log()?;
        let before = self.with_log(|log| log.rules.work_lines);
        let has_changed = || !self.leadership.leads() || self.with_log(|log| log.rules.work_lines) > before;
        match self.wait_until(MAX_WORK_WAIT, has_changed).await {
            true => Ok(()),
            false => Err("no work line since the request".into()),
        }
    }

    /// Returns `false` if `is_done` has not held within `limit`. The time of a pause does not count.
    async fn wait_until(&self, mut limit: Duration, is_done: impl Fn() -> bool) -> bool {
        while !limit.is_zero() {
            if is_done() {
                return true;
            }
            let began = Instant::now();
            sleep(self.tick.0).await;
            limit = limit.saturating_sub(began.elapsed().min(self.tick.0 + LATE_TICK));
        }
        false
    }

    /// Lets the witness end the grant with this id.
    async fn revoke(&self, grant: u64) -> Outcome {
        let (sender, result) = oneshot::channel();
        let _ = self.revocations.get().map(|witness| witness.send((grant, sender)));
        match result.await {
            Ok(Ok(())) => Outcome::Ok(Answer::Done),
            Ok(Err(Failure::NotDone(why))) => Outcome::Fail(why),
            Ok(Err(failure)) => Outcome::Info(failure.to_string()),
            Err(_) => Outcome::Fail("the host has no witness".into()),
        }
    }

    fn read_log(&self) -> Result<(), String> {
        let read = self.with_log(|log| Some(log.read(&self.leadership))).transpose();
        if let Ok(Some(1..)) = read {
            self.log_changed.notify_one();
        }
        read.map(drop).map_err(|error| format!("{error:#}"))
    }
}

impl Observer for ProgramObserver {
    async fn watch_server(&self) -> Result<()> {
        let observe = self.settings.observe.as_ref();
        let sampler = observe.map(|observe| Sampler::new(observe, &self.settings));
        let sampler = sampler.transpose()?.flatten();
        let start_and_sample = async {
            let is_first = !Path::new(STARTED_MARKER).exists();
            let wait = Wait::new(self.settings.start_timeout.into());
            let _gate = wait.watch(self.start(is_first, &wait)).await?;
            wait.watch(self.start_clients(is_first, &wait)).await?;
            self.writer.write_event(UnsolicitedEvent::Ready);
            match sampler {
                Some(sampler) => self.follow_status(sampler).await,
                None => std::future::pending().await,
            }
        };
        let ports = observe.filter(|observe| observe.survey);
        let ports = ports.map(|_| PortDiscovery::new(&self.settings, &self.leadership));
        let discovery = async {
            match ports {
                Some(ports) => ports?.run().await,
                None => std::future::pending().await,
            }
        };
        let witness = async {
            match &self.settings.witness {
                Some(witness) => {
                    let (sender, revocations) = mpsc::unbounded_channel();
                    self.revocations.get_or_init(|| sender);
                    witnesses::run(witness, &self.settings, self.writer.clone(), revocations).await
                }
                None => std::future::pending().await,
            }
        };
        let addresses = async {
            let Observe { address, port, .. } = self.settings.observe.clone().unwrap_or_default();
            match address {
                Some(address) => address::watch_as_client(address, port, &self.settings, &self.leadership).await,
                None if observe.is_some_and(|observe| observe.survey) => {
                    address::discover(&self.settings, &self.leadership).await
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            ended = addresses => ended,
            ended = witness => ended,
            ended = discovery => ended,
            ended = start_and_sample => ended,
            ended = self.follow_log(), if observe.is_some() => ended,
        }
    }

    async fn observe(&self) -> Result<Status, Outcome> {
        self.clients.get().inspect(|clients| clients.note_request());
        if self.leads_by_writes() || (self.settings.observe.is_none() && self.clients.get().is_some()) {
            return Ok(self.leadership.status());
        }
        let Some(observe) = &self.settings.observe else {
            return Err(helper::unsupported_op_failure(Op::Observe));
        };
        let result = match observe.is_sampled() {
            true => self.await_sample().await,
            false => self.await_lines(observe).await,
        };
        let confirmation = match &self.followers {
            Some(followers) => followers.confirmation().await,
            None => Ok(None),
        };
        self.read_log().map_err(Outcome::Info)?;
        self.with_log(|log| log.rules.note_answer());
        match result {
            Err(error) => Err(Outcome::Fail(shortened(&error))),
            Ok(()) if !observe.is_sampled() && self.with_log(|log| log.has_ended()) => {
                Err(Outcome::Fail("the program does not run".into()))
            }
            Ok(()) => match &self.followers {
                Some(followers) => confirmation
                    .and_then(|page| followers.status(&self.leadership, page))
                    .map_err(|why| Outcome::Info(shortened(&why))),
                None => Ok(self.leadership.status()),
            },
        }
    }

    async fn execute_op(&self, op: Op) -> Outcome {
        match (op, self.clients.get()) {
            (Op::Insert { value }, _) => self.commands.insert(value, self.leadership.leads()).await,
            (Op::Reconfigure { server, is_member, .. }, _) => self.commands.reconfigure(server, is_member).await,
            (Op::Get | Op::Set { .. } | Op::Cas { .. }, _) => match &self.register {
                Some(register) => register.execute(op).await.map_or_else(|failure| failure, Outcome::Ok),
                None => helper::unsupported_op_failure(op),
            },
            (Op::Run { job: grant }, _) => self.revoke(grant).await,
            (Op::Scan, None) => self.commands.scan(&self.writer).await,
            // The scan of the effects precedes the end of the clients.
            (Op::Scan, Some(clients)) if !clients.is_stopping() => self.commands.scan(&self.writer).await,
            (Op::Scan, Some(clients)) => clients.scan().await,
            (Op::Digest, Some(clients)) => clients.stop().await,
            (Op::Release, Some(clients)) => clients.remove().await,
            (Op::Next, _) => {
                if let Some(load) = &self.load {
                    load.run(&self.leadership).await;
                }
                Outcome::Ok(Answer::Done)
            }
            (Op::Read, _) => {
                for (name, keys) in &self.settings.invariants {
                    let check = invariants::check(name, keys, &self.settings).await;
                    check
                        .into_iter()
                        .for_each(|check| self.writer.write_event(UnsolicitedEvent::Invariant(Box::new(check))));
                }
                Outcome::Ok(Answer::Done)
            }
            (Op::Campaign, _) if self.settings.keys.shape == Some(WorkShape::Once) && self.output.get().is_none() => {
                let started = self.start_program().await;
                started.map_or_else(|why| Outcome::Fail(format!("{why:#}")), |()| Outcome::Ok(Answer::Done))
            }
            (Op::Campaign, _) if self.leads_by_writes() => {
                self.leadership.lead(Epoch::NONE);
                Outcome::Ok(Answer::Done)
            }
            (Op::Resign, _) if self.leads_by_writes() => {
                self.leadership.follow("the server no longer acknowledges writes");
                Outcome::Ok(Answer::Done)
            }
            _ => helper::unsupported_op_failure(op),
        }
    }
}

/// Returns a writer that logs [`SERVER_ELECTED_LINE`] for each election, and discards all other events.
fn election_logger() -> ProtocolWriter {
    let (writer, mut lines) = ProtocolWriter::new();
    tokio::task::spawn_local(async move {
        while let Some(line) = lines.recv().await {
            if let CandidateLine::Event(UnsolicitedEvent::Elected { .. }) = line {
                eprintln!("{SERVER_ELECTED_LINE}");
            }
        }
    });
    writer
}
