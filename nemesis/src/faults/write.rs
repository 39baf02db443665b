//! Implements the faults `late-write` and `lost-answer`. The target selects the write, because only its tap reads the
//! requests.
use super::{Fault, FaultArguments, InjectionSupport, Platform, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_analysis::caught_writes::Catch;
use splitbrain_core::fault::PartitionShape;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{FaultKind, Nanos};

/// Number of the usual gaps for which a fault waits. In a pool, other workers get most of the jobs.
const AWAITED_GAPS: u64 = 5;

impl Fault for WriteFault {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope::of_leader(FaultKind::Connection)]
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let what = match self {
            WriteFault::Late => format!("hold a write of {}, and cut it off", arguments.names()),
            WriteFault::LostAnswer => format!("lose the answer to a write of {}", arguments.names()),
        };
        Some(impair(what, &arguments, Impairment::Write(*self)))
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "a netfilter queue")
    }
}

/// Returns when the fault of a write ends, if nothing more happens. It waits for a write, `lasting` counts from this
/// write, and a held write also waits for a successor.
pub(crate) fn end_of_catch(catch: &Catch, lasting: Nanos, recovery_timeout: Nanos) -> Nanos {
    let rhythm = (catch.write_gap * AWAITED_GAPS).min(recovery_timeout * 2);
    match catch.caught {
        None => catch.injected + lasting.max(Nanos(recovery_timeout.0 / 2)).max(rhythm),
        Some(held) if catch.kind == WriteFault::Late && !catch.has_rival() => held.time + lasting.max(recovery_timeout),
        Some(caught) => caught.time + lasting,
    }
}
