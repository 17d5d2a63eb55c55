//! The arguments of `raft takeover`.

use structopt::StructOpt;
use structopt::clap::ArgGroup;

use super::Change;

/// Switches or fails over to the standby site
#[derive(Debug, StructOpt)]
#[structopt(group = ArgGroup::with_name("mode"), after_help = "\
With --to, the nodes at that node's site become the voters, and those at the other
site become standbys. No write is lost, and the command is safe to repeat.
Without a flag, the voters and the standbys swap roles each time.
The command always shows its plan and asks for confirmation. See docs/sites.md.

EXAMPLES:
    raft takeover --to d.example
    raft takeover --force --at d.example:7001
    raft takeover --rejoin --at a.example:7001")]
pub struct Takeover {
    /// Planned switchover: makes the nodes at this node's site the voters. Both sites must be
    /// running
    #[structopt(long, value_name = "NODE", conflicts_with_all = &["force", "cancel", "rejoin", "resume"])]
    pub to: Option<String>,
    /// Failover: starts a new cluster from the most up-to-date standby when the voters are lost;
    /// writes may be lost
    #[structopt(long, group = "mode")]
    pub force: bool,
    /// Aborts an unfinished --force, so that the standbys resume replication
    #[structopt(long, group = "mode")]
    pub cancel: bool,
    /// Turns the nodes of a superseded cluster into standbys of the cluster that replaced it
    #[structopt(long, group = "mode")]
    pub rejoin: bool,
    /// Chooses the old cluster over any that has replaced it. First shut that one down
    #[structopt(long, group = "mode")]
    pub resume: bool,
    /// Excludes a node, such as an unreachable standby; may be given several times
    #[structopt(long, value_name = "NODE", number_of_values = 1, requires = "mode")]
    pub without: Vec<String>,
    #[structopt(flatten)]
    pub change: Change,
}
