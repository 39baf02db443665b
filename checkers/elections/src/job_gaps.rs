//! Checks that jobs resume within the recovery bound whenever all faults are healed, and measures the gaps.
//!
//! The time counts from the end of a fault, or from the first answer of a host that has restarted since. A queue that
//! is empty looks like workers that are stuck. The verdict is therefore unknown if the jobs stopped far from any fault,
//! unless their keys are times of a clock, or a witness shows that their lock is stuck. It is also unknown if they are
//! too rare for the bound.
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::Part;
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use crate::stuck_lock;
use splitbrain_analysis::activity::JobLog;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Anomaly, Guarantee, Nanos, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "jobs resume within the promised time whenever all faults are healed",
    applies: |_| true,
    new: || Box::new(AtEnd(|state| judge(state.jobs(), state))),
};

/// Name of the figure with the longest time without a job, or zero if this time is within the normal rhythm.
pub const JOB_OUTAGE: &str = "job outage max";

/// Returns the periods in which no fault was active, from the first fault to `end`.
fn fault_free_periods(state: &State, end: Nanos) -> Vec<(Nanos, Nanos)> {
    let mut periods = Vec::new();
    let mut healed = None;
    for fault in state.fault_log.faults() {
        periods.extend(healed.map(|healed| (healed, fault.from)));
        healed = healed.max(Some(fault.to));
    }
    periods.extend(healed.map(|healed| (healed, end)));
    periods.retain(|(from, to)| from < to);
    periods
}

/// Returns the verdict of `progress` for a pool of workers. `found` are the periods in which no worker was busy.
pub(crate) fn judge_progress(mut found: Vec<Fact>, log: &JobLog, state: &State) -> Verdict {
    let unit = state.sources.unit();
    found.retain_mut(|found| {
        let (Some(last), next) = log.starts_around(found.from) else {
            return false;
        };
        found.title = match next {
            Some(next) => format!("no {unit} ran for {}", next.time - last.time),
            None => format!("no {unit} ran from {:#} until the end of the run", last.time),
        } + ", although workers reached a majority of the servers";
        next.is_none_or(|next| next.time > found.to)
            && log
                .rhythm
                .usual_gap()
                .is_some_and(|usual| usual * 3 < found.to - found.from)
            && log.rhythm.meets_fault(last.time, &state.fault_log)
    });
    let summary = format!(
        "{} without a {unit} during a fault",
        count(found.len() as u64, "long period", "long periods")
    );
    Verdict::new(
        Guarantee::Progress.name(),
        summary,
        found.into_iter().map(|fact| fact.judge(state)).collect(),
    )
}

/// Describes the lack of jobs from `from` to `to`. Returns an error if the jobs did not stop because of a fault.
fn stall(log: &JobLog, (from, to): (Nanos, Nanos), state: &State) -> Result<Anomaly, String> {
    let unit = state.sources.unit();
    let bound = state.max_recovery_time().unwrap_or_default();
    let last = log.starts_around(from).0.unwrap_or(log.starts[0]);
    let stuck = stuck_lock::find(log, state).filter(|_| log.starts.last() == Some(&last));
    if !log.rhythm.meets_fault(last.time, &state.fault_log) && !log.follows_clock() && stuck.is_none() {
        let time = last.time;
        return Err(format!(
            "the {unit}s stopped at {time:#} without a fault: give the program {unit}s for the whole run"
        ));
    }
    let mut story = vec![
        format!("The last {unit} started (#{}).", last.index),
        format!("No fault was active from {from:#} to {to:#}, but no {unit} started."),
    ];
    let mut evidence = vec![last];
    if let Some(grant) = stuck {
        story.push(format!(
            "{} showed the lock '{}' without an expiry from {:#} (#{}) until the end.",
            grant.server,
            grant.key(),
            grant.from().time,
            grant.from().index
        ));
        evidence.push(grant.from());
    }
    let mut title = match state.fault_log.faults() {
        [] => format!("no {unit} ran within {bound}, although no fault was active"),
        _ => format!("no {unit} ran within {bound} after all faults were healed"),
    };
    if log.starts.last() == Some(&last) {
        title += ", and none until the end of the run";
    }
    let hosts: Vec<_> = state.observed_hosts().collect();
    let from = last.time;
    let found = fact(Guarantee::Recovery, title, story, &evidence, &hosts).lasting(from, to);
    Ok(found.judge_parts([Part::Period { hosts, from, to }], state))
}

fn judge(log: &JobLog, state: &State) -> Verdict {
    let unit = state.sources.unit();
    let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::Recovery, why);
    let (Some(healed), Some(end)) = (
        state.phases.get(&RunPhase::Recovery),
        state.phases.get(&RunPhase::Final),
    ) else {
        return unknown("the run ended before the end of the recovery phase");
    };
    let Some(usual) = log.rhythm.usual_gap() else {
        return unknown(&format!("fewer than two {unit}s ran: increase the plan's time-limit"));
    };
    let bound = state.max_recovery_time().unwrap_or(Nanos::MAX);
    let first_after = |time: Nanos| log.starts_around(time).1.map(|start| start.time);
    let restart = state
        .last_finished_restart(state.observed_hosts())
        .map(|(at, _)| at.time);
    let mut found = Vec::new();
    let mut doubt = None;
    for (from, to) in fault_free_periods(state, end.time) {
        let is_last = to == end.time;
        // The runner waits only for the bound, so a slow restart at the end is left to `recovery_obstacle`.
        let deadline = restart.filter(|restart| !is_last && *restart > from).unwrap_or(from) + bound;
        if deadline > to || first_after(from).is_some_and(|start| start <= deadline) {
            continue;
        }
        let too_rare = log
            .rhythm
            .is_too_rare_for(bound)
            .then(|| format!("{unit}s start only every {usual}: increase -o recovery"));
        match too_rare.or_else(|| state.recovery_obstacle()) {
            Some(why) => doubt = Some(format!("no {unit} ran within {bound} after a fault, but {why}")),
            None => match stall(log, (from, first_after(from).map_or(to, |next| next.min(to))), state) {
                Ok(anomaly) => found.push(anomaly),
                Err(why) => doubt = Some(why),
            },
        }
    }
    // A scheduler can also stop in a run without faults.
    let last = log.starts[log.starts.len() - 1];
    let is_stuck = stuck_lock::find(log, state).is_some();
    let fault_free = fault_free_periods(state, end.time)
        .pop()
        .map_or(Nanos::ZERO, |(from, _)| from);
    let since = last.time.max(if is_stuck { fault_free } else { healed.time });
    let has_stopped = end.time > since + bound && !log.rhythm.is_too_rare_for(bound);
    if has_stopped && found.is_empty() && (log.follows_clock() || is_stuck) && state.recovery_obstacle().is_none() {
        found.extend(stall(log, (since, end.time), state));
    } else if is_stuck {
        doubt.get_or_insert(format!(
            "the lock of the {unit}s seems stuck, but the run ended less than {bound} after the last one"
        ));
    }
    let gaps = log.gaps_by_fault(&state.fault_log, end.time);
    let longest = gaps.iter().map(|(_, gap)| gap.duration).max();
    let mut verdict = match (doubt, first_after(healed.time)) {
        _ if !found.is_empty() => {
            let periods = count(found.len() as u64, "period", "periods");
            Verdict::new(
                CHECKER.name,
                format!("{unit}s did not resume in time in {periods}"),
                found,
            )
        }
        (Some(why), _) => unknown(&why),
        (None, None) => unknown(&format!(
            "no {unit} ran after the time limit: give the program {unit}s for the whole run"
        )),
        (None, Some(start)) => {
            let summary = format!("a {unit} ran {} after all faults were healed", start - healed.time);
            Verdict::new(CHECKER.name, summary, found)
        }
    };
    let seconds = |name: &str, time: Nanos| figure(name, time.as_secs_f64(), "s");
    verdict
        .measurements
        .extend(longest.map(|gap| seconds("longest time without a job", gap)));
    verdict
        .measurements
        .extend(longest.map(|gap| seconds(JOB_OUTAGE, log.rhythm.outage(gap))));
    for (fault, gap) in gaps {
        let name = format!("time without a job (fault {})", fault.id.unwrap_or_default());
        verdict.measurements.push(seconds(&name, gap.duration));
    }
    verdict
}
