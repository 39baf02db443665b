//! Tests that each plan parses and matches its evidence, for any draft, flags and requests.
use super::*;
use crate::Program;
use crate::plans::written_plan::WrittenPlan;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

/// Lines of a draft, each with another key.
const KEYS: [&str; 12] = [
    "name = 'shop-2'",
    "time-limit = '77s'",
    "options.recovery = '50s'",
    "faults.every = '9s'",
    "faults.targets = ['one']",
    "deploy.failure-timeout = '3s'",
    "deploy.title = \"a \\\"b\\\" 'c'\\n[d]\"",
    "deploy.outside = ['pay.test']",
    "deploy.witness.query = \"SELECT 'a', b\\nFROM c\"",
    "deploy.promises.exclusion = 'never'",
    "deploy.candidate.env.'odd.name' = \"'''\\t#\"",
    "deploy.grace = '5s'",
];
/// `{n}` is the number of the job, `{i}` any number, and `{s}` any text.
const REQUESTS: [&str; 9] = [
    "UPDATE account SET balance = {i} WHERE id = {n}",
    "UPDATE account SET note = '{s}', balance = {i}, job = {n}",
    "UPDATE account SET balance = {i}",
    "INSERT INTO mails (note, amount, job) VALUES ('{s}', {i}, {n})",
    "INSERT INTO mails SELECT f('{s}', {i}, {n})",
    "LPUSH <secret>:mails job={n} note={s}",
    r#"POST pay.test/v1/charges {"note": "{s}", "amount": {i}, "job": "job {n}"}"#,
    r#"POST chat.test/hooks/MADEUPMADEUP/{n} {"token": "madeupword", "text": "{s}"}"#,
    "sent https://chat.test/hooks/MADEUPMADEUP with <secret> for job {n} of {i} cents",
];

/// The values of one request. A driver puts a space before a negative number.
fn fill(request: &str, job: u64, (number, text): &(i16, String)) -> String {
    let number = format!("{}{number}", if *number < 0 { " " } else { "" });
    request
        .replace("{n}", &job.to_string())
        .replace("{i}", &number)
        .replace("{s}", text)
}

fn values() -> impl Strategy<Value = (i16, String)> {
    (prop_oneof![-9..0i16, any::<i16>()], "[a-zA-Z][a-z0-9 ,.()*#-]{0,12}")
}

fn draft(keys: &[&str], command: &str, setup: Option<&str>, timeout: Option<u64>) -> Plan {
    let mut written = WrittenPlan::parse(&format!("system = 'candidate'\n{}", keys.join("\n"))).unwrap();
    written.scale_times();
    let program = Program {
        command: &["app".into(), command.into()],
        setup,
        files: &[],
        ports: &[],
        variables: &[format!("NOTE={command}"), "DB_PASSWORD=billing".into()],
        servers: Some("redis"),
        failure_timeout: timeout.map(Nanos::secs),
        replicas: None,
        probes: None,
    };
    program.add_to(&written.plan).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48, max_shrink_iters: 10, failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn each_plan_parses_and_matches_its_evidence(
        keys in subsequence(KEYS.to_vec(), 0..KEYS.len()),
        (command, setup, timeout) in
            ("[ -~é\n]{0,12}", proptest::option::of("[ -~]{1,12}"), proptest::option::of(3..9u64)),
        (request, is_pool, is_told) in (select(REQUESTS.to_vec()), any::<bool>(), any::<bool>()),
        recorded in proptest::collection::vec(values(), 200),
        later in proptest::collection::vec(values(), 20),
    ) {
        let draft = draft(&keys, &command, setup.as_deref(), timeout);
        let word = ["account", "mails", "charges", "hooks"].into_iter().find(|word| request.contains(word));
        let hints = word.filter(|_| is_told).map(work).unwrap_or_default();
        let seen = inquire_into(&draft, hints, |turn| {
            let text = fill(request, turn.second, &recorded[turn.second as usize % recorded.len()]);
            when(turn.owns(if is_pool { turn.second } else { 0 }), text)
        });
        prop_assert!(seen.discovery.is_complete() || (is_pool && !is_told), "{}", seen.text);
        let choices = &seen.discovery.question().choices;
        let own = choices.iter().filter(|choice| word.is_some_and(|word| choice.example.contains(word)));
        let own: Vec<_> = own.map(|choice| choice.number).collect();
        prop_assert!(!own.is_empty(), "{choices:?}");
        let answers = seen.discovery.answers().iter().map(|(pick, discovery)| (own.contains(&pick.choice), discovery));
        for (is_own, found) in answers.chain([(seen.discovery.is_complete(), &seen.discovery)]) {
            let text = found.plan_text(&draft, "".as_ref());
            let plan = parse(&text).expect(&text);
            let written = &plan.deploy.candidate;
            let given = &draft.deploy.candidate;
            prop_assert_eq!((&written.command, &written.setup), (&given.command, &given.setup));
            prop_assert_eq!(&written.env, &given.env);
            let observe = drafted(&plan);
            let patterns = observe.write_patterns().iter().chain(&observe.work).chain(&observe.job);
            for pattern in patterns.filter(|_| is_own) {
                prop_assert!(!pattern.to_lowercase().contains("madeup") && !pattern.contains("secret"), "{pattern}");
                let regex = Regex::new(pattern).unwrap();
                for values in &later {
                    let line = fill(request, 4711, values).replace("<secret>", "billing");
                    prop_assert!(regex.is_match(&line), "{pattern} misses {line}");
                }
                let summary = &found.verdict().expect(&text).summary;
                prop_assert!(!summary.contains("matched") && !summary.contains("invalid"), "{summary}\n{text}");
            }
        }
    }
}
