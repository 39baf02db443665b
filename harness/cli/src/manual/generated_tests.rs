//! Generates the parts of the reference that come from registries, and the track record. The test fails if a page is
//! stale. With `UPDATE=1`, it rewrites the pages.
use crate::args::{Args, ListTopic};
use crate::list;
use clap::{Arg, Command, CommandFactory};
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_experiment::Scenarios;
use splitbrain_experiment::corpus::{Corpus, Entry, EntryKind, Version};
use splitbrain_systems::all_systems;
use std::collections::BTreeMap;

const BEGIN: &str = "<!-- begin of generated text: UPDATE=1 cargo t --lib manual -->\n";
const END: &str = "<!-- end of generated text -->\n";

#[test]
fn generated_pages_are_current() {
    let pages = [
        ("causes", splitbrain_report::causes::reference()),
        ("commands", commands()),
        ("faults", faults()),
        ("models", listed("model", ListTopic::Models)),
        ("promises", promises()),
        ("scenarios", scenarios()),
        ("systems", overview_of_systems()),
        ("../results/track-record", track_record()),
    ];
    let read = |file: &str| std::fs::read_to_string(in_crate(file)).unwrap();
    let pages = pages.map(|(name, generated)| {
        let file = format!("reference/{name}.md");
        let page = read(&file);
        let (before, rest) = page.split_once(BEGIN).expect(&file);
        let (_, after) = rest.split_once(END).expect(&file);
        (file, format!("{before}{BEGIN}\n{}\n\n{END}{after}", generated.trim()))
    });
    let mut stale = Vec::new();
    for (file, current) in pages {
        if current != read(&file) {
            match std::env::var_os("UPDATE") {
                Some(_) => std::fs::write(in_crate(&file), current).unwrap(),
                None => stale.push(file),
            }
        }
    }
    assert!(
        stale.is_empty(),
        "these files are stale: {stale:?}; run this test with UPDATE=1"
    );
}

fn in_crate(file: &str) -> String {
    format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))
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

fn listed(noun: &str, topic: ListTopic) -> String {
    let row = |(name, text): (String, &str)| vec![format!("`{name}`"), text.to_string()];
    table(&[noun, "description"], list::entries(topic).into_iter().map(row))
}

fn promises() -> String {
    let checkers = listed("checker", ListTopic::Checkers);
    format!("{}\n## Checkers\n\n{checkers}", splitbrain_elections::rules())
}

fn scenarios() -> String {
    let row = |(name, incident): (&str, &str)| vec![format!("`{name}`"), incident.to_string()];
    table(&["scenario", "incident"], Scenarios::default().list().map(row))
}

fn faults() -> String {
    let (head, rows) = list::fault_mechanisms();
    format!(
        "## Kinds\n\n{}Shapes of partitions (`--shapes`): {}.\n\nTargets (`--targets`): {}.\n\n\
         ## Faults by environment\n\n{}",
        listed("fault", ListTopic::Faults),
        code_list(PartitionShape::ALL.map(PartitionShape::name)),
        code_list(Target::TEXT_FORMS.split(", ")),
        table(&head, rows)
    )
}

fn overview_of_systems() -> String {
    let rows = all_systems().into_iter().map(|system| {
        let manifest = system.manifest();
        vec![
            format!("`{}`", manifest.name),
            manifest.description.to_string(),
            manifest.token_source.to_string(),
        ]
    });
    table(&["system", "what it is", "fencing token"], rows)
}

fn track_record() -> String {
    let corpus = Corpus::embedded().unwrap();
    let of_kind = |kind| corpus.entries().iter().filter(move |entry| entry.kind == kind);
    let version =
        |version: &Version| version.version.clone() + &version.rate.map_or(String::new(), |rate| format!(": {rate}"));
    let bug = |entry: &Entry| {
        let mark = if entry.is_set_aside() { " (held out)" } else { "" };
        vec![
            format!("{}{mark}", entry.number.unwrap()),
            format!("[{}](#{})", entry.title, entry.name),
            version(&entry.affected),
            entry.fixed.as_ref().map_or(String::new(), version),
        ]
    };
    let limit = |entry: &Entry| {
        let name = format!("`{}`", entry.name);
        vec![
            name,
            version(&entry.affected),
            entry.fault.clone(),
            entry.result.clone(),
        ]
    };
    format!(
        "## Bugs\n\nThe system breaks a promise of its documentation, or its maintainers have accepted the report.\n\n\
         {}{}## Limits\n\nThe documentation of the system admits these problems, or does not promise to prevent them.\
         \n\n{}",
        table(
            &["number", "bug", "affected", "clean version"],
            of_kind(EntryKind::Bug).map(bug)
        ),
        of_kind(EntryKind::Bug).map(bug_section).collect::<String>(),
        table(
            &["entry", "version", "fault", "result"],
            of_kind(EntryKind::Limit).map(limit)
        )
    )
}

fn bug_section(entry: &Entry) -> String {
    let [promise, source] = [&entry.promise, &entry.source].map(|text| escape(text.as_ref().unwrap()));
    let [fault, result] = [&entry.fault, &entry.result].map(|text| escape(text));
    let report = entry
        .report
        .as_ref()
        .map_or(String::new(), |url| format!("- Report: <{url}>\n"));
    format!(
        "### {}\n\n- Fault: {fault}\n- Result: {result}\n- Promise: {promise} ({source})\n{report}\n",
        entry.name
    )
}

fn commands() -> String {
    let mut program = Args::command();
    program.build();
    let rows = subcommands(&program).map(|command| {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        vec![format!("[`{0}`](#{0})", command.get_name()), about]
    });
    let mut text = table(&["command", "purpose"], rows);
    let global = program.get_arguments().filter(|arg| arg.is_global_set());
    text += &table(&["flag of all commands", "meaning"], global.map(argument_row));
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
    let is_listed = |arg: &&Arg| !arg.is_hide_set() && !arg.is_global_set() && arg.get_id() != "help";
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
        if !values.is_empty() && !arg.is_hide_possible_values_set() {
            meaning += &format!(" [possible values: {}]", values.join(", "));
        }
    }
    vec![format!("`{short}{arg}`"), meaning]
}
