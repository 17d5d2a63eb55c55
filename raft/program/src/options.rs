//! The command line: its options and their help texts. Contains no defaults that depend on a file,
//! and does no work.

mod archive;
mod backup;
mod cluster;
mod doctor;
mod follow;
mod import;
mod inspect;
mod member;
mod proxy;
mod recover;
mod restore;
mod switch;
mod takeover;
mod web;

use std::ffi::OsString;
use std::num::{NonZeroU16, NonZeroUsize};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use benchmark::Bench;
use config::Transport;
use config::create::PEER_PORT_OFFSET;
use console::argument_parsers;
use structopt::StructOpt;
use structopt::clap::{AppSettings, Shell};

pub use self::archive::Archive;
pub use self::backup::Backup;
pub use self::cluster::{Clients, Set, Snapshot, Transfer, Upgrade, Verify, Why};
pub use self::doctor::Doctor;
pub use self::follow::Follow;
pub use self::import::Import;
pub use self::inspect::Inspect;
pub use self::member::{Change, Member, MemberList, MemberMove};
pub use self::proxy::Proxy;
pub use self::recover::Recover;
pub use self::restore::Restore;
pub use self::switch::Switch;
pub use self::takeover::Takeover;
pub use self::web::Web;

/// A replicated, fault-tolerant key-value store that any Redis client can use
#[derive(Debug, StructOpt)]
#[structopt(
    name = "raft",
    global_settings = &[AppSettings::VersionlessSubcommands],
    after_help = "EXAMPLE:\n    raft demo\n\nEach subcommand has its own --help, with an example."
)]
pub enum Options {
    Demo(Demo),
    Run(Run),
    Init(Init),
    Serve(Serve),
    Proxy(Proxy),
    Cli(Cli),
    Watch(Watch),
    CheckConfig(CheckConfig),
    Status(Status),
    Web(Web),
    Backup(Backup),
    Archive(Archive),
    Restore(Restore),
    Follow(Follow),
    Recover(Recover),
    Import(Import),
    Switch(Switch),
    Snapshot(Snapshot),
    Verify(Verify),
    Upgrade(Upgrade),
    Transfer(Transfer),
    Takeover(Takeover),
    Set(Set),
    /// Diagnoses a slow or unhealthy cluster, and suggests fixes
    #[structopt(after_help = "EXAMPLE:\n    raft doctor --at 127.0.0.1:7001 --last 5m")]
    Doctor(Doctor),
    Clients(Clients),
    /// Explains why the current leader was elected
    #[structopt(after_help = "EXAMPLE:\n    raft why-leader --at 127.0.0.1:7001")]
    WhyLeader(Why),
    /// Explains why the nodes cannot elect a leader
    #[structopt(after_help = "EXAMPLE:\n    raft why-no-leader --at 127.0.0.1:7001")]
    WhyNoLeader(Why),
    Member(Member),
    Inspect(Inspect),
    Bench(Bench),
    Completions(Completions),
    #[cfg(feature = "grpc")]
    Conformance(Conformance),
    Guard(Guard),
}

impl Options {
    /// Returns whether one of the packaged services runs this, so that its output is a log.
    pub fn is_service(&self) -> bool {
        match self {
            Options::Serve(_) | Options::Proxy(_) => true,
            Options::Archive(archive) => !archive.forget,
            Options::Follow(follow) => !follow.plan,
            Options::Backup(backup) => backup.to.is_some(),
            Options::Restore(restore) => restore.drill,
            Options::CheckConfig(check) => check.systemd,
            _ => false,
        }
    }
}

/// Starts a local cluster with an interactive prompt
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "EXAMPLES:\n    raft demo\n    raft demo --web\n    raft demo -e 'incr hits' -e 'kill leader' -e 'incr hits'\n    echo status | raft demo --nodes 5"
)]
pub struct Demo {
    /// Number of nodes, 1 to 9
    #[structopt(long, value_name = "N", default_value = "3")]
    pub nodes: usize,
    /// Makes the last node a witness, which votes but has no data
    #[structopt(long)]
    pub witness: bool,
    /// Runs LINE instead of showing a prompt; may be given several times
    #[structopt(
        short = "e",
        value_name = "LINE",
        number_of_values = 1,
        allow_hyphen_values = true
    )]
    pub lines: Vec<String>,
    /// Keeps the nodes' data in DIR instead of a temporary directory
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub keep: Option<PathBuf>,
    /// Slows the cluster down so that you can watch it: heartbeat 1 s, election timeout 3 s, client
    /// timeout 15 s
    #[structopt(long)]
    pub slow: bool,
    /// Opens a live page of the cluster in the browser; keeps running after a script ends
    #[structopt(long)]
    pub web: bool,
    /// Transport between the nodes: zeromq or tcp [default: zeromq]
    #[structopt(long, value_name = "TRANSPORT")]
    pub transport: Option<Transport>,
    /// Runs the lines of FILE instead of showing a prompt
    #[structopt(value_name = "FILE", parse(from_os_str), conflicts_with = "lines")]
    pub file: Option<PathBuf>,
}

/// Runs a demo node that is configured only by port numbers
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "EXAMPLE, each in its own terminal:\n    raft run 4000 3000 2000\n    raft run \
         3000 4000 2000\n    raft run 2000 4000 3000"
)]
pub struct Run {
    /// Client port, which is also the node's name; peers use this port + 10000
    #[structopt(value_name = "PORT", parse(try_from_str = client_port))]
    pub port: u16,
    /// Client ports of all other nodes; omit them for a single-node cluster
    #[structopt(value_name = "PEER", parse(try_from_str = client_port))]
    pub peers: Vec<u16>,
    /// Data directory [default: ./raft-data/PORT]
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub data: Option<PathBuf>,
    /// Removes the node's old data first; use it on all nodes of the cluster or on none
    #[structopt(long)]
    pub fresh: bool,
    /// Transport between the nodes, which must be the same on all of them: zeromq or tcp [default:
    /// zeromq]; grpc is for nodes in other languages, uses the given ports directly, and does not
    /// increment the counter
    #[structopt(long, value_name = "TRANSPORT")]
    pub transport: Option<Protocol>,
    /// Number that the node adds to the key `counter` while it is the leader
    #[structopt(long, value_name = "NUMBER", default_value = "1", allow_hyphen_values = true)]
    pub by: i64,
    /// Interval between increments; 0 disables them
    #[structopt(long, value_name = "DURATION", default_value = "1s", parse(try_from_str = argument_parsers::duration))]
    pub every: Duration,
}

/// The protocol between the nodes of `raft run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The protocol that `raft serve` uses.
    Frames(Transport),
    /// The protocol of `languages/raft.proto`.
    #[cfg(feature = "grpc")]
    Grpc,
}

impl FromStr for Protocol {
    type Err = String;

    fn from_str(text: &str) -> Result<Protocol, String> {
        match text {
            #[cfg(feature = "grpc")]
            "grpc" => Ok(Protocol::Grpc),
            #[cfg(not(feature = "grpc"))]
            "grpc" => Err("this program was built without it; add `--features grpc`".to_owned()),
            _ => text.parse().map(Protocol::Frames).map_err(|error| error.to_string()),
        }
    }
}

/// Creates a cluster's config files and data directories
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "EXAMPLES:\n    raft init ./cluster --members 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003\n    raft init ./cluster --secure --members a.example:7001,b.example:7001\n    raft init ./cluster --join 127.0.0.1:7001 --member 127.0.0.1:7004"
)]
pub struct Init {
    /// Directory in which the files are created; existing files are never overwritten
    #[structopt(value_name = "DIR", parse(from_os_str))]
    pub folder: Option<PathBuf>,
    /// Client address of each node, optionally prefixed with NAME=; peers use each port + 10000
    #[structopt(long, value_name = "HOST:PORT,...", required_unless = "join")]
    pub members: Vec<String>,
    /// Creates the files of an additional node for the cluster at these addresses
    #[structopt(
        long,
        value_name = "HOST:PORT,...",
        requires = "member",
        conflicts_with = "members"
    )]
    pub join: Option<String>,
    /// Client address of the new node, optionally prefixed with NAME=; peers use the port + 10000
    #[structopt(long, value_name = "HOST:PORT", requires = "join")]
    pub member: Option<String>,
    /// Transport between the nodes: zeromq or tcp [default: zeromq]
    #[structopt(long, value_name = "TRANSPORT")]
    pub transport: Option<Transport>,
    #[structopt(flatten)]
    pub protection: Protection,
}

// Options for the access protection of new nodes. A doc comment would replace the help of the
// subcommand.
#[derive(Debug, StructOpt)]
pub struct Protection {
    /// Generates a client password, in addition to the cluster secret
    #[structopt(long)]
    pub secure: bool,
    /// Generates no cluster secret; anyone who can reach a peer port can change all data
    #[structopt(long, conflicts_with = "secure")]
    pub insecure: bool,
    /// Copies the secret and the password from another node's configuration file
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub like: Option<PathBuf>,
}

/// Runs a node in the foreground
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
Nodes with the same members and secret, and with empty data directories, bootstrap
a cluster automatically.

EXAMPLES:
    raft serve --standalone
    RAFT_CLUSTER_MEMBERS=a.example,b.example,c.example RAFT_CLUSTER_SECRET_FILE=secret raft serve --data data
    raft serve --config ./cluster/n1.toml

Precedence: flag, environment variable (RAFT_LOG_LEVEL for log.level), file, default.")]
pub struct Serve {
    /// Runs a single node on port 6379, with its data in ./raft-data/standalone
    #[structopt(long, conflicts_with = "join")]
    pub standalone: bool,
    /// Runs a witness, which votes and keeps recent writes, but has no data and never leads
    #[structopt(long, conflicts_with = "standalone")]
    pub witness: bool,
    /// Joins as a standby: a non-voting replica at a second site
    #[structopt(long, conflicts_with_all = &["standalone", "witness"])]
    pub standby: bool,
    /// Client port of a standalone node [default: 6379]
    #[structopt(long, value_name = "PORT", conflicts_with = "client-listen")]
    pub port: Option<NonZeroU16>,
    /// Configuration file, in TOML or env format [default: $RAFT_CONFIG]
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    pub config: Option<PathBuf>,
    /// Adds this node to the cluster at these addresses, unless it is already a member
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub join: Option<String>,
    /// Listen address for clients; overrides client.listen
    #[structopt(long, value_name = "HOST:PORT")]
    pub client_listen: Option<String>,
    /// Maximum time to answer a request; overrides client.timeout
    #[structopt(long, value_name = "DURATION")]
    pub client_timeout: Option<String>,
    /// Listen address for peers; overrides peer.listen
    #[structopt(long, value_name = "HOST:PORT")]
    pub peer_listen: Option<String>,
    /// Transport between the nodes, zeromq or tcp; overrides peer.transport
    #[structopt(long, value_name = "TRANSPORT")]
    pub peer_transport: Option<String>,
    /// Also serves gRPC clients (languages/raft.proto) at this address
    #[cfg(feature = "grpc")]
    #[structopt(long, value_name = "HOST:PORT")]
    pub grpc: Option<String>,
    /// Data directory; overrides node.data
    #[structopt(long, value_name = "DIR")]
    pub data: Option<String>,
    /// Log level: error, warn, info, debug, trace or off; overrides log.level
    #[structopt(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Log format: text or json; overrides log.format
    #[structopt(long, value_name = "FORMAT")]
    pub log_format: Option<String>,
    /// Exits when the parent process PID exits
    #[structopt(long, value_name = "PID", hidden = true)]
    pub guarded: Option<u32>,
}

/// Prints every change to matching keys, across failovers
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "Each line has a cursor, a database, an event and a key. The change feed must be \
         enabled:\nraft cli config set changes-max-bytes 16mb\n\nEXAMPLES:\n    raft watch \
         'user:*' --at 127.0.0.1:7001,127.0.0.1:7002\n    raft watch --from 1798761600000-42 \
         --count 1"
)]
pub struct Watch {
    /// Key pattern, as in KEYS
    #[structopt(value_name = "PATTERN", default_value = "*", parse(from_os_str))]
    pub pattern: OsString,
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Resumes after this cursor; 0 starts at the oldest retained change [default: now]
    #[structopt(long, value_name = "CURSOR")]
    pub from: Option<String>,
    /// Exits after this many changes
    #[structopt(long, value_name = "NUMBER")]
    pub count: Option<NonZeroUsize>,
}

/// Runs one command, or opens a prompt, like redis-cli
#[derive(Debug, StructOpt)]
#[structopt(setting = AppSettings::TrailingVarArg, setting = AppSettings::AllowLeadingHyphen, after_help = "EXAMPLES:\n    raft cli --at 127.0.0.1:7001,127.0.0.1:7002\n    raft cli -h a.example -p 7002 incr hits\n    raft cli -u redis://shop:s3cret@a.example:7001/2 get hits\n    HITS=$(raft cli get hits)\n    raft cli -- rpush words --at noon")]
pub struct Cli {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Host of one node [default: 127.0.0.1]; without HOST, prints this help
    #[structopt(short = "h", value_name = "HOST", conflicts_with_all = &["at", "url"])]
    pub host: Option<String>,
    /// Port of one node [default: 7001]
    #[structopt(short = "p", value_name = "PORT", conflicts_with_all = &["at", "url"])]
    pub port: Option<NonZeroU16>,
    /// redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]; --at also accepts such a URL
    #[structopt(short = "u", value_name = "URL", conflicts_with = "at")]
    pub url: Option<String>,
    /// Password; other users of this host can see it in the process list [default: $RAFT_PASSWORD]
    #[structopt(short = "a", long = "pass", value_name = "PASSWORD", parse(from_os_str))]
    pub password: Option<OsString>,
    /// User to log in as [default: $RAFT_USER]
    #[structopt(long, value_name = "USER", parse(from_os_str))]
    pub user: Option<OsString>,
    /// Database, 0 to 15
    #[structopt(short = "n", value_name = "DATABASE", parse(try_from_str = client::url::database))]
    pub database: Option<u8>,
    /// Prints plain values, even on a terminal
    #[structopt(long, overrides_with = "no-raw")]
    pub raw: bool,
    /// Prints quotes and types, even if the output is not a terminal
    #[structopt(long, overrides_with = "raw")]
    pub no_raw: bool,
    /// Command with its arguments; without one, opens a prompt or reads commands from standard
    /// input
    #[structopt(value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Checks a configuration file and prints its settings
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "EXAMPLES:\n    raft check-config /etc/raft/raft.env\n    raft check-config /etc/redis/redis.conf"
)]
pub struct CheckConfig {
    /// TOML or env file; a redis.conf or sentinel.conf is translated. Without a file, checks the
    /// environment
    #[structopt(value_name = "FILE", parse(from_os_str))]
    pub file: Option<PathBuf>,
    /// Only checks that FILE has no line that systemd would ignore; the services run this check
    /// at startup
    #[structopt(long, requires = "file")]
    pub systemd: bool,
}

/// Shows a cluster's nodes, leader and problems
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "EXAMPLES:\n    raft status\n    raft status --at 127.0.0.1:7002 --limits\n    raft status -o json"
)]
pub struct Status {
    /// Addresses of the cluster, tried in this order [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Output format
    #[structopt(short = "o", long, value_name = "FORMAT", default_value = "table", possible_values = &["table", "json"], case_insensitive = true, parse(from_str = argument_parsers::in_lower_case))]
    pub output: String,
    /// Also shows the resource usage and limits of the responding node (always included in JSON)
    #[structopt(long)]
    pub limits: bool,
    /// Repeats the output every second until interrupted
    #[structopt(long)]
    pub watch: bool,
    /// Only checks whether the cluster stays available without this node, and exits with 69 if not
    #[structopt(long, value_name = "NODE", conflicts_with_all = &["watch", "limits"])]
    pub can_stop: Option<String>,
}

/// Checks a node in any language against languages/raft.proto
#[cfg(feature = "grpc")]
#[derive(Debug, StructOpt)]
#[structopt(after_help = "\
The node must be one of three members, all on this machine, and have an empty data
directory. This program simulates the other two, and listens on their addresses.
Log positions are shown as index@term. The rules for leaders fail if the node never
starts an election.

EXAMPLES:
    raft conformance 127.0.0.1:5001
    raft conformance 127.0.0.1:5001 --start './node 5001 5002 5003 --data /tmp/new > node.log'")]
pub struct Conformance {
    /// Address of the node; a PORT without a host refers to this machine
    #[structopt(value_name = "HOST:PORT", parse(try_from_str = grpc::conformance::address))]
    pub node: String,
    /// Starts the node with this shell command, kills it, and restarts it to check that its state
    /// is durable; its output is discarded unless COMMAND redirects it
    #[structopt(long, value_name = "COMMAND")]
    pub start: Option<String>,
    /// Output format
    #[structopt(short = "o", long, value_name = "FORMAT", default_value = "table", possible_values = &["table", "json"], case_insensitive = true, parse(from_str = argument_parsers::in_lower_case))]
    pub output: String,
}

/// Internal: cleans up after `raft demo` and `raft bench` if they are killed
#[derive(Debug, StructOpt)]
#[structopt(setting = AppSettings::Hidden)]
pub struct Guard {
    /// Directory in which the temporary directory is created
    #[structopt(value_name = "DIR", parse(from_os_str))]
    pub within: Option<PathBuf>,
}

/// Prints a shell completion script
#[derive(Debug, StructOpt)]
#[structopt(
    after_help = "EXAMPLE:\n    raft completions bash > ~/.local/share/bash-completion/completions/raft"
)]
pub struct Completions {
    /// Shell to generate completions for
    #[structopt(value_name = "SHELL", possible_values = &["bash", "fish", "zsh"], case_insensitive = true)]
    pub shell: Shell,
}

/// Parses a client port, ignoring a trailing comma. The peer port, which is 10000 higher, must be
/// valid too.
pub fn client_port(text: &str) -> Result<u16, String> {
    let most = u16::MAX - PEER_PORT_OFFSET;
    match text.trim().trim_end_matches(',').parse() {
        Ok(port) if (1..=most).contains(&port) => Ok(port),
        _ if text.contains(':') => Err(format!("'{text}': expected a port without a host")),
        _ => Err(format!("expected a port from 1 to {most} (peers use the port + 10000)")),
    }
}
