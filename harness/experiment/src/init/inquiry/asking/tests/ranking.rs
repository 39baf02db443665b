//! Tests which activity and which value a plan gets.
use super::*;

#[test]
fn the_write_that_moves_is_first_and_noise_is_no_choice() {
    let seen = inquire(Hints::default(), "", invoices);
    assert_eq!(
        seen.observe.write_patterns(),
        [r"^INSERT INTO invoices\b"],
        "{}",
        seen.text
    );
    let examples: Vec<_> = seen
        .discovery
        .question()
        .choices
        .iter()
        .map(|choice| &choice.example)
        .collect();
    assert!(examples[0].contains("invoices"), "{examples:?}");
    assert!(
        !examples
            .iter()
            .any(|example| example.contains("migrations") || example.contains("ERROR")),
        "{examples:?}"
    );
    assert!(seen.asked.is_some_and(|second| second < 30) && seen.discovery.bug().is_none());
}

#[test]
fn a_job_is_not_the_record_that_a_queue_writes_at_each_step() {
    let hints = Hints {
        job: Some("remind(N)".into()),
        ..Hints::default()
    };
    let seen = inquire(hints, "", |turn| {
        let record = |job| format!("LPUSH states remind({job})");
        match turn.second {
            1 if turn.host == 0 => (2..200).map(record).collect(),
            job @ 2.. if turn.owns(job) => vec![record(job), format!("running remind({job})")],
            _ => Vec::new(),
        }
    });
    assert!(
        seen.observe.job.is_some() && seen.observe.writes.is_none(),
        "{}",
        seen.text
    );
}

#[test]
fn the_audit_of_starts_and_failovers_is_no_work() {
    let has_recorded = std::cell::RefCell::new([false; 3]);
    let seen = inquire(Hints::default(), "", |turn| {
        let nodes = match turn.second {
            1 => vec![turn.host; 2],
            _ if turn.members.len() == 2 && !std::mem::replace(&mut has_recorded.borrow_mut()[turn.host], true) => {
                vec![turn.host, if turn.owns(0) { 0 } else { turn.host }]
            }
            _ => Vec::new(),
        };
        let audit = nodes
            .iter()
            .map(|node| format!("INSERT INTO audit (node) VALUES ({node})"));
        audit.chain(invoices(turn)).collect()
    });
    assert_eq!(seen.observe.write_patterns(), [r"^INSERT INTO invoices\b"]);
}

#[test]
fn words_reject_no_work() {
    for line in ["sent campaign email", "synced 40 rows, 0 errors"] {
        let seen = inquire(Hints::default(), "", |turn| when(turn.owns(0), line.into()));
        assert!(
            Regex::new(&seen.observe.work.expect(&seen.text))
                .unwrap()
                .is_match(line)
        );
    }
}

#[test]
fn a_pool_gets_the_value_that_its_workers_share() {
    for request in [
        "INSERT INTO mails (note, at, order_id) VALUES ('a, b', 17.{}1, {})",
        r#"POST api.test/v1/charges {"at": 17.{}1, "order": {}}"#,
        "LPUSH queue:mail {}",
    ] {
        let text = |number: u64| request.replace("{}", &number.to_string());
        let seen = inquire(Hints::default(), "", |turn| {
            when(turn.owns(turn.second), text(turn.second))
        });
        assert_eq!(
            captured(
                seen.observe.write_patterns().first().expect(&seen.text),
                "job",
                &text(4711)
            ),
            "4711"
        );
    }
}

#[test]
fn the_consumer_of_a_queue_ranks_before_its_producer() {
    let id = |second: u64| format!("id{:x}", (second + 50).pow(5));
    let seen = inquire(Hints::default(), "", |turn| {
        let new = id(turn.second);
        let old = id(turn.second - 1);
        let texts = [format!("LPUSH orders {new}"), format!("LPUSH receipts {old}")];
        texts.into_iter().filter(|_| turn.owns(turn.second)).collect::<Vec<_>>()
    });
    assert!(
        seen.observe.write_patterns().concat().contains("receipts"),
        "{}",
        seen.text
    );
}

#[test]
fn a_value_that_stays_with_one_replica_and_then_moves_is_a_key() {
    let seen = inquire(Hints::default(), "", |turn| {
        let owner = |shard: &usize| {
            turn.members
                .iter()
                .find(|member| **member == shard % 3)
                .unwrap_or(&turn.members[0])
        };
        (0..6)
            .filter(|shard| *owner(shard) == turn.host)
            .map(|shard| format!("LPUSH shard:{shard} rows"))
            .collect()
    });
    assert_eq!(
        captured(
            seen.observe.write_patterns().first().expect(&seen.text),
            "key",
            "LPUSH shard:9 rows"
        ),
        "9"
    );
}

#[test]
fn a_hint_marks_the_job_and_shows_the_nearest_text_if_it_is_wrong() {
    let hints = Hints {
        job: Some("remind(N)".into()),
        ..Hints::default()
    };
    let program = |turn: &Turn| {
        when(
            turn.owns(0),
            format!("run {} of tasks.remind({})", turn.second + 90, turn.second),
        )
    };
    let seen = inquire(hints, "", program);
    assert_eq!(
        captured(&seen.observe.job.expect(&seen.text), "key", "run 1 of tasks.remind(77)"),
        "77"
    );
    let seen = inquire(work("invioces"), "", invoices);
    assert!(!seen.discovery.has_signal() && !seen.discovery.answers().is_empty());
    assert!(
        seen.text.contains("The nearest ones:\n#   INSERT INTO invoices"),
        "{}",
        seen.text
    );
}

#[test]
fn behaviour_that_contradicts_the_user_is_a_bug() {
    let elected = Hints {
        elected: Some("on duty".into()),
        ..Hints::default()
    };
    let stuck = inquire(Hints::default(), "", |turn| {
        when(turn.host == 0, "LPUSH mail hello".into())
    });
    let two = inquire(elected, "", |turn| {
        when(turn.host < 2 && turn.second == 1, "now on duty".into())
    });
    assert!(two.text.contains("These keys see no work"), "{}", two.text);
    for (seen, expected) in [
        (stuck, "No replica took over"),
        (two, "c1 and c2 led at once"),
        (
            inquire(work("visits"), "", invoices),
            "both did the work, without any fault. If replicas may take turns",
        ),
    ] {
        assert!(
            seen.discovery.bug().is_some_and(|(what, _)| what.contains(expected)),
            "{}",
            seen.text
        );
        assert!(
            seen.discovery.has_signal() && !seen.text.contains("promises"),
            "{}",
            seen.text
        );
    }
}

#[test]
fn the_keys_of_a_draft_stay() {
    let seen = inquire(
        Hints::default(),
        "observe = { writes = 'INTO visi', idle = '9s' }",
        invoices,
    );
    assert_eq!(seen.observe.write_patterns(), ["INTO visi"]);
    assert_eq!(seen.observe.idle, Some(Nanos::secs(9)));
}

/// A scheduler deletes each due row, and a worker sends its reminder.
fn reminders(turn: &Turn, is_repeated: bool) -> Vec<String> {
    let job = turn.second + 1000;
    let sends = turn.owns(job) || (is_repeated && job.is_multiple_of(3) && turn.owns(job + 1));
    let deletion = when(turn.owns(job + 2), format!("DELETE FROM schedule WHERE id IN ({job})"));
    [
        deletion,
        when(sends, format!("INSERT INTO reminders (booking) VALUES ({job})")),
    ]
    .concat()
}

#[test]
fn the_addition_is_the_work_whether_or_not_it_has_occurred_twice() {
    for (is_repeated, validity) in [(false, Validity::Valid), (true, Validity::Invalid)] {
        let seen = inquire(Hints::default(), "", |turn| reminders(turn, is_repeated));
        let job = captured(
            &seen.observe.write_patterns().concat(),
            "job",
            "INSERT INTO reminders (booking) VALUES (7)",
        );
        assert_eq!((&*job, seen.discovery.verdict().unwrap().validity), ("7", validity));
        let choices = &seen.discovery.question().choices;
        assert_eq!(
            choices[0].behaviour.starts_with("possible bug"),
            is_repeated,
            "{choices:?}"
        );
        assert_eq!(
            seen.text.contains("ran the same job 1002, and"),
            is_repeated,
            "{}",
            seen.text
        );
        let deletion = choices
            .iter()
            .find(|choice| choice.example.starts_with("DELETE"))
            .unwrap();
        assert!(deletion.behaviour.contains("the lock itself"));
    }
}

/// Each replica applies three changes in its turn, and numbers its rows after those of the others.
fn migrations(turn: &Turn) -> Vec<String> {
    let row = |id| format!("INSERT INTO changelog (id, position) VALUES ('{id}', {})", turn.second);
    let id = turn
        .second
        .checked_sub(turn.host as u64 * 8)
        .filter(|id| (1..4).contains(id));
    id.map(row).into_iter().collect()
}

#[test]
fn a_migration_that_each_replica_repeats_is_selected_unless_there_is_better_work() {
    let seen = inquire(Hints::default(), "", migrations);
    let row = "INSERT INTO changelog (id, position) VALUES ('2', 9)";
    assert_eq!(captured(&seen.observe.write_patterns().concat(), "job", row), "'2'");
    assert!(
        seen.text.contains("3 of 3 jobs") && !seen.text.contains("took over"),
        "{}",
        seen.text
    );

    let seen = inquire(Hints::default(), "", |turn| [migrations(turn), invoices(turn)].concat());
    assert_eq!(seen.observe.write_patterns(), [r"^INSERT INTO invoices\b"]);
    assert!(
        seen.text.contains("Possible bug: c1 and c2 ran the same job 1"),
        "{}",
        seen.text
    );
    assert_eq!(seen.discovery.question().suggested, 2);
}

#[test]
fn values_that_repeat_for_other_reasons_accuse_nobody() {
    let programs: [fn(&Turn) -> String; 3] = [
        |turn| {
            format!(
                "INSERT INTO mails (id, customer) VALUES ({}, {})",
                turn.second,
                turn.second % 4
            )
        },
        |turn| {
            format!(
                "INSERT INTO mails (id, batch) VALUES ({}, {})",
                turn.second,
                turn.second / 5
            )
        },
        |turn| {
            format!(
                "INSERT INTO mails (id, size) VALUES ({}, {})",
                turn.second,
                turn.second.pow(3) % 31
            )
        },
    ];
    for program in programs {
        let seen = inquire(Hints::default(), "", |turn| {
            let beat = format!("INSERT INTO beats (n) VALUES ({})", turn.second);
            [when(turn.owns(turn.second), program(turn)), vec![beat]].concat()
        });
        let row = "INSERT INTO mails (id) VALUES (7, 8)";
        assert_eq!(captured(&seen.observe.write_patterns().concat(), "job", row), "7");
        assert!(seen.discovery.bug().is_none(), "{}", seen.text);
    }
}

#[test]
fn a_named_job_counts_although_it_repeats_and_looks_like_a_clock() {
    let hints = Hints {
        job: Some("charging period".into()),
        ..Hints::default()
    };
    let seen = inquire(hints, "", |turn| {
        when(
            turn.host < 2,
            format!("charging period {}", 1_700_000_000_123 + turn.second * 1000),
        )
    });
    assert_eq!(
        captured(&seen.observe.job.expect(&seen.text), "key", "charging period 77"),
        "77"
    );
    assert_eq!(seen.discovery.verdict().unwrap().validity, Validity::Invalid);
}

#[test]
fn a_number_that_grows_with_the_takeover_is_offered_as_the_token() {
    for (tokens, is_offered) in [([4, 5, 6], true), ([4, 3, 2], false)] {
        let seen = inquire(Hints::default(), "", |turn| {
            when(
                turn.owns(0),
                format!("INSERT INTO invoices (fence) VALUES ('{}')", tokens[turn.host]),
            )
        });
        assert_eq!(seen.observe.write_patterns(), [r"^INSERT INTO invoices\b"]);
        assert_eq!(
            seen.discovery.question().choices[0]
                .values
                .iter()
                .any(|value| value.token),
            is_offered
        );
        let mut answers = seen
            .discovery
            .answers()
            .iter()
            .filter(|(pick, _)| (pick.choice, pick.value) == (1, 1));
        if let Some((_, answer)) = answers.next().filter(|_| is_offered) {
            let row = "INSERT INTO invoices (fence) VALUES ('17')";
            assert_eq!(
                captured(&answer.finding.proven[0].observe.write_patterns()[0], "token", row),
                "17"
            );
            assert_eq!(answer.verdict().unwrap().validity, Validity::Valid);
        }
    }
}

#[test]
fn an_address_that_moves_is_a_choice() {
    let seen = inquire(Hints::default(), "", |turn| {
        let fixed = when(turn.second == 1, format!("address 10.9.0.{} up", turn.host + 1));
        let has_changed = turn.second == 1 || turn.members.len() == 2;
        [
            fixed,
            when(turn.owns(0) && has_changed, "address 10.9.0.99 up".into()),
            invoices(turn),
        ]
        .concat()
    });
    let choices = &seen.discovery.question().choices;
    let choice = choices
        .iter()
        .find(|choice| choice.example == "the address 10.9.0.99")
        .expect(&seen.text);
    let (_, answer) = seen
        .discovery
        .answers()
        .iter()
        .find(|(pick, _)| pick.choice == choice.number)
        .unwrap();
    let draft = Plan::new("candidate", splitbrain_core::Environment::Local);
    assert!(answer.signal_text(&draft).contains("address = \"10.9.0.99\""));
}

#[test]
fn an_election_that_the_plan_lacks_is_named() {
    let seen = inquire(Hints::default(), "", |turn| {
        [
            when(turn.host == 2 && turn.second == 1, "became leader".into()),
            invoices(turn),
        ]
        .concat()
    });
    assert!(
        seen.text.contains("The plan lacks the line 'became leader'"),
        "{}",
        seen.text
    );
}

#[test]
fn a_plan_that_would_be_unknown_without_a_fault_is_no_success() {
    for (observe, doubt) in [
        (
            "{ writes = ['INTO invoices', 'INTO receipts'] }",
            "no request matched writes = 'INTO receipts'",
        ),
        ("{ writes = 'INTO (?P<job>invoices)' }", "one process repeats most jobs"),
    ] {
        let seen = inquire(Hints::default(), &format!("observe = {observe}"), invoices);
        let verdict = seen.discovery.verdict().expect(&seen.text);
        assert!(
            !seen.discovery.is_complete() && verdict.summary.contains(doubt),
            "{verdict:?}"
        );
    }
}

#[test]
fn a_long_turn_begins_at_the_counterpart_of_its_last_line() {
    let draft = parse("[deploy]\nservers = 'redis'\nshape = 'turns'\ncandidate.command = 'app'").unwrap();
    let seen = inquire_into(&draft, work("sync finished"), |turn| {
        let line = match turn.second % 10 {
            1 => "catalog sync started",
            5 => "catalog sync finished",
            _ => return Vec::new(),
        };
        when(turn.owns(turn.second / 10), line.into())
    });
    assert_eq!(
        seen.observe.begins.as_deref(),
        Some("catalog sync started"),
        "{}",
        seen.text
    );
}
