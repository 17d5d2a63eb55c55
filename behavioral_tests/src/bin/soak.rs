//! The soak test; see `docs/internals/soak.md`. Builds `raft` first, or takes `--raft PATH`.

use std::path::{self, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Result, ensure};
use behavioral_tests::chaos::options::FaultOptions;
use behavioral_tests::cluster_options::{ClusterOptions, conclude};
use behavioral_tests::command_line;
use behavioral_tests::operator::run_to_end;
use behavioral_tests::soak::{self, NODES, Plan};
use console::argument_parsers;
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Runs applications on five nodes under faults, and fails on a lost write or on steady growth
#[derive(StructOpt)]
#[structopt(
    name = "soak",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    soak --duration 90m --from ../old/raft"
)]
struct Options {
    /// How long to run, such as 90m or 48h; Ctrl-C finishes early
    #[structopt(long, value_name = "TIME", default_value = "30m", parse(try_from_str = argument_parsers::duration))]
    duration: Duration,
    /// Starts on this older `raft`, 0.5.0 or later, and upgrades before the faults
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    from: Option<PathBuf>,
    #[structopt(flatten)]
    faults: FaultOptions,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

fn main() -> ExitCode {
    conclude("soak", run(command_line::read()))
}

fn run(Options { duration, from, faults, cluster }: Options) -> Result<()> {
    ensure!(cfg!(target_os = "linux"), "needs Linux, since it measures the nodes through /proc");
    let (program, seed, without) = faults.prepare(&cluster)?;
    let upgrades = from.is_some();
    let first = path::absolute(from.as_ref().unwrap_or(&program))?;
    for program in [&first, &program] {
        run_to_end(Command::new(program).arg("--version"))?;
    }
    let (cluster, kept) =
        ClusterOptions { raft: Some(first), ..cluster }.cluster(NODES, "soak-")?;
    let directory = path::absolute(kept.path())?;
    kept.keep();
    soak::run(&Plan { cluster, program, upgrades, directory, duration, seed, without })
}
