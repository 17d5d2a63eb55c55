//! `raft completions`: prints a shell completion script.

use console::print;
use structopt::StructOpt;

use crate::options::{self, Options};

/// Runs the subcommand.
pub fn completions(options: options::Completions) -> anyhow::Result<()> {
    let mut script = Vec::new(); // clap would panic at a closed pipe
    Options::clap().gen_completions_to("raft", options.shell, &mut script);
    Ok(print::text(String::from_utf8_lossy(&script))?)
}
