//! Shows what a change of the members costs those who write: a cluster of 3 nodes grows to 5 and
//! shrinks to 3 again, and then each of the first nodes is replaced, all by `raft member`. Prints
//! how long each change took, and the longest time without an answered write meanwhile. Exits 1 and
//! keeps the data if an answered write is lost, the history is not linearizable, or a pause is too
//! long. Builds `raft` first, or takes `--raft PATH`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use behavioral_tests::changes::{self, NODES, Plan, Report};
use behavioral_tests::cluster_options::ClusterOptions;
use behavioral_tests::command_line;
use console::signals;
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Measures how long writes pause while members join, leave and are replaced, and checks that none
/// is lost
#[derive(StructOpt)]
#[structopt(
    name = "changing_members",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    changing_members --writes 5000 --keys 1000000 --kills --longest-pause 2000"
)]
struct Options {
    /// Writes per second, which are due at fixed times
    #[structopt(long, value_name = "N", default_value = "1000", parse(try_from_str = writes))]
    writes: u64,
    /// Keys that the cluster holds before the first change
    #[structopt(long, value_name = "N", default_value = "0")]
    keys: u64,
    /// Kills the leader during each replacement, and starts it again
    #[structopt(long)]
    kills: bool,
    /// Fails if no write is answered for longer than this, in milliseconds
    #[structopt(long, value_name = "MS")]
    longest_pause: Option<u64>,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

fn main() -> ExitCode {
    match run(&command_line::read()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("changing_members: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn writes(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|writes| (1..=1_000_000).contains(writes));
    number.ok_or_else(|| format!("'{text}': expected 1 to 1000000"))
}

fn run(options: &Options) -> Result<()> {
    signals::end_at_first().context("cannot wait for signals")?;
    let (cluster, directory) = options.cluster.cluster(NODES, "changing_members-")?;
    let Options { writes, keys, kills, .. } = *options;
    println!("data          {}", directory.path().display());
    let plan = Plan { cluster, writes, keys, kills };
    let checked = changes::run(&plan, &mut |step| println!("{step}"))
        .and_then(|report| check(&report, options.longest_pause));
    if checked.is_err() {
        println!("data is kept  {}", directory.path().display());
        directory.keep();
    }
    checked
}

fn check(report: &Report, longest_pause: Option<u64>) -> Result<()> {
    println!("{report}");
    ensure!(report.failures.is_empty(), "a check failed: {}", report.failures.join("; "));
    let most = longest_pause.map_or(Duration::MAX, Duration::from_millis);
    let pause = report.longest_pause;
    ensure!(pause <= most, "no write was answered for {pause:.0?}, longer than {most:?}");
    Ok(())
}
