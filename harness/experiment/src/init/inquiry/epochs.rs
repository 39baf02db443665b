//! Finds the epoch in the log lines of members: the number that grows with each election, and that they agree on.
//!
//! The winner can log the number in another line than the signal. This line then becomes the signal, if it marks the
//! same elections. A number counts as agreed if its label names an epoch, or if other members log it with this label.
use super::proof::TOLERANCE;
use super::recording::View;
use super::signal::{Reign, Signal};
use super::wording::phrases::Phrase;
use super::wording::words::{self, rank_election};
use regex::Regex;
use splitbrain_core::deploy::has_group;

/// Fewest elections that show a number without a telling label to be the epoch.
const MIN_ELECTIONS: usize = 3;
/// Most lines around the first election that are tried.
const MAX_LINES: usize = 40;

fn is_near(reign: &Reign, time: splitbrain_core::Nanos) -> bool {
    reign.start <= time + TOLERANCE && time <= reign.start + TOLERANCE
}

/// Returns the epoch of each reign, if `pattern` matches at exactly their starts and its number grows.
fn epochs(pattern: &str, signal: &Signal, reigns: &[Reign], view: View) -> Option<Vec<u64>> {
    let regex = Regex::new(pattern).ok()?;
    let mut other = signal.clone();
    other.observe.elected = Some(pattern.into());
    let own = other.reigns(view);
    let is_same = |(a, b): (&Reign, &Reign)| a.host == b.host && is_near(a, b.start) && a.end == b.end;
    if own.len() != reigns.len() || !own.iter().zip(reigns).all(is_same) {
        return None;
    }
    let epoch = |reign: &Reign| {
        let mut lines = view
            .lines()
            .filter(|(time, host, _)| (*time, *host) == (reign.start, reign.host));
        lines.find_map(|(.., line)| regex.captures(line)?["epoch"].parse().ok())
    };
    let epochs: Vec<u64> = own.iter().map(epoch).collect::<Option<_>>()?;
    epochs.is_sorted_by(|a, b| a < b).then_some(epochs)
}

/// Returns `true` if another member has logged each epoch with `label`.
fn is_agreed(label: &str, epochs: &[u64], reigns: &[Reign], view: View) -> bool {
    let is_shared = |(epoch, reign): (&u64, &Reign)| {
        let text = Regex::new(&format!(r"{}{epoch}\b", regex::escape(label))).expect("the label is escaped");
        let mut others = view
            .lines()
            .filter(|(time, host, _)| *host != reign.host && is_near(reign, *time));
        others.any(|(.., line)| text.is_match(line))
    };
    epochs.len() >= MIN_ELECTIONS && epochs.iter().zip(reigns).all(is_shared)
}

/// Returns the pattern `elected` of `signal` with the group `epoch`, if the recording shows one.
pub(super) fn pattern_with_epoch(signal: &Signal, view: View) -> Option<String> {
    let elected = signal.observe.elected.as_ref();
    let elected = elected.filter(|pattern| !has_group(pattern, "epoch") && !signal.has_keys())?;
    let reigns = signal.reigns(view);
    let first = reigns
        .first()
        .filter(|_| reigns.len() > 1 && signal.library.is_none())?;
    let own = Regex::new(elected).ok()?;
    let near = view
        .lines()
        .filter(|(time, host, _)| *host == first.host && is_near(first, *time));
    let mut lines: Vec<_> = near.map(|(time, _, line)| (time, line)).collect();
    lines.sort_by_key(|(time, line)| (!own.is_match(line), first.start.0.abs_diff(time.0)));
    lines.iter().take(MAX_LINES).find_map(|(_, line)| {
        let stated = Phrase::stated(line, rank_election).map(|phrase| phrase.pattern());
        let text = own.is_match(line).then(|| elected.clone()).or(stated)?;
        Phrase::with_numbers(&text, line)
            .into_iter()
            .find_map(|(label, pattern)| {
                let name = label.trim_end_matches(|c: char| !c.is_alphabetic());
                let epochs = epochs(&pattern, signal, &reigns, view).filter(|_| !words::names_position(name))?;
                let is_of_members = signal.lock.is_none();
                let is_epoch = words::names_epoch(name) || (is_of_members && is_agreed(label, &epochs, &reigns, view));
                // A count that has a 0 can begin at -1, and that election must match too.
                let is_optional = epochs[0] == 0 && pattern.ends_with(r"\d+)");
                is_epoch.then(|| pattern + if is_optional { "?" } else { "" })
            })
    })
}
