//! Checks the rules of style that clippy cannot check. The sources are read as tokens, which includes macro calls.
use crate::architecture::modules::{self, ends_item};
use crate::architecture::{is_test, root, sources};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// Code that is kept as users of earlier releases wrote it.
const RECORDED: [&str; 3] = [
    "harness/cli/tests/compatibility/released",
    "harness/cli/tests/local/library.rs",
    "harness/examples/ballot/",
];

/// The part that still has conditions in closures, and long tuples.
const UNCONVERTED: &str = "harness/experiment/src/init/";

#[test]
fn sources_are_plain_rust() {
    let root = root();
    let mut found = Vec::new();
    for (path, text) in sources(&root) {
        let path = path.strip_prefix(&root).unwrap().display().to_string();
        if !RECORDED.iter().any(|start| path.starts_with(start)) {
            let code: TokenStream = text.parse().unwrap();
            let mut problems = problems(code.clone());
            if !path.starts_with(UNCONVERTED) {
                problems.extend(hidden_conditions(code.clone()));
                if !is_test(path.as_ref()) && !path.contains("/benches/") {
                    problems.extend(long_tuples(code));
                }
            }
            found.extend(problems.iter().map(|problem| format!("{path}: {problem}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn each_rule_reports_only_its_own_form() {
    let rules = [problems, hidden_conditions, long_tuples];
    let count = |code: &str| rules.iter().flat_map(|rule| rule(code.parse().unwrap())).count();
    for code in [
        "let (a, mut b) = (1, Vec::new());",
        "let (a, b): (u8, _) = (a, b);",
        "let [a, b] = [f(), g()];",
        "html! { @let (x, y) = (1, 2); }",
        "assert!(Vec::from_iter(names).is_empty())",
        "names.any(|it| true)",
        "value.filter(|_| is_on)",
        "html! { (value.take_if(move |_| is_on)) }",
        "fn f() -> Option<(u8, Map<u8, u8>, u8)> {}",
        "impl S { fn f<T: Fn(u8)>(rows: &[(u8, u8, u8)]) {} }",
        "struct S { rows: Vec<(u8, u8, u8)> }",
        "enum E { V(u8, u8, u8) }",
        "type T = (u8, std::primitive::u8, u8);",
    ] {
        assert_eq!(count(code), 1, "{code}");
    }
    for code in [
        "let (a, b) = (b, a);",
        "let (a, b) = pair();",
        "let [a, b] = [0; 2];",
        "let [a, b] = [x, y].map(f);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "if let (Some(a), None) = (x, y) {}",
        "fn from_iter() {}",
        "fn f<I: Iterator<Item = (u8, u8)>>(&self, a: I, b: u8) {}",
        "pairs.filter(|(_, value)| value.is_on).map(|_| 1)",
        "fn f(a: u8, b: u8, c: impl Fn(u8, u8, u8) -> u8) -> (u8, Map<u8, u8>,) { g(a, b, c) }",
        "enum E { #[serde(a, b, c)] V(u8, u8) }",
        "const TABLE: [(u8, u8, u8); 1] = [(1, 2, 3)];",
        "#[cfg(test)] mod tests { type T = (u8, u8, u8); }",
    ] {
        assert_eq!(count(code), 0, "{code}");
    }
}

fn problems(code: TokenStream) -> Vec<String> {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        match (token, &tokens[index + 1..]) {
            (TokenTree::Group(group), _) => found.extend(problems(group.stream())),
            // Clippy's `disallowed-names` skips tests.
            (TokenTree::Ident(name), _) if name == "it" => found.push("give `it` a real name".to_string()),
            (_, [TokenTree::Ident(name), ..]) if is_punct(token, ':') && name == "from_iter" => {
                found.push("use `collect` instead of `from_iter`".to_string());
            }
            (TokenTree::Ident(word), [TokenTree::Group(pattern), rest @ ..])
                if word == "let" && is_packed(pattern, rest) =>
            {
                found.push(format!("write one `let` for each binding of `{pattern}`"));
            }
            _ => {}
        }
    }
    found
}

/// Finds closures that select values, but ignore them. Such a closure stands for an `if`.
fn hidden_conditions(code: TokenStream) -> Vec<String> {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let TokenTree::Group(group) = token else { continue };
        found.extend(hidden_conditions(group.stream()));
        if let Some(method) = tokens[..index].last()
            && is_word(method, &["filter", "retain", "take_if", "take_while"])
        {
            let closure = group.stream().to_string().replace(' ', "");
            if closure.trim_start_matches("move").starts_with("|_|") {
                found.push(format!("write a plain condition instead of `{method}{group}`"));
            }
        }
    }
    found
}

/// Finds tuples of three or more values in signatures, fields, aliases and variants. Items of tests are skipped.
fn long_tuples(code: TokenStream) -> Vec<String> {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    let mut found = Vec::new();
    let mut rest = &tokens[..];
    while let [first, after @ ..] = rest {
        let end = || rest.iter().position(ends_item).unwrap_or(after.len());
        if modules::is_test(rest) {
            rest = &rest[end() + 1..];
            continue;
        }
        match (first, after) {
            (TokenTree::Group(group), _) => found.extend(long_tuples(group.stream())),
            (_, [TokenTree::Ident(_), ..]) if is_word(first, &["fn"]) => {
                found.extend(long_tuples_in_types(&rest[..end()]))
            }
            (_, [TokenTree::Ident(_), ..]) if is_word(first, &["struct", "enum", "type"]) => {
                found.extend(long_tuples_in_types(&rest[..=end()]))
            }
            _ => {}
        }
        rest = after;
    }
    found
}

fn long_tuples_in_types(tokens: &[TokenTree]) -> Vec<String> {
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let TokenTree::Group(group) = token else { continue };
        let before = tokens[..index].last();
        if before.is_some_and(|before| is_punct(before, '#')) {
            continue;
        }
        let inner: Vec<TokenTree> = group.stream().into_iter().collect();
        let is_of_callback = before.is_some_and(|before| is_word(before, &["fn", "Fn", "FnMut", "FnOnce"]));
        // The name of a parameter ends with a single colon.
        let has_names = inner
            .chunk_by(|a, b| is_punct(a, ':') && is_punct(b, ':'))
            .any(|run| matches!(run, [colon] if is_punct(colon, ':')));
        if group.delimiter() == Delimiter::Parenthesis && !is_of_callback && !has_names && count_types(&inner) > 2 {
            found.push(format!("give the values of `{group}` names"));
        }
        found.extend(long_tuples_in_types(&inner));
    }
    found
}

/// Counts the elements of a list of types. Commas between `<` and `>` separate none.
fn count_types(list: &[TokenTree]) -> usize {
    let mut depth = 0;
    let mut count = 1;
    for pair in list.windows(2) {
        if is_punct(&pair[0], '<') {
            depth += 1;
        }
        if is_punct(&pair[1], '>') && !is_punct(&pair[0], '-') {
            depth -= 1;
        }
        if is_punct(&pair[0], ',') && depth == 0 {
            count += 1;
        }
    }
    count
}

/// Whether the tokens after the pattern of a `let` give each binding its own value. A value may need a variable that an
/// earlier binding shadows, as in a swap. Such a `let` cannot be split.
fn is_packed(pattern: &Group, rest: &[TokenTree]) -> bool {
    let end = rest.iter().position(|token| is_punct(token, ';')).unwrap_or(0);
    let start = rest.iter().position(|token| is_punct(token, '=')).unwrap_or(end);
    let Some([_, TokenTree::Group(values)]) = rest.get(start..end) else {
        return false;
    };
    if values.delimiter() == Delimiter::Brace {
        return false;
    }
    let values = words_by_element(values);
    let is_shadowing = words_by_element(pattern).iter().enumerate().any(|(index, names)| {
        let mut later = values.iter().skip(index + 1).flatten();
        later.any(|word| word != "mut" && names.contains(word))
    });
    values.len() > 1 && !is_shadowing
}

/// Returns the words of each element of a list. They include the words in strings, because `format!` reads variables.
fn words_by_element(list: &Group) -> Vec<Vec<String>> {
    let tokens: Vec<TokenTree> = list.stream().into_iter().collect();
    let words = |element: &[TokenTree]| {
        let text = element.iter().cloned().collect::<TokenStream>().to_string();
        let words = text.split(|character: char| !character.is_alphanumeric() && character != '_');
        words.filter(|word| !word.is_empty()).map(String::from).collect()
    };
    tokens.split(|token| is_punct(token, ',')).map(words).collect()
}

fn is_word(token: &TokenTree, words: &[&str]) -> bool {
    matches!(token, TokenTree::Ident(name) if words.iter().any(|word| name == word))
}

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}
