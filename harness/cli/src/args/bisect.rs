//! Flags of `splitbrain bisect`.
use clap::{Arg, Args, ValueEnum};
use splitbrain_experiment::BisectOptions;

pub(super) const BISECT_HELP: &str = "The command installs each version that it tests, as --fetch does.

Exit codes:
  0    the first bad or the first good version was found
  2    usage error
  3    no tested version is bad, or none is good
  130  interrupted

Examples:
  splitbrain bisect restart-all --versions 0.3.11..0.3.17 --min-rate 50
  splitbrain bisect minimal.toml --servers etcd --of servers --versions 3.5.0..3.5.21,3.6.0..3.6.16";

pub(super) fn arrange_flag(arg: Arg) -> Arg {
    super::groups::arrange_for_series(arg, &["versions", "of", "servers", "checker", "min-rate", "jobs"])
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Bisection")]
pub struct BisectArgs {
    /// Versions from the oldest to the newest, comma separated. A range such as 5.1.0..5.9.0 counts one number up
    #[arg(long, value_name = "LIST", value_delimiter = ',', required = true)]
    pub versions: Vec<String>,
    /// Program to which the versions apply
    #[arg(long, default_value = "system")]
    pub of: Subject,
    /// Count only the anomalies of this checker [default: the checker of the first anomaly]
    #[arg(long, value_name = "NAME")]
    pub checker: Option<String>,
    /// Assume that a bad version shows the anomaly in at least this percentage of runs. A higher value needs fewer runs
    #[arg(long, value_name = "PERCENT", default_value_t = BisectOptions::default().min_rate)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=99))]
    pub min_rate: u8,
    /// Highest accepted probability that a bad version passes as good
    #[arg(long, value_name = "PERCENT", default_value_t = BisectOptions::default().error_rate)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=50))]
    pub error_rate: u8,
    /// Maximum number of concurrent runs [default: depends on the environment and the processors]
    #[arg(long, value_name = "N", value_parser = super::search::jobs())]
    pub jobs: Option<u32>,
}

/// Value of the flag `--of`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Subject {
    /// The library or the server of the system, as in --system NAME@VERSION
    System,
    /// The servers of a client library or of your program, as in --servers NAME@VERSION
    Servers,
}
