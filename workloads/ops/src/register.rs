//! Workload `register`. All ready hosts execute read, set and compare-and-set operations on the system's own
//! replicated register.
//!
//! The register must also be linearizable for clients of the followers. Each host has two clients, so that some
//! operations are concurrent even if only one host answers.
//!
//! Each write has a unique value, so the result of a read identifies the write. A compare-and-set operation expects the
//! last known value, so that it often succeeds.
//!
//! A plain write would hide that an earlier one was lost. After a fault, a restart or an election, each write therefore
//! compares first, until one of them has succeeded. If none has by the end, the run closes with a read and such a
//! write. The simulator needs none of this, because its protocols report each entry that they apply.
use crate::source::{OperationSource, Slot, Values, gap_of};
use rand::RngExt;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Body, ClientKind, Environment, Event, Kind, Nanos, Op, Plan};

/// Two reads, each with a write. The first read can be stale.
const CLOSING_OPS: u32 = 4;

pub(crate) struct Register {
    gap: Nanos,
    values: Values,
    /// Value of the register after the last successful operation.
    last_known: Option<u64>,
    /// Newest value at the last event that may have lost data. `None` if a later write has compared successfully.
    unconfirmed: Option<u64>,
    closing_ops: u32,
    is_simulated: bool,
}

impl Register {
    pub(crate) fn new(plan: &Plan) -> Register {
        Register {
            gap: gap_of(plan),
            values: Values::default(),
            last_known: None,
            unconfirmed: None,
            closing_ops: 0,
            is_simulated: plan.environment == Environment::Sim,
        }
    }

    fn compare_and_set(&mut self) -> Op {
        Op::Cas {
            from: self.last_known,
            to: self.values.next(),
        }
    }
}

impl OperationSource for Register {
    fn client_kinds(&self) -> &[ClientKind] {
        &[ClientKind::Write, ClientKind::Register]
    }

    fn mean_interval(&self, slot: &Slot) -> Option<Nanos> {
        slot.is_working_phase().then_some(self.gap)
    }

    fn choose_op(&mut self, _: &Slot, rng: &mut Rng) -> Op {
        match rng.random_range(0..4) {
            0 if self.unconfirmed.is_none() => Op::Set {
                value: self.values.next(),
            },
            0 | 1 => self.compare_and_set(),
            _ => Op::Get,
        }
    }

    fn needs_closing(&self) -> bool {
        self.unconfirmed.is_some()
    }

    fn closing_op(&mut self) -> Option<Op> {
        self.closing_ops += 1;
        match self.closing_ops {
            count if count > CLOSING_OPS => None,
            count if count % 2 == 1 => Some(Op::Get),
            _ => Some(self.compare_and_set()),
        }
    }

    fn notify(&mut self, event: &Event) {
        match event.body {
            Body::Fault(_) | Body::Heal(_) | Body::Started { .. } | Body::Elected { .. } if !self.is_simulated => {
                self.unconfirmed = Some(self.values.last());
            }
            Body::Cas { to, .. } if event.kind == Kind::Ok => _ = self.unconfirmed.take_if(|last| to > *last),
            _ => {}
        }
        if event.kind == Kind::Ok {
            match event.body {
                Body::Get { value, .. } => self.last_known = value,
                Body::Set { value, .. } | Body::Cas { to: value, .. } => self.last_known = Some(value),
                _ => {}
            }
        }
    }
}
