#![doc = include_str!("../README.md")]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![deny(missing_docs)]

#[cfg(test)]
extern crate self as splitbrain_linear;

mod engine;
pub mod formats;
pub mod models;

pub use engine::{
    Call, CheckResult, Counterexample, Limits, Model, NEVER_COMPLETED, OnlineChecker, Outcome, UnplacedCall,
    check_linearizability, find_counterexample, find_valid_order,
};

/// Returns the value of the environment variable `name`, which configures a test.
#[cfg(test)]
fn setting(name: &str) -> Option<u64> {
    let (_, value) = std::env::vars().find(|(key, _)| key == name)?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}
