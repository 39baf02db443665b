//! Checkers of Splitbrain's own storage. It numbers the writes that it accepts, so clocks and delays do not matter.

mod answers;
mod damage;
mod exactly_once;
mod lock_out;
mod log;
mod stonith;

pub(crate) use answers::ORDER;
pub(crate) use damage::DAMAGE;
pub(crate) use exactly_once::EXACTLY_ONCE;
pub(crate) use lock_out::LOCK_OUT;
pub(crate) use stonith::STONITH;
