//! Examines the shell command of a program.

/// Words that the shell executes itself, so that `exec` cannot start them.
const SHELL_WORDS: [&str; 9] = ["cd", "exec", "export", "eval", "set", ".", "{", "!", "trap"];

pub(super) fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Splits a shell word of the form `NAME=VALUE`.
pub(super) fn assignment(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_variable_name(name))
}

/// Splits a shell command into its leading variable assignments and the rest.
pub(super) fn split_assignments(command: &str) -> (&str, &str) {
    let mut rest = command.trim_start();
    while assignment(rest).is_some() {
        // The word ends at the first space that is not inside quotes or parentheses.
        let is_complete =
            |word: &str| shlex::split(word).is_some() && word.matches("$(").count() <= word.matches(')').count();
        let mut spaces = rest.match_indices(char::is_whitespace).map(|(at, _)| at);
        rest = rest[spaces.find(|at| is_complete(&rest[..*at])).unwrap_or(rest.len())..].trim_start();
    }
    command.split_at(command.len() - rest.len())
}

/// Returns `true` if `command` starts exactly one program: it has no list, pipe, subshell or second line.
pub(super) fn is_simple(command: &str) -> bool {
    // The open quotes and command substitutions, each with the character that closes it.
    let mut open = Vec::new();
    let mut previous = ' ';
    let mut characters = command.trim().chars();
    while let Some(c) = characters.next() {
        match (open.last(), c) {
            (Some(closing), c) if *closing == c => drop(open.pop()),
            (Some('\''), _) => {}
            (_, '\\') => drop(characters.next()),
            (_, '(') if previous == '$' => open.push(')'),
            (_, '`') => open.push(c),
            (Some('"'), _) => {}
            (_, '\'' | '"') => open.push(c),
            (Some(_), '(') => open.push(')'),
            (None, '&') if "<>".contains(previous) => {}
            (None, ';' | '&' | '|' | '(' | '\n') => return false,
            _ => {}
        }
        previous = c;
    }
    let first = split_assignments(command).1.split_whitespace().next();
    first.is_some_and(|word| !SHELL_WORDS.contains(&word) && !word.starts_with('#'))
}

/// Returns shell code that runs the whole command. A single program replaces the shell, so that it reports its own exit
/// status. Faults reach the other programs too, because they act on all processes of a host or of a process group.
pub(super) fn script(command: &str) -> String {
    let (assignments, program) = split_assignments(command);
    match is_simple(command) {
        true => format!("{assignments}exec {program}"),
        false => command.to_string(),
    }
}

/// Returns shell code that lets the entries of `folder` appear in the working directory. Small files are copies, so
/// that the program can write to them, and so that an interpreter finds its modules beside them.
pub(super) fn link_entries(folder: &str) -> String {
    let folder = shlex::Quoter::new()
        .allow_nul(true)
        .quote(folder)
        .expect("only NUL can be refused");
    format!(
        r#"for entry in {folder}/* {folder}/.[!.]*; do
    [ -e "$entry" ] && [ ! -e "${{entry##*/}}" ] || continue
    if [ -f "$entry" ] && [ "$(wc -c <"$entry")" -lt 1000000 ]; then cp "$entry" .; else ln -s "$entry" .; fi
done 2>/dev/null
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_program_replaces_the_shell() {
        for simple in [
            "a 'b; c' \"d | e\" f\\&",
            "a >log 2>&1\n",
            "a \\\n  --flag",
            "a $(b | c) \"$(d \"e;\")\" `f; g` $((1 & (2)))",
        ] {
            assert_eq!(script(simple), format!("exec {simple}"));
        }
        assert_eq!(script("A=1 b"), "A=1 exec b");
        for whole in [
            "a && b",
            "a;b",
            "a | b",
            "a & b",
            "a\nb",
            "(a)",
            "exec a",
            "A=1; b",
            "a '\\' || b",
            ". ./start",
        ] {
            assert_eq!(script(whole), whole);
        }
    }
}
