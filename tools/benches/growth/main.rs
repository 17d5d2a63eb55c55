//! Measures how costs grow with the size of data, requests and clusters.
//!
//! - `commands`: the CPU time of every command and Lua function, beside Redis;
//! - `series`: whole clusters, along causes such as the number of keys or connections.

mod commands;
mod series;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use benchmark::directory::BenchDirectory;
use benchmark::options::{Hosting, Output};
use console::exit::Failure;
use console::signals;
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Measures how costs grow with the size of data, requests and clusters
#[derive(Debug, StructOpt)]
#[structopt(name = "growth", setting = AppSettings::DisableVersion)]
enum Benchmark {
    Commands(commands::Options),
    Series(series::Options),
}

// A doc comment on a flattened struct would replace the help of the subcommand.
#[derive(Debug, StructOpt)]
struct Common {
    /// The program to measure [default: `raft` in the directory of this one]
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    raft: Option<PathBuf>,
    /// Measures for a shorter time, and leaves out the largest sizes
    #[structopt(long)]
    quick: bool,
    #[structopt(flatten)]
    hosting: Hosting,
    #[structopt(flatten)]
    output: Output,
}

impl Common {
    /// Returns the directory in which the servers run.
    fn directory(&self) -> anyhow::Result<BenchDirectory> {
        let program = match &self.raft {
            Some(program) => std::path::absolute(program)?,
            None => std::env::current_exe()?.with_file_name("raft"),
        };
        ensure!(program.is_file(), "{} does not exist: build it, or use --raft", program.display());
        Ok(BenchDirectory::new(self.hosting.data.as_deref())?.for_program(program))
    }
}

fn run(benchmark: Benchmark) -> anyhow::Result<()> {
    signals::end_at_first().context("cannot wait for signals")?;
    match benchmark {
        Benchmark::Commands(options) => commands::run(&options),
        Benchmark::Series(options) => series::run(&options),
    }
}

fn main() -> ExitCode {
    let Err(error) = run(Benchmark::from_args()) else { return ExitCode::SUCCESS };
    eprintln!("growth: {error:#}");
    error.downcast_ref::<Failure>().map_or(ExitCode::FAILURE, |failure| failure.code().into())
}
