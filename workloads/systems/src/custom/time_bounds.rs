//! Time bounds of a user's program: step-down, failover and recovery.
//!
//! Users know the lease or session time of their program, so the bounds follow from this `failure-timeout`, T:
//!
//! | bound | value | if it is exceeded |
//! |---|---|---|
//! | step-down | T + 1 s, or the recovery bound | violation |
//! | failover | 2 T + the recovery time of the servers | hazard, because the bound is an estimate |
//! | recovery | the failover bound, and at least 15 s | violation |
//!
//! A server can end a session early, so an old leader may need all of T to notice its successor. A failover can need T
//! twice, because servers renew all leases when they elect their own leader. Periodic turns get three further periods
//! to recover. An option overrides each bound.
use crate::server_groups;
use crate::zookeeper::server as zookeeper;
use splitbrain_adapter::options;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{FaultKind, Guarantee, Holds, Nanos, Plan, Promise, deploy};

const RECOVERY: &str = "recovery";
const STEP_DOWN: &str = "step-down";
const FAILOVER: &str = "failover";

/// Names and descriptions of the options that set a bound.
pub(super) const OPTIONS: [(&str, &str); 3] = [
    (
        RECOVERY,
        "maximum time from the end of a fault to the election of a leader (default: 15s, or more for slow servers or \
         a long --failure-timeout)",
    ),
    (
        STEP_DOWN,
        "maximum time for which an old leader continues after the election of its successor (default: \
         --failure-timeout plus 1s, or the recovery bound; with the built-in ZooKeeper servers, 38 ticks)",
    ),
    (
        FAILOVER,
        "maximum time in which a connected majority elects a leader during a fault (default: an estimate from \
         --failure-timeout, or no bound)",
    ),
];

pub(super) const MIN_RECOVERY: Nanos = Nanos::secs(15);
/// Recovery time of a database whose plan names no time. Failover managers often wait for 30 s.
const DATABASE_RECOVERY: Nanos = Nanos::secs(60);
/// Shortest time for a start that has to wait for the starts of other replicas.
const START_RECOVERY: Nanos = Nanos::secs(30);
/// Assumed recovery time of servers that are not built in.
const OTHER_SERVERS_RECOVERY: Nanos = Nanos::secs(5);
/// Time for a program to act on an expired timer.
const REACTION: Nanos = Nanos::secs(1);

/// Returns an error if the failure timeout or a bound is invalid.
pub(super) fn check_plan(plan: &Plan) -> Result<(), String> {
    let valid = Nanos::millis(10)..=Nanos::secs(3600);
    if let Some(timeout) = plan.deploy.failure_timeout.filter(|timeout| !valid.contains(timeout)) {
        return Err(format!(
            "invalid failure-timeout {timeout}: expected the lease or session time of the program, from 10ms to 1h"
        ));
    }
    recovery(plan)?;
    step_down_and_progress(plan).map(drop)
}

/// Returns the time within which a leader must be elected while no fault is active.
pub(super) fn recovery(plan: &Plan) -> Result<Nanos, String> {
    let needed = failover(plan).or(server_recovery(plan)).unwrap_or_default();
    let needed = match Sources::of(plan).cadence == Cadence::Once {
        true => needed.max(START_RECOVERY),
        false => needed + plan.deploy.period.unwrap_or_default() * 3,
    };
    let is_untimed = plan.deploy.has_clients() && plan.deploy.failure_timeout.is_none();
    let least = if is_untimed { DATABASE_RECOVERY } else { MIN_RECOVERY };
    options::parse_positive_duration(plan, RECOVERY, needed.max(least))
}

/// Returns the promise `step-down`, and `progress` if it has a bound.
pub(super) fn step_down_and_progress(plan: &Plan) -> Result<Vec<Promise>, String> {
    let step_down = with_option(plan, Guarantee::StepDown, STEP_DOWN, default_step_down(plan)?)?;
    let estimate = failover(plan).map(|bound| {
        let source = "twice the failure-timeout, plus the recovery time of the servers";
        Promise {
            is_estimate: true,
            ..bounded(Guarantee::Progress, with_working_timers(), bound, source)
        }
    });
    let progress = with_option(plan, Guarantee::Progress, FAILOVER, estimate)?.map(|promise| Promise {
        failure_timeout: plan.deploy.failure_timeout,
        ..promise
    });
    // Two lasting leaders fail without any time in the plan. The checker then takes the bound of the recovery.
    let lasting = (plan.system == deploy::SYSTEM_NAME).then(|| {
        let source = "two leaders must not outlast the recovery bound; failure-timeout gives a closer bound";
        Promise::new(Guarantee::StepDown, with_working_timers(), source)
    });
    Ok(step_down.or(lasting).into_iter().chain(progress).collect())
}

/// Returns whether an option of the plan sets the bound of the guarantee.
pub(super) fn is_set_by_option(plan: &Plan, guarantee: Guarantee) -> bool {
    let option = match guarantee {
        Guarantee::Recovery => RECOVERY,
        Guarantee::StepDown => STEP_DOWN,
        Guarantee::Progress => FAILOVER,
        _ => return false,
    };
    plan.options.contains_key(option)
}

fn server_recovery(plan: &Plan) -> Option<Nanos> {
    server_groups::services(plan)
        .map(|service| (service.recovery_time)(plan))
        .max()
}

fn failover(plan: &Plan) -> Option<Nanos> {
    Some(plan.deploy.failure_timeout? * 2 + server_recovery(plan).unwrap_or(OTHER_SERVERS_RECOVERY))
}

fn default_step_down(plan: &Plan) -> Result<Option<Promise>, String> {
    let timeout = plan.deploy.failure_timeout;
    if plan.deploy.first_server(zookeeper::SERVICE.name).is_some() {
        let (session, source) = match timeout {
            // The servers extend a shorter session to 2 ticks (minSessionTimeout).
            Some(timeout) => (
                timeout.max(zookeeper::tick(plan)? * 2),
                "the failure-timeout is the session timeout; the option step-down changes the bound",
            ),
            None => (
                zookeeper::tick(plan)? * 20,
                "a session lasts at most 20 ticks (maxSessionTimeout); the option step-down changes the bound",
            ),
        };
        let holds = Holds::Unless(vec![FaultKind::Clock]);
        let bound = zookeeper::client_step_down_bound(plan, session);
        return Ok(Some(bounded(Guarantee::StepDown, holds, bound, source)));
    }
    let source = "the failure-timeout in the plan, plus 1 s; the option step-down changes the bound";
    Ok(timeout.map(|timeout| bounded(Guarantee::StepDown, with_working_timers(), timeout + REACTION, source)))
}

/// Returns the promise with the bound that `option` sets, or `default` if the plan does not set the option.
fn with_option(
    plan: &Plan,
    guarantee: Guarantee,
    option: &str,
    default: Option<Promise>,
) -> Result<Option<Promise>, String> {
    if plan.options.contains_key(option) {
        let bound = options::parse_positive_duration(plan, option, Nanos::ZERO)?;
        let source = format!("the option {option} in the plan");
        return Ok(Some(bounded(guarantee, with_working_timers(), bound, &source)));
    }
    let planned = plan.deploy.promises.get(&guarantee);
    if default.is_none() && planned.is_some_and(|holds| holds.0 != Holds::Never) {
        return Err(format!(
            "the promise {} needs a time: set the option {option}, or failure-timeout in [deploy]",
            guarantee.name()
        ));
    }
    Ok(default)
}

fn with_working_timers() -> Holds {
    Holds::Unless(vec![FaultKind::Clock, FaultKind::Disk])
}

fn bounded(guarantee: Guarantee, holds: Holds, bound: Nanos, source: &str) -> Promise {
    Promise {
        time_bound: Some(bound),
        ..Promise::new(guarantee, holds, source)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{CustomSystem, SYSTEM_NAME};
    use super::*;
    use splitbrain_adapter::System;
    use splitbrain_core::{Environment, Plan};

    fn plan(deploy: &str) -> Plan {
        let mut plan = Plan::new(SYSTEM_NAME, Environment::Local);
        plan.deploy = serde_json::from_str(deploy).unwrap();
        plan
    }

    /// Returns the bounds of step-down, failover and recovery in seconds, each with whether it is promised.
    fn bounds(plan: &Plan) -> [Option<(f64, bool)>; 3] {
        [Guarantee::StepDown, Guarantee::Progress, Guarantee::Recovery].map(|guarantee| {
            let mut promises = CustomSystem.promises(plan).into_iter();
            let promise = promises.find(|promise| promise.guarantee == guarantee)?;
            Some((
                promise.time_bound?.as_secs_f64(),
                *promise.binding_conditions() != Holds::Never,
            ))
        })
    }

    #[test]
    fn the_bounds_follow_from_the_failure_timeout() {
        assert_eq!(bounds(&plan("{}")), [None, None, Some((15.0, true))]);
        let promises = CustomSystem.promises(&plan("{}"));
        assert!(promises.iter().any(|promise| promise.guarantee == Guarantee::StepDown));
        let short = plan(r#"{"failure-timeout":"2s"}"#);
        assert_eq!(bounds(&short), [(3.0, true), (9.0, false), (15.0, true)].map(Some));
        let mut long = plan(r#"{"failure-timeout":"15s","servers":"etcd"}"#);
        assert_eq!(bounds(&long), [(16.0, true), (40.0, false), (40.0, true)].map(Some));
        let options = [(STEP_DOWN, "1s"), (FAILOVER, "2s"), (RECOVERY, "3s")];
        long.options = options.map(|(key, value)| (key.into(), value.into())).into();
        assert_eq!(bounds(&long), [(1.0, true), (2.0, true), (3.0, true)].map(Some));
    }

    #[test]
    fn an_adopted_estimate_keeps_its_times() {
        let adopted = plan(r#"{"failure-timeout":"2s","promises":{"progress":"always"}}"#);
        assert_eq!(bounds(&adopted)[1], Some((9.0, true)));
        let promises = CustomSystem.promises(&adopted);
        let timeout = promises.iter().find_map(|promise| promise.failure_timeout);
        assert_eq!(timeout, Some(Nanos::secs(2)));
    }

    #[test]
    fn a_missing_or_absurd_timeout_is_refused() {
        for deploy in [
            r#"{"failure-timeout":"0s"}"#,
            r#"{"failure-timeout":"2h"}"#,
            r#"{"promises":{"step-down":"always"}}"#,
        ] {
            let error = check_plan(&plan(deploy)).unwrap_err();
            assert!(error.contains("failure-timeout"), "{error}");
        }
    }
}
