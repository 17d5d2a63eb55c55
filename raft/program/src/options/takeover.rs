//! The arguments of `raft takeover`.

use structopt::StructOpt;
use structopt::clap::ArgGroup;

use super::Change;

/// Lets the standby site take over
#[derive(Debug, StructOpt)]
#[structopt(group = ArgGroup::with_name("mode"), after_help = "\
With --to, that node's site votes and the other stands by. No write is lost, and it is safe to repeat.
Without a flag, the voters and the standbys trade places each time.
Each form shows what it will do, and asks. See docs/sites.md.

EXAMPLES:
    raft takeover --to d.example
    raft takeover --force --at d.example:7001
    raft takeover --rejoin --at a.example:7001")]
pub struct Takeover {
    /// Makes the site of this node vote, while both sites run
    #[structopt(long, value_name = "NODE", conflicts_with_all = &["force", "cancel", "rejoin", "resume"])]
    pub to: Option<String>,
    /// Starts a new cluster from the newest standby, when the voters are gone; writes may be lost
    #[structopt(long, group = "mode")]
    pub force: bool,
    /// Lets the standbys follow again after an unfinished --force
    #[structopt(long, group = "mode")]
    pub cancel: bool,
    /// Makes the nodes of a superseded cluster standbys of its successor
    #[structopt(long, group = "mode")]
    pub rejoin: bool,
    /// Lets a superseded cluster serve again, after its successor was shut down
    #[structopt(long, group = "mode")]
    pub resume: bool,
    /// Leaves a node out, such as a standby that does not answer; may be given several times
    #[structopt(long, value_name = "NODE", number_of_values = 1, requires = "mode")]
    pub without: Vec<String>,
    #[structopt(flatten)]
    pub change: Change,
}
