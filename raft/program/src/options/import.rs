//! The arguments of `raft import`.

use std::ffi::OsString;
use std::path::PathBuf;

use backup::selection::until::Until;
use migration::files::AllowedDrops;
use structopt::StructOpt;
use structopt::clap::ArgGroup;

/// Loads a backup or Redis files into a running cluster
#[derive(Debug, StructOpt)]
#[structopt(group = ArgGroup::with_name("selection").multiple(true))]
#[structopt(after_help = "\
With --keys or --db, the cluster stays online and keeps its other keys. A database
in the URL of --at limits --keys to that one. Without either option, the cluster
must be empty, clients can neither read nor write until the import finishes, and
it is emptied again if FILE turns out to be damaged.

EXAMPLES:
    raft import monday.raft --keys 'user:*'
    raft import s3:my-bucket/raft --until 83001 --keys cart:7 --keep-ttl --dry-run
    raft import s3:my-bucket/raft --until 83001 --db 4
    raft import dump.rdb --at 127.0.0.1:7001
    redis-cli -h old.example --rdb - | raft import -")]
pub struct Import {
    /// A backup, a place with backups, an archive or a stopped node's data directory; a Redis or
    /// Valkey RDB file, append-only file or a directory of these; or - for standard input. Files
    /// may be compressed
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: PathBuf,
    /// Adds only the keys that match this pattern, as in KEYS, while the cluster stays online; may
    /// be given several times
    #[structopt(
        long,
        value_name = "PATTERN",
        number_of_values = 1,
        group = "selection",
        parse(from_os_str)
    )]
    pub keys: Vec<OsString>,
    /// Adds only the keys in this database, while the cluster stays online; may be given several times
    #[structopt(long, value_name = "NUMBER", number_of_values = 1, group = "selection", parse(try_from_str = client::url::database))]
    pub db: Vec<u8>,
    /// With --keys or --db, also replaces keys that exist in the cluster
    #[structopt(long, requires = "selection")]
    pub overwrite: bool,
    /// With --keys or --db, lists what would happen to each key, and changes nothing
    #[structopt(long, requires = "selection")]
    pub dry_run: bool,
    /// With --keys or --db, gives each key the TTL that it had at the restored point in time,
    /// instead of its original expiry time
    #[structopt(long, requires = "selection")]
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
    #[structopt(long, value_name = "FILE", conflicts_with_all = &["keys", "db"], parse(from_os_str))]
    pub users: Option<PathBuf>,
    #[structopt(flatten)]
    pub drops: AllowedDrops,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}
