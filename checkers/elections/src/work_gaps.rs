//! Checks that the work of a leader resumes: after the faults, and during them if the servers are available.
//!
//! A program can hold its lock while the thread that works hangs or has ended. A program can also run out of work, so
//! the result is only a hazard, and needs work that was steady until a fault.
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::activity::Rhythm;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{Guarantee, HostSpec, Name, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "the work resumes within the promised time after all faults are healed",
    applies: |_| true,
    new: || Box::new(AtEnd(judge)),
};

/// Finds long interruptions of steady work under a leader, for the checker `progress`.
#[derive(Default)]
pub(crate) struct Hangs {
    /// The last line before an interruption that has exceeded its bound, the leader, and the proof.
    open: Option<(Position, Name, Position)>,
    pub found: Vec<Fact>,
}

impl Hangs {
    /// Notes that `leader` has answered at `at` that it leads, and that the servers are available since `since`.
    pub fn note_claim(&mut self, leader: Name, at: Position, since: Position, state: &State) {
        let Some((last, _)) = state.activity.work.rhythm.last.filter(|_| self.open.is_none()) else {
            return;
        };
        let has_new_server = |host: &HostSpec| {
            let restart = state.fault_log.next_restart(host.name, last.time);
            host.is_replica() && restart.is_some()
        };
        let silence = at.time - last.max(since).time;
        if state
            .lease_bound
            .or(state.failover_bound())
            .is_some_and(|bound| silence > bound)
            && silence > state.activity.work.rhythm.longest_gap() * Rhythm::BEATS
            && state.has_steady_work()
            && !state.header.hosts.iter().any(has_new_server)
        {
            self.open = Some((last, leader, at));
        }
    }

    /// Reports an interruption when the work has resumed, which shows that the program had not run out of work.
    pub fn update(&mut self, state: &State) {
        let Some((next, _)) = state.activity.work.rhythm.last else {
            return;
        };
        let Some((last, leader, proof)) = self.open.take_if(|(last, ..)| *last < next) else {
            return;
        };
        let title = format!("{leader} led, but no replica worked for {}", next.time - last.time);
        let story = vec![
            format!("The work was steady until {:#} (#{}).", last.time, last.index),
            format!(
                "{} later, {leader} still led, and reached a healthy majority of the servers (#{}).",
                proof.time - last.time,
                proof.index
            ),
            format!("The work resumed (#{}).", next.index),
        ];
        let found = fact(Guarantee::Progress, title, story, &[last, proof, next], &[leader]);
        self.found.push(found.of_kind(Kind::Hang));
    }
}

fn stall(state: &State) -> Option<Fact> {
    let (last, host) = state.activity.work.rhythm.last.filter(|_| state.has_steady_work())?;
    let healed = state.phases.get(&RunPhase::Recovery)?;
    let end = state.phases.get(&RunPhase::Final)?;
    // The lack of a leader is another anomaly.
    let leader = state.beliefs.leaders().iter().next()?;
    let is_late = last < *healed && end.time >= healed.time + state.max_recovery_time()?;
    (is_late && state.recovery_obstacle().is_none()).then(|| {
        let title = format!(
            "{leader} leads, but no replica worked from {:#} until the end of the run",
            last.time
        );
        let story = vec![
            format!("{host} did the last work (#{}).", last.index),
            format!("All faults were healed (#{}).", healed.index),
            format!(
                "{} later, the work had not resumed (#{}).",
                end.time - healed.time,
                end.index
            ),
        ];
        let evidence = [last, *healed, *end];
        fact(Guarantee::Recovery, title, story, &evidence, &[host, *leader]).of_kind(Kind::Hang)
    })
}

fn judge(state: &State) -> Verdict {
    match stall(state) {
        Some(found) => Verdict::new(CHECKER.name, "the work did not resume".into(), vec![found.judge(state)]),
        None => Verdict::new(CHECKER.name, String::new(), Vec::new()),
    }
}
