//! Directs clients that choose their own operations, as those of `[deploy.client]` do.
//!
//! | request | meaning for the process of the clients |
//! |---|---|
//! | `observe` | relates its clock to the clock of the history, so hosts that have only clients receive it too |
//! | `campaign`, `resign` | the server of this host has begun or ceased to acknowledge writes; only without a signal |
//! | `digest` | stop the clients, and report their last operations |
//! | `scan` | read the set from each address |
//! | `release` | remove the data of the run |
//!
//! The final phase repeats `scan` until all servers have every acknowledged write, or until their contents have
//! stopped changing. Clients without a set instead go on until they have written and read their register.
use splitbrain_analysis::clients::ClientLog;
use splitbrain_core::clients::OperationKind;
use splitbrain_core::event::RunPhase;
use splitbrain_core::plan::Subject;
use splitbrain_core::{Body, ClientKind, Command, Event, Kind, Name, Nanos, NextCommand, Op, Plan, RunView};
use std::collections::{BTreeMap, BTreeSet};

const TICK: Nanos = Nanos::millis(100);
const SCAN_INTERVAL: Nanos = Nanos::secs(1);
/// Time without an acknowledgement after which a server no longer leads, and the same after it has refused a write.
const SILENCE: Nanos = Nanos::secs(1);
const SILENCE_AFTER_REFUSAL: Nanos = Nanos::millis(150);
/// Time in the final phase, beyond the time for a recovery, after which the data is removed in any case.
const SCAN_TIME: Nanos = Nanos::secs(15);
/// Lane of the requests in this module, apart from `observe`.
const LANE: ClientKind = ClientKind::Register;

#[derive(Clone, Copy, Default)]
struct Activity {
    acknowledged: Nanos,
    refused: Nanos,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Confirm,
    Stop,
    Scan,
    Remove,
    Done,
}

pub(crate) struct Clients {
    /// Time within which the system promises to recover.
    pub recovery: Nanos,
    log: ClientLog,
    leads_by_writes: bool,
    uses_set: bool,
    /// Mean time between two writes of a client.
    gap: Nanos,
    /// `None` stands for servers that the clients cannot identify.
    servers: BTreeMap<Option<Name>, Activity>,
    /// End of the newest reported write. Silence counts up to this time, so that late reports depose no leader.
    reported: Nanos,
    next_request: BTreeMap<(Name, ClientKind), Nanos>,
    /// Start of the recovery phase.
    healed: Nanos,
    /// Time from which the limits of the final requests count.
    stopped: Nanos,
    stage: Stage,
    /// Hosts that have completed the request of the current stage.
    completed: BTreeSet<Name>,
    /// Start of the current round of scans.
    round: Nanos,
}

impl Clients {
    /// Returns `None` if the plan has no clients.
    pub(crate) fn new(plan: &Plan) -> Option<Clients> {
        plan.deploy.has_clients().then(|| Clients {
            recovery: Nanos::secs(15),
            log: ClientLog::default(),
            leads_by_writes: plan.subject() == Subject::Database,
            uses_set: plan.clients_use_set(),
            gap: crate::source::gap_of(plan),
            servers: BTreeMap::new(),
            reported: Nanos::ZERO,
            next_request: BTreeMap::new(),
            healed: Nanos::ZERO,
            stopped: Nanos::ZERO,
            stage: Stage::Confirm,
            completed: BTreeSet::new(),
            round: Nanos::ZERO,
        })
    }

    pub(crate) fn notify(&mut self, event: &Event) {
        let known = self.log.operations.len();
        self.log.apply_event(event);
        for write in self.log.operations[known..]
            .iter()
            .filter(|operation| operation.kind.is_write())
        {
            self.reported = self.reported.max(write.end);
            let activity = self.servers.entry(self.log.source(write).server).or_default();
            match write.outcome {
                Kind::Ok => activity.acknowledged = activity.acknowledged.max(write.end),
                Kind::Fail => activity.refused = activity.refused.max(write.begin),
                _ => {}
            }
        }
        match (&event.body, event.kind, self.stage) {
            (
                Body::Phase {
                    phase: RunPhase::Recovery,
                },
                ..,
            ) => self.healed = event.time,
            (Body::Digest { host }, Kind::Ok, Stage::Stop)
            | (Body::Scan { host }, Kind::Ok, Stage::Scan)
            | (Body::Release { host }, Kind::Ok | Kind::Fail, Stage::Remove) => drop(self.completed.insert(*host)),
            _ => {}
        }
    }

    /// Returns `true` if all members accept writes again, or if a server that the clients cannot identify does.
    pub(crate) fn is_served_without_leader(&self, since: Nanos) -> bool {
        let serves = |server: Option<Name>| {
            self.servers
                .get(&server)
                .is_some_and(|activity| activity.acknowledged > since)
        };
        let members = self.log.equal_members();
        let is_anonymous = self
            .servers
            .iter()
            .all(|(server, activity)| server.is_none() || activity.acknowledged == Nanos::ZERO);
        self.leads_by_writes
            && ((is_anonymous && serves(None)) || (!members.is_empty() && members.into_iter().map(Some).all(serves)))
    }

    fn leads(&self, host: Name) -> bool {
        let activity = self.servers.get(&Some(host)).copied().unwrap_or_default();
        let has_refused = activity.refused > activity.acknowledged + SILENCE_AFTER_REFUSAL + self.gap * 2;
        activity.acknowledged > Nanos::ZERO
            && !has_refused
            && self.reported < activity.acknowledged + SILENCE + self.gap * 2
    }

    /// Returns a request if its lane is free, and was not used in the last tick.
    fn request(&mut self, now: Nanos, view: &RunView, host: Name, op: Op) -> Option<Command> {
        let lane = if op == Op::Observe { ClientKind::Observe } else { LANE };
        let next = self.next_request.entry((host, lane)).or_default();
        (now >= *next && view.can_invoke(host, lane)).then(|| {
            *next = now + TICK;
            Command::Invoke { host, lane, op }
        })
    }

    /// Returns a request that is due before the final phase. The polls of the workload cause frequent calls.
    pub(crate) fn next_in_run(&mut self, now: Nanos, view: &RunView) -> Option<Command> {
        view.hosts.iter().find_map(|host| {
            let op = match (host.accepts_operations, view.beliefs.believes_it_leads(host.name)) {
                (false, _) if self.log.hosts().any(|own| own == host.name) => Op::Observe,
                (true, false) if self.leads_by_writes && self.leads(host.name) => Op::Campaign,
                (true, true) if self.leads_by_writes && !self.leads(host.name) => Op::Resign,
                _ => return None,
            };
            self.request(now, view, host.name, op)
        })
    }

    /// Returns `true` if further scans cannot change a verdict.
    fn has_settled(&self, waited: Nanos) -> bool {
        let log = &self.log;
        let is_writable = log.contents().any(|read| read.is_writable);
        let has_all_reads = is_writable && log.failed_reads().next().is_none();
        (is_writable && log.contents_agree() && log.losses().is_empty())
            || ((has_all_reads || waited > self.recovery)
                && log.contents().all(|read| log.is_stable(read, self.recovery)))
    }

    /// Returns `true` if a write to the register has followed the healing, and a read has followed this write.
    fn has_used_register(&self) -> bool {
        let writes = self.log.successes(OperationKind::Set);
        let written = writes
            .filter(|write| write.begin > self.healed)
            .map(|write| write.end)
            .min();
        written.is_some_and(|written| self.log.successes(OperationKind::Get).any(|read| read.begin > written))
    }

    /// Returns the next request of the final phase.
    pub(crate) fn next_at_end(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        if self.stage == Stage::Confirm {
            if !self.uses_set && now < self.healed + self.recovery && !self.has_used_register() {
                return NextCommand::Wait(now + TICK);
            }
            self.stage = Stage::Stop;
            self.stopped = if self.uses_set { view.phase_start } else { now };
        }
        let waited = now - self.stopped;
        loop {
            let is_open = |host: &Name| view.ready_hosts.contains(host) && !self.completed.contains(host);
            let open: Vec<_> = self.log.hosts().filter(is_open).collect();
            let (op, is_late) = match self.stage {
                Stage::Confirm | Stage::Stop => (Op::Digest, waited > SCAN_TIME),
                Stage::Scan => (Op::Scan, waited > self.recovery + SCAN_TIME),
                Stage::Remove => (Op::Release, false),
                Stage::Done => return NextCommand::Done,
            };
            if !open.is_empty() && !is_late {
                let request =
                    (now >= self.round).then(|| open.iter().find_map(|host| self.request(now, view, *host, op)));
                return request
                    .flatten()
                    .map_or(NextCommand::Wait(now + TICK), NextCommand::Execute);
            }
            self.completed.clear();
            (self.stage, self.round) = match self.stage {
                Stage::Stop if self.uses_set => (Stage::Scan, now),
                Stage::Scan if !is_late && !self.has_settled(waited) => (Stage::Scan, now + SCAN_INTERVAL),
                Stage::Confirm | Stage::Stop | Stage::Scan => (Stage::Remove, now),
                Stage::Remove | Stage::Done => (Stage::Done, now),
            };
            if self.round > now {
                return NextCommand::Wait(self.round);
            }
        }
    }
}
