//! The rows for the ids that leaders issue, and for the entries that members apply.

use super::detector::{Act, Conflict, Order, Owner, Rule};
use super::row::{Row, Source};
use super::terms::Terms;
use crate::checker::{CheckerInfo, Topic};
use crate::figures::counts;
use crate::pending::Pending;
use crate::state::State;
use splitbrain_core::plan::Workload;
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Body, Event, Guarantee, Kind};

pub(crate) const UNIQUE_IDS: CheckerInfo = CheckerInfo {
    name: Guarantee::UniqueIds.name(),
    about: "no id is issued twice",
    applies: |header| header.plan.workload == Workload::Sequence,
    new: || of_ids(Guarantee::UniqueIds, "occurred twice").checker(Ids::default(), Order::new(Rule::Unique)),
};

/// Ids may have gaps, because a leader may allocate one that never reaches a client.
pub(crate) const RISING_IDS: CheckerInfo = CheckerInfo {
    name: Guarantee::RisingIds.name(),
    about: "each id is higher than all ids that were issued before its request",
    applies: UNIQUE_IDS.applies,
    new: || {
        of_ids(Guarantee::RisingIds, "fell below an earlier one").checker(Ids::default(), Order::new(Rule::NeverFalls))
    },
};

/// State Machine Safety (Ongaro's thesis, section 3.6.3). A member may skip entries by installing a snapshot, and may
/// apply old ones again after a restart.
pub(crate) const APPLIED_AGREEMENT: CheckerInfo = CheckerInfo {
    name: Guarantee::AppliedAgreement.name(),
    about: "members apply the same entries at the same log indexes",
    applies: |header| crate::is_promised(header, Guarantee::AppliedAgreement),
    new: || {
        let row = Row {
            topics: &[Topic::Applied],
            terms: Terms {
                guarantee: Guarantee::AppliedAgreement,
                noun: "log position",
                deed: |act| {
                    let [term, digest] = act.state();
                    format!("applied entry {} with term {term} and digest {digest}", act.number)
                },
            },
            harm: "had two different entries",
            missing: Some("no member reported an applied entry"),
            exemption: |_| None,
        };
        row.checker(entries, Order::new(Rule::Unique))
    },
};

fn entries(event: &Event, _: &State, order: &mut Order) -> Option<Conflict> {
    let Body::Applied {
        host,
        index,
        term,
        digest,
    } = event.body
    else {
        return None;
    };
    order.add(Act::new(host, index, event.position()).owned_by(Owner::State([term, digest])))
}

fn of_ids(guarantee: Guarantee, harm: &'static str) -> Row {
    Row {
        topics: &[],
        terms: Terms {
            guarantee,
            noun: "id",
            deed: |act| format!("issued id {}", act.number),
        },
        harm,
        missing: Some("no id was issued"),
        exemption: |_| None,
    }
}

/// An id is issued between the invocation of `next` and its completion with `ok`.
#[derive(Default)]
struct Ids {
    requests: Pending,
    unanswered: u64,
}

impl Source for Ids {
    fn read(&mut self, event: &Event, _: &State, order: &mut Order) -> Option<Conflict> {
        let Body::Next { host, id } = event.body else {
            return None;
        };
        self.unanswered += u64::from(event.kind == Kind::Info);
        let invoked = self.requests.success(event)?;
        order.add(
            Act::new(host, id?, event.position())
                .after(Some(invoked))
                .owned_by(Owner::Act),
        )
    }

    fn figures(&self, order: &Order) -> Vec<Measurement> {
        if order.rule != Rule::Unique || order.compared == 0 {
            return Vec::new();
        }
        counts(&[
            ("ids handed out", order.compared),
            ("ids without an answer", self.unanswered),
            ("ids handed out again", order.wrong),
        ])
    }
}
