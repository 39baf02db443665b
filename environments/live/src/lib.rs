//! Implements [`World`] for real processes, on any [`HostBackend`].
//!
//! One event loop reads the logs, and in a sandbox also the taps, the witnesses and the observers (`streams`). Another
//! thread carries out faults and restarts, one at a time. All events go into one queue, which the runner polls. Each
//! process has its own input queue and a limited share of the event queue, so no process can block the runner.
//!
//! **Order.** When the processes of a host are restarted, a new *incarnation* of the host begins. Output from before a
//! restart can still arrive if another process has kept the pipe open. [`World::poll`] ignores the output of earlier
//! incarnations.
//!
//! **Answers.** Each client request can be answered once, and only by the host that received the request. Any other
//! answer is reported as a protocol error (`WorldEvent::InvalidLine`).
//!
//! **Time.** The time of an event is the time at which the control process received the event. Times never decrease
//! from one poll to the next. The runner reads the clock before it sends a request, and after it has received the
//! answer. The recorded interval of an operation therefore contains the real interval. The clock jumps with that of the
//! hosts (`time_skipper`).
mod clock;
mod conditions;
pub mod conformance;
mod endpoints;
pub mod local;
mod log_patterns;
mod machine;
mod mailbox;
pub mod preflight;
mod refusals;
mod samples;
mod scripts;
mod start_log;
mod streams;
mod taps;
mod time_skipper;

use anyhow::{Context, Result};
use clock::Clock;
use machine::{Machine, SharedWorldState, StdinWriters};
use mailbox::{Item, Mailbox};
use splitbrain_core::calendar::{Skip, Tick};
use splitbrain_core::secrets::Secrets;
use splitbrain_core::speed::{Pacing, SpeedReport};
use splitbrain_core::system::Stdio;
use splitbrain_core::wire::Request;
use splitbrain_core::{Action, ClusterLayout, Name, Nanos, Op, ProcessSpec, World, WorldEvent};
use splitbrain_host::backend::HostBackend;
use splitbrain_host::linux::threads::{SpawnedThreads, spawn_named};
use splitbrain_host::load::{SchedulingDelayMeter, is_crowded};
use start_log::StartLog;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use time_skipper::TimeSkipper;

pub use log_patterns::LogPattern;
pub(crate) use streams::Lines;
pub use taps::Taps;

/// Initial limit on the total number of events that the hosts may report. Each request raises the limit by
/// [`EVENTS_PER_REQUEST`] times the number of hosts. The limit keeps the history from growing without bound.
const SPARE_EVENTS: u64 = 1_000_000;
/// Number of events that one request may cause on each host, for example `stored` and `applied`.
const EVENTS_PER_REQUEST: u64 = 4;

/// Runs a test with real hosts and processes. Dropping this value ends all processes and waits for them to exit.
pub struct LiveWorld {
    clock: Clock,
    /// Latest time that was returned to the runner. The times that the runner receives never decrease.
    latest: Cell<Nanos>,
    mailbox: Arc<Mailbox>,
    inputs: StdinWriters,
    /// Unanswered requests. Maps the id of each request to the host that received it.
    asked: BTreeMap<u64, Name>,
    /// Number of further events that the hosts may report.
    event_budget: u64,
    /// Latest reported incarnation (start count) of each host.
    incarnations: BTreeMap<Name, u32>,
    orders: Option<Sender<Order>>,
    worker: Option<JoinHandle<()>>,
    exits: Option<JoinHandle<()>>,
    shared: Arc<SharedWorldState>,
    delay_meter: SchedulingDelayMeter,
    /// The endpoints that the tested programs of each host name.
    endpoints: BTreeMap<Name, BTreeSet<endpoints::Endpoint>>,
    start_log: Arc<Mutex<StartLog>>,
    /// `None` if the run has real speed.
    time_skipper: Option<TimeSkipper>,
    ticks: Vec<Tick>,
}

/// An action that waits for the worker thread.
struct Order {
    id: u64,
    action: Action,
    /// Targets of the action's fault.
    targets: Vec<Name>,
}

/// Optional settings for starting a `LiveWorld`.
#[derive(Default)]
pub struct StartOptions {
    /// Patterns for the process logs. Matching lines are reported to the runner as events.
    pub log_patterns: Vec<LogPattern>,
    /// Processes to run after an upgrade, in the same order as the original processes.
    pub upgraded: Vec<ProcessSpec>,
    /// The hosts that only serve the tested programs. Their timers may be later after a jump.
    pub servers: Vec<Name>,
}

/// Longest real time for which a poll waits, so that the runner can tell a long wait from a stall.
const MAX_POLL: Duration = Duration::from_millis(300);

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("the mutex is not poisoned")
}

/// Executes actions until the world ends.
fn execute_actions(mut machine: Machine, inbox: &Receiver<Order>, secrets: &Secrets) {
    // Time does not jump while an action is open.
    SpawnedThreads::leave();
    for Order { id, action, targets } in inbox {
        // Errors and proofs can contain the names of processes and files.
        let mut result = machine
            .execute_action(&action, &targets)
            .map_err(|why| secrets.mask(&why));
        for proof in result.iter_mut().flatten() {
            proof.observed = secrets.mask(&proof.observed);
        }
        machine.report_event(WorldEvent::ActionCompleted { id, result });
    }
}

impl LiveWorld {
    /// Starts the processes of all hosts, in the given order. Fails if a process cannot be started.
    pub fn start(backend: Arc<dyn HostBackend>, processes: Vec<ProcessSpec>) -> Result<LiveWorld> {
        LiveWorld::start_at_speed(backend, processes, StartOptions::default(), None, &Taps::default())
    }

    /// Like [`LiveWorld::start`], with options, for hosts that can skip idle time, and that can have taps.
    pub fn start_at_speed(
        backend: Arc<dyn HostBackend>,
        processes: Vec<ProcessSpec>,
        StartOptions {
            log_patterns,
            upgraded,
            servers,
        }: StartOptions,
        pacing: Option<Pacing>,
        taps: &Taps,
    ) -> Result<LiveWorld> {
        let clock = Clock::start();
        let mailbox = Arc::new(Mailbox::default());
        let time_skipper = pacing.map(|pacing| {
            let mut skipper = TimeSkipper::start(backend.clone(), (clock.clone(), mailbox.clone()), pacing, servers);
            let candidates = processes.iter().filter(|process| process.stdio == Stdio::Protocol);
            skipper.starting = candidates.map(|process| process.host).collect();
            skipper
        });
        let start_log = Arc::<Mutex<StartLog>>::default();
        for process in &processes {
            let log = backend.logs().log_for_process(process.host, &process.name)?;
            let host = process.host;
            let start_log = start_log.clone();
            let stamps = clock.clone();
            let clock = clock.clone();
            log.start_timestamped_copy(Box::new(move || stamps.now().into()))?;
            let mut report_matches = log_patterns::matcher(&log_patterns, host, clock.clone(), mailbox.clone());
            log.set_line_callback(move |line| {
                report_matches(line);
                lock(&start_log).read(host, line, clock.now());
            });
        }
        taps.start(backend.as_ref(), &clock, &mailbox)?;
        refusals::report(backend.as_ref(), &clock, &mailbox)?;
        let names: Vec<_> = backend
            .cluster_layout()
            .host_locations
            .keys()
            .map(Name::to_string)
            .collect();
        let mut endpoints = BTreeMap::<_, BTreeSet<_>>::new();
        for process in processes.iter().filter(|process| process.is_under_test) {
            for endpoint in endpoints::of_process(process, &names) {
                endpoints.entry(process.host).or_default().insert(endpoint);
            }
        }
        let inputs = StdinWriters::default();
        let shared = Arc::new(SharedWorldState::new(
            backend,
            clock.clone(),
            mailbox.clone(),
            &processes,
        ));
        let mut machine = Machine::new(shared.clone(), inputs.clone(), processes);
        machine.upgraded = upgraded;
        // If a start fails, dropping `world` ends all processes.
        let mut world = LiveWorld {
            clock,
            latest: Cell::new(Nanos::ZERO),
            mailbox,
            inputs,
            asked: BTreeMap::new(),
            event_budget: SPARE_EVENTS,
            incarnations: BTreeMap::new(),
            orders: None,
            worker: None,
            exits: None,
            shared: shared.clone(),
            delay_meter: SchedulingDelayMeter::start()?,
            endpoints,
            start_log,
            time_skipper,
            ticks: Vec::new(),
        };
        let secrets = shared.backend.logs().secrets_to_mask().clone();
        let endings = shared.backend.process_exits();
        world.exits = Some(spawn_named("exits", move || machine::report_exits(&shared, &endings))?);
        machine
            .start_all_processes()
            .map_err(anyhow::Error::msg)
            .context("failed to start the hosts' processes")?;
        let (orders, inbox) = channel();
        world.orders = Some(orders);
        world.worker = Some(spawn_named("actions", move || {
            execute_actions(machine, &inbox, &secrets)
        })?);
        Ok(world)
    }

    /// Measures the scheduling delay less often if the system has long timers.
    pub fn follow_heartbeat(&mut self, heartbeat: Option<Nanos>) {
        self.delay_meter.set_period(Nanos(heartbeat.unwrap_or_default().0 / 15));
    }

    /// Sets the ticks of a run whose pacing has a start.
    pub fn set_ticks(&mut self, ticks: Vec<Tick>) {
        self.ticks = ticks;
    }

    /// Returns the addresses and directories of the hosts.
    pub fn cluster_layout(&self) -> &ClusterLayout {
        self.shared.backend.cluster_layout()
    }

    /// Returns the absolute path of the run's directory.
    pub fn dir(&self) -> &Path {
        self.shared.backend.logs().run_dir()
    }

    fn stamp(&self, at: Nanos) -> Nanos {
        self.latest.set(self.latest.get().max(at));
        self.latest.get()
    }

    /// Returns the event unchanged if it is valid, otherwise [`WorldEvent::InvalidLine`]. An answer to a request is
    /// invalid if the host did not receive the request or has already answered. A reported event is invalid if
    /// `event_budget` is used up. A tap, whose events have no sender, limits them itself.
    fn checked_event(&mut self, of: Option<(Name, u32)>, what: WorldEvent) -> WorldEvent {
        if let (&WorldEvent::EventReported { host, .. }, Some(_)) = (&what, of) {
            if self.event_budget == 0 {
                let what = format!("the candidates reported more than {SPARE_EVENTS} events without a request");
                return WorldEvent::InvalidLine { host, what };
            }
            self.event_budget -= 1;
        }
        let (WorldEvent::Completed { id, .. }, Some((host, _))) = (&what, of) else {
            return what;
        };
        if self.asked.get(id) == Some(&host) {
            self.asked.remove(id);
            return what;
        }
        let what = format!("the candidate answered request {id} twice, or answered a request that it had not received");
        WorldEvent::InvalidLine { host, what }
    }

    /// Waits for an event, and skips the idle time meanwhile. The wait has `began` at this real time.
    fn next_item(&mut self, until: Nanos, began: Instant) -> Option<Item> {
        let Some(skipper) = &mut self.time_skipper else {
            return self.mailbox.take_oldest_event(self.clock.instant_of(until));
        };
        let mut pause = Duration::ZERO;
        loop {
            let end = self.clock.instant_of(until).min(began + MAX_POLL);
            let item = self.mailbox.take_oldest_event(end.min(Instant::now() + pause));
            if item.is_some() || Instant::now() >= end {
                return item;
            }
            pause = skipper.advance(until).min(MAX_POLL);
        }
    }

    /// Whether a host sent this event before its latest restart.
    fn is_stale(&mut self, item: &Item) -> bool {
        if let WorldEvent::Started { host, incarnation } = item.event {
            self.incarnations.insert(host, incarnation);
        }
        item.sender
            .is_some_and(|(host, incarnation)| self.incarnations.get(&host).is_some_and(|now| incarnation < *now))
    }
}

impl World for LiveWorld {
    fn now(&self) -> Nanos {
        self.stamp(self.clock.now())
    }

    fn submit_operation(&mut self, id: u64, host: Name, op: Op) {
        // If the process does not run, the request is dropped. The runner's timeout then ends the operation.
        if let Some(writer) = self.inputs.stdin_of_host(host) {
            let mut line = serde_json::to_vec(&Request { id, op }).expect("the value can be serialized");
            line.push(b'\n');
            self.asked.insert(id, host);
            self.event_budget += EVENTS_PER_REQUEST * self.incarnations.len() as u64;
            writer.queue_line(line);
            self.time_skipper.iter_mut().for_each(TimeSkipper::note_request);
        }
    }

    fn start_action(&mut self, id: u64, action: &Action) {
        self.start_action_against(id, action, &[]);
    }

    fn start_action_against(&mut self, id: u64, action: &Action, targets: &[Name]) {
        if let Some(skipper) = &mut self.time_skipper {
            skipper.begin_action(action);
        }
        let order = Order {
            id,
            action: action.clone(),
            targets: targets.to_vec(),
        };
        let sent = self.orders.as_ref().map(|orders| orders.send(order));
        if !matches!(sent, Some(Ok(()))) {
            let result = Err("the thread that carries out actions has ended".into());
            self.shared.report_event(WorldEvent::ActionCompleted { id, result });
        }
    }

    fn is_start_delayed(&self) -> bool {
        self.shared.backend.is_start_delayed()
    }

    fn is_start_advancing(&self, period: Nanos) -> bool {
        let last_progress = lock(&self.start_log).last_progress;
        last_progress.is_some_and(|time| self.clock.now() < time + period) || is_crowded()
    }

    fn start_obstacles(&self) -> Vec<(Name, String)> {
        lock(&self.start_log).obstacles.clone().into_iter().collect()
    }

    fn unreachable_endpoints(&mut self) -> Vec<String> {
        let backend = self.shared.backend.as_ref();
        let problems = preflight::unreachable(backend, &self.endpoints).into_iter();
        problems
            .map(|problem| backend.logs().secrets_to_mask().mask(&problem))
            .collect()
    }

    fn take_scheduling_delay(&mut self) -> Option<Nanos> {
        Some(self.delay_meter.take_longest_delay())
    }

    fn pacing(&self) -> Option<Pacing> {
        self.time_skipper.as_ref().map(|skipper| skipper.pacing)
    }

    fn allow_jumps(&mut self, is_allowed: bool) {
        if let Some(skipper) = &mut self.time_skipper {
            skipper.is_allowed = is_allowed;
        }
    }

    fn skipped(&self) -> Nanos {
        self.time_skipper
            .as_ref()
            .map_or(Nanos::ZERO, |skipper| skipper.skipped)
    }

    fn speed_report(&self) -> Option<SpeedReport> {
        self.time_skipper.as_ref().map(TimeSkipper::report)
    }

    fn ticks(&self) -> &[Tick] {
        &self.ticks
    }

    fn skip(&mut self, skip: Skip) -> Result<bool, String> {
        self.time_skipper
            .as_mut()
            .map_or(Ok(false), |skipper| skipper.skip(skip))
    }

    fn poll(&mut self, until: Nanos) -> Option<(Nanos, WorldEvent)> {
        let began = Instant::now();
        self.mailbox.scripts().release(began);
        loop {
            let item = self.next_item(until, began)?;
            self.time_skipper
                .iter_mut()
                .for_each(|skipper| skipper.note_event(&item.event));
            if !self.is_stale(&item) {
                return Some((
                    self.stamp(item.received_at),
                    self.checked_event(item.sender, item.event),
                ));
            }
        }
    }
}

impl Drop for LiveWorld {
    fn drop(&mut self) {
        self.shared.shut_down();
        self.inputs.close_all();
        self.mailbox.close();
        self.orders = None;
        for thread in [self.worker.take(), self.exits.take()].into_iter().flatten() {
            let _ = thread.join();
        }
    }
}
