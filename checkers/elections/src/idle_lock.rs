//! Finds a leader that gives up its lock again and again without a fault, so that nobody leads for much of the time.
//!
//! A lock that is taken for each piece of work also changes its holder all the time, but the next one takes it at once.
//! A lock that is dropped stays taken until its lease ends. Only gaps of at least half a failure timeout therefore
//! count. A schedule has gaps by design, so the module skips plans with jobs, and keys that the plan does not list. It
//! also skips a program whose only signal is its work.
//!
//! The module also tells the time between two runs of a task from a missing leader ([`is_between_runs`]).
use crate::excuses::notice_time;
use crate::facts::{Fact, fact};
use crate::findings::count;
use crate::gap::{self, Gap, Sign};
use crate::state::State;
use splitbrain_analysis::activity::Act;
use splitbrain_analysis::election_locks::NEAR;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::sources::Source;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Guarantee, Nanos};

/// Shortest gap that counts. Waiting replicas often ask the server only this often.
const MIN_GAP: Nanos = Nanos::millis(500);
const MIN_GAPS: usize = 2;
/// The gaps must take this part of the time without a fault.
const MIN_SHARE: f64 = 0.25;
/// Number of gaps that an anomaly quotes.
const QUOTED_GAPS: usize = 3;

fn applies(state: &State) -> bool {
    let deploy = &state.header.plan.deploy;
    let sources = state.plan_sources;
    matches!(state.sources.claim, Some(Source::Elected | Source::Status))
        && deploy.failure_timeout.is_some()
        && sources.job.is_none()
        && (!sources.has_keys || deploy.keys.is_some())
}

/// Returns the reigns around a gap that is long, and that no fault can have caused.
fn idle_time(gap: &Gap, state: &State) -> Option<[Act; 2]> {
    let last = gap.last?;
    let next = gap.next?;
    let from = last.to.time;
    let shortest = MIN_GAP.max(Nanos(state.header.failure_timeout().0 / 2));
    let is_idle = gap.from() == last.to && !gap.outlasts_chance() && gap.to() - from >= shortest;
    let is_near = |fault: &LoggedFault| fault.is_active_in(from - notice_time(state), gap.to());
    (is_idle && !state.fault_log.faults().iter().any(is_near)).then_some([last, next])
}

/// Returns `true` if the lock is taken for each run of a task, and no run is missing around `time`. The period is the
/// time between two elections, of which the first leader has given the lock back, less what faults can have added.
pub(crate) fn is_between_runs(state: &State, time: Nanos) -> bool {
    let reigns = state.beliefs.reigns();
    let has_given_back = |reign: &ReignInterval| {
        let mut ends = state.grants.grants().iter().filter_map(|grant| grant.end());
        reign.end.as_ref().is_some_and(|(deposed, _)| {
            let around = deposed.time - NEAR..=deposed.time + NEAR;
            ends.any(|(at, end)| {
                let is_own = end.holder == Some(reign.host) && end.sender.is_none_or(|sender| sender == reign.host);
                is_own && end.change != LockChange::Expired && around.contains(&at.time)
            })
        })
    };
    // Without a witness, the log must show a leader that steps down long before the next one comes.
    let rests = |reign: &ReignInterval, next: Nanos| {
        let end = reign.end.as_ref().filter(|(_, why)| *why != ReignEndReason::Died);
        let is_short = end.is_some_and(|(at, _)| at.time - reign.first_evidence.time < next - at.time);
        is_short && state.grants.grants().is_empty() && state.sources.claim == Some(Source::Elected)
    };
    let periods = reigns.windows(2).filter_map(|pair| {
        let [from, to] = [0, 1].map(|n| pair[n].first_evidence.time);
        let faults = state.fault_log.faults().iter();
        let near = faults.filter(|fault| fault.is_active_in(from - notice_time(state), to));
        let delay = near.fold(Nanos::ZERO, |sum, fault| sum + fault.size());
        (delay < to - from && (has_given_back(&pair[0]) || rests(&pair[0], to))).then(|| to - from - delay)
    });
    let (earlier, later) = reigns.split_at(reigns.partition_point(|reign| reign.first_evidence.time <= time));
    let next = later.first().map(|reign| reign.first_evidence).or(state.last_position);
    let gap = earlier
        .last()
        .zip(next)
        .map(|(last, next)| next.time - last.first_evidence.time);
    gap.zip(periods.max())
        .is_some_and(|(gap, period)| gap * 2 <= period * 3)
}

/// `fault_free` is the time of the run in which no fault was active.
pub(crate) fn find(state: &State, fault_free: Nanos) -> Option<Fact> {
    let chances = applies(state).then(|| gap::fault_free_periods(state))?;
    let gaps = gap::gaps(Sign::Claims, &Sign::Claims.acts(state), &chances, state);
    let gaps: Vec<_> = gaps.iter().filter_map(|gap| idle_time(gap, state)).collect();
    let length = |[last, next]: &[Act; 2]| next.from.time - last.to.time;
    let idle = gaps.iter().fold(Nanos::ZERO, |sum, gap| sum + length(gap));
    if gaps.len() < MIN_GAPS || idle.as_secs_f64() < MIN_SHARE * fault_free.as_secs_f64() {
        return None;
    }
    let mut story = Vec::new();
    let mut evidence = Vec::new();
    let mut hosts = Vec::new();
    for gap @ [last, next] in gaps.iter().take(QUOTED_GAPS) {
        story.push(format!("{} stepped down (#{}).", last.host, last.to.index));
        story.push(format!(
            "The next leader came {} later (#{}).",
            length(gap),
            next.from.index
        ));
        evidence.extend([last.to, next.from]);
        hosts.push(last.host);
    }
    story.push("If the lock is taken for each run of a schedule, add the key job to the table observe.".into());
    let times = count(gaps.len() as u64, "time", "times");
    let title = format!("the leader gave up {times} without a fault, and nobody led for {idle} of {fault_free}");
    Some(fact(Guarantee::Stability, title, story, &evidence, &hosts))
}
