//! Arranges the many flags of `run` and `search`: `-h` shows the common ones, and `--help` shows all in groups.
use clap::Arg;

/// Flags that `-h` shows for both commands.
const COMMON: [&str; 8] = ["system", "env", "faults", "seed", "mutant", "option", "verbose", "json"];
const COMMON_IN_RUN: [&str; 4] = ["nodes", "time-limit", "targets", "open"];
const COMMON_IN_SEARCH: [&str; 4] = ["time", "runs", "first", "jobs"];

/// Headings for flags that have none, or whose struct has another one.
const GROUPS: [(&str, &[&str]); 4] = [
    (
        "System",
        &[
            "system",
            "env",
            "nodes",
            "candidates",
            "mutant",
            "option",
            "ttl",
            "upgrade-to",
            "etcd-bin",
            "fetch",
        ],
    ),
    (
        "Faults",
        &[
            "faults",
            "every",
            "lasting",
            "shapes",
            "targets",
            "time-limit",
            "seed",
            "check-standbys",
        ],
    ),
    ("Workload", &["workload", "storage", "unfenced", "stonith", "rate"]),
    (
        "Result",
        &[
            "store", "name", "pcap", "json", "stop-on", "fail-on", "open", "verbose", "quiet", "summary", "baseline",
        ],
    ),
];

pub(super) fn arrange_run_flag(arg: Arg) -> Arg {
    arrange(arg, &COMMON_IN_RUN)
}

pub(super) fn arrange_search_flag(arg: Arg) -> Arg {
    arrange(arg, &COMMON_IN_SEARCH)
}

pub(super) fn arrange(arg: Arg, also_common: &[&str]) -> Arg {
    let Some(name) = arg.get_long() else { return arg };
    let is_common = COMMON.contains(&name) || also_common.contains(&name);
    match GROUPS.iter().find(|(_, names)| names.contains(&name)) {
        Some((heading, _)) => arg.help_heading(heading).hide_short_help(!is_common),
        None => arg.hide_short_help(!is_common),
    }
}
