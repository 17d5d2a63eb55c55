//! Measures a cluster through the service for clients: each client sends a batch of `SET`s in one
//! call, and the next ones when it has their replies.
//!
//! ```console
//! $ cargo run --release -p raft-grpc --features grpc --example load -- 50 16 127.0.0.1:5001 127.0.0.1:5002 127.0.0.1:5003
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use grpc::proto::clients_client::ClientsClient;
use grpc::proto::{Command, Commands, Set, StatusRequest, command::Operation};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

const WARM_UP: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_secs(10);
const KEYS: u64 = 10_000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [clients, commands, members @ ..] = &words[..] else {
        bail!("load CLIENTS COMMANDS HOST:PORT...")
    };
    let (clients, commands): (u64, u64) = (clients.parse()?, commands.parse()?);
    let leader = leader(members).await?;
    let done = Arc::new(AtomicU64::new(0));
    for number in 0..clients {
        let client = connect(&leader).await?;
        tokio::spawn(load(client, number, commands, Arc::clone(&done)));
    }
    tokio::time::sleep(WARM_UP).await;
    let (before, begin) = (done.load(Ordering::Relaxed), Instant::now());
    tokio::time::sleep(MEASURED).await;
    let rate = (done.load(Ordering::Relaxed) - before) as f64 / begin.elapsed().as_secs_f64();
    println!("{clients} clients, {commands} in flight on each: {rate:.0} writes/s");
    Ok(())
}

async fn connect(address: &str) -> anyhow::Result<ClientsClient<Channel>> {
    let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await;
    Ok(ClientsClient::new(channel.with_context(|| format!("cannot reach {address}"))?))
}

async fn leader(members: &[String]) -> anyhow::Result<String> {
    for member in members {
        let status = connect(member).await?.status(StatusRequest {}).await?.into_inner();
        if !status.leader.is_empty() {
            return Ok(status.leader);
        }
    }
    bail!("nobody knows a leader")
}

/// Sends the next commands whenever the last ones were answered, until the answers end.
async fn load(
    mut client: ClientsClient<Channel>,
    number: u64,
    commands: u64,
    done: Arc<AtomicU64>,
) {
    let (sender, receiver) = mpsc::channel(1);
    let mut key = number;
    let mut next = || {
        let set = |_| {
            key =
                (key.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695) >> 16) % KEYS;
            let set = Set { key: key.to_string().into(), value: vec![b'x'; 64].into() };
            Command { client: 0, number: 0, operation: Some(Operation::Set(set)) }
        };
        Commands { commands: (0..commands).map(set).collect() }
    };
    if sender.send(next()).await.is_err() {
        return;
    }
    let Ok(answers) = client.pipeline(ReceiverStream::new(receiver)).await else { return };
    let mut answers = answers.into_inner();
    while let Ok(Some(replies)) = answers.message().await {
        done.fetch_add(replies.replies.len() as u64, Ordering::Relaxed);
        if sender.send(next()).await.is_err() {
            return;
        }
    }
}
