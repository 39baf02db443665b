//! Checks that the system recovers whenever no fault is active: a leader emerges, and the work resumes and goes on.
//!
//! A later fault can free an election that was stuck, so the periods between two faults count like the end of the run.
//!
//! The verdict is unknown if a host did not answer, a fault was not healed, a restart was slow, or the run was aborted
//! ([`State::recovery_obstacle`]). It is also unknown if the run has ended in a gap, before its bound.
//!
//! The figures are estimates, and do not affect the verdict:
//! - The recovery time: from the start of the recovery phase until the final leader reports that it leads.
//! - The failover times: from each fault that disabled a leader until a new leader is available.
//! - The downtime: the percentage of the faults phase in which no leader was available
//!   ([`splitbrain_core::failover`]).
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::Fact;
use crate::figures::{figure, percentiles};
use crate::final_agreement::in_epoch;
use crate::findings::count;
use crate::gap::{self, Found, Gap, GapRow, Sign};
use crate::state::State;
use crate::table::Kind;
use crate::{progress, starvation, stuck_lock};
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Guarantee, Nanos, Verdict};

const NAME: &str = Guarantee::Recovery.name();

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: NAME,
    about: "a leader emerges, and its work resumes, within the promised time whenever all faults are healed",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::new(AtEnd(judge_leaders)),
};

pub(crate) const JOBS: CheckerInfo = CheckerInfo {
    name: NAME,
    about: "jobs resume within the promised time whenever all faults are healed",
    applies: |_| true,
    new: || Box::new(AtEnd(judge_jobs)),
};

/// Name of the figure with the longest time without a job, or zero if this time is within the normal rhythm.
pub const JOB_OUTAGE: &str = "job outage max";

const ROW: GapRow = GapRow {
    chances: |_, state| gap::fault_free_periods(state),
    bound: |gap, state| {
        // Without a promise, only a gap through the whole recovery phase counts.
        let [began, ended] = [RunPhase::Recovery, RunPhase::Final].map(|phase| state.start_of(phase));
        let covers_phase = gap.from().time <= began && ended < gap.to();
        state.max_recovery_time().or(covers_phase.then(|| ended - began))
    },
    describe,
};

fn describe(gap: &Gap, bound: Nanos, proof: &[Position], state: &State) -> Result<Fact, String> {
    let sign = gap.sign;
    let lack = sign.lack(state);
    let healed = state.start_of(RunPhase::Recovery);
    let rhythm = sign.rhythm(state);
    if gap.since(state) + bound > healed
        && let Some(why) = state.recovery_obstacle()
    {
        return Err(format!("{lack}, but {why}"));
    } else if let Some(why) = gap::lack_of_faults(state)
        && !sign.is_always_due(state)
    {
        return Err(why);
    } else if let Some(usual) = rhythm
        .filter(|rhythm| rhythm.is_too_rare_for(bound))
        .and_then(|r| r.usual_gap())
    {
        let unit = state.sources.unit();
        return Err(format!(
            "{lack} within {bound} after a fault, but {unit}s start only every {usual}: increase -o recovery"
        ));
    }
    let follows_healing = gap.from().time <= healed
        && proof.iter().any(|at| at.time >= healed + bound)
        && (rhythm.is_none() || !state.fault_log.faults().is_empty());
    let mut title = match follows_healing {
        true => format!("{lack} within {bound} after all faults were healed"),
        false => format!("{lack} within {bound}, although no fault was active"),
    };
    if rhythm.is_some() && gap.next.is_none() {
        title += ", and none until the end of the run";
    }
    let mut found = gap.describe(Guarantee::Recovery, title, "no fault was active", proof, state);
    if sign == Sign::Claims && !follows_healing {
        found.kind = Kind::QuietVacancy;
    } else if sign == Sign::Jobs && gap.next.is_none() {
        stuck_lock::explain(&mut found, state);
    }
    Ok(found)
}

/// Returns the time of the last beat of `sign`, if the next one is overdue at `now`.
fn overdue_since(sign: Sign, now: Nanos, state: &State) -> Option<Nanos> {
    let rhythm = sign.rhythm(state)?;
    let last = rhythm.last()?;
    (sign.is_watched(state) && now > last + rhythm.overdue()).then_some(last)
}

/// Returns `true` if the recovery phase must go on, because a gap is open and within its bound. One last job is no
/// recovery, so a gap stays open until two beats have followed the faults.
pub(crate) fn has_open_gap(now: Nanos, state: &State) -> bool {
    let healed = state.start_of(RunPhase::Recovery);
    let changed = state.faults.log.last_change.map_or(Nanos::ZERO, |at| at.time);
    let bound = state.max_recovery_time().unwrap_or_default();
    let is_open = |sign: Sign| {
        sign.rhythm(state).is_some_and(|rhythm| {
            let has_stopped = rhythm.previous < changed || overdue_since(sign, now, state).is_some();
            let deadline = rhythm.last().unwrap_or_default().max(healed) + bound;
            has_stopped && now < deadline && sign.is_watched(state) && !rhythm.is_too_rare_for(bound)
        })
    };
    is_open(Sign::Work) || is_open(Sign::Jobs) || starvation::is_suspected(now, bound, state)
}

/// Returns a doubt if the run has ended in a gap of `sign`.
fn undecided(sign: Sign, state: &State) -> Option<String> {
    let end = state.phases.get(&RunPhase::Final)?.time;
    let last = overdue_since(sign, end, state)?;
    let why = state
        .recovery_obstacle()
        .unwrap_or("the run ended before the bound".into());
    let open = format!("{} after {last:#}, but {why}", sign.lack(state));
    sign.run_out(last, state).or(Some(open))
}

/// Returns the verdict about the gaps in `signs`. `outcome` is the summary if there are none, or else a doubt.
pub(crate) fn verdict(signs: &[Sign], outcome: Result<String, String>, state: &State) -> Verdict {
    let found = Found::default().with(&ROW, signs, state);
    let mut found = found.with(&progress::WITHOUT_SUCCESSOR, signs, state);
    if signs.contains(&Sign::Jobs) {
        starvation::add_gaps(&mut found, &gap::fault_free_periods(state), state);
    }
    let undecided = || signs.iter().find_map(|sign| undecided(*sign, state));
    let doubt = found.doubt.take().or_else(undecided);
    let anomalies = found.anomalies();
    let summary = match &anomalies[..] {
        [] => doubt.map_or(outcome, Err),
        [only] => Ok(only.title.clone()),
        all => Ok(format!(
            "no recovery in time in {}",
            count(all.len() as u64, "period", "periods")
        )),
    };
    match summary {
        Ok(summary) => Verdict::new(NAME, summary, anomalies),
        Err(why) => state.no_evidence_verdict(NAME, Guarantee::Recovery, &why),
    }
}

/// Returns the start of the recovery phase, or a doubt if this phase has not ended.
pub(crate) fn completed_phase(state: &State) -> Result<Nanos, String> {
    match [RunPhase::Recovery, RunPhase::Final].map(|phase| state.phases.get(&phase)) {
        [Some(began), Some(_)] => Ok(began.time),
        [Some(_), None] => Err("the run ended during the recovery phase".into()),
        [None, _] => Err("the run ended before the recovery phase".into()),
    }
}

/// Returns the final leader, and the time that it needed in the recovery phase.
fn final_leader(state: &State) -> Option<(String, Nanos)> {
    let began = *state.phases.get(&RunPhase::Recovery)?;
    let Agreement::Agreed(leader, claim) = state.final_agreement() else {
        return None;
    };
    let mut reigns = state.beliefs.reigns().iter();
    let first = reigns.find(|reign| {
        (reign.host, reign.claim.epoch) == (leader.host, claim.epoch) && reign.definitely_led_until() > began
    })?;
    let name = format!("{}{}", leader.host, in_epoch(claim.epoch));
    Some((name, first.first_evidence.time - began.time))
}

fn outcome_of_leaders(state: &State) -> Result<String, String> {
    let began = completed_phase(state)?;
    let mut reigns = state.beliefs.reigns().iter();
    let first = reigns.find(|reign| reign.definitely_led_until().time >= began);
    match (final_leader(state), first) {
        (Some((leader, Nanos::ZERO)), _) => Ok(format!("{leader} led before and after the faults were healed")),
        (Some((leader, time)), _) => Ok(format!(
            "{leader} became the leader {time} after all faults were healed"
        )),
        (None, Some(reign)) if state.is_released_often() => {
            let time = reign.first_evidence.time - began;
            Ok(format!("the lock was taken {time} after all faults were healed"))
        }
        (None, Some(_)) => {
            Err("a leader was elected, but the hosts did not agree on one leader in the final phase".into())
        }
        (None, None) => {
            let silent = "not every host answered that it does not lead".into();
            Err(format!(
                "no leader is known, but {}",
                state.recovery_obstacle().unwrap_or(silent)
            ))
        }
    }
}

fn judge_leaders(state: &State) -> Verdict {
    let signs = [Sign::Claims, Sign::Work, Sign::Clients];
    let mut verdict = verdict(&signs, outcome_of_leaders(state), state);
    let time = final_leader(state).map(|(_, time)| figure("recovery", time.as_secs_f64(), "s"));
    verdict.measurements = time.into_iter().chain(availability(state)).collect();
    verdict
}

fn outcome_of_jobs(state: &State) -> Result<String, String> {
    let unit = state.sources.unit();
    let began = completed_phase(state)?;
    match &state.jobs().starts[..] {
        [] | [_] => Err(format!("fewer than two {unit}s ran: increase the plan's time-limit")),
        starts => match starts.iter().find(|start| start.time > began) {
            Some(start) => Ok(format!(
                "a {unit} ran {} after all faults were healed",
                start.time - began
            )),
            None => Err(format!(
                "no {unit} ran after the time limit: give the program {unit}s for the whole run"
            )),
        },
    }
}

fn judge_jobs(state: &State) -> Verdict {
    let log = state.jobs();
    let mut verdict = verdict(&[Sign::Jobs], outcome_of_jobs(state), state);
    let (Some(end), [_, _, ..]) = (state.phases.get(&RunPhase::Final), &log.starts[..]) else {
        return verdict;
    };
    let gaps = log.gaps_by_fault(&state.fault_log, end.time);
    let mut add = |name: &str, time: Nanos| verdict.measurements.push(figure(name, time.as_secs_f64(), "s"));
    if let Some(longest) = gaps.iter().map(|(_, gap)| gap.duration).max() {
        add("longest time without a job", longest);
        add(JOB_OUTAGE, log.rhythm.outage(longest));
    }
    for (fault, gap) in gaps {
        add(
            &format!("time without a job (fault {})", fault.id.unwrap_or_default()),
            gap.duration,
        );
    }
    verdict
}

pub(crate) fn availability(state: &State) -> Vec<Measurement> {
    let outages = state.outages();
    let mut figures = Vec::new();
    // With several holders, the next election need not replace the previous leader.
    if state.sources.leading_hosts() > 1 {
        return figures;
    }
    if outages.faults_phase > Nanos::ZERO && !state.beliefs.reigns().is_empty() {
        figures.push(figure("leaderless", outages.leaderless_percent(), "%"));
    }
    let unmeasured = outages.unmeasured as f64;
    figures.push(figure("failovers", outages.failovers.len() as f64 + unmeasured, ""));
    figures.push(figure("failovers unmeasured", unmeasured, ""));
    figures.extend(percentiles("failover", outages.times(|_| true)));
    for group in state.fault_log.failover_groups(&outages, &state.header.hosts) {
        let seconds =
            |name: &str, time: Nanos| figure(&format!("failover ({}) {name}", group.fault), time.as_secs_f64(), "s");
        figures.extend([
            figure(&format!("failovers ({})", group.fault), group.times.count as f64, ""),
            seconds("p50", group.times.median),
            seconds("max", group.times.max),
        ]);
        if group.without_majority > Nanos::ZERO {
            figures.push(seconds("max without a majority", group.without_majority));
            figures.push(seconds("max with a majority", group.with_majority));
        }
    }
    figures
}
