//! The arguments of the small subcommands that query or administer a running cluster.

use std::time::Duration;

use console::argument_parsers;
use structopt::StructOpt;

/// Takes a snapshot on one node, and waits for it to finish
#[derive(Debug, StructOpt)]
#[structopt(after_help = "EXAMPLES:\n    raft snapshot\n    raft snapshot --at 127.0.0.1:7002")]
pub struct Snapshot {
    /// Address of the node, or several to try [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}

/// Lists the clients of all nodes, or disconnects a user
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Connections of one host to one node are listed together if their user, name and use
of TLS are the same. The load is measured for about a second.

EXAMPLES:
    raft clients
    raft clients --disconnect app")]
pub struct Clients {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Closes all connections of this user; clients can log in again unless the user is off
    #[structopt(long, value_name = "USER")]
    pub disconnect: Option<String>,
    /// Output format of the list
    #[structopt(short = "o", long, value_name = "FORMAT", default_value = "table", possible_values = &["table", "json"], case_insensitive = true, parse(from_str = argument_parsers::in_lower_case))]
    pub output: String,
}

/// Compares the data of all nodes and scrubs their files
#[derive(Debug, StructOpt)]
#[structopt(after_help = "EXAMPLES:\n    raft verify\n    raft verify --at 127.0.0.1:7002")]
pub struct Verify {
    /// Address of a node, or several to try [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}

/// Raises the feature level after an upgrade; irreversible
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
After you upgrade the nodes, the cluster keeps its previous feature level, so that
nodes of the older version can still run in it and you can roll back. Run this
command to enable the new features. `raft status` shows the level.

EXAMPLE:
    raft upgrade --at 127.0.0.1:7001")]
pub struct Upgrade {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}

/// Transfers leadership to another node
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
A leader that is shut down transfers leadership automatically.

EXAMPLES:
    raft transfer
    raft transfer 2 --at 127.0.0.1:7001")]
pub struct Transfer {
    /// Name of the new leader [default: the most up-to-date voter]
    #[structopt(value_name = "NODE")]
    pub node: Option<String>,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}

/// Changes a cluster-wide setting
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
lease: how long the leader serves reads locally after a majority has confirmed
it; 0 (the default) to 100ms. Reads get faster; after a leader fails, writes
wait that much longer. The nodes' clocks must run at nearly the same rate,
also on virtual machines.

EXAMPLE:
    raft set lease 25ms")]
pub struct Set {
    /// Name of the setting
    #[structopt(value_name = "SETTING", possible_values = &["lease"], case_insensitive = true, parse(from_str = argument_parsers::in_lower_case))]
    pub setting: String,
    /// The new value
    #[structopt(value_name = "VALUE", parse(try_from_str = argument_parsers::duration))]
    pub value: Duration,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}

// A doc comment here would replace the help of the subcommands.
#[derive(Debug, StructOpt)]
pub struct Why {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}
