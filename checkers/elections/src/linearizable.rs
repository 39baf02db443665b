//! Checks that the operations on the system's register are linearizable.
//!
//! The verdict is invalid only if no valid order of the operations exists. The operations are encoded as follows:
//!
//! - An operation without a completion, or with the outcome `info`, may take effect at any later time, or never. The
//!   checker ignores reads without a known result.
//! - A `cas` that failed with `mismatch` shows that the register did not contain the expected value. Other failed
//!   operations are ignored, because they had no effect.
//!
//! The checker `linearizable-writes` is for systems that allow stale reads. It ignores all reads, and each `cas` that
//! failed, because the comparison is a read too. A lost write then shows when a later `cas` replaces an older value.
//!
//! If the check reaches its time or memory limit, the verdict is unknown.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Process, SmallMap, Verdict, name};
use splitbrain_linear::models::register::{NIL, Register, RegisterOp, merge_unobserved_values};
use splitbrain_linear::{
    Call, Counterexample, Limits, Model, NEVER_COMPLETED, OnlineChecker, Outcome, find_counterexample, find_valid_order,
};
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

/// Maximum number of writes in the explanation of a violation. The explanation also lists at most this many concurrent
/// operations.
const MAX_LISTED: usize = 4;

/// Limits of the check that runs while the history is recorded. For each completed operation, the search may take up to
/// `Limits::steps` steps. Once a limit is reached, violations are not reported until the history is complete.
const ONLINE_LIMITS: Limits<'static> = {
    let mut limits = Limits::DEFAULT;
    limits.memory = 16 << 20;
    limits.steps = 5_000;
    limits
};

#[derive(Clone, Copy)]
struct Operation {
    host: Name,
    invocation: Position,
    completion: Option<Position>,
    op: RegisterOp,
}

struct Linearizable {
    /// [`Guarantee::Linearizable`], or [`Guarantee::LinearizableWrites`] to ignore reads.
    guarantee: Guarantee,
    /// Maps each client to its pending operation, together with the call ID that the online checker assigned.
    pending: SmallMap<u32, (Operation, u32)>,
    completed: Vec<Operation>,
    values: Values,
    online: OnlineChecker<'static, Register>,
    early: Findings,
}

/// Values of the register, numbered in the order of their first occurrence. Number 0 represents the empty register.
#[derive(Default)]
struct Values {
    numbers: BTreeMap<u64, u32>,
    values: Vec<u64>,
}

impl Values {
    fn number(&mut self, value: Option<u64>) -> u32 {
        let Some(value) = value else {
            return NIL;
        };
        let values = &mut self.values;
        *self.numbers.entry(value).or_insert_with(|| {
            values.push(value);
            u32::try_from(values.len()).expect("a history has fewer than 2^32 values")
        })
    }

    fn describe(&self, number: u32) -> String {
        match number.checked_sub(1) {
            None => "nothing".to_string(),
            Some(n) => self.values[n as usize].to_string(),
        }
    }
}

impl Linearizable {
    fn new(guarantee: Guarantee) -> Linearizable {
        Linearizable {
            guarantee,
            pending: SmallMap::default(),
            completed: Vec::new(),
            values: Values::default(),
            online: OnlineChecker::new(&Register, &ONLINE_LIMITS),
            early: Findings::default(),
        }
    }

    fn complete(&mut self, mut operation: Operation, call: u32, event: &Event) {
        operation.completion = Some(event.position());
        let is_mismatch = self.checks_reads() && event.error.as_deref() == Some("mismatch");
        match (event.kind, &event.body) {
            (Kind::Ok, Body::Get { value, .. }) => operation.op = RegisterOp::Read(self.values.number(*value)),
            (Kind::Ok, _) => {}
            (Kind::Fail, Body::Cas { from, .. }) if is_mismatch => {
                operation.op = RegisterOp::FailedCas(self.values.number(*from));
            }
            (Kind::Info, Body::Set { .. } | Body::Cas { .. }) => operation.completion = None,
            _ => {
                self.online.mark_call_failed(call);
                return;
            }
        }
        self.completed.push(operation);
        let outcome = match operation.completion {
            Some(_) => self.online.complete_call(call, operation.op),
            None => self.online.mark_call_unknown(call, operation.op),
        };
        if matches!(outcome, Some(Outcome::NotLinearizable { .. })) && self.early.is_empty() {
            let operations = self.operations();
            let found = self.counterexample(&operations, &calls(&operations));
            self.early.add(found);
        }
    }

    fn checks_reads(&self) -> bool {
        self.guarantee == Guarantee::Linearizable
    }

    fn counterexample(&self, operations: &[Operation], calls: &[Call<RegisterOp>]) -> Fact {
        Fact {
            guarantee: self.guarantee,
            ..counterexample(operations, calls, &self.values)
        }
    }

    fn operations(&self) -> Vec<Operation> {
        let pending = self.pending.values().map(|(operation, _)| *operation);
        let pending = pending.filter(|operation| !Register.is_read_only(&operation.op));
        let mut operations: Vec<Operation> = self.completed.iter().copied().chain(pending).collect();
        operations.sort_by_key(|operation| operation.invocation);
        operations
    }
}

fn calls(operations: &[Operation]) -> Vec<Call<RegisterOp>> {
    let position = |at: Position| u32::try_from(at.index).expect("a history has fewer than 2^32 events");
    let call = |o: &Operation| Call {
        op: o.op,
        begin: position(o.invocation),
        end: o.completion.map_or(NEVER_COMPLETED, position),
    };
    let mut calls: Vec<Call<RegisterOp>> = operations.iter().map(call).collect();
    merge_unobserved_values(&mut calls);
    calls
}

fn counterexample(operations: &[Operation], calls: &[Call<RegisterOp>], values: &Values) -> Fact {
    match find_counterexample(&Register, calls, &Limits::DEFAULT) {
        Some(found) => explain(&found, operations, values),
        None => without_explanation(operations),
    }
}

/// Explains why no valid order of the operations exists.
fn explain(found: &Counterexample, operations: &[Operation], values: &Values) -> Fact {
    let at = &operations[found.violating_call as usize];
    let end = at.completion.unwrap_or(at.invocation).index;
    let mut related = vec![*at];
    let mut story = vec![format!(
        "{n} operations up to #{end} are linearizable, but not together with this operation: {operation}.",
        n = found.valid_order.len(),
        operation = at.describe_with_events(values)
    )];
    if let Some(value) = Register.required_state(&at.op) {
        let writes = operations
            .iter()
            .filter(|o| Register.resulting_state(&o.op) == Some(value));
        let writes: Vec<&Operation> = writes.take(MAX_LISTED).collect();
        if writes.is_empty() && value != NIL {
            story.push(format!("No operation writes {value}.", value = values.describe(value)));
        }
        for write in writes {
            related.push(*write);
            story.push(format!(
                "This operation wrote the value: {write}.",
                write = write.describe_with_events(values)
            ));
        }
    }
    let ordered = found.valid_order.iter().rev().map(|call| &operations[*call as usize]);
    let mut updates = ordered.filter(|o| !Register.is_read_only(&o.op));
    if let Some(last) = updates.find(|o| o.invocation.index < at.invocation.index) {
        related.push(*last);
        let last = last.describe_with_events(values);
        story.push(format!(
            "The last update in the longest linearizable prefix is: {last}."
        ));
    }
    // The first unplaced call is the operation `at`, which is already described.
    for candidate in found.unplaced_calls.iter().skip(1).take(MAX_LISTED) {
        let concurrent = operations[candidate.call as usize];
        related.push(concurrent);
        let concurrent = concurrent.describe_with_events(values);
        story.push(format!(
            "This concurrent operation cannot be added to the prefix either: {concurrent}."
        ));
    }
    let marks = related.iter().flat_map(|o| [Some(o.invocation), o.completion]);
    let marks: Vec<Position> = marks.flatten().collect();
    let hosts: Vec<Name> = related.iter().map(|o| o.host).collect();
    let title = format!("not linearizable: {operation}", operation = at.describe(values));
    fact(Guarantee::Linearizable, title, story, &marks, &hosts)
}

/// Creates a generic "not linearizable" anomaly. This is the fallback if the search for a counterexample reached a
/// limit.
fn without_explanation(operations: &[Operation]) -> Fact {
    let marks = operations.iter().filter_map(|o| o.completion);
    let marks: Vec<Position> = marks
        .min()
        .into_iter()
        .chain(operations.iter().filter_map(|o| o.completion).max())
        .collect();
    let story = vec!["The operations between these events have no valid order.".to_string()];
    let title = "the register is not linearizable".to_string();
    fact(Guarantee::Linearizable, title, story, &marks, &[])
}

impl Operation {
    fn describe(&self, values: &Values) -> String {
        let value = |number| values.describe(number);
        let host = self.host;
        match (self.op, self.completion) {
            (RegisterOp::Read(read), _) => format!("{host} read {value}", value = value(read)),
            (RegisterOp::FailedCas(from), _) => {
                format!("{host} observed a value other than {expected}", expected = value(from))
            }
            (RegisterOp::Write(to), Some(_)) => format!("{host} wrote {value}", value = value(to)),
            (RegisterOp::Cas { from, to }, Some(_)) => {
                format!("{host} replaced {old} by {new}", old = value(from), new = value(to))
            }
            (RegisterOp::Write(to), None) => format!("{host} may have written {value}", value = value(to)),
            (RegisterOp::Cas { from, to }, None) => {
                format!(
                    "{host} may have replaced {old} by {new}",
                    old = value(from),
                    new = value(to)
                )
            }
        }
    }

    fn describe_with_events(&self, values: &Values) -> String {
        let invocation = self.invocation.index;
        let completion = match self.completion {
            Some(completion) => format!("completed #{}", completion.index),
            None => "pending".to_string(),
        };
        format!(
            "{operation} (invoked #{invocation}, {completion})",
            operation = self.describe(values)
        )
    }
}

fn invoked(event: &Event, values: &mut Values) -> Option<Operation> {
    let (host, op) = match event.body {
        Body::Get { host, .. } => (host, RegisterOp::Read(NIL)),
        Body::Set { host, value } => (host, RegisterOp::Write(values.number(Some(value)))),
        Body::Cas { host, from, to } => {
            let from = values.number(from);
            let to = values.number(Some(to));
            (host, RegisterOp::Cas { from, to })
        }
        _ => return None,
    };
    Some(Operation {
        host,
        invocation: event.position(),
        completion: None,
        op,
    })
}

impl Checker for Linearizable {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Register]
    }

    fn process_event(&mut self, event: &Event, _: &State) {
        if matches!(event.body, Body::Get { .. }) && !self.checks_reads() {
            return;
        }
        let (Process::Client(client), Some(operation)) = (event.process, invoked(event, &mut self.values)) else {
            return;
        };
        if event.kind == Kind::Invoke {
            self.pending.insert(client, (operation, self.online.invoke_call()));
        } else if let Some((operation, call)) = self.pending.remove(&client) {
            self.complete(operation, call, event);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let checker = self.guarantee.name();
        let operations = self.operations();
        let completed = operations.iter().filter(|o| o.completion.is_some()).count() as u64;
        if completed == 0 {
            let reason = "no operation on the register completed";
            return state.no_evidence_verdict(checker, self.guarantee, reason);
        }
        let calls = calls(&operations);
        let hosts: BTreeSet<Name> = operations.iter().map(|o| o.host).collect();
        let pending = operations.len() as u64 - completed;
        let summary = format!(
            "{completed} completed and {pending} on {hosts}",
            pending = count(pending, "pending operation", "pending operations"),
            hosts = name::format_list(hosts)
        );
        let mut verdict = match find_valid_order(&Register, &calls, &Limits::DEFAULT).outcome {
            Outcome::Linearizable(order) => {
                let late = order.map_or(0, |order| order.len()) as u64 - completed;
                let summary = format!("linearizable: {summary}; {late} of the pending operations took effect");
                Verdict::new(checker, summary, Vec::new())
            }
            Outcome::Unknown(reason) => Verdict::unknown(checker, format!("{summary}: {reason}")),
            Outcome::NotLinearizable { .. } => {
                let mut findings = Findings::default();
                findings.add(self.counterexample(&operations, &calls));
                findings.verdict(checker, state, format!("not linearizable: {summary}"))
            }
        };
        if self.checks_reads() {
            verdict.measurements = vec![
                figure("completed register operations", completed as f64, ""),
                figure("pending register operations", pending as f64, ""),
            ];
        }
        verdict
    }
}
