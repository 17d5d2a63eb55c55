//! The arguments of `raft recover`.

use std::path::PathBuf;

use backup::selection::until::Until;
use config::Transport;
use structopt::StructOpt;

use super::{Change, Protection};

/// Rebuilds a cluster after a majority of its nodes is lost
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Start all hosts, with empty data directories where disks are lost, and run this
on any one of them. The cluster continues from the most recent log. Entries that
only the lost disks had are lost. The command shows its plan, and asks.
With --from, it reads the data directories of stopped nodes instead.

EXAMPLES:
    raft recover
    raft recover --without b --without c
    raft recover --from n1 --from n3 --save recovered.raft")]
pub struct Recover {
    /// With --from, an empty or new directory in which the files of a new cluster are created
    #[structopt(value_name = "DIR", requires = "from", parse(from_os_str))]
    pub folder: Option<PathBuf>,
    /// Excludes a host that is lost for good; may be given several times
    #[structopt(long, value_name = "NODE", number_of_values = 1)]
    pub without: Vec<String>,
    /// Data directory of a stopped node; may be given several times
    #[structopt(long, value_name = "DIR", number_of_values = 1, conflicts_with_all = &["without", "at", "yes"], parse(from_os_str))]
    pub from: Vec<PathBuf>,
    /// With DIR, the client address of each node, optionally prefixed with NAME=; peers use each
    /// port + 10000
    #[structopt(long, value_name = "HOST:PORT,...", requires = "from")]
    pub members: Vec<String>,
    /// With --from, writes a backup file for `raft restore`, instead of creating a cluster with DIR
    /// and --members
    #[structopt(long, value_name = "FILE", requires = "from", conflicts_with_all = &["folder", "members"], parse(from_os_str))]
    pub save: Option<PathBuf>,
    /// Point-in-time recovery: keeps the log only up to this entry (41@3, 41) or time
    /// (2027-01-31T14:05:00Z, '10 minutes ago')
    #[structopt(long, value_name = "POSITION|TIME")]
    pub until: Option<Until>,
    /// With DIR, the transport between the nodes: zeromq or tcp [default: zeromq]
    #[structopt(long, value_name = "TRANSPORT", requires = "from")]
    pub transport: Option<Transport>,
    #[structopt(flatten)]
    pub change: Change,
    #[structopt(flatten)]
    pub protection: Protection,
}
