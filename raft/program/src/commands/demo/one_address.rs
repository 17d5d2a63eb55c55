//! The demo's proxy, which gives other programs one address that survives the faults.

use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread;

use anyhow::Context;
use servers::net::listen::BoundAddress;

const MAX_CLIENTS: usize = 256;

/// Starts a proxy for the nodes at these addresses, which runs until the process ends. Returns its
/// address.
pub fn start(seeds: Vec<String>) -> anyhow::Result<SocketAddr> {
    let clients = BoundAddress::bind_without_retry("127.0.0.1:0")?;
    let read_tls = || Ok(None);
    let settings =
        proxy::Settings { clients, http: None, seeds, max_clients: MAX_CLIENTS, read_tls };
    let (listening, address) = mpsc::channel();
    let on_listening = move |address| _ = listening.send(address);
    thread::spawn(move || proxy::run(settings, on_listening, std::future::pending()));
    address.recv().context("cannot start the proxy")
}
