//! Measures how soon a cluster accepts writes again after a fault.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use benchmark::Load;
use benchmark::generator::Generator;
use benchmark::requests::MOST_KEYS;

/// Writes per second to each server.
const RATE: f64 = 200.0;
/// Connections to each server: enough for all writes of 2.5 s, after which a node replies.
const CONNECTIONS: usize = 500;

/// Connections to the servers that will survive.
#[derive(Debug)]
pub struct Probe(Generator);

impl Probe {
    /// Connects to the servers. `seed` determines the keys that are written.
    pub fn open(addresses: &[SocketAddr], seed: u64) -> io::Result<Probe> {
        let load = Load {
            addresses: addresses.to_vec(),
            clients: CONNECTIONS * addresses.len(),
            rate: Some(RATE * addresses.len() as f64),
            size: 8,
            keys: MOST_KEYS,
            seed,
            ..Load::default()
        };
        Generator::new(&load).map(Probe).map_err(io::Error::other)
    }

    /// Writes until a write is acknowledged. Returns when that was, or `None` if none is within
    /// `timeout`. To be called after the fault.
    pub fn first_acknowledged(self, timeout: Duration) -> io::Result<Option<Instant>> {
        self.0.first_success(timeout)
    }
}
