//! Simulated runs for each of the four verdicts.

/// Each verdict with its default exit code, and the flags of a simulated run that has this verdict.
pub const OUTCOMES: [(&str, i32, &str); 4] = [
    ("valid", 0, "--faults kill"),
    (
        "valid with hazards",
        0,
        "--faults partition -- --targets leader --shapes isolate-one -o check-quorum=false",
    ),
    (
        "invalid",
        1,
        "--faults partition -- --targets leader --shapes isolate-one --mutant stale-leader",
    ),
    ("unknown", 3, "--faults kill -- --every 10m"),
];

/// Returns the arguments of `run` and of `matrix` for an entry of [`OUTCOMES`].
pub fn commands(flags: &str) -> [String; 2] {
    [
        format!("run --env sim --seed 1 {}", flags.replace(" -- ", " ")),
        format!("matrix --systems raft --env sim --seed 1 {flags}"),
    ]
}
