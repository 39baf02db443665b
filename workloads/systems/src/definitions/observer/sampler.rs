//! Turns periodic samples of a status page into events.
//!
//! A sample shows the role at one moment between its request and its response. Two rules keep the reigns sound:
//!
//! - A new epoch counts only if two consecutive samples show it. A page that is not built atomically can pair the old
//!   role with the new epoch.
//! - A reign without an epoch ends if the page stays unreadable, because the replica may have lost and regained the
//!   leadership unseen.
//!
//! A page without keys counts as the entry of the one key `""`.
use super::ObserverSettings;
use super::leadership::{Leadership, shortened};
use super::leases::LeaseWatch;
use super::source::Source;
use super::votes::VoteReader;
use crate::definitions::signal::lease::LeaseSet;
use crate::definitions::signal::{Following, Page, PageRule, entries};
use anyhow::Result;
use splitbrain_core::Epoch;
use splitbrain_core::deploy::{KeySelector, Observe, SignalKey};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The keys that a replica leads, each with its epoch.
type Led = BTreeMap<String, Epoch>;

/// Longest time without a readable page that a reign survives. It exceeds one timeout, which a pause can cause.
const MAX_BLIND_TIME: Duration = Duration::from_millis(1500);
/// Longest time that one failed sample adds to the time without a readable page.
const MAX_FAILURE_TIME: Duration = Duration::from_secs(1);
/// Maximum number of `pattern` events about pages that show no leader.
const MAX_DESCRIPTIONS: usize = 20;

pub(super) struct Sampler {
    source: Source,
    pub interval: Duration,
    rule: PageRule,
    /// Whether the plan has the condition `leader`. Otherwise, a replica leads each key that its page lists.
    has_condition: bool,
    key: Option<KeySelector>,
    lease: Option<LeaseWatch>,
    lease_set: Option<LeaseSet>,
    blind_time: Duration,
    /// Descriptions of the pages that showed no leader. `None` after the first page of a leader.
    descriptions: Option<Vec<String>>,
    has_followed: bool,
    /// What the last page knows, or `None` if it was unsettled.
    following: Option<Following>,
    votes: Option<VoteReader>,
}

impl Sampler {
    /// Returns `None` if the signal is in log lines.
    pub fn new(observe: &Observe, settings: &ObserverSettings) -> Result<Option<Sampler>> {
        if !observe.is_sampled() {
            return Ok(None);
        }
        let source = Source::new(observe, settings)?.unwrap_or(Source::Addresses);
        let observe = &mut observe.clone();
        if let Some(address) = observe.address {
            let pattern = format!("(^| ){}( |$)", regex::escape(&address.to_string()));
            observe.leader.get_or_insert_default().matches = Some(pattern);
        }
        let rule = PageRule::new(observe, |text| settings.addresses.expand(text, settings.host));
        Ok(Some(Sampler {
            interval: observe.interval.map_or(source.default_interval(), Duration::from),
            source,
            rule: rule.map_err(anyhow::Error::msg)?,
            has_condition: observe.leader.is_some(),
            key: observe.key.clone(),
            lease: observe.lease.as_ref().map(|_| LeaseWatch::new(settings)),
            lease_set: observe
                .lease
                .as_deref()
                .map(LeaseSet::parse)
                .transpose()
                .map_err(anyhow::Error::msg)?
                .flatten(),
            blind_time: Duration::ZERO,
            descriptions: Some(Vec::new()),
            has_followed: false,
            following: None,
            votes: VoteReader::new(observe, settings)?,
        }))
    }

    /// Requests the page, and updates `leadership`. Returns an error if the page shows no role.
    pub async fn sample(&mut self, leadership: &Leadership) -> Result<(), String> {
        let started = Instant::now();
        let result = self.confirmed_reading(leadership).await;
        match &result {
            Ok(led) => {
                leadership.follow_keys(|key, _| !led.contains_key(key), "the status shows no leader");
                led.iter().for_each(|(key, epoch)| leadership.lead_key(key, *epoch));
                leadership.following.replace(self.following.take());
            }
            Err(error) => {
                self.describe(error.clone(), 1, leadership);
                self.blind_time += started.elapsed().max(self.interval).min(MAX_FAILURE_TIME);
                if self.blind_time > MAX_BLIND_TIME {
                    leadership.follow_keys(
                        |_, epoch| epoch.is_none(),
                        &format!("the status is unreadable: {error}"),
                    );
                }
            }
        }
        result.map(|_| self.blind_time = Duration::ZERO)
    }

    async fn confirmed_reading(&mut self, leadership: &Leadership) -> Result<Led, String> {
        let first = self.reading(leadership).await?;
        let is_known = |(key, epoch): (&String, &Epoch)| epoch.is_none() || leadership.epoch_of(key) == Some(*epoch);
        if first.iter().all(is_known) {
            return Ok(first);
        }
        let mut second = self.reading(leadership).await?;
        second.retain(|key, epoch| first.contains_key(key) || epoch.is_none());
        match second
            .iter()
            .all(|(key, epoch)| first.get(key).is_none_or(|first| first == epoch))
        {
            true => Ok(second),
            false => Err("the epoch changed between two requests".into()),
        }
    }

    fn entries(&self, page: &Page) -> Result<Vec<(String, Page)>, String> {
        match (&self.key, &self.lease_set) {
            (Some(key), _) => entries::entries(key, page),
            (_, Some(leases)) => leases.entries(page),
            _ => Ok(vec![(String::new(), page.clone())]),
        }
    }

    async fn reading(&mut self, leadership: &Leadership) -> Result<Led, String> {
        let page = self.source.fetch().await?;
        if let Some(vote) = self.votes.as_mut().and_then(|votes| votes.read_page(&page.body)) {
            leadership.report(vote);
        }
        let entries = self.entries(&page)?;
        let held = self.lease.as_mut().map(|lease| lease.read(&entries, leadership));
        let held = held.transpose()?;
        self.following = (!self.rule.is_unsettled(&page)).then(|| self.rule.following(&page));
        let mut led = Led::new();
        for (n, (key, entry)) in entries.iter().enumerate() {
            let leads = match &held {
                Some(held) => held[n],
                None => !self.has_condition || self.rule.read(entry)?.leads,
            };
            if leads {
                led.insert(shortened(key), self.rule.epoch(entry)?);
            }
        }
        let follows = led.is_empty() || led.len() < entries.len() || leadership.leads_other_than(&led);
        let is_first_follower = follows && !self.has_followed;
        if self.descriptions.is_some() || is_first_follower {
            let description = match (&self.lease, entries.first()) {
                (Some(lease), _) => lease.describe(),
                (None, Some((_, entry))) => self.rule.describe(entry),
                (None, None) => format!("no key on the page with {}", page.summary()),
            };
            if !led.is_empty() && self.descriptions.take().is_some() {
                leadership.report_pattern(SignalKey::Leader, &description, None);
            }
            if is_first_follower {
                self.has_followed = true;
                leadership.report_pattern(SignalKey::Deposed, &description, None);
            }
            self.describe(description, 50, leadership);
        }
        Ok(led)
    }

    /// Reports a new description of a page without a leader, as long as no page has shown a leader.
    fn describe(&mut self, description: String, similarity: u8, leadership: &Leadership) {
        if let Some(known) = &mut self.descriptions
            && known.len() < MAX_DESCRIPTIONS
            && !known.contains(&description)
        {
            leadership.report_pattern(SignalKey::Leader, &description, Some(similarity));
            known.push(description);
        }
    }
}
