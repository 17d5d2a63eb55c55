//! The process of one node. It answers its parent's requests, each with a line of JSON.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::with_openraft::Replication;
use crate::workload::Totals;
use crate::{os, with_library, with_openraft};

pub const TIMEOUT: Duration = Duration::from_secs(30);
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The builder's nodes replicate at this offset from their address. The others do the same here.
pub const PEER_PORT_OFFSET: u16 = 10_000;
const WARM_UP: Duration = Duration::from_millis(500);
const MEASURED: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum System {
    Library,
    OpenraftPipelined,
    OpenraftSequential,
}

impl System {
    pub fn name(self) -> &'static str {
        match self {
            System::Library => "this library",
            System::OpenraftPipelined => "openraft, pipelined",
            System::OpenraftSequential => "openraft, sequential",
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Settings {
    pub system: System,
    /// This node's position in `ports`.
    pub index: usize,
    pub ports: [u16; 3],
    pub data: PathBuf,
}

impl Settings {
    pub fn addresses(&self, offset: u16) -> [String; 3] {
        self.ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port + offset)).to_string())
    }
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    Leads,
    CpuTime,
    Load { callers: usize },
    Totals { await_count: i64 },
}

#[derive(Serialize, Deserialize)]
pub struct Measurement {
    pub rate: f64,
    pub p99_ms: f64,
    /// All writes, including those of the warm-up.
    pub acknowledged: i64,
}

/// A running node of one of the systems.
pub trait Driver: Send + Sync + 'static {
    /// Whether this node leads a cluster of three voters.
    fn leads(&self) -> bool;

    fn write(&self, number: i64) -> impl Future<Output = Result<()>> + Send;

    /// Reads this node's own state machine.
    async fn totals(&self) -> Result<Totals>;
}

pub fn run(settings: Settings) -> Result<()> {
    let openraft = |replication| with_openraft::start(&settings, replication);
    match settings.system {
        System::Library => serve(with_library::start(&settings)),
        System::OpenraftPipelined => serve(openraft(Replication::Pipelined)),
        System::OpenraftSequential => serve(openraft(Replication::Sequential)),
    }
}

#[tokio::main]
async fn serve<D: Driver>(start: impl Future<Output = Result<D>>) -> Result<()> {
    let node = Arc::new(timeout(TIMEOUT, start).await.context("starting")??);
    // Reading blocks only the main thread, which runs no tasks.
    for line in std::io::stdin().lines() {
        let line = line?;
        let reply = answer(&node, serde_json::from_str(&line)?);
        println!("{}", timeout(TIMEOUT, reply).await.context(line)??);
    }
    Ok(())
}

async fn answer(node: &Arc<impl Driver>, request: Request) -> Result<Value> {
    match request {
        Request::Leads => Ok(json!(node.leads())),
        Request::CpuTime => Ok(json!(os::cpu_time())),
        Request::Load { callers } => Ok(json!(load(node, callers).await?)),
        Request::Totals { await_count } => {
            let deadline = Instant::now() + TIMEOUT / 2;
            while node.totals().await?.count < await_count && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
            }
            Ok(json!(node.totals().await?))
        }
    }
}

async fn load(node: &Arc<impl Driver>, callers: usize) -> Result<Measurement> {
    let issued = Arc::new(AtomicI64::new(0));
    let start = Instant::now() + WARM_UP;
    let callers = (0..callers).map(|_| call(node.clone(), issued.clone(), start));
    let mut latencies = Vec::new();
    for of_caller in JoinSet::from_iter(callers).join_all().await {
        latencies.extend(of_caller?);
    }
    ensure!(node.leads(), "the leader has changed");
    latencies.sort();
    let p99 = latencies.get(latencies.len() * 99 / 100).context("no write was acknowledged")?;
    Ok(Measurement {
        rate: latencies.len() as f64 / MEASURED.as_secs_f64(),
        p99_ms: p99.as_secs_f64() * 1e3,
        acknowledged: issued.load(Ordering::Relaxed),
    })
}

/// Writes in a closed loop. Returns the latencies of the writes that end in the measured period.
async fn call(
    node: Arc<impl Driver>,
    issued: Arc<AtomicI64>,
    start: Instant,
) -> Result<Vec<Duration>> {
    let period = start..start + MEASURED;
    let mut latencies = Vec::new();
    let mut sent = Instant::now();
    while sent < period.end {
        node.write(issued.fetch_add(1, Ordering::Relaxed) + 1).await?;
        let now = Instant::now();
        if period.contains(&now) {
            latencies.push(now - sent);
        }
        sent = now;
    }
    Ok(latencies)
}
