//! Decides whether operations on one register are linearizable, whoever has sent them.
//!
//! The verdict is invalid only if no valid order exists. It is unknown if the search reaches its time or memory limit.

use crate::facts::Fact;
use crate::state::State;
use crate::story::{Sentence, sentence, server_name, tell};
use splitbrain_core::event::Position;
use splitbrain_core::{Guarantee, Name, Verdict};
use splitbrain_linear::Limits;
use splitbrain_linear::formats::{EventKind, OpEvent, Process, Value};
use splitbrain_linear::models::{History, HistoryBuilder, ModelKind, Options, Validity};

/// Most operations in an explanation.
const MAX_LISTED: usize = 10;

/// What an operation does. `None` is the value of the empty register.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    Read(Option<u64>),
    Write(u64),
    Swap(Option<u64>, u64),
    /// A swap that has failed, because the register did not have this value.
    Mismatch(Option<u64>),
}

#[derive(Clone, Copy)]
pub(crate) struct Operation {
    /// The host that has answered, if the client knows it.
    pub server: Option<Name>,
    pub access: Access,
    /// The operation began at or after this bound: the index of an event, or a time.
    pub begin: u64,
    /// `None` if the outcome is unknown. The operation may then take effect at any later time, or never.
    pub end: Option<u64>,
    /// The invocation, if the history has one before `at`.
    pub since: Option<Position>,
    /// The event that reports the operation.
    pub at: Position,
}

impl Operation {
    fn describe(&self) -> String {
        let text = |value: Option<u64>| value.map_or("nothing".into(), |value| value.to_string());
        let deed = match self.access {
            Access::Read(value) => format!("read {}", text(value)),
            Access::Write(value) => format!("wrote {value}"),
            Access::Swap(from, to) => format!("replaced {} by {to}", text(from)),
            Access::Mismatch(value) => format!("observed a value other than {}", text(value)),
        };
        let doubt = if self.end.is_none() { "perhaps " } else { "" };
        format!("{} {doubt}{deed}", server_name(self.server))
    }

    pub fn sentence(&self) -> Sentence {
        sentence(self.at, self.server, self.describe()).since(self.since)
    }

    fn event(&self, process: usize, is_completion: bool) -> OpEvent {
        let value = |value: Option<u64>| value.map_or(Value::Nil, |value| Value::Int(value as i64));
        let pair = |from, to| Value::List([value(from), value(to)].into());
        let (name, argument) = match self.access {
            Access::Read(read) => ("read", value(read)),
            Access::Write(written) => ("write", value(Some(written))),
            Access::Swap(from, to) => ("cas", pair(from, Some(to))),
            Access::Mismatch(from) => ("cas", pair(from, from)),
        };
        let kind = match self.access {
            _ if !is_completion => EventKind::Invoke,
            Access::Mismatch(_) => EventKind::Fail,
            _ => EventKind::Ok,
        };
        OpEvent::new(Process::Client(process as i64), kind, name, argument)
    }
}

/// The process of an operation is its position. Operations that touch count as concurrent.
fn history(operations: &[Operation]) -> Result<History, String> {
    let mut bounds = Vec::new();
    for (n, operation) in operations.iter().enumerate() {
        bounds.push((operation.begin, false, n));
        bounds.extend(operation.end.map(|end| (end, true, n)));
    }
    bounds.sort_unstable();
    let mut builder = HistoryBuilder::new(ModelKind::Register, &Options::default());
    for (_, is_completion, n) in bounds {
        let event = operations[n].event(n, is_completion);
        builder.add_event(event).map_err(|error| error.to_string())?;
    }
    Ok(builder.finish())
}

/// Returns a fact with a few operations that have no valid order. The error says why the search has not decided.
pub(crate) fn check(guarantee: Guarantee, operations: &[Operation]) -> Result<Option<Fact>, String> {
    let history = history(operations)?;
    let result = history.check_partition(0, &Limits::DEFAULT);
    let calls = match result.validity {
        Validity::Unknown => return Err(result.reason),
        Validity::Invalid if result.conflicting_calls.is_empty() => {
            let explanation = history.explain_violation(0, &Limits::DEFAULT);
            explanation.map(|found| found.conflicting_calls).unwrap_or_default()
        }
        Validity::Invalid => result.conflicting_calls,
        _ => return Ok(None),
    };
    let operation = |call| &operations[history.describe_call(0, call).0.process as usize];
    let mut conflict: Vec<_> = calls.into_iter().map(operation).collect();
    conflict.sort_by_key(|operation| std::cmp::Reverse(operation.end));
    let title = match conflict.first() {
        Some(last) => format!("not linearizable: {}", last.describe()),
        None => {
            conflict.extend(operations.first().into_iter().chain(operations.last()));
            "the operations from the first one to the last one are not linearizable".into()
        }
    };
    let story = conflict.into_iter().take(MAX_LISTED).map(Operation::sentence);
    Ok(Some(tell(guarantee, title, story)))
}

/// `known` are facts that already prove a violation. `summary` counts the operations.
pub(crate) fn judge(
    guarantee: Guarantee,
    operations: &[Operation],
    mut known: Vec<Fact>,
    summary: &str,
    state: &State,
) -> Verdict {
    if known.is_empty() {
        match check(guarantee, operations) {
            Ok(found) => known.extend(found),
            Err(why) => return Verdict::unknown(guarantee.name(), format!("{summary}: {why}")),
        }
    }
    let not = if known.is_empty() { "" } else { "not " };
    let anomalies = known.into_iter().map(|found| found.judge(state));
    Verdict::new(
        guarantee.name(),
        format!("{not}linearizable: {summary}"),
        anomalies.collect(),
    )
}
