//! A `raft proxy` in front of the server that is measured.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use benchmark::directory::BenchDirectory;
use benchmark::test_servers::TIMEOUT;
use client::{Client, Reply};
use testbed::guard::Guard;
use testbed::ports::Ports;

/// A running proxy. It is killed on drop.
pub struct Proxy {
    process: Child,
    port: Ports,
    /// Ends the process if this program cannot.
    guard: Guard,
}

impl Proxy {
    pub fn start(place: &BenchDirectory, node: SocketAddr) -> anyhow::Result<Proxy> {
        let port = Ports::claim(1).context("no port is free")?;
        let (guard, address) =
            (Guard::start(&place.program()?, None)?, port.address(0).to_string());
        let process = Command::new(place.program()?)
            .args(["proxy", "--at", &node.to_string(), "--listen", &address])
            .stderr(Stdio::null())
            .spawn()?;
        let (mut proxy, begun) = (Proxy { process, port, guard }, Instant::now());
        proxy.guard.watch(&proxy.process)?;
        let ask = || Client::connect(&address, TIMEOUT).ok()?.call(&["DBSIZE"]).ok();
        while !matches!(ask(), Some(Reply::Integer(_))) {
            ensure!(begun.elapsed() < TIMEOUT, "the proxy does not serve");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(proxy)
    }

    pub fn address(&self) -> SocketAddr {
        self.port.address(0)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
