//! Tests of the list of checkers.
use super::*;
use crate::checker::{Checker, Row};
use crate::facts::fact;
use crate::findings::Findings;
use crate::state::State;
use crate::{CheckerInfo, Judge, coverage};
use splitbrain_core::plan::{FencingDevice, Storage};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Event, Header};

#[test]
fn every_checker_applies_to_some_workload_under_its_own_name() {
    for checker in crate::checkers() {
        let own_rows = |header: &Header| {
            let rows = crate::rows_of(header, Sources::of(&header.plan)).into_iter();
            rows.filter(|row| row.checker.name == checker.name).collect::<Vec<_>>()
        };
        let header = Workload::ALL
            .map(asked)
            .into_iter()
            .map(|mut header| {
                header.plan.stonith = Some(FencingDevice::Reliable);
                header.plan.check_standbys = Some(true);
                header.plan.environment = splitbrain_core::Environment::Local;
                header.harness = Some(Default::default());
                header
            })
            .chain([observed::observed_header(), machine_state::address_header()])
            .chain([clients::client_header(serde_json::json!({}))])
            .chain([write_faults::planned(), revisions::etcd(), super::votes::voters()])
            .chain(["turns", "once"].map(|shape| {
                let mut header = observed::observed_header();
                let step = serde_json::json!({"lasting": "1s", "fault": "request-is-late", "step": "DEL a"});
                let deploy = serde_json::json!({"shape": shape, "period": "5s", "invariants": {"a": "SELECT 1"},
                    "candidate": {"observe": {"writes": "x"}}});
                header.plan.deploy = serde_json::from_value(deploy).unwrap();
                header.plan.script = vec![serde_json::from_value(step).unwrap()];
                header
            }))
            .find(|header| !own_rows(header).is_empty());
        let header = header.expect(checker.name);
        let mut judge = Judge::with(State::new(header.clone()), &own_rows(&header));
        history("5 s1 witness alone; 10 n1 elected 1/1")
            .iter()
            .for_each(|event| judge.process_event(event));
        assert_eq!(judge.finish()[0].checker, checker.name);
    }
}

/// Example of a new checker that accepts only one election per history.
const ONE_ELECTION: CheckerInfo = CheckerInfo {
    name: "one-election",
    about: "there is only one election",
    applies: |_| true,
    new: || Box::<OneElection>::default(),
};

#[derive(Default)]
struct OneElection(Findings);

impl Checker for OneElection {
    fn process_event(&mut self, event: &Event, state: &State) {
        if let (Some(belief), 2..) = (&state.belief_from_event, state.beliefs.reigns().len()) {
            let story = vec![format!("{} was elected too.", belief.host)];
            let title = "two elections".to_string();
            let evidence = [event.position()];
            let found = fact(Guarantee::LeaderPerEpoch, title, story, &evidence, &[belief.host]);
            self.0.add(found);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.0)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        self.0
            .verdict(ONE_ELECTION.name, state, "elections were counted".to_string())
    }
}

#[test]
fn a_new_checker_is_one_module_and_one_entry() {
    let mut judge = Judge::with(State::new(header()), &[coverage::CHECKER, ONE_ELECTION].map(Row::of));
    assert_eq!(judge.end_of_history_checkers(), ["coverage"]);
    let mut found = Vec::new();
    for event in history("10 n1 elected 1/1; 20 n2 elected 2/1; 30 phase end") {
        judge.process_event(&event);
        let new = judge.take_new_violations().into_iter();
        found.extend(new.map(|(checker, anomaly)| (event.index, checker, anomaly.title)));
    }
    assert_eq!(found, [(1, "one-election", "two elections".to_string())]);
    let validities: Vec<Validity> = judge.finish().iter().map(|verdict| verdict.validity).collect();
    assert_eq!(validities, [Validity::Valid, Validity::Invalid]);
}

#[test]
fn checkers_apply_to_what_is_there() {
    let all = |header: &Header| -> Vec<&str> {
        let rows = crate::rows_of(header, Sources::of(&header.plan));
        rows.iter().map(|row| row.checker.name).collect()
    };
    let applies = |header: &Header, checker| all(header).contains(&checker);
    let mut other = header();
    other.plan.storage = Storage::Unfenced;
    assert!(applies(&header(), "lock-out") && !applies(&other, "lock-out"));
    other.plan.rate = 0.0;
    assert!(applies(&header(), "no-damage") && !applies(&other, "no-damage"));
    for guarantee in [
        Guarantee::EpochsInRealTime,
        Guarantee::TokensInRealTime,
        Guarantee::AppliedAgreement,
    ] {
        assert!(!applies(&holds(guarantee, Holds::Never), guarantee.name()));
    }
    let mut header = header();
    header.hosts.retain(|h| h.role != HostRole::Storage);
    header.promises.clear();
    let expected = [
        "coverage",
        "leader-per-epoch",
        "epochs-per-observer",
        "exclusion",
        "restart",
        "recovery",
        "final-agreement",
    ];
    assert_eq!(all(&header), expected);
    // With an empty history and no promises, only the checker `coverage` returns an unknown verdict.
    let verdicts = judge(&header, &[]);
    let undecided: Vec<&str> = verdicts
        .iter()
        .filter(|v| v.validity == Validity::Unknown)
        .map(|v| &v.checker[..])
        .collect();
    assert_eq!(undecided, ["coverage"]);
}

#[test]
fn the_invariants_of_a_database_are_judged() {
    let mut header = clients::client_header(serde_json::json!({}));
    header.plan.deploy.invariants = serde_json::from_value(serde_json::json!({"a": "SELECT 1"})).unwrap();
    assert_eq!(
        verdict(&header, "invariants", "10 phase end").validity,
        Validity::Unknown
    );
}
