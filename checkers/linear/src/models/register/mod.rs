//! Register with read, write and compare-and-set.
//!
//! Operations: `read` returns the value, `write` takes a value, and `cas` takes a pair `[expected new]`. The initial
//! value is nil. [`FailedCasMeaning`] determines the meaning of a failed `cas`. A failed `read` or `write` had no
//! effect.
mod conflict;
mod failed_cas;
mod model;
mod zones;

pub use model::{NIL, Register, RegisterOp, merge_unobserved_values};

use super::encoder::{Completion, Encoder, FastResult, Place};
use super::interner::Interner;
use super::options::{FailedCasMeaning, Observation};
use crate::formats::Value;
use crate::{Call, Model};

pub(super) struct RegisterEncoder {
    failed_cas: FailedCasMeaning,
    values: Interner<Value>,
}

impl RegisterEncoder {
    pub fn new(failed_cas: FailedCasMeaning) -> RegisterEncoder {
        RegisterEncoder {
            failed_cas,
            values: Interner::with_first_value(Value::Nil),
        }
    }
}

impl Encoder for RegisterEncoder {
    type Model = Register;

    const OPERATIONS: &'static [&'static str] = &["read", "write", "cas"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<RegisterOp>, String> {
        let values = &mut self.values;
        let op = match (f, completion) {
            ("read", Completion::Ok(value)) => RegisterOp::Read(values.intern(value)),
            ("write", Completion::Ok(_) | Completion::Unknown) => RegisterOp::Write(values.intern(argument)),
            ("cas", completion) => {
                let pair = match argument {
                    Value::List(list) => &list[..],
                    _ => &[],
                };
                let [from, to] = pair else {
                    return Err(format!("cas needs a pair [expected new], found {argument}"));
                };
                let from = values.intern(from);
                let to = values.intern(to);
                match completion {
                    Completion::Ok(_) | Completion::Unknown => RegisterOp::Cas { from, to },
                    Completion::Fail(None | Some("mismatch"))
                        if self.failed_cas == FailedCasMeaning::ObserveMismatch =>
                    {
                        RegisterOp::FailedCas(from)
                    }
                    Completion::Fail(_) => return Ok(None),
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(op))
    }

    fn model(&self) -> Register {
        Register
    }

    fn check_in_linear_time(&self, calls: &[Call<RegisterOp>]) -> Option<FastResult> {
        zones::check(calls)
    }

    fn has_stale_read(&self, calls: &[Call<RegisterOp>]) -> bool {
        crate::engine::stale_read::has_stale_read(&Register, calls)
    }

    fn simplify_calls(&self, calls: &mut [Call<RegisterOp>]) {
        merge_unobserved_values(calls);
    }

    fn is_observation(op: &RegisterOp, kind: Observation) -> bool {
        match kind {
            Observation::NilRead => *op == RegisterOp::Read(NIL),
            Observation::FailedCas => matches!(op, RegisterOp::FailedCas(_)),
        }
    }

    fn describe_conflict(&self, calls: &[Call<RegisterOp>], suspect: usize, place: Place) -> Option<String> {
        let call = &calls[suspect];
        let seen = Register.required_state(&call.op)?;
        let name = if Register.is_read_only(&call.op) { "read" } else { "cas" };
        let found = format!("the {name} in {} found {}", place(suspect), self.values.describe(seen));
        let others = || calls.iter().enumerate().filter(|(n, _)| *n != suspect);
        let sources = others().filter(|(_, c)| c.begin < call.end && Register.resulting_state(&c.op) == Some(seen));
        let last_source = sources.map(|(_, source)| source.end).max();
        if last_source.is_none() && seen != NIL {
            return Some(format!("{found}, but no operation had written this value"));
        }
        // An update that lies between all sources of the value and the suspect proves that the value is stale.
        let between = others().filter(|(_, c)| Some(c.begin) > last_source && c.end < call.begin);
        let updates = between.filter_map(|(n, c)| Some((n, Register.resulting_state(&c.op)?)));
        let (update, written) = updates.min()?;
        let written = self.values.describe(written);
        Some(format!(
            "{found}, but {written} had replaced this value in {}",
            place(update)
        ))
    }

    fn describe_state(&self, _: &Register, state: u32) -> Option<String> {
        Some(format!("value {}", self.values.describe(state)))
    }

    fn describe_op(&self, op: &RegisterOp) -> String {
        let value = |number| self.values.describe(number);
        match *op {
            RegisterOp::Read(read) => format!("read {}", value(read)),
            RegisterOp::Write(written) => format!("write {}", value(written)),
            RegisterOp::Cas { from, to } => format!("cas {} to {}", value(from), value(to)),
            RegisterOp::FailedCas(from) => format!("failed cas from {}", value(from)),
        }
    }
}
