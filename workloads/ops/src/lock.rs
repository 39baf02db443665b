//! Workload `lock`. Candidates acquire and release a lock. The candidate that holds the lock is the leader.
//!
//! The lock holder writes to the storage for a short time and then releases the lock. The checkers use the writes to
//! detect that two candidates hold the lock at the same time. In this workload, the leader changes often, even in runs
//! without faults.
//!
//! Hosts release the lock only in the phase in which faults are injected. In the other phases, the runner needs a
//! stable leader.
use crate::source::{OperationSource, Slot, Values, gap_of};
use rand::RngExt;
use splitbrain_core::event::RunPhase;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Body, Event, Name, Nanos, Op, Plan};
use std::collections::BTreeMap;

/// Mean time between two attempts of one host to acquire the lock.
const ACQUIRE_GAP: Nanos = Nanos::millis(300);
/// Mean time between two attempts of one host to acquire the lock during setup and recovery.
const SHORT_ACQUIRE_GAP: Nanos = Nanos::millis(50);
/// Upper limit for the mean interval between the lock holder's operations. Without this limit, a low operation rate
/// would delay the release of the lock.
const MAX_HOLDER_GAP: Nanos = Nanos::millis(200);
/// Shortest and longest time for which a host holds the lock, in nanoseconds.
const HOLD_TIME: std::ops::Range<u64> = Nanos::millis(200).0..Nanos::millis(1500).0;

pub(crate) struct Lock {
    gap: Nanos,
    writes: bool,
    values: Values,
    /// Maps each lock holder to the time at which it releases the lock.
    until: BTreeMap<Name, Nanos>,
}

impl Lock {
    pub(crate) fn new(plan: &Plan, operations: &[&'static str]) -> Lock {
        Lock {
            gap: gap_of(plan),
            writes: operations.contains(&"write") && plan.rate > 0.0,
            values: Values::default(),
            until: BTreeMap::new(),
        }
    }
}

impl OperationSource for Lock {
    fn mean_interval(&self, slot: &Slot) -> Option<Nanos> {
        match (slot.phase, slot.leads()) {
            (RunPhase::Final | RunPhase::End, _) | (RunPhase::Setup, true) => None,
            (_, true) => Some(self.gap.min(MAX_HOLDER_GAP)),
            (RunPhase::Faults | RunPhase::Heal, false) => Some(ACQUIRE_GAP),
            (RunPhase::Setup | RunPhase::Recovery, false) => (!slot.has_leader()).then_some(SHORT_ACQUIRE_GAP),
        }
    }

    fn choose_op(&mut self, slot: &Slot, rng: &mut Rng) -> Op {
        if !slot.leads() {
            return Op::Acquire;
        }
        let mut drawn = || slot.now + Nanos(rng.random_range(HOLD_TIME));
        let until = *self.until.entry(slot.host).or_insert_with(&mut drawn);
        if slot.phase == RunPhase::Faults && until <= slot.now {
            self.until.remove(&slot.host);
            return Op::Release;
        }
        match self.writes {
            true => Op::Write {
                value: self.values.next(),
            },
            false => Op::Observe,
        }
    }

    fn notify(&mut self, event: &Event) {
        if let Body::Elected { host, .. } | Body::Deposed { host, .. } | Body::Started { host, .. } = event.body {
            self.until.remove(&host);
        }
    }
}
