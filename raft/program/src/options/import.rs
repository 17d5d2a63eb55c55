//! The arguments of `raft import`.

use std::path::PathBuf;

use moving::files::Drops;
use structopt::StructOpt;

/// Loads Redis RDB or AOF files into a running cluster
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "The cluster must be empty. Its clients can neither read nor write until all is\nloaded. If FILE turns out to be damaged, the cluster is emptied again.\n\nEXAMPLES:\n    raft import dump.rdb --at 127.0.0.1:7001\n    redis-cli -h old.example --rdb - | raft import -"
)]
pub struct Import {
    /// RDB file, append-only file or directory of these, of Redis or Valkey; or - for standard
    /// input. It may be compressed
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: PathBuf,
    /// Removes all keys and functions of the cluster first. FILE is checked before that, unless it
    /// is a pipe
    #[structopt(long)]
    pub replace: bool,
    /// ACL file with the Redis users [default: users.acl next to FILE, if it exists]
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub users: Option<PathBuf>,
    #[structopt(flatten)]
    pub drops: Drops,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}
