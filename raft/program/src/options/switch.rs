//! The options of `raft switch`.

use migration::{source_server, switch};
use structopt::StructOpt;

/// Completes a migration from Redis, or rolls it back
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Run this while `raft follow` is running. It compares both sides, asks for
confirmation, blocks writes on the old server, compares the keys that have changed
since, and enables writes on the cluster. If anything fails, the old server accepts
writes as before.

EXAMPLES:
    raft switch redis://old.example:6379 --compare
    raft switch redis://old.example:6379 --at 127.0.0.1:7001,127.0.0.1:7002
    raft switch redis://old.example:6379 --back --save old.rdb")]
pub struct Switch {
    #[structopt(flatten)]
    pub old: source_server::Options,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    #[structopt(flatten)]
    pub how: switch::Options,
}
