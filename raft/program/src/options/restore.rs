//! The arguments of `raft restore`.

use std::ffi::OsString;
use std::path::PathBuf;

use backup::selection::until::Until;
use config::Transport;
use messages::ClusterId;
use migration::files::AllowedDrops;
use structopt::StructOpt;
use structopt::clap::ArgGroup;

use super::Protection;

/// Restores a backup, an archive or Redis files
#[derive(Debug, StructOpt)]
#[structopt(group = ArgGroup::with_name("selection").multiple(true))]
#[structopt(after_help = "\
With --cluster, run this on any one host while the nodes run. It sends the data to
all of them, and switches once each has verified it. It shows its plan, and asks.
If nodes cannot start, run it without --cluster on each stopped host, and start them.
With DIR and --members, it creates the files of all nodes instead, like `raft init`.
FILE is verified completely before anything is written.

EXAMPLES:
    raft restore monday.raft --cluster
    raft restore s3:my-bucket/raft --cluster --until 2027-01-31T14:05:00Z
    raft restore s3:my-bucket/raft --drill
    raft restore dump.rdb ./new --secure --members a.example:7001,b.example:7001")]
pub struct Restore {
    /// A backup, a place with backups, an archive or a stopped node's data directory; a Redis or
    /// Valkey RDB file, append-only file or a directory of these; or - for standard input. Files
    /// may be compressed
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: Option<PathBuf>,
    /// Empty or new directory in which the files are created
    #[structopt(value_name = "DIR", requires = "members", parse(from_os_str))]
    pub folder: Option<PathBuf>,
    /// Restores all nodes of the running cluster, which move their old data aside
    #[structopt(long, requires = "file", conflicts_with_all = &["members", "config", "data", "save", "once", "drill"])]
    pub cluster: bool,
    /// With --cluster, excludes a host that is lost for good; may be given several times
    #[structopt(long, value_name = "NODE", number_of_values = 1, requires = "cluster")]
    pub without: Vec<String>,
    /// With --cluster, shows the plan, and changes nothing
    #[structopt(long, requires = "cluster", conflicts_with = "yes")]
    pub plan: bool,
    /// Does not ask for confirmation
    #[structopt(long)]
    pub yes: bool,
    /// Client address of each node, optionally prefixed with NAME=; peers use each port + 10000
    #[structopt(long, value_name = "HOST:PORT,...", conflicts_with_all = &["config", "data", "save"])]
    pub members: Vec<String>,
    /// The node's configuration file [default: $RAFT_CONFIG, the environment, or
    /// /etc/raft/raft.env]
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub config: Option<PathBuf>,
    /// The node's data directory [default: from its configuration]
    #[structopt(long, value_name = "DIR")]
    pub data: Option<String>,
    /// Writes the result to a backup file, or to standard output for -, without changing any node
    #[structopt(long, value_name = "FILE", conflicts_with_all = &["config", "data"], parse(from_os_str))]
    pub save: Option<PathBuf>,
    /// Runs a test restore of the newest backup and the archive in FILE, and compares them with the
    /// running cluster, without changing any node
    #[structopt(long, requires = "file", conflicts_with_all = &["members", "config", "data", "save", "supersede", "until", "keys", "db", "users"])]
    pub drill: bool,
    /// With --cluster or --drill, the addresses of the cluster [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Replaces the cluster that FILE was taken from, and any that has replaced that: their nodes stop
    /// when they hear of the new cluster
    #[structopt(long, conflicts_with_all = &["members", "save"])]
    pub supersede: bool,
    /// With --supersede, the client addresses of the old cluster, if FILE does not record them
    #[structopt(long, value_name = "HOST:PORT,...", requires = "supersede")]
    pub old_members: Option<String>,
    /// For an init container: does nothing if the node already belongs to a cluster, according to
    /// its data, its cluster.id or a running member
    #[structopt(long, conflicts_with_all = &["members", "save", "drill"])]
    pub once: bool,
    /// With --once, restores anyway if that cluster has this ID
    #[structopt(long, value_name = "ID", requires = "once", parse(try_from_str = cluster_id))]
    pub replaces: Option<ClusterId>,
    /// Replays a log only up to this entry or time: 83001, 2027-01-31T14:05:00Z, @1801404300,
    /// '10 minutes ago', or the output of `date -Iseconds`
    #[structopt(long, value_name = "TIME|INDEX")]
    pub until: Option<Until>,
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
    /// Restores the users and passwords of the source, even revoked ones
    #[structopt(long)]
    pub with_users: bool,
    /// ACL file with the Redis users [default: users.acl next to FILE, if it exists]
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub users: Option<PathBuf>,
    #[structopt(flatten)]
    pub drops: AllowedDrops,
    /// Transport between the nodes: zeromq or tcp [default: zeromq]
    #[structopt(long, value_name = "TRANSPORT", requires = "members")]
    pub transport: Option<Transport>,
    #[structopt(flatten)]
    pub protection: Protection,
}

impl Restore {
    /// Returns whether the operator has asked for the source's users.
    pub fn asks_for_users(&self) -> bool {
        self.with_users || self.users.is_some()
    }
}

fn cluster_id(text: &str) -> Result<ClusterId, &'static str> {
    let id = admin::protocol::report::id(text).filter(|_| text.len() == 16);
    id.map(ClusterId)
        .ok_or("expected 16 hexadecimal digits, the cluster ID shown by `raft status -o json`")
}
