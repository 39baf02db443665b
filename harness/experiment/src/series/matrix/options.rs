//! Settings of a new matrix.
use crate::error::Error;
use crate::exit_code::FailOn;
use crate::harness::shard::Shard;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Environment, Nanos, Plan};

/// Converts the flags of `splitbrain run` to a plan. A matrix stores each run as a command line, and the crate
/// `splitbrain` defines the flags. Its function `parse_run_flags` has this type.
pub type ParseRunFlags = fn(&[String]) -> Result<Plan, Error>;

/// Settings of a matrix. Empty lists and `None` select the defaults of `splitbrain matrix`.
#[derive(Clone, Debug)]
pub struct MatrixOptions {
    /// Names of the systems.
    pub systems: Vec<String>,
    /// Sets of faults. The kinds in one set are separated by commas.
    pub faults: Vec<String>,
    /// Workloads of the runs.
    pub workloads: Vec<Workload>,
    /// Number of runs for each combination of system, faults and workload.
    pub seeds: u32,
    /// Seed from which the seeds of all runs are derived.
    pub seed: u64,
    /// Environment of all runs.
    pub env: Option<Environment>,
    /// Time limit of each plan, for example `30s`.
    pub time_limit: Option<String>,
    /// Options in the form `KEY=VALUE`. Systems without an option ignore it.
    pub options: Vec<String>,
    /// Option in the form `KEY=VALUE,...`. Each run is repeated for each value.
    pub vary: Option<String>,
    /// Maximum number of concurrent runs.
    pub jobs: Option<u32>,
    /// Time after which a run is stopped and counts as failed.
    pub cell_limit: Option<Nanos>,
    /// Whether to skip the runs that are impossible on this machine.
    pub skip_missing: bool,
    /// Results that count as failures.
    pub fail_on: FailOn,
    /// Part of the matrix to execute.
    pub shard: Option<Shard>,
    /// Other flags of `splitbrain run`, for each run.
    pub rest: Vec<String>,
    /// Command that creates this matrix again. The reports show it.
    pub command: String,
    /// Function that checks the command line of each run.
    pub parse_run_flags: ParseRunFlags,
}

impl MatrixOptions {
    /// Returns the settings for one run of each system.
    pub fn new(systems: &[&str], seed: u64, parse_run_flags: ParseRunFlags) -> MatrixOptions {
        MatrixOptions {
            systems: systems.iter().map(ToString::to_string).collect(),
            faults: Vec::new(),
            workloads: Vec::new(),
            seeds: 1,
            seed,
            env: None,
            time_limit: None,
            options: Vec::new(),
            vary: None,
            jobs: None,
            cell_limit: None,
            skip_missing: false,
            fail_on: FailOn::default(),
            shard: None,
            rest: Vec::new(),
            command: String::new(),
            parse_run_flags,
        }
    }
}
