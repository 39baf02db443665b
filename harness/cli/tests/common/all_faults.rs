//! The faults that each environment must inject, for the tests that run them in several environments.
use splitbrain_core::event::{Body, Kind};
use splitbrain_core::{FaultKind, History};
use std::collections::BTreeSet;

/// Each value of `--sabotage`, and the kind of fault that it skips.
pub const SABOTAGES: [(&str, &str); 6] = [
    ("block", "partition"),
    ("kill", "kill"),
    ("pause", "pause"),
    ("shape", "packet"),
    ("clock", "clock"),
    ("disk", "disk"),
];

/// Each value of `--sabotage`, and the keys of a scripted fault that it skips.
pub const SCRIPTED_SABOTAGES: [(&str, &str); 6] = [
    ("block", "fault = \"partition\""),
    ("kill", "fault = \"kill\""),
    ("pause", "fault = \"pause\""),
    ("shape", "fault = \"packet\"\npackets = { delay = \"50ms\" }"),
    ("clock", "fault = \"clock\"\nclock = { offset = \"1h\" }"),
    ("disk", "fault = \"disk\"\ndisk = { full = true }"),
];

/// Returns a script with one fault of each kind. `packets` contains the keys of the packet fault.
pub fn script_of_all_faults(packets: &str) -> String {
    let mut script = String::new();
    for (index, (_, fault)) in SABOTAGES.into_iter().enumerate() {
        let at = 2 * index + 1;
        script += &format!("[[script]]\nat = \"{at}s\"\nlasting = \"1s\"\nfault = \"{fault}\"\ntarget = \"one\"\n");
        if fault == "packet" {
            script += &format!("packets = {{ {packets} }}\n");
        }
    }
    script
}

#[track_caller]
pub fn assert_all_faults_are_proven(history: &History) {
    let proven = history.events.iter().filter_map(|event| match &event.body {
        Body::Fault(step) if event.kind == Kind::Ok && !step.proofs.is_empty() => Some(step.kind),
        _ => None,
    });
    let proven: BTreeSet<FaultKind> = proven.collect();
    assert_eq!(
        proven,
        FaultKind::injected_by_environment().collect(),
        "each kind acted and was proven"
    );
}
