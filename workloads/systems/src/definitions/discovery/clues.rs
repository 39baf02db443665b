//! Finds the clues in a survey, confirms them, and turns them into the table `observe`.
use super::known::{self, KnownLines};
use super::phrases::Phrase;
use super::survey::Survey;
use super::words::{self, Rank};
use splitbrain_core::deploy::{Observe, Scalar, Selector, Sighting};
use splitbrain_core::{Name, Nanos};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

/// A line that a leader has logged this often can be its work.
const REPETITIONS: usize = 3;

/// A log line or a field that exactly one replica has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clue {
    /// Replica that has shown the clue.
    pub host: Name,
    /// Time since which it has shown the clue.
    pub since: Nanos,
    /// How much the words suggest that the clue is the signal.
    pub rank: Rank,
    /// Library whose signal the clue is.
    pub library: Option<&'static str>,
    /// Whether the clue is a line that the replica has logged repeatedly, and that can be its work.
    pub is_work: bool,
    form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Line {
        phrase: Phrase,
        example: String,
        known: Option<&'static KnownLines>,
    },
    Field {
        url: String,
        place: Selector,
        value: String,
    },
}

/// A clue that has moved to another replica after the kill.
#[derive(Clone, Debug)]
pub struct Confirmed {
    /// The clue on the killed replica.
    pub clue: Clue,
    /// Replica that shows the clue now.
    pub successor: Name,
    /// Time since which the successor shows the clue.
    pub since: Nanos,
    /// Keys that select the clue, with the epoch if there is one.
    pub observe: Observe,
}

/// Returns what exactly one replica has shown before the fault, the best clue first. A field is better than a line
/// of the same rank, because it also shows the step-down.
pub fn clues(survey: &Survey) -> Vec<Clue> {
    let mut found = Vec::new();
    for host in survey.hosts() {
        let mut shapes = BTreeSet::new();
        for (since, sighting) in survey.of(host, survey.before_fault()) {
            let clue = match sighting {
                Sighting::Line(line) if shapes.insert(crate::definitions::signal::line_shape(line)) => {
                    line_clue(survey, host, *since, line)
                }
                Sighting::Field { url, place, value } => field_clue(survey, host, *since, (url, place), value),
                Sighting::Line(_) => None,
            };
            found.extend(clue);
        }
    }
    found.sort_by_key(|clue| Reverse((clue.rank, matches!(clue.form, Form::Field { .. }))));
    let mut tables = Vec::new();
    found.retain(|clue| {
        let is_new = !tables.contains(&clue.observe());
        tables.push(clue.observe());
        is_new
    });
    found
}

fn line_clue(survey: &Survey, host: Name, since: Nanos, line: &str) -> Option<Clue> {
    let has = |host, phrase: &Phrase, times: usize| {
        let lines = survey.lines(host, survey.before_fault());
        lines.filter(|(_, line)| phrase.matches(line)).nth(times - 1).is_some()
    };
    let is_unique = |phrase: &Phrase| survey.hosts().all(|other| other == host || !has(other, phrase, 1));
    let choices = Phrase::choices(line, words::rank_election);
    let (rank, phrase) = choices.into_iter().find(|(_, phrase)| is_unique(phrase))?;
    let known = known::lines(line);
    Some(Clue {
        host,
        since,
        rank: known.map_or(rank, |_| Rank::Known),
        library: known.map(|known| known.library),
        is_work: has(host, &phrase, REPETITIONS)
            && !words::is_claim(&phrase.pattern())
            && !words::is_error_report(line),
        form: Form::Line {
            phrase,
            example: line.to_string(),
            known,
        },
    })
}

/// The other replicas must agree with each other, so that names and counters are no clues.
fn field_clue(survey: &Survey, host: Name, since: Nanos, field: (&str, &Selector), value: &str) -> Option<Clue> {
    let (url, place) = field;
    let end = survey.before_fault().end;
    let value_of = |host| survey.value(host, field, end).map_or("", |(_, value)| value);
    let others = BTreeSet::from_iter(survey.hosts().filter(|other| *other != host).map(value_of));
    if value.is_empty() || survey.value(host, field, end) != Some((since, value)) {
        return None;
    }
    let path = url.rsplit('/').next().unwrap_or_default();
    let name = place.pointer.as_deref().or(place.metric.as_deref()).unwrap_or(path);
    let library = known::library_of_field(place).filter(|_| value == "1");
    (others.len() == 1 && !others.contains(value)).then(|| Clue {
        host,
        since,
        rank: library.map_or(words::rank_field(name, value), |_| Rank::Known),
        library,
        is_work: false,
        form: Form::Field {
            url: url.to_string(),
            place: place.clone(),
            value: value.to_string(),
        },
    })
}

/// Returns the clues of the killed replica that exactly one other replica has shown since, the best clue first.
pub fn confirmed_clues(survey: &Survey) -> Vec<Confirmed> {
    let Some((start, killed)) = survey.fault else {
        return Vec::new();
    };
    let after = start..survey.healed.unwrap_or(Nanos::MAX);
    let confirm = |clue: Clue| {
        let others = survey.hosts().filter(|host| *host != killed);
        let shown = others.filter_map(|host| Some((host, clue.shown_since(survey, host, after.clone())?)));
        let [(successor, since)] = Vec::from_iter(shown)[..] else {
            return None;
        };
        Some(Confirmed {
            observe: clue.with_epoch(survey, successor, after.clone()),
            clue,
            successor,
            since,
        })
    };
    let of_killed = clues(survey).into_iter().filter(|clue| clue.host == killed);
    of_killed.filter_map(confirm).collect()
}

impl Clue {
    /// Returns the keys that select this clue as the signal.
    pub fn observe(&self) -> Observe {
        let mut observe = Observe::default();
        match &self.form {
            Form::Line { known: Some(known), .. } => observe = known.observe(),
            Form::Line { phrase, .. } if self.is_work => observe.work = Some(phrase.pattern()),
            Form::Line { phrase, .. } => observe.elected = Some(phrase.pattern()),
            Form::Field { url, place, value } => {
                (observe.url, observe.leader) = (Some(url.clone()), Some(condition(place, value)));
            }
        }
        observe
    }

    /// Returns `true` if the clue reports an error, and states no election.
    pub fn is_error(&self) -> bool {
        self.rank < Rank::Stated && matches!(&self.form, Form::Line { example, .. } if words::is_error_report(example))
    }

    /// Returns the page, the place and the value of a field.
    pub fn field(&self) -> Option<(&str, &Selector, &str)> {
        match &self.form {
            Form::Field { url, place, value } => Some((url, place, value)),
            Form::Line { .. } => None,
        }
    }

    fn shown_since(&self, survey: &Survey, host: Name, during: Range<Nanos>) -> Option<Nanos> {
        let shown = match &self.form {
            Form::Line { phrase, .. } => survey.lines(host, during).find(|(_, line)| phrase.matches(line)),
            Form::Field { url, place, value } => {
                (survey.value(host, (url, place), during.end)).filter(|(_, shown)| shown == value)
            }
        };
        shown.map(|(time, _)| time)
    }

    fn with_epoch(&self, survey: &Survey, successor: Name, after: Range<Nanos>) -> Observe {
        let mut observe = self.observe();
        match &self.form {
            Form::Line { known: Some(_), .. } => {}
            Form::Line { .. } if self.is_work => {}
            Form::Line { phrase, example, .. } => {
                let new = survey.lines(successor, after).find(|(_, line)| phrase.matches(line));
                let pattern = new.and_then(|(_, new)| phrase.pattern_with_epoch(example, new));
                observe.elected = pattern.or(observe.elected);
            }
            Form::Field { url: page, .. } => {
                let number =
                    |host, place: &Selector, end| survey.value(host, (page, place), end)?.1.parse::<u64>().ok();
                let has_risen = |place: &&Selector| {
                    let name = place.pointer.as_ref().or(place.metric.as_ref());
                    name.is_some_and(|name| words::names_epoch(name))
                        && number(self.host, place, after.start)
                            .is_some_and(|old| old > 0 && number(successor, place, after.end) > Some(old))
                };
                let mut places = survey.of(successor, after.clone()).filter_map(|(_, seen)| match seen {
                    Sighting::Field { url, place, .. } if url == page => Some(place),
                    _ => None,
                });
                observe.epoch = places.find(has_risen).cloned();
            }
        }
        observe
    }
}

/// Returns the condition that holds if the field at `place` has this value.
fn condition(place: &Selector, value: &str) -> Selector {
    let mut condition = place.clone();
    match (value, value.parse::<i64>()) {
        _ if place.status.is_some() => condition.status = value.parse().ok(),
        ("true", _) if place.pointer.is_some() => {}
        ("1", _) if place.metric.is_some() => {}
        (_, Ok(number)) => condition.equals = Some(Scalar::Number(number)),
        _ => condition.equals = Some(Scalar::Text(value.to_string())),
    }
    condition
}
