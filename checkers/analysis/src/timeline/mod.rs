//! What the faults of a run did to its hosts. The checkers, the excuses and the causes all read it here.

mod effects;
mod impacts;

pub use effects::Effect;
pub use impacts::{Impact, Impacts, Place, REACTION, notice_time};
