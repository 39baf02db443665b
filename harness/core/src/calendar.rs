//! The ticks of a plan with a schedule, and their events.
use crate::named::named_enum;
use crate::{Nanos, is_default};
use serde::{Deserialize, Serialize};

named_enum! {
    /// A change of the local time.
    pub enum TimeChange: "change of the time" {
        /// The clocks go forward, so some local times do not occur.
        Forward = "summer-time-begins",
        /// The clocks go back, so some local times occur twice.
        Back = "summer-time-ends",
    }
}

/// A time at which the job is due. Its *dates* count from the start of the run, and include all skipped time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tick {
    /// The local time, as the schedule states it.
    pub name: String,
    /// Date from which a job belongs to this tick.
    pub opens: Nanos,
    /// Date of the tick.
    pub due: Nanos,
    /// Other dates that the local time can mean at a change of the time.
    pub alternatives: Vec<Nanos>,
    /// The change of the time at this tick, or less than a day before it.
    pub change: Option<TimeChange>,
    /// Whether the ticks are so close that a fault can move a job to the time of another one.
    pub is_frequent: bool,
}

impl Tick {
    /// Returns all dates at which a scheduler may start the job.
    pub fn dates(&self) -> impl Iterator<Item = Nanos> {
        self.alternatives.iter().copied().chain([self.due])
    }

    /// Returns the event for one of its steps.
    pub fn event(&self, step: TickStep) -> TickEvent {
        TickEvent {
            tick: self.name.clone(),
            step,
            change: self.change,
            frequent: self.is_frequent,
        }
    }
}

/// What the clocks of a run have reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TickStep {
    /// Later jobs belong to this tick, and the previous one is over.
    Opens,
    /// The job is due.
    Due,
    /// One of the [`Tick::alternatives`].
    Alternative,
    /// The run waits no longer for the job.
    Closes,
}

/// Content of the event `tick`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TickEvent {
    /// See [`Tick::name`].
    pub tick: String,
    /// What has happened.
    pub step: TickStep,
    /// See [`Tick::change`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub change: Option<TimeChange>,
    /// See [`Tick::is_frequent`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub frequent: bool,
}

/// A step by which all clocks and timers of all hosts move forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    /// Length of the step.
    pub duration: Nanos,
    /// Whether the clock of the history moves too. It leaves out the time between two ticks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub counted: bool,
}
