//! Checks that a host remembers its epoch after a restart (Ongaro's thesis, section 3.8).
//!
//! A restart must not lower the epoch of a host. A restarted leader must not lead again in its old epoch.
//!
//! A third-party server may print a new term to its log before it has synced the term to disk. The checker therefore
//! assumes that such a server has synced only the terms in which it was the leader. Single-server clusters are not
//! checked. A single server needs no votes, so it may lead before its term is on disk. A replacement server starts with
//! an empty disk, so it may report a lower epoch than the old server.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::action::Reconfiguration;
use splitbrain_core::event::Position;
use splitbrain_core::{Epoch, Event, Guarantee, Header, HostRole, Name, SmallMap, Verdict};
use std::collections::BTreeMap;

pub(crate) const REIGNS: CheckerInfo = CheckerInfo {
    name: Guarantee::ReignPerEpoch.name(),
    about: "a restarted host needs a new epoch to lead again",
    applies: |header| applies(header, Guarantee::ReignPerEpoch),
    new: || Box::<ReignPerEpoch>::default(),
};

pub(crate) const EPOCHS: CheckerInfo = CheckerInfo {
    name: Guarantee::DurableEpochs.name(),
    about: "the epoch of a host does not decrease across a restart",
    applies: |header| applies(header, Guarantee::DurableEpochs),
    new: || Box::<DurableEpochs>::default(),
};

fn applies(header: &Header, guarantee: Guarantee) -> bool {
    crate::is_promised(header, guarantee) && header.hosts.len() > 1
}

/// Returns the verdict of a run in which no host restarted, so that the checker could not have failed.
fn without_restart(checker: &str, state: &State) -> Option<Verdict> {
    let mut hosts = state.header.hosts.iter();
    hosts
        .all(|host| state.beliefs.incarnation(host.name) < 2)
        .then(|| Verdict::not_applicable(checker, "no host restarted"))
}

#[derive(Default)]
struct ReignPerEpoch {
    /// For each host and epoch, the last event in which the host said that it was the leader. The `u32` counts the
    /// starts of the host up to that event.
    claims: BTreeMap<(Name, Epoch), (u32, Position)>,
    findings: Findings,
}

impl Checker for ReignPerEpoch {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader]
    }

    fn process_event(&mut self, _: &Event, state: &State) {
        let Some(belief) = &state.belief_from_event else { return };
        let Some(epoch) = belief.leadership_claim().and_then(|claim| claim.epoch.to_option()) else {
            return;
        };
        let host = belief.host;
        let at = belief.recorded_at;
        if let Some((incarnation, before)) = self.claims.insert((host, epoch), (belief.incarnation, at))
            && incarnation != belief.incarnation
        {
            let story = vec![
                format!("{host} led in epoch {epoch} (#{}).", before.index),
                format!("After a restart, {host} led in the same epoch (#{}).", at.index),
            ];
            let title = format!("{host} led in epoch {epoch} before and after a restart");
            self.findings
                .add(fact(Guarantee::ReignPerEpoch, title, story, &[before, at], &[host]));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let summary = match self.findings.anomaly_count() {
            0 => "no restarted host led in its old epoch".to_string(),
            n => format!("a restarted host led in its old epoch {}", count(n, "time", "times")),
        };
        without_restart(REIGNS.name, state).unwrap_or_else(|| self.findings.verdict(REIGNS.name, state, summary))
    }
}

#[derive(Default)]
struct DurableEpochs {
    /// Highest epoch that each host is known to have on disk. Each value also contains the host's start count and the
    /// event that reported the epoch.
    highest: SmallMap<Name, (Epoch, u32, Position)>,
    findings: Findings,
}

impl Checker for DurableEpochs {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Follower, Topic::Leader, Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if let Some((host, Reconfiguration::Replace(_))) = event.completed_reconfiguration() {
            self.highest.remove(&host);
        }
        let Some(belief) = &state.belief_from_event else { return };
        let Some(epoch) = belief.status.epoch else { return };
        let host = belief.host;
        let at = belief.recorded_at;
        let is_server = || {
            state
                .header
                .hosts
                .iter()
                .any(|spec| spec.name == host && spec.role == HostRole::Server)
        };
        match self.highest.get(&host).copied() {
            Some((high, incarnation, before)) if epoch < high && incarnation < belief.incarnation => {
                let story = vec![
                    format!("{host} reported epoch {high} (#{}).", before.index),
                    format!("After a restart, {host} reported epoch {epoch} (#{}).", at.index),
                ];
                let title = format!("the epoch of {host} decreased from {high} to {epoch} across a restart");
                self.findings
                    .add(fact(Guarantee::DurableEpochs, title, story, &[before, at], &[host]));
                self.highest.remove(&host);
            }
            Some((high, ..)) if epoch < high => {}
            _ if belief.leadership_claim().is_none() && is_server() => {}
            _ => drop(self.highest.insert(host, (epoch, belief.incarnation, at))),
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let summary = match self.findings.anomaly_count() {
            0 => "no epoch decreased across a restart".to_string(),
            n => format!("an epoch decreased across {}", count(n, "restart", "restarts")),
        };
        without_restart(EPOCHS.name, state).unwrap_or_else(|| self.findings.verdict(EPOCHS.name, state, summary))
    }
}
