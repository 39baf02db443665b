//! The event loop of a run.
//!
//! The loop runs in one thread. In each iteration, the loop calls the generators, executes their commands, and waits
//! for the next event. Each event is first passed to the generators and then recorded. A command is recorded before it
//! is executed. A run has these phases:
//!
//! - *setup*: hosts start and become ready, and a first leader is elected.
//! - *faults*: the loop invokes operations and injects faults until the time limit of the plan, or until the last
//!   episode has ended.
//! - *heal*: the nemesis heals all faults.
//! - *recovery*: the loop waits until all hosts agree on one leader, or until the promised recovery time has passed.
//! - *final*: the loop queries all hosts again, and waits for the storage to confirm every successful client write.
//!   If an election has just begun, it repeats the queries for the rest of the recovery time.
//! - *end*: the history is complete.
//!
//! A phase extender can prolong the phases *setup* and *recovery*, so that faults meet a system at work, and anomalies
//! have the time to show.
//!
//! A run fails if a helper process exits, if a host is lost, or if the effect of a fault cannot be verified. If a run
//! fails or is interrupted, the loop records an `aborted` event with the reason. After an `aborted` event, only the
//! phases *heal* and *end* follow.
//!
//! If a process of the tested system crashes after the setup phase, the loop restarts it, and the run continues.
//!
//! If the control process was suspended for some time, the loop records a `stalled` event and extends the current
//! phase. A remote host heals its own faults if the control process is silent for longer than `Limits::dead_man`. A
//! stall that is longer than this time therefore fails the run.
//!
//! Caveat: the time of an event is the time at which the runner received the event. An operation may therefore have
//! completed before the recorded time. A late completion time only makes the operation appear longer, so it cannot
//! cause a false violation.
mod actions;
mod calendar;
mod episodes;
mod fence_requests;
mod pace;
mod phases;
mod reconfiguration;
mod requests;
mod restarts;
mod revocations;
mod standbys;
mod stonith;

use crate::protocol_checks::ProtocolChecks;
use crate::run_state::{self, ActionPurpose, RunState};
use splitbrain_analysis::keys::Holders;
use splitbrain_analysis::writers::DerivedReigns;
use splitbrain_core::event::{FaultStep, Kind, Process, RunPhase};
use splitbrain_core::generator::PhaseExtender;
use splitbrain_core::op::Outcome;
use splitbrain_core::plan::FencingDevice;
use splitbrain_core::world::{World, WorldEvent};
use splitbrain_core::{Body, Command, Event, Generator, HostSpec, Name, Nanos, NextCommand, Plan, SmallMap};

/// Time limits of the event loop, measured by the clock of the environment.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Duration of the faults phase.
    pub time_limit: Nanos,
    /// Timeout of an operation. After this time, an operation without an answer gets the outcome `info` (unknown).
    pub operation_timeout: Nanos,
    /// Timeout of the setup phase.
    pub setup_timeout: Nanos,
    /// Time for which the heal phase may make no progress.
    pub heal_timeout: Nanos,
    /// Maximum duration of the recovery phase. The system promises that a leader is elected within this time.
    pub recovery_timeout: Nanos,
    /// Maximum time for which the harness itself may be suspended during a run. A longer suspension fails the run,
    /// because remote hosts heal their own faults after this time.
    pub dead_man: Nanos,
    /// Whether the final phase also checks that each candidate takes over within `recovery_timeout`.
    pub checks_standbys: bool,
}

impl Limits {
    /// Creates limits with default timeouts. `time_limit` is the duration of the faults phase.
    pub fn new(time_limit: Nanos, recovery: Nanos) -> Limits {
        Limits {
            time_limit,
            operation_timeout: Nanos::secs(2),
            setup_timeout: Nanos::secs(30),
            heal_timeout: Nanos::secs(10),
            recovery_timeout: recovery,
            dead_man: splitbrain_core::environment::HostSettings::default().dead_man,
            checks_standbys: false,
        }
    }
}

/// Result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// The run reached its planned end.
    Complete,
    /// The run was stopped early, and all faults were healed.
    Interrupted,
    /// The run failed because of an error in the environment or on a host. The text is the reason.
    Failed(String),
}

/// Inputs of the event loop.
pub struct EventLoopInputs<'a> {
    /// Environment that contains the hosts, which are real or simulated.
    pub world: &'a mut dyn World,
    /// All hosts of the run.
    pub hosts: &'a [HostSpec],
    /// Describes how the harness learns which host leads. The text is used in error messages.
    pub belief_source: &'a str,
    /// Generator of faults.
    pub nemesis: &'a mut dyn Generator,
    /// Generator of operations.
    pub workload: &'a mut dyn Generator,
    /// Time limits of the phases and operations.
    pub limits: Limits,
    /// Device that stops old leaders. `None` disables STONITH.
    pub fencing_device: Option<FencingDevice>,
    /// Whether the runner executes `fence-request` events, in which one host asks to stop another host. If `false`,
    /// these events are only recorded.
    pub accepts_fence_requests: bool,
    /// Function that records an event. If the function returns an error, the run ends.
    pub record_event: &'a mut dyn FnMut(Event) -> Result<(), String>,
    /// Function that returns a reason if the run must end early. The loop calls this function at least every 100 ms.
    /// With the plan of a program that has long timers, the time is up to 300 ms.
    pub stop_reason: &'a dyn Fn() -> Option<String>,
}

/// Receives each event before it is recorded.
pub type Watcher<'a> = &'a dyn Fn(&Event);

/// Executes a run of `plan` from the setup phase to the end phase. Returns how the run ended.
pub fn execute_run<'a>(
    setup: EventLoopInputs<'a>,
    plan: &Plan,
    phase_extender: Option<Box<dyn PhaseExtender>>,
    watcher: Option<Watcher<'a>>,
) -> RunOutcome {
    let revocations = revocations::Revocations::of(plan, setup.limits.recovery_timeout);
    let pace = setup.world.pacing().map(|pacing| pace::Pace::new(pacing, plan));
    // Such a host has not crashed if it exits in the setup phase, and is restarted.
    let restarting = &plan.compose.restarting;
    let untouched = standbys::UntouchedStandbys::of(plan, setup.hosts);
    let requests = requests::Requests::of(plan, setup.hosts);
    let heartbeat = plan.heartbeat().unwrap_or_default();
    let mut state = RunState::new(setup.hosts);
    state.holders = Holders::new(plan);
    let workers = state.hosts_accepting_operations();
    let calendar = calendar::Calendar::new(plan, setup.world.ticks(), workers);
    let mut run = Loop {
        last_tick: setup.world.now(),
        last_stall: None,
        phase_extension: Nanos::ZERO,
        recovery_deadline: Nanos::ZERO,
        active_faults: SmallMap::default(),
        input: setup,
        state,
        phase_extender,
        watcher,
        pace,
        calendar,
        episode_gate: episodes::EpisodeGate::of(plan),
        follows_exits: plan.follows_exits(),
        heartbeat,
        is_prolonged: false,
        setup_extension: Nanos::ZERO,
        checks: ProtocolChecks::default(),
        restarts: restarts::Restarts::new(restarting),
        stonith: stonith::Stonith::default(),
        fence_requests: Default::default(),
        reconfiguration: None,
        revocations,
        requests,
        derived_reigns: DerivedReigns::of(plan).map(Box::new),
        untouched,
        deferred_addition: None,
        index: 0,
        last: Nanos::ZERO,
        failure: None,
        interrupted: false,
        nemesis_done: false,
        generators_done: false,
    };
    run.enter(RunPhase::Setup);
    while run.step() {}
    match (run.failure, run.interrupted) {
        (Some(why), _) => RunOutcome::Failed(why),
        (None, true) => RunOutcome::Interrupted,
        (None, false) => RunOutcome::Complete,
    }
}

/// Maximum time between two calls of [`EventLoopInputs::stop_reason`].
const MAX_WAIT: Nanos = Nanos::millis(100);
/// Shortest gap between two iterations of the loop that is recorded as a stall.
const MIN_STALL: Nanos = Nanos::secs(1);

struct Loop<'a> {
    input: EventLoopInputs<'a>,
    state: RunState,
    phase_extender: Option<Box<dyn PhaseExtender>>,
    watcher: Option<Watcher<'a>>,
    /// `None` if the run has real speed.
    pace: Option<pace::Pace>,
    /// `None` unless the plan has a schedule.
    calendar: Option<Box<calendar::Calendar>>,
    episode_gate: episodes::EpisodeGate,
    follows_exits: bool,
    /// Zero if the hosts are always asked often.
    heartbeat: Nanos,
    /// Whether the phase extender keeps the current phase open, also beyond its time limit.
    is_prolonged: bool,
    /// Time that the setup phase has got beyond its limit, because the start advanced.
    setup_extension: Nanos,
    checks: ProtocolChecks,
    restarts: restarts::Restarts,
    stonith: stonith::Stonith,
    fence_requests: fence_requests::FenceRequests,
    reconfiguration: Option<reconfiguration::PendingStep>,
    /// `None` unless the plan has the fault `revoke`.
    revocations: Option<revocations::Revocations>,
    requests: requests::Requests,
    /// `None` unless writes or work are the only signal.
    derived_reigns: Option<Box<DerivedReigns>>,
    untouched: standbys::UntouchedStandbys,
    /// Request to add a server to the cluster. The request is postponed until that server has started.
    deferred_addition: Option<splitbrain_core::Op>,
    /// Index of the next event in the history.
    index: u64,
    /// Time of the last event.
    last: Nanos,
    failure: Option<String>,
    interrupted: bool,
    /// Whether the nemesis has returned its last command.
    nemesis_done: bool,
    /// Whether the nemesis and the workload have returned their last commands.
    generators_done: bool,
    /// Injected faults whose healing has not started, each with the time of its next verification.
    active_faults: SmallMap<u32, (FaultStep, Nanos)>,
    /// Time at which the loop last read the clock to detect a stall.
    last_tick: Nanos,
    /// End time and duration of the last stall. A stall is a period in which the event loop did not run.
    last_stall: Option<(Nanos, Nanos)>,
    /// Time by which the current phase is extended, for example because the control process was suspended.
    phase_extension: Nanos,
    /// End of the promised recovery time, once the hosts have agreed within it. Otherwise zero.
    recovery_deadline: Nanos,
}

impl Loop<'_> {
    /// Executes one iteration of the event loop. Returns `false` after the end of the run.
    fn step(&mut self) -> bool {
        let now = self.detect_stall();
        if !self.interrupted
            && let Some(why) = (self.input.stop_reason)()
        {
            self.interrupted = true;
            self.abort(why, None);
        }
        if self.failure.is_some() && self.phase() < RunPhase::Heal {
            self.enter(RunPhase::Heal);
        }
        if self.input.fencing_device.is_some() {
            self.advance_stonith(now);
        }
        if self.input.accepts_fence_requests {
            self.advance_fence_requests(now);
        }
        if self.calendar.is_some() {
            self.advance_calendar(now);
        }
        if let Some(phase_extender) = &mut self.phase_extender {
            self.input.nemesis.hold_faults(phase_extender.held_hosts(now));
            if phase_extender.ends_faults(now) {
                self.input.nemesis.end_faults(now);
            }
        }
        self.advance_episodes(now);
        let wake = self.run_generators(now);
        self.generators_done = wake.is_none();
        if self.reconfiguration.is_some() {
            self.advance_reconfiguration(now);
        }
        self.verify_due_faults(now);
        self.advance_revocations(now);
        self.advance_requests(now);
        self.restart_crashed_host(now);
        self.time_out(now);
        if self.advance(now) {
            return self.state.view.phase != Some(RunPhase::End);
        }
        let deadline = self.state.next_operation_deadline(self.input.limits.operation_timeout);
        let until = wake
            .unwrap_or(Nanos::MAX)
            .min(deadline)
            .min(if self.is_prolonged {
                Nanos::MAX
            } else {
                self.phase_end()
            })
            .min(now + self.max_wait());
        self.prepare_wait(now, until);
        let polled = self.input.world.poll(until);
        self.end_wait();
        if let Some((time, event)) = polled {
            self.detect_stall();
            self.world_event(time, event);
        } else if self.calendar.is_some() {
            self.skip_time();
        }
        self.phase() != RunPhase::End
    }

    /// Records a stall if the loop has not run for some time. Returns the current time.
    #[inline]
    fn detect_stall(&mut self) -> Nanos {
        let now = self.input.world.now();
        let duration = now - std::mem::replace(&mut self.last_tick, now);
        if duration >= MIN_STALL {
            self.record_stall(now, duration);
        }
        now
    }

    #[cold]
    fn record_stall(&mut self, now: Nanos, duration: Nanos) {
        self.record(now, Process::Control, Kind::Info, Body::Stalled { duration }, None);
        self.phase_extension += duration;
        let limit = self.input.limits.dead_man;
        if duration > limit {
            self.fail(format!(
                "the control process was stopped for {duration}, longer than the dead-man time of {limit}: \
                     keep the process running, or increase --dead-man"
            ));
        }
        self.last_stall = Some((now, duration));
    }

    fn phase(&self) -> RunPhase {
        self.state.view.phase.expect("the loop begins by entering a phase")
    }

    /// Executes commands from the workload and the nemesis until neither has a command ready. Returns the time at which
    /// this function must be called again, or `None` if workload and nemesis have finished.
    fn run_generators(&mut self, now: Nanos) -> Option<Nanos> {
        loop {
            let nemesis = match self.input.nemesis.next(now, &self.state.view) {
                NextCommand::Execute(command) => {
                    self.nemesis_done = false;
                    self.execute(command);
                    continue;
                }
                NextCommand::Wait(at) => Some(at.max(now + Nanos(1))),
                NextCommand::Done => None,
            };
            self.nemesis_done = nemesis.is_none();
            if self.failure.is_some() || self.interrupted {
                return nemesis;
            }
            match self.input.workload.next(now, &self.state.view) {
                NextCommand::Execute(command) => self.execute(command),
                NextCommand::Wait(at) => return Some(at.max(now + Nanos(1)).min(nemesis.unwrap_or(Nanos::MAX))),
                NextCommand::Done => return nemesis,
            }
        }
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Invoke { host, lane, op } => {
                let now = self.input.world.now();
                let (id, process) = self.state.add_pending_operation(host, lane, op, now.max(self.last));
                self.record(
                    now,
                    Process::Client(process),
                    Kind::Invoke,
                    run_state::body(host, op, None),
                    None,
                );
                self.input.world.submit_operation(id, host, op);
            }
            Command::Inject(step) => self.act(step, ActionPurpose::Inject),
            Command::Heal(step) => self.heal(step),
            Command::RecordInfo(body) => self.record(self.input.world.now(), Process::Nemesis, Kind::Info, body, None),
        }
    }

    /// Records `info` (unknown outcome) for each operation whose timeout has expired.
    fn time_out(&mut self, now: Nanos) {
        let timeout = self.input.limits.operation_timeout;
        while self.state.next_operation_deadline(timeout) <= now {
            let (&id, open) = self
                .state
                .operations
                .iter()
                .next()
                .expect("an operation has a deadline");
            self.checks.record_timeout(open.host);
            self.complete(now, id, Outcome::Info(format!("no answer within {timeout:#}")));
        }
    }

    fn complete(&mut self, time: Nanos, id: u64, outcome: Outcome) {
        let Some(open) = self.state.complete_operation(id, &outcome) else {
            return;
        };
        let outcome = match outcome {
            Outcome::Ok(answer) if !run_state::answer_matches(open.op, answer) => {
                let host = open.host;
                let operation = open.op.name();
                self.fail(format!("{host}: wrong answer to {operation}: {answer:?}"));
                Outcome::Info("an answer to another question".to_string())
            }
            outcome => outcome,
        };
        let body = run_state::body(open.host, open.op, Some(&outcome));
        let (kind, error) = match outcome {
            Outcome::Ok(_) => (Kind::Ok, None),
            Outcome::Fail(why) => (Kind::Fail, Some(why)),
            Outcome::Info(why) => (Kind::Info, Some(why)),
        };
        self.record(time, Process::Client(open.process), kind, body, error);
    }

    fn world_event(&mut self, time: Nanos, mut event: WorldEvent) {
        if self.calendar.is_some() {
            self.date_event(time, &mut event);
        }
        match event {
            WorldEvent::Completed { id, outcome } => self.answered(time, id, outcome),
            WorldEvent::EventReported { host, what } => {
                let result = self.checks.check_event(host, &what);
                self.record(time, Process::Host(host), Kind::Info, what.into_body(host), None);
                self.require_protocol(result, time, host);
            }
            WorldEvent::Started { host, incarnation } => {
                self.checks.reset_host(host);
                self.complete_all(time, host, "the process was restarted");
                self.record(
                    time,
                    Process::Host(host),
                    Kind::Info,
                    Body::Started { host, incarnation },
                    None,
                );
            }
            WorldEvent::Exited {
                host,
                how,
                crash,
                success,
                error,
            } => {
                let is_restarted = crash && self.restarts_in_setup(host);
                let body = Body::Exited {
                    host,
                    how: how.clone(),
                    crash: crash && !is_restarted,
                    success,
                    error,
                };
                self.record(time, Process::Host(host), Kind::Info, body, None);
                self.complete_all(time, host, "the process ended");
                if is_restarted {
                    self.restarts.schedule(host, time);
                } else {
                    self.verify_termination_of(host, time);
                    if !(crash || self.state.expected_exits.is_terminated(host)) || self.phase() == RunPhase::Setup {
                        self.fail(format!("unexpected failure of {host}: {how}"));
                    }
                }
            }
            WorldEvent::Logged { host, when, line } => {
                let body = Body::Logged { host, when, line };
                self.record(time, Process::Host(host), Kind::Info, body, None);
            }
            WorldEvent::LoggedFatal { host, line } => {
                self.record(time, Process::Host(host), Kind::Info, Body::Fatal { host, line }, None);
            }
            WorldEvent::InvalidLine { host, what } => self.require_protocol(Err(what), time, host),
            WorldEvent::ActionCompleted { id, result } => self.acted(time, id, result),
            // After a failure of the environment, the runner cannot heal faults, so each host heals its own faults.
            WorldEvent::EnvironmentFailed(why) => {
                self.fail(why);
                self.enter(RunPhase::End);
            }
        }
    }

    fn answered(&mut self, time: Nanos, id: u64, outcome: Outcome) {
        if let Some(revocations) = &mut self.revocations {
            revocations.note_answer(id, &outcome);
        }
        self.requests.note_answer(id);
        let answer = match &outcome {
            Outcome::Ok(answer) => Some(*answer),
            _ => None,
        };
        let host = self.state.operations.get(&id).map(|open| open.host);
        let copy = self.reconfiguration.is_some().then(|| outcome.clone());
        self.complete(time, id, outcome);
        copy.inspect(|outcome| self.reconfiguration_answered(time, id, outcome));
        if let Some(host) = host {
            let result = self.checks.check_answer(host, time, answer.as_ref());
            self.require_protocol(result, time, host);
        }
    }

    /// Fails the run if `result` reports a protocol violation, because the responses of `host` are then unreliable.
    fn require_protocol(&mut self, result: Result<(), String>, time: Nanos, host: Name) {
        let Err(what) = result else { return };
        let body = Body::Garbage {
            host,
            what: what.clone(),
        };
        self.record(time, Process::Host(host), Kind::Info, body, None);
        self.fail(format!("{host} does not speak the candidate protocol: {what}"));
    }

    /// Records `info` (unknown outcome) for all pending operations of a host whose process has ended.
    fn complete_all(&mut self, time: Nanos, host: Name, why: &str) {
        for id in self.state.pending_operations(host) {
            self.complete(time, id, Outcome::Info(why.to_string()));
        }
    }

    #[inline(always)]
    fn record(&mut self, time: Nanos, process: Process, kind: Kind, body: Body, error: Option<String>) {
        self.last = self.last.max(time);
        let event = Event {
            index: self.index,
            time: self.last,
            process,
            kind,
            body,
            error,
        };
        self.publish(event);
    }

    fn publish(&mut self, event: Event) {
        match self.derived_reigns.take() {
            Some(mut reigns) => {
                reigns.read(&event, &mut |event| self.notify_readers(event));
                self.derived_reigns = Some(reigns);
            }
            None => self.notify_readers(&event),
        }
        self.index += 1;
        if let Err(why) = (self.input.record_event)(event) {
            self.failure.get_or_insert(why);
        }
    }

    fn notify_readers(&mut self, event: &Event) {
        self.state.apply_event(event);
        self.restarts.apply_event(event);
        self.requests.apply_event(event);
        if self.input.limits.checks_standbys {
            self.untouched.apply_event(event, self.input.hosts);
        }
        if let Some(step) = &mut self.reconfiguration {
            step.apply_event(event);
        }
        if let Some(revocations) = &mut self.revocations {
            revocations.apply_event(event);
        }
        if self.input.accepts_fence_requests {
            self.fence_requests.apply_event(event);
        }
        if self.input.fencing_device.is_some() {
            self.stonith.apply_event(event, &mut self.state.view);
        }
        if let Some(calendar) = &mut self.calendar {
            calendar.apply_event(event);
        }
        if let Some(phase_extender) = &mut self.phase_extender {
            phase_extender.notify(event);
        }
        self.input.nemesis.notify(event);
        self.input.workload.notify(event);
        if let Some(watcher) = self.watcher {
            watcher(event);
        }
    }

    fn enter(&mut self, phase: RunPhase) {
        let now = self.input.world.now().max(self.last);
        // The delays during the start of the processes are discarded.
        if matches!(phase, RunPhase::Faults | RunPhase::End)
            && let Some(duration) = self.input.world.take_scheduling_delay()
            && phase == RunPhase::End
        {
            self.record(
                now,
                Process::Control,
                Kind::Info,
                Body::SchedulingDelay { duration },
                None,
            );
        }
        self.record_speed(phase, now);
        if phase == RunPhase::End && self.input.limits.checks_standbys && self.failure.is_none() && !self.interrupted {
            self.check_standbys(now);
        }
        self.phase_extension = Nanos::ZERO;
        self.is_prolonged = false;
        self.state.enter_phase(phase, now);
        self.record(now, Process::Control, Kind::Info, Body::Phase { phase }, None);
    }

    /// Marks the run as failed, and aborts it. If the run has already failed, the first reason is kept.
    fn fail(&mut self, why: String) {
        self.fail_with(why, None);
    }

    /// `unreachable` is what a check of the network has found.
    fn fail_with(&mut self, mut why: String, unreachable: Option<Box<str>>) {
        // A stall can cause other failures, for example a lost connection, so it is detected first.
        let now = self.detect_stall();
        if self.failure.is_none() {
            if let Some((_, duration)) = self.last_stall.filter(|(end, _)| now < *end + MIN_STALL) {
                why += &format!(" (directly before, the control process was stopped for {duration})");
            }

            why.extend(
                unreachable
                    .iter()
                    .map(|found| format!("; a check of the network has found: {found}")),
            );
            self.failure = Some(why.clone());
            self.abort(why, unreachable);
        }
    }

    fn abort(&mut self, why: String, unreachable: Option<Box<str>>) {
        self.record(
            self.input.world.now(),
            Process::Control,
            Kind::Info,
            Body::Aborted { why, unreachable },
            None,
        );
        if self.phase() < RunPhase::Heal {
            self.enter(RunPhase::Heal);
        }
    }
}
