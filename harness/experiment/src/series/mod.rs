//! Series of runs: searches, sweeps and matrices, the executor that they share, and the baselines of their findings.
pub(crate) mod baseline;
pub(crate) mod baseline_additions;
pub mod corpus;
pub(crate) mod executor;
pub(crate) mod matrix;
pub(crate) mod search;
pub(crate) mod sweep;
