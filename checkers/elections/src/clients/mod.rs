//! Checkers that judge a database by what its clients have seen ([`splitbrain_analysis::clients`]).
//!
//! Some guarantees have other evidence in such a run, so their checkers are replaced. Without a signal, the run takes a
//! server that acknowledges writes for a leader. This is no statement of the server, so no checker of beliefs applies.
mod availability;
mod evidence;
mod register;
mod values;

pub(crate) use availability::OUTAGE;
pub(crate) use evidence::CLIENTS;
pub(crate) use values::WRITTEN_VALUES;

use crate::checker::{AtEnd, CheckerInfo};
use splitbrain_core::plan::Subject;
use splitbrain_core::{Guarantee, Header};

const EXCLUSION: CheckerInfo = CheckerInfo {
    name: Guarantee::Exclusion.name(),
    about: "no two servers acknowledge writes at the same time of which only one side survives",
    applies: |header| header.plan.clients_use_set(),
    new: || Box::new(AtEnd(crate::lost_writes::judge_exclusion)),
};

/// Checkers that read no beliefs.
const WITHOUT_BELIEFS: [&str; 7] = [
    CLIENTS.name,
    WRITTEN_VALUES.name,
    OUTAGE.name,
    "coverage",
    Guarantee::Restart.name(),
    Guarantee::FatalLines.name(),
    Guarantee::OrderedEffects.name(),
];

/// Returns the checker that takes the place of `usual` in a run with clients.
pub(crate) fn variant(usual: CheckerInfo, header: &Header) -> Option<CheckerInfo> {
    let has_signal = header.plan.subject() != Subject::Database;
    match usual.name.parse() {
        Ok(Guarantee::DurableWrites) => Some(usual),
        Ok(Guarantee::ReplicaAgreement) => Some(values::REPLICAS),
        Ok(Guarantee::Linearizable) => Some(register::LINEARIZABLE),
        Ok(Guarantee::LinearizableWrites) => None,
        Ok(Guarantee::Exclusion) if !has_signal => Some(EXCLUSION),
        Ok(Guarantee::Recovery) if !has_signal => Some(availability::RECOVERY),
        _ => (has_signal || WITHOUT_BELIEFS.contains(&usual.name)).then_some(usual),
    }
}
