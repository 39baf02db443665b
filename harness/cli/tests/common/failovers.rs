//! Compares the failover times of a run with its history.
use super::{Bench, Ran, verdict};
use splitbrain_core::event::TargetMatch;
use splitbrain_core::{Body, Kind};

/// Runs `plan.toml`. On a busy machine, the leader can change before a fault is complete. Such a run has no failover
/// to compare, and another one replaces it.
fn run_on_the_leader(bench: &Bench, system: &str) -> Ran {
    let mut reasons = Vec::new();
    for _ in 0..4 {
        let ran = bench.run("run plan.toml --seed 1");
        let moved = |body| match body {
            Body::Aim {
                hit: TargetMatch::Moved,
                why,
                ..
            } => Some(why),
            _ => None,
        };
        let events = (ran.code == Some(3)).then(|| bench.history(system).events);
        match events.into_iter().flatten().find_map(|event| moved(event.body)) {
            Some(why) => reasons.push(why),
            None => return ran,
        }
    }
    panic!("the leader changed before the fault in each run: {reasons:#?}");
}

/// Injects `faults` on the leader of a system for `seconds` each. Asserts that each reported failover is the
/// time from the fault to the next election.
pub fn check_failovers(system: &str, environment: &str, faults: &[&str], seconds: u64) {
    let bench = Bench::new();
    let period = seconds + 2;
    let mut plan = format!(
        "system = '{system}'\nenvironment = '{environment}'\ntime-limit = '{}s'\n",
        faults.len() as u64 * period
    );
    for (&fault, n) in faults.iter().zip(0..) {
        let shape = if fault == "partition" {
            "shape = 'isolate-one'"
        } else {
            ""
        };
        let times = format!("at = '{}s'\nlasting = '{seconds}s'", 1 + n * period);
        plan += &format!("[[script]]\n{times}\nfault = '{fault}'\ntarget = 'leader'\n{shape}\n");
    }
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let ran = run_on_the_leader(&bench, system).exits(0);
    let events = bench.history(system).events;
    let outcome = bench.verdicts(system);
    let figures = verdict(&outcome, "recovery")["figures"].as_array().unwrap();
    let figure = |name: String| figures.iter().find(|figure| figure["name"] == name)?["value"].as_f64();
    let mut compared = 0;
    for event in &events {
        let (Body::Fault(step), Kind::Ok) = (&event.body, event.kind) else {
            continue;
        };
        let mut later = events[event.index as usize..].iter();
        let elected = later.find(|next| matches!(next.body, Body::Elected { .. })).unwrap();
        let kind = step.kind.name();
        let expected = (elected.time - event.time).as_secs_f64();
        for suffix in ["p50", "max"] {
            let reported = figure(format!("failover ({kind}) {suffix}")).expect(&ran.err);
            assert!(
                (reported - expected).abs() < 1e-9,
                "{kind}: {reported} s instead of {expected} s"
            );
        }
        assert_eq!(figure(format!("failovers ({kind})")), Some(1.0));
        let is_row = |line: &str| line.split_whitespace().take(2).eq([kind, "1"]);
        assert!(ran.out.lines().any(is_row), "{}", ran.out);
        compared += 1;
    }
    assert_eq!(compared, faults.len());
}
