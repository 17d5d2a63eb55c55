//! Checks that a cluster can be upgraded from the last release, as [`rolling_upgrade`] describes.
//! Exits 1 and keeps the data if a check fails. Builds `raft` first, or takes `--raft PATH`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use behavioral_tests::cluster_options::ClusterOptions;
use behavioral_tests::operator::Operator;
use behavioral_tests::{command_line, rolling_upgrade};
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Checks that a running cluster of an older program can be upgraded to this one, node by node
#[derive(StructOpt)]
#[structopt(
    name = "rolling_upgrade",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    rolling_upgrade --from ../old/raft"
)]
struct Options {
    /// The older program `raft`, 0.6.0 or later
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    from: PathBuf,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

fn main() -> ExitCode {
    match run(&command_line::read()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("rolling_upgrade: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let program = options.cluster.program()?;
    let given =
        ClusterOptions { raft: Some(options.from.clone()), data: options.cluster.data.clone() };
    let (cluster, directory) = given.cluster(3, "rolling_upgrade-")?;
    println!("data          {}", directory.path().display());
    let moved = cluster.start().and_then(|mut cluster| {
        let operator = Operator { program, addresses: cluster.addresses(), variables: Vec::new() };
        rolling_upgrade::run(&mut cluster, operator)
    });
    if moved.is_err() {
        directory.keep();
    }
    moved
}
