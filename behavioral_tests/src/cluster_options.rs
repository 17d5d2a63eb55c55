//! Options of every tool that runs a cluster of processes. Unless a program is named, it is built
//! from the current sources, so that no older one is run by mistake.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use console::exit;
use structopt::StructOpt;
use testbed::Builder;

use crate::directory::DataDirectory;
use crate::program;

/// Maximum time that a cluster of living nodes may go without a leader or an answer.
pub const TIMEOUT: Duration = Duration::from_secs(60);

// Options that choose the program and its data folder.
#[allow(
    missing_docs,
    reason = "it would stand in the help of each tool, instead of the tool's own"
)]
#[derive(Debug, StructOpt)]
pub struct ClusterOptions {
    /// The program `raft`, instead of a release build of the sources
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    pub raft: Option<PathBuf>,
    /// Keeps the data in DIR, instead of a temporary folder
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub data: Option<PathBuf>,
}

impl ClusterOptions {
    /// Returns the path of the program `raft`, and builds it unless one was named.
    ///
    /// # Errors
    /// If the program cannot be built.
    pub fn program(&self) -> Result<PathBuf> {
        self.raft.clone().map_or_else(program::build, Ok)
    }

    /// Prepares a cluster and its data directory. The name of a temporary directory begins with
    /// `prefix`.
    ///
    /// # Errors
    /// If there is no program, or no disk to write to.
    pub fn cluster(&self, nodes: u16, prefix: &str) -> Result<(Builder, DataDirectory)> {
        let program = std::path::absolute(self.program()?)?;
        let directory = match &self.data {
            Some(path) => DataDirectory::Given(path.clone()),
            None => DataDirectory::temporary(prefix)?,
        };
        let builder = Builder::new(nodes).program(&program).timeout(TIMEOUT);
        Ok((builder.directory(&std::path::absolute(directory.path())?), directory))
    }
}

/// Prints the error of a tool, if any, and returns its exit code.
pub fn conclude(tool: &str, result: Result<()>) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    let (code, line) = exit::verdict(&error);
    eprintln!("{tool}: {}", line.unwrap_or_default());
    ExitCode::from(code)
}
