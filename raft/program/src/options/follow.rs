//! The options of `raft follow`.

use std::path::PathBuf;

use moving::files::Drops;
use moving::server;
use structopt::StructOpt;

/// Keeps the cluster a copy of a running Redis or Valkey
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "It runs until `raft switch` ends the link; until then the cluster serves only\nreads. Stop it at any time: the next one goes on where it was.\n\nEXAMPLES:\n    raft follow redis://old.example:6379 --at 127.0.0.1:7001,127.0.0.1:7002\n    REDIS_PASSWORD=s3cret raft follow rediss://mover:@old.example --old-ca ca.pem"
)]
pub struct Follow {
    #[structopt(flatten)]
    pub old: server::Options,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Only tells what would come, and what stands in the way
    #[structopt(long)]
    pub plan: bool,
    /// Lets the copy replace other data, but none that a switch has opened for writes
    #[structopt(long)]
    pub replace: bool,
    /// Folder in which the copy and the stream wait [default: $TMPDIR, else /var/tmp]
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub spool: Option<PathBuf>,
    #[structopt(flatten)]
    pub drops: Drops,
}
