//! Checks that a cluster of processes loses no increment: 8 clients increment a key until 100,000
//! increments are acknowledged. Meanwhile the leader is killed and restarted ten times, and then
//! all nodes five times: together, or, every other time, the leader a moment after the others. With
//! `--sessions`, each client uses a session through nodes drawn at random, and asks for the outcome
//! of increments whose reply was lost: the final value must then equal the number of acknowledged
//! increments. Builds `raft` first, or takes `--raft PATH`. Exits 1 and keeps the data if a check
//! fails.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use behavioral_tests::cluster_options::ClusterOptions;
use behavioral_tests::command_line;
use behavioral_tests::counts::{self, Plan, Report};
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Checks that a cluster loses no acknowledged count while its nodes are killed
#[derive(StructOpt)]
#[structopt(
    name = "no_lost_counts",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    no_lost_counts --counts 20000"
)]
struct Options {
    /// Number of acknowledged counts after which the test ends
    #[structopt(long, value_name = "N", default_value = "100000")]
    counts: u64,
    /// Counts in sessions, where the outcome of each count must be known at the end
    #[structopt(long)]
    sessions: bool,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

fn main() -> ExitCode {
    match run(&command_line::read()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("no_lost_counts: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let (cluster, directory) = options.cluster.cluster(3, "no_lost_counts-")?;
    let plan = Plan {
        cluster,
        counts: options.counts,
        clients: 8,
        sessions: options.sessions,
        leader_kills: 10,
        kills_of_all: 5,
    };
    println!("data          {}", directory.path().display());
    let checked = counts::run(&plan).and_then(|report| check(&report, &plan));
    if checked.is_err() {
        println!("data is kept  {}", directory.path().display());
        directory.keep();
    }
    checked
}

fn check(report: &Report, plan: &Plan) -> Result<()> {
    println!("{report}");
    let uncertain = if plan.sessions { 0 } else { report.uncertain };
    let violations = counts::violations(&report.answers, uncertain, &report.finals);
    ensure!(violations.is_empty(), "a check failed: {}", violations.join("; "));
    Ok(())
}
