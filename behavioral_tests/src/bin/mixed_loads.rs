//! The check of mixed loads; see [`behavioral_tests::mixed`]. Builds `raft` first, or takes
//! `--raft PATH`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use behavioral_tests::cluster_options::{ClusterOptions, conclude};
use behavioral_tests::{command_line, mixed};
use console::argument_parsers;
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Runs random pairs of heavy workloads, and fails if another client is harmed or the leader changes
#[derive(StructOpt)]
#[structopt(
    name = "mixed_loads",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    mixed_loads --duration 20m --seed 7"
)]
struct Options {
    /// How long to run
    #[structopt(long, value_name = "TIME", default_value = "3m", parse(try_from_str = argument_parsers::duration))]
    duration: Duration,
    /// Chooses the same pairs as an earlier run, instead of random ones
    #[structopt(long, value_name = "N")]
    seed: Option<u64>,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

fn main() -> ExitCode {
    conclude("mixed_loads", run(&command_line::read()))
}

fn run(options: &Options) -> Result<()> {
    let (cluster, directory) = options.cluster.cluster(3, "mixed_loads-")?;
    let result = mixed::run(cluster, options.duration, options.seed.unwrap_or_else(rand::random));
    if result.is_err() {
        println!("the nodes' logs and data are kept in {}", directory.path().display());
        directory.keep();
    }
    result
}
