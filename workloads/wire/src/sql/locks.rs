//! Recognises the functions that take and release named locks, and the reads that lock their rows.

use super::change::has_words;
use super::lexer::{Class, Token};

const MYSQL_FUNCTIONS: &[&str] = &["GET_LOCK", "RELEASE_LOCK", "RELEASE_ALL_LOCKS"];
const POSTGRES_PREFIXES: [&[u8]; 2] = [b"pg_advisory_", b"pg_try_advisory_"];
/// The words before a parenthesis that call nothing with an effect.
const WRAPPERS: &[&str] = &["SELECT", "DO", "COALESCE", "IFNULL", "CAST"];
/// The names after `FROM` that have no transactions.
const NO_TABLES: &[&str] = &["DUAL", "information_schema", "performance_schema", "JSON_TABLE"];

/// What a query does, apart from returning its result.
#[derive(Clone, Copy, Default)]
pub struct Reading {
    /// Whether it calls a function of named locks, which refuses with its result.
    pub calls_lock: bool,
    /// Whether its result is that of such a call, so that it holds however the transaction ends.
    pub is_lock_call: bool,
    /// Whether it reads a table without locking its rows.
    pub is_consistent: bool,
}

impl Reading {
    /// `tokens` has no spaces.
    pub fn of(tokens: &[Token]) -> Self {
        let calls = tokens.windows(2).filter(|pair| pair[1].is("("));
        let mut functions = calls.map(|pair| &pair[0]).filter(|token| token.class == Class::Word);
        let first = functions.clone().find(|token| !token.is_any(WRAPPERS));
        let clauses: [&[&str]; 3] = [&["FOR", "UPDATE"], &["FOR", "SHARE"], &["IN", "SHARE", "MODE"]];
        Self {
            calls_lock: functions.any(is_lock_function),
            is_lock_call: first.is_some_and(is_lock_function),
            is_consistent: reads_table(tokens) && !clauses.iter().any(|words| has_words(tokens, words)),
        }
    }
}

fn is_lock_function(token: &Token) -> bool {
    let has_prefix = |prefix: &&[u8]| {
        let start = token.text.get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    token.is_any(MYSQL_FUNCTIONS) || POSTGRES_PREFIXES.iter().any(has_prefix)
}

/// The `FROM` in `EXTRACT(day FROM now())` has no `SELECT` in its parentheses.
fn reads_table(tokens: &[Token]) -> bool {
    let mut depths_of_selects = Vec::new();
    tokens.windows(2).any(|pair| {
        let token = &pair[0];
        let next = &pair[1];
        depths_of_selects.pop_if(|depth| *depth > token.depth);
        let is_in_select = depths_of_selects.last() == Some(&token.depth);
        if token.is("SELECT") && !is_in_select {
            depths_of_selects.push(token.depth);
        }
        is_in_select && token.is_any(&["FROM", "JOIN"]) && next.name().is_some() && !next.names_any(NO_TABLES)
    })
}
