//! Programs that users wrote against the libraries of the releases. Tier 2 also builds and runs the candidates in Go,
//! Java and Python (module `protocol_libraries` of the target `services`).
use crate::cases::OF_3B0FB431;
use splitbrain_core::wire::CandidateLine;

#[path = "../../../../workloads/clients/protocol/rust/candidate.rs"]
mod candidate;

mod rust_candidate {
    use super::candidate;
    include!("released/candidates/main.rs");

    #[test]
    fn compiles() {
        let _: fn() = main;
        assert_eq!(replicate(&std::sync::Mutex::new(3), (Some(3), 4)), Ok(3));
    }
}

#[test]
fn protocol_libraries_keep_their_declarations() {
    let go = include_str!("../../../../workloads/clients/protocol/go/candidate.go").lines();
    let java = include_str!("../../../../workloads/clients/protocol/java/Candidate.java").lines();
    let python = include_str!("../../../../workloads/clients/protocol/python/candidate.py").lines();
    let is_exported = |name: &str| name.starts_with(char::is_uppercase);
    let go = go.filter(|line| {
        ["func ", "var ", "type "]
            .iter()
            .any(|k| line.strip_prefix(k).is_some_and(is_exported))
    });
    let java = java.filter(|line| line.starts_with("    public "));
    let is_constant = |line: &str| is_exported(line) && line.contains(" = ");
    let python = python.filter(|line| (line.starts_with("def ") && !line.starts_with("def _")) || is_constant(line));
    let declaration = |line: &str| line.split(['{', '=']).next().unwrap().trim().to_string();
    OF_3B0FB431.assert_kept("declarations.txt", go.chain(java).chain(python).map(declaration));
}

/// The file contains each line that the specification of the release shows as the output of a candidate.
#[test]
fn lines_of_candidates_are_accepted() {
    let lines = std::fs::read_to_string(OF_3B0FB431.path("candidates/lines.jsonl")).unwrap();
    assert!(lines.lines().count() > 10);
    for line in lines.lines() {
        CandidateLine::parse(line.as_bytes()).unwrap();
    }
}
