//! Options of the tools that cause the faults of `chaos`.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::path::{self, PathBuf};

use anyhow::Result;
use structopt::StructOpt;

use super::{kinds, needs};
use crate::cluster_options::ClusterOptions;

/// Names of kinds of faults.
pub type Kinds = BTreeSet<&'static str>;

#[allow(missing_docs, reason = "it would replace the help of each tool")]
#[derive(Debug, StructOpt)]
pub struct FaultOptions {
    /// Seed for the choice of faults [default: random]
    #[structopt(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Kinds of faults to leave out
    #[structopt(long, value_name = "KIND,...", parse(try_from_str = kinds_of))]
    pub without: Option<Kinds>,
}

impl FaultOptions {
    /// Returns the program `raft`, the seed and the faults to leave out. If the others need mounts
    /// of their own, this process first starts again with such.
    ///
    /// # Errors
    /// If there is no program, or this machine lacks what a fault needs.
    pub fn prepare(&self, cluster: &ClusterOptions) -> Result<(PathBuf, u64, Kinds)> {
        let without = self.without.clone().unwrap_or_default();
        let kinds = kinds::all().into_iter().filter(|kind| !without.contains(*kind)).collect();
        needs::check_programs(&kinds)?;
        let program = path::absolute(cluster.program()?)?;
        if needs::lacks_own_mounts(&kinds) {
            let mut arguments: Vec<OsString> = env::args_os().skip(1).collect();
            if cluster.raft.is_none() {
                arguments.splice(..0, ["--raft".into(), program.clone().into_os_string()]);
            }
            needs::enter_own_mounts(&arguments)?;
        }
        Ok((program, self.seed.unwrap_or_else(|| rand::random_range(0..1_000_000)), without))
    }
}

fn kinds_of(words: &str) -> Result<Kinds, String> {
    let kind = |word| {
        let all = || kinds::all().into_iter().map(kinds::word).collect::<Vec<_>>().join(", ");
        kinds::of_word(word).ok_or_else(|| format!("no kind '{word}'; there are {}", all()))
    };
    words.split(',').map(kind).collect()
}
