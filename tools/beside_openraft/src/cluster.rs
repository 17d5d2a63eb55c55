//! One measurement: starts three processes, loads their leader, and checks what each has applied.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;

use crate::node::{
    Measurement, PEER_PORT_OFFSET, POLL_INTERVAL, Request, Settings, System, TIMEOUT,
};
use crate::os;
use crate::workload::Totals;

/// The result of one measurement.
pub struct Round {
    pub rate: f64,
    pub p99_ms: f64,
    /// The CPU time of all three processes for one write.
    pub cpu_micros: f64,
}

pub fn measure(system: System, callers: usize, parent: &Path) -> Result<Round> {
    let directory = tempfile::tempdir_in(parent)?;
    let ports = free_ports()?;
    let mut nodes = Vec::new();
    for index in 0..ports.len() {
        let data = directory.path().join(index.to_string());
        std::fs::create_dir(&data)?;
        nodes.push(Process::start(&Settings { system, index, ports, data })?);
    }
    let leader = await_leader(&mut nodes)?;
    // Keeps the work that the previous measurement has left for the disk out of this one.
    os::sync_file_system(parent)?;
    let before = cpu_time(&mut nodes)?;
    let result: Measurement = nodes[leader].ask(Request::Load { callers })?;
    let used = cpu_time(&mut nodes)? - before;
    let expected = Totals::after(result.acknowledged);
    for (index, node) in nodes.iter_mut().enumerate() {
        let found: Totals = node.ask(Request::Totals { await_count: expected.count })?;
        ensure!(
            found == expected,
            "node {index} has {found:?}, but {expected:?} were acknowledged"
        );
    }
    let cpu_micros = used.as_secs_f64() * 1e6 / result.acknowledged as f64;
    Ok(Round { rate: result.rate, p99_ms: result.p99_ms, cpu_micros })
}

fn cpu_time(nodes: &mut [Process]) -> Result<Duration> {
    nodes.iter_mut().map(|node| node.ask::<Duration>(Request::CpuTime)).sum()
}

/// Stays below the ports that Linux gives to outgoing connections.
fn free_ports() -> Result<[u16; 3]> {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let free = (17_100..22_000).filter(|&port| is_free(port) && is_free(port + PEER_PORT_OFFSET));
    Vec::from_iter(free.take(3)).try_into().ok().context("no free ports")
}

fn await_leader(nodes: &mut [Process]) -> Result<usize> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let replies = nodes.iter_mut().map(|node| node.ask(Request::Leads));
        let replies: Vec<bool> = replies.collect::<Result<_>>()?;
        if let Some(leader) = replies.iter().position(|&leads| leads) {
            return Ok(leader);
        }
        ensure!(Instant::now() < deadline, "no leader after {TIMEOUT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

struct Process(Child);

impl Process {
    fn start(settings: &Settings) -> Result<Process> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--node").arg(serde_json::to_string(settings)?);
        Ok(Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    fn ask<T: DeserializeOwned>(&mut self, request: Request) -> Result<T> {
        let request = serde_json::to_string(&request)?;
        writeln!(self.0.stdin.as_mut().expect("a pipe"), "{request}")?;
        let reply = BufReader::new(self.0.stdout.as_mut().expect("a pipe")).lines().next();
        Ok(serde_json::from_str(&reply.context("a node has exited")??)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
