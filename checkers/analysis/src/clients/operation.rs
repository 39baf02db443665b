//! One operation of a client, and its text in a batch.
use splitbrain_core::clients::{OUTCOMES, OperationKind};
use splitbrain_core::{Kind, Nanos};

/// A completed operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// What the client asked for.
    pub kind: OperationKind,
    /// `Ok`, `Fail` or `Info`.
    pub outcome: Kind,
    /// Value that was written or read, or 0.
    pub value: u64,
    /// The operation began at or after this time.
    pub begin: Nanos,
    /// The client had the outcome at or before this time.
    pub end: Nanos,
    /// Duration on the clock of the client.
    pub latency: Nanos,
    pub(super) source: u32,
}

impl Operation {
    /// Returns `true` for an acknowledged write.
    pub fn is_acknowledged(&self) -> bool {
        self.kind.is_write() && self.outcome == Kind::Ok
    }

    /// Parses the text of one operation. `bounds` converts its times.
    pub(super) fn parse(text: &str, source: u32, bounds: impl Fn(u64, u64) -> (Nanos, Nanos)) -> Option<Operation> {
        let mut words = text.split(' ');
        let kind = words.next()?;
        let outcome = words.next()?;
        let mut number = || words.next()?.parse::<u64>().ok();
        let value = number()?;
        let begin = number()?;
        let duration = number()?;
        let (begin, end) = bounds(begin, begin.checked_add(duration)?);
        Some(Operation {
            kind: OperationKind::ALL.into_iter().find(|known| known.name() == kind)?,
            outcome: OUTCOMES.iter().find(|(_, name)| *name == outcome)?.0,
            value,
            begin,
            end: end.max(begin),
            latency: Nanos(duration.checked_mul(1000)?),
            source,
        })
    }
}
