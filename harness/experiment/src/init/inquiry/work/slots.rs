//! Finds the places of the values in a line or a request, and writes a pattern that captures each one.
use super::statement_patterns::regex;
use crate::init::inquiry::shapes::TIME;
use crate::init::inquiry::wording::message::message;
use crate::init::inquiry::wording::tokens::without_tokens;
use regex::{Match, Regex, escape};
use std::sync::LazyLock;

pub(super) const VALUE: &str = r"[\w.@-]+";
/// One expression in a list of SQL.
const COLUMN: &str = r"(?:'[^']*'|\([^)]*\)|[^,'()])+";
const MAX_SLOTS: usize = 16;
/// Most bytes before a value that its pattern repeats.
const MAX_CONTEXT: usize = 200;

static TOKEN: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"{TIME}[.\d]*|{VALUE}")));
static STRING: LazyLock<Regex> = LazyLock::new(|| regex("'[^']*'"));
static SPACES: LazyLock<Regex> = LazyLock::new(|| regex(" +"));
static COLUMNS: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)^insert [^(]*?(?:\(([^)]*)\) ?)?(values ?\()"));

/// The place of a value.
pub struct Slot {
    pub name: String,
    /// Matches the statement, and captures the value in the group `key`.
    pub regex: Regex,
    /// The two slots of which this one consists.
    pub parts: Option<[usize; 2]>,
    /// Whether the slot has the whole statement.
    pub is_whole: bool,
}

impl Slot {
    fn new(name: &str, pattern: &str) -> Option<Slot> {
        Some(Slot {
            name: name.trim().into(),
            regex: Regex::new(pattern).ok()?,
            parts: None,
            is_whole: false,
        })
    }

    /// Returns the pattern that captures the value as a fencing token. A driver can put the number in quotes.
    pub fn token_pattern(&self) -> String {
        let before = self.regex.as_str().split("(?P<key>").next().unwrap_or_default();
        format!(r"{before}'?(?P<token>\d+)")
    }

    pub fn find<'a>(&self, text: &'a str) -> Option<Match<'a>> {
        self.regex.captures(text)?.name("key")
    }
}

/// Returns the slots of the statement that `statement_pattern` matches in `example`.
pub(super) fn slots(statement_pattern: &Regex, example: &str, is_line: bool) -> Vec<Slot> {
    if statement_pattern.capture_names().any(|name| name == Some("key")) {
        return Slot::new("value", statement_pattern.as_str()).into_iter().collect();
    }
    let mut found = columns(statement_pattern, example);
    let has_columns = !found.is_empty();
    let text = if is_line { message(example) } else { example.into() };
    let tokens: Vec<_> = TOKEN.find_iter(&text).collect();
    let values = tokens.windows(2).filter(|pair| is_value(example, pair[1]));
    // A column can hold JSON.
    let values = values.filter(|pair| !has_columns || example[pair[0].end()..].starts_with("\":"));
    found.extend(
        values
            .take(MAX_SLOTS)
            .filter_map(|pair| of_token(statement_pattern, example, pair, is_line)),
    );
    let whole = Slot::new("the statement", &format!("(?P<key>{statement_pattern}.*)")).filter(|_| !is_line);
    found.extend(whole.map(|slot| Slot { is_whole: true, ..slot }));
    found
}

fn is_value(text: &str, token: Match) -> bool {
    let before = text[..token.start()].trim_end_matches([' ', '"', '\'']);
    token.as_str().contains(|c: char| c.is_ascii_digit() || c == '@')
        || before.ends_with('=')
        || before.ends_with("\":")
}

fn form(value: &str) -> String {
    match value.contains(':') {
        true => format!(r"{TIME}[.\d]*"),
        false => VALUE.into(),
    }
}

/// Returns a pattern for `text` with any values.
fn skeleton(text: &str, is_line: bool) -> String {
    match is_line {
        true => without_values(text),
        false => STRING
            .split(text)
            .map(|part| spaced(&without_values(part)))
            .collect::<Vec<_>>()
            .join(STRING.as_str()),
    }
}

/// A driver can put a further space before a negative number.
fn spaced(pattern: &str) -> String {
    SPACES.replace_all(pattern, " +").into()
}

fn without_values(text: &str) -> String {
    let mut pattern = String::new();
    let mut end = 0;
    for value in TOKEN.find_iter(text).filter(|token| is_value(text, *token)) {
        pattern += &(escape(&text[end..value.start()]) + &form(value.as_str()));
        end = value.end();
    }
    pattern + &escape(&text[end..])
}

/// `pair` is the value, after the token that precedes it.
fn of_token(statement_pattern: &Regex, text: &str, pair: &[Match], is_line: bool) -> Option<Slot> {
    let previous = pair[0];
    let token = pair[1];
    // The start of a string would make two jobs equal.
    let value = match text[..token.start()].chars().next_back() {
        Some(quote @ ('\'' | '"')) if !is_line => format!("[^{quote}]+"),
        _ => form(token.as_str()),
    };
    let own = statement_pattern.find(text)?;
    let group = format!("(?P<key>{value})");
    let label = (!is_value(text, previous)).then(|| escape(&text[previous.start()..token.start()]));
    let label = label.map(|label| if is_line { label } else { spaced(&label) });
    let labelled = label.as_ref().map(|label| match token.end() <= own.start() {
        true => format!(r"\b{label}{group}.*{statement_pattern}"),
        false => format!(r"{statement_pattern}.*?\b{label}{group}"),
    });
    let before = text
        .get(own.start()..token.start())
        .filter(|context| context.len() <= MAX_CONTEXT);
    let literal = before.map(|before| {
        let anchor = if statement_pattern.as_str().starts_with('^') {
            "^"
        } else {
            ""
        };
        let after = text.get(token.end()..own.end()).unwrap_or_default();
        format!(
            "{anchor}{}{group}{}",
            skeleton(before, is_line),
            skeleton(after, is_line)
        )
    });
    let name = label.map_or("value", |_| previous.as_str());
    let mut slots = labelled
        .into_iter()
        .chain(literal)
        .filter_map(|pattern| Slot::new(name, &without_tokens(&pattern, text)));
    slots.find(|slot| {
        slot.find(text)
            .is_some_and(|found| found.start() == token.start() && found.end() >= token.end())
    })
}

/// Returns the columns of the first row of an `INSERT`, and then each two neighbours, such as a customer and a month.
fn columns(statement_pattern: &Regex, text: &str) -> Vec<Slot> {
    let Some(head) = COLUMNS.captures(text) else {
        return Vec::new();
    };
    let names: Vec<_> = head
        .get(1)
        .into_iter()
        .flat_map(|list| list.as_str().split(','))
        .collect();
    let slot = |position: usize, name: &str, value: &str| {
        let skipped = match position {
            0 => String::new(),
            _ => format!("(?:{COLUMN}, ?){{{position}}}"),
        };
        let pattern = format!("{statement_pattern}.*?{}{skipped}(?P<key>{value})", escape(&head[2]));
        Slot::new(name, &pattern).filter(|slot| slot.find(text).is_some())
    };
    let name = |n: usize| {
        names
            .get(n)
            .map_or(format!("column {}", n + 1), |name| name.trim().into())
    };
    let mut found: Vec<_> = (0..MAX_SLOTS).map_while(|n| slot(n, &name(n), COLUMN)).collect();
    for n in 1..found.len() {
        let both = format!("{} and {}", name(n - 1), name(n));
        let pair = slot(n - 1, &both, &format!("{COLUMN},{COLUMN}"));
        let parts = Some([n - 1, n]);
        found.extend(pair.map(|pair| Slot { parts, ..pair }));
    }
    found
}
