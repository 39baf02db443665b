//! Checks the keys of a plan for locks without a leader: `shape`, `period`, `load` and `invariants`.

use super::deployment::hosts;
use splitbrain_core::deploy::Observe;
use splitbrain_core::plan::Subject;
use splitbrain_core::sources::{Cadence, Source, Sources, has_key_group};
use splitbrain_core::turns::Invariant;
use splitbrain_core::witness::LockServer;
use splitbrain_core::{Nanos, Plan};

const PERIODS: std::ops::RangeInclusive<Nanos> = Nanos::millis(100)..=Nanos::secs(3600);

pub(super) fn check_plan(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    let sources = Sources::of(plan);
    let signal = deploy.judged_signal().cloned().unwrap_or_default();
    let has_shape = deploy.shape.is_some();
    let is_once = sources.cadence == Cadence::Once;
    let has_invariants = !deploy.invariants.is_empty();
    let shows_turns = matches!(sources.turn, Some(Source::Line | Source::Write));
    let proves_overlaps = shows_turns && (signal.begins.is_some() || plan.has_witnesses());
    let problems = [
        (
            has_shape && matches!(sources.claim, Some(Source::Elected | Source::Status)),
            "a plan with shape has no leader: remove shape, or remove elected, url, command, lease and address from \
             the table observe",
        ),
        (
            has_shape && (deploy.holders.is_some() || deploy.keys.is_some() || deploy.schedule.is_some()),
            "a plan with shape has no holders, keys and schedule: remove them; for periodic turns, set period",
        ),
        (
            has_shape && (deploy.has_clients() || !deploy.has_candidates()),
            "shape describes replicas that use a lock: remove it from the plan of a database",
        ),
        (
            sources.turn.is_none() && (signal.begins.is_some() || deploy.period.is_some()),
            "begins and period need shape = \"turns\" in [deploy]",
        ),
        (
            !is_once && signal.started.is_some(),
            "started needs shape = \"once\" in [deploy]",
        ),
        (
            !shows_turns && (signal.begins.is_some() || deploy.period.is_some()),
            "begins and period need the end of each turn: add writes, work or job to the table observe",
        ),
        (
            deploy.period.is_some_and(|period| !PERIODS.contains(&period)),
            "invalid period: expected the time from one turn to the next, from 100ms to 1h; for a rarer job, use \
             schedule without shape",
        ),
        (
            has_shape && signal.work.is_some() && (sources.job.is_some() || is_once),
            "work shows a turn that has no job: remove it; name a job with the key job, or a group job in writes",
        ),
        (
            !has_matching_keys(&signal),
            "only some patterns of a turn have the group key: give it to begins and to each of writes and work, or to \
             none",
        ),
        (
            sources.turn.is_some()
                && !proves_overlaps
                && sources.job.is_none()
                && deploy.period.is_none()
                && !has_invariants,
            "this plan could prove nothing about its turns: add begins and writes to the table observe, or period or \
             invariants to [deploy]",
        ),
        (
            is_once && plan.placement().is_supervised(),
            "shape = \"once\" needs replicas that the run starts itself: use the environment local or docker",
        ),
        (
            is_once && (deploy.candidate.ready.is_some() || deploy.load.is_some()),
            "shape = \"once\" has no ready and no load: remove them, and name the line after the start in started",
        ),
        (
            deploy.load.is_some() && (plan.subject() != Subject::ObservedProgram || !deploy.has_candidates()),
            "load needs observed replicas: add shape = \"turns\" or [deploy.candidate.observe]",
        ),
        (
            deploy
                .load
                .as_ref()
                .is_some_and(|load| !load.contains("{name}") && !load.contains("{ip}")),
            "load must name its replica: use {name} or {ip}, as in \"curl -fsS http://{ip}:8000/\"",
        ),
        (
            has_invariants && plan.subject() == Subject::Candidates,
            "invariants need an observed program: add shape = \"turns\" or [deploy.candidate.observe]",
        ),
    ];
    if let Some((_, problem)) = problems.into_iter().find(|(is_present, _)| *is_present) {
        return Err(problem.into());
    }
    deploy.invariants.iter().try_for_each(|(name, invariant)| {
        problem_of(invariant, plan).map_or(Ok(()), |problem| Err(format!("the invariant '{name}' {problem}")))
    })
}

/// The key of a job names one run, and `begins` may ignore it.
fn has_matching_keys(signal: &Observe) -> bool {
    signal.begins.as_deref().map(has_key_group).is_none_or(|is_keyed| {
        signal
            .write_patterns()
            .iter()
            .chain(&signal.work)
            .all(|pattern| has_key_group(pattern) == is_keyed)
    })
}

/// The server refuses each change in the transaction of a query, but a second statement could end this transaction.
fn is_one_query(query: &str) -> bool {
    splitbrain_wire::is_one_query(query.trim().trim_end_matches(';'))
}

fn problem_of(invariant: &Invariant, plan: &Plan) -> Option<&'static str> {
    let keys = invariant.keys();
    let servers = plan.deploy.listed_servers();
    let has_sql = servers
        .iter()
        .any(|server| matches!(server.lock_server(), Some(LockServer::Postgres | LockServer::MySql)));
    let is_name = |name: &String| name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    let has_hosts = !invariant.hosts(&hosts(plan)).is_empty();
    Some(match (&keys.query, &keys.command) {
        (None, None) | (Some(_), Some(_)) => "needs either query or command",
        (Some(query), _) if !is_one_query(query) => {
            "must be one SELECT, without a semicolon inside: select the rows that break it, or use a command"
        }
        _ if keys.on.is_some() && !has_hosts => "names no host of the run in on: correct it, or remove it",
        (Some(_), _) if !has_hosts || (!servers.is_empty() && !has_sql) => {
            "has a query, which needs a server with PostgreSQL or MySQL: use { command = \"...\" } instead"
        }
        (None, _) if keys.database.is_some() => "has a database, which belongs to a query: remove it",
        _ if !keys.database.iter().all(is_name) => "has an invalid database: use letters, digits, '_' and '-'",
        _ => return None,
    })
}
