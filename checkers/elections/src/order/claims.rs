//! The rows for the epochs and the tokens that hosts report.

use super::detector::{Act, Conflict, Order, Owner, Rule};
use super::row::Row;
use super::terms::Terms;
use crate::checker::{CheckerInfo, Topic};
use crate::is_promised;
use crate::state::State;
use splitbrain_core::action::Reconfiguration;
use splitbrain_core::belief::Belief;
use splitbrain_core::{Body, Event, Guarantee, Header, HostRole, Token, deploy};

/// Election Safety (Ongaro's thesis, section 3.4). The time of a claim does not matter, so an old leader may still
/// claim an older epoch.
pub(crate) const LEADER_PER_EPOCH: CheckerInfo = CheckerInfo {
    name: Guarantee::LeaderPerEpoch.name(),
    about: "two hosts never lead in the same epoch",
    applies: has_observed_hosts,
    new: || {
        let row = Row {
            topics: &[Topic::Leader],
            terms: leading(Guarantee::LeaderPerEpoch),
            harm: "had two leaders",
            missing: Some("no host claimed to lead in an epoch"),
            exemption: |state| without_epochs(state, Guarantee::LeaderPerEpoch),
        };
        let source = |_: &Event, state: &State, order: &mut Order| order.add(led_epoch(state)?.owned_by(Owner::Host));
        row.checker(source, Order::new(Rule::Unique))
    },
};

/// Ongaro's thesis, section 3.8. A single server needs no votes, so it may lead before its term is on disk.
pub(crate) const REIGN_PER_EPOCH: CheckerInfo = CheckerInfo {
    name: Guarantee::ReignPerEpoch.name(),
    about: "a restarted host needs a new epoch to lead again",
    applies: |header| is_promised(header, Guarantee::ReignPerEpoch) && header.hosts.len() > 1,
    new: || {
        let row = Row {
            topics: &[Topic::Leader],
            terms: leading(Guarantee::ReignPerEpoch),
            harm: "had the same leader again after a restart",
            missing: None,
            exemption: without_restart,
        };
        let source = |_: &Event, state: &State, order: &mut Order| order.add(led_epoch(state)?);
        row.checker(source, Order::per_host(Rule::Unique))
    },
};

pub(crate) const EPOCHS_PER_OBSERVER: CheckerInfo = CheckerInfo {
    name: Guarantee::EpochsPerObserver.name(),
    about: "the epochs that one incarnation of a process reports never decrease",
    applies: has_observed_hosts,
    new: || {
        let row = Row {
            topics: &[Topic::Follower, Topic::Leader],
            terms: reporting(Guarantee::EpochsPerObserver),
            harm: "decreased in the answers of a process",
            missing: Some("no answer contained an epoch"),
            exemption: |state| without_epochs(state, Guarantee::EpochsPerObserver),
        };
        row.checker(epochs_of_process, Order::per_host(Rule::NeverFalls))
    },
};

pub(crate) const DURABLE_EPOCHS: CheckerInfo = CheckerInfo {
    name: Guarantee::DurableEpochs.name(),
    about: "the epoch of a host does not decrease across a restart",
    applies: |header| is_promised(header, Guarantee::DurableEpochs) && header.hosts.len() > 1,
    new: || {
        let row = Row {
            topics: &[Topic::Follower, Topic::Leader, Topic::Fault],
            terms: reporting(Guarantee::DurableEpochs),
            harm: "decreased across a restart",
            missing: None,
            exemption: without_restart,
        };
        row.checker(epochs_on_disk, Order::per_host(Rule::NeverFalls))
    },
};

/// One process may lead several times with one token. Curator's `LeaderLatch` does so after it has reconnected.
pub(crate) const TOKEN_PER_REIGN: CheckerInfo = CheckerInfo {
    name: Guarantee::TokenPerReign.name(),
    about: "a fencing token belongs to one incarnation of one host",
    applies: |header| {
        header.hosts.iter().any(|host| host.role == HostRole::Storage) || is_promised(header, Guarantee::TokenPerReign)
    },
    new: || {
        let row = Row {
            topics: &[Topic::Leader, Topic::Write],
            terms: Terms {
                guarantee: Guarantee::TokenPerReign,
                noun: "token",
                deed: |act| format!("had token {}", act.number),
            },
            harm: "belonged to two processes",
            missing: Some("no token was recorded; if your program has none, set tokens = false in [deploy]"),
            exemption: without_tokens,
        };
        row.checker(tokens, Order::new(Rule::Unique))
    },
};

fn has_observed_hosts(header: &Header) -> bool {
    header.hosts.iter().any(|host| host.accepts_operations)
}

fn leading(guarantee: Guarantee) -> Terms {
    Terms {
        guarantee,
        noun: "epoch",
        deed: |act| format!("led in epoch {}", act.number),
    }
}

fn reporting(guarantee: Guarantee) -> Terms {
    Terms {
        guarantee,
        noun: "epoch",
        deed: |act| format!("reported epoch {}", act.number),
    }
}

fn act_of(belief: &Belief, number: u64) -> Act {
    Act::new(belief.host, number, belief.recorded_at).owned_by(Owner::Process(belief.incarnation))
}

fn led_epoch(state: &State) -> Option<Act> {
    let belief = state.belief_from_event.as_ref()?;
    Some(act_of(belief, belief.leadership_claim()?.epoch.to_option()?.0))
}

/// An answer begins at its request. An `elected` event may arrive late, so nothing precedes it.
fn epochs_of_process(event: &Event, state: &State, order: &mut Order) -> Option<Conflict> {
    if let Body::Started { host, .. } = event.body {
        order.forget(host);
    }
    let belief = state.belief_from_event.as_ref()?;
    order.add(act_of(belief, belief.status.epoch?.0).after(belief.invoked_at))
}

/// The scale is the incarnation. A replacement server starts with an empty disk. A third-party server may log a term
/// before it has synced it, so only the terms in which it led count as synced.
fn epochs_on_disk(event: &Event, state: &State, order: &mut Order) -> Option<Conflict> {
    if let Some((host, Reconfiguration::Replace(_))) = event.completed_reconfiguration() {
        order.forget(host);
    }
    let belief = state.belief_from_event.as_ref()?;
    let incarnation = belief.incarnation.into();
    let act = act_of(belief, belief.status.epoch?.0).between(incarnation, incarnation);
    let mut hosts = state.header.hosts.iter();
    let is_foreign = hosts.any(|host| host.role == HostRole::Server && host.name == act.host);
    if belief.leadership_claim().is_none() && (is_foreign || state.header.plan.deploy.quorum.is_some()) {
        order.compare(act)
    } else {
        order.add(act)
    }
}

/// A write can reach the storage after a restart of its host, so the incarnation of a writer is unknown.
fn tokens(event: &Event, state: &State, order: &mut Order) -> Option<Conflict> {
    let act = match (&state.belief_from_event, &event.body) {
        (Some(belief), _) => act_of(belief, belief.leadership_claim()?.token?.0),
        (_, Body::Stored { token, by, .. } | Body::Rejected { token, by, .. }) => {
            Act::new(*by, token.0, event.position())
        }
        _ => return None,
    };
    if act.number == Token::NONE.0 {
        None
    } else {
        order.add(act)
    }
}

/// Epochs are expected if a built-in system or the plan of the user promises `guarantee`.
fn without_epochs(state: &State, guarantee: Guarantee) -> Option<&'static str> {
    let plan = &state.header.plan;
    let reigns = state.beliefs.reigns();
    let is_assumed = plan.system == deploy::SYSTEM_NAME && !plan.deploy.promises.contains_key(&guarantee);
    let is_optional = is_assumed || state.promise_for(guarantee).is_none();
    let has_none = !reigns.is_empty() && reigns.iter().all(|reign| reign.claim.epoch.is_none());
    (is_optional && has_none).then_some("the election has no epochs")
}

fn without_tokens(state: &State) -> Option<&'static str> {
    let mut tokens = state.beliefs.reigns().iter().map(|reign| reign.claim.token);
    let has_none = tokens.len() > 0 && tokens.all(|token| token <= Some(Token::NONE));
    (has_none && state.promise_for(Guarantee::TokenPerReign).is_none()).then_some("the election has no tokens")
}

fn without_restart(state: &State) -> Option<&'static str> {
    let mut hosts = state.header.hosts.iter();
    hosts
        .all(|host| state.beliefs.incarnation(host.name) < 2)
        .then_some("no host restarted")
}
