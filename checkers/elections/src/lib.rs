//! Checkers for leader election. Each checker reads a history and returns a verdict with evidence.
//!
//! A checker reads each event once and in order. The history is the only input of a checker. The header of the history
//! describes the hosts, the test plan and the system's guarantees. Any history can therefore be judged again on any
//! machine. [`judge`] judges a complete history. [`Judge`] processes events while they are recorded and reports
//! violations immediately.
//!
//! **Proof.** A checker returns the verdict `invalid` only if the recorded events prove that the system misbehaved. A
//! *hazard* is harmful behaviour that the system does not promise to prevent. If the evidence is insufficient, the
//! verdict is unknown.
//!
//! Checkers rely on three assumptions:
//! - Candidates report correctly whether they believe that they lead.
//! - The storage numbers its writes in the order in which they took effect.
//! - An event with a higher index was recorded later.
//!
//! A checker states facts, and the modules `table` and `judgement` give them their severity.
//!
//! To add a checker, write a module with a [`CheckerInfo`] constant and give it a row in `ROWS`.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod active_faults;
mod address;
mod blame;
mod checker;
mod clean_takeover;
mod client_attempts;
mod clients;
mod convergence;
mod coverage;
mod disruptions;
mod effects;
mod estimates;
mod exclusion;
mod excuses;
mod facts;
mod fatal_lines;
mod figures;
mod final_agreement;
mod findings;
mod gap;
mod highest_leads;
mod idle_lock;
mod invariants;
mod isolated_writes;
mod jobs;
mod judgement;
mod keys;
mod leases;
mod linearizable;
mod lock;
mod lock_promises;
mod lock_servers;
mod lost_writes;
pub mod native_format;
mod order;
mod overlap;
mod overlap_activity;
mod overload;
mod pending;
mod phase_extender;
mod progress;
mod quorum;
mod rate;
mod recovery;
mod register;
mod replicas;
mod restart;
mod revisions;
mod signals;
mod stability;
mod standbys;
mod starts;
mod starvation;
mod state;
mod step_down;
mod step_down_evidence;
mod step_faults;
mod storage;
mod story;
mod stuck_lock;
mod table;
mod takeovers;
mod ticks;
mod turns;
mod unjudged;
mod votes;
mod witness;
mod work;
mod write_faults;
mod write_log;
mod write_order;

#[cfg(test)]
mod tests;

pub use checker::{CheckerInfo, Judge};
pub use coverage::IDLE_CLOCK_JUMPS;
pub use figures::TOKEN_DECREASES;
pub use judgement::rules;
pub use phase_extender::phase_extender;
pub use recovery::JOB_OUTAGE;

/// Judges a complete history and returns one verdict for each checker that applies.
pub fn judge<'a>(header: &Header, events: impl IntoIterator<Item = &'a Event>) -> Vec<Verdict> {
    let mut judge = Judge::new(header.clone());
    events.into_iter().for_each(|event| judge.process_event(event));
    judge.finish()
}

use checker::{AtEnd, Row};
use keys::Scope::{AnyKey, EveryKey, RequiredKeys};
use splitbrain_core::plan::Workload;
use splitbrain_core::sources::{Cadence, Source, Sources};
use splitbrain_core::{Event, Verdict};
use splitbrain_core::{Guarantee, Header, Holds, HostRole};
use std::collections::BTreeSet;
pub use step_faults::STEPS;
pub use takeovers::{WITHOUT_MAJORITY, WITHOUT_TAKEOVER};
pub use unjudged::check_promises;

/// The hosts show their own state. That a server acknowledges writes is no statement of the server.
fn reports(has: Sources) -> bool {
    has.leader != Some(Source::Clients)
}

fn leaders(has: Sources) -> bool {
    has.leader.is_some() && reports(has)
}

/// Several holders share an epoch, and take the lock in any order.
fn one_holder(has: Sources) -> bool {
    leaders(has) && has.holders == 1
}

/// The observers say who leads. A reign that follows from writes lasts beyond the last write.
fn answers(has: Sources) -> bool {
    leaders(has) && has.leader != Some(Source::Write)
}

/// An answer confirms a reign. Without a claim, it waits for the next work line, which can belong to another key.
fn confirmations(has: Sources) -> bool {
    answers(has) && (has.claim.is_some() || !has.has_keys)
}

const INVARIANTS: CheckerInfo = CheckerInfo {
    name: invariants::NAME,
    about: "the invariants of the plan hold before the first fault and after the recovery",
    applies: |header| !header.plan.deploy.invariants.is_empty(),
    new: || Box::new(AtEnd(invariants::judge)),
};

/// A row applies if the run has its sources, and if the plan asks for its checker. The verdicts have this order.
const ROWS: &[Row] = &[
    Row::of(signals::CHECKER)
        .needs(|has| has.claim != Some(Source::Protocol) && reports(has))
        .per_key(EveryKey),
    Row::of(clients::CLIENTS),
    Row::of(coverage::CHECKER),
    Row::of(INVARIANTS),
    Row::of(work::CHECKER).needs(|has| has.work.is_some()).per_key(AnyKey),
    Row::of(turns::PERIOD),
    Row::of(effects::CHECKER)
        .needs(|has| has.leader.is_some() && !has.has_job_rows)
        .per_key(EveryKey),
    Row::of(write_faults::LATE_WRITE),
    Row::of(write_faults::LOST_ANSWER),
    Row::of(step_faults::CHECKER),
    Row::of(witness::LOCKED_WORK)
        .needs(|has| has.work.is_some() && has.holders == 1)
        .per_key(AnyKey),
    Row::of(witness::LOCK_OWNER).per_key(AnyKey),
    Row::of(witness::LOCK_EXPIRY).per_key(AnyKey),
    Row::of(witness::BOUNDED_EXPIRY).per_key(AnyKey),
    Row::of(witness::LOCK_CONTINUITY)
        .needs(|has| has.holders == 1)
        .per_key(AnyKey),
    Row::of(convergence::CHECKER).needs(reports),
    Row::of(quorum::CHECKER).needs(reports),
    Row::of(votes::CHECKER),
    Row::of(order::claims::LEADER_PER_EPOCH)
        .needs(one_holder)
        .per_key(AnyKey),
    Row::of(order::claims::EPOCHS_PER_OBSERVER)
        .needs(leaders)
        .per_key(AnyKey),
    Row::of(order::claims::REIGN_PER_EPOCH).needs(leaders).per_key(AnyKey),
    Row::of(order::claims::DURABLE_EPOCHS).needs(leaders).per_key(AnyKey),
    Row::of(exclusion::CHECKER).needs(confirmations).per_key(AnyKey),
    Row::of(clients::EXCLUSION).needs(|has| has.leader == Some(Source::Clients)),
    Row::of(step_down::CHECKER).needs(confirmations).per_key(EveryKey),
    Row::of(leases::DURATION).needs(reports),
    Row::of(leases::KEY).needs(reports),
    Row::of(order::real_time::EPOCHS).needs(one_holder).per_key(AnyKey),
    Row::of(order::claims::TOKEN_PER_REIGN).needs(leaders).per_key(AnyKey),
    Row::of(order::real_time::TOKENS).needs(leaders).per_key(AnyKey),
    Row::of(storage::ORDER).needs(|has| has.has_one_leader()),
    Row::of(storage::DAMAGE).needs(|has| has.has_one_leader()),
    Row::of(storage::STONITH).needs(reports),
    Row::of(storage::LOCK_OUT).needs(|has| has.has_one_leader()),
    Row::of(order::data::UNIQUE_IDS),
    Row::of(order::data::RISING_IDS),
    Row::of(storage::EXACTLY_ONCE),
    Row::of(lock::CHECKER),
    Row::of(linearizable::CHECKER).needs(|has| !has.has_clients),
    Row::of(clients::LINEARIZABLE),
    Row::of(linearizable::WRITES).needs(|has| !has.has_clients),
    Row::of(order::data::APPLIED_AGREEMENT).needs(reports),
    Row::of(replicas::CHECKER).needs(|has| !has.has_clients),
    Row::of(clients::REPLICAS),
    Row::of(revisions::REVISIONS),
    Row::of(revisions::WATCHES),
    Row::of(lost_writes::CHECKER),
    Row::of(clients::WRITTEN_VALUES),
    Row::of(clients::OUTAGE),
    Row::of(address::CHECKER),
    Row::of(isolated_writes::CHECKER).needs(reports),
    Row::of(progress::CHECKER)
        .needs(|has| leaders(has) || has.cadence == Cadence::Steady)
        .per_key(RequiredKeys),
    Row::of(stability::CHECKER).needs(answers).per_key(RequiredKeys),
    Row::of(restart::CHECKER),
    Row::of(recovery::CHECKER).needs(leaders).per_key(RequiredKeys),
    Row::of(clients::RECOVERY).needs(|has| has.leader == Some(Source::Clients)),
    Row::of(final_agreement::CHECKER)
        .needs(confirmations)
        .per_key(RequiredKeys),
    Row::of(highest_leads::CHECKER).needs(|has| has.has_one_leader() && reports(has)),
    Row::of(standbys::CHECKER).needs(reports),
    Row::of(fatal_lines::CHECKER),
    Row::of(jobs::ONCE).needs(|has| has.job.is_some()),
    Row::of(jobs::ALONE).needs(|has| has.has_job_ends),
    Row::of(turns::ALONE).needs(|has| has.turn.is_some()),
    Row::of(starts::CHECKER).needs(|has| has.cadence == Cadence::Once),
    Row::of(recovery::JOBS).needs(|has| has.cadence == Cadence::Steady),
    Row::of(ticks::CHECKER).needs(|has| has.cadence == Cadence::Ticks),
    Row::of(write_order::CHECKER),
    Row::of(takeovers::CHECKER),
    Row::of(disruptions::CHECKER),
    Row::of(witness::UNCONFIRMED_LEADERS).needs(|has| has.leader.is_some()),
];

/// Returns the rows that judge a history with this header, whose plan has these sources.
fn rows_of(header: &Header, sources: Sources) -> Vec<Row> {
    let applies = |row: &Row| (row.has_sources)(sources) && (row.checker.applies)(header);
    ROWS.iter().copied().filter(applies).collect()
}

/// Returns one checker of each name, in the order in which their verdicts are reported.
pub fn checkers() -> impl Iterator<Item = CheckerInfo> {
    let mut names = BTreeSet::new();
    ROWS.iter()
        .map(|row| row.checker)
        .filter(move |checker| names.insert(checker.name))
}

fn is_promised(header: &Header, guarantee: Guarantee) -> bool {
    let mut promises = header.promises.iter();
    promises.any(|p| p.guarantee == guarantee && p.holds != Holds::Never)
}

/// Returns `true` if the header mentions `guarantee`, whether or not the system claims to provide it.
fn is_declared(header: &Header, guarantee: Guarantee) -> bool {
    header.promises.iter().any(|promise| promise.guarantee == guarantee)
}

fn writes_to_storage(header: &Header) -> bool {
    let storage = header.hosts.iter().any(|host| host.role == HostRole::Storage);
    let has_writes = header.plan.rate > 0.0 && header.plan.workload != Workload::Register;
    storage && has_writes
}
