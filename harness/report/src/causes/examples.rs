//! The right programs of the causes. A cause names one, and has the definitions that make it wrong.
//!
//! `examples/check.py` runs both versions. The page of a cause shows the definitions in which they differ.

macro_rules! programs {
    ($($file:literal),*) => {
        &[$(($file, include_str!(concat!("../../examples/", $file)))),*]
    };
}

const PROGRAMS: &[(&str, &str)] = programs![
    "fenced.py",
    "gossip.py",
    "keepalived.sh",
    "leader.py",
    "majority.py",
    "migrations.py",
    "nightly.py",
    "periodic.py",
    "primary.sh",
    "raft.py",
    "session.py",
    "ticks.py",
    "turns.py",
    "workers.py"
];

/// Returns the language of a program, for a block of code in Markdown.
pub(super) fn language(file: &str) -> &'static str {
    if file.ends_with(".py") { "python" } else { "shell" }
}

/// Splits a program into its definitions. Each one begins without indentation.
fn definitions(program: &str) -> Vec<&str> {
    let begins = |at: &usize| program[*at..].starts_with(char::is_alphabetic);
    let lines = program.match_indices('\n').map(|(at, _)| at + 1);
    let starts: Vec<_> = [0]
        .into_iter()
        .chain(lines)
        .filter(begins)
        .chain([program.len()])
        .collect();
    starts
        .windows(2)
        .map(|pair| program[pair[0]..pair[1]].trim_end())
        .collect()
}

fn name(definition: &str) -> Option<&str> {
    definition.split(['(', '=']).next()
}

/// Returns the definitions of the program `file` that those of `wrong` replace.
pub(super) fn counterparts(file: &str, wrong: &str) -> Vec<&'static str> {
    let programs = PROGRAMS.iter().filter(|(own, _)| *own == file);
    let right: Vec<_> = programs.flat_map(|(_, program)| definitions(program)).collect();
    let counterpart = |own: &str| right.iter().copied().find(|other| name(other) == name(own));
    definitions(wrong).into_iter().filter_map(counterpart).collect()
}
