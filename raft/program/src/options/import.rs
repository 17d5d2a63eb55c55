//! The arguments of `raft import`.

use std::ffi::OsString;
use std::path::PathBuf;

use backup::selection::until::Until;
use migration::files::Drops;
use structopt::StructOpt;

/// Loads a backup or Redis files into a running cluster
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
With --keys, the cluster stays online and keeps its other keys, and a database in
the URL of --at limits the import to that one. Without --keys, the cluster must
be empty, clients can neither read nor write until the import finishes, and it
is emptied again if FILE turns out to be damaged.

EXAMPLES:
    raft import monday.raft --keys 'user:*'
    raft import s3:my-bucket/raft --until 83001 --keys cart:7 --keep-ttl --dry-run
    raft import dump.rdb --at 127.0.0.1:7001
    redis-cli -h old.example --rdb - | raft import -")]
pub struct Import {
    /// A backup, an archive or a stopped node's data directory; a Redis or Valkey RDB file,
    /// append-only file or a directory of these; or - for standard input. Files may be compressed
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: PathBuf,
    /// Adds only the keys that match this pattern, as in KEYS, while the cluster stays online; may
    /// be given several times
    #[structopt(
        long,
        value_name = "PATTERN",
        number_of_values = 1,
        conflicts_with = "users",
        parse(from_os_str)
    )]
    pub keys: Vec<OsString>,
    /// With --keys, also replaces keys that exist in the cluster
    #[structopt(long, requires = "keys")]
    pub overwrite: bool,
    /// With --keys, lists what would happen to each key, and changes nothing
    #[structopt(long, requires = "keys")]
    pub dry_run: bool,
    /// With --keys, gives each key the TTL that it had at the restored point in time, instead of
    /// its original expiry time
    #[structopt(long, requires = "keys")]
    pub keep_ttl: bool,
    /// Replays a log only up to this entry or time: 83001, 2027-01-31T14:05:00Z, @1801404300,
    /// '10 minutes ago', or the output of `date -Iseconds`
    #[structopt(long, value_name = "TIME|INDEX")]
    pub until: Option<Until>,
    /// Deletes all keys and functions in the cluster first. FILE is verified beforehand, unless it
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
