//! Tests the findings that count at any speed, with programs that stall as on a slow machine.
use crate::case::{Case, Mistake};
use crate::run::Laboratory;
use splitbrain_core::{Nanos, Validity};
use splitbrain_elections::proven_at_any_speed;
use std::collections::BTreeSet;

#[test]
fn slowness_explains_no_finding_that_counts_at_any_speed() {
    let mut laboratory = Laboratory::new();
    let mut misjudged = 0;
    let mut shown = BTreeSet::new();
    for case in (0..6000)
        .map(Case::of)
        .filter(|case| case.seed < 400 || case.has(Mistake::NoExpiry))
    {
        let percents: &[u64] = if case.mistake.is_some() { &[5] } else { &[24, 120, 400] };
        for percent in percents {
            let run = laboratory.run_with_stalls(&case, Nanos(case.lease.0 / 100 * percent));
            let said = run.judge();
            let header = &run.header;
            let proven = proven_at_any_speed(header, &run.events, &said.verdicts);
            assert!(
                case.mistake.is_some() || proven.is_empty(),
                "{percent} %: {case:?}\n{proven:?}"
            );
            shown.extend(proven.iter().map(|(checker, _)| checker.to_string()));
            misjudged += u32::from(case.mistake.is_none() && said.validity() == Validity::Invalid);
        }
    }
    assert!(misjudged > 0, "the stalls must harm correct programs");
    assert_eq!(
        shown.into_iter().collect::<Vec<_>>(),
        ["exclusive-work", "lock-expiry", "lock-owner", "recovery"]
    );
}
