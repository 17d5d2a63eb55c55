//! The arguments of `raft restore`.

use std::ffi::OsString;
use std::path::PathBuf;

use config::Transport;
use moving::files::Drops;
use structopt::StructOpt;

use super::{Protection, Until};

/// Creates a cluster from a backup, or from RDB or AOF files
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "The cluster is a new one, as `raft init` creates it: the old one's nodes refuse\nits nodes. All of FILE is checked before anything is written.\n\nEXAMPLE:\n    raft restore monday.raft ./new --secure --members a.example:7001,b.example:7001\n    raft restore dump.rdb ./new --members 127.0.0.1:7001"
)]
pub struct Restore {
    /// Backup that `raft backup` has written; an RDB file, an append-only file or a directory of
    /// these, of Redis or Valkey; or - for standard input. It may be compressed
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: Option<PathBuf>,
    /// Empty or new directory in which the files are created
    #[structopt(value_name = "DIR", parse(from_os_str))]
    pub folder: Option<PathBuf>,
    /// Client address of each node, optionally prefixed with NAME=; peers use each port + 10000
    #[structopt(long, value_name = "HOST:PORT,...", required = true)]
    pub members: Vec<String>,
    /// Replays an archive only up to this time (2027-01-31T14:05:00Z) or entry
    #[structopt(long, value_name = "TIME|INDEX")]
    pub until: Option<Until>,
    /// Includes only the keys that match this pattern, as in KEYS
    #[structopt(long, value_name = "PATTERN", parse(from_os_str))]
    pub keys: Option<OsString>,
    /// ACL file with the Redis users [default: users.acl next to FILE, if it exists]
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub users: Option<PathBuf>,
    #[structopt(flatten)]
    pub drops: Drops,
    /// Transport between the nodes: zeromq or tcp [default: zeromq]
    #[structopt(long, value_name = "TRANSPORT")]
    pub transport: Option<Transport>,
    #[structopt(flatten)]
    pub protection: Protection,
}
