//! Finds the promises of a plan that no checker of the run can judge. Such a promise could never fail.
use splitbrain_core::sources::Sources;
use splitbrain_core::{Guarantee, Header, Holds};

/// Returns an error if `[deploy.promises]` has a promise that no built-in checker can judge in a run with this header.
///
/// # Errors
/// The message names the promise, and what its checker needs.
pub fn check_promises(header: &Header) -> Result<(), String> {
    let rows = crate::rows_of(header, Sources::of(&header.plan));
    let promised = header
        .plan
        .deploy
        .promises
        .iter()
        .filter(|(_, holds)| holds.0 != Holds::Never);
    for (&guarantee, holds) in promised {
        let has_excuses = guarantee == guarantee.family() || guarantee == Guarantee::Invariants;
        if !has_excuses && holds.0 != Holds::Always {
            return Err(format!(
                "no fault excuses a breach of {}: set this promise to always or never",
                guarantee.name()
            ));
        }
        let has_checker = rows.iter().any(|row| row.checker.name == guarantee.name());
        if !has_checker || !has_evidence(guarantee, header) {
            return Err(format!(
                "no checker of this run can judge the promise {}, which needs {}: add this, or remove the promise \
                 from [deploy.promises]",
                guarantee.name(),
                requirement(guarantee)
            ));
        }
    }
    Ok(())
}

/// Returns `false` if the program cannot produce the events that the checker of `guarantee` reads.
fn has_evidence(guarantee: Guarantee, header: &Header) -> bool {
    use Guarantee::*;
    let deploy = &header.plan.deploy;
    let signal = deploy.judged_signal();
    match guarantee {
        Outage => deploy.client.iter().any(|client| client.max_outage.is_some()),
        DurableWrites | ReplicaAgreement if deploy.has_clients() => true,
        DurableWrites => deploy.workload.is_some(),
        Convergence => header.plan.has_members(),
        Quorum => deploy.quorum == Some(true),
        Votes => signal.is_some_and(|signal| signal.voted.is_some()),
        TokenPerReign | TokensInRealTime | LeaseDuration | ElectionKey | AppliedAgreement | ReplicaAgreement => {
            signal.is_none()
        }
        LeaderPerEpoch | ReignPerEpoch | DurableEpochs | EpochsPerObserver | EpochsInRealTime => {
            signal.is_none_or(|signal| signal.epoch.is_some() || signal.lease.is_some() || signal.logs_epochs())
        }
        _ => true,
    }
}

fn requirement(guarantee: Guarantee) -> &'static str {
    use Guarantee::*;
    match guarantee {
        Outage => "the key max-outage in [deploy.client]",
        Invariants => "the table invariants in [deploy]",
        Period => "the key period in [deploy]",
        WrittenValues => "[deploy.client], or the commands set and get",
        LockedWork => "a witness, one holder, and the key work or writes in the table observe",
        LockContinuity => "a witness, one holder, and a status page or the keys elected and deposed",
        LockOwner | LockExpiry | BoundedExpiry => "a witness, and a program with leaders",
        UniqueIds | RisingIds => "the candidate protocol and the workload sequence",
        ExactlyOnce => "the key job in the table observe, or the candidate protocol and the workload jobs",
        Linearizable | LinearizableWrites => "the workload register",
        StorageOrder | NoDamage => "the candidate protocol, and a workload that writes to the storage",
        TokenPerReign | TokensInRealTime => {
            "the tokens of the candidate protocol; [deploy.effects] and writes check other tokens"
        }
        LeaseDuration | ElectionKey | AppliedAgreement | ReplicaAgreement => "events of the candidate protocol",
        LeaderPerEpoch | ReignPerEpoch | DurableEpochs | EpochsPerObserver | EpochsInRealTime => {
            "several hosts, and epochs: the key epoch in the table observe, or the group (?P<epoch>...) in elected"
        }
        DurableWrites => "[deploy.workload] or [deploy.client], and a rate above 0",
        ExclusiveWork => "the key work, writes or finished in the table observe",
        OrderedEffects => "[deploy.effects], or the key writes in the table observe",
        Convergence => "members that elect one leader among themselves",
        Quorum => "members, and quorum = true in [deploy]",
        Votes => "members, and the key voted in the table observe",
        Standbys => "--check-standbys",
        Progress | Stability => "a workload other than lock",
        FatalLines => "an environment with real hosts",
        IsolatedWrites => "a time bound, which only a definition can set",
        Exclusion | Recovery | FinalAgreement | Restart | StepDown | HighestLeads => "hosts that show who leads",
    }
}
