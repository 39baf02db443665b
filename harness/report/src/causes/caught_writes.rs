//! Finds the clues in the writes that the faults `late-write` and `lost-answer` have caught.
use super::clue::{Clue, Fact};
use crate::Run;
use crate::findings::NumberedAnomaly;
use splitbrain_core::Nanos;
use splitbrain_core::writes::WriteFault;

/// Returns `None` for an anomaly of another checker. The evidence of these has two writes, and the second did the harm.
pub(super) fn clue(run: &Run, found: &NumberedAnomaly) -> Option<Clue> {
    let fault: WriteFault = found.checker.parse().ok()?;
    let mut writes = found
        .anomaly
        .evidence
        .iter()
        .filter_map(|index| run.events.get(*index as usize)?.write());
    let (other, first) = writes.next()?;
    let (host, second) = writes.next()?;
    let (fact, detail) = match (fault, second.token.zip(first.token)) {
        (WriteFault::LostAnswer, _) => (Fact::RetryAccepted, second.kind.clone()),
        (WriteFault::Late, Some((old, new))) if old <= new => {
            let fact = if old == new {
                Fact::TokenRepeated
            } else {
                Fact::HeldTokenAccepted
            };
            (fact, format!("the token {} after the token {}", old.0, new.0))
        }
        (WriteFault::Late, _) => (Fact::HeldWriteAccepted, second.kind.clone()),
    };
    let clue = Clue::new(fact, host).beside(other, Nanos::ZERO).about(detail);
    Some(Clue {
        protocol: Some(second.protocol),
        ..clue.lasting(found.anomaly.to - found.anomaly.from)
    })
}
