//! Tells from the text of an `INSERT`, `UPDATE`, `DELETE` or `MERGE` what a second, equal one would do.
//!
//! The schema is unknown. A plain `INSERT` is therefore an addition, even if a unique key refuses the second one.

use super::lexer::{Class, Token};
use splitbrain_core::writes::WriteChange;

pub const CHANGES: &[&str] = &["INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE"];
const ACCUMULATING: &[&str] = &[
    "+",
    "-",
    "*",
    "CONCAT",
    "CONCAT_WS",
    "DATE_ADD",
    "array_append",
    "array_cat",
    "JSON_ARRAY_APPEND",
];

/// What can keep a sum at its old value.
const BOUNDING: &[&str] = &["LEAST", "GREATEST", "MOD", "%", "&", "*"];
/// More operators of one value are not examined.
const MAX_OPERATORS: usize = 64;

/// What the assignments of a statement do to a row that it matches. If the row stays the same, this tells why.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Rewrite {
    /// They set a value whatever the old one was. A row that stays the same has accepted the write.
    Blind,
    /// They add to a column, so no row stays the same.
    Sum,
    /// The old values decide, as in `GREATEST(token, 5)`. A row that stays the same has refused the write.
    #[default]
    Choice,
}

/// The tokens of one changing statement or `WITH` clause, from its verb on. They have no spaces.
#[derive(Clone, Copy)]
pub struct Clause<'a>(pub &'a [Token<'a>]);

struct Assignment<'a> {
    column: &'a [u8],
    value: &'a [Token<'a>],
    /// The table before the column.
    table: Option<&'a [u8]>,
    /// The name that MySQL gives to the proposed row, as in `VALUES (1) AS row ON DUPLICATE KEY`.
    alias: Option<&'a [u8]>,
}

pub fn has_words(tokens: &[Token], words: &[&str]) -> bool {
    let are_equal = |run: &[Token]| run.iter().zip(words).all(|(token, word)| token.is(word));
    tokens.windows(words.len()).any(are_equal)
}

fn names(token: &Token, column: &[u8]) -> bool {
    token.name().is_some_and(|name| name.eq_ignore_ascii_case(column))
}

impl<'a> Clause<'a> {
    /// The tokens after the first of the words `starts`, up to one of `ends`. Words in parentheses do not count.
    pub fn section(self, starts: &[&str], ends: &[&str]) -> &'a [Token<'a>] {
        let find = |tokens: &[Token], words: &[&str]| {
            let is_wanted = |token: &Token| token.depth == self.0[0].depth && token.is_any(words);
            tokens.iter().position(is_wanted)
        };
        let rest = find(self.0, starts).map_or(&[][..], |at| &self.0[at + 1..]);
        &rest[..find(rest, ends).unwrap_or(rest.len())]
    }

    /// Whether an `INSERT` leaves out the rows that exist.
    pub fn ignores_duplicates(self) -> bool {
        self.0.iter().take(4).any(|token| token.is("IGNORE"))
            || [["DO", "NOTHING"], ["NOT", "EXISTS"], ["NOT", "IN"]]
                .iter()
                .any(|words| has_words(self.0, words))
            || self.0.iter().any(|token| token.is("EXCEPT"))
            || (has_words(self.0, &["LEFT"]) && has_words(self.0, &["IS", "NULL"]))
    }

    pub fn change(self) -> WriteChange {
        let verb = &self.0[0];
        let update = self.update();
        let ignores = || has_words(self.0, &["ON", "DUPLICATE"]) && update == Some(WriteChange::Conditional);
        match update {
            _ if verb.is("DELETE") => WriteChange::Conditional,
            _ if verb.is("REPLACE") || self.0.iter().take(3).any(|token| token.is("REPLACE")) => WriteChange::Overwrite,
            _ if verb.is("MERGE") && has_words(self.0, &["WHEN", "MATCHED", "AND"]) => WriteChange::Conditional,
            _ if ignores() && self.assignments().iter().all(Assignment::keeps) => WriteChange::ConditionalAddition,
            Some(change) => change,
            None if verb.is("UPDATE") => WriteChange::Overwrite,
            None if verb.is("MERGE") && !has_words(self.0, &["THEN", "INSERT"]) => WriteChange::Conditional,
            None if verb.is("MERGE") || self.ignores_duplicates() => WriteChange::ConditionalAddition,
            None => WriteChange::Addition,
        }
    }

    pub fn rewrite(self) -> Rewrite {
        let all = self.assignments();
        let is_bounded = |sum: &Assignment| sum.value.iter().any(|token| token.is_any(BOUNDING));
        if all.iter().any(Assignment::chooses) {
            Rewrite::Choice
        } else if all.iter().any(|one| one.accumulates() && !is_bounded(one)) {
            Rewrite::Sum
        } else if all.iter().all(Assignment::reads_itself) {
            Rewrite::Choice
        } else {
            Rewrite::Blind
        }
    }

    /// What the assignments do to a row that exists, if there are any.
    fn update(self) -> Option<WriteChange> {
        let assignments = self.assignments();
        let condition = self.updating().section(&["WHERE"], &["RETURNING"]);
        let is_guarded = |assignment: &Assignment| {
            // A counter that must only stay in a range lets several replicas win.
            let tests =
                |pair: &[Token]| names(&pair[0], assignment.column) && (pair[1].is("=") || !assignment.accumulates());
            let ends = condition.last().is_some_and(|token| names(token, assignment.column));
            condition.windows(2).any(tests) || (ends && !assignment.accumulates()) || assignment.chooses()
        };
        match &assignments[..] {
            [] => None,
            all if all.iter().all(Assignment::keeps) => Some(WriteChange::Conditional),
            all if all.iter().filter(|assignment| !assignment.keeps()).any(is_guarded) => {
                Some(WriteChange::Conditional)
            }
            all if all.iter().any(Assignment::accumulates) => Some(WriteChange::Addition),
            _ => Some(WriteChange::Overwrite),
        }
    }

    /// The part from the word `UPDATE` on. The one in `FOR UPDATE` only locks.
    fn updating(self) -> Self {
        let starts = |at: &usize| {
            let token = &self.0[*at];
            token.depth == self.0[0].depth && token.is("UPDATE") && (*at == 0 || !self.0[at - 1].is("FOR"))
        };
        Self(&self.0[(0..self.0.len()).find(starts).unwrap_or(self.0.len())..])
    }

    fn assignments(self) -> Vec<Assignment<'a>> {
        let updating = self.updating();
        let ends = ["WHERE", "FROM", "RETURNING", "ORDER", "LIMIT"];
        let list = match updating.section(&["SET"], &ends) {
            [] => updating.section(&["UPDATE"], &ends),
            list => list,
        };
        let parts = list.split(|token| token.depth == self.0[0].depth && token.is(","));
        let is_alias = |run: &&[Token]| run[0].is("AS") && run[2].is("ON") && run[3].is("DUPLICATE");
        let alias = self.0.windows(4).find(is_alias).and_then(|run| run[1].name());
        let assignment = |part: &'a [Token<'a>]| {
            let (target, value) = part.split_at(part.iter().position(|token| token.is("="))?);
            let column = target.iter().rev().find_map(Token::name)?;
            let table = match target {
                [.., table, dot, _] if dot.is(".") => table.name(),
                _ => None,
            };
            Some(Assignment {
                column,
                value: &value[1..],
                table,
                alias,
            })
        };
        parts.filter_map(assignment).collect()
    }
}

impl Assignment<'_> {
    /// The places at which the value reads the old one. `EXCLUDED.x`, `new.x` and `VALUES(x)` are the proposed one.
    fn old_values(&self) -> impl Iterator<Item = usize> {
        let is_of_other_row = |at: usize| match &self.value[..at] {
            [.., word, _] if word.is_any(&["EXCLUDED", "new", "VALUES", "VALUE"]) => true,
            [.., row, dot] if dot.is(".") => {
                self.alias.is_some_and(|alias| names(row, alias)) || self.table.is_some_and(|table| !names(row, table))
            }
            _ => false,
        };
        let own = self.value.iter().take_while(|token| !token.is("SELECT")).count();
        (0..own).filter(move |at| names(&self.value[*at], self.column) && !is_of_other_row(*at))
    }

    fn reads_itself(&self) -> bool {
        self.old_values().next().is_some()
    }

    /// Whether the old value is in an operand of a sum. It is not in `GREATEST(until, now() + 5)`. One `|` sets bits.
    fn accumulates(&self) -> bool {
        let value = self.value;
        let is_operator = |at: &usize| {
            value[*at].is_any(ACCUMULATING)
                || (value[*at].is("|") && value.get(at + 1).is_some_and(|next| next.is("|")))
        };
        (0..value.len()).filter(is_operator).take(MAX_OPERATORS).any(|at| {
            let depth = value[at].depth;
            let is_inside = |token: &&Token| token.depth > depth || (token.depth == depth && !token.is(","));
            let start = at - value[..at].iter().rev().take_while(is_inside).count();
            let end = at + value[at..].iter().take_while(is_inside).count();
            self.old_values().any(|old| (start..end).contains(&old))
        })
    }

    fn chooses(&self) -> bool {
        self.reads_itself() && self.value.iter().any(|token| token.is_any(&["IF", "CASE"]))
    }

    /// Whether it is `id = id`, with which MySQL ignores a duplicate.
    fn keeps(&self) -> bool {
        let is_plain = |token: &Token| token.is_any(&[".", "(", ")"]) || token.class != Class::Symbol;
        let is_call = self.value.iter().any(|token| token.is("("));
        self.reads_itself()
            && self.value.iter().all(is_plain)
            && (!is_call || self.value[0].is("LAST_INSERT_ID"))
            && !self.chooses()
    }
}

/// The `WITH` clauses of a statement that change rows, each with its name.
pub fn changing_clauses<'a>(tokens: &'a [Token<'a>]) -> Vec<(&'a [u8], Clause<'a>)> {
    let mut clauses = Vec::new();
    for (at, run) in tokens.windows(3).enumerate() {
        if run[0].depth == 0 && run[0].is_any(&["AS", "MATERIALIZED"]) && run[1].is("(") && run[2].is_any(CHANGES) {
            let body = &tokens[at + 2..];
            let length = body.iter().take_while(|token| token.depth > 0).count();
            let is_name = |token: &&Token| token.depth == 0 && !token.is_any(&["AS", "NOT", "MATERIALIZED", "(", ")"]);
            let name = tokens[..at].iter().rev().find(is_name).and_then(Token::name);
            clauses.push((name.unwrap_or_default(), Clause(&body[..length])));
        }
    }
    clauses
}
