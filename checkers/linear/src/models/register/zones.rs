//! Linear-time check of registers in which each value is written once.
//!
//! If values can be written several times, the check of a register is NP-complete. If no value is written twice, each
//! read can be matched to exactly one write (Gibbons and Korach, "Testing shared memories", 1997, section 4).
//!
//! **Clusters.** A *cluster* is a group of calls that are adjacent in every valid order. For example, `write(1)`, all
//! reads of 1, and `cas(1, 2)` belong to the same cluster. The values determine the order of the calls in a cluster.
//! This order must agree with the real-time order of the calls. The initial value nil is treated like a value that was
//! written before all other operations.
//!
//! **Zones.** Cluster A must precede cluster B if a call of A completes before the invocation of a call of B. Two
//! clusters conflict if each of them must precede the other. A history without any conflict has a valid order.
//!
//! The *zone* of a cluster is the interval between its first completion and its last invocation. A zone is *forward* if
//! it starts with the first completion, and *backward* if it starts with the last invocation. Two forward zones
//! conflict if they overlap. A backward zone conflicts with a forward zone that contains it.
//!
//! **Unknown outcomes.** If the outcome of a write or `cas` is unknown, the algorithm ignores the operation, unless
//! another call observed its value.
//!
//! **Failed `cas` operations.** The algorithm first ignores these operations, and finds a valid order for the rest of
//! the history. The module `failed_cas` then inserts the failed `cas` operations into this order. If a failed `cas`
//! cannot be inserted, another order could still be valid, so the algorithm returns no result.
//!
//! The algorithm does not support histories in which a value is written twice or nil is written.
use super::model::RegisterOp::{self, Cas, FailedCas, Read, Write};
use crate::models::encoder::FastResult;
use crate::{Call, NEVER_COMPLETED};

/// First and last use of one value. Positions are counted from 1, and 0 is the start of the history.
#[derive(Clone, Copy)]
pub(super) struct ValueUses {
    /// Earliest completion of an operation that uses the value.
    pub first_completion: u32,
    /// Latest invocation of an operation that uses the value.
    pub last_invocation: u32,
    /// Position in the history of the invocation that writes this value. For a `cas`, the flag [`BY_CAS`] is also set.
    /// The field is 0 if no operation writes the value.
    pub position_with_cas_flag: u32,
    /// Value that a `cas` writes in place of this value. The field is 0 if no `cas` replaces this value.
    pub replacement_value: u32,
}

/// Flag in [`ValueUses::position_with_cas_flag`] that is set if a `cas` writes the value.
pub(super) const BY_CAS: u32 = 1 << 31;
const UNUSED: ValueUses = ValueUses {
    first_completion: NEVER_COMPLETED,
    last_invocation: 0,
    position_with_cas_flag: 0,
    replacement_value: 0,
};

impl ValueUses {
    pub fn position_of_write(&self) -> u32 {
        self.position_with_cas_flag & !BY_CAS
    }

    /// Returns whether a successful operation shows that the register held this value.
    pub fn is_observed(&self) -> bool {
        self.first_completion != NEVER_COMPLETED || self.replacement_value != 0
    }
}

/// Reason why the history has no valid order.
pub(super) enum Conflict {
    /// An operation observed this value, but no operation wrote it.
    NotWritten(u32),
    /// Two successful `cas` operations replaced this value. That is impossible, because the value was written only
    /// once.
    ReplacedTwice(u32),
    /// The fields are two values, A and B. The register must have held A before B. However, the history shows the
    /// opposite order: a call with B completed before a call with A began.
    WrongOrderInCluster(u32, u32),
    /// A cycle of `cas` operations: each `cas` expects the value that another `cas` writes. The field is one of the
    /// values in the cycle.
    CasCycle(u32),
    /// Two clusters have conflicting zones. Each field identifies one of the clusters by the first value written in it.
    ConflictingZones(u32, u32),
}

/// The calls of a history, and a table of when each register value was used.
pub(super) struct Zones<'a> {
    pub calls: &'a [Call<RegisterOp>],
    pub values: Vec<ValueUses>,
    /// For each call with an unknown outcome: the written value and the expected value. A plain write expects no value,
    /// so [`NEVER_COMPLETED`] serves as a placeholder.
    pending: Vec<(u32, u32)>,
    /// Indices of the failed `cas` operations.
    pub failed_cas: Vec<u32>,
    /// Position of the last event in the history.
    pub last_position: u32,
    replaced_twice: Option<u32>,
    has_cas: bool,
}

/// Checks `calls`. Returns `None` if the algorithm does not support this history.
pub(super) fn check(calls: &[Call<RegisterOp>]) -> Option<FastResult> {
    let mut zones = Zones::new(calls)?;
    let algorithm = if zones.has_cas { "chains" } else { "zones" };
    let result = zones.resolve_pending().and_then(|()| zones.find_conflict());
    let conflict = match result {
        Err(conflict) => zones.conflicting_calls(&conflict),
        Ok(()) if zones.failed_cas.is_empty() || zones.can_place_failed_cas() => Vec::new(),
        Ok(()) => return None,
    };
    Some(FastResult {
        algorithm,
        conflicting_calls: conflict,
    })
}

/// Group of calls that must be linearized together, with no other call between them. Only its time interval (*zone*)
/// and its first value are stored.
#[derive(Clone, Copy)]
pub(super) struct CallCluster {
    first_end: u32,
    last_begin: u32,
    pub first_value: u32,
}

impl CallCluster {
    fn is_forward(&self) -> bool {
        self.first_end < self.last_begin
    }

    pub fn zone_start(&self) -> u32 {
        self.first_end.min(self.last_begin)
    }

    pub fn zone_end(&self) -> u32 {
        self.first_end.max(self.last_begin)
    }
}

impl<'a> Zones<'a> {
    /// Returns `None` if the algorithm does not support this history.
    fn new(calls: &'a [Call<RegisterOp>]) -> Option<Zones<'a>> {
        let mut zones = Zones {
            calls,
            values: vec![UNUSED],
            pending: Vec::new(),
            failed_cas: Vec::new(),
            last_position: 0,
            replaced_twice: None,
            has_cas: false,
        };
        // The table has one entry per value, so high values would need too much memory. The encoder assigns only small
        // numbers.
        let max = u32::try_from(2 * calls.len() + 2).ok()?;
        let mut is_written_twice = false;
        for (n, call) in calls.iter().enumerate() {
            let begin = call.begin + 1;
            let end = if call.is_completed_call() {
                call.end + 1
            } else {
                NEVER_COMPLETED
            };
            zones.last_position = zones
                .last_position
                .max(if call.is_completed_call() { end } else { begin });
            match call.op {
                // The processor cannot predict whether the next call is a read or a write, so one match arm handles
                // both.
                Read(value) | Write(value) if call.is_completed_call() => {
                    let is_write = matches!(call.op, Write(_));
                    let uses = zones.uses(value, max)?;
                    uses.first_completion = uses.first_completion.min(end);
                    uses.last_invocation = uses.last_invocation.max(begin);
                    is_written_twice |= is_write & ((uses.position_with_cas_flag != 0) | (value == 0));
                    uses.position_with_cas_flag |= if is_write { begin } else { 0 };
                }
                Write(value) => {
                    zones.write(value, begin, end, 0, max)?;
                    zones.pending.push((value, NEVER_COMPLETED));
                }
                Cas { from, to } => {
                    zones.has_cas = true;
                    zones.write(to, begin, end, BY_CAS, max)?;
                    if !call.is_completed_call() {
                        zones.pending.push((to, from));
                        zones.uses(from, max)?;
                    } else if zones.replace(from, to, max)?.is_err() {
                        zones.replaced_twice = Some(from);
                    }
                }
                Read(_) | FailedCas(_) if !call.is_completed_call() => {}
                Read(value) | FailedCas(value) => {
                    zones.uses(value, max)?;
                    zones.failed_cas.push(n as u32);
                }
            }
        }
        (zones.last_position < BY_CAS - 1 && !is_written_twice).then_some(zones)
    }

    #[inline]
    fn uses(&mut self, value: u32, max: u32) -> Option<&mut ValueUses> {
        let at = value as usize;
        if at >= self.values.len() {
            self.grow(at, max)?;
        }
        Some(&mut self.values[at])
    }

    #[cold]
    fn grow(&mut self, at: usize, max: u32) -> Option<()> {
        let max = max as usize + 1;
        // The operating system provides reserved memory only when it is used, so a large reservation costs nothing.
        self.values.reserve_exact(max - self.values.len());
        (at < max).then(|| self.values.resize((2 * at + 1024).min(max), UNUSED))
    }

    #[inline]
    fn write(&mut self, value: u32, begin: u32, end: u32, by: u32, max: u32) -> Option<()> {
        let uses = self.uses(value, max)?;
        if value == 0 || uses.position_with_cas_flag != 0 || begin >= BY_CAS {
            return None;
        }
        uses.position_with_cas_flag = begin | by;
        if end != NEVER_COMPLETED {
            uses.first_completion = uses.first_completion.min(end);
            uses.last_invocation = uses.last_invocation.max(begin);
        }
        Some(())
    }

    /// Records that a `cas` replaced `from` by `to`. Returns an error if another `cas` has already replaced `from`.
    fn replace(&mut self, from: u32, to: u32, max: u32) -> Option<Result<(), Conflict>> {
        let uses = self.uses(from, max)?;
        if uses.replacement_value != 0 && uses.replacement_value != to {
            return Some(Err(Conflict::ReplacedTwice(from)));
        }
        uses.replacement_value = to;
        Some(Ok(()))
    }

    /// Removes the calls with an unknown outcome, unless another call observed their effect.
    fn resolve_pending(&mut self) -> Result<(), Conflict> {
        if let Some(value) = self.replaced_twice {
            return Err(Conflict::ReplacedTwice(value));
        }
        let mut pending = std::mem::take(&mut self.pending);
        pending.sort_unstable();
        let observed = pending
            .iter()
            .filter(|(value, _)| self.values[*value as usize].is_observed());
        let mut took_effect: Vec<(u32, u32)> = observed.copied().collect();
        while let Some((value, from)) = took_effect.pop() {
            if from == NEVER_COMPLETED {
                continue;
            }
            let uses = &mut self.values[from as usize];
            let was_observed = uses.is_observed();
            if uses.replacement_value != 0 && uses.replacement_value != value {
                return Err(Conflict::ReplacedTwice(from));
            }
            uses.replacement_value = value;
            if !was_observed && let Ok(n) = pending.binary_search_by_key(&from, |(value, _)| *value) {
                took_effect.push(pending[n]);
            }
        }
        for (value, _) in &pending {
            let uses = &mut self.values[*value as usize];
            if !uses.is_observed() {
                *uses = UNUSED;
            }
        }
        self.pending = pending;
        Ok(())
    }

    /// Returns an error if the history has a conflict. A fast pass detects the conflict, and a second pass finds the
    /// clusters that cause it.
    fn find_conflict(&self) -> Result<(), Conflict> {
        let is_dense = self.last_position as usize / 16 <= self.values.len();
        if is_dense && !self.has_conflicting_zones()? {
            return Ok(());
        }
        self.check_zones(&self.clusters()?)
    }

    pub fn clusters(&self) -> Result<Vec<CallCluster>, Conflict> {
        let mut clusters = Vec::new();
        self.for_each_cluster(|cluster| clusters.push(cluster))?;
        Ok(clusters)
    }

    fn for_each_cluster(&self, mut f: impl FnMut(CallCluster)) -> Result<(), Conflict> {
        let mut written = 0;
        let mut reached = 0;
        for (value, uses) in (0..).zip(&self.values) {
            let is_written = uses.position_with_cas_flag != 0;
            if !is_written && uses.is_observed() && value != 0 {
                return Err(Conflict::NotWritten(value));
            }
            written += usize::from(is_written);
            let is_head = match value {
                0 => uses.is_observed(),
                _ => is_written && uses.position_with_cas_flag & BY_CAS == 0,
            };
            if is_head {
                let (cluster, values) = self.cluster(value)?;
                reached += values;
                f(cluster);
            }
        }
        let nil = usize::from(self.values[0].is_observed());
        match reached < written + nil {
            true => Err(self.find_cycle()),
            false => Ok(()),
        }
    }

    /// Builds the cluster of calls that starts with the write of the value `head`. Also returns the number of values in
    /// the cluster.
    fn cluster(&self, head: u32) -> Result<(CallCluster, usize), Conflict> {
        let mut value = head;
        let mut first_end = if head == 0 { 0 } else { NEVER_COMPLETED };
        let mut last_begin = 0;
        let mut latest = head;
        let mut values = 0;
        loop {
            let uses = &self.values[value as usize];
            if uses.position_of_write() > last_begin {
                last_begin = uses.position_of_write();
                latest = value;
            }
            if uses.first_completion < last_begin {
                return Err(Conflict::WrongOrderInCluster(latest, value));
            }
            first_end = first_end.min(uses.first_completion);
            if uses.last_invocation > last_begin {
                last_begin = uses.last_invocation;
                latest = value;
            }
            values += 1;
            value = uses.replacement_value;
            if value == 0 {
                let cluster = CallCluster {
                    first_end,
                    last_begin,
                    first_value: head,
                };
                return Ok((cluster, values));
            }
        }
    }

    /// Returns an error if two zones conflict (see the module documentation). Zones are checked in the order of their
    /// start. It is enough to compare each zone with the latest forward zone, because all earlier forward zones have
    /// already ended.
    fn check_zones(&self, clusters: &[CallCluster]) -> Result<(), Conflict> {
        let mut end = 0;
        let mut last_forward = 0;
        for n in sorted(clusters, self.last_position, CallCluster::zone_start) {
            let zone = &clusters[n as usize];
            if zone.first_end < end {
                return Err(Conflict::ConflictingZones(
                    clusters[last_forward as usize].first_value,
                    zone.first_value,
                ));
            }
            if zone.is_forward() {
                end = zone.last_begin;
                last_forward = n;
            }
        }
        Ok(())
    }

    /// Returns whether any zones conflict. This function is faster than [`Zones::check_zones`], but does not tell which
    /// zones conflict.
    fn has_conflicting_zones(&self) -> Result<bool, Conflict> {
        // For a zone from `start` to `end`, `table[start]` is `2 * end`, plus 1 if the zone is forward.
        let mut table = vec![0_u32; self.last_position as usize + 1];
        self.for_each_cluster(|zone| {
            table[zone.zone_start() as usize] = zone.zone_end() << 1 | u32::from(zone.is_forward());
        })?;
        let mut end = 0;
        let mut found = false;
        for (position, zone) in (0..).zip(table) {
            let later = zone >> 1;
            let is_forward = zone & 1 != 0;
            let first_end = if is_forward { position } else { later };
            found |= (zone != 0) & (first_end < end);
            end = if is_forward { later } else { end };
        }
        Ok(found)
    }
}

/// Returns the indices of the clusters, sorted by `key`. Each key must be unique and at most `last`.
pub(super) fn sorted(clusters: &[CallCluster], last: u32, key: impl Fn(&CallCluster) -> u32) -> Vec<u32> {
    if last as usize / 16 > clusters.len() {
        let mut order: Vec<u64> = (0..).zip(clusters).map(|(n, c)| u64::from(key(c)) << 32 | n).collect();
        order.sort_unstable();
        return order.into_iter().map(|c| c as u32).collect();
    }
    let mut by_key = vec![0_u32; last as usize + 1];
    for (n, cluster) in (1..).zip(clusters) {
        by_key[key(cluster) as usize] = n;
    }
    by_key.retain(|n| *n != 0);
    by_key.iter_mut().for_each(|n| *n -= 1);
    by_key
}
