use super::{RowAction::*, RowFact::*, *};

#[test]
fn the_runs_of_a_row() {
    let recorded = |attempt_result, doubts_pattern, slow_times| Recorded {
        attempt_result,
        doubts_pattern,
        slow_times,
    };
    let is = |attempt_result| recorded(attempt_result, false, 0);
    let slow = |times| recorded(AttemptResult::Survived, false, times);
    let survived = is(AttemptResult::Survived);
    let spoiled = is(AttemptResult::Spoiled);
    let doubts = recorded(AttemptResult::Spoiled, true, 0);
    let repeat = |number, after_prologue| Some(Repeat { number, after_prologue });
    let again = |number| repeat(number, false);
    let with_prologue = |number| repeat(number, true);
    // What follows the first round, and whether the row then needs its own cluster.
    #[rustfmt::skip]
    let table = [
        ("survived", vec![(survived, None), (PrologueFound, None)], false),
        ("violation", vec![(is(AttemptResult::Violation), None)], false),
        ("unconfirmed", vec![(is(AttemptResult::UnconfirmedViolation), None)], false),
        ("masked", vec![(is(AttemptResult::Masked), None)], false),
        ("spoiled", vec![(spoiled, again(2)), (spoiled, None)], true),
        ("leaderless", vec![(is(AttemptResult::Leaderless), again(2)), (is(AttemptResult::Leaderless), None)], true),
        ("two rounds", vec![(Round, Some(Run(2))), (spoiled, None), (spoiled, again(3))], true),
        ("slow once", vec![(slow(1), again(2)), (survived, None)], true),
        ("always slow", vec![(slow(1), again(2)), (slow(2), again(3)), (slow(3), None)], true),
        ("no more times", vec![(slow(1), again(2)), (slow(1), again(3)), (slow(1), again(4)), (slow(1), None)], true),
        ("late prologue", vec![(doubts, None), (PrologueFound, with_prologue(2)), (doubts, None)], true),
        ("early prologue", vec![(PrologueFound, None), (doubts, with_prologue(2)), (slow(1), None)], true),
        ("needless prologue", vec![(PrologueFound, None), (spoiled, again(2))], true),
        ("group", vec![(NoResultInGroup, None), (survived, None)], true),
        ("a group uses no repetition", vec![(NoResultInGroup, None), (spoiled, again(2))], true),
        ("futile", vec![(Futile, Some(GiveUp))], false),
        ("futile repetition", vec![(spoiled, again(2)), (Futile, None)], true),
    ];
    for (name, course, needs_own_cluster) in table {
        let mut row = RowState::default();
        assert_eq!(row.next(Round), Some(Run(1)));
        for (fact, action) in course {
            assert_eq!(row.next(fact), action, "{name}: {fact:?}");
        }
        assert_eq!(row.needs_own_cluster(), needs_own_cluster, "{name}");
    }
}
