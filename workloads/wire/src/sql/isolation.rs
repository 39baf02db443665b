//! Reads the isolation level that a statement sets.

use super::change::has_words;
use super::lexer::{Dialect, Token};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// `READ COMMITTED` or `READ UNCOMMITTED`: each statement sees the data of its own time.
    Committed,
    Repeatable,
    Serializable,
}

impl Level {
    /// Reads a value in any of the spellings of both servers. MySQL also numbers the levels.
    pub fn of(value: &[u8]) -> Option<Self> {
        let kept = value.iter().copied().filter(u8::is_ascii_alphanumeric);
        match &kept.map(|byte| byte.to_ascii_lowercase()).collect::<Vec<_>>()[..] {
            b"readuncommitted" | b"readcommitted" | b"0" | b"1" => Some(Self::Committed),
            b"repeatableread" | b"2" => Some(Self::Repeatable),
            b"serializable" | b"3" => Some(Self::Serializable),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The open transaction. In MySQL, it is the next one.
    Transaction,
    Session,
}

#[derive(Clone, Copy)]
pub struct Setting {
    pub scope: Scope,
    /// `None` is the level with which the connection began, or one that the text does not show.
    pub level: Option<Level>,
}

impl Setting {
    /// `tokens` has no spaces.
    pub fn of(tokens: &[Token], dialect: Dialect) -> Option<Self> {
        let (verb, rest) = tokens.split_first()?;
        if verb.is_any(&["RESET", "DISCARD"]) {
            let scope = Scope::Session;
            let level = None;
            let resets = rest.first()?.names_any(&["ALL", "default_transaction_isolation"]);
            return resets.then_some(Self { scope, level });
        }
        if !verb.is_any(&["BEGIN", "START", "SET"]) || rest.first()?.is("STATEMENT") {
            return None;
        }
        let Some(clause) = tokens
            .windows(2)
            .position(|pair| has_words(pair, &["ISOLATION", "LEVEL"]))
        else {
            let assignments = rest.split(|token| token.depth == 0 && token.is(","));
            return assignments.rev().find_map(|tokens| Self::of_variable(tokens, dialect));
        };
        let scope = match &rest[0] {
            first if first.is_any(&["GLOBAL", "PERSIST", "PERSIST_ONLY"]) => return None,
            first if dialect.mysql && first.is_any(&["SESSION", "LOCAL"]) => Scope::Session,
            _ if has_words(rest, &["CHARACTERISTICS"]) => Scope::Session,
            _ => Scope::Transaction,
        };
        let level = match tokens.get(clause + 2)? {
            word if word.is("READ") => Some(Level::Committed),
            word if word.is("REPEATABLE") => Some(Level::Repeatable),
            word => Level::of(word.text),
        };
        Some(Self { scope, level })
    }

    fn of_variable(assignment: &[Token], dialect: Dialect) -> Option<Self> {
        let equals = assignment.iter().position(|token| token.is_any(&["=", ":", "TO"]))?;
        let (variable, before) = assignment[..equals].split_last()?;
        let has = |word| has_words(before, &[word]);
        let names_level = variable.names_any(&["transaction_isolation", "tx_isolation"]);
        let scope = match before {
            _ if variable.names_any(&["default_transaction_isolation"]) && !has("LOCAL") => Scope::Session,
            _ if !names_level => return None,
            _ if !dialect.mysql => Scope::Transaction,
            [first, second] if first.is("@") && second.is("@") => Scope::Transaction,
            _ if before.is_empty() || has("SESSION") || has("LOCAL") => Scope::Session,
            _ => return None,
        };
        let level = Level::of(assignment.last()?.text);
        Some(Self { scope, level })
    }
}
