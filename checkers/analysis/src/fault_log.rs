//! Records when each fault of a run may have been in effect, and answers questions about these periods.
//!
//! A fault counts for its [possible](splitbrain_core::fault_periods::FaultPeriod::possible) period. A process that
//! exits by itself, that STONITH stops, or that the healing of a clock fault restarts, counts as killed until its host
//! starts again.
use splitbrain_core::event::Kind;
use splitbrain_core::failover::{separates, servers, stops};
use splitbrain_core::fault_periods::FaultPeriods;
use splitbrain_core::{Action, Body, Event, FaultKind, HostSpec, Name, Nanos, UnsyncedWrites};

/// One fault, or one exit of a process.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LoggedFault {
    /// Id of the fault in the history. `None` for the exit of a process.
    pub id: Option<u32>,
    /// Kind of the fault.
    pub kind: FaultKind,
    /// Description of the fault, as in the history.
    pub description: String,
    /// Action that injected the fault.
    pub action: Action,
    /// Time at which the injection was requested.
    pub from: Nanos,
    /// Time at which the healing was confirmed, or [`Nanos::MAX`].
    pub to: Nanos,
    /// Time in which the fault certainly acted. It ends at [`Nanos::MAX`] until the healing is requested.
    pub certain: Option<(Nanos, Nanos)>,
}

impl LoggedFault {
    /// Returns `true` if the fault may have been in effect at some time from `from` to `to`.
    pub fn is_active_in(&self, from: Nanos, to: Nanos) -> bool {
        self.from <= to && from <= self.to
    }

    /// Returns `true` if the fault stopped `host`, or separated it from at least half of the servers.
    pub fn disables(&self, host: Name, hosts: &[HostSpec]) -> bool {
        let servers = servers(hosts);
        let is_cut = |server: &&Name| self.action.cut_links().is_some() && separates(&self.action, host, **server);
        stops(&self.action, host) || servers.iter().filter(is_cut).count() * 2 >= servers.len().max(1)
    }
}

/// All faults of a run, in the order of their injections.
#[derive(Clone, Debug, Default)]
pub struct FaultLog {
    faults: Vec<LoggedFault>,
    restarts: Vec<(Name, Nanos)>,
}

impl FaultLog {
    /// Reads all events of a history.
    pub fn from_events(events: &[Event]) -> FaultLog {
        let mut log = FaultLog::default();
        let mut periods = FaultPeriods::default();
        for event in events {
            periods.apply_event(event);
            log.apply_event(event, &periods);
        }
        log
    }

    /// Processes the next event of the history, which `periods` has seen already.
    pub fn apply_event(&mut self, event: &Event, periods: &FaultPeriods) {
        match &event.body {
            Body::Fault(step) if event.kind == Kind::Invoke => self.faults.push(LoggedFault {
                id: Some(step.fault),
                kind: step.kind.family(),
                description: step.description.clone(),
                action: step.action.clone(),
                from: event.time,
                to: Nanos::MAX,
                certain: None,
            }),
            Body::Heal(step) if step.kind == FaultKind::Clock => self.note_exits(event),
            Body::Exited { .. } | Body::Stonith { .. } => self.note_exits(event),
            Body::Started { host, incarnation: 2.. } => {
                self.restarts.push((*host, event.time));
                let exits = self.faults.iter_mut().filter(|fault| fault.id.is_none());
                for exit in exits.filter(|exit| exit.action.hosts() == [*host]) {
                    exit.to = exit.to.min(event.time);
                }
            }
            _ => {}
        }
        if let Body::Fault(step) | Body::Heal(step) = &event.body
            && let Some(fault) = self.faults.iter_mut().rfind(|fault| fault.id == Some(step.fault))
        {
            let period = periods.of(step.fault);
            fault.to = period.possible().and_then(|(_, to)| to).unwrap_or(Nanos::MAX);
            fault.certain = period.certain().map(|(from, to)| (from, to.unwrap_or(Nanos::MAX)));
        }
    }

    fn note_exits(&mut self, event: &Event) {
        let exit = |host: &Name| LoggedFault {
            id: None,
            kind: FaultKind::Kill,
            description: format!("the exit of {host}"),
            action: Action::Kill {
                hosts: vec![*host],
                unsynced: UnsyncedWrites::Kept,
            },
            from: event.time,
            to: Nanos::MAX,
            certain: None,
        };
        self.faults.extend(event.killed_or_exited_hosts().iter().map(exit));
    }

    /// Returns the faults and the exits.
    pub fn faults(&self) -> &[LoggedFault] {
        &self.faults
    }

    /// Returns the one injected fault that is charged with the lack of service from `from` to `to`: the last one that
    /// was active at its start, or else the last one before. `from` is the last success, so the start is up to `lead`
    /// later.
    pub fn fault_of_gap(&self, from: Nanos, to: Nanos, lead: Nanos) -> Option<&LoggedFault> {
        let has_begun = |fault: &&LoggedFault| fault.id.is_some() && fault.from < to.min(from + lead);
        let mut earlier = self.faults.iter().filter(has_begun);
        earlier.clone().rfind(|fault| fault.to >= from).or(earlier.next_back())
    }

    /// Returns the time of the first restart of `host` at or after `time`.
    pub fn next_restart(&self, host: Name, time: Nanos) -> Option<Nanos> {
        let mut restarts = self.restarts.iter();
        restarts.find_map(|(restarted, at)| (*restarted == host && *at >= time).then_some(*at))
    }
}
