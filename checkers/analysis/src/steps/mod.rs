//! The steps of a lock: which ones a program has, and what became of those that a fault has caught.
mod caught;
mod learned;

pub use caught::{CaughtRequest, CaughtSteps, StepCatch};
pub use learned::{Learned, Seen, Situation, second_change};

use splitbrain_core::sources::Sources;
use splitbrain_core::{Body, Event, Name};

/// Returns the host that `event` shows as elected, or as the worker of a new job.
pub fn winner(event: &Event, sources: Sources) -> Option<Name> {
    match &event.body {
        Body::Elected { host, .. } | Body::KeyElected { host, .. } => Some(*host),
        body => sources.started_job(body).and(body.host()),
    }
}
