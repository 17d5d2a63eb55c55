//! The options of `raft member`.

use structopt::StructOpt;

/// Shows or changes the members of a running cluster
#[derive(Debug, StructOpt)]
#[structopt(after_help = "Each change first shows its plan, and how many failures the cluster \
         survives.\n\nEXAMPLES:\n    raft member list\n    raft member add 127.0.0.1:7004\n    \
         raft member replace 2 127.0.0.1:7005 --yes")]
pub enum Member {
    List(MemberList),
    Add(MemberAdd),
    Promote(MemberPromote),
    Remove(MemberRemove),
    Replace(MemberReplace),
    Move(MemberMove),
}

/// Shows the members, which of them vote, and their replication progress
#[derive(Debug, StructOpt)]
pub struct MemberList {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
}

// Options shared by all membership changes. A doc comment would replace the help of the
// subcommands.
#[derive(Debug, StructOpt)]
pub struct Change {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Shows the plan, and changes nothing
    #[structopt(long)]
    pub plan: bool,
    /// Does not ask for confirmation
    #[structopt(long, conflicts_with = "plan")]
    pub yes: bool,
}

/// Adds a running node created by `raft init --join`; a node with RAFT_CLUSTER_MEMBERS joins
/// automatically
#[derive(Debug, StructOpt)]
pub struct MemberAdd {
    /// Client address of the new node
    #[structopt(value_name = "HOST:PORT")]
    pub node: String,
    /// Adds it as a learner, which replicates the log but does not vote
    #[structopt(long)]
    pub learner: bool,
    /// Adds it even if it does not require the secret or TLS that all members require
    #[structopt(long)]
    pub allow_less_protection: bool,
    #[structopt(flatten)]
    pub change: Change,
}

/// Promotes a learner to a voter
#[derive(Debug, StructOpt)]
pub struct MemberPromote {
    /// The learner's name
    #[structopt(value_name = "NODE")]
    pub node: String,
    #[structopt(flatten)]
    pub change: Change,
}

/// Removes nodes, in one membership change
#[derive(Debug, StructOpt)]
pub struct MemberRemove {
    /// The nodes' names
    #[structopt(value_name = "NODE", required = true)]
    pub nodes: Vec<String>,
    #[structopt(flatten)]
    pub change: Change,
}

/// Replaces a member with a running node, in one membership change
#[derive(Debug, StructOpt)]
pub struct MemberReplace {
    /// Name of the member to replace
    #[structopt(value_name = "NODE")]
    pub old: String,
    /// Client address of the new node
    #[structopt(value_name = "HOST:PORT")]
    pub new: String,
    /// Adds it even if it does not require the secret or TLS that all members require
    #[structopt(long)]
    pub allow_less_protection: bool,
    #[structopt(flatten)]
    pub change: Change,
}

/// Changes a member's addresses; it must already be running at the new ones
#[derive(Debug, StructOpt)]
pub struct MemberMove {
    /// The node's name
    #[structopt(value_name = "NODE")]
    pub node: String,
    /// New client address; peers use the port + 10000, unless --peer is given
    #[structopt(value_name = "HOST:PORT")]
    pub client: String,
    /// New peer address
    #[structopt(long, value_name = "HOST:PORT")]
    pub peer: Option<String>,
    #[structopt(flatten)]
    pub change: Change,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_says_what_each_command_does() {
        let mut help = Vec::new();
        Member::clap().write_help(&mut help).expect("memory");
        let help = String::from_utf8(help).expect("text");
        for purpose in ["Adds a ", "Promotes a learner", "Removes nodes", "Replaces a member"] {
            assert!(help.contains(purpose), "{help}");
        }
    }
}
