//! `raft bench`: a load generator for servers that speak the Redis protocol, and measurements that
//! use it. The generator shares the machine with the servers it measures, so it must cost little:
//! one thread, non-blocking sockets, and no allocation for a request.
//!
//! - `options`: the command line, and `Load`, which describes the requests and their target;
//! - [`generator`]: keeps up a load over [`connection`]s, which send [`requests`] and skip
//!   [`replies`]; [`results`]: its results;
//! - [`fill`]: writes the keys that a load reads; `open_files`: the limit of open files;
//! - [`machine`]: use of the processors by servers, generator and others; `samples` and
//!   [`rounds`]: several servers measured in turn;
//! - `test_servers` and `redis`: servers that are started for a measurement, in a `directory` on a
//!   disk;
//! - `compare`, `failover`: the subcommands; `report`, `series`, `plots`:
//!   their output.

mod compare;
pub mod connection;
pub mod directory;
mod failover;
pub mod fill;
pub mod generator;
pub mod machine;
pub mod open_files;
pub mod options;
mod os;
mod plots;
pub mod redis;
pub mod replies;
pub mod report;
pub mod requests;
pub mod results;
pub mod rounds;
pub mod samples;
pub mod series;
pub mod test_servers;

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::signals;
use servers::net::dns;

pub use self::options::{Bench, Load};
pub use self::samples::Sample;

use self::directory::BenchDirectory;
use self::machine::Processes;
use self::options::Kind;
use self::requests::Operation;
use test_servers::{Server, TestCluster};

/// Time limit for connecting to each address of a name.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(6);

/// Runs the subcommand.
pub fn bench(options: Bench) -> anyhow::Result<()> {
    dispatch(options)?;
    if cfg!(debug_assertions) {
        console::logging::say(
            "raft: warning: this is a debug build, so these figures are far too slow; measure with `cargo build --release`",
        );
    }
    Ok(())
}

fn dispatch(mut options: Bench) -> anyhow::Result<()> {
    match options.kind.take() {
        Some(Kind::Compare(options)) => return compare::compare(options),
        Some(Kind::Failover(options)) => return failover::failover(options),
        None => requests::check_window(&options.load)?,
    }
    match options.cluster {
        Some(nodes) => own_cluster(&options, nodes),
        None => others(&options),
    }
}

/// Measures servers that are already running.
fn others(options: &Bench) -> anyhow::Result<()> {
    if options.hosting.data.is_some() || options.hosting.transport.is_some() {
        let text = "--transport and --data need --cluster";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    client::login::enable_by_environment()?;
    client::login::prefer_password();
    let cluster = Cluster::new(options.at.as_deref())?;
    let addresses = cluster.addresses().iter().map(|address| resolve(address));
    let addresses = addresses.collect::<Result<_, _>>()?;
    if let Some(gone) = options.pid.iter().find(|id| machine::resident_memory(**id).is_none()) {
        let text = format!("--pid {gone}: there is no such process");
        return Err(Failure::new(exit::USAGE, text).into());
    }
    let processes = Processes { servers: options.pid.clone(), aside: Vec::new() };
    measure(options, Load { addresses, processes, ..options.load.clone() }, None)
}

/// Measures a cluster that is created for this and removed afterwards.
fn own_cluster(options: &Bench, nodes: u16) -> anyhow::Result<()> {
    signals::end_at_first().context("cannot wait for signals")?;
    let place = BenchDirectory::new(options.hosting.data.as_deref())?;
    let setup = test_servers::default_builder(nodes, options.hosting.transport);
    let mut hosted = TestCluster::start(&place, setup, options.spread)?;
    let addresses = hosted.addresses()?;
    if options.load.operation == Operation::Get {
        fill::fill(addresses[0], &options.load)?;
    }
    let load = Load { addresses, processes: hosted.measured_processes(), ..options.load.clone() };
    let measured = measure(options, load, Some(&hosted.description()));
    hosted.cluster.shut_down()?;
    measured
}

/// Runs the load and prints its results. Fails if they are not representative of the servers.
fn measure(options: &Bench, load: Load, cluster: Option<&str>) -> anyhow::Result<()> {
    let results = generator::run(&load)?;
    let json = report::json(&load, &results, cluster);
    options.output.print(|| report::text(&load, &results, cluster), &json)?;
    match results.problem() {
        Some(problem) => Err(Failure::new(exit::UNAVAILABLE, problem).into()),
        None => Ok(()),
    }
}

/// Returns the first address of a host that accepts connections, or else the first one.
fn resolve(address: &str) -> Result<SocketAddr, Failure> {
    let found = dns::resolve_within(address, dns::LOOKUP_TIMEOUT)
        .map_err(|error| Failure::new(exit::UNAVAILABLE, format!("{address}: {error}")))?;
    let answers = |found: &&SocketAddr| TcpStream::connect_timeout(found, CONNECT_TIMEOUT).is_ok();
    Ok(*found.iter().find(answers).unwrap_or(&found[0]))
}
