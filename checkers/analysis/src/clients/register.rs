//! Finds the lost writes of clients that have only a register.
//!
//! Each writer reads the register directly before it writes, so an old value is seen before it is replaced. Such a read
//! proves a loss only on the sole server, after its restart. Elsewhere, it may come from a copy that lags, and the next
//! write ends the chance to tell.
use super::figures::StaleRead;
use super::log::{ClientLog, Origin};
use super::operation::Operation;
use crate::fault_log::{FaultLog, LoggedFault};
use splitbrain_core::clients::OperationKind::{Get, Set};
use splitbrain_core::{FaultKind, Header, Kind, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Writes that the only server acknowledged before a restart, and that it no longer had afterwards.
#[derive(Clone, Debug)]
pub struct RegisterLoss<'a> {
    /// The server.
    pub server: Name,
    /// The writes in the order of their acknowledgements. The list is not empty.
    pub writes: Vec<&'a Operation>,
    /// The first read that returned a value from before these writes.
    pub read: &'a Operation,
}

/// Reason why the register cannot show whether a write was lost.
#[derive(Clone, Copy, Debug)]
pub enum RegisterDoubt<'a> {
    /// No read has succeeded since the last fault.
    Unread,
    /// This write replaced a value that no read had seen since a fault.
    BlindWrite(&'a Operation),
    /// This read returned an old value around a fault, and the write that followed it took effect.
    OldValue(&'a Operation),
}

/// Returns the host that has all data, if the other hosts have only clients.
fn only_server(header: &Header) -> Option<Name> {
    let client_hosts = header.plan.deploy.client.as_ref().and_then(|client| client.hosts);
    let others = header.hosts.len()
        - client_hosts
            .map_or(0, |count| count.get().into())
            .min(header.hosts.len());
    let server = header.hosts.iter().find(|host| host.accepts_operations)?;
    (others == 1).then_some(server.name)
}

impl ClientLog {
    /// Returns the proven losses of the register, or else the reason why one may have gone unnoticed.
    pub fn register_losses(
        &self,
        header: &Header,
        faults: &FaultLog,
    ) -> Result<Vec<RegisterLoss<'_>>, RegisterDoubt<'_>> {
        let mut stale = self.stale_reads();
        stale.sort_by_key(|stale| stale.read.begin);
        let losses = only_server(header).map(|server| self.lost_in_restarts(server, &stale, faults));
        match losses.filter(|losses| !losses.is_empty()) {
            Some(losses) => Ok(losses),
            None => self.register_doubt(&stale, faults).map_or(Ok(Vec::new()), Err),
        }
    }

    fn lost_in_restarts<'a>(
        &'a self,
        server: Name,
        stale: &[StaleRead<'a>],
        faults: &FaultLog,
    ) -> Vec<RegisterLoss<'a>> {
        let mut losses = Vec::new();
        let mut previous = Nanos::ZERO;
        while let Some(restart) = faults.next_restart(server, previous + Nanos(1)) {
            let next = faults.next_restart(server, restart + Nanos(1)).unwrap_or(Nanos::MAX);
            let shows_loss =
                |stale: &&StaleRead| (restart..next).contains(&stale.read.begin) && stale.replaced_by.end < restart;
            if let Some(StaleRead { read, .. }) = stale.iter().find(shows_loss) {
                let written = match self.origin(read.value) {
                    Origin::Reported(write) => write.end,
                    _ => Nanos::ZERO,
                };
                let counted = losses.last().map_or(Nanos::ZERO, |loss: &RegisterLoss| loss.read.begin);
                let is_undone = |write: &&Operation| write.begin > written && (counted..restart).contains(&write.end);
                let mut writes: Vec<_> = self.successes(Set).filter(is_undone).collect();
                writes.sort_by_key(|write| write.end);
                // A server that answers while it loads its data has lost nothing.
                let returns_later = writes.last().is_none_or(|last| {
                    let mut later = self.successes(Get).filter(|other| other.end > read.begin);
                    later.any(|other| other.value == last.value)
                });
                if !returns_later {
                    losses.push(RegisterLoss { server, writes, read });
                }
            }
            previous = restart;
        }
        losses
    }

    fn register_doubt<'a>(&'a self, stale: &[StaleRead<'a>], faults: &FaultLog) -> Option<RegisterDoubt<'a>> {
        let faults = faults.faults();
        let healed = faults.iter().map(|fault| fault.to).filter(|to| *to < Nanos::MAX).max();
        if !self.successes(Get).any(|read| Some(read.begin) > healed) {
            return Some(RegisterDoubt::Unread);
        }
        let identity = |read: &Operation| (self.source(read).client, read.begin);
        let replaced: BTreeMap<_, _> = stale
            .iter()
            .map(|stale| (identity(stale.read), stale.replaced_by.end))
            .collect();
        let seen: BTreeSet<u64> = self.successes(Get).map(|read| read.value).collect();
        let first_judged = self.successes(Set).map(|write| write.end).min()?;
        let mut last_of_client = BTreeMap::new();
        self.operations.iter().find_map(|write| {
            let before = last_of_client.insert(self.source(write).client, write);
            let has_effect = write.outcome == Kind::Ok || seen.contains(&write.value);
            if write.kind != Set || !has_effect || write.end <= first_judged {
                return None;
            }
            let has_fault_since = |time| faults.iter().any(|fault| fault.is_active_in(time, write.end));
            let Some(read) = before.filter(|read| read.kind == Get && read.outcome == Kind::Ok) else {
                return has_fault_since(first_judged).then_some(RegisterDoubt::BlindWrite(write));
            };
            let restarts_between = |fault: &LoggedFault| {
                let ends_process = matches!(fault.kind, FaultKind::Kill | FaultKind::Terminate | FaultKind::Disk);
                ends_process && read.begin < fault.from && fault.to < write.end
            };
            match replaced.get(&identity(read)) {
                Some(time) if has_fault_since(*time) => Some(RegisterDoubt::OldValue(read)),
                _ => faults
                    .iter()
                    .any(restarts_between)
                    .then_some(RegisterDoubt::BlindWrite(write)),
            }
        })
    }
}
