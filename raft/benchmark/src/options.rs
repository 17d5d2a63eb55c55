//! The command line of `raft bench`.

use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use config::Transport;
use console::{argument_parsers, print, units};
use serde::Serialize;
use structopt::StructOpt;
use structopt::clap::AppSettings;

use crate::machine::Processes;
use crate::requests::{MAX_KEYS, Operation};

/// Benchmarks any server that speaks the Redis protocol
#[derive(Debug, StructOpt)]
#[structopt(
    setting = AppSettings::ArgsNegateSubcommands,
    after_help = "EXAMPLES:\n    raft bench --at 127.0.0.1:7001 --op set --clients 50 --time 10\n    raft bench --at 127.0.0.1:6379 --op get --pipeline 16 --pid 4711 -o json\n    raft bench --cluster 3 --clients 256"
)]
pub struct Bench {
    #[structopt(flatten)]
    pub(crate) load: Load,
    /// Servers to benchmark [default: $RAFT_AT, else the local node]
    #[structopt(long, value_name = "HOST:PORT,...")]
    pub at: Option<String>,
    /// Process IDs of the servers, to measure their CPU time and memory
    #[structopt(long, value_name = "PID,...", use_delimiter = true)]
    pub(crate) pid: Vec<u32>,
    /// Creates a temporary cluster of N nodes, and benchmarks it
    #[structopt(long, value_name = "N", conflicts_with_all = &["at", "pid"], parse(try_from_str = nodes))]
    pub(crate) cluster: Option<u16>,
    /// Sends requests to all nodes of that cluster instead of only the leader
    #[structopt(long, requires = "cluster")]
    pub(crate) spread: bool,
    #[structopt(flatten)]
    pub(crate) hosting: Hosting,
    #[structopt(subcommand)]
    pub(crate) kind: Option<Kind>,
    #[structopt(flatten)]
    pub(crate) output: Output,
}

impl Bench {
    /// Returns whether the load goes to the servers of `--at`, and not to temporary ones.
    pub fn uses_running_servers(&self) -> bool {
        self.kind.is_none() && self.cluster.is_none()
    }
}

// Subcommands. A doc comment here would replace the help of `raft bench`.
#[derive(Debug, StructOpt)]
pub(crate) enum Kind {
    Compare(Compare),
    Failover(Failover),
}

/// Compares a cluster with a redis-server that syncs every write
#[derive(Debug, StructOpt)]
#[structopt(after_help = "EXAMPLE:\n    raft bench compare --quick")]
pub(crate) struct Compare {
    /// Measures three short rounds, in less than three minutes
    #[structopt(long)]
    pub quick: bool,
    /// Number of rounds [default: 5; with --quick 3]
    #[structopt(long, value_name = "N", parse(try_from_str = count))]
    pub rounds: Option<usize>,
    /// Transports between the nodes, each measured on its own cluster [default: zeromq]
    #[structopt(long, value_name = "TRANSPORT,...", use_delimiter = true)]
    pub transport: Vec<Transport>,
    /// Sends requests to all nodes of the cluster instead of only the leader
    #[structopt(long)]
    pub spread: bool,
    /// Duration of the leader's read lease, as in `raft set lease`
    #[structopt(long, value_name = "DURATION", default_value = "0", parse(try_from_str = argument_parsers::duration))]
    pub lease: Duration,
    /// Also measures more clients and more requests in flight, and generates the curves as SVG
    /// files in DIR
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub plots: Option<PathBuf>,
    /// Directory for the servers' logs, on a real disk [default: the system's directory for
    /// temporary files]
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub data: Option<PathBuf>,
    #[structopt(flatten)]
    pub output: Output,
}

/// Measures how long writes are unavailable after the leader dies or hangs
#[derive(Debug, StructOpt)]
#[structopt(after_help = "EXAMPLE:\n    raft bench failover --times 50 --fault pause")]
pub(crate) struct Failover {
    /// Number of failures
    #[structopt(long, value_name = "N", default_value = "10", parse(try_from_str = count))]
    pub times: usize,
    /// Duration of the leader's read lease, as in `raft set lease`
    #[structopt(long, value_name = "DURATION", default_value = "0", parse(try_from_str = argument_parsers::duration))]
    pub lease: Duration,
    /// What happens to the leader: kill (SIGKILL), pause (SIGSTOP) or stop (SIGTERM, as in a
    /// restart)
    #[structopt(long, value_name = "FAULT", default_value = "kill", parse(try_from_str = fault))]
    pub fault: Fault,
    /// Number of nodes
    #[structopt(long, value_name = "N", default_value = "3", parse(try_from_str = nodes))]
    pub cluster: u16,
    #[structopt(flatten)]
    pub hosting: Hosting,
    #[structopt(flatten)]
    pub output: Output,
}

/// How a leader is made to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Killed with SIGKILL.
    Kill,
    /// Paused with SIGSTOP.
    Pause,
    /// Stopped with SIGTERM.
    Stop,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Kill => "kill",
            Fault::Pause => "pause",
            Fault::Stop => "stop",
        })
    }
}

// Doc comments on flattened structs would replace the help of the subcommand.

#[derive(Clone, Debug, StructOpt)]
#[allow(missing_docs, reason = "they would replace the help")]
pub struct Output {
    /// Output format
    #[structopt(short = "o", long = "output", value_name = "FORMAT", default_value = "table", possible_values = &["table", "json"], case_insensitive = true, parse(from_str = argument_parsers::in_lower_case))]
    format: String,
}

// Options for clusters that are created for a measurement.
#[derive(Clone, Debug, StructOpt)]
#[allow(missing_docs, reason = "they would replace the help")]
pub struct Hosting {
    /// Directory for the nodes' data, on a real disk [default: the system's directory for temporary
    /// files]
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    pub data: Option<PathBuf>,
    /// Transport between the nodes: zeromq or tcp
    #[structopt(long, value_name = "TRANSPORT")]
    pub transport: Option<Transport>,
}

// The requests of a load, and the servers that they are sent to.
#[derive(Clone, Debug, StructOpt)]
#[allow(missing_docs, reason = "they would replace the help")]
pub struct Load {
    // Connections are distributed evenly over these.
    #[structopt(skip)]
    pub addresses: Vec<SocketAddr>,
    // Processes whose work belongs to the measurement.
    #[structopt(skip)]
    pub processes: Processes,
    /// Request: set, incr, get, or do, which is a SET in a session (not for Redis)
    #[structopt(long = "op", value_name = "OPERATION", default_value = "set", parse(try_from_str = operation))]
    pub operation: Operation,
    /// Number of connections
    #[structopt(long, value_name = "N", default_value = "50", parse(try_from_str = count))]
    pub clients: usize,
    /// Number of requests that each connection keeps in flight
    #[structopt(long, value_name = "P", default_value = "1", parse(try_from_str = count))]
    pub pipeline: usize,
    /// Size of a value, in bytes
    #[structopt(long, value_name = "BYTES", default_value = "64", parse(try_from_str = size))]
    pub size: usize,
    /// Number of different keys, chosen uniformly
    #[structopt(long, value_name = "K", default_value = "10000", parse(try_from_str = keys))]
    pub keys: u64,
    /// How long to measure, in seconds or as in 1m
    #[structopt(long, value_name = "S", default_value = "10", parse(try_from_str = time))]
    pub time: Duration,
    /// Warm-up time before measuring [default: a fifth of --time, at most 2 s]
    #[structopt(long, value_name = "S", parse(try_from_str = warm_up))]
    pub warm_up: Option<Duration>,
    /// Sends this many requests per second, however slowly the servers reply; latency is measured
    /// from each request's scheduled send time
    #[structopt(long, value_name = "R", parse(try_from_str = rate))]
    pub rate: Option<f64>,
    /// Seed for the choice of keys
    #[structopt(long, value_name = "NUMBER", default_value = "1")]
    pub seed: u64,
}

impl Default for Load {
    /// Returns the load that the command line describes without flags, but without addresses.
    fn default() -> Load {
        Load::from_iter(["bench"])
    }
}

impl Load {
    /// Returns how long the load runs before it is measured.
    pub fn warm_up(&self) -> Duration {
        self.warm_up.unwrap_or((self.time / 5).min(Duration::from_secs(2)))
    }

    /// Returns a name for messages: the operation and [`Load::describe_concurrency`].
    pub fn name(&self) -> String {
        format!("{} {}", self.operation.name(), self.describe_concurrency())
    }

    /// Returns the number of clients, and of requests in flight on each if that is more than one.
    pub fn describe_concurrency(&self) -> String {
        match self.pipeline {
            1 => self.clients.to_string(),
            pipeline => format!("{} × {pipeline}", self.clients),
        }
    }
}

impl Output {
    /// Returns whether the output is for people rather than JSON.
    pub fn is_table(&self) -> bool {
        self.format == "table"
    }

    /// Prints `text` or `json`, depending on the format.
    pub fn print(
        &self,
        text: impl FnOnce() -> String,
        json: &impl Serialize,
    ) -> anyhow::Result<()> {
        let line = if self.is_table() { text() } else { serde_json::to_string(json)? };
        Ok(print::line(line)?)
    }
}

fn within<T>(text: &str, what: &str, range: RangeInclusive<T>) -> Result<T, String>
where
    T: FromStr + PartialOrd + Display,
{
    let number = text.parse().ok().filter(|number| range.contains(number));
    let (least, most) = range.into_inner();
    number.ok_or_else(|| format!("'{text}': expected a number{what} from {least} to {most}"))
}

fn nodes(text: &str) -> Result<u16, String> {
    within(text, " of nodes", 1..=9)
}

/// Parses a number up to a million: no machine handles more connections, or more requests in flight
/// on one.
fn count(text: &str) -> Result<usize, String> {
    within(text, "", 1..=1_000_000)
}

fn keys(text: &str) -> Result<u64, String> {
    within(text, "", 1..=MAX_KEYS)
}

fn rate(text: &str) -> Result<f64, String> {
    within(text, " of requests per second,", 0.001..=1e7)
}

/// Parses the size of a value, up to the limit of Redis.
fn size(text: &str) -> Result<usize, String> {
    let size = units::size(text).ok().filter(|size| *size <= 512 << 20);
    let expected = "expected a number of bytes from 0 to 536870912, or a size such as 4KiB";
    size.map(|size| size as usize).ok_or_else(|| format!("'{text}': {expected}"))
}

fn time(text: &str) -> Result<Duration, String> {
    warm_up(text).ok().filter(|time| !time.is_zero()).ok_or_else(|| expected_time(text))
}

fn warm_up(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let time = seconds.or_else(|| argument_parsers::duration(text).ok());
    time.filter(|time| time.as_secs_f64() <= 86_400.0).ok_or_else(|| expected_time(text))
}

fn expected_time(text: &str) -> String {
    format!("'{text}': expected a time such as 10, 2.5 or 1m, up to one day")
}

fn operation(text: &str) -> Result<Operation, String> {
    let named =
        Operation::ALL.into_iter().find(|one| one.argument_name().eq_ignore_ascii_case(text));
    named.ok_or_else(|| format!("'{text}': expected set, incr, get or do"))
}

fn fault(text: &str) -> Result<Fault, String> {
    let faults = [Fault::Kill, Fault::Pause, Fault::Stop];
    let named = faults.into_iter().find(|fault| fault.to_string().eq_ignore_ascii_case(text));
    named.ok_or_else(|| format!("'{text}': expected kill, pause or stop"))
}
