//! Mutates a fault schedule. Like a fuzzer, the search notes the times at which a run reached new coverage. Each
//! mutation changes the schedule near one of these times, called a `Moment`.
use crate::generator::{Generator, MAX_FAULTS};
use crate::observation::Moment;
use crate::timers::scale;
use rand::RngExt;
use rand::seq::IndexedRandom;
use splitbrain_core::Nanos;
use splitbrain_core::fault::Target;
use splitbrain_core::script::{Condition, ScheduledFault};

/// [`Mutation::Repeat`] stops adding repetitions when the schedule has about this number of faults.
const MAX_REPEATED_FAULTS: u64 = 160;

const TARGETS: [Target; 9] = [
    Target::ServerOfLeader,
    Target::Leader,
    Target::NonLeader,
    Target::OldLeader,
    Target::Voter,
    Target::EventHost,
    Target::One,
    Target::Minority,
    Target::Majority,
];

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mutation {
    /// Changes the start of a fault.
    Move,
    /// Changes the duration of a fault.
    Stretch,
    /// Splits a fault into two halves, with a short gap between them.
    Split,
    Add,
    Drop,
    Retarget,
    /// Moves a fault to a time at which the run reached new coverage. If possible, the fault is triggered by the event
    /// that occurred at that time.
    Snap,
    /// Joins the beginning of this schedule to the end of another schedule.
    Splice,
    /// Keeps only the faults in a short time window, and repeats them periodically.
    Repeat,
}

impl Mutation {
    pub(crate) const ALL: [Mutation; 9] = {
        use Mutation::*;
        [Move, Stretch, Split, Add, Drop, Retarget, Snap, Splice, Repeat]
    };
}

impl Generator {
    /// Applies one mutation to the fault schedule `script`. The schedule must be sorted by time. `other` is the second
    /// schedule for `Mutation::Splice`, which joins two schedules.
    pub(crate) fn mutate(
        &mut self,
        mutation: Mutation,
        mut script: Vec<ScheduledFault>,
        moment: Moment,
        other: &[ScheduledFault],
    ) -> Vec<ScheduledFault> {
        if script.is_empty() {
            return other.to_vec();
        }
        let before = script.partition_point(|fault| fault.at <= moment.at);
        let index = before.saturating_sub(self.rng.random_range(1..=4));
        let short = self.timers.short(&mut self.rng);
        let any = self.timers.any(&mut self.rng);
        let fault = &mut script[index];
        match mutation {
            Mutation::Move if self.rng.random_bool(0.5) => fault.at = fault.at - short,
            Mutation::Move if fault.when.is_some() => fault.delay += short,
            Mutation::Move => fault.at += short,
            Mutation::Stretch => {
                let choices = [any, scale(fault.lasting, 0.5), fault.lasting * 2];
                fault.lasting = *choices.choose(&mut self.rng).expect("the array is not empty");
            }
            Mutation::Split => {
                fault.lasting = scale(fault.lasting, 0.5);
                let mut second = fault.clone();
                second.at += second.lasting + short;
                script.push(second);
            }
            Mutation::Add => {
                let added = self.draw(&[], &[], moment.at, any);
                script.push(self.snap(added, moment));
            }
            Mutation::Drop => drop(script.remove(index)),
            Mutation::Retarget => *fault = self.retarget(fault.clone(), &TARGETS),
            Mutation::Snap => *fault = self.snap(fault.clone(), moment),
            Mutation::Splice => {
                script.truncate(before);
                script.extend(other.iter().filter(|fault| fault.at > moment.at).cloned());
            }
            Mutation::Repeat => script = self.repeat(script, moment.at),
        }
        script.sort_by_key(|fault| fault.at);
        script.truncate(MAX_FAULTS);
        script
    }

    fn snap(&mut self, fault: ScheduledFault, moment: Moment) -> ScheduledFault {
        let mut fault = fault.at_time(moment.at);
        let trigger = moment.trigger.filter(|trigger| self.triggers.contains(trigger));
        fault.when = trigger.map(Condition::Event);
        let target = if fault.when.is_some() {
            Target::EventHost
        } else {
            Target::Leader
        };
        self.retarget(fault, &[target])
    }

    fn repeat(&mut self, mut script: Vec<ScheduledFault>, moment: Nanos) -> Vec<ScheduledFault> {
        let start = moment - self.timers.between(2.5, 6.0, &mut self.rng);
        let end = moment + self.timers.between(1.1, 2.5, &mut self.rng);
        script.retain(|fault| fault.at < end && fault.at + fault.lasting > start);
        for fault in &mut script {
            let lasting = (fault.at + fault.lasting).min(end) - fault.at.max(start);
            (fault.at, fault.lasting) = (fault.at - start, scale(lasting, 1.0));
        }
        let period = end - start + self.timers.short(&mut self.rng);
        let rounds = (self.time_limit.0 / period.0 + 1).min(MAX_REPEATED_FAULTS / (script.len() as u64 + 1) + 1);
        let shifted = |round| {
            script.iter().map(move |fault| ScheduledFault {
                at: fault.at + period * round,
                ..fault.clone()
            })
        };
        (0..rounds).flat_map(shifted).collect()
    }
}
