//! Arranges the help. The program lists its commands in groups. For a command with the many flags of `run`, `-h`
//! shows the common flags, and `--help` shows all in groups.
use crate::output::{terminal_width, wrap};
use clap::{Arg, Command};

/// Headings of the help, with their commands.
const COMMANDS: [(&str, &[&str]); 5] = [
    ("Start here", &["init", "test", "run", "list", "doctor"]),
    (
        "More tests",
        &["search", "shrink", "sweep", "bisect", "matrix", "conform"],
    ),
    (
        "Stored runs",
        &["serve", "check", "report", "diff", "convert", "baseline", "prune"],
    ),
    ("Known bugs and studies", &["corpus", "mutants", "study"]),
    ("This machine", &["fetch", "export", "heal", "completions", "man"]),
];

/// Flags of `run` that each series of runs refuses. They stay defined, so that the error can give the reason.
const ONLY_IN_SINGLE_RUN: [&str; 2] = ["pcap", "stop-on"];

/// Flags that `-h` shows for each of these commands.
const COMMON: [&str; 8] = ["system", "env", "faults", "seed", "mutant", "option", "verbose", "json"];
const COMMON_IN_RUN: [&str; 5] = ["nodes", "time-limit", "targets", "scenario", "open"];
const COMMON_IN_SEARCH: [&str; 5] = ["time", "runs", "first", "jobs", "scenario"];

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
    arrange_for_series(arg, &COMMON_IN_SEARCH)
}

pub(super) fn arrange_for_series(arg: Arg, also_common: &[&str]) -> Arg {
    match arg.get_long() {
        Some(name) if ONLY_IN_SINGLE_RUN.contains(&name) => arg.hide(true),
        _ => arrange(arg, also_common),
    }
}

fn arrange(arg: Arg, also_common: &[&str]) -> Arg {
    let Some(name) = arg.get_long() else { return arg };
    let is_common = COMMON.contains(&name) || also_common.contains(&name);
    match GROUPS.iter().find(|(_, names)| names.contains(&name)) {
        Some((heading, _)) => arg.help_heading(heading).hide_short_help(!is_common),
        None => arg.hide_short_help(!is_common),
    }
}

/// Replaces the list of commands in the help by groups. Clap itself has only one heading for all commands.
pub(super) fn with_grouped_commands(program: Command) -> Command {
    const MAX_NAME: usize = "completions".len();
    let header = program.get_styles().get_header();
    let literal = program.get_styles().get_literal();
    let indent = format!("\n{}", " ".repeat(MAX_NAME + 4));
    let width = terminal_width().min(super::HELP_WIDTH) - (MAX_NAME + 4);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_string();
    for (heading, names) in COMMANDS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about = wrap(&about.map(ToString::to_string).unwrap_or_default(), width).replace('\n', &indent);
            template += &format!("  {literal}{name:MAX_NAME$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}
