//! Checks that the operations on the system's register are linearizable ([`crate::register`]).
//!
//! - An operation without a completion, or with the outcome `info`, may take effect at any later time, or never. The
//!   checker ignores reads without a known result.
//! - A `cas` that failed with `mismatch` shows that the register did not contain the expected value. Other failed
//!   operations are ignored, because they had no effect.
//!
//! The checker `linearizable-writes` is for systems that allow stale reads. It ignores all reads, and each `cas` that
//! failed, because the comparison is a read too. A lost write then shows when a later `cas` replaces an older value.

use crate::checker::{Checker, CheckerInfo, Topic};
use crate::figures::counts;
use crate::findings::{Findings, count};
use crate::register::{self, Access, Operation};
use crate::state::State;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Process, SmallMap, Verdict, name};
use splitbrain_linear::models::register::{NIL, Register, RegisterOp};
use splitbrain_linear::{Limits, OnlineChecker, Outcome};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Linearizable.name(),
    about: "the system's replicated register is linearizable",
    applies: |header| header.plan.workload == Workload::Register,
    new: || Box::new(Linearizable::new(Guarantee::Linearizable)),
};

pub(crate) const WRITES: CheckerInfo = CheckerInfo {
    name: Guarantee::LinearizableWrites.name(),
    about: "the acknowledged writes to the register are linearizable, even if reads are stale",
    applies: |header| {
        header.plan.workload == Workload::Register && crate::is_promised(header, Guarantee::LinearizableWrites)
    },
    new: || Box::new(Linearizable::new(Guarantee::LinearizableWrites)),
};

/// Limits of the check that runs while the history is recorded. For each completed operation, the search may take up to
/// `Limits::steps` steps. Once a limit is reached, violations are not reported until the history is complete.
const ONLINE_LIMITS: Limits<'static> = {
    let mut limits = Limits::DEFAULT;
    limits.memory = 16 << 20;
    limits.steps = 5_000;
    limits
};

struct Linearizable {
    /// [`Guarantee::Linearizable`], or [`Guarantee::LinearizableWrites`] to ignore reads.
    guarantee: Guarantee,
    /// The pending operation of each client, and its call in `online`.
    pending: SmallMap<u32, (Operation, u32)>,
    /// The operations that have ended, and that may have had an effect or a result.
    ended: Vec<Operation>,
    /// The number of each value in `online`.
    numbers: BTreeMap<u64, u32>,
    online: OnlineChecker<'static, Register>,
    has_violation: bool,
    early: Findings,
}

impl Linearizable {
    fn new(guarantee: Guarantee) -> Linearizable {
        Linearizable {
            guarantee,
            pending: SmallMap::default(),
            ended: Vec::new(),
            numbers: BTreeMap::new(),
            online: OnlineChecker::new(&Register, &ONLINE_LIMITS),
            has_violation: false,
            early: Findings::default(),
        }
    }

    fn checks_reads(&self) -> bool {
        self.guarantee == Guarantee::Linearizable
    }

    fn encode(&mut self, access: Access) -> RegisterOp {
        let mut number = |value: Option<u64>| {
            let next = self.numbers.len() as u32 + 1;
            value.map_or(NIL, |value| *self.numbers.entry(value).or_insert(next))
        };
        match access {
            Access::Read(value) => RegisterOp::Read(number(value)),
            Access::Write(value) => RegisterOp::Write(number(Some(value))),
            Access::Swap(from, to) => RegisterOp::Cas {
                from: number(from),
                to: number(Some(to)),
            },
            Access::Mismatch(value) => RegisterOp::FailedCas(number(value)),
        }
    }

    /// `access` is that of the completion `event`, which has the result of a read.
    fn complete(&mut self, mut operation: Operation, call: u32, access: Access, event: &Event) {
        let is_mismatch = self.checks_reads() && event.error.as_deref() == Some("mismatch");
        operation.access = match (event.kind, access) {
            (Kind::Ok, _) | (Kind::Info, Access::Write(_) | Access::Swap(..)) => access,
            (Kind::Fail, Access::Swap(from, _)) if is_mismatch => Access::Mismatch(from),
            _ => {
                self.online.mark_call_failed(call);
                return;
            }
        };
        let encoded = self.encode(operation.access);
        let outcome = if event.kind == Kind::Info {
            self.online.mark_call_unknown(call, encoded)
        } else {
            operation.since = Some(operation.at);
            operation.at = event.position();
            operation.end = Some(event.index);
            self.online.complete_call(call, encoded)
        };
        self.ended.push(operation);
        if !self.has_violation && matches!(outcome, Some(Outcome::NotLinearizable { .. })) {
            self.has_violation = true;
            if let Ok(Some(found)) = register::check(self.guarantee, &self.operations()) {
                self.early.add(found);
            }
        }
    }

    fn operations(&self) -> Vec<Operation> {
        let pending = self.pending.values().map(|(operation, _)| operation);
        let writes = pending.filter(|operation| !matches!(operation.access, Access::Read(_)));
        self.ended.iter().chain(writes).copied().collect()
    }
}

impl Checker for Linearizable {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Register]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        let (host, access) = match event.body {
            Body::Get { host, value } if self.checks_reads() => (host, Access::Read(value)),
            Body::Set { host, value } => (host, Access::Write(value)),
            Body::Cas { host, from, to } => (host, Access::Swap(from, to)),
            _ => return,
        };
        let Process::Client(client) = event.process else { return };
        if event.kind == Kind::Invoke {
            let operation = Operation {
                server: Some(host),
                access,
                begin: event.index,
                end: None,
                since: None,
                at: event.position(),
            };
            self.pending.insert(client, (operation, self.online.invoke_call()));
        } else if let Some((operation, call)) = self.pending.remove(&client) {
            self.complete(operation, call, access, event);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let operations = self.operations();
        let completed = operations.iter().filter(|operation| operation.end.is_some()).count() as u64;
        if completed == 0 {
            let why = "no operation on the register completed";
            return state.no_evidence_verdict(self.guarantee.name(), self.guarantee, why);
        }
        let pending = operations.len() as u64 - completed;
        let hosts: BTreeSet<_> = operations.iter().filter_map(|operation| operation.server).collect();
        let summary = format!(
            "{completed} completed and {} on {}",
            count(pending, "pending operation", "pending operations"),
            name::format_list(hosts)
        );
        let mut verdict = register::judge(self.guarantee, &operations, Vec::new(), &summary, state);
        if self.checks_reads() {
            verdict.measurements = counts(&[
                ("completed register operations", completed),
                ("pending register operations", pending),
            ]);
        }
        verdict
    }
}
