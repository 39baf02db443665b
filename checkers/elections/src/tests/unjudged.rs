//! Tests of the promises that a run cannot judge.
use super::*;
use splitbrain_core::Header;
use splitbrain_core::deploy::HoldsText;

fn refusal(mut header: Header, guarantee: Guarantee, holds: Holds) -> Option<String> {
    header.plan.deploy.promises.insert(guarantee, HoldsText(holds));
    crate::check_promises(&header).err()
}

#[test]
fn a_promise_needs_its_checker_and_the_evidence_of_this_checker() {
    use Guarantee::*;
    let observed = observed::observed_header;
    for (guarantee, remedy) in [
        (UniqueIds, "the workload sequence"),
        (DurableWrites, "[deploy.workload]"),
        (LeaderPerEpoch, "(?P<epoch>...)"),
        (LeaseDuration, "candidate protocol"),
        (Standbys, "--check-standbys"),
    ] {
        let error = refusal(observed(), guarantee, Holds::Always).unwrap();
        assert!(error.contains(guarantee.name()) && error.contains(remedy), "{error}");
        assert_eq!(refusal(observed(), guarantee, Holds::Never), None);
    }
    for guarantee in [Exclusion, ExclusiveWork, OrderedEffects, StepDown, Recovery] {
        assert_eq!(refusal(observed(), guarantee, Holds::Always), None);
    }
    assert_eq!(refusal(asked(Workload::Sequence), UniqueIds, Holds::Always), None);
    assert!(refusal(header(), ExclusiveWork, Holds::Always).is_some());
}
