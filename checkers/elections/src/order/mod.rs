//! The detector *order*: a number fell, or two owners share one.
//!
//! Epochs, tokens, ids, revisions and positions of a log are such numbers. A source turns its events into [`Act`]s, an
//! [`Order`] finds their conflicts under a [`Rule`], and [`Terms`] word each conflict. A checker that needs no more
//! than this is a row of [`claims`], [`real_time`] or [`data`].

pub(crate) mod claims;
pub(crate) mod data;
mod detector;
pub(crate) mod real_time;
mod row;
mod terms;

pub(crate) use detector::{Act, Conflict, Order, Owner, Rule};
pub(crate) use terms::Terms;
