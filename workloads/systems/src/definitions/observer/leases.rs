//! Decides whether a host holds a Kubernetes Lease.
//!
//! The holder leads only after the Lease has changed, because an earlier process may have written it.
use super::ObserverSettings;
use super::leadership::Leadership;
use crate::definitions::hosts::host_named_in;
use crate::definitions::signal::{LeaseRecord, Page};
use splitbrain_core::Name;
use splitbrain_core::pod::IDENTITIES_VARIABLE;
use std::collections::BTreeMap;

pub(super) struct LeaseWatch {
    host: Name,
    /// Words that stand for each host in the identity of a holder.
    words: Vec<(String, Name)>,
    /// The Leases on the first page, by key.
    first: Option<BTreeMap<String, LeaseRecord>>,
    last: BTreeMap<String, LeaseRecord>,
}

impl LeaseWatch {
    pub fn new(settings: &ObserverSettings) -> LeaseWatch {
        let own = |words: String| {
            words
                .split_whitespace()
                .map(|word| (word.into(), settings.host))
                .collect::<Vec<_>>()
        };
        LeaseWatch {
            host: settings.host,
            words: std::env::var(IDENTITIES_VARIABLE).map_or_else(|_| settings.addresses.words(), own),
            first: None,
            last: BTreeMap::new(),
        }
    }

    /// Returns whether the host holds the Lease of each entry. Ends a reign if its Lease was acquired again.
    pub fn read(&mut self, entries: &[(String, Page)], leadership: &Leadership) -> Result<Vec<bool>, String> {
        let record = |(key, page): &(String, Page)| {
            let is_absent = page.status == 404 || (page.is_success && page.body.trim().is_empty());
            let record = match key.is_empty() {
                true => LeaseRecord::parse(&page.body).or_else(|| is_absent.then(LeaseRecord::default)),
                false => LeaseRecord::of_item(&page.body),
            };
            Ok((key.clone(), record.ok_or_else(|| page.summary())?))
        };
        let records: BTreeMap<_, _> = entries.iter().map(record).collect::<Result<_, String>>()?;
        let first = self.first.get_or_insert_with(|| records.clone());
        let is_held = |(key, _): &(String, Page)| {
            let record = &records[key];
            let last = self.last.get(key);
            let is_held =
                first.get(key) != Some(record) && host_named_in(&record.holder, &self.words) == Some(self.host);
            if is_held && last.is_some_and(|last| (&record.holder, &record.acquired) != (&last.holder, &last.acquired))
            {
                leadership.follow_key(key, "the Lease was acquired again");
            }
            is_held
        };
        let held = entries.iter().map(is_held).collect();
        self.last = records;
        Ok(held)
    }

    /// Describes the first Lease of the last page.
    pub fn describe(&self) -> String {
        match self.last.values().next().map_or("", |record| &record.holder) {
            "" => "the Lease does not exist or has no holder".to_string(),
            holder => format!("the holder of the Lease is {holder}"),
        }
    }
}
