//! Checkers that judge a database by what its clients have seen ([`splitbrain_analysis::clients`]).
//!
//! Some guarantees have other evidence in such a run, so they have other checkers. Without a signal, the run takes a
//! server that acknowledges writes for a leader. This is no statement of the server, so no checker of beliefs applies.
mod availability;
mod evidence;
mod register;
mod values;

pub(crate) use availability::{OUTAGE, RECOVERY};
pub(crate) use evidence::CLIENTS;
pub(crate) use register::LINEARIZABLE;
pub(crate) use values::{REPLICAS, WRITTEN_VALUES};

use crate::checker::{AtEnd, CheckerInfo};
use splitbrain_core::Guarantee;

pub(crate) const EXCLUSION: CheckerInfo = CheckerInfo {
    name: Guarantee::Exclusion.name(),
    about: "no two servers acknowledge writes at the same time of which only one side survives",
    applies: |header| header.plan.clients_use_set(),
    new: || Box::new(AtEnd(crate::lost_writes::judge_exclusion)),
};
