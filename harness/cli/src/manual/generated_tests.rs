//! Generates the reference of the commands. The test fails if the page is stale. With `UPDATE=1`, it rewrites it.
use crate::args::Args;
use clap::{Arg, Command, CommandFactory};
use std::collections::BTreeMap;

const BEGIN: &str = "<!-- begin of generated text: UPDATE=1 cargo t --lib manual -->\n";

#[test]
fn the_reference_of_the_commands_is_current() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/reference/commands.md");
    let page = std::fs::read_to_string(file).unwrap();
    let (before, _) = page.split_once(BEGIN).unwrap();
    let current = format!("{before}{BEGIN}\n{}\n", commands().trim());
    match std::env::var_os("UPDATE") {
        Some(_) => std::fs::write(file, current).unwrap(),
        None => assert!(current == page, "commands.md is stale; run this test with UPDATE=1"),
    }
}

/// Escapes the characters that Markdown would interpret. Code in backticks stays code.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for c in text.chars() {
        is_code ^= c == '`';
        if !is_code && "\\*<".contains(c) {
            escaped.push('\\');
        }
        escaped.push(if c == '\n' { ' ' } else { c });
    }
    escaped
}

/// Formats a table. Returns an empty string if there are no rows.
fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let cell = |text: &String| format!("| {} ", escape(text).replace('|', "\\|"));
    let line = |row: Vec<String>| row.iter().map(cell).collect::<String>() + "|\n";
    match rows.into_iter().map(line).collect::<String>() {
        body if body.is_empty() => body,
        body => format!("| {} |\n{}|\n{body}\n", head.join(" | "), "|---".repeat(head.len())),
    }
}

fn code_list<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    names
        .into_iter()
        .map(|name| format!("`{}`", name.as_ref()))
        .collect::<Vec<_>>()
        .join(", ")
}

fn commands() -> String {
    let mut program = Args::command();
    program.build();
    let global = program.get_arguments().filter(|arg| arg.is_global_set());
    let mut text = "## All commands\n\n".to_string() + &table(&["argument", "meaning"], global.map(argument_row));
    let mut described = BTreeMap::new();
    for command in subcommands(&program) {
        text += &command_section(command.get_name(), command, &mut described);
    }
    text
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let all = command.get_subcommands();
    all.filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// Describes a command and its subcommands. `described` maps the row of each flag to the first command that has it.
/// Later commands only name such a flag.
fn command_section(name: &str, command: &Command, described: &mut BTreeMap<Vec<String>, String>) -> String {
    let about = command.get_long_about().or(command.get_about());
    let usage = command.clone().render_usage().to_string();
    let mut text = format!(
        "## {name}\n\n{}\n\n```text\n{usage}\n```\n\n",
        escape(&about.map(ToString::to_string).unwrap_or_default())
    );
    let mut own = Vec::new();
    let mut shared = BTreeMap::<_, Vec<_>>::new();
    let program = Args::command();
    let is_inherited = |arg: &Arg| {
        let is_of_program = program.get_arguments().any(|own| own.get_id() == arg.get_id());
        arg.is_global_set() && (is_of_program || !command.has_subcommands())
    };
    let is_listed = |arg: &&Arg| !arg.is_hide_set() && !is_inherited(arg) && arg.get_id() != "help";
    for arg in command.get_arguments().filter(is_listed) {
        let row = argument_row(arg);
        let first = described.entry(row.clone()).or_insert_with(|| name.to_string());
        match arg.get_long() {
            Some(flag) if first != name => shared.entry(first.clone()).or_default().push(format!("--{flag}")),
            _ => own.push(row),
        }
    }
    text += &table(&["argument", "meaning"], own);
    for (first, flags) in shared {
        text += &format!(
            "As in [`{first}`](#{}): {}.\n\n",
            first.replace(' ', "-"),
            code_list(flags)
        );
    }
    for sub in subcommands(command) {
        text += &command_section(&format!("{name} {}", sub.get_name()), sub, described);
    }
    text
}

fn argument_row(arg: &Arg) -> Vec<String> {
    let short = arg.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    let help = arg.get_long_help().or(arg.get_help());
    let mut meaning = help.map(ToString::to_string).unwrap_or_default();
    if arg.get_action().takes_values() {
        let defaults: Vec<_> = arg
            .get_default_values()
            .iter()
            .map(|value| value.to_string_lossy())
            .collect();
        if !defaults.is_empty() && !arg.is_hide_default_value_set() {
            meaning += &format!(" [default: {}]", defaults.join(","));
        }
        let values = arg.get_possible_values();
        let values: Vec<_> = values
            .iter()
            .filter(|v| !v.is_hide_set())
            .map(|v| v.get_name())
            .collect();
        // The topics of `man` are the names of pages and causes.
        if !values.is_empty() && arg.get_id() != "topic" && !arg.is_hide_possible_values_set() {
            meaning += &format!(" [possible values: {}]", values.join(", "));
        }
    }
    vec![format!("`{short}{arg}`"), meaning]
}
