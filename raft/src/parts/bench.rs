//! A load generator for servers that speak the Redis protocol, and what it measures.

pub mod connection;
pub mod findings;
pub mod latencies;
pub mod probe;
pub mod requests;
pub mod rounds;

use std::net::SocketAddr;
use std::time::Duration;

forward! {
    to benchmark;
    type Bench;
    fn bench(options: Bench) -> anyhow::Result<()>;
}

pub mod replies {
    pub use ::benchmark::replies::{Garbage, Outcome};

    forward! {
        to benchmark::replies;
        type Replies;
    }
}

/// The requests of a load, and the servers that they are sent to.
#[derive(Clone, Debug)]
pub struct Load {
    /// Connections are distributed evenly over these.
    pub addresses: Vec<SocketAddr>,
    /// The command to send.
    pub operation: requests::Operation,
    /// Number of connections.
    pub clients: usize,
    /// Number of requests that each connection keeps in flight.
    pub pipeline: usize,
    /// Size of a value, in bytes.
    pub size: usize,
    /// Number of different keys.
    pub keys: u64,
    /// How long to measure.
    pub time: Duration,
    /// How long to load before measuring.
    pub warm_up: Duration,
    /// Requests per second. With `None`, a connection sends a request when one is answered.
    pub rate: Option<f64>,
    /// Seed for the choice of keys.
    pub seed: u64,
    /// Processes whose work belongs to the measurement.
    pub processes: machine::Processes,
}

/// Keeps up a load.
pub mod generator {
    use std::sync::atomic::AtomicBool;

    use super::Load;
    use super::findings::Findings;
    use crate::exit::Failure;

    /// Keeps up the load for its time. Fails if a server cannot be reached.
    pub fn run(load: &Load) -> Result<Findings, Failure> {
        run_until(load, &AtomicBool::new(false))
    }

    /// Like [`run`], but ends early soon after `stop` is set.
    pub fn run_until(load: &Load, stop: &AtomicBool) -> Result<Findings, Failure> {
        let load = load.clone();
        let load = benchmark::Load {
            addresses: load.addresses,
            operation: load.operation,
            clients: load.clients,
            pipeline: load.pipeline,
            size: load.size,
            keys: load.keys,
            time: load.time,
            rate: load.rate,
            seed: load.seed,
            processes: load.processes,
            warm_up: Some(load.warm_up),
        };
        benchmark::generator::run_until(&load, stop).map(Findings::from_full)
    }
}

/// Measures a disk by itself.
pub mod disk {
    pub fn sequential(directory: &std::path::Path, time: super::Duration) -> std::io::Result<f64> {
        benchmark::disk_rate(directory, time)
    }
}

/// Writes the keys that a load reads.
pub mod fill {
    use std::net::SocketAddr;

    use crate::client::Reply;
    use crate::exit::Failure;

    forward! {
        to benchmark::fill;
        fn all(
            address: SocketAddr,
            size: usize,
            commands: impl Iterator<Item = Vec<String>>,
            answered: impl FnMut(Reply),
        ) -> Result<(), Failure>;
    }

    /// Writes all keys, each with a value of `size` bytes. Fails at the first error.
    pub fn fill(address: SocketAddr, keys: u64, size: usize) -> Result<(), Failure> {
        all(address, size, super::requests::fill(keys, size), |_| ())
    }
}

/// Connections that send nothing.
pub mod idle {
    use std::net::SocketAddr;

    use crate::exit::Failure;

    /// Connections that stay open until this is dropped.
    #[derive(Debug)]
    pub struct Idle {
        _connections: Vec<client::Client>,
    }

    impl Idle {
        /// Opens `count` connections, and makes sure that this process can open `others` more.
        pub fn open(address: SocketAddr, count: usize, others: usize) -> Result<Idle, Failure> {
            Ok(Idle { _connections: benchmark::idle_connections(address, count, others)? })
        }
    }
}

/// Use of the machine during a measurement.
pub mod machine {
    forward! {
        to benchmark::machine;
        type Others, Processes, Reading, Servers, Shares, Usage;
        const MOST_FOREIGN: f64;
        const MOST_STOLEN: f64;
        fn available() -> Option<u64>;
        fn resident(id: u32) -> Option<u64>;
    }

    /// Returns whether a process with this id exists.
    pub fn is_alive(id: u32) -> bool {
        resident(id).is_some()
    }
}

/// Limits of loads in sessions.
pub mod numbering {
    use benchmark::Load;
    use benchmark::requests::{Operation, check_window};

    use crate::exit::Failure;

    /// Fails if a session does not accept this number of requests in flight.
    pub fn allow(operation: Operation, pipeline: usize) -> Result<(), Failure> {
        check_window(&Load { operation, pipeline, ..Load::default() })
    }
}
