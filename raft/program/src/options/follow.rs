//! The options of `raft follow`.

use std::path::PathBuf;

use console::units;
use migration::files::AllowedDrops;
use migration::source_server;
use structopt::StructOpt;

/// Replicates from Redis or Valkey, for a migration
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Runs until `raft switch` completes the migration. Until then, the cluster is
read-only. If this command is stopped, it resumes when it is restarted.

EXAMPLES:
    raft follow redis://old.example:6379 --at 127.0.0.1:7001,127.0.0.1:7002
    REDIS_PASSWORD=s3cret raft follow rediss://mover:@old.example --old-ca ca.pem")]
pub struct Follow {
    #[structopt(flatten)]
    pub old: source_server::Options,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Only shows what would be migrated, and what blocks the migration
    #[structopt(long)]
    pub plan: bool,
    /// Replaces the cluster's data, unless clients have written to it since a switch
    #[structopt(long)]
    pub replace: bool,
    /// Copies the data even if the cluster lacks a password, TLS or restrictions of the old server
    #[structopt(long)]
    pub allow_less_protection: bool,
    /// Directory that buffers the full copy and the replication stream [default: $TMPDIR, else
    /// /var/tmp]
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub spool: Option<PathBuf>,
    /// Stops reading from the old server while this much of its stream is buffered (at least 1MiB)
    #[structopt(long, value_name = "SIZE", default_value = "4GiB", parse(try_from_str = units::size))]
    pub spool_limit: u64,
    #[structopt(flatten)]
    pub drops: AllowedDrops,
}
