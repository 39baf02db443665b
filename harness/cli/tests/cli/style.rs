//! Checks the rules of style that clippy cannot check. The sources are read as tokens, which includes macro calls.
use crate::architecture::{root, sources};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// Code that is kept as users of earlier releases wrote it.
const RECORDED: [&str; 3] = [
    "harness/cli/tests/compatibility/released",
    "harness/cli/tests/local/library.rs",
    "harness/examples/ballot/",
];

#[test]
fn sources_are_plain_rust() {
    let root = root();
    let mut found = Vec::new();
    for (path, text) in sources(&root) {
        let path = path.strip_prefix(&root).unwrap().display().to_string();
        if !RECORDED.iter().any(|start| path.starts_with(start)) {
            let problems = problems(text.parse().unwrap());
            found.extend(problems.iter().map(|problem| format!("{path}: {problem}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn each_rule_reports_only_its_own_form() {
    let count = |code: &str| problems(code.parse().unwrap()).len();
    for code in [
        "let (a, mut b) = (1, Vec::new());",
        "let (a, b): (u8, _) = (a, b);",
        "let [a, b] = [f(), g()];",
        "html! { @let (x, y) = (1, 2); }",
        "assert!(Vec::from_iter(names).is_empty())",
        "names.any(|it| true)",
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

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}
