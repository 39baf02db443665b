//! Finds the rows that a changing statement lists, and tells what the count in its answer proves about them.

use super::change::{CHANGES, Clause, changing_clauses, has_words};
use super::lexer::{Class, Token};
use crate::batch::{self, Batch};
use crate::decoder::by_count;
use crate::event::Outcome;
use splitbrain_core::writes::WriteChange;
use std::ops::Range;

const AGGREGATES: &[&str] = &["count", "max", "min", "sum", "array_agg", "json_agg", "bool_or"];
/// The functions that return several rows, apart from `unnest` and those of JSON.
const GENERATORS: &[&str] = &["generate_series", "string_to_table", "regexp_split_to_table"];
/// More lists than this are not split.
const MAX_LISTS: usize = 32;

/// What a count above 0 proves, the most first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Proof {
    /// The statement leaves out no row because of an earlier write.
    #[default]
    All,
    /// Each listed item stands for one row at most, so a full count proves all.
    ByKey,
    /// The same, but the rows are those of an array, which may not be readable.
    ByArray,
    /// A listed item can stand for several rows, so the count does not say which had an effect.
    NoList,
    /// The rows that it may leave out are not in the text.
    Something,
    /// It says nothing about some `WITH` clause.
    Outer,
}

/// The lists of one execution.
#[derive(Clone, Default)]
pub struct Lists {
    pub lengths: Vec<u64>,
    pub is_cut: bool,
}

impl Proof {
    /// `main` is the place of the verb after the `WITH` clauses.
    pub fn of(tokens: &[Token], main: usize) -> Self {
        let outer = &tokens[main..];
        let inner = changing_clauses(tokens);
        let is_selected = outer[0].is("SELECT");
        let of_inner = inner.iter().map(|&(name, clause)| match Self::of_clause(clause) {
            own if is_selected => own,
            _ if is_uncounted(name, clause, outer) => Self::Outer,
            Self::ByKey => Self::NoList,
            Self::ByArray => Self::Something,
            own => own,
        });
        let of_outer = (!is_selected).then(|| Self::of_clause(Clause(outer)));
        of_inner.chain(of_outer).max().unwrap_or_default()
    }

    fn of_clause(clause: Clause) -> Self {
        let tokens = clause.0;
        let has = |words: &[&str]| tokens.iter().any(|token| token.is_any(words));
        let calls =
            |is_wanted: fn(&Token) -> bool| tokens.windows(2).any(|pair| is_wanted(&pair[0]) && pair[1].is("("));
        let is_generated = calls(is_generator) || has(&["UNION"]);
        let is_unnested = calls(|token| token.is("unnest"));
        let is_derived = is_generated || is_unnested || has_words(tokens, &["(", "VALUES"]);
        let filters = clause.change().is_conditional() || (is_derived && has(&["WHERE", "JOIN"]));
        let is_list = |run: &[Token]| run[1].is("IN") || (run[1].is("=") && run[2].is("ANY"));
        let is_id = |token: &Token| token.name().is_some_and(|name| name.eq_ignore_ascii_case(b"id"));
        match () {
            () if tokens[0].is("COPY") && has(&["WHERE", "ON_ERROR"]) => Self::Something,
            () if !filters => Self::All,
            () if is_generated || selects_range(clause) => Self::Something,
            () if is_unnested => Self::ByArray,
            () if tokens.windows(3).all(|run| !is_list(run) || is_id(&run[0])) => Self::ByKey,
            () => Self::NoList,
        }
    }

    /// The outcome if `changed` rows were changed, and `VALUES` has `values` rows.
    pub fn outcome(self, changed: u64, values: u64, lists: &Lists) -> Outcome {
        let long: Vec<_> = lists.lengths.iter().copied().filter(|length| *length > 1).collect();
        match (self, &long[..]) {
            _ if changed == 0 => Outcome::Fail,
            (Self::All, _) => by_count(changed, long.iter().copied().fold(values, u64::max)),
            (Self::ByKey, _) if lists.is_cut && changed == values => Outcome::Ok,
            (Self::Outer, _) if lists.is_cut => Outcome::Undecided,
            _ if lists.is_cut => Outcome::Partial,
            (Self::ByArray, _) if lists.lengths == [changed] => Outcome::Ok,
            (Self::ByKey, &[length]) if length == changed => Outcome::Ok,
            (Self::ByKey | Self::NoList, []) => by_count(changed, values),
            // It is not even certain that the list decides which rows are meant.
            (Self::Something, [_, ..]) => Outcome::Undecided,
            _ => Outcome::Partial,
        }
    }
}

fn is_generator(token: &Token) -> bool {
    let name = String::from_utf8_lossy(token.text).to_ascii_lowercase();
    let ends = ["recordset", "elements", "elements_text", "_each", "_table"];
    token.is_any(GENERATORS) || (name.starts_with("json") && ends.iter().any(|end| name.ends_with(end)))
}

/// Whether the rows of a statement depend on a bound, which a pattern may take for one job.
fn selects_range(clause: Clause) -> bool {
    let condition = clause.section(&["WHERE"], &["ON", "RETURNING"]);
    let is_value = |token: &Token| matches!(token.class, Class::Literal | Class::Parameter(_));
    let is_bound = |run: &[Token]| run[0].is_any(&["<", ">"]) && run.iter().skip(1).any(is_value);
    let columns = clause.section(&["SELECT"], &["FROM", "WHERE", "ON"]);
    let is_column = |(at, token): (usize, &Token)| {
        let is_type = at > 0 && columns[at - 1].is_any(&[":", "AS"]);
        (token.name().is_some() || token.is("*")) && !is_type && !columns.get(at + 1).is_some_and(|next| next.is("("))
    };
    match clause.0[0].is("INSERT") {
        true if !columns.iter().enumerate().any(is_column) => false,
        true if condition.windows(3).any(is_bound) => true,
        _ => condition.iter().any(|token| token.is("BETWEEN")),
    }
}

/// Whether the `outer` statement can change a row although the `WITH` clause `name` has changed none.
fn is_uncounted(name: &[u8], clause: Clause, outer: &[Token]) -> bool {
    let is_certain = clause.0[0].is("INSERT")
        && clause.change() == WriteChange::Addition
        && !clause.0.iter().any(|token| token.is("SELECT"));
    let is_loose = |pair: &[Token]| {
        let widens = pair[0].is_any(&["LEFT", "RIGHT", "FULL", "UNION", "OR"]);
        pair[0].depth == 0 && (widens || (pair[0].is_any(AGGREGATES) && pair[1].is("(")))
    };
    let needs_rows = |at: usize| {
        let before: Vec<_> = outer[..at]
            .iter()
            .rev()
            .filter(|token| token.depth == 0)
            .take(3)
            .collect();
        let is_test = matches!(before[..], [_, test, not] if test.is_any(&["EXISTS", "IN"]) && !not.is("NOT"));
        outer[at].depth == 0 || is_test
    };
    let reads = |at: &usize| outer[*at].name() == Some(name) && outer[at - 1].is_any(&["FROM", "JOIN", "USING", ","]);
    let mut uses = (1..outer.len()).filter(reads).take(MAX_LISTS);
    !is_certain && (outer.windows(2).any(is_loose) || !uses.any(needs_rows))
}

/// A changing statement with the place of each token in its line.
pub struct Placed<'a> {
    pub tokens: &'a [Token<'a>],
    pub places: &'a [Range<usize>],
    pub line: &'a str,
}

impl Placed<'_> {
    /// Returns `None` if the lists are too many.
    pub fn batches(&self) -> Option<Vec<Batch>> {
        let mut batches = self.uncounted_clauses();
        for (at, run) in self.tokens.windows(3).enumerate() {
            let found = match at + 2 {
                open if run[1].is_any(&["VALUES", "VALUE"]) && !run[0].is("=") => self.values(open),
                _ if !run[2].is("(") => None,
                open if run[1].is("IN") && !run[0].is("NOT") => self.members(open),
                open if run[1].is_any(&["ANY", "unnest"]) => self.arrays(open),
                _ => None,
            };
            match (found, batches.last_mut()) {
                // The columns of `SELECT unnest(a), unnest(b)` advance together.
                (Some(more), Some(last))
                    if run[0].is(",") && run[1].is("unnest") && batch::length(last) == batch::length(&more) =>
                {
                    last.extend(more);
                }
                (found, _) => batches.extend(found.filter(|found| batch::length(found) > 1 || run[1].is("unnest"))),
            }
            if batches.len() > MAX_LISTS {
                return None;
            }
        }
        Some(batches)
    }

    /// One row has such a clause and one lacks it, so a count proves only what a pattern finds without the clause.
    fn uncounted_clauses(&self) -> Vec<Batch> {
        let is_verb = |token: &Token| token.depth == 0 && token.is_any(CHANGES);
        let Some(main) = self.tokens.iter().position(is_verb) else {
            return Vec::new();
        };
        let (before, outer) = self.tokens.split_at(main);
        let clauses = changing_clauses(before).into_iter().take(MAX_LISTS + 1);
        let batch = |(_, clause): (_, Clause)| {
            let first = before.iter().position(|token| std::ptr::eq(token, &clause.0[0]))?;
            let place = self.span(first, first + clause.0.len() - 1);
            Some(vec![vec![place.clone(), place.end..place.end]])
        };
        clauses
            .filter(|(name, clause)| is_uncounted(name, *clause, outer))
            .filter_map(batch)
            .collect()
    }

    fn span(&self, first: usize, last: usize) -> Range<usize> {
        self.places[first].start..self.places[last].end
    }

    /// The parenthesis that closes the one at `open`.
    fn close(&self, open: usize) -> Option<usize> {
        let depth = self.tokens.get(open).filter(|token| token.is("("))?.depth;
        (open + 1..self.tokens.len()).find(|at| self.tokens[*at].depth == depth)
    }

    /// The first and the last token of each part between the parenthesis at `open` and its end.
    fn arguments(&self, open: usize) -> Option<Vec<(usize, usize)>> {
        let close = self.close(open)?;
        let depth = self.tokens[open].depth + 1;
        let mut parts = Vec::new();
        let mut first = open + 1;
        let mut brackets = 0_usize;
        for at in open + 1..=close {
            let token = &self.tokens[at];
            brackets = (brackets + usize::from(token.is("["))).saturating_sub(token.is("]").into());
            if at == close || (token.is(",") && token.depth == depth && brackets == 0) {
                parts.extend((first < at).then_some((first, at - 1)));
                first = at + 1;
            }
        }
        Some(parts)
    }

    fn values(&self, mut first: usize) -> Option<Batch> {
        let mut rows = Vec::new();
        while let Some(close) = self.close(first + usize::from(self.tokens.get(first)?.is("ROW"))) {
            rows.push(self.span(first, close));
            if !self.tokens.get(close + 1).is_some_and(|token| token.is(",")) {
                break;
            }
            first = close + 2;
        }
        Some(vec![rows])
    }

    fn members(&self, open: usize) -> Option<Batch> {
        self.tokens
            .get(open + 1)
            .filter(|token| !token.is_any(&["SELECT", "WITH", "VALUES"]))?;
        let members = self.arguments(open)?.into_iter();
        Some(vec![members.map(|(first, last)| self.span(first, last)).collect()])
    }

    fn arrays(&self, open: usize) -> Option<Batch> {
        let array = |(first, last): (usize, usize)| {
            let is_before = |token: &Token| token.is_any(&["(", "CAST"]);
            let start = self.places[(first..=last).find(|at| !is_before(&self.tokens[*at]))?].start;
            let text = self.line.get(start..)?;
            let (open, quote) = match text.get(..5) {
                Some(word) if word.eq_ignore_ascii_case("ARRAY") => (text.find(['[', '('])?, b'\''),
                _ if text.starts_with("'{") => (1, b'"'),
                _ => return None,
            };
            text[open..].starts_with(['[', '{']).then_some(())?;
            Some(batch::items(self.line, start + open, quote)?.0)
        };
        let lists: Batch = self.arguments(open)?.into_iter().map(array).collect::<Option<_>>()?;
        let length = batch::length(&lists);
        (length > 0 && lists.iter().all(|list| list.len() == length)).then_some(lists)
    }
}
