//! Workload `leadership`. Leaders write to the storage with their fencing tokens.
//!
//! If the system has its own replicated register, leaders also write to this register. The checkers use this register
//! to test the replication of the log during leader changes.
//!
//! If the system is a database that supports inserts, a client on *every* host tries to insert rows. Only a primary
//! accepts them.
use crate::source::{OperationSource, Slot, Values, gap_of};
use rand::RngExt;
use splitbrain_core::event::RunPhase;
use splitbrain_core::seed::Rng;
use splitbrain_core::sources::Sources;
use splitbrain_core::{ClientKind, Nanos, Op, Plan};
use std::collections::BTreeSet;

/// On average, one of 20 storage operations is a read.
const READ_ONE_IN: u64 = 20;

pub(crate) struct Leadership {
    lanes: Vec<ClientKind>,
    operations: BTreeSet<&'static str>,
    inserts_rows: bool,
    gap: Nanos,
    values: Values,
}

impl Leadership {
    pub(crate) fn new(plan: &Plan, operations: &[&'static str]) -> Leadership {
        let lanes = [
            ("write", ClientKind::Write),
            ("insert", ClientKind::Write),
            ("set", ClientKind::Register),
        ];
        // The storage has one sequence of tokens, so it cannot serve several leaders.
        let has_storage = Sources::of(plan).has_one_leader();
        let supported = lanes
            .into_iter()
            .filter(|(op, _)| operations.contains(op) && (has_storage || *op != "write"));
        Leadership {
            lanes: supported.map(|(_, lane)| lane).collect(),
            operations: operations.iter().copied().collect(),
            inserts_rows: operations.contains(&"insert"),
            gap: gap_of(plan),
            values: Values::default(),
        }
    }
}

impl OperationSource for Leadership {
    fn client_kinds(&self) -> &[ClientKind] {
        &self.lanes
    }

    fn mean_interval(&self, slot: &Slot) -> Option<Nanos> {
        match (slot.phase, slot.lane) {
            _ if self.inserts_rows => slot.is_working_phase().then_some(self.gap),
            _ if !slot.leads() => None,
            (RunPhase::Setup | RunPhase::Final | RunPhase::End, _) => None,
            (_, ClientKind::Register) => Some(self.gap + self.gap),
            _ => Some(self.gap),
        }
    }

    fn choose_op(&mut self, slot: &Slot, rng: &mut Rng) -> Op {
        match slot.lane {
            ClientKind::Register => match rng.random_range(0..4) {
                0 if self.operations.contains("get") => Op::Get,
                1 if self.operations.contains("cas") => {
                    let to = self.values.next();
                    Op::Cas {
                        from: rng.random_bool(0.9).then_some(to - 1),
                        to,
                    }
                }
                _ => Op::Set {
                    value: self.values.next(),
                },
            },
            _ if self.inserts_rows => Op::Insert {
                value: self.values.next(),
            },
            _ if self.operations.contains("read") && rng.random_range(0..READ_ONE_IN) == 0 => Op::Read,
            _ => Op::Write {
                value: self.values.next(),
            },
        }
    }
}
