//! Decides which findings slowness cannot explain.
//!
//! To a system, faster time is a slow machine, on which a correct program can miss its timers. A finding at speed
//! therefore needs a repetition at real speed, unless one of the [`PROOFS`] holds for it.
use splitbrain_analysis::fault_log::{FaultLog, LoggedFault};
use splitbrain_analysis::grants::{Grant, GrantLog};
use splitbrain_core::steps::Disturbance;
use splitbrain_core::{Anomaly, Body, Event, FaultKind, Guarantee, Header, Nanos, Severity, Verdict};

/// Number of failure timeouts for which two replicas must work.
const LONG_OVERLAP: u64 = 3;

type Proof = fn(Guarantee, &Anomaly, &Run) -> bool;

/// The findings that hold at any speed. The manual prints the texts.
pub(crate) const PROOFS: [(&str, Proof); 4] = [
    (
        "A request is wrong in itself: it ends or renews the lock of another replica, or takes a lock without an \
         expiry.",
        |guarantee, _, _| matches!(guarantee, Guarantee::LockOwner | Guarantee::LockExpiry),
    ),
    (
        "Two leaders violate `exclusive-work` for three failure timeouts after each fault that has slowed a host, and \
         no stall of the machine was longer than a quarter of a timeout.",
        |guarantee, anomaly, run| {
            guarantee == Guarantee::ExclusiveWork
                && anomaly.severity == Severity::Violation
                && run.header.plan.shape().has_leaders()
                && run.has_only_short_stalls()
                && run.time_at_full_pace(anomaly) >= run.header.failure_timeout() * LONG_OVERLAP
        },
    ),
    (
        "`recovery` is violated, and a lock without an expiry has outlived the process of its holder until the end.",
        |guarantee, anomaly, run| {
            guarantee == Guarantee::Recovery && anomaly.severity == Severity::Violation && run.has_dead_lock()
        },
    ),
    (
        "A turn comes too early, and the previous one was not late: its replica has had real speed since its start.",
        |guarantee, anomaly, run| guarantee == Guarantee::Period && run.was_real_since_start(anomaly),
    ),
];

pub(crate) struct Run<'a> {
    header: &'a Header,
    events: &'a [Event],
    verdicts: &'a [Verdict],
    faults: FaultLog,
}

impl Run<'_> {
    /// Only the end of a run records its longest stall.
    fn has_only_short_stalls(&self) -> bool {
        let stalls = self.events.iter().filter_map(|event| match event.body {
            Body::SchedulingDelay { duration } => Some(duration),
            Body::Stalled { .. } => Some(Nanos::MAX),
            _ => None,
        });
        stalls
            .max()
            .is_some_and(|stall| stall <= self.header.max_scheduling_delay())
    }

    fn time_at_full_pace(&self, anomaly: &Anomaly) -> Nanos {
        let slows = |fault: &&LoggedFault| {
            matches!(fault.kind, FaultKind::Pause | FaultKind::Cpu | FaultKind::Disk) && fault.from < anomaly.to
        };
        let ends = self.faults.faults().iter().filter(slows).map(|fault| fault.to);
        anomaly.to - ends.fold(anomaly.from, Nanos::max).min(anomaly.to)
    }

    /// Returns `true` if the host of the first event of `anomaly` had real speed from its last start to this event.
    fn was_real_since_start(&self, anomaly: &Anomaly) -> bool {
        let events = &self.events[..self
            .events
            .partition_point(|event| Some(&event.index) <= anomaly.evidence.first())];
        let own = events.last().and_then(|event| event.body.host());
        let speed = |event: &Event| match &event.body {
            Body::Speed(_, report) => Some(report.factor),
            _ => None,
        };
        let is_start = |event: &Event| matches!(event.body, Body::Started { host, .. } if Some(host) == own);
        events.iter().rposition(is_start).is_some_and(|start| {
            let (before, since) = events.split_at(start);
            before.iter().rev().find_map(speed) == Some(1) && since.iter().filter_map(speed).all(|factor| factor == 1)
        })
    }

    fn has_dead_lock(&self) -> bool {
        let mut log = GrantLog::default();
        self.events.iter().for_each(|event| log.apply_event(event));
        let verdicts = self
            .verdicts
            .iter()
            .filter(|verdict| verdict.checker == Guarantee::LockExpiry.name());
        let evidence: Vec<_> = verdicts
            .flat_map(|verdict| &verdict.anomalies)
            .flat_map(|anomaly| &anomaly.evidence)
            .collect();
        let is_accused = |grant: &&Grant| grant.events.iter().any(|(at, _)| evidence.contains(&&at.index));
        let keys: Vec<_> = log.grants().iter().filter(is_accused).map(Grant::key).collect();
        let has_died = |grant: &Grant| {
            self.faults.faults().iter().any(|fault| {
                let hits_holder = grant
                    .holder
                    .is_some_and(|holder| fault.action.hosts().contains(&holder));
                let ends = matches!(fault.kind, FaultKind::Kill | FaultKind::Terminate);
                (ends
                    || fault
                        .action
                        .step_fault()
                        .is_some_and(|step_fault| step_fault.disturbance == Disturbance::Crash))
                    && hits_holder
                    && fault.to > grant.from().time
            })
        };
        log.grants().iter().any(|grant| {
            let is_permanent = grant.events.last().is_some_and(|(_, event)| event.permanent);
            keys.contains(&grant.key()) && is_permanent && grant.end().is_none() && has_died(grant)
        })
    }
}

/// Returns the checker and the anomaly of each finding that needs no repetition at real speed.
pub fn proven_at_any_speed<'a>(
    header: &Header,
    events: &[Event],
    verdicts: &'a [Verdict],
) -> Vec<(&'a str, &'a Anomaly)> {
    let faults = FaultLog::from_events(events);
    let run = Run {
        header,
        events,
        verdicts,
        faults,
    };
    let mut proven = Vec::new();
    for verdict in verdicts {
        if let Some(guarantee) = Guarantee::ALL
            .into_iter()
            .find(|guarantee| guarantee.name() == verdict.checker)
        {
            let holds = |anomaly: &&Anomaly| PROOFS.iter().any(|(_, holds)| holds(guarantee, anomaly, &run));
            proven.extend(
                verdict
                    .anomalies
                    .iter()
                    .find(holds)
                    .map(|anomaly| (verdict.checker.as_str(), anomaly)),
            );
        }
    }
    proven
}
