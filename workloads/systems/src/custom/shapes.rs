//! Checks the keys of a plan for leaders of keys, for several holders and for jobs, and derives their promises.
use super::observation::CHANGEABLE;
use crate::definitions::signal::has_keys_of_judged_signal;
use splitbrain_adapter::promises::{add_or_replace_promise, promise};
use splitbrain_core::deploy::{Column, has_group};
use splitbrain_core::plan::Workload;
use splitbrain_core::sources::{Cadence, MAX_KEYS, Source, Sources, has_key_group, too_many_keys};
use splitbrain_core::{FaultKind, Guarantee, Holds, Plan, Promise};
use std::collections::BTreeSet;

pub(super) fn check_plan(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    let sources = Sources::of(plan);
    let signal = deploy.judged_signal();
    if deploy
        .keys
        .as_ref()
        .is_some_and(|keys| keys.names().nth(MAX_KEYS).is_some())
    {
        return Err(too_many_keys());
    }
    let job_lines = signal
        .iter()
        .flat_map(|signal| [("job", &signal.job), ("finished", &signal.finished)]);
    let is_named_by_tick = sources.cadence == Cadence::Ticks
        && signal.is_some_and(|signal| !signal.job.as_deref().is_some_and(has_key_group));
    for (name, pattern) in job_lines.filter_map(|(name, pattern)| Some((name, pattern.as_ref()?))) {
        if is_named_by_tick && has_key_group(pattern) {
            return Err("only finished has the group key: add it to job, or remove it".into());
        } else if !is_named_by_tick && !has_key_group(pattern) {
            return Err(format!(
                "{name} = '{pattern}' needs the group key for the tick or the id of the job, as in 'job (?P<key>\\S+)'"
            ));
        }
    }
    let candidates = super::deployment::hosts(plan)
        .into_iter()
        .filter(|host| host.accepts_operations)
        .count();
    let work = signal.and_then(|signal| signal.work.as_deref());
    let has_key_lines = sources.has_keys && signal.is_some_and(|signal| signal.elected.is_some());
    let server = deploy.server.as_ref().and_then(|server| server.observe.as_ref());
    let lacks_order = |pattern: &String| {
        has_group(pattern, "token") && (sources.holders > 1 || (has_group(pattern, "job") && !sources.has_one_leader()))
    };
    let problems = [
        (
            deploy.has_candidates() && server.is_some_and(has_keys_of_judged_signal),
            "the run judges the candidates: remove job, finished, key, guessed, address, port, outlives and writes \
             from [deploy.server.observe]",
        ),
        (
            deploy.keys.is_some() && !sources.has_keys,
            "keys in [deploy] needs a signal with keys, such as elected = 'acquired (?P<key>\\S+)'",
        ),
        (
            deploy.keys.as_ref().is_some_and(|keys| keys.names().next().is_none()),
            "keys in [deploy] is empty: list the keys that must have a leader, or remove it",
        ),
        (
            sources.has_keys && work.is_some_and(|work| !has_key_group(work)),
            "the leaders have keys, so work needs the group (?P<key>...) too",
        ),
        (
            sources.has_keys
                && signal.is_some_and(|signal| signal.work_patterns().any(|pattern| !has_group(pattern, "key"))),
            "the leaders have keys, so each pattern of writes needs the group (?P<key>...) or (?P<job>...)",
        ),
        (
            deploy.write_patterns().iter().any(lacks_order),
            "several replicas may send these writes at once, so their tokens have no order: remove the group token \
             from writes",
        ),
        (
            has_key_lines && plan.placement().has_attached_containers(),
            "the log of a running container does not show which keys it leads: use url, command or lease, or let the \
             run start the project",
        ),
        (
            deploy.holders.is_some() && sources.leader.is_none(),
            "holders needs leaders: add elected and deposed to the table observe, or remove holders",
        ),
        (
            sources.holders > 1 && sources.holders >= candidates,
            "holders allows all replicas to lead, so the run could not fail: increase the plan's candidates",
        ),
        (
            deploy.has_clients() && !sources.has_one_leader(),
            "[deploy.client], set and get need one leader for the whole cluster: test keys, holders or jobs in a plan \
             of their own",
        ),
        (
            !sources.has_one_leader() && (plan.stonith.is_some() || plan.workload != Workload::Leadership),
            "keys, holders and jobs work only with the workload leadership, and without --stonith",
        ),
    ];
    match problems.into_iter().find(|(is_present, _)| *is_present) {
        Some((_, problem)) => Err(problem.to_string()),
        None => deploy
            .effects
            .iter()
            .try_for_each(|effects| check_columns(effects.columns.as_deref(), sources)),
    }
}

fn check_columns(columns: Option<&[Column]>, sources: Sources) -> Result<(), String> {
    let columns = columns.unwrap_or(&[Column::Writer]);
    let has = |column| columns.contains(&column);
    let problem = match () {
        () if columns
            .iter()
            .map(|column| *column as u8)
            .collect::<BTreeSet<_>>()
            .len()
            < columns.len() =>
        {
            "columns names a column twice"
        }
        () if has(Column::Job) && (has(Column::Key) || has(Column::Token)) => {
            "job accepts only the column writer beside it"
        }
        () if has(Column::Job) => return Ok(()),
        () if sources.leader.is_none() || sources.holders > 1 => {
            "several hosts may write at once, so only jobs can be judged: set columns = [\"job\", \"writer\"]"
        }
        () if !has(Column::Writer) => "columns needs writer or job",
        () if sources.has_keys && !has(Column::Key) => "the leaders have keys: set columns = [\"key\", \"writer\"]",
        () if !sources.has_keys && has(Column::Key) => {
            "the column key needs a signal with keys; for work that runs once, name the column job"
        }
        () => return Ok(()),
    };
    Err(format!("[deploy.effects]: {problem}"))
}

/// Adds the promises about jobs, and removes those that no source can show.
pub(super) fn adapt_promises(plan: &Plan, promises: &mut Vec<Promise>) {
    use Guarantee::*;
    let sources = Sources::of(plan);
    promises.retain(|promise| match promise.guarantee {
        OrderedEffects => !sources.has_job_rows || plan.orders_writes(),
        Exclusion | FinalAgreement | Stability if sources.reign == Some(Source::Write) => false,
        LeaderPerEpoch | EpochsInRealTime => sources.leader.is_some() && sources.holders == 1,
        EpochsPerObserver | Exclusion | FinalAgreement | Stability | StepDown => sources.leader.is_some(),
        _ => true,
    });
    let new = |guarantee, holds, reason: &str| promise(guarantee, holds, &format!("{reason}; {CHANGEABLE}"));
    if sources.job.is_some() {
        add_or_replace_promise(
            promises,
            new(ExactlyOnce, Holds::Always, "the plan names jobs that run once"),
        );
    }
    if sources.has_job_ends || sources.turn.is_some() {
        let holds = Holds::Unless(vec![FaultKind::Pause, FaultKind::Clock]);
        let reason = format!("a lease protects a {} while processes and clocks run", sources.unit());
        add_or_replace_promise(promises, new(ExclusiveWork, holds, &reason));
    }
}
