//! Flags of `splitbrain study`.
use clap::{Args, Subcommand};
use splitbrain_core::Environment;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct StudyArgs {
    #[command(subcommand)]
    pub study: Study,
    /// Folder in which studies are stored
    #[arg(long, global = true, value_name = "DIR", default_value = "store")]
    pub store: PathBuf,
}

#[derive(Debug, Subcommand)]
pub enum Study {
    /// Count the messages of one election, and compare the counts with the theoretical formulas
    ///
    /// The election has no faults and no timeouts. The exit code is 1 if a count differs from its formula. A count that
    /// is averaged over 100 seeds may deviate from its formula by up to 5 %.
    Complexity(MessageComplexityArgs),
    /// Compare fencing methods on the same plan: no fencing, fencing tokens, and each STONITH device
    ///
    /// Example: splitbrain study fencing -- --system etcd-election --faults pause --targets leader
    Fencing {
        /// Plan file and flags of `run` [default: simulate the Bully protocol with epochs under network partitions]
        #[arg(last = true, value_name = "FLAGS OF run")]
        run: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct MessageComplexityArgs {
    /// Protocols, comma separated [default: all that have a formula]
    #[arg(long, value_delimiter = ',')]
    pub systems: Vec<String>,
    /// Numbers of members, comma separated
    #[arg(long, value_delimiter = ',', default_value = "3,5,10,50,100,1000")]
    #[arg(value_parser = clap::value_parser!(u32).range(2..=1000))]
    pub sizes: Vec<u32>,
    /// Environments, comma separated: `sim` or `local`. The `local` environment skips clusters with more than 10
    /// members
    #[arg(long, value_delimiter = ',', default_value = "sim")]
    pub env: Vec<Environment>,
    /// Number of random member orders for ring-chang-roberts. Their message counts are averaged
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub seeds: u32,
}
