//! Register with read, write and compare-and-set.
//!
//! Operations: `read` returns the value, `write` takes a value, and `cas` takes a pair `[expected new]`. The initial
//! value is nil. [`FailedCasMeaning`] determines the meaning of a failed `cas`. A failed `read` or `write` had no
//! effect.
mod conflict;
mod failed_cas;
mod model;
mod zones;

pub use model::{NIL, Register, RegisterOp, UNOBSERVED_VALUE, merge_unobserved_values};

use super::encoder::{Completion, Encoder, FastResult};
use super::interner::Interner;
use super::options::FailedCasMeaning;
use crate::Call;
use crate::formats::Value;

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
                let (from, to) = (values.intern(from), values.intern(to));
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
