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
//! To add a checker, write a module with a [`CheckerInfo`] constant and add this constant to [`CHECKERS`].
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod acquittal;
mod active_faults;
mod address;
mod blame;
mod checker;
mod clean_takeover;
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
mod highest_leads;
mod idle_lock;
mod invariants;
mod isolated_writes;
mod job_gaps;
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
mod quiet_periods;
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
mod witness;
mod work;
mod work_gaps;
mod write_faults;
mod write_log;
mod write_order;

#[cfg(test)]
mod tests;

pub use checker::{CheckerInfo, Judge};
pub use coverage::IDLE_CLOCK_JUMPS;
pub use figures::TOKEN_DECREASES;
pub use job_gaps::JOB_OUTAGE;
pub use judgement::rules;
pub use phase_extender::phase_extender;

/// Judges a complete history and returns one verdict for each checker that applies.
pub fn judge<'a>(header: &Header, events: impl IntoIterator<Item = &'a Event>) -> Vec<Verdict> {
    let mut judge = Judge::new(header.clone());
    events.into_iter().for_each(|event| judge.process_event(event));
    judge.finish()
}

use splitbrain_core::plan::Workload;
use splitbrain_core::{Event, Verdict};
use splitbrain_core::{Guarantee, Header, Holds, HostRole};
pub use step_faults::STEPS;
pub use takeovers::{WITHOUT_MAJORITY, WITHOUT_TAKEOVER};
pub use unjudged::check_promises;

/// All checkers, in the order in which their verdicts are reported.
pub const CHECKERS: &[CheckerInfo] = &[
    signals::CHECKER,
    clients::CLIENTS,
    coverage::CHECKER,
    CheckerInfo {
        name: invariants::NAME,
        about: "the invariants of the plan hold before the first fault and after the recovery",
        applies: |header| !header.plan.deploy.invariants.is_empty(),
        new: || Box::new(checker::AtEnd(invariants::judge)),
    },
    work::CHECKER,
    turns::PERIOD,
    effects::CHECKER,
    write_faults::LATE_WRITE,
    write_faults::LOST_ANSWER,
    step_faults::CHECKER,
    witness::LOCKED_WORK,
    witness::LOCK_OWNER,
    witness::LOCK_EXPIRY,
    witness::BOUNDED_EXPIRY,
    witness::LOCK_CONTINUITY,
    convergence::CHECKER,
    quorum::CHECKER,
    order::claims::LEADER_PER_EPOCH,
    order::claims::EPOCHS_PER_OBSERVER,
    order::claims::REIGN_PER_EPOCH,
    order::claims::DURABLE_EPOCHS,
    exclusion::CHECKER,
    step_down::CHECKER,
    leases::DURATION,
    leases::KEY,
    order::real_time::EPOCHS,
    order::claims::TOKEN_PER_REIGN,
    order::real_time::TOKENS,
    storage::ORDER,
    storage::DAMAGE,
    storage::STONITH,
    storage::LOCK_OUT,
    order::data::UNIQUE_IDS,
    order::data::RISING_IDS,
    storage::EXACTLY_ONCE,
    lock::CHECKER,
    linearizable::CHECKER,
    linearizable::WRITES,
    order::data::APPLIED_AGREEMENT,
    replicas::CHECKER,
    revisions::REVISIONS,
    revisions::WATCHES,
    lost_writes::CHECKER,
    clients::WRITTEN_VALUES,
    clients::OUTAGE,
    address::CHECKER,
    isolated_writes::CHECKER,
    progress::CHECKER,
    stability::CHECKER,
    restart::CHECKER,
    recovery::CHECKER,
    final_agreement::CHECKER,
    highest_leads::CHECKER,
    standbys::CHECKER,
    fatal_lines::CHECKER,
];

/// Checkers of jobs, work, writes and takeovers. Each adds to the verdict of the checker with its name.
const JOB_CHECKERS: &[CheckerInfo] = &[
    jobs::ONCE,
    jobs::ALONE,
    turns::ALONE,
    starts::CHECKER,
    job_gaps::CHECKER,
    ticks::CHECKER,
    work_gaps::CHECKER,
    write_order::CHECKER,
    takeovers::CHECKER,
    disruptions::CHECKER,
    witness::UNCONFIRMED_LEADERS,
];

/// Returns `true` if a replica counts as a leader only because it works.
fn has_only_work(header: &Header) -> bool {
    let signal = header.plan.deploy.judged_signal();
    signal.is_some_and(|signal| signal.elected.is_none() && !signal.is_sampled())
}

/// Returns the checkers that judge a history with this header.
fn checkers_of(header: &Header) -> Vec<CheckerInfo> {
    use Guarantee::*;
    let shape = header.plan.shape();
    let fits_shape = |checker: &&CheckerInfo| match checker.name.parse() {
        Ok(OrderedEffects) if shape.has_job_rows() => false,
        Ok(Progress) if shape.has_steady_jobs() => true,
        Ok(HighestLeads) => shape.is_single(),
        Ok(LeaderPerEpoch | EpochsInRealTime) if shape.holders() > 1 => false,
        // Such a reign is no claim, and lasts beyond the last write.
        Ok(Exclusion | StepDown | FinalAgreement | Stability) if shape.follows_writes() => false,
        // An answer waits for the next work line, which can belong to another key.
        Ok(Exclusion | StepDown | FinalAgreement) if shape.is_keyed() && has_only_work(header) => false,
        Ok(own) if own.family() != own => true,
        Ok(_) => shape.has_leaders() || keys::scope(checker.name).is_none(),
        Err(_) => true,
    };
    let has_clients = header.plan.deploy.has_clients();
    let variant = |usual: &CheckerInfo| match has_clients {
        true => clients::variant(*usual, header),
        false => Some(*usual),
    };
    let all = CHECKERS.iter().filter(fits_shape).filter_map(variant);
    all.chain(JOB_CHECKERS.iter().copied())
        .filter(|checker| (checker.applies)(header))
        .collect()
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
    storage && has_writes && header.plan.shape().is_single()
}
