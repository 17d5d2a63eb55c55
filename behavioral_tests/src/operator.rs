//! Runs the subcommands of `raft` on a cluster, as its operator would.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use console::exit::{FAILED, Failure};

use crate::cluster_options::TIMEOUT;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// What is needed to administer a cluster.
#[derive(Clone, Debug)]
pub struct Operator {
    /// The program `raft`.
    pub program: PathBuf,
    /// The client address of each node.
    pub addresses: Vec<String>,
    /// Environment variables for each subcommand, such as the password.
    pub variables: Vec<(&'static str, OsString)>,
}

impl Operator {
    /// Prepares a subcommand.
    pub fn raft(&self, subcommand: &str) -> Command {
        let mut command = isolated_command(&self.program);
        command.env("RAFT_AT", self.addresses.join(",")).envs(self.variables.clone());
        command.arg(subcommand);
        command
    }

    /// Repeats a subcommand until it succeeds, and returns its output.
    ///
    /// # Errors
    /// If it still fails after [`TIMEOUT`].
    pub fn insist(&self, subcommand: &str) -> Result<String> {
        retry(|| run_to_end(&mut self.raft(subcommand)))
    }
}

/// Prepares to run a program that neither Ctrl-C nor the user's own `RAFT_` variables reach.
pub fn isolated_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    let others = env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("RAFT_"));
    command.env_clear().envs(others).process_group(0);
    command
}

/// Repeats an attempt until it succeeds.
///
/// # Errors
/// The last one, after [`TIMEOUT`].
pub fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < TIMEOUT => thread::sleep(RETRY_INTERVAL),
            result => return result,
        }
    }
}

/// Runs a command, and returns its output.
///
/// # Errors
/// If it fails, with its exit code and all that it has printed.
pub fn run_to_end(command: &mut Command) -> Result<String> {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let name = Vec::from_iter(words.map(|word| word.to_string_lossy())).join(" ");
    let ended = command.output().with_context(|| format!("cannot run {name}"))?;
    let [output, errors] = [&ended.stdout, &ended.stderr].map(|text| String::from_utf8_lossy(text));
    let code = ended.status.code().map_or(FAILED, |code| code as u8);
    let text = format!("{name} failed ({}): {output}{}", ended.status, errors.trim());
    ensure!(ended.status.success(), Failure::new(code, text));
    Ok(output.into_owned())
}
