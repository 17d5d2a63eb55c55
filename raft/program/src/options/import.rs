//! The arguments of `raft import`.

use std::ffi::OsString;
use std::path::PathBuf;

use moving::files::Drops;
use structopt::StructOpt;

use super::Until;

/// Loads a backup or Redis files into a running cluster
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
With --keys, the cluster keeps serving, and keeps its other keys. Otherwise it
must be empty, its clients can neither read nor write until all is loaded, and it
is emptied again if FILE turns out to be damaged.

EXAMPLES:
    raft import monday.raft --keys 'user:*'
    raft import dump.rdb --at 127.0.0.1:7001
    redis-cli -h old.example --rdb - | raft import -")]
pub struct Import {
    /// Backup or archive; an RDB file, an append-only file or a directory of these, of Redis or
    /// Valkey; or - for standard input. A file may be compressed
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: PathBuf,
    /// Adds only the keys that match this pattern, as in KEYS, while the cluster serves
    #[structopt(long, value_name = "PATTERN", conflicts_with = "users", parse(from_os_str))]
    pub keys: Option<OsString>,
    /// With --keys, also replaces keys that exist in the cluster
    #[structopt(long, requires = "keys")]
    pub overwrite: bool,
    /// Replays an archive only up to this time (2027-01-31T14:05:00Z) or entry
    #[structopt(long, value_name = "TIME|INDEX")]
    pub until: Option<Until>,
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
