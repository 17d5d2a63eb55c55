//! The options of `raft backup`.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use backup::full::file::Format;
use store::export::Target;
use structopt::StructOpt;
use structopt::clap::ArgGroup;

/// Writes all data of a running cluster to a file
#[derive(Debug, StructOpt)]
#[structopt(group = ArgGroup::with_name("selection").multiple(true))]
#[structopt(after_help = "\
The backup is a consistent snapshot with every write that was acknowledged before
the command began. The file gets its final name only after it has been synced to disk,
its checksums have been verified, it has been loaded as a test, and its digest has
been compared with those of the other nodes.

EXAMPLES:
    raft backup monday.raft --at 127.0.0.1:7002
    raft backup --to s3:my-bucket/raft --keep 7
    raft backup - | gzip > monday.raft.gz
    raft backup staging.raft --db 4
    raft backup users.txt --keys 'user:*' --format redis
    redis-cli --pipe < users.txt
    raft backup dump.rdb --format rdb --target redis-8.0 --users users.acl")]
pub struct Backup {
    /// New file, or - for standard output; an existing file is never overwritten
    #[structopt(value_name = "FILE", required_unless = "to", parse(from_os_str))]
    pub file: Option<PathBuf>,
    /// Stores the backup in this directory or rclone path, in a file named after the cluster and
    /// the time, and verifies the stored copy
    #[structopt(long, value_name = "PLACE", conflicts_with_all = &["file", "keys", "db", "format"], parse(from_os_str))]
    pub to: Option<PathBuf>,
    /// With --to, keeps this many of the cluster's newest backups there, and deletes the older ones
    #[structopt(long, value_name = "NUMBER", requires = "to")]
    pub keep: Option<NonZeroUsize>,
    /// With --to, the space to keep free on a local volume, as for `raft archive`
    #[structopt(long, value_name = "SIZE", requires = "to", parse(try_from_str = super::archive::size))]
    pub reserve: Option<u64>,
    /// Address of the node, or several to try [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// If the node has no leader, backs up its applied state, which may be missing acknowledged
    /// writes
    #[structopt(long)]
    pub allow_stale: bool,
    /// Backs up this node's data, even if other nodes hold different data
    #[structopt(long, conflicts_with = "to")]
    pub no_compare: bool,
    /// Includes only the keys that match this pattern, as in KEYS; may be given several times
    #[structopt(
        long,
        value_name = "PATTERN",
        number_of_values = 1,
        group = "selection",
        parse(from_os_str)
    )]
    pub keys: Vec<OsString>,
    /// Includes only the keys in this database; may be given several times
    #[structopt(long, value_name = "NUMBER", number_of_values = 1, group = "selection", parse(try_from_str = client::url::database))]
    pub db: Vec<u8>,
    /// With --keys or --db, also includes the users and their password hashes
    #[structopt(long, requires = "selection")]
    pub with_users: bool,
    /// File format: raft (native), rdb (for Redis and Valkey) or redis (commands for `redis-cli
    /// --pipe`)
    #[structopt(long, value_name = "FORMAT", default_value = "raft")]
    pub format: Format,
    /// For rdb: the server that loads the file, such as redis-6.2, redis-8.0 or valkey-9 [default:
    /// redis-7.0, which all later versions can load]
    #[structopt(long, value_name = "NAME-VERSION")]
    pub target: Option<Target>,
    /// For rdb: omits data that the target does not support, such as TTLs of hash fields
    #[structopt(long)]
    pub drop_unsupported: bool,
    /// For rdb: also writes the users to this new file, for `aclfile` in redis.conf
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub users: Option<PathBuf>,
}
