//! The steps of a lock: which ones a program has, and what became of those that a fault has caught.
mod caught;
mod learned;

pub use caught::{CaughtSteps, StepCatch};
pub use learned::{Learned, Seen, Situation, second_change};

use splitbrain_core::added::AddedEvent;
use splitbrain_core::model::{LeaderShape, TypedEvent};
use splitbrain_core::{Body, Name};

/// Returns the host that `event` shows as elected, or as the worker of a new job.
pub fn winner(event: &TypedEvent, shape: LeaderShape) -> Option<Name> {
    match (&event.body, event.added()) {
        (Body::Elected { host, .. }, _) => Some(*host),
        (_, Some((host, AddedEvent::KeyElected { .. }))) => Some(host),
        (_, Some((host, added))) => shape.started_job(added).map(|_| host),
        _ => None,
    }
}
