//! Starts a Redis server to be compared with ours. Like ours, it syncs every write.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::{Client, Reply};
use testbed::guard::Guard;
use testbed::ports::Ports;

use crate::directory::BenchDirectory;
use crate::test_servers::{Server, TIMEOUT};

/// A running Redis server. It is killed on drop.
#[derive(Debug)]
pub struct Redis {
    process: Child,
    /// Its address for clients.
    pub address: SocketAddr,
    _port: Ports,
    /// Ends the process if this program cannot, and removes its directory.
    guard: Guard,
}

impl Redis {
    /// Starts a server on a free port. Returns `None` if redis-server is not installed.
    pub fn start(place: &BenchDirectory) -> anyhow::Result<Option<Redis>> {
        let port = Ports::claim(1).context("no port is free")?;
        let mut guard = Guard::start(&place.program()?, Some(&place.directory))?;
        let process = match spawn(guard.directory(), port.first()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            process => process.context("cannot start redis-server")?,
        };
        let address = (Ipv4Addr::LOCALHOST, port.first()).into();
        let watched = guard.watch(&process);
        let mut redis = Redis { process, address, _port: port, guard };
        watched?;
        redis.wait_until_ready()?;
        Ok(Some(redis))
    }

    /// Returns the id of its process.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Kills the process, and keeps its data.
    pub fn kill(&mut self) {
        // An error means that it has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Starts a server that was killed, and waits until it has read its data.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.process = spawn(self.guard.directory(), self.address.port())?;
        self.guard.watch(&self.process)?;
        self.wait_until_ready()
    }

    fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            if let Some(status) = self.process.try_wait()? {
                bail!("redis-server exited unexpectedly ({status})");
            }
            let client = Client::connect(&self.address.to_string(), TIMEOUT);
            if let Ok(mut client) = client
                && client.call(&["PING"]).is_ok_and(|reply| reply == Reply::Status("PONG".into()))
            {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(5));
        }
        bail!("redis-server does not answer after {} s", TIMEOUT.as_secs());
    }
}

impl Server for Redis {
    fn name(&self) -> String {
        "redis-server, appendfsync always".into()
    }

    fn description(&self) -> String {
        "redis-server --appendonly yes --appendfsync always, on the same disk".into()
    }

    fn addresses(&mut self) -> anyhow::Result<Vec<SocketAddr>> {
        Ok(vec![self.address])
    }

    fn processes(&self) -> Vec<u32> {
        vec![self.id()]
    }

    fn end(self: Box<Self>) -> anyhow::Result<()> {
        Ok(())
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts the process. It never rewrites its log, as a child process would do that, whose work is
/// not counted.
fn spawn(directory: &Path, port: u16) -> io::Result<Child> {
    Command::new("redis-server")
        .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
        .args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""])
        .args(["--auto-aof-rewrite-percentage", "0", "--daemonize", "no", "--dir"])
        .arg(directory)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0) // Ctrl-C is for the program that started it
        .spawn()
}
