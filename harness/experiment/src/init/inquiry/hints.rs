//! What the user has said about a program, in flags or in a draft.
use super::recording::View;
use super::signal::Signal;
use super::wording::words::Rank;
use regex::{Regex, escape};
use splitbrain_core::deploy::Observe;
use splitbrain_core::turns::WorkShape;
use splitbrain_systems::definitions::signal::{compile, line_shape};
use std::collections::BTreeMap;
use std::sync::LazyLock;

static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\b(N|\d+)\b").expect("the pattern is valid"));
const NEAREST: usize = 3;

/// Pieces of lines or requests, as plain text. A number or `N` stands for any value.
#[derive(Clone, Debug, Default)]
pub struct Hints {
    /// A line or a request that only a leader may send.
    pub work: Option<String>,
    /// A line or a request that may occur only once for each value.
    pub job: Option<String>,
    /// The line of a new leader.
    pub elected: Option<String>,
    /// The line of a leader that steps down.
    pub deposed: Option<String>,
}

/// The hints, and the table `observe` of the draft.
#[derive(Clone, Debug, Default)]
pub struct Told {
    pub hints: Hints,
    pub draft: Observe,
    pub shape: Option<WorkShape>,
}

/// Returns the pattern of a hint. With `captures`, its `N` or else its first number is the group `key`.
pub(super) fn pattern(hint: &str, captures: bool) -> String {
    let hint = hint.trim();
    let mut pattern = "(?i)".to_string();
    let mut end = 0;
    let key = PLACEHOLDER
        .find_iter(hint)
        .min_by_key(|placeholder| placeholder.as_str() != "N");
    for value in PLACEHOLDER.find_iter(hint) {
        let form = if value.as_str() == "N" { r"[\w.:@-]+" } else { r"\d+" };
        pattern += &escape(&hint[end..value.start()]);
        pattern += &match captures && Some(value) == key {
            true => format!("(?P<key>{form})"),
            false => form.into(),
        };
        end = value.end();
    }
    pattern + &escape(&hint[end..])
}

/// Returns the pattern of a hint about a line. It ignores the case only if it must: `LEADER` is not `no leader`.
fn line_pattern(hint: &str, captures: bool, view: View) -> String {
    let loose = pattern(hint, captures);
    let exact = Regex::new(&loose["(?i)".len()..]).ok();
    let exact = exact.filter(|exact| view.lines().any(|(.., line)| exact.is_match(line)));
    exact.map_or(loose, |exact| exact.as_str().into())
}

impl Told {
    fn flags(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let Hints {
            work,
            job,
            elected,
            deposed,
        } = &self.hints;
        let all = [("work", work), ("job", job), ("elected", elected), ("deposed", deposed)];
        all.into_iter().filter_map(|(flag, hint)| Some((flag, hint.as_ref()?)))
    }

    /// Returns an error for an invalid pattern, and for a hint that says nothing or competes with the draft.
    pub fn check(&self) -> Result<(), String> {
        let Observe {
            elected,
            deposed,
            work,
            job,
            ..
        } = &self.draft;
        let lines = [("elected", elected), ("deposed", deposed), ("work", work), ("job", job)];
        let lines = lines
            .into_iter()
            .filter_map(|(key, pattern)| Some((key, pattern.as_ref()?)));
        for (key, pattern) in lines.chain(self.draft.write_patterns().iter().map(|pattern| ("writes", pattern))) {
            compile(key, pattern)?;
        }
        for (flag, hint) in self.flags() {
            let is_drafted = match flag {
                "elected" => self.draft.elected.is_some() || self.draft.is_sampled(),
                "deposed" => self.draft.deposed.is_some() || self.draft.is_sampled(),
                _ => self.drafts_work(),
            };
            if !PLACEHOLDER.replace_all(hint, "").contains(char::is_alphabetic) {
                return Err(format!(
                    "--{flag} has no word: give a piece of a line or a request, as plain text"
                ));
            } else if is_drafted {
                return Err(format!(
                    "the table observe of the plan says what --{flag} says: remove one of the two"
                ));
            }
        }
        Ok(())
    }

    pub fn drafts_work(&self) -> bool {
        self.draft.work.is_some() || self.draft.job.is_some() || self.draft.writes.is_some()
    }

    pub(super) fn names_election(&self) -> bool {
        self.hints.elected.is_some() || self.draft.elected.is_some()
    }

    pub(super) fn deposed(&self, has_keys: bool, view: View) -> Option<String> {
        let hinted = self
            .hints
            .deposed
            .as_ref()
            .map(|hint| line_pattern(hint, has_keys, view));
        hinted.or(self.draft.deposed.clone())
    }

    /// Returns the signal of the election that the user has named, once a replica has shown it.
    pub(super) fn election(&self, view: View) -> Option<Signal> {
        let signal = |has_keys| {
            let hinted = self
                .hints
                .elected
                .as_ref()
                .map(|hint| line_pattern(hint, has_keys, view));
            let elected = hinted.or(self.draft.elected.clone())?;
            Some(Signal::of_lines(elected, self.deposed(has_keys, view), Rank::Stated))
        };
        // The value is a key only if the server has several locks. Otherwise, it can be the term of a second leader.
        let end = view.fault_free_until().min(view.now());
        let has_locks = view.recording.grants.lasting_keys(view.hosts, end).len() > 1;
        let has_keys = |signal: &Signal| {
            let reigns = signal.reigns(view);
            has_locks
                && reigns
                    .iter()
                    .any(|reign| reign.start < end && reign.key != reigns[0].key)
        };
        signal(true)
            .filter(has_keys)
            .or_else(|| signal(false))
            .filter(|signal| !signal.reigns(view).is_empty())
    }

    /// Returns the flag of each hint that matches nothing, and lines that say so and show the nearest texts.
    pub(super) fn misses(&self, view: View) -> Vec<(&'static str, Vec<String>)> {
        let miss = |(flag, hint): (&'static str, &String)| {
            let is_work = matches!(flag, "work" | "job");
            let requests = view
                .recording
                .requests
                .iter()
                .filter(|request| is_work && view.hosts.contains(&request.1));
            let texts: Vec<_> = view
                .lines()
                .map(|line| line.2)
                .chain(requests.map(|request| request.2.line.as_str()))
                .collect();
            if Regex::new(&pattern(hint, false)).is_ok_and(|own| texts.iter().any(|text| own.is_match(text))) {
                return None;
            }
            let mut shapes: Vec<_> = texts
                .into_iter()
                .map(|text| (line_shape(text), text))
                .collect::<BTreeMap<_, _>>()
                .into_iter()
                .collect();
            let wanted = line_shape(hint);
            shapes.sort_by_cached_key(|(shape, _)| {
                let distance = |word| {
                    shape
                        .split(' ')
                        .map(|shape_word| strsim::osa_distance(word, shape_word))
                        .min()
                };
                (wanted.split(' ').filter_map(distance).sum::<usize>(), shape.len())
            });
            let what = if is_work { "line and no request" } else { "line" };
            let more = if shapes.is_empty() { "" } else { " The nearest ones:" };
            let mut lines = vec![format!("--{flag} '{hint}' matches no {what}.{more}")];
            lines.extend(shapes.iter().take(NEAREST).map(|(_, text)| format!("  {text:.200}")));
            Some((flag, lines))
        };
        self.flags().filter_map(miss).collect()
    }
}
