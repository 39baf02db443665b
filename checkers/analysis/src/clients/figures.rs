//! The figures that operators use: for each fault, the time without service (RTO) and the lost writes (RPO).
//!
//! An outage is the time between two successes of any client. It belongs to one fault
//! ([`FaultLog::fault_of_gap`]). A loss belongs to the last fault that began before the last lost write, or directly
//! after it.
//!
//! Caveat: the closest fault need not be the cause.
use super::contents::Loss;
use super::log::{ClientLog, Origin};
use super::operation::Operation;
use crate::fault_log::{FaultLog, LoggedFault};
use serde::Serialize;
use splitbrain_core::clients::OperationKind;
use splitbrain_core::{Event, Guarantee, Header, Kind, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Longest time from the last lost write to the start of a fault that has ended these writes.
const LOSS_LEAD: Nanos = Nanos::millis(500);

/// Time between two successes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// Length of the gap.
    pub duration: Nanos,
    /// Time of the last success before the gap.
    pub from: Nanos,
    /// Whether a success ended the gap. Otherwise, the clients stopped.
    pub ended: bool,
}

/// What one fault has cost.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct FaultFigures {
    /// Id of the fault. `None` for the time before the first fault.
    pub fault: Option<u32>,
    /// Description of the fault.
    pub description: String,
    /// Start of the fault.
    pub from: Nanos,
    /// Longest time without an acknowledged write.
    pub write_outage: Gap,
    /// Longest time without an acknowledged write that was not lost.
    pub durable_write_outage: Gap,
    /// Longest time without a successful read. `None` if the clients do not read during the run.
    pub read_outage: Option<Gap>,
    /// Number of lost writes. `None` if the run cannot tell.
    pub lost_writes: Option<u64>,
    /// Total time in which the lost writes were acknowledged.
    pub lost_span: Nanos,
}

/// The operations of the clients on one host.
#[derive(Clone, Debug, Serialize)]
pub struct HostFigures {
    /// Host of the clients.
    pub host: Name,
    /// Number of successful operations.
    pub ok: usize,
    /// Number of operations that certainly had no effect.
    pub failed: usize,
    /// Number of operations with an unknown outcome.
    pub unknown: usize,
}

/// A read of the register that began after a newer value had certainly replaced its result.
#[derive(Clone, Copy, Debug)]
pub struct StaleRead<'a> {
    /// The read.
    pub read: &'a Operation,
    /// The first write that certainly replaced the result.
    pub replaced_by: &'a Operation,
}

impl StaleRead<'_> {
    /// Returns for how long the result had at least been replaced.
    pub fn age(&self) -> Nanos {
        self.read.begin - self.replaced_by.end
    }
}

/// All figures of a run with clients.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClientFigures {
    /// Name of the table or key of the run.
    pub data: String,
    /// Servers that accept writes side by side. Empty if one server at a time does.
    pub equal_members: BTreeSet<Name>,
    /// The time before the first fault, and then each fault.
    pub faults: Vec<FaultFigures>,
    /// Each host with clients.
    pub hosts: Vec<HostFigures>,
    /// Number of stale reads. `None` without the workload `register`.
    pub stale_reads: Option<usize>,
    /// Highest age of a stale read.
    pub stale_read_age: Option<Nanos>,
}

impl ClientFigures {
    /// Returns the log and the figures of a history, or `None` if the run has no clients.
    pub fn of_run(header: &Header, events: &[Event]) -> Option<(ClientLog, ClientFigures)> {
        let log = header
            .plan
            .deploy
            .has_clients()
            .then(|| ClientLog::from_events(events))?;
        let figures = ClientFigures::new(header, &log, &FaultLog::from_events(events));
        Some((log, figures))
    }

    /// Computes the figures.
    pub fn new(header: &Header, log: &ClientLog, faults: &FaultLog) -> ClientFigures {
        let stale = header.plan.clients_use_register().then(|| log.stale_reads());
        let of_host = |host| {
            let own = log
                .operations
                .iter()
                .filter(|operation| log.source(operation).host == host);
            let count = |outcome| own.clone().filter(|operation| operation.outcome == outcome).count();
            HostFigures {
                host,
                ok: count(Kind::Ok),
                failed: count(Kind::Fail),
                unknown: count(Kind::Info),
            }
        };
        ClientFigures {
            data: log.data.clone(),
            equal_members: log.equal_members(),
            faults: log.fault_figures(header, faults),
            hosts: log.hosts().map(of_host).collect(),
            stale_reads: stale.as_ref().map(Vec::len),
            stale_read_age: stale.iter().flatten().map(StaleRead::age).max(),
        }
    }
}

/// Returns the id of the last fault that had begun by `time`.
fn last_fault(faults: &FaultLog, time: Nanos) -> Option<u32> {
    let mut injected = faults.faults().iter().filter(|fault| fault.id.is_some());
    injected.rfind(|fault| fault.from <= time)?.id
}

impl Loss<'_> {
    /// Returns the id of the fault to which this loss belongs.
    pub fn fault(&self, faults: &FaultLog) -> Option<u32> {
        last_fault(faults, self.period().1 + LOSS_LEAD)
    }
}

/// The id of a fault, and writes that it has lost in the order of their acknowledgements.
type ChargedLoss<'a> = (Option<u32>, Vec<&'a Operation>);

impl ClientLog {
    /// Returns the losses of the set, or without one those of the register. `None` if the run cannot tell.
    fn charged_losses(&self, header: &Header, faults: &FaultLog) -> Option<Vec<ChargedLoss<'_>>> {
        if header.plan.clients_use_set() {
            let losses = self.proven_losses(header)?.into_iter();
            return Some(losses.map(|loss| (loss.fault(faults), loss.writes)).collect());
        }
        let losses = self.register_losses(header, faults).ok()?.into_iter();
        Some(
            losses
                .map(|loss| (last_fault(faults, loss.read.begin), loss.writes))
                .collect(),
        )
    }

    /// Returns the losses, or `None` if no server accepts writes at the end, or if a loss may still be repaired.
    pub fn proven_losses(&self, header: &Header) -> Option<Vec<Loss<'_>>> {
        let recovery = header.guarantee_time_bound(Guarantee::Recovery).unwrap_or_default();
        let mut losses = self.losses();
        let mut reads = self.contents();
        let had_losses = !losses.is_empty();
        losses.retain(|loss| self.is_stable(loss.read, recovery));
        let is_known = self.defect.is_none() && reads.any(|read| read.is_writable);
        (is_known && had_losses != losses.is_empty()).then_some(losses)
    }

    /// Returns the gaps between the operations that `counts`, from the start of the faults phase to the final phase.
    fn gaps(&self, counts: impl Fn(&Operation) -> bool) -> Vec<Gap> {
        let last_report = self.operations.iter().map(|operation| operation.end).max();
        let (Some(start), Some(stop)) = (self.judged_from, self.stopped_at.or(last_report)) else {
            return Vec::new();
        };
        let ends = self
            .operations
            .iter()
            .filter(|operation| operation.outcome == Kind::Ok && counts(operation))
            .map(|operation| operation.end);
        let mut times: Vec<_> = ends.filter(|end| *end > start).chain([start]).collect();
        times.sort_unstable();
        let gap = |from: Nanos, to: Nanos, ended| Gap {
            duration: to - from,
            from,
            ended,
        };
        let last = gap(times[times.len() - 1], stop, false);
        times
            .windows(2)
            .map(|pair| gap(pair[0], pair[1], true))
            .chain([last])
            .collect()
    }

    fn fault_figures(&self, header: &Header, fault_log: &FaultLog) -> Vec<FaultFigures> {
        let losses = self.charged_losses(header, fault_log);
        let lost_writes = losses.iter().flatten().flat_map(|(_, writes)| writes);
        let lost: BTreeSet<u64> = lost_writes.clone().map(|write| write.value).collect();
        let lost_kind = lost_writes.map(|write| write.kind).next();
        let writes = self.gaps(|operation| operation.kind.is_write());
        let durable = self.gaps(|write| Some(write.kind) == lost_kind && !lost.contains(&write.value));
        let has_reads = self.operations.iter().any(|operation| !operation.kind.is_write());
        let reads = has_reads.then(|| self.gaps(|operation| !operation.kind.is_write()));
        let faults: Vec<_> = fault_log.faults().iter().filter(|fault| fault.id.is_some()).collect();
        // At a low rate, a fault can begin long after the last success.
        let lead = LOSS_LEAD + Nanos((2e9 / header.plan.rate) as u64);
        let longest_by_fault = |gaps: &[Gap]| {
            let mut longest = BTreeMap::<Option<u32>, Gap>::new();
            for gap in gaps {
                let fault = fault_log.fault_of_gap(gap.from, gap.from + gap.duration, lead);
                let known = longest.entry(fault.and_then(|fault| fault.id)).or_default();
                *known = std::cmp::max_by_key(*known, *gap, |gap| gap.duration);
            }
            longest
        };
        let durable = longest_by_fault(if lost.is_empty() { &writes } else { &durable });
        let writes = longest_by_fault(&writes);
        let reads = reads.as_deref().map(longest_by_fault);
        let figures = |fault: Option<&LoggedFault>| {
            let (id, from) = fault.map_or((None, Nanos::ZERO), |fault| (fault.id, fault.from));
            let longest = |gaps: &BTreeMap<Option<u32>, Gap>| gaps.get(&id).copied().unwrap_or_default();
            let own = losses.iter().flatten().filter(|(fault, _)| *fault == id);
            let own: Vec<_> = own.map(|(_, writes)| writes).collect();
            FaultFigures {
                fault: id,
                description: fault.map_or("no fault".into(), |fault| fault.description.clone()),
                from: from.max(self.judged_from.unwrap_or_default()),
                write_outage: longest(&writes),
                durable_write_outage: longest(&durable),
                read_outage: reads.as_ref().map(longest),
                lost_writes: losses
                    .as_ref()
                    .map(|_| own.iter().map(|writes| writes.len() as u64).sum()),
                lost_span: covered_time(
                    own.iter()
                        .map(|writes| (writes[0].end, writes[writes.len() - 1].end))
                        .collect(),
                ),
            }
        };
        let periods = std::iter::once(None).chain(faults.iter().copied().map(Some));
        periods.map(figures).collect()
    }

    /// Returns the part of `gap` in which a client tried to write. Each attempt also covers the `pause` after it, and
    /// counts for at most `longest`, because the host of the client may have been paused.
    pub fn attempted_time(&self, gap: Gap, pause: Nanos, longest: Nanos) -> Nanos {
        let period = |operation: &Operation| {
            let begin = operation.end - operation.latency.min(longest);
            (
                begin.max(gap.from),
                (operation.end + pause).min(gap.from + gap.duration),
            )
        };
        covered_time(self.attempts().map(period).filter(|(from, to)| from < to).collect())
    }

    /// Returns the reads that began after a write had ended which began after the write of their result had ended.
    pub fn stale_reads<'a>(&'a self) -> Vec<StaleRead<'a>> {
        let mut writes: Vec<_> = self.successes(OperationKind::Set).collect();
        writes.sort_by_key(|write| write.begin);
        // For each write, the write that ends first among this one and those that begin later.
        let mut first_ended = writes.clone();
        for n in (1..writes.len()).rev() {
            first_ended[n - 1] = std::cmp::min_by_key(first_ended[n - 1], first_ended[n], |write| write.end);
        }
        let stale = |read: &'a Operation| {
            let Operation { value, begin, .. } = *read;
            let written = match self.origin(value) {
                _ if value == 0 => Nanos::ZERO,
                Origin::Reported(write) if write.is_acknowledged() => write.end,
                // A write with an unknown outcome may have taken effect at any time before the read.
                _ => return None,
            };
            let replaced_by = *first_ended.get(writes.partition_point(|write| write.begin <= written))?;
            (replaced_by.end < begin).then_some(StaleRead { read, replaced_by })
        };
        self.successes(OperationKind::Get).filter_map(stale).collect()
    }
}

/// Returns the length of the union of `periods`.
fn covered_time(mut periods: Vec<(Nanos, Nanos)>) -> Nanos {
    periods.sort_unstable();
    let add =
        |(sum, reached): (Nanos, Nanos), (from, to): (Nanos, Nanos)| (sum + (to - from.max(reached)), reached.max(to));
    periods.into_iter().fold((Nanos::ZERO, Nanos::ZERO), add).0
}
