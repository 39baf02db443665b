//! What the faults of a run did to its hosts. The checkers, the excuses and the causes all read it here.

mod chances;
mod conditions;
mod effects;
mod failovers;
mod impacts;
mod periods;
mod votes;

pub use chances::{Answers, Chance, ConditionLog};
pub use conditions::{Conditions, Electorate, Majority};
pub use effects::{Effect, least_size};
pub use failovers::FailoverGroup;
pub use impacts::{Impact, Impacts, Place, REACTION, notice_time};
pub use periods::reaches_majority;
pub use votes::{Vote, Votes};
