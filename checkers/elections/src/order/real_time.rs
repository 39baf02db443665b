//! The rows for epochs and tokens that must rise from reign to reign in real time.
//!
//! A Raft candidate may learn late that it has won, so an `elected` event does not show when a reign began. Only
//! answered status requests do:
//!
//! - If a host answers "leader", the request was sent before each later reign of this host.
//! - If a host answers "not leader" and later becomes the leader, its reign began after the request was sent.
//!
//! A reign that begins before its process has answered any request is not compared. Writes also show tokens in use.

use super::detector::{Act, Conflict, Order, Rule};
use super::row::{Row, Source};
use super::terms::Terms;
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::is_promised;
use crate::state::State;
use splitbrain_core::belief::Belief;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Reign, SmallMap};
use std::collections::VecDeque;

pub(crate) const EPOCHS: CheckerInfo = CheckerInfo {
    name: Guarantee::EpochsInRealTime.name(),
    about: "a new leader has a higher epoch than all leaders that were known before its reign began",
    applies: |header| is_promised(header, Guarantee::EpochsInRealTime),
    new: || {
        checker(Terms {
            guarantee: Guarantee::EpochsInRealTime,
            noun: "epoch",
            deed: |act| deed(act, "epoch"),
        })
    },
};

pub(crate) const TOKENS: CheckerInfo = CheckerInfo {
    name: Guarantee::TokensInRealTime.name(),
    about: "a new leader has a higher token than all tokens that were in use before its reign began",
    // A lock with decreasing tokens is unsafe, whatever the system promises.
    applies: |header| header.plan.workload == Workload::Lock || is_promised(header, Guarantee::TokensInRealTime),
    new: || {
        checker(Terms {
            guarantee: Guarantee::TokensInRealTime,
            noun: "token",
            deed: |act| deed(act, "token"),
        })
    },
};

/// Number of recent answers and reigns of a host that can bound its next reign. Older ones give weaker bounds.
const RECENT: usize = 8;

fn deed(act: &Act, noun: &str) -> String {
    let verb = if act.since.is_some() {
        "began to lead with"
    } else {
        "used"
    };
    format!("{verb} {noun} {}", act.number)
}

fn checker(terms: Terms) -> Box<dyn Checker> {
    let source = Reigns {
        has_tokens: terms.guarantee == Guarantee::TokensInRealTime,
        processes: SmallMap::default(),
    };
    let row = Row {
        topics: &[Topic::Follower, Topic::Leader, Topic::Write],
        terms,
        harm: "failed to exceed those of earlier reigns",
        missing: Some("no reign is known to have begun after another one"),
        exemption: |_| None,
    };
    row.checker(source, Order::new(Rule::Rises))
}

struct Reigns {
    /// Whether the numbers are tokens, or else epochs.
    has_tokens: bool,
    processes: SmallMap<Name, Answers>,
}

/// What one process has answered.
#[derive(Default)]
struct Answers {
    /// Invocation and completion of the recent requests with the answer "not leader".
    idle: VecDeque<(Position, Position)>,
    /// The reign of the last answer "leader". The first answer of a reign bounds its start best.
    reign: Option<Reign>,
}

impl Answers {
    /// Returns the latest event that certainly came before `reign`, which `belief` claims.
    fn last_before(&self, reign: Reign, belief: &Belief, state: &State) -> Option<Position> {
        let reigns = state.beliefs.reigns().iter().rev();
        let own = reigns.filter(|other| other.host == belief.host).take(RECENT);
        let earlier = own.filter(|other| other.incarnation == belief.incarnation && other.claim.reign < reign);
        let led = earlier.filter_map(|other| other.last_answered_operation.as_ref());
        let idle = self.idle.iter().filter(|(_, end)| Some(*end) < belief.invoked_at);
        led.chain(idle).map(|(invoked, _)| *invoked).max()
    }
}

impl Reigns {
    fn act_of(&mut self, belief: &Belief, state: &State) -> Option<Act> {
        let answers = self.processes.or_default(belief.host);
        let Some(claim) = belief.leadership_claim() else {
            answers.idle.truncate(RECENT - 1);
            answers.idle.push_front((belief.invoked_at?, belief.recorded_at));
            return None;
        };
        let number = if self.has_tokens { claim.token?.0 } else { claim.epoch.0 };
        let act = Act::new(belief.host, number, belief.recorded_at);
        if answers.reign == Some(claim.reign) {
            return Some(act);
        }
        if belief.invoked_at.is_some() {
            answers.reign = Some(claim.reign);
        }
        Some(act.after(answers.last_before(claim.reign, belief, state)))
    }
}

impl Source for Reigns {
    fn read(&mut self, event: &Event, state: &State, order: &mut Order) -> Option<Conflict> {
        if let Some(belief) = &state.belief_from_event {
            return order.add(self.act_of(belief, state)?);
        }
        let (host, token) = match event.body {
            Body::Started { host, .. } => {
                self.processes.remove(&host);
                return None;
            }
            _ if !self.has_tokens => return None,
            Body::Stored { by, token, .. } | Body::Rejected { by, token, .. } => (by, token),
            Body::Write { host, token, .. } | Body::Run { host, token, .. } if event.kind == Kind::Ok => (host, token?),
            _ => return None,
        };
        order.add(Act::new(host, token.0, event.position()))
    }
}
