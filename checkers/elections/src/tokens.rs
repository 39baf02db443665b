//! Checks that each fencing token belongs to one process.
//!
//! Violations: two hosts have the same token, or a host has the same token before and after a restart. One process may
//! lead several times with the same token. For example, Curator's `LeaderLatch` steps down when it loses its
//! connection, and leads again with the same znode after it has reconnected.
//!
//! A correct system derives each token from a value that only one leader can have, such as a term. A host may write
//! only with a token that was issued to it. It may still use that token after losing its leadership. The checker
//! ignores [`Token::NONE`].
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Guarantee, HostRole, Name, Reign, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::TokenPerReign.name(),
    about: "a fencing token belongs to one incarnation of one host",
    applies: |header| {
        let storage = header.hosts.iter().any(|host| host.role == HostRole::Storage);
        storage || crate::is_promised(header, Guarantee::TokenPerReign)
    },
    new: || Box::<TokenPerReign>::default(),
};

/// Identifies one period of leadership of a host. The first number counts the starts of the host, and the second counts
/// its election wins. `None` if the period is unknown.
type HostReign = Option<(u32, Reign)>;

struct Owner {
    host: Name,
    reign: HostReign,
    at: Position,
}

#[derive(Default)]
struct TokenPerReign {
    owners: BTreeMap<Token, Owner>,
    reported: BTreeSet<(Token, Name)>,
    findings: Findings,
}

impl TokenPerReign {
    fn used(&mut self, token: Token, host: Name, reign: HostReign, at: Position) {
        if token == Token::NONE {
            return;
        }
        let owner = self.owners.entry(token).or_insert(Owner { host, reign, at });
        let same = match (owner.reign, reign) {
            (Some((a, _)), Some((b, _))) => owner.host == host && a == b,
            _ => owner.host == host,
        };
        if same {
            if owner.reign.is_none() && reign.is_some() {
                *owner = Owner { host, reign, at };
            }
            return;
        }
        if !self.reported.insert((token, host)) {
            return;
        }
        let use_of = |host: Name, reign: HostReign, at: Position| match reign {
            Some((incarnation, reign)) => format!(
                "{host} had token {token} in reign {reign} of its process incarnation {incarnation} (#{event}).",
                event = at.index
            ),
            None => format!("{host} wrote with token {token} (#{event}).", event = at.index),
        };
        let story = vec![use_of(owner.host, owner.reign, owner.at), use_of(host, reign, at)];
        let title = match owner.host == host {
            true => format!("{host} had token {token} before and after a restart"),
            false => format!("{other} and {host} both had token {token}", other = owner.host),
        };
        let evidence = [owner.at, at];
        let hosts = [owner.host, host];
        let found = fact(Guarantee::TokenPerReign, title, story, &evidence, &hosts);
        self.findings.add(found);
    }
}

impl Checker for TokenPerReign {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader, Topic::Write]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if let Some(belief) = &state.belief_from_event {
            if let Some(claim) = belief.leadership_claim()
                && let Some(token) = claim.token
            {
                let reign = Some((belief.incarnation, claim.reign));
                self.used(token, belief.host, reign, belief.recorded_at);
            }
        } else if let Body::Stored { token, by, .. } | Body::Rejected { token, by, .. } = event.body {
            self.used(token, by, None, event.position());
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.owners.is_empty() {
            let is_own_program = state.header.plan.system == splitbrain_core::deploy::SYSTEM_NAME;
            let why = match state.promise_for(Guarantee::TokenPerReign) {
                None if !state.beliefs.reigns().is_empty() => {
                    return Verdict::not_applicable(CHECKER.name, "the election has no tokens");
                }
                Some(_) if is_own_program && !state.beliefs.reigns().is_empty() => {
                    "no token was recorded; if the election has none, set tokens = false in [deploy]"
                }
                _ => "no token was recorded",
            };
            return state.no_evidence_verdict(CHECKER.name, Guarantee::TokenPerReign, why);
        }
        let tokens = count(self.owners.len() as u64, "token", "tokens");
        let summary = match self.findings.anomaly_count() {
            0 => format!("each of {tokens} belonged to one process"),
            n => format!(
                "{reigns} had the token of another process ({tokens} in total)",
                reigns = count(n, "reign", "reigns")
            ),
        };
        self.findings.verdict(CHECKER.name, state, summary)
    }
}
