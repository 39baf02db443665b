use super::{Fate::*, RowAction::*, RowFact::*, RunFact::*, Step::*, *};

#[test]
fn the_runs_of_a_row() {
    let recorded = |standing, doubts_pattern, slow_times| Recorded {
        standing,
        doubts_pattern,
        slow_times,
    };
    let is = |standing| recorded(standing, false, 0);
    let slow = |times| recorded(Standing::Survived, false, times);
    let survived = is(Standing::Survived);
    let spoiled = is(Standing::Spoiled);
    let doubts = recorded(Standing::Spoiled, true, 0);
    let repeat = |number, after_prologue| Some(Repeat { number, after_prologue });
    let again = |number| repeat(number, false);
    let with_prologue = |number| repeat(number, true);
    // What follows the first round, and whether the row then needs its own cluster.
    #[rustfmt::skip]
    let table = [
        ("survived", vec![(survived, None), (PrologueFound, None)], false),
        ("violation", vec![(is(Standing::Violation), None)], false),
        ("unconfirmed", vec![(is(Standing::UnconfirmedViolation), None)], false),
        ("masked", vec![(is(Standing::Masked), None)], false),
        ("spoiled", vec![(spoiled, again(2)), (spoiled, None)], true),
        ("leaderless", vec![(is(Standing::Leaderless), again(2)), (is(Standing::Leaderless), None)], true),
        ("two rounds", vec![(Round, Some(Run(2))), (spoiled, None), (spoiled, again(3))], true),
        ("slow once", vec![(slow(1), again(2)), (survived, None)], true),
        ("always slow", vec![(slow(1), again(2)), (slow(2), again(3)), (slow(3), None)], true),
        ("no more times", vec![(slow(1), again(2)), (slow(1), again(3)), (slow(1), again(4)), (slow(1), None)], true),
        ("late prologue", vec![(doubts, None), (PrologueFound, with_prologue(2)), (doubts, None)], true),
        ("early prologue", vec![(PrologueFound, None), (doubts, with_prologue(2)), (slow(1), None)], true),
        ("needless prologue", vec![(PrologueFound, None), (spoiled, again(2))], true),
        ("group", vec![(NoResultInGroup, Some(PutBack)), (survived, None)], true),
        ("a group uses no repetition", vec![(NoResultInGroup, Some(PutBack)), (spoiled, again(2))], true),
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

#[test]
fn the_steps_of_a_run() {
    use Role::{Exploration, Group, Row};
    let ran = |words: &str| {
        Ran(Health {
            was_fast: words.contains("fast"),
            has_obstacle: words.contains("obstacle"),
            is_broken: words.contains("broken"),
            is_invalid: words.contains("invalid"),
        })
    };
    let claim = |attempt| Claim { attempt };
    let timed = Unproven { can_end_fast: true };
    let untimed = Unproven { can_end_fast: false };
    let prove = |attempt, ends_fast, only_episode| Prove {
        attempt,
        ends_fast,
        only_episode,
    };
    let first = prove(1, true, false);
    let second = prove(2, false, false);
    let episode = prove(1, true, true);
    let tried = |missing, can_refute, loses_finding| Tried {
        missing,
        can_refute,
        loses_finding,
    };
    let shown = tried(None, true, false);
    let shown_without_verdict = tried(None, false, false);
    let shown_without_other_finding = tried(None, true, true);
    let no_violation = tried(Some(Severity::Violation), true, false);
    let no_hazard = tried(Some(Severity::Hazard), true, false);
    let cut_short = tried(Some(Severity::Violation), false, false);
    assert_eq!([Row, Exploration, Group].map(Step::first), [Inspect, Inspect, SetAside]);
    for (role, step, fact, fate, next) in [
        (Row, Inspect, ran("fast"), Unused, claim(1)),
        (Row, Inspect, ran("broken"), Unused, claim(1)),
        (Row, Inspect, ran("fast broken"), Unused, RetryFast),
        (Row, Inspect, ran("fast broken invalid"), Unused, claim(1)),
        (Row, Inspect, ran("obstacle"), Unused, claim(1)),
        (Row, Inspect, ran("obstacle fast"), Unused, RetryReal),
        (Row, Inspect, ran("obstacle fast broken"), Unused, RetryReal),
        (Row, Inspect, ran("obstacle broken invalid"), Unused, RetryReal),
        (Row, RetryFast, ran("fast"), Replaces, claim(1)),
        (Row, RetryFast, ran("fast broken"), Unused, RetryReal),
        (Row, RetryFast, NoRun, Unused, RetryReal),
        (Row, RetryReal, ran("broken"), Replaces, claim(1)),
        (Row, RetryReal, NoRun, Unused, claim(1)),
        (Row, claim(1), Clear, Unused, DropUnproven),
        (Row, claim(1), timed, Unused, first),
        (Row, claim(1), untimed, Unused, prove(1, false, false)),
        (Row, claim(2), timed, Unused, second),
        (Row, first, shown, DecidesAndReplaces, claim(2)),
        (Row, first, shown_without_verdict, DecidesAndReplaces, claim(2)),
        (Row, first, shown_without_other_finding, Decides, claim(2)),
        (Row, first, no_hazard, DecidesAndReplaces, claim(2)),
        (Row, first, no_violation, Unused, claim(2)),
        (Row, first, cut_short, Accompanies, claim(2)),
        (Row, first, NoRun, Unused, DropUnproven),
        (Row, second, no_violation, DecidesAndReplaces, DropUnproven),
        (Row, second, cut_short, Accompanies, DropUnproven),
        (Row, DropUnproven, Clear, Unused, End),
        (Row, DropUnproven, Doubtful, Unused, RepeatDoubtful),
        (Row, RepeatDoubtful, Clear, Unused, End),
        (Group, SetAside, Clear, Unused, End),
        (Exploration, claim(1), timed, Unused, episode),
        (Exploration, episode, shown, Decides, DropUnproven),
        (Exploration, episode, no_violation, Unused, claim(2)),
        (Exploration, episode, cut_short, Accompanies, claim(2)),
        (Exploration, DropUnproven, Clear, Unused, RepeatEpisodes),
        (Exploration, DropUnproven, Doubtful, Unused, RepeatEpisodes),
        (Exploration, RepeatEpisodes, Clear, Unused, End),
    ] {
        assert_eq!(step.next(role, fact), (fate, next), "{role:?}, {step:?}, {fact:?}");
    }
}
