//! Tests of the scenario `steps`, and of the faults of a step.
use crate::common::{Bench, lease, verdict};
use serde_json::Value;

fn scorecard(mode: &str, flags: &str, code: i32) -> Value {
    let bench = Bench::new();
    lease::write(&bench, mode, lease::PROGRAMS);
    let ran = bench.run(&format!(
        "test plan.toml --nodes 1 --scenario steps --seed 1 --json {flags}"
    ));
    serde_json::from_str::<Value>(&ran.exits(code).out).unwrap()["scorecard"].take()
}

#[test]
fn the_steps_are_learned_and_the_pair_is_named() {
    let card = scorecard(lease::CHECKS.mode, "", 1);
    let cause = &card["causes"][0];
    assert_eq!(
        (&cause["name"], &cause["rows"][0]),
        (&"check-then-act".into(), &lease::CHECKS.trial.into())
    );
    let evidence = cause["evidence"].as_str().unwrap();
    assert!(
        evidence.contains("read `GET /lease/*`") && evidence.contains("`DELETE /lease/*`"),
        "{evidence}"
    );
}

#[test]
#[ignore = "nightly"]
fn a_correct_lease_survives_each_disturbance() {
    let card = scorecard("correct", "--fail-on hazard", 0);
    let trials = card["steps"]["trials"].as_array().unwrap();
    assert!(
        trials.len() >= 10 && trials.iter().all(|trial| trial["result"] == "survived"),
        "{trials:#?}"
    );
}

#[test]
fn a_crash_before_the_expiry_leaves_the_lock() {
    lease::CLAIMS.check(&Bench::new(), lease::PROGRAMS, "--nodes 1");
}

#[test]
fn a_late_answer_shows_a_lease_that_counts_from_it() {
    lease::TRUSTS.check(&Bench::new(), lease::PROGRAMS, "--nodes 1");
}

#[test]
fn a_script_names_its_step_and_one_that_nobody_takes_is_not_tested() {
    for (step, code, words) in [
        ("post /TAKE/*", 0, "got no answer to POST /take/*"),
        ("PUT /x", 3, "not tested"),
    ] {
        let bench = Bench::new();
        let script = format!("[[script]]\nfault = 'step-is-unanswered'\nstep = '{step}'\nlasting = '1s'");
        lease::write(&bench, "correct", &format!("{}\n{script}", lease::PROGRAMS));
        bench
            .run("run plan.toml --nodes 1 --seed 1 --time-limit 5s")
            .exits(code);
        let summary = verdict(&bench.verdicts("lease"), "steps")["summary"].to_string();
        assert!(summary.contains(words), "{summary}");
    }
}

#[test]
fn a_wrong_trial_is_refused_with_a_remedy() {
    let bench = Bench::new();
    lease::write(&bench, "correct", lease::PROGRAMS);
    for (flags, words) in [
        ("--scenario steps", "test --scenario steps"),
        ("--scenario steps/never/crash-at-step/x", "names no trial"),
        ("--faults crash-at-step", "cannot be random"),
    ] {
        let error = bench.run(&format!("run plan.toml --dry-run {flags}")).exits(2).err;
        assert!(error.contains(words), "{error}");
    }
}
