//! Turns the lines and the pages that match `voted` into events.
use super::ObserverSettings;
use crate::definitions::hosts::Addresses;
use crate::definitions::signal::compile;
use anyhow::Result;
use regex::Regex;
use splitbrain_core::deploy::Observe;
use splitbrain_core::{Epoch, Name, UnsolicitedEvent};

/// Precedes the end of a candidate's id that names no host.
const ID_PREFIX: &str = "id-";

pub(super) struct VoteReader {
    pattern: Regex,
    voter: Name,
    addresses: Addresses,
    /// The vote on the last page, and the number of pages in a row that have shown it.
    shown: (Option<UnsolicitedEvent>, u64),
}

impl VoteReader {
    /// Returns `None` without the key `voted`.
    pub fn new(observe: &Observe, settings: &ObserverSettings) -> Result<Option<VoteReader>> {
        let Some(pattern) = &observe.voted else { return Ok(None) };
        Ok(Some(VoteReader {
            pattern: compile("voted", pattern).map_err(anyhow::Error::msg)?,
            voter: settings.host,
            addresses: settings.addresses.clone(),
            shown: (None, 0),
        }))
    }

    pub fn read(&self, line: &str) -> Option<UnsolicitedEvent> {
        let found = self.pattern.is_match(line).then(|| self.pattern.captures(line))??;
        let epoch = Epoch(found.name("epoch")?.as_str().parse().ok()?);
        let candidate = found
            .name("candidate")
            .map_or(self.voter, |text| self.candidate(text.as_str()));
        Some(UnsolicitedEvent::Voted { candidate, epoch })
    }

    /// Returns a vote when the second page in a row shows it. One page can pair an old vote with a new epoch.
    pub fn read_page(&mut self, page: &str) -> Option<UnsolicitedEvent> {
        let vote = self.read(page);
        let count = if vote == self.shown.0 { self.shown.1 + 1 } else { 1 };
        self.shown = (vote.clone(), count);
        if count == 2 { vote } else { None }
    }

    /// A bare number is not taken for that of a host, because ids can begin at 0.
    fn candidate(&self, text: &str) -> Name {
        let id = || {
            let letters: Vec<_> = text.chars().filter(char::is_ascii_alphanumeric).collect();
            let start = letters.len().saturating_sub(Name::MAX_LEN - ID_PREFIX.len());
            let end: String = letters[start..].iter().collect();
            Name::resembling(&format!("{ID_PREFIX}{end}"), None)
        };
        self.addresses.host_of(text).unwrap_or_else(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader() -> VoteReader {
        VoteReader {
            pattern: Regex::new(r"vote in (?P<epoch>\d+)( for (?P<candidate>\S+))?").unwrap(),
            voter: "c1".parse().unwrap(),
            addresses: Addresses::example(),
            shown: (None, 0),
        }
    }

    #[test]
    fn a_page_must_show_a_vote_twice_in_a_row() {
        let mut reader = reader();
        let pages = ["vote in 4", "vote in 5", "vote in 5", "vote in 5", "none", "none"];
        let reported = pages.map(|page| reader.read_page(page).is_some());
        assert_eq!(reported, [false, false, true, false, false, false]);
    }

    #[test]
    fn a_candidate_is_a_host_an_id_or_the_voter() {
        let read = |line| match reader().read(line)? {
            UnsolicitedEvent::Voted { candidate, epoch } => Some(format!("{candidate} {epoch}")),
            _ => None,
        };
        assert_eq!(read("vote in 4").unwrap(), "c1 4");
        assert_eq!(read("vote in 4 for 10.0.0.3:7000").unwrap(), "c3 4");
        assert_eq!(read("vote in 4 for 2").unwrap(), "id-2 4");
        assert_eq!(read("vote in 4 for 8E9E05C52164694D").unwrap(), "id-05c52164694d 4");
        assert_eq!(read("no vote"), None);
    }
}
