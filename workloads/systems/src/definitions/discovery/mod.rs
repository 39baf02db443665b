//! Finds the signal of a program in the history of a surveyed run. No function here does input or output.
//!
//! A *clue* is a log line or a field of a status page that exactly one replica shows. Most clues are accidents: one
//! replica started first, or has its own name on its page. A clue is *confirmed* if it moves to exactly one other
//! replica after the first replica is killed. Words only order the clues.
mod clues;
pub mod known;
pub mod message;
pub mod phrases;
mod step_down;
mod survey;
#[cfg(test)]
mod tests;
pub mod tokens;
pub mod words;

pub use clues::{Clue, Confirmed, clues, confirmed_clues};
pub use step_down::{StepDown, step_down};
pub use survey::Survey;
pub use words::Rank;
