//! Checks that a connected majority of healthy servers has a leader, and does its work, while faults are active.
//!
//! A partially connected or slow host can disturb the elections of a correct system (Jensen, Howard and Mortier,
//! "Examining Raft's behaviour during partial network failures", 2021). With such a host, a gap is only a hazard.
//!
//! An exceeded estimate is a hazard too. But a majority that waits for the whole recovery bound, and gets nobody until
//! its faults change, has lost its leader for good ([`WITHOUT_SUCCESSOR`]).
//!
//! The checker also reports the time from each fault that disables the leader to the next election
//! ([`splitbrain_core::failover`]).
//!
//! Caveats: the time counts from zero again whenever a host joins or leaves the majority. The checker does not apply
//! to the workload `lock`, in which no host leads while the lock is free.
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::Fact;
use crate::figures::{figure, percentiles};
use crate::findings::count;
use crate::gap::{self, Found, Gap, GapRow, Sign};
use crate::state::State;
use crate::table::Kind;
use crate::{estimates, idle_lock};
use splitbrain_analysis::timeline::{Chance, Conditions};
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::{Subject, Workload};
use splitbrain_core::{Guarantee, Name, Nanos, Verdict, name};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Progress.name(),
    about: "a connected majority elects a leader within the promised time",
    applies: |header| {
        header.guarantee_time_bound(Guarantee::Progress).is_some() && header.plan.workload != Workload::Lock
    },
    new: || Box::new(AtEnd(judge)),
};

const ROW: GapRow = GapRow {
    chances: majorities,
    bound: |gap, state| estimates::failover_bound(gap.silence().start..gap.to(), state),
    describe: |gap, bound, proof, state| {
        if is_usual(gap, state) {
            return Err("the program also pauses for so long without a fault".into());
        }
        let mut found = describe(Guarantee::Progress, gap, bound, proof, state);
        let majority = &gap.chance.majority;
        found.majority = [&majority.servers[..], &majority.candidates].concat();
        if let Some(host) = disturber(gap) {
            found.kind = Kind::DisturbedVacancy;
            let note = format!("{host} had a fault, and may have disturbed the elections.");
            found.explanation.push(note);
        }
        found
            .explanation
            .extend(estimates::note(Guarantee::Progress, bound, &state.header));
        Ok(found)
    },
};

/// The row of the checker `recovery` for a majority that never replaces its leader. If the plan awaits takeovers,
/// [`crate::takeovers`] does this.
pub(crate) const WITHOUT_SUCCESSOR: GapRow = GapRow {
    chances: |sign, state| match state.header.plan.await_takeover {
        None if must_fail_over(true, state) => majorities(sign, state),
        _ => Vec::new(),
    },
    bound: |gap, state| {
        let Chance {
            conditions, majority, ..
        } = gap.chance;
        let old = gap.last?.host;
        let is_lost = majority.absent.contains(&old) && majority.impaired.is_empty() && gap.outlasts_chance();
        let is_due = is_lost && must_fail_over(conditions.is_dead(old), state) && !is_usual(gap, state);
        is_due.then(|| state.max_recovery_time().max(state.failover_bound()))?
    },
    describe: |gap, bound, proof, state| {
        let mut found = describe(Guarantee::Recovery, gap, bound, proof, state);
        found.explanation.push(NO_FAILOVER.into());
        Ok(found)
    },
};

pub(crate) const NO_FAILOVER: &str = "If the system must not fail over here, set await-takeover = false.";

/// Returns `true` if a majority breaks a promise when it never replaces a leader that is gone. A leader that lives can
/// keep a lock for as long as its session lasts, unless the members elect among themselves.
pub(crate) fn must_fail_over(is_dead: bool, state: &State) -> bool {
    let has_members = crate::is_declared(&state.header, Guarantee::Convergence);
    state.header.plan.subject() == Subject::ObservedProgram
        && state.promise_for(Guarantee::Progress).is_some()
        && (is_dead || (has_members && !state.may_lock_in_folder()))
}

/// Returns the periods of the faults phase in which a healthy, connected majority existed.
fn majorities(sign: Sign, state: &State) -> Vec<Chance<'_>> {
    let electorate = match sign {
        Sign::Claims => state.electorate(),
        _ => state.electorate().for_work(),
    };
    let majority = |phase, now: &Conditions| (phase == RunPhase::Faults).then(|| electorate.majority(now))?;
    state.faults.log.chances(majority)
}

/// Returns `true` if the program is silent for so long without a fault too.
fn is_usual(gap: &Gap, state: &State) -> bool {
    match gap.sign.rhythm(state) {
        Some(rhythm) => gap.to() - gap.from().time <= rhythm.overdue(),
        None => idle_lock::is_between_runs(state, gap.from().time),
    }
}

/// Returns a host whose fault can explain the gap. A worker that hangs with sound links disturbs no election: the
/// others fail to replace it.
fn disturber(gap: &Gap) -> Option<Name> {
    let Chance {
        conditions, majority, ..
    } = gap.chance;
    let hangs = |host: Name| {
        let is_connected = |server: &Name| conditions.are_connected(host, *server);
        gap.sign != Sign::Claims
            && gap.last.is_some_and(|last| last.host == host)
            && majority.servers.iter().all(is_connected)
    };
    majority.impaired.iter().copied().find(|host| !hangs(*host))
}

fn describe(guarantee: Guarantee, gap: &Gap, bound: Nanos, proof: &[Position], state: &State) -> Fact {
    let silence = gap.silence();
    let lack = match gap.next {
        Some(_) => format!("{} for {}", gap.sign.lack(state), silence.end - silence.start),
        None => format!(
            "{} from {:#} until the end of the run",
            gap.sign.lack(state),
            silence.start
        ),
    };
    let title = match gap.idle_leader(proof[0].time, state) {
        _ if gap.sign == Sign::Claims => format!("a connected majority had no leader for more than {bound}"),
        Some(leader) => format!("{leader} led, but {lack}"),
        None => format!("{lack}, although workers reached a majority of the servers"),
    };
    let servers = name::format_list(gap.chance.majority.servers.iter().copied());
    gap.describe(
        guarantee,
        title,
        &format!("a healthy majority was connected: {servers}"),
        proof,
        state,
    )
}

/// Returns the longest time for which a connected majority certainly had no leader.
fn longest_wait(state: &State) -> Nanos {
    let sign = Sign::Claims;
    let chances = majorities(sign, state);
    let wait = |gap: &Gap| {
        let end = match gap.outlasts_chance() {
            true => gap.proof(state.failover_bound()?, state)?.into_iter().max()?.time,
            false => gap.to(),
        };
        Some(end - gap.from().time)
    };
    let gaps = gap::gaps(sign, &sign.acts(state), &chances, state);
    gaps.iter().filter_map(wait).max().unwrap_or_default()
}

fn judge(state: &State) -> Verdict {
    let signs = [Sign::Claims, Sign::Work, Sign::Jobs];
    let found = Found::default().with(&ROW, &signs, state).anomalies();
    let periods = count(found.len() as u64, "long period", "long periods");
    if state.sources.leader.is_none() {
        let summary = format!("{periods} without a {} during a fault", state.sources.unit());
        return Verdict::new(CHECKER.name, summary, found);
    }
    let summary = match found.is_empty() {
        true => format!(
            "no connected majority was leaderless for {}",
            state.failover_bound().unwrap_or(Nanos::MAX)
        ),
        false => format!("a connected majority had no leader or no work in {periods}"),
    };
    let mut verdict = Verdict::new(CHECKER.name, summary, found);
    let outages = state.outages();
    let times = outages.times(|fault| fault.is_some());
    verdict.measurements = percentiles("fault to election", times);
    verdict.measurements.extend([
        figure(
            "longest time without a leader",
            outages.longest_leaderless.as_secs_f64(),
            "s",
        ),
        figure(
            "longest wait of a connected majority",
            longest_wait(state).as_secs_f64(),
            "s",
        ),
    ]);
    let timeout = state.header.promises.iter().find_map(|promise| promise.failure_timeout);
    if let (Some(longest), Some(timeout)) = (outages.times(|_| true).map(|times| times.max), timeout) {
        let ratio = longest.as_secs_f64() / timeout.as_secs_f64();
        verdict.summary += &format!("; the longest failover took {longest}, {ratio:.1} times the timeout of {timeout}");
        verdict
            .measurements
            .push(figure("TTL or election timeout", timeout.as_secs_f64(), "s"));
    }
    verdict
}
