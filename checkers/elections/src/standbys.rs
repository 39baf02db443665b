//! Reports the candidates that did not take over at the end of a run, although no other candidate was left.
//!
//! Such a candidate looks healthy, and the cluster works until its last good candidate fails. The result is a hazard,
//! unless the plan promises `standbys`.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::count;
use crate::state::State;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Standbys.name(),
    about: "at the end, each candidate takes over when the others are killed (`run --check-standbys`)",
    applies: |header| header.plan.check_standbys == Some(true),
    new: || Box::<Standbys>::default(),
};

#[derive(Default)]
struct Standbys {
    elected: u64,
    stuck: Vec<Anomaly>,
}

impl Checker for Standbys {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        match event.body {
            Body::Standby { elected: true, .. } => self.elected += 1,
            Body::Standby { host, duration, .. } => {
                let title = format!("the standby {host} did not take over");
                let story = vec![format!(
                    "After the recovery, each candidate that led was killed. {host} still ran, but was not elected \
                     within {duration} (#{}).",
                    event.index
                )];
                let found = fact(Guarantee::Standbys, title, story, &[event.position()], &[host]);
                self.stuck.push(found.judge(state));
            }
            _ => {}
        }
    }

    fn finish(&mut self, _: &State) -> Verdict {
        if self.elected == 0 {
            return Verdict::not_applicable(CHECKER.name, "the run ended without a leader, or ended early");
        }
        let led = count(self.elected, "candidate", "candidates");
        let stuck = self.stuck.len();
        let summary = format!("{led} led in turn, and {stuck} did not");
        Verdict::new(CHECKER.name, summary, std::mem::take(&mut self.stuck))
    }
}
