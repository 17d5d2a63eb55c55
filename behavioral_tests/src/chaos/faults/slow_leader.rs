//! A round in which the leader's links slow down under a load that the other nodes could carry.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Client, Reply};
use testbed::Cluster;

use crate::chaos::clients::Clients;
use crate::cluster_options::TIMEOUT;

/// What each link from the leader carries, in bytes per second. Two of them make 10 Mbit/s.
const RATE: u64 = 625_000;
const CLIENTS: usize = 40;
const VALUE_BYTES: usize = 100_000;
const PAUSE: Duration = Duration::from_secs(1);
/// Time within which the clients must be served again. It leaves a margin for a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// Returns the time until another node leads, and the clients' writes succeed again.
pub fn inject(cluster: &mut Cluster, leader: usize, followers: &[usize]) -> Result<Duration> {
    let (mut clients, served) = (Clients::new(), Arc::new(AtomicUsize::new(0)));
    for node in followers.iter().cycle().take(CLIENTS) {
        let (address, served) = (cluster.node(*node).address.clone(), Arc::clone(&served));
        clients.spawn(move |continues| {
            write_pages(&address, &served, continues);
            Ok(())
        });
    }
    followers.iter().for_each(|node| cluster.links.throttle(leader, *node, Some(RATE)));
    let outage = await_service(cluster, leader, &served)?;
    clients.join().map(|_| outage)
}

fn await_service(cluster: &mut Cluster, leader: usize, served: &AtomicUsize) -> Result<Duration> {
    let (begun, mut wanted) = (Instant::now(), None);
    while wanted.is_none_or(|wanted| served.load(Relaxed) < wanted) {
        ensure!(begun.elapsed() < LIMIT, "writes do not succeed under another leader");
        if wanted.is_none() && cluster.leader().is_some_and(|(node, _)| node != leader) {
            wanted = Some(served.load(Relaxed) + CLIENTS);
        }
        thread::sleep(Duration::from_millis(50));
    }
    Ok(begun.elapsed())
}

/// Failed writes are expected, and only go uncounted.
fn write_pages(address: &str, served: &AtomicUsize, continues: &dyn Fn() -> bool) {
    let value = "x".repeat(VALUE_BYTES);
    while continues() {
        let write = ["SET", "slow-link", &value, "EX", "60"];
        let reply = Client::connect(address, TIMEOUT).map(|mut it| it.call(&write));
        served.fetch_add(usize::from(matches!(reply, Ok(Ok(Reply::Status(_))))), Relaxed);
        thread::sleep(PAUSE);
    }
}
